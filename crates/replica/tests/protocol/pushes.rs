//! Writes at level `One` that travel in batches. No anti-entropy runs during these tests.

use bytes::Bytes;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use replica::api::{Gossip, OperationId, PartitionId, RequestId, SiblingWrite};
use replica::protocol::{Message, MessageOf, Node, NodeOutput, Now};
use replica::storage::StorageError;
use replica::{Command, Config, Level, Lww, MultiValue, NodeId, Policy, Request};

type Flight<P> = (NodeId, NodeId, MessageOf<P>);

/// Two replicas of each key.
struct Pair<P: Policy> {
    nodes: [Node<P>; 2],
    now: Now,
    requests: u64,
    flights: Vec<Flight<P>>,
}

impl<P: Policy> Pair<P> {
    /// Connects two nodes.
    fn new(partitions: u32) -> Self {
        let now = Now::default();
        let open = |(id, peer)| {
            let mut config = Config::new(NodeId(id), 2);
            config.partitions = partitions;
            config.sync_interval_ms = 600_000;
            let mut node = Node::bootstrap(config, id.into(), now).expect("a valid node");
            node.collect_pushes(true);
            node.handle_reachable(NodeId(peer), true, now);
            node
        };
        let mut pair = Self {
            nodes: [(1, 2), (2, 1)].map(open),
            now,
            requests: 0,
            flights: Vec::new(),
        };
        (0..2).for_each(|node| pair.take_outputs(node));
        for _ in 0..10 {
            pair.tick();
            pair.deliver();
        }
        pair
    }

    /// Executes a command, and takes the outputs at once.
    fn call(&mut self, node: usize, command: Command<P::Write>, level: Level) {
        self.requests += 1;
        let request = Request::new(command, level);
        self.nodes[node].handle_request(RequestId(self.requests), request, self.now);
        self.take_outputs(node);
    }

    fn take_outputs(&mut self, node: usize) {
        let from = self.nodes[node].config().node;
        for output in self.nodes[node].take_ready().outputs {
            match output {
                NodeOutput::Send { to, message } => self.flights.push((from, to, message)),
                NodeOutput::Reply { result, .. } => assert!(result.is_ok(), "{result:?}"),
            }
        }
    }

    /// Lets a millisecond pass. Like a driver, this wakes a node only at its deadline.
    fn tick(&mut self) {
        self.now.elapsed_ms += 1;
        for node in 0..2 {
            if self.nodes[node].deadline() <= Some(self.now.elapsed_ms) {
                self.nodes[node].handle_timeout(self.now);
                self.take_outputs(node);
            }
        }
    }

    fn deliver(&mut self) {
        for (from, to, message) in std::mem::take(&mut self.flights) {
            let node = to.0 as usize - 1;
            self.nodes[node].handle_message(from, message, self.now);
            self.take_outputs(node);
        }
    }

    /// Returns the number of keys in each message with writes that is in flight.
    fn keys_in_flight(&self) -> Vec<usize> {
        let envelopes = self.flights.iter().filter_map(|it| it.2.envelope());
        let counts = envelopes.map(|(_, it)| it.message.listings().len());
        counts.filter(|count| *count > 0).collect()
    }

    /// Delivers everything, and checks that both nodes then have the same entries and events.
    fn assert_converges(&mut self, context: &str) {
        for _ in 0..100 {
            self.tick();
            self.deliver();
        }
        let [one, other] = self.nodes.each_ref().map(|node| {
            let partitions = node.partitions();
            Vec::from_iter(partitions.map(|(_, it)| it.replica().map()))
        });
        assert_eq!(one, other, "{context}");
    }
}

impl Pair<Lww> {
    fn put(&mut self, node: usize, key: usize, bytes: usize) {
        let put = Command::put(key.to_string().into(), vec![7; bytes].into());
        self.call(node, put, Level::One);
    }
}

#[test]
fn first_push_goes_at_once_and_later_ones_share_a_message() {
    let mut pair = Pair::new(1);
    (0..10).for_each(|key| pair.put(0, key, 64));
    assert_eq!(pair.keys_in_flight(), [1]);
    pair.tick();
    assert_eq!(pair.keys_in_flight(), [1, 9]);
    pair.assert_converges("");
}

#[test]
fn overwritten_values_are_left_out_and_leave_no_gap() {
    let small = [(3, 1), (100, 64), (1_000, 64), (5_000, 64), (50, 20_000)];
    for (writes, bytes) in small.into_iter().chain([(50, 100_000)]) {
        let mut pair = Pair::new(1);
        (0..writes).for_each(|_| pair.put(0, 0, bytes));
        pair.tick();
        let values: usize = pair.keys_in_flight().iter().sum();
        assert!(values <= 2 + writes / 1_000, "{values} of {writes} values");
        pair.assert_converges(&format!("{writes} writes"));
    }
}

#[test]
fn batch_is_bounded_in_keys_and_bytes() {
    for (bytes, expected) in [(1, vec![1, 64, 35]), (5_000, vec![1, 3, 3])] {
        let mut pair = Pair::new(1);
        (0..expected.iter().sum()).for_each(|key| pair.put(0, key, bytes));
        pair.tick();
        assert_eq!(pair.keys_in_flight(), expected);
    }
}

#[test]
fn peer_without_room_gets_only_the_latest_value() {
    let mut pair = Pair::new(1);
    pair.put(0, 0, 40_000);
    for _ in 0..500 {
        pair.tick();
        pair.put(0, 1, 20_000);
    }
    assert_eq!(pair.keys_in_flight(), [1]);
    pair.deliver();
    pair.deliver();
    assert_eq!(pair.keys_in_flight(), [1]);
    pair.assert_converges("");
}

#[test]
fn nodes_that_react_to_each_other_never_wait() {
    let mut pair = Pair::new(1);
    for key in 0..10 {
        pair.put(key % 2, key, 64);
        assert_eq!(pair.keys_in_flight(), [1]);
        pair.deliver();
    }
}

#[test]
fn awaited_write_precedes_the_collected_pushes_and_takes_them_along() {
    let mut pair = Pair::new(1);
    (0..3).for_each(|key| pair.put(0, key, 64));
    pair.call(0, Command::put("k".into(), "v".into()), Level::All);
    assert_eq!(pair.keys_in_flight(), [1, 1, 2]);
    let second = pair.flights[1].2.envelope().map(|(_, it)| &it.message);
    assert!(matches!(second, Some(Message::Write { .. })), "{second:?}");
}

#[test]
fn collected_push_does_not_take_the_room_of_a_request() {
    for bytes in [33_000, 40_000, 60_000] {
        let mut pair = Pair::new(1);
        pair.put(0, 0, 64);
        pair.put(0, 1, bytes);
        pair.call(0, Command::put("k".into(), "v".into()), Level::All);
        let mut envelopes = pair.flights.iter().filter_map(|it| it.2.envelope());
        let is_sent = envelopes.any(|(_, it)| matches!(it.message, Message::Write { .. }));
        assert!(is_sent, "{bytes} bytes");
        pair.assert_converges(&format!("{bytes} bytes"));
    }
}

#[test]
fn large_push_is_not_postponed_by_small_ones_that_precede_requests() {
    let mut pair = Pair::new(1);
    pair.put(0, 0, 64);
    pair.put(0, 1, 100_000);
    // A driver handles the timers and all inputs before it takes the outputs.
    pair.now.elapsed_ms += 1;
    pair.nodes[0].handle_timeout(pair.now);
    for (id, level) in [(10, Level::One), (11, Level::All)] {
        let put = Command::put(id.to_string().into(), "v".into());
        pair.nodes[0].handle_request(RequestId(id), Request::new(put, level), pair.now);
    }
    pair.take_outputs(0);
    assert_eq!(pair.keys_in_flight(), [1; 4]);
}

#[test]
fn batch_that_has_grown_large_delays_no_small_push() {
    let mut pair = Pair::new(2);
    let placement = pair.nodes[0].config().placement();
    let key_of = |partition| {
        let is_there =
            |key: &usize| placement.partition_of(key.to_string().as_bytes()) == partition;
        (0..100).find(is_there).expect("a key of the partition")
    };
    let [first, second] = [0, 1].map(|partition| key_of(PartitionId(partition)));
    pair.put(0, second, 100_000);
    // Each overwritten write adds to the batch, which thus exceeds 16 KiB.
    (0..100).for_each(|_| pair.put(0, first, 16_000));
    pair.put(0, second, 64);
    pair.tick();
    assert_eq!(pair.keys_in_flight(), [1, 1]);
    pair.assert_converges("");
}

#[test]
fn node_that_shuts_down_keeps_no_push() {
    let mut pair = Pair::new(1);
    (0..3).for_each(|key| pair.put(0, key, 64));
    pair.nodes[0].handle_leave();
    pair.take_outputs(0);
    assert_eq!(pair.keys_in_flight(), [1, 2]);
    let late = Request::new(Command::put("late".into(), "v".into()), Level::One);
    pair.nodes[0].handle_request(RequestId(9), late, pair.now);
    let outputs = pair.nodes[0].take_ready().outputs;
    assert!(matches!(
        outputs[..],
        [NodeOutput::Reply { result: Err(_), .. }]
    ));
}

#[test]
fn node_that_shuts_down_waits_until_its_pushes_have_room() {
    for (keys, bytes) in [(2, 500_000), (10, 10_000), (10, 100_000), (2_000, 64)] {
        let mut pair = Pair::new(1);
        (0..keys).for_each(|key| pair.put(0, key, bytes));
        assert!(!pair.nodes[0].is_awaited(), "it stays");
        pair.nodes[0].handle_leave();
        pair.take_outputs(0);
        for _ in 0..100 {
            if !pair.nodes[0].is_awaited() {
                break;
            }
            pair.deliver();
        }
        assert!(!pair.nodes[0].is_awaited());
        pair.deliver();
        let partitions = pair.nodes[1].partitions();
        let arrived: usize = partitions
            .map(|(_, it)| it.replica().map().iter().count())
            .sum();
        assert_eq!(arrived, keys, "{bytes} bytes each");
    }
}

#[test]
fn node_that_shuts_down_waits_for_its_writes_with_idempotency_keys() {
    let mut pair = Pair::<Lww>::new(1);
    for id in 1..=10 {
        let put = Command::put(id.to_string().into(), vec![7; 10_000].into());
        let request = Request::new(put, Level::One).named(OperationId::new(id.into()));
        pair.nodes[0].handle_request(RequestId(id), request, pair.now);
        pair.take_outputs(0);
    }
    pair.nodes[0].handle_leave();
    assert!(pair.keys_in_flight().len() < 10 && pair.nodes[0].is_awaited());
    pair.assert_converges("after the leave");
    assert!(!pair.nodes[0].is_awaited());
}

#[test]
fn node_that_shuts_down_does_not_wait_for_a_stalled_peer() {
    let mut pair = Pair::new(1);
    (0..10).for_each(|key| pair.put(0, key, 10_000));
    pair.nodes[0].handle_leave();
    assert!(pair.nodes[0].is_awaited());
    for _ in 0..pair.nodes[0].config().request_timeout_ms / 3 {
        pair.tick();
    }
    assert!(!pair.nodes[0].is_awaited());
}

#[test]
fn push_whose_commit_has_failed_is_never_sent() {
    let mut pair = Pair::new(1);
    (0..2).for_each(|key| pair.put(0, key, 64));
    let error = StorageError::new("commit", "the disk has failed");
    pair.nodes[0].handle_storage_failure(PartitionId(0), &error, Vec::new());
    pair.now.elapsed_ms += 1;
    pair.nodes[0].handle_timeout(pair.now);
    pair.take_outputs(0);
    assert_eq!(pair.keys_in_flight(), [1]);
}

/// Both nodes write a few keys, while time passes and messages arrive at random.
fn write_at_random<P: Policy>(command: impl Fn(Bytes, Option<Bytes>) -> Command<P::Write>) {
    let mut most_covered = 0;
    for seed in 0..40 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut pair = Pair::<P>::new(random.random_range(1..4));
        let keys = random.random_range(1..12);
        for step in 0..200 {
            match random.random_range(0..20) {
                0 => pair.tick(),
                1 => {
                    let envelopes = pair.flights.iter().filter_map(|it| it.2.envelope());
                    for listing in envelopes.flat_map(|(_, it)| it.message.listings()) {
                        if let crdt::store::Listing::Key(listing) = listing {
                            most_covered = most_covered.max(listing.covered().len());
                        }
                    }
                    pair.deliver();
                }
                _ => {
                    let key = random.random_range(0..keys).to_string();
                    let value = random.random_bool(0.8).then(|| format!("{step}").into());
                    let node = usize::from(random.random_bool(0.3));
                    pair.call(node, command(key.into(), value), Level::One);
                }
            }
        }
        pair.assert_converges(&format!("seed {seed}"));
        for (_, partition) in pair.nodes.iter().flat_map(Node::partitions) {
            assert_eq!(partition.counters().exceptions_left, 0, "seed {seed}");
        }
    }
    assert!(most_covered >= 5, "too few values were left out");
}

#[test]
fn pushes_alone_bring_last_writer_wins_replicas_together() {
    write_at_random::<Lww>(|key, value| match value {
        Some(value) => Command::put(key, value),
        None => Command::delete(key),
    });
}

#[test]
fn pushes_alone_bring_replicas_with_siblings_together() {
    write_at_random::<MultiValue>(|key, value| {
        Command::write(key, value.map_or(SiblingWrite::Delete, SiblingWrite::Put))
    });
}

/// Lets a gossip node write every 5 ms for 400 ms. Returns the time and the number of keys of each
/// message with writes that it sends to node 2.
fn steady_gossip_pushes(nodes: u32) -> Vec<(u64, usize)> {
    let mut config = Config::new(NodeId(1), nodes);
    config.gossip = Some(Gossip {
        fanout: 5,
        peers: Vec::new(),
    });
    let mut now = Now::default();
    let mut node: Node = Node::bootstrap(config, 1, now).expect("a valid node");
    node.collect_pushes(true);
    let mut pushes = Vec::new();
    for ms in 0..500 {
        now.elapsed_ms = ms;
        if ms < 400 && ms % 5 == 0 {
            let put = Command::put(ms.to_string().into(), "value".into());
            node.handle_request(RequestId(ms), Request::new(put, Level::One), now);
        } else if node.deadline() <= Some(ms) {
            node.handle_timeout(now);
        } else {
            continue;
        }
        for output in node.take_ready().outputs {
            if let NodeOutput::Send { to, message } = output
                && let Some((_, envelope)) = message.envelope().filter(|_| to == NodeId(2))
            {
                pushes.push((ms, envelope.message.listings().len()));
            }
        }
    }
    pushes.retain(|(_, keys)| *keys > 0);
    pushes
}

#[test]
fn gossip_node_that_reaches_all_peers_pushes_each_write_at_once() {
    for nodes in [2, 6] {
        let expected = Vec::from_iter((0..400).step_by(5).map(|ms| (ms, 1)));
        assert_eq!(steady_gossip_pushes(nodes), expected);
    }
}

#[test]
fn gossip_node_with_more_peers_collects_steady_writes() {
    for nodes in [7, 9, 12] {
        let pushes = steady_gossip_pushes(nodes);
        let keys: usize = pushes.iter().map(|it| it.1).sum();
        assert_eq!(pushes[0].1, 1, "the first write goes alone: {pushes:?}");
        assert!(pushes.len() <= 6 && keys >= 20, "{pushes:?}");
        assert!(pushes.last().is_some_and(|it| it.0 >= 380), "{pushes:?}");
    }
}
