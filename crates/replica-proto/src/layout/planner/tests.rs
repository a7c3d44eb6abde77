//! Directed tests of the planner, and the helpers that they share with the property tests.

use super::*;
use crate::api::{Config, GivenUp, MAX_NODES};
use crate::layout::Stage;

pub(super) fn first(nodes: u32, replication_factor: u32, partitions: u32) -> Layout {
    let mut config = Config::new(NodeId(1), nodes).with_owners(replication_factor);
    config.partitions = partitions;
    Layout::first(&config)
}

/// Takes the next step in the chosen partitions, as the nodes would.
pub(super) fn step(layout: &Layout, is_chosen: impl Fn(PartitionId) -> bool) -> Layout {
    let mut layout = layout.clone();
    layout.version += 1;
    let version = layout.version;
    for (_, assignment) in layout.assignments_mut().filter(|(id, _)| is_chosen(*id)) {
        if let Phase::Copying { next } = std::mem::replace(&mut assignment.phase, Phase::Settled) {
            let former = std::mem::replace(&mut assignment.set, next);
            let seals = former.quorums().sealing() as u32;
            assignment.epoch = version;
            assignment.phase = Phase::Switched { former, seals };
        }
    }
    layout.remove_vacated();
    assert!(layout.is_valid());
    layout
}

pub(super) fn settled(layout: &Layout) -> Layout {
    step(&step(layout, |_| true), |_| true)
}

/// Returns the number of copies that each staying node has once the change is complete.
pub(super) fn loads(layout: &Layout) -> BTreeMap<NodeId, usize> {
    let mut loads: BTreeMap<_, _> = layout.staying().map(|(node, _)| (node, 0)).collect();
    for node in layout.partitions.iter().flat_map(|a| a.target().nodes()) {
        *loads.entry(node).or_default() += 1;
    }
    loads
}

#[track_caller]
fn plan(layout: &Layout, change: Change) -> Plan {
    let plan = layout.plan(&{ change }).expect("the change is possible");
    assert!(plan.layout().is_valid());
    plan
}

#[track_caller]
fn after(layout: &Layout, change: Change) -> Layout {
    settled(plan(layout, change).layout())
}

#[track_caller]
fn refusal(layout: &Layout, change: Change) -> PlanError {
    layout.plan(&{ change }).expect_err("the change is refused")
}

fn counts(layout: &Layout) -> Vec<usize> {
    loads(layout).into_values().collect()
}

fn ids(nodes: impl IntoIterator<Item = NodeId>) -> Vec<u32> {
    nodes.into_iter().map(|node| node.0).collect()
}

#[test]
fn added_node_takes_its_share_and_the_summary_says_so() {
    let plan = plan(&first(3, 3, 16), Change::new().add(4));
    assert_eq!(counts(plan.layout()), [12; 4]);
    assert_eq!((plan.minimum_moves(), plan.layout().affected), (12, 13));
    let summary = "from layout 0: 12 of 48 copies move\nnode 1 gives up 4\nnode 2 gives up 4\n\
                   node 3 gives up 4\nnode 4 receives 12\n\
                   replication factor 3, write quorum 2, read quorum 2";
    assert_eq!(plan.to_string(), summary);
}

#[test]
fn replacement_gets_the_places_the_zone_and_the_weight_of_the_old_node() {
    let layout = after(&first(6, 3, 32), Change::new().zone(2, "a").weight(2, 150));
    let next = after(&layout, Change::new().replace(2, 7));
    for (partition, _) in layout.assignments() {
        let owners = layout.owners(partition).into_iter();
        let expected: Vec<u32> = owners.map(|n| if n.0 == 2 { 7 } else { n.0 }).collect();
        assert_eq!(ids(next.owners(partition)), expected);
    }
    assert_eq!(next.member(NodeId(7)), layout.member(NodeId(2)));
    assert_eq!(ids(next.removed()), [2]);
}

#[test]
fn weights_divide_the_copies_but_a_node_has_one_copy_of_a_partition() {
    let layout = after(&first(4, 2, 60), Change::new());
    let heavier = after(&layout, Change::new().weight(1, 200));
    assert_eq!(counts(&heavier), [48, 24, 24, 24]);
    let heaviest = after(&layout, Change::new().weight(1, u32::MAX));
    assert_eq!(counts(&heaviest), [60, 20, 20, 20]);
}

#[test]
fn zones_take_precedence_over_weights() {
    let zones = Change::new().zone(1, "a").zone(2, "a").zone(3, "b");
    let plan = plan(&first(4, 3, 20), zones.zone(4, "c"));
    assert_eq!(counts(plan.layout()), [10, 10, 20, 20]);
    assert_eq!(plan.warnings(), []);
}

#[test]
fn changed_quorums_start_a_change_without_moves() {
    let plan = plan(&first(3, 3, 4), Change::new().write_quorum(1));
    assert_eq!(plan.moves(), []);
    assert_eq!(plan.layout().stage(PartitionId(3)), Some(Stage::Copying));
    assert_eq!(plan.layout().affected, 4);
    let given_up = [
        GivenUp::ReadsSeeWrites,
        GivenUp::LaterWritesWin,
        GivenUp::SurvivesLossOfANode,
    ];
    assert_eq!(plan.warnings(), given_up.map(Warning::GivesUp));
}

#[test]
fn only_a_changed_replication_factor_derives_the_quorums() {
    let layout = after(&first(5, 3, 4), Change::new().read_quorum(3));
    let same = after(&layout, Change::new().replication_factor(3).add(6));
    assert_eq!(same.quorums().read, 3);
    let fewer = plan(&layout, Change::new().replication_factor(2));
    assert_eq!(fewer.layout().quorums(), Quorums::majority(2));
    assert!(
        fewer
            .to_string()
            .contains("0 of 8 copies move, and 4 are deleted")
    );
    let given = after(&layout, Change::new().replication_factor(5).write_quorum(4));
    assert_eq!((given.quorums().write, given.quorums().read), (4, 3));
}

#[test]
fn factor_that_equals_the_number_of_nodes_rises_with_them_up_to_three() {
    for (nodes, factor, grown, expected) in [
        (1, 1, 2, 2),
        (1, 1, 3, 3),
        (1, 1, 7, 3),
        (2, 2, 4, 3),
        (2, 1, 4, 1),
        (3, 3, 5, 3),
        (4, 4, 5, 4),
    ] {
        let change = (nodes + 1..=grown).fold(Change::new(), Change::add);
        let quorums = after(&first(nodes, factor, 8), change).quorums();
        assert_eq!(quorums.replication_factor, expected, "{nodes} to {grown}");
        assert!(2 * quorums.write > expected);
    }
    let stated = after(&first(1, 1, 8), Change::new().add(2).write_quorum(1));
    assert_eq!(stated.quorums().replication_factor, 1);
}

#[test]
fn growing_from_one_node_with_one_copy_warns() {
    let change = Change::new().add(2).add(3).replication_factor(1);
    let plan = plan(&first(1, 1, 2), change);
    let warnings = [
        Warning::NodeFailureStopsWrites,
        Warning::GivesUp(GivenUp::SurvivesLossOfANode),
        Warning::FewReplicas {
            replication_factor: 1,
            nodes: 3,
        },
        Warning::NodesWithoutData(vec![NodeId(3)]),
    ];
    assert_eq!(plan.warnings(), warnings);
    assert_eq!(ids(plan.layout().own.target().nodes()).len(), 3);
}

#[test]
fn zone_that_holds_two_of_three_replicas_is_named_in_a_warning() {
    let zones = Change::new().zone(1, "a").zone(2, "a").zone(3, "b");
    let warning = Warning::ZoneFailureStopsWrites {
        zone: "a".into(),
        partitions: 8,
    };
    assert_eq!(plan(&first(3, 3, 8), zones).warnings(), [warning]);
}

#[test]
fn impossible_changes_are_refused_with_the_reason() {
    let layout = after(&first(4, 3, 8), Change::new().remove(4).address(1, "a:1"));
    let new = Change::new;
    let cases = [
        (
            new().remove(3),
            "factor is 3, and the number of nodes would be 2",
        ),
        (
            new().dead(3),
            "factor is 3, and the number of nodes would be 2",
        ),
        (new().replication_factor(u32::MAX), "nodes would be 3"),
        (
            new().replication_factor(0),
            "replication_factor must not be zero",
        ),
        (
            new().write_quorum(4),
            "write_quorum is 4: it must be 1 to 3",
        ),
        (new().read_quorum(0), "read_quorum is 0: it must be 1 to 3"),
        (new().remove(9), "node 9 is not a member"),
        (new().replace(4, 5), "node 4 is not a member"),
        (new().zone(9, "a"), "node 9 is not a member"),
        (new().add(2), "node 2 is already a member"),
        (new().add(4), "node 4 was removed"),
        (new().add(0), "ID is 0: it must be 1 to 1023"),
        (new().add(MAX_NODES + 1), "ID is 1024: it must be 1 to 1023"),
        (new().add(5).remove(5), "both adds and removes node 5"),
        (new().replace(1, 1), "both adds and removes node 1"),
        (new().add(5).replace(1, 5), "two entries that add node 5"),
        (
            new().remove(1).replace(1, 5),
            "two entries that remove node 1",
        ),
        (new().remove(1).weight(1, 5), "zone or weight of node 1"),
        (new().zone(1, "a").zone(1, "b"), "two zones for node 1"),
        (new().weight(1, 1).weight(1, 2), "two weights for node 1"),
        (
            new().address(1, "a").address(1, "b"),
            "two addresses for node 1",
        ),
        (new().weight(1, 0), "weight of node 1 must not be zero"),
        (new().copy_bytes_per_second(0), "second must not be zero"),
        (new().zone(1, ""), "zone of node 1 must have 1 to 300 bytes"),
        (new().zone(1, "a\n"), "no control characters"),
        (new().address(1, "a".repeat(301)), "it has 301 bytes"),
        (new().address(2, "a:1"), "node 1 and node 2 would both have"),
        (new().address(1, "a:1"), "nothing to do"),
        (new(), "nothing to do"),
        (Change::cancel(), "nothing to cancel"),
    ];
    for (change, reason) in cases {
        let refusal = refusal(&layout, change).to_string();
        assert!(refusal.contains(reason), "{refusal:?} lacks {reason:?}");
    }
}

#[test]
fn last_version_starts_no_change_but_allows_amendments() {
    let mut layout = first(3, 3, 2);
    layout.version = MAX_VERSION - 1;
    let running = plan(&layout, Change::new().add(4)).next;
    let cancelled = plan(&running, Change::cancel()).next;
    let version = MAX_VERSION + 1;
    let exhausted = PlanError::VersionsExhausted { version };
    assert_eq!(refusal(&cancelled, Change::new()), exhausted);
}

#[test]
fn running_change_admits_only_amendments_and_they_move_nothing() {
    let running = plan(&first(5, 3, 16), Change::new().remove(5)).next;
    let refused = refusal(&running, Change::new().add(6));
    assert_eq!(refused, PlanError::Running { version: 1 });
    let refused = refusal(&running, Change::new().dead(1));
    assert_eq!(refused, PlanError::NotLeaving(NodeId(1)));
    let amendment = Change::new().dead(5).address(1, "a:1");
    let amended = plan(&running, amendment.copy_bytes_per_second(7));
    assert_eq!(amended.warnings(), [Warning::DeadNode(NodeId(5))]);
    let next = amended.layout();
    assert!(next.assignments().eq(running.assignments()) && amended.moves().is_empty());
    assert!(next.is_dead(NodeId(5)) && next.plan != running.plan);
    assert_eq!(
        (next.affected, next.copy_bytes_per_second),
        (running.affected, 7)
    );
}

#[test]
fn dead_nodes_need_accepted_loss_below_the_sealing_quorum() {
    let layout = first(5, 3, 16);
    let change = Change::new().dead(4).dead(5);
    let refused = refusal(&layout, change.clone());
    assert!(matches!(
        refused,
        PlanError::WouldLoseWrites {
            live: 1,
            needed: 2,
            ..
        }
    ));
    let accepted = plan(&layout, change.clone().accept_loss());
    assert!(accepted.layout().accepts_loss);
    assert!(
        accepted
            .to_string()
            .contains("acknowledged writes may be lost")
    );
    assert!(
        !plan(&settled(accepted.layout()), Change::new().add(6))
            .next
            .accepts_loss
    );
    let refused = refusal(&layout, change.dead(3).replication_factor(1).accept_loss());
    let live = 2;
    let replicas = 5;
    assert_eq!(refused, PlanError::NoLayoutMajority { live, replicas });
}

/// Returns a layout in which every node is a replica of the only partition.
fn with_write_quorum(nodes: u32, write_quorum: u32) -> Layout {
    Layout::first(&Config {
        write_quorum,
        read_quorum: nodes - write_quorum + 1,
        ..Config::new(NodeId(1), nodes)
    })
}

#[test]
fn live_majority_that_has_every_write_needs_no_accepted_loss() {
    for (nodes, write_quorum, dead) in [(3, 3, 1), (4, 4, 1), (5, 4, 2), (5, 5, 2)] {
        let replace = |change: Change, node| change.replace(node, node + nodes).dead(node);
        let change = (1..=dead).fold(Change::new(), replace);
        let planned = plan(&with_write_quorum(nodes, write_quorum), change);
        assert!(!planned.layout().accepts_loss);
        assert!(planned.warnings().contains(&Warning::DeadNodesMustStayDown));
    }
}

#[test]
fn plan_that_accepts_loss_warns_of_no_risk_if_the_survivors_have_every_write() {
    let change = Change::new().replace(2, 4).dead(2).accept_loss();
    let planned = plan(&with_write_quorum(3, 3), change);
    assert!(planned.warnings().contains(&Warning::DeadNodesMustStayDown));
    let at_risk = Warning::AcknowledgedWritesAtRisk { partitions: 1 };
    assert!(!planned.warnings().contains(&at_risk));
}

#[test]
fn dead_replicas_that_could_be_the_sources_of_a_recovery_need_accepted_loss() {
    let layout = first(3, 2, 4);
    assert_eq!(layout.quorums().write, 2);
    let refused = refusal(&layout, Change::new().dead(1));
    assert!(matches!(refused, PlanError::WouldLoseWrites { .. }));
}

#[test]
fn leaver_that_dies_after_the_switch_is_not_awaited_if_the_others_have_every_write() {
    let running = plan(&with_write_quorum(3, 3), Change::new().replace(2, 4)).next;
    let next = plan(&step(&running, |_| true), Change::new().dead(2)).next;
    assert!(!next.accepts_loss);
    let phase = &next.partitions[0].phase;
    assert!(matches!(phase, Phase::Switched { seals: 2, .. }));
}

#[test]
fn cancel_before_any_switch_restores_the_replicas_and_the_quorums() {
    let layout = first(4, 3, 8);
    let change = Change::new().add(5).dead(1).replication_factor(4);
    let next = plan(plan(&layout, change).layout(), Change::cancel()).next;
    assert!(next.assignments().eq(layout.assignments()));
    assert_eq!(next.quorums(), layout.quorums());
    assert_eq!(ids(next.staying().map(|(node, _)| node)), [1, 2, 3, 4, 5]);
    assert!(!next.is_dead(NodeId(1)));
}

#[test]
fn cancel_leaves_switched_partitions_and_their_leavers_alone() {
    let running = plan(&first(4, 3, 8), Change::new().remove(4)).next;
    let switched = step(&running, |id| id != PartitionId::LAYOUT);
    assert!(!plan(&switched, Change::cancel()).next.is_leaving(NodeId(4)));
    let running = plan(&first(6, 3, 8), Change::new().remove(6).add(7).add(8)).next;
    let switched = step(&running, |id| running.owners(id).contains(&NodeId(6)));
    let next = plan(&switched, Change::cancel()).next;
    assert!(next.is_changing() && next.is_leaving(NodeId(6)));
    assert_eq!(ids(settled(&next).removed()), [6]);
}

#[test]
fn newcomer_that_dies_after_the_switch_can_be_declared_dead_and_then_moved() {
    let running = plan(&first(5, 2, 1), Change::new().add(6).weight(6, 900)).next;
    let switched = step(&running, |_| true);
    let refused = refusal(&switched, Change::new().dead(6));
    assert!(matches!(
        refused,
        PlanError::WouldLoseWrites {
            live: 1,
            needed: 2,
            ..
        }
    ));
    let dead = plan(&switched, Change::new().dead(6).accept_loss());
    assert!(
        dead.warnings()
            .contains(&Warning::DeadNodeRemains(NodeId(6)))
    );
    let next = after(&settled(dead.layout()), Change::new().dead(6).accept_loss());
    assert_eq!(ids(next.removed()), [6]);
}

#[test]
fn accepted_loss_lowers_the_seals_that_a_switched_partition_waits_for() {
    let layout = first(5, 1, 32);
    let running = plan(&layout, Change::new().remove(5)).next;
    let moved = layout
        .partitions()
        .find(|id| layout.owners(*id) == [NodeId(5)]);
    let switched = step(&running, |_| true);
    let refused = refusal(&switched, Change::new().dead(5));
    assert!(matches!(
        refused,
        PlanError::WouldLoseWrites {
            live: 0,
            needed: 1,
            ..
        }
    ));
    let next = plan(&switched, Change::new().dead(5).accept_loss()).next;
    let assignment = moved.and_then(|id| next.assignment(id));
    let phase = &assignment.expect("node 5 had a partition").phase;
    assert!(matches!(phase, Phase::Switched { seals: 0, .. }));
}

#[test]
fn plan_with_edited_numbers_never_panics() {
    let change = Change::new().replace(1, 4).zone(2, "a").write_quorum(1);
    let plan = plan(&first(3, 3, 1), change);
    let json = serde_json::to_string(&plan).expect("a plan has an encoding");
    assert_eq!(serde_json::from_str::<Plan>(&json).ok(), Some(plan));
    let mut decoded = 0;
    for (at, _) in json.match_indices(|c: char| c.is_ascii_digit()) {
        for number in ["0", "9", "4294967295"] {
            let edited = [&json[..at], number, &json[at + 1..]].concat();
            let Ok(plan) = serde_json::from_str::<Plan>(&edited) else {
                continue;
            };
            decoded += 1;
            assert!(plan.to_string().starts_with("from layout"));
            for change in [plan.change(), &Change::cancel(), &Change::cancel().dead(2)] {
                let next = plan.layout().plan(change);
                assert!(next.ok().is_none_or(|next| next.layout().is_valid()));
            }
        }
    }
    assert!(decoded > 100, "only {decoded} edited plans were decoded");
}

/// Returns a cluster with `partitions` partitions on 1,000 nodes in three zones.
fn large(partitions: u32) -> Layout {
    // `Layout::first` would hash every pair of a node and a partition.
    let mut layout = first(1_000, 3, 1);
    let assign = |partition: u32| {
        let hash = XxHash3_64::oneshot(&partition.to_le_bytes());
        let node = |zone: u32| NodeId((hash >> (20 * zone)) as u32 % 333 * 3 + zone + 1);
        Assignment::first((0..3).map(node).collect(), layout.quorums)
    };
    layout.partitions = (0..partitions).map(assign).collect();
    for (node, member) in &mut layout.members {
        member.zone = Some((node.0 % 3).to_string());
    }
    layout
}

#[test]
fn largest_cluster_is_planned_with_the_fewest_moves() {
    let change = Change::new().remove(1).add(1_001).zone(1_001, "0");
    let plan = plan(&large(crate::api::MAX_PARTITIONS), change);
    assert_eq!(plan.moves().len(), plan.minimum_moves());
}
