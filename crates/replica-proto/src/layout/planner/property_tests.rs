//! What holds for every plan, after any sequence of plans.

use proptest::prelude::*;
use proptest::sample::Index;

use super::tests::{first, loads, settled, step};
use super::*;

/// One entry of a change. Indices select among the current members.
#[derive(Debug, Clone)]
enum Entry {
    Add(Option<u8>, u32),
    Remove(Index),
    Replace(Index),
    Dead(Index),
    Zone(Index, u8),
    Weight(Index, u32),
    Factor(u32),
    AcceptLoss,
}

fn weight() -> impl Strategy<Value = u32> {
    prop_oneof![3 => Just(100), 2 => 50..300_u32, 1 => 1..2_000_u32]
}

fn entry() -> impl Strategy<Value = Entry> {
    let node = any::<Index>;
    prop_oneof![
        3 => (proptest::option::of(0..4_u8), weight()).prop_map(|(z, w)| Entry::Add(z, w)),
        2 => node().prop_map(Entry::Remove),
        1 => node().prop_map(Entry::Replace),
        1 => node().prop_map(Entry::Dead),
        3 => (node(), 0..4_u8).prop_map(|(node, zone)| Entry::Zone(node, zone)),
        1 => (node(), weight()).prop_map(|(node, weight)| Entry::Weight(node, weight)),
        1 => (1..6_u32).prop_map(Entry::Factor),
        1 => Just(Entry::AcceptLoss),
    ]
}

fn change(layout: &Layout, entries: &[Entry]) -> Change {
    let members: Vec<NodeId> = layout.members.keys().copied().collect();
    let highest = members.iter().chain(&layout.removed).max();
    let unused = highest.map_or(1, |node| node.0 + 1)..;
    let add = |change: Change, (entry, new): (&Entry, u32)| match entry {
        Entry::Add(None, weight) => change.add(new).weight(new, *weight),
        Entry::Add(Some(zone), _) => change.add(new).zone(new, zone.to_string()),
        Entry::Remove(node) => change.remove(*node.get(&members)),
        Entry::Replace(node) => change.replace(*node.get(&members), new),
        Entry::Dead(node) => change.dead(*node.get(&members)),
        Entry::Zone(node, zone) => change.zone(*node.get(&members), zone.to_string()),
        Entry::Weight(node, weight) => change.weight(*node.get(&members), *weight),
        Entry::Factor(factor) => change.replication_factor(*factor),
        Entry::AcceptLoss => change.accept_loss(),
    };
    entries.iter().zip(unused).fold(Change::new(), add)
}

fn cluster() -> impl Strategy<Value = Layout> {
    let sizes = (1..10_u32, 1..5_u32, 1..40_u32);
    sizes.prop_map(|(nodes, factor, partitions)| first(nodes, factor.min(nodes), partitions))
}

fn zone(layout: &Layout, node: NodeId) -> String {
    let zone = layout.members[&node].zone.clone();
    zone.unwrap_or_else(|| node.to_string())
}

/// Returns the most replicas of `size` that one zone may hold, by dealing them out zone by zone.
fn zone_limit(layout: &Layout, size: usize) -> usize {
    let mut zones = BTreeMap::<String, usize>::new();
    let rank = |(node, _)| {
        let count = zones.entry(zone(layout, node)).or_default();
        *count += 1;
        *count
    };
    let mut ranks: Vec<usize> = layout.staying().map(rank).collect();
    ranks.sort_unstable();
    ranks[size - 1]
}

fn check_plan(layout: &Layout, plan: &Plan) {
    let next = plan.layout();
    assert!(next.is_valid() && next.dead.is_subset(&next.leaving));
    assert_eq!(plan.planned_from(), layout.version);
    assert_eq!(layout.plan(plan.change()).as_ref(), Ok(plan));
    assert!(plan.minimum_moves() <= plan.moves().len());
    for ((id, old), (_, new)) in layout.assignments().zip(next.assignments()) {
        assert_eq!((&old.set, old.epoch), (&new.set, new.epoch));
        if layout.is_changing() {
            continue;
        }
        let target = new.target();
        for (place, seat) in target.seats.iter().enumerate() {
            assert!(!next.is_leaving(seat.node));
            let fresh = Seat::new(seat.node, next.version);
            assert_eq!(seat, old.set.seat_of(seat.node).unwrap_or(&fresh));
            let keeps_places = target.seats.len() >= old.set.seats.len();
            assert!(*seat == fresh || !keeps_places || old.set.seats[place] == *seat);
        }
        if plan.change().is_amendment() {
            assert_eq!(new.is_settled(), !old.set.nodes().any(|n| next.is_dead(n)));
            continue;
        }
        let expected = match id {
            PartitionId::LAYOUT => Quorums::majority(next.staying().count().min(5) as u32),
            _ => next.quorums,
        };
        assert_eq!(target.quorums(), expected);
        let mut zones: Vec<String> = target.nodes().map(|node| zone(next, node)).collect();
        zones.sort();
        let limit = zone_limit(next, zones.len());
        assert!(zones.chunk_by(|a, b| a == b).all(|z| z.len() <= limit));
    }
}

/// Checks that no copy could pass to a node that is emptier for its weight.
fn check_balance(layout: &Layout) {
    let loads = loads(layout);
    let partitions = layout.partitions.len();
    let limit = partitions * zone_limit(layout, layout.quorums.replication_factor as usize);
    let weight = |node: &NodeId| layout.members[node].weight as usize;
    for (to, fewer) in loads.iter().filter(|(_, load)| **load < partitions) {
        let is_near = |node: &NodeId| zone(layout, *node) == zone(layout, *to);
        let near = loads.iter().filter(|(node, _)| is_near(node));
        let has_room = near.map(|(_, load)| load).sum::<usize>() < limit;
        for (from, more) in loads.iter().filter(|(node, _)| has_room || is_near(node)) {
            let is_even =
                (2 * more).saturating_sub(1) * weight(to) <= (2 * fewer + 1) * weight(from);
            assert!(is_even, "{from} and {to} in {loads:?}");
        }
    }
}

fn evened_out(layout: &Layout) -> Layout {
    match layout.plan(&Change::new().accept_loss()) {
        Err(PlanError::NothingToDo) => layout.clone(),
        plan => settled(plan.expect("evening out is possible").layout()),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn any_sequence_of_plans_steps_and_cancellations_stays_valid(
        mut layout in cluster(),
        rounds in prop::collection::vec(
            (prop::collection::vec(entry(), 0..4), any::<u64>(), 0..4_u8),
            1..8,
        ),
    ) {
        for (entries, chosen, ending) in rounds {
            if let Ok(plan) = layout.plan(&change(&layout, &entries)) {
                check_plan(&layout, &plan);
                layout = plan.next;
            }
            layout = step(&layout, |id| chosen >> (id.0 % 64) & 1 == 1);
            if ending == 0 && let Ok(plan) = layout.plan(&Change::cancel()) {
                check_plan(&layout, &plan);
                layout = plan.next;
                prop_assert!(!layout.is_copying());
            } else if ending > 1 {
                layout = settled(&layout);
            }
        }
    }

    #[test]
    fn empty_change_balances_by_weight_within_the_zones(
        mut layout in cluster(),
        changes in prop::collection::vec(prop::collection::vec(entry(), 1..5), 0..5),
    ) {
        for entries in changes {
            if let Ok(plan) = layout.plan(&change(&layout, &entries)) {
                layout = settled(plan.layout());
            }
        }
        let even = evened_out(&layout);
        check_balance(&even);
        prop_assert_eq!(even.plan(&Change::new()), Err(PlanError::NothingToDo));
    }

    #[test]
    fn without_zones_a_change_of_one_node_moves_only_its_copies(
        layout in cluster(),
        node: Index,
        weight in weight(),
        kind in 0..4_usize,
    ) {
        let kinds = [
            Entry::Add(None, weight),
            Entry::Remove(node),
            Entry::Replace(node),
            Entry::Weight(node, weight),
        ];
        let change = change(&layout, &kinds[kind..=kind]);
        let plan = match layout.plan(&change) {
            Err(PlanError::TooFewNodes { .. } | PlanError::NothingToDo) => return Ok(()),
            plan => plan.expect("the change is possible"),
        };
        let weighted = change.weights.iter().map(|(node, _)| *node);
        let replaced = change.replaced.iter().map(|(old, _)| *old);
        let named = weighted.chain(replaced).chain(change.removed.clone()).next();
        prop_assert!(plan.moves().iter().all(|step| step.from == named || step.to == named));
        prop_assert_eq!(plan.moves().len(), plan.minimum_moves());
    }

    #[test]
    fn even_cluster_stays_even_when_a_node_is_added(layout in cluster()) {
        let layout = evened_out(&layout);
        let plan = layout.plan(&Change::new().add(10)).expect("the change is possible");
        check_balance(plan.layout());
    }

    #[test]
    fn with_zones_the_moves_stay_near_the_minimum(
        (nodes, zones, factor) in (6..12_u32, 2..5_u32, 2..5_u32),
        entry in entry().prop_filter("the bound omits the moves that make up for a zone's limit", |e| {
            !matches!(e, Entry::Zone(..) | Entry::Factor(_))
        }),
    ) {
        let zoned = |change: Change, node: u32| change.zone(node, (node % zones).to_string());
        let plan = first(nodes, factor, 64).plan(&(1..=nodes).fold(Change::new(), zoned));
        let layout = settled(plan.expect("zones can be set").layout());
        if let Ok(plan) = layout.plan(&change(&layout, &[entry])) {
            let moves = plan.moves().len();
            let minimum = plan.minimum_moves();
            prop_assert!(moves <= minimum + 2, "{moves} moves, at least {minimum}");
        }
    }
}
