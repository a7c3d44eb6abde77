//! Flow control between nodes whose messages the test can lose or hold back.
//!
//! The tests of `progress` measure what it achieves on full links.

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::{PartitionId, RequestId};
use replica::protocol::{Message, MessageOf, Node, NodeMessage, NodeOutput, Now, Patience};
use replica::storage::StorageError;
use replica::{ClockKind, Command, Config, Level, Lww, NodeId, Request, RequestError};
use std::collections::BTreeMap;

const TIMEOUT_MS: u64 = 5_000;
const STEP_MS: u64 = 10;

struct Flight {
    from: NodeId,
    to: NodeId,
    message: MessageOf<Lww>,
}

impl Flight {
    const fn is_signal(&self) -> bool {
        matches!(self.message, NodeMessage::Signal(_))
    }

    fn replication(&self) -> Option<&Message<<Lww as replica::Policy>::Cell>> {
        self.message.envelope().map(|(_, it)| &it.message)
    }

    fn is_write(&self) -> bool {
        matches!(self.replication(), Some(Message::Write { .. }))
    }
}

#[derive(Clone, Copy)]
enum Fate {
    Arrives,
    Waits,
    IsLost,
}

/// Three replicas of each key. The first node takes the requests.
struct Trio {
    nodes: Vec<Node<Lww>>,
    now: Now,
    flights: Vec<Flight>,
    requests: u64,
    results: BTreeMap<u64, Result<(), RequestError>>,
}

impl Trio {
    /// Connects the nodes over a network that gives each message its `fate`.
    fn new(fate: impl FnMut(&Flight) -> Fate) -> Self {
        Self::with(&Config::new(NodeId(1), 3), fate)
    }

    fn with(config: &Config, fate: impl FnMut(&Flight) -> Fate) -> Self {
        let now = Now::default();
        let nodes = config.nodes;
        let open = |id| {
            let mut config = config.clone();
            config.node = NodeId(id);
            // Only pushed writes arrive during a test.
            config.sync_interval_ms = 600_000;
            let mut node = Node::bootstrap(config, id.into(), now).expect("a valid node");
            for peer in (1..=nodes).filter(|peer| *peer != id) {
                node.handle_reachable(NodeId(peer), true, now);
            }
            node
        };
        let mut trio = Self {
            nodes: (1..=nodes).map(open).collect(),
            now,
            flights: Vec::new(),
            requests: 0,
            results: BTreeMap::new(),
        };
        trio.run(100, fate);
        trio
    }

    fn put(&mut self, key: u64, bytes: usize, level: Level) {
        let put = Command::put(key.to_string().into(), vec![0; bytes].into());
        self.call(NodeId(1), Request::new(put, level));
    }

    fn call(&mut self, node: NodeId, request: Request) -> u64 {
        let id = self.requests;
        self.requests += 1;
        self.nodes[node.0 as usize - 1].handle_request(RequestId(id), request, self.now);
        id
    }

    /// Returns a key whose replicas `are_wanted`, and those replicas.
    fn key_with(&self, are_wanted: impl Fn(&[NodeId]) -> bool) -> (u64, Vec<NodeId>) {
        let placement = self.nodes[0].config().placement();
        let owners =
            |key: u64| placement.owners(placement.partition_of(key.to_string().as_bytes()));
        let mut keys = (0..1_000).map(|key| (key, owners(key)));
        keys.find(|(_, owners)| are_wanted(owners)).expect("a key")
    }

    fn run(&mut self, ms: u64, mut fate: impl FnMut(&Flight) -> Fate) {
        for _ in 0..ms / STEP_MS {
            self.now.elapsed_ms += STEP_MS;
            for flight in std::mem::take(&mut self.flights) {
                match fate(&flight) {
                    Fate::Arrives => {
                        let node = &mut self.nodes[flight.to.0 as usize - 1];
                        node.handle_message(flight.from, flight.message, self.now);
                    }
                    Fate::Waits => self.flights.push(flight),
                    Fate::IsLost => {}
                }
            }
            self.take_outputs();
        }
    }

    fn take_outputs(&mut self) {
        for node in &mut self.nodes {
            if node.deadline().is_some_and(|ms| ms <= self.now.elapsed_ms) {
                node.handle_timeout(self.now);
            }
            let from = node.config().node;
            for output in node.take_ready().outputs {
                match output {
                    NodeOutput::Send { to, message } => {
                        self.flights.push(Flight { from, to, message });
                    }
                    NodeOutput::Reply { request, result } => {
                        let earlier = self.results.insert(request.0, result.map(drop));
                        assert_eq!(earlier, None, "{request} has two replies");
                    }
                }
            }
        }
    }

    fn value(&self, node: usize, key: u64) -> Option<&Bytes> {
        let key = Bytes::from(key.to_string());
        let map = self.nodes[node].partition_for(&key)?.replica().map();
        map.get(&key)?.value()
    }

    fn assert_all_succeeded(&self) {
        let expected = (0..self.requests).map(|id| (id, Ok(())));
        assert_eq!(self.results, expected.collect());
    }
}

const fn arrives(_: &Flight) -> Fate {
    Fate::Arrives
}

const fn without_signals(flight: &Flight) -> Fate {
    if flight.is_signal() {
        Fate::IsLost
    } else {
        Fate::Arrives
    }
}

#[test]
fn peers_get_every_write_of_a_burst_on_new_links() {
    for level in [Level::One, Level::Quorum, Level::All] {
        let mut trio = Trio::new(without_signals);
        (0..200).for_each(|key| trio.put(key, 16_000, level));
        trio.run(1_000, arrives);
        trio.assert_all_succeeded();
        assert!((0..200).all(|key| trio.value(1, key).is_some() && trio.value(2, key).is_some()));
    }
}

#[test]
fn lost_signals_fail_no_write() {
    for (bytes, period) in [(4_000, 3), (16_000, 5), (100_000, 7)] {
        let mut trio = Trio::new(arrives);
        (0..50).for_each(|key| trio.put(key, bytes, Level::All));
        let mut signals = 0;
        trio.run(TIMEOUT_MS, |flight| {
            signals += u32::from(flight.is_signal());
            if flight.is_signal() && signals % period == 1 {
                Fate::IsLost
            } else {
                Fate::Arrives
            }
        });
        trio.assert_all_succeeded();
    }
}

#[test]
fn stalled_peers_get_few_bytes_and_refused_writes_have_no_effect() {
    for bytes in [1_000, 16_000, 100_000] {
        let mut trio = Trio::new(arrives);
        (0..500).for_each(|key| trio.put(key, bytes, Level::Quorum));
        trio.run(2 * TIMEOUT_MS, |_| Fate::Waits);
        let writes = trio.flights.iter().filter(|flight| flight.is_write());
        assert!(writes.count() * bytes <= 500_000);

        trio.run(TIMEOUT_MS, arrives);
        assert_eq!(trio.results.len(), 500);
        let is_refused = |key: &u64| {
            let result = trio.results[key].as_ref();
            result.is_err_and(|error| !error.may_take_effect())
        };
        let refused: Vec<_> = (0..500).filter(is_refused).collect();
        assert!(refused.len() > 400, "{} are refused", refused.len());
        for key in refused {
            assert!((0..3).all(|node| trio.value(node, key).is_none()));
        }
    }
}

#[test]
fn small_write_overtakes_large_ones_except_for_their_keys() {
    let mut trio = Trio::new(arrives);
    (0..10).for_each(|key| trio.put(key, 100_000, Level::Quorum));
    trio.put(9, 1, Level::One);
    trio.put(10, 1, Level::Quorum);
    assert!(trio.value(0, 9).is_none() && trio.value(0, 10).is_some());

    trio.run(1_000, arrives);
    trio.assert_all_succeeded();
    assert!((0..3).all(|node| trio.value(node, 9).map(Bytes::len) == Some(1)));
}

#[test]
fn later_request_of_a_call_overtakes_new_calls() {
    let mut trio = Trio::new(|_| Fate::Arrives);
    for key in 0..200 {
        trio.put(key, 16_000, Level::Quorum);
    }
    let put = Command::put("later".into(), vec![0; 16_000].into());
    let (request, now) = (Request::new(put, Level::Quorum), trio.now);
    trio.nodes[0].handle_delayed_request(RequestId(200), request, (0, Patience::Invested), now);
    trio.requests += 1;
    while !trio.results.contains_key(&200) {
        trio.run(STEP_MS, |_| Fate::Arrives);
    }
    assert!(trio.results.len() < 20, "{} came first", trio.results.len());
    trio.run(TIMEOUT_MS, |_| Fate::Arrives);
    trio.assert_all_succeeded();
}

#[test]
fn held_writes_stay_in_a_node_whose_commit_has_failed() {
    let mut trio = Trio::new(arrives);
    (0..10).for_each(|key| trio.put(key, 16_000, Level::One));
    trio.take_outputs();
    // The earlier writes have filled the links.
    trio.put(10, 16_000, Level::One);
    let dropped = trio.nodes[0].take_ready().outputs;
    let error = StorageError::new("commit", "the disk has failed");
    trio.nodes[0].handle_storage_failure(PartitionId(0), &error, dropped);

    trio.run(TIMEOUT_MS, arrives);
    assert!(trio.value(1, 0).is_some());
    assert!(trio.value(1, 10).is_none() && trio.value(2, 10).is_none());
}

#[test]
fn late_reply_to_a_query_does_not_repeat_the_write() {
    let mut trio = Trio::new(arrives);
    trio.put(0, 1_000, Level::Linearizable);
    trio.run(100, |flight| match flight.from {
        NodeId(3) => Fate::Waits,
        _ => Fate::Arrives,
    });
    trio.assert_all_succeeded();
    trio.run(100, |flight| {
        assert!(!matches!(
            flight.replication(),
            Some(Message::Repair { .. })
        ));
        Fate::Arrives
    });
    assert!(trio.value(2, 0).is_some());
}

#[test]
fn large_writes_resume_after_lost_signals_while_small_ones_continue() {
    let mut trio = Trio::new(arrives);
    trio.put(0, 1_000_000, Level::All);
    trio.run(50, without_signals);
    trio.assert_all_succeeded();
    for key in 1..200 {
        let bytes = if key % 50 == 0 { 1_000_000 } else { 8_000 };
        trio.put(key, bytes, Level::All);
        trio.run(50, arrives);
    }
    trio.run(1_000, arrives);
    trio.assert_all_succeeded();
}

/// The driver reports no disconnection, and the peers have no reason to write to the node.
#[test]
fn writes_succeed_after_a_long_silence() {
    for timeouts in [3, 10] {
        let mut trio = Trio::new(arrives);
        (0..10).for_each(|key| trio.put(key, 16_000, Level::Quorum));
        trio.run(timeouts * TIMEOUT_MS, |_| Fate::IsLost);
        trio.run(TIMEOUT_MS, arrives);
        (10..20).for_each(|key| trio.put(key, 16_000, Level::Quorum));
        trio.run(TIMEOUT_MS, arrives);
        assert!(
            (10..20).all(|id| trio.results[&id].is_ok()),
            "{:?}",
            trio.results
        );
    }
}

#[test]
fn key_does_not_stay_behind_the_requests_that_need_a_stalled_replica() {
    let fate = |flight: &Flight| match flight.to {
        NodeId(3) => Fate::Waits,
        _ => Fate::Arrives,
    };
    let mut trio = Trio::new(arrives);
    (1..10).for_each(|key| trio.put(key, 16_000, Level::All));
    trio.put(0, 16_000, Level::All);
    for key in 10..200 {
        trio.put(key, 16_000, Level::All);
        trio.put(0, 1, Level::Quorum);
        trio.run(50, fate);
    }
    assert_eq!(trio.results.get(&(trio.requests - 1)), Some(&Ok(())));
}

#[test]
fn request_that_is_stuck_does_not_hold_up_the_others_until_it_times_out() {
    let is_stuck = |flight: &Flight| match flight.replication() {
        Some(Message::Write { dot, .. }) => dot.counter == 1,
        _ => false,
    };
    let mut trio = Trio::new(arrives);
    (0..5).for_each(|key| trio.put(key, 100_000, Level::Quorum));
    trio.run(TIMEOUT_MS / 2, |flight| {
        if is_stuck(flight) {
            Fate::IsLost
        } else {
            Fate::Arrives
        }
    });
    assert_eq!(trio.results, (1..5).map(|id| (id, Ok(()))).collect());
}

#[test]
fn node_reports_refusals_only_until_a_waiting_request_starts() {
    let mut trio = Trio::new(arrives);
    (0..10).for_each(|key| trio.put(key, 100_000, Level::Quorum));
    trio.run(TIMEOUT_MS * 3 / 4, |_| Fate::Waits);
    assert!(trio.nodes[0].pressure(trio.now).is_refusing);

    (10..20).for_each(|key| trio.put(key, 100_000, Level::Quorum));
    trio.run(100, arrives);
    let pressure = trio.nodes[0].pressure(trio.now);
    assert!(pressure.is_overloaded && !pressure.is_refusing);
}

/// Lets each link that `is_slow` carry two pushed writes, and holds everything behind them.
fn two_writes_per_link(is_slow: fn(&Flight) -> bool) -> impl FnMut(&Flight) -> Fate {
    let mut writes = BTreeMap::new();
    move |flight| {
        let carried = writes.entry((flight.from, flight.to)).or_insert(0);
        if is_slow(flight) && *carried == 2 {
            return Fate::Waits;
        }
        *carried += u32::from(matches!(flight.replication(), Some(Message::Repair { .. })));
        Fate::Arrives
    }
}

/// Returns a configuration in which each node lacks some keys.
fn four_nodes() -> Config {
    let mut config = Config::new(NodeId(1), 4).with_owners(3);
    config.partitions = 16;
    config
}

fn is_forwarded(owners: &[NodeId]) -> bool {
    !owners.contains(&NodeId(1))
}

#[test]
fn first_write_after_a_pause_avoids_a_replica_that_hangs() {
    for pause_ms in [TIMEOUT_MS * 3 / 5, TIMEOUT_MS, 20 * TIMEOUT_MS] {
        let mut trio = Trio::with(&four_nodes(), arrives);
        let (key, owners) = trio.key_with(is_forwarded);
        trio.put(key, 10, Level::Quorum);
        trio.run(pause_ms, arrives);
        trio.put(key, 20, Level::Quorum);
        trio.run(TIMEOUT_MS + 100, |flight| {
            if flight.to == owners[0] {
                Fate::Waits
            } else {
                Fate::Arrives
            }
        });
        trio.assert_all_succeeded();
    }
}

#[test]
fn absurd_report_of_slowness_fails_no_request() {
    let mut trio = Trio::with(&four_nodes(), arrives);
    let (key, owners) = trio.key_with(is_forwarded);
    for owner in owners {
        let report = NodeMessage::Signal(replica::protocol::Signal::Slow(u64::MAX));
        trio.nodes[0].handle_message(owner, report, trio.now);
    }
    trio.put(key, 10, Level::Quorum);
    trio.run(1_000, arrives);
    trio.assert_all_succeeded();
}

#[test]
fn writes_that_fill_the_way_back_do_not_starve_forwarded_reads() {
    let mut trio = Trio::with(&four_nodes(), arrives);
    let (read, owners) = trio.key_with(is_forwarded);
    let shared_key = |owner: &NodeId| {
        let (key, _) = trio.key_with(|it| it.contains(owner) && it.contains(&NodeId(1)));
        (*owner, key)
    };
    let writers: Vec<_> = owners.iter().map(shared_key).collect();
    let mut reads = Vec::new();
    for step in 0..1_000 {
        for (writer, key) in writers.repeat(4) {
            let put = Command::put(key.to_string().into(), vec![0; 4_000].into());
            trio.call(writer, Request::new(put, Level::One));
        }
        if (100..400).contains(&step) {
            let get = Command::get(read.to_string().into());
            reads.push(trio.call(NodeId(1), Request::new(get, Level::Quorum)));
        }
        trio.run(
            STEP_MS,
            two_writes_per_link(|flight| flight.to == NodeId(1)),
        );
    }
    for id in reads {
        assert_eq!(trio.results.get(&id), Some(&Ok(())), "request {id}");
    }
}

#[test]
fn read_that_a_busy_replica_refuses_goes_to_the_next() {
    let mut trio = Trio::with(&four_nodes(), arrives);
    let (key, owners) = trio.key_with(is_forwarded);
    let get = Command::get(key.to_string().into());
    trio.call(NodeId(1), Request::new(get, Level::Quorum));
    trio.take_outputs();
    let refusal = match trio.flights.pop().expect("the read is forwarded").message {
        NodeMessage::Forward { number, .. } => NodeMessage::Answer {
            number,
            result: Err(RequestError::Deadline {
                answered: 0,
                needed: 1,
                may_take_effect: false,
            }),
        },
        other => panic!("{other:?}"),
    };
    trio.nodes[0].handle_message(owners[0], refusal, trio.now);
    trio.run(100, arrives);
    trio.assert_all_succeeded();
}

#[test]
fn reads_leave_a_replica_whose_replies_queue_up() {
    let mut config = four_nodes();
    config.clock = ClockKind::Caller;
    let mut trio = Trio::with(&config, arrives);
    let (key, owners) = trio.key_with(is_forwarded);
    let put = Command::put(key.to_string().into(), vec![0; 100_000].into()).at(Timestamp(1));
    trio.call(owners[0], Request::new(put, Level::All));
    trio.run(100, arrives);
    let is_large_reply = |flight: &Flight| {
        matches!(flight.message, NodeMessage::Answer { .. })
            || flight.message.follows_large_messages()
    };
    let mut asked = Vec::new();
    for _ in 0..8 {
        asked.clear();
        let get = Command::get(key.to_string().into());
        trio.call(NodeId(1), Request::new(get, Level::Sloppy));
        trio.run(500, |flight| {
            if matches!(flight.message, NodeMessage::Forward { .. }) {
                asked.push(flight.to);
            } else if flight.from == owners[0] && is_large_reply(flight) {
                return Fate::Waits;
            }
            Fate::Arrives
        });
    }
    assert_eq!(asked, [owners[1]]);
}
