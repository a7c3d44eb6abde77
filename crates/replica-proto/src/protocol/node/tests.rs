//! Nodes with several partitions, message by message.

use crate::storage::StorageError;
use bytes::Bytes;
use crdt::Timestamp;
use std::collections::BTreeSet;

use super::*;
use crate::api::{ClockKind, Command, ConfigError, Floor, Level, Met};
use crate::protocol::State;
use crate::storage::MemoryStorage;
use crate::storage::Storage;

pub(super) fn refusal(node: NodeId) -> Answer<Lww> {
    Err(RequestError::NodeFailed(node))
}

pub(super) fn written(time: u64) -> Answer<Lww> {
    Ok(Outcome::Written {
        timestamp: Timestamp(time),
        event: None,
        seen: Floor::default(),
        stable: std::sync::Arc::default(),
        took_effect: true,
        acknowledged: 1,
        met: Met::default(),
    })
}

type Reply = Result<Outcome, RequestError>;

const fn at(elapsed_ms: u64) -> Now {
    Now {
        elapsed_ms,
        unix_ms: elapsed_ms,
    }
}

/// Four nodes, and three owners of each of eight partitions.
fn config(node: u32) -> Config {
    let mut config = Config::new(NodeId(node), 4).with_owners(3);
    config.partitions = 8;
    config
}

fn node(config: Config) -> Node {
    let random = u64::from(config.node.0);
    Node::bootstrap(config, random, at(0)).expect("a valid configuration")
}

/// A key of a partition.
fn key_of(placement: &Placement, partition: PartitionId) -> Bytes {
    let keys = (0..).map(|n: u32| Bytes::from(n.to_string()));
    let mut keys = keys.filter(|key| placement.partition_of(key) == partition);
    keys.next().expect("there are as many as it takes")
}

fn put(key: &Bytes, level: Level) -> Request {
    Request::new(Command::put(key.clone(), "v".into()), level)
}

fn get(key: &Bytes, level: Level) -> Request {
    Request::new(Command::get(key.clone()), level)
}

/// Delivers messages until none is in flight. Returns the clients' replies and the kinds of the
/// messages.
fn run(nodes: &mut [Node]) -> (BTreeMap<u64, Reply>, Vec<&'static str>) {
    let mut replies = BTreeMap::new();
    let mut kinds = Vec::new();
    loop {
        let outputs: Vec<_> = (1..)
            .zip(&mut *nodes)
            .flat_map(|(i, node)| node.take_ready().outputs.into_iter().map(move |o| (i, o)))
            .collect();
        if outputs.is_empty() {
            return (replies, kinds);
        }
        for (from, output) in outputs {
            match output {
                NodeOutput::Reply { request, result } => {
                    assert!(
                        replies.insert(request.0, result).is_none(),
                        "{request} again"
                    );
                }
                NodeOutput::Send { to, message } => {
                    kinds.push(match message {
                        NodeMessage::Partition { .. } => "partition",
                        NodeMessage::Forward { .. } => "forward",
                        NodeMessage::Life { .. } => "life",
                        NodeMessage::Answer { .. } => "answer",
                        NodeMessage::Leaving => "leaving",
                        NodeMessage::Farewell => "farewell",
                        other => panic!("a node with a fixed layout sent {other:?}"),
                    });
                    nodes[to.0 as usize - 1].handle_message(NodeId(from), message, at(0));
                }
            }
        }
    }
}

/// The partitions that a node owns, and one that it does not.
fn owned_and_not(node: &Node) -> (Vec<PartitionId>, PartitionId) {
    let all = node.placement().partitions();
    let (owned, others): (Vec<_>, Vec<_>) = all.partition(|p| node.partition(*p).is_some());
    (owned, others[0])
}

#[test]
fn a_node_holds_the_partitions_that_it_owns() {
    for number in 1..=4 {
        let node = node(config(number));
        let placement = node.placement();
        let owners = |p: &PartitionId| placement.owners(*p).contains(&NodeId(number));
        let owned: Vec<_> = placement.partitions().filter(owners).collect();
        let held: Vec<_> = node.partitions().map(|(id, _)| id).collect();
        assert_eq!(held, owned);
        for (id, partition) in node.partitions() {
            assert_eq!(partition.config().partition, id);
        }
        assert!(format!("{node:?}").contains("Node"));
    }
}

#[test]
fn every_partition_has_random_numbers_of_its_own() {
    for random in [0, u64::MAX] {
        let mut config = Config::new(NodeId(1), 3);
        config.partitions = 8;
        let alone = Partition::<Lww>::bootstrap(config.clone(), random, at(0));
        let node = Node::<Lww>::bootstrap(config, random, at(0)).expect("valid");
        let ids = node.partitions().map(|(_, p)| p.incarnation());
        let ids: BTreeSet<_> = ids.collect();
        assert_eq!(ids.len(), 8, "random = {random}");
        let alone = alone.expect("valid").incarnation();
        assert!(!ids.contains(&alone), "nor has one those of the node");
    }
}

#[test]
fn requests_are_answered_wherever_they_are_made_each_by_itself() {
    let mut nodes = [1, 2, 3, 4].map(|number| node(config(number)));
    let (owned, other) = owned_and_not(&nodes[0]);
    let placement = nodes[0].placement();
    let keys = [owned[0], owned[1], other].map(|partition| key_of(&placement, partition));
    for (id, key) in (1..).zip(&keys) {
        nodes[0].handle_request(RequestId(id), put(key, Level::Quorum), at(0));
    }
    let (replies, kinds) = run(&mut nodes);
    assert_eq!(replies.len(), 3);
    assert!(replies.values().all(Result::is_ok), "{replies:?}");
    let count = |kinds: &[&str], kind| kinds.iter().filter(|k| **k == kind).count();
    let forwarded = ["forward", "life", "answer"].map(|kind| count(&kinds, kind));
    assert_eq!(forwarded, [2, 1, 1], "it was told the life of the owner");
    for (id, key) in (1..).zip(&keys) {
        nodes[0].handle_request(RequestId(id), get(key, Level::Quorum), at(0));
    }
    let (replies, kinds) = run(&mut nodes);
    let values = replies.values().map(|r| r.as_ref().ok()?.value().cloned());
    assert_eq!(values.collect::<Vec<_>>(), vec![Some(Bytes::from("v")); 3]);
    let forwarded = ["forward", "life", "answer"].map(|kind| count(&kinds, kind));
    assert_eq!(forwarded, [1, 0, 1]);
    // Reads are carried out in any life.
    let (_, strange) = owned_and_not(&nodes[1]);
    let key = key_of(&placement, strange);
    nodes[1].handle_request(RequestId(1), get(&key, Level::One), at(0));
    let (replies, kinds) = run(&mut nodes);
    assert!(replies[&1].is_ok());
    assert_eq!(kinds, ["forward", "answer"]);
}

#[test]
fn the_next_timeout_is_the_earliest_of_any_part() {
    let mut nodes = [1, 2, 3, 4].map(|number| node(config(number)));
    // The second of four starts a quarter of a sync interval after the first.
    assert_eq!(nodes[0].deadline(), Some(125));
    assert_eq!(nodes[1].deadline(), Some(250));
    nodes[1].handle_timeout(at(249));
    assert!(nodes[1].take_ready().outputs.is_empty());
    nodes[1].handle_timeout(at(250));
    assert!(!nodes[1].take_ready().outputs.is_empty());
    assert_eq!(nodes[1].deadline(), Some(450), "for the sync request");
    let (_, other) = owned_and_not(&nodes[1]);
    let key = key_of(&nodes[1].placement(), other);
    let request = get(&key, Level::One).within(50);
    nodes[1].handle_request(RequestId(1), request, at(250));
    assert_eq!(nodes[1].deadline(), Some(300), "for the forwarded request");
    nodes[1].handle_timeout(at(300));
    let given_up = nodes[1].take_ready().outputs;
    assert!(matches!(
        given_up[..],
        [
            NodeOutput::Send { .. },
            NodeOutput::Reply {
                request: RequestId(1),
                result: Err(RequestError::Deadline { .. })
            }
        ]
    ));
}

#[test]
fn hints_and_decisions_reach_every_partition() {
    let mut config = Config::new(NodeId(1), 3);
    config.partitions = 4;
    let mut lost = Node::<Lww>::recover(config.clone(), 1, at(0)).expect("valid");
    let states = |node: &Node| {
        node.partitions()
            .map(|(_, p)| p.state())
            .collect::<Vec<_>>()
    };
    assert_eq!(states(&lost), vec![State::Recovering; 4]);
    for other in [2, 3].map(NodeId) {
        lost.handle_reachable(other, false, at(0));
    }
    assert_eq!(states(&lost), vec![State::Recovering; 4]);
    lost.handle_accept_loss(at(0));
    assert_eq!(states(&lost), vec![State::Up; 4], "nobody can be asked");
    config.clock = ClockKind::Caller;
    let mut callers = node(config);
    callers.handle_horizon(Timestamp(10), at(0));
    for partition in callers.placement().partitions() {
        let key = key_of(&callers.placement(), partition);
        let command = Command::put(key, "v".into()).at(Timestamp(10));
        callers.handle_request(RequestId(1), Request::new(command, Level::One), at(0));
        let refused = callers.take_ready().outputs;
        assert!(matches!(
            refused[..],
            [NodeOutput::Reply {
                result: Err(RequestError::TimestampBelowHorizon { .. }),
                ..
            }]
        ));
    }
}

#[test]
fn a_partition_whose_storage_holds_nothing_has_lost_its_data_and_the_others_have_not() {
    let mut config = Config::new(NodeId(1), 3);
    config.partitions = 4;
    config.durable = true;
    let mut before = node(config.clone());
    let mut stores = BTreeMap::new();
    for (partition, batch) in before.take_ready().persist {
        let mut store = MemoryStorage::default();
        store.commit(&batch).expect("memory does not fail");
        stores.insert(partition, store);
    }
    assert_eq!(stores.len(), 4);
    let lost = PartitionId(2);
    stores.insert(lost, MemoryStorage::default());
    let stored = |partition| Some(&stores[&partition] as &dyn Storage);
    let restored = Node::<Lww>::restore(config.clone(), stored, 7, at(0)).expect("it is sound");
    let copied = Node::<Lww>::recover_with(config, stored, 7, at(0)).expect("it is sound");
    for (id, partition) in restored.partitions() {
        let (state, incarnation) = if id == lost {
            (State::Recovering, None)
        } else {
            (State::Returning, before.partitions[&id].incarnation())
        };
        assert_eq!(partition.state(), state, "{id}");
        assert_eq!(partition.incarnation(), incarnation, "{id}");
        assert_eq!(copied.partitions[&id].state(), State::Recovering, "{id}");
    }
}

#[test]
fn storage_of_another_number_of_partitions_or_an_unknown_format_is_refused() {
    let config = |partitions| Config {
        partitions,
        durable: true,
        ..Config::new(NodeId(1), 3)
    };
    let (_, batch) = node(config(4)).take_ready().persist.remove(0);
    let refused = |partitions, change: fn(&mut Vec<u8>)| {
        let mut batch = batch.clone();
        let mut store = MemoryStorage::default();
        change(batch.changes[0].2.as_mut().expect("the state"));
        store.commit(&batch).expect("memory does not fail");
        let restored = Partition::<Lww>::restore(config(partitions), &store, 7, at(0));
        restored.err().map(|error| error.operation)
    };
    assert_eq!(refused(4, |_| ()), None);
    for partitions in [1, 8] {
        assert_eq!(
            refused(partitions, |_| ()),
            Some("number of partitions of the store")
        );
    }
    assert_eq!(
        refused(4, |state| state[0] = 8),
        Some("format of the store")
    );
    let before_layouts = |state: &mut Vec<u8>| {
        state[0] = 6;
        state.pop();
    };
    assert_eq!(refused(4, before_layouts), None);
}

#[test]
fn a_suspicion_turns_questions_to_others_and_gives_nothing_up() {
    let mut config = Config::new(NodeId(1), 3);
    config.sync_interval_ms = 100;
    let mut node = node(config);
    let asked = |node: &mut Node, turns: u64| {
        let mut asked = BTreeSet::new();
        for _ in 0..turns {
            let due = node.deadline().expect("it synchronises");
            node.handle_timeout(at(due));
            let outputs = node.take_ready().outputs;
            asked.extend(outputs.into_iter().filter_map(|output| match output {
                NodeOutput::Send { to, .. } => Some(to),
                NodeOutput::Reply { .. } => None,
            }));
        }
        asked
    };
    assert_eq!(asked(&mut node, 4), [2, 3].map(NodeId).into());
    let key = Bytes::from("k");
    node.handle_request(RequestId(1), put(&key, Level::All), at(400));
    node.take_ready().outputs.clear();
    node.handle_suspected(NodeId(2), true);
    node.handle_suspected(NodeId(3), true);
    node.handle_request(RequestId(2), put(&key, Level::Quorum), at(400));
    let outputs = node.take_ready().outputs;
    let is_sent = |o: &NodeOutput<Lww>| matches!(o, NodeOutput::Send { .. });
    assert_eq!(outputs.len(), 2, "it is sent to both");
    assert!(outputs.iter().all(is_sent), "and neither write is given up");
    let mut node = self::node(node.config().clone());
    node.handle_suspected(NodeId(2), true);
    assert_eq!(asked(&mut node, 4), [NodeId(3)].into());
    node.handle_reachable(NodeId(3), false, at(400));
    assert_eq!(
        asked(&mut node, 4),
        [NodeId(2)].into(),
        "it is reachable at least"
    );
}

#[test]
fn a_request_goes_to_an_owner_that_can_be_reached() {
    let mut node = node(config(1));
    let (_, other) = owned_and_not(&node);
    let owners = node.placement().owners(other);
    let key = key_of(&node.placement(), other);
    let first_asked = |node: &mut Node| {
        node.handle_request(RequestId(1), get(&key, Level::One), at(0));
        match &node.take_ready().outputs[..] {
            [NodeOutput::Send { to, .. }] => *to,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(first_asked(&mut node), owners[0]);
    node.handle_suspected(owners[0], true);
    assert_eq!(first_asked(&mut node), owners[1]);
    node.handle_suspected(owners[0], false);
    assert_eq!(first_asked(&mut node), owners[0]);
    node.handle_reachable(owners[0], false, at(0));
    node.take_ready().outputs.clear();
    assert_eq!(first_asked(&mut node), owners[1]);
}

#[test]
fn a_node_that_leaves_is_awaited_until_what_it_was_asked_is_answered_and_is_asked_nothing_more() {
    let mut nodes = [1, 2, 3, 4].map(|number| node(config(number)));
    let (_, other) = owned_and_not(&nodes[0]);
    let owners = nodes[0].placement().owners(other);
    let key = key_of(&nodes[0].placement(), other);
    let leaver = owners[0].0 as usize - 1;
    nodes[0].handle_request(RequestId(1), put(&key, Level::Quorum), at(0));
    let on_its_way = nodes[0].take_ready().outputs;
    assert!(!nodes[leaver].is_awaited(), "it stays");
    nodes[leaver].handle_leave();
    let (_, kinds) = run(&mut nodes);
    assert_eq!(
        kinds,
        ["leaving", "leaving", "leaving", "farewell", "farewell"]
    );
    assert!(nodes[leaver].is_awaited());
    nodes[0].handle_request(RequestId(2), put(&key, Level::Quorum), at(0));
    let outputs = nodes[0].take_ready().outputs;
    assert!(matches!(outputs[..], [NodeOutput::Send { to, .. }] if to == owners[1]));
    for output in on_its_way {
        let NodeOutput::Send { to, message } = output else {
            panic!("it has to ask: {output:?}");
        };
        nodes[to.0 as usize - 1].handle_message(NodeId(1), message, at(0));
    }
    let (replies, kinds) = run(&mut nodes);
    assert!(replies[&1].is_ok());
    assert!(
        kinds.contains(&"farewell"),
        "another replica takes the write"
    );
    assert!(!nodes[leaver].is_awaited());
}

#[test]
fn a_node_that_leaves_is_awaited_only_by_those_who_forward_and_can_be_reached() {
    let mut of_all = node(Config::new(NodeId(1), 3));
    of_all.handle_leave();
    assert!(!of_all.is_awaited() && of_all.take_ready().outputs.is_empty());
    let mut node = node(config(1));
    node.handle_reachable(NodeId(2), false, at(0));
    node.take_ready().outputs.clear();
    for _ in 0..2 {
        node.handle_leave();
        let outputs = node.take_ready().outputs;
        assert_eq!(outputs.len(), 2, "said again, it is sent again");
    }
    node.handle_message(NodeId(3), NodeMessage::Farewell, at(0));
    assert!(node.is_awaited());
    node.handle_reachable(NodeId(4), false, at(0));
    assert!(!node.is_awaited());
}

#[test]
fn a_partition_whose_storage_fails_takes_back_what_it_has_said_and_the_others_go_on() {
    let mut config = Config::new(NodeId(1), 3);
    config.partitions = 4;
    let mut node = node(config);
    let placement = node.placement();
    let [failing, sound] = [0, 1].map(PartitionId);
    let keys = [failing, sound].map(|partition| key_of(&placement, partition));
    let asker = NodeId(2);
    let number = 77;
    let forward = |node: &mut Node| {
        let message = NodeMessage::Forward {
            number,
            asker: 5,
            life: None,
            request: get(&keys[0], Level::One),
        };
        node.handle_message(asker, message, at(0));
    };
    node.handle_request(RequestId(1), put(&keys[0], Level::One), at(0));
    forward(&mut node);
    node.handle_request(RequestId(2), put(&keys[0], Level::Quorum), at(0));
    let dropped = node.take_ready().outputs;
    let error = StorageError::new("writing", "no room");
    node.handle_storage_failure(failing, &error, dropped);
    let told = |node: &mut Node| {
        let outputs = node.take_ready().outputs.into_iter();
        let mut clients = BTreeSet::new();
        let mut peers = 0;
        for output in outputs {
            match output {
                NodeOutput::Reply {
                    request,
                    result: Err(RequestError::StorageFailed { node, .. }),
                } => assert!(node == NodeId(1) && clients.insert(request.0)),
                NodeOutput::Send {
                    to,
                    message: NodeMessage::Answer { number: n, result },
                } => {
                    assert!((to, n) == (asker, number) && result.is_err());
                    peers += 1;
                }
                other => panic!("{other:?}"),
            }
        }
        (clients, peers)
    };
    assert_eq!(told(&mut node), ([1, 2].into(), 1));
    forward(&mut node);
    assert_eq!(told(&mut node), ([].into(), 1), "and told again");
    let states = [failing, sound].map(|id| node.partition(id).map(Partition::state));
    assert_eq!(states, [Some(State::StorageFailed), Some(State::Up)]);
    node.handle_request(RequestId(3), put(&keys[1], Level::One), at(0));
    let outputs = node.take_ready().outputs;
    let is_reply = |o: &&NodeOutput<Lww>| matches!(o, NodeOutput::Reply { result: Ok(_), .. });
    assert_eq!(outputs.iter().filter(is_reply).count(), 1);
}

#[test]
fn requests_go_around_an_owner_whose_storage_has_failed() {
    let mut nodes: Vec<Node> = (1..=4).map(|number| node(config(number))).collect();
    let partition = owned_and_not(&nodes[0]).1;
    let placement = nodes[0].placement();
    let first = &mut nodes[placement.owners(partition)[0].0 as usize - 1];
    first.handle_storage_failure(
        partition,
        &StorageError::new("writing", "broken"),
        Vec::new(),
    );
    let key = key_of(&placement, partition);
    for request in [put(&key, Level::Quorum), get(&key, Level::Quorum)] {
        nodes[0].handle_request(RequestId(1), request, at(0));
        let mut answers = Vec::new();
        for from in (0..4).cycle().take(100) {
            for output in nodes[from].take_ready().outputs {
                match output {
                    NodeOutput::Send { to, message } => {
                        let from = NodeId(from as u32 + 1);
                        nodes[to.0 as usize - 1].handle_message(from, message, at(0));
                    }
                    NodeOutput::Reply { result, .. } => answers.push(result),
                }
            }
        }
        assert!(matches!(answers[..], [Ok(_)]), "{answers:?}");
    }
}

#[test]
fn a_message_tells_whose_request_it_is_about() {
    let mut nodes: Vec<Node> = (1..=4).map(|number| node(config(number))).collect();
    let (owned, other) = owned_and_not(&nodes[0]);
    let placement = nodes[0].placement();
    let [owned, other] = [owned[0], other].map(|partition| key_of(&placement, partition));
    let requests = [
        put(&owned, Level::Quorum),
        get(&owned, Level::Quorum),
        put(&other, Level::Quorum),
    ];
    for (id, request) in (1..).zip(requests) {
        nodes[0].handle_request(RequestId(id), request, at(0));
        let client = Some(Requester::Client(RequestId(id)));
        let mut answers = 0;
        for output in nodes[0].take_ready().outputs {
            let NodeOutput::Send { to, message } = output else {
                panic!("it has to ask: {output:?}");
            };
            assert_eq!(nodes[0].requester_of_question(&message), client);
            let asked = &mut nodes[to.0 as usize - 1];
            asked.handle_message(NodeId(1), message, at(0));
            for output in asked.take_ready().outputs {
                if let NodeOutput::Send {
                    to: NodeId(1),
                    message,
                } = output
                {
                    answers += usize::from(nodes[0].requester_of_answer(&message) == client);
                }
            }
        }
        assert!(answers > 0 || id == 3, "request {id}");
    }
}

#[test]
fn a_write_that_is_sent_again_while_the_disk_of_its_owner_fills_or_empties_is_made_once() {
    for is_full in [[false, true], [true, false]] {
        let mut nodes = [1, 2, 3, 4].map(|number| node(config(number)));
        let (_, other) = owned_and_not(&nodes[0]);
        let key = key_of(&nodes[0].placement(), other);
        // With the first the asker learns the life of the owner.
        nodes[0].handle_request(RequestId(1), put(&key, Level::All), at(0));
        run(&mut nodes);
        nodes[0].handle_request(RequestId(2), put(&key, Level::All), at(0));
        let Some(NodeOutput::Send { to, message }) = nodes[0].take_ready().outputs.pop() else {
            panic!("it is not forwarded");
        };
        let owner = to.0 as usize - 1;
        for is_full in is_full {
            let node = to;
            let free = 0;
            let reserve = 1;
            let refusal = is_full.then_some(RequestError::NoRoom {
                node,
                free,
                reserve,
            });
            nodes[owner].handle_message_refusing(NodeId(1), message.clone(), refusal, at(0));
        }
        assert!(run(&mut nodes).0[&2].is_ok());
        let minted = |node: &Node| {
            node.partition(other)
                .map_or(0, |p| p.replica().own_counter())
        };
        assert_eq!(nodes.iter().map(minted).sum::<u64>(), 2, "{is_full:?}");
        assert_eq!(minted(&nodes[owner]), if is_full[0] { 1 } else { 2 });
    }
}

#[test]
fn an_owner_that_begins_no_write_serves_a_forwarded_read() {
    let mut nodes = [1, 2, 3, 4].map(|number| node(config(number)));
    let (_, other) = owned_and_not(&nodes[0]);
    let key = key_of(&nodes[0].placement(), other);
    nodes[0].handle_request(RequestId(1), get(&key, Level::One), at(0));
    let Some(NodeOutput::Send { to, message }) = nodes[0].take_ready().outputs.pop() else {
        panic!("it is not forwarded");
    };
    let refusal = Some(RequestError::NodeFailed(to));
    nodes[to.0 as usize - 1].handle_message_refusing(NodeId(1), message, refusal, at(0));
    let (replies, kinds) = run(&mut nodes);
    assert!(replies[&1].is_ok());
    assert_eq!(kinds, ["answer"], "no other owner is asked");
}

#[test]
fn forward_from_a_non_member_or_for_a_foreign_partition_is_ignored() {
    let mut node = node(config(1));
    let (owned, other) = owned_and_not(&node);
    for (from, partition, answers) in [(2, owned[0], 1), (9, owned[0], 0), (2, other, 0)] {
        let request = put(&key_of(&node.placement(), partition), Level::One);
        let forward = NodeMessage::Forward {
            number: 1,
            asker: 1,
            life: None,
            request,
        };
        node.handle_message(NodeId(from), forward, at(0));
        assert_eq!(
            node.take_ready().outputs.len(),
            answers,
            "{from}, {partition}"
        );
    }
}

#[test]
fn storage_is_refused_by_a_node_that_would_never_write_to_it() {
    let config = || Config::new(NodeId(1), 3);
    let store = MemoryStorage::default();
    let results = [
        Node::<Lww>::restore(config(), |_| None, 7, at(0)).map(drop),
        Node::<Lww>::recover_with(config(), |_| Some(&store), 7, at(0)).map(drop),
        Partition::<Lww>::restore(config(), &store, 7, at(0)).map(drop),
        Partition::<Lww>::recover_with(config(), &store, 7, at(0)).map(drop),
    ];
    for result in results {
        assert_eq!(result, Err(ConfigError::NotDurable.into()));
    }
}
