//! Counts the messages and bytes of requests in a cluster without threads.

use bytes::Bytes;
use replica::api::Floor;
use replica::policies::register::{DeadlineCondition, Expiry, Register, Step};
use replica::protocol::Start;
use replica::{ClockKind, Config, Level};

use super::*;
use crate::backpressure::share::{Allowance, Unread};
use crate::model::policies::{RecordReply, RecordStep, ScanRange};
use crate::model::store::{Operation, StepResults, StoreAnswer, StoreRequest};
use crate::node::wire::PeerMessage;

struct Cluster {
    nodes: Vec<Spaces<Register>>,
    /// The index of a node that neither sends nor receives.
    isolated: Option<usize>,
    elapsed_ms: u64,
    requests: u64,
    /// The frames and the stored bytes since the last request began.
    frames: Vec<Bytes>,
    stored_bytes: usize,
}

impl Cluster {
    /// Creates a cluster in which each key has three replicas.
    fn new(nodes: u32) -> Self {
        let node = |id| {
            let config = Config {
                durable: true,
                clock: ClockKind::Lamport,
                ..Config::new(NodeId(id), nodes).with_owners(3)
            };
            let random = u64::from(id);
            let now = Self::at(0);
            let start = Start::Bootstrap;
            let strings = Node::open(config.clone(), start, |_| None, random, now).expect("valid");
            let types = Node::open_following(&strings, config, start, |_| None, random, now);
            Spaces::new(strings, types.expect("valid"))
        };
        let mut cluster = Self {
            nodes: (1..=nodes).map(node).collect(),
            isolated: None,
            elapsed_ms: 0,
            requests: 0,
            frames: Vec::new(),
            stored_bytes: 0,
        };
        cluster.wait(1);
        cluster
    }

    const fn at(elapsed_ms: u64) -> Now {
        let unix_ms = 1_700_000_000_000 + elapsed_ms;
        Now {
            elapsed_ms,
            unix_ms,
        }
    }

    fn view(&self, node: usize) -> View<'_> {
        let clock = Clock::At(Self::at(self.elapsed_ms).unix_ms);
        View {
            clock,
            ..self.nodes[node].view()
        }
    }

    /// Returns the index of a node that is a replica of the key, or of one that is not.
    fn node(&self, is_replica: bool) -> usize {
        let mut nodes = self.nodes.iter();
        let found = nodes.position(|it| it.types.partition_for(b"k").is_some() == is_replica);
        found.expect("such a node")
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds * 4 {
            self.elapsed_ms += 250;
            let now = Self::at(self.elapsed_ms);
            let keyspaces = self.nodes.iter_mut().flat_map(Spaces::keyspaces_mut);
            keyspaces.for_each(|keyspace| keyspace.handle_timeout(now));
            self.deliver();
        }
    }

    /// Delivers all messages through their encoding, and returns the last reply to a client.
    fn deliver(&mut self) -> Option<Result<Done, RequestError>> {
        let mut reply = None;
        let mut idle = 0;
        let mut from = 0;
        while idle < self.nodes.len() {
            let mut outputs = Vec::new();
            let mut batches = Vec::new();
            self.nodes[from].lead(Self::at(self.elapsed_ms));
            self.nodes[from].take_outputs(&mut outputs);
            self.nodes[from].take_batches(Flush::All, &mut batches);
            let rows = batches.iter().flat_map(|(.., batch)| &batch.changes);
            self.stored_bytes += rows
                .flat_map(|(.., value)| value)
                .map(Vec::len)
                .sum::<usize>();
            idle = if outputs.is_empty() { idle + 1 } else { 0 };
            for output in outputs {
                match output {
                    Output::Reply(_, result) => reply = Some(result),
                    Output::Send(to, (message, _)) => self.carry(from, to.0 as usize - 1, message),
                }
            }
            from = (from + 1) % self.nodes.len();
        }
        reply
    }

    fn carry(&mut self, from: usize, to: usize, message: KeyspaceMessage<Register>) {
        let frame = PeerMessage::Space(message).encode();
        let Ok(PeerMessage::Space(message)) = PeerMessage::decode(&frame) else {
            panic!("a frame does not decode");
        };
        self.frames.push(frame);
        if self.isolated.is_none_or(|node| node != from && node != to) {
            let from = self.nodes[from].node();
            let admission = Admission::at(Self::at(self.elapsed_ms));
            self.nodes[to].handle_message(from, (message, None), admission);
        }
    }

    fn execute(&mut self, node: usize, job: Job) -> Result<Done, RequestError> {
        self.requests += 1;
        self.stored_bytes = 0;
        self.frames.clear();
        let admission = Admission::at(Self::at(self.elapsed_ms));
        self.nodes[node].handle_request(RequestId(self.requests), job, admission)?;
        self.deliver().expect("a reply without a timeout")
    }

    fn ask(&mut self, node: usize, operation: Operation, level: Level) -> StoreAnswer {
        let request = StoreRequest::new("k".into(), operation).at(level);
        match self.execute(node, Job::Operation(request, None)) {
            Ok(Done::Operation(answer)) => answer,
            other => panic!("not an answer: {other:?}"),
        }
    }

    /// Returns whether the operation found out that the key has no record.
    fn probe(&mut self, node: usize, operation: Operation, level: Level, floor: Floor) -> bool {
        let request = StoreRequest::new("k".into(), operation);
        let probe = RecordProbe::after(floor);
        let job = Job::Operation(request.at(level), Some(probe.clone()));
        self.execute(node, job).expect("a quorum");
        probe.absence().is_some()
    }

    fn steps(&mut self, node: usize, steps: Steps) -> StepResults {
        let shape = steps.shape();
        match self.execute(node, Job::Steps(StepRequest::new("k".into(), steps))) {
            Ok(Done::Steps(executed)) => executed.decode(shape).expect("results").results,
            other => panic!("not executed: {other:?}"),
        }
    }

    fn record(&mut self, node: usize, step: RecordStep) -> RecordReply {
        match self.steps(node, Steps::Record(vec![step])) {
            StepResults::Record(mut results) => results.remove(0).expect("the step succeeds"),
            other => panic!("not of a record: {other:?}"),
        }
    }
}

const EXPIRE_SOON: RecordStep = RecordStep::SetDeadline {
    expiry: Expiry::After(2_000),
    condition: DeadlineCondition::Always,
};

fn numbers(range: std::ops::Range<u32>) -> impl Iterator<Item = Bytes> {
    range.map(|number| format!("{number:08}").into())
}

#[test]
fn miss_and_put_learn_that_there_is_no_record_with_the_messages_of_a_hit() {
    for level in [Level::One, Level::Quorum, Level::All] {
        for is_replica in [true, false] {
            let mut cluster = Cluster::new(4);
            let node = cluster.node(is_replica);
            let put = Operation::put("v".into());
            // The first read queries all replicas, to find the fastest.
            cluster.ask(node, Operation::Get, level);
            assert!(cluster.probe(node, Operation::Get, level, Floor::default()));
            let miss = cluster.frames.len();
            // The first forwarded write also learns the replica's epoch.
            cluster.ask(node, put.clone(), level);
            assert!(cluster.probe(node, put.clone(), level, Floor::default()));
            let probed_put = cluster.frames.len();
            cluster.ask(node, put, level);
            assert_eq!(probed_put, cluster.frames.len(), "{level:?}");
            cluster.ask(node, Operation::Get, level);
            assert_eq!(miss, cluster.frames.len(), "{level:?}");
        }
    }
}

#[test]
fn read_only_steps_learn_that_there_is_no_record() {
    let mut cluster = Cluster::new(3);
    let mut request = StepRequest::new("k".into(), Steps::String(vec![Step::Exists]));
    let probe = request.probe.insert(RecordProbe::default()).clone();
    cluster.execute(0, Job::Steps(request)).expect("a quorum");
    assert!(probe.absence().is_some());
}

#[test]
fn probe_reports_no_absence_if_the_coordinator_missed_a_record_that_it_must_see() {
    let mut cluster = Cluster::new(4);
    let stale = cluster.node(true);
    let outside = cluster.node(false);
    let writer = (0..4).find(|node| ![stale, outside].contains(node));
    cluster.isolated = Some(stale);
    cluster.ask(
        writer.expect("a replica"),
        Operation::Increment { by: 1 },
        Level::One,
    );
    let written = cluster.ask(writer.expect("a replica"), Operation::Look, Level::One);
    cluster.isolated = None;
    assert!(cluster.probe(stale, Operation::Get, Level::One, Floor::default()));
    for node in [stale, outside] {
        assert!(!cluster.probe(node, Operation::Get, Level::Quorum, Floor::default()));
        assert!(!cluster.probe(node, Operation::Get, Level::One, written.seen().clone()));
    }
}

#[test]
fn step_sends_and_stores_at_most_twice_as_much_for_a_hundred_times_the_members() {
    type Make = fn(Vec<Bytes>) -> RecordStep;
    let hash_set: Make =
        |it| RecordStep::HashSet(it.into_iter().map(|it| (it, "v".into())).collect());
    let kinds: [[Make; 3]; 2] = [
        [
            RecordStep::SetAdd,
            RecordStep::SetRemove,
            RecordStep::SetContains,
        ],
        [hash_set, RecordStep::HashDelete, RecordStep::HashGet],
    ];
    for steps in kinds {
        let [small, large] = [100, 10_000].map(|size| {
            let mut cluster = Cluster::new(3);
            cluster.record(0, steps[0](numbers(0..size).collect()));
            cluster.record(0, steps[0](numbers(0..1).collect()));
            steps.map(|step| {
                cluster.record(0, step(numbers(size..size + 1).collect()));
                [
                    cluster.frames.iter().map(Bytes::len).sum(),
                    cluster.stored_bytes,
                ]
            })
        });
        let mut pairs = small.as_flattened().iter().zip(large.as_flattened());
        assert!(
            pairs.all(|(small, large)| *large <= 2 * small),
            "{small:?} {large:?}"
        );
    }
}

#[test]
fn forwarded_reply_is_limited_to_what_a_peer_message_carries() {
    let mut cluster = Cluster::new(4);
    let outside = cluster.node(false);
    cluster.nodes[outside].max_forwarded_reply_bytes = 20;
    let added = cluster.record(outside, RecordStep::SetAdd(numbers(0..3).collect()));
    assert_eq!(added, RecordReply::Count(3));
    let page = RecordReply::Page {
        items: numbers(0..2).collect(),
        next: numbers(1..2).next(),
    };
    assert_eq!(
        cluster.record(outside, RecordStep::SetScan(ScanRange::new(None, 10))),
        page
    );
}

#[test]
fn expired_keys_are_hidden_at_once_and_later_leave_no_entry() {
    let hash = RecordStep::HashSet(vec![("f".into(), "v".into())]);
    for steps in [
        Steps::String(vec![Step::put("v", Expiry::After(2_000))]),
        Steps::Record(vec![RecordStep::CounterAdd(1), EXPIRE_SOON]),
        Steps::Record(vec![
            RecordStep::SetAdd(numbers(0..200).collect()),
            EXPIRE_SOON,
        ]),
        Steps::Record(vec![hash, EXPIRE_SOON]),
    ] {
        let mut cluster = Cluster::new(3);
        let key = Bytes::from("k");
        cluster.steps(0, steps.clone());
        let text = |cluster: &Cluster| {
            cluster
                .view(1)
                .explain(&key)
                .remove(steps.space() as usize)
                .text
        };
        assert_eq!(
            cluster.view(1).scan(None, 9).expect("it serves").keys.len(),
            1
        );
        assert!(text(&cluster).contains("in 2000 ms"), "{}", text(&cluster));
        assert_eq!(
            text(&cluster).contains("hash"),
            cluster.view(1).kinds(&key).hash
        );
        cluster.elapsed_ms += 2_000;
        assert_eq!(cluster.view(1).scan(None, 9).expect("it serves").keys, []);
        assert!(text(&cluster).contains("expired at"), "{}", text(&cluster));
        let get = StoreRequest::new(key.clone(), Operation::Get).at(Level::One);
        let read = cluster.view(1).read_one(&get);
        if matches!(steps, Steps::String(_)) {
            assert!(read.is_none(), "the protocol must check the clock first");
        } else {
            assert!(matches!(read, Some(StoreAnswer::Values { values, .. }) if values.is_empty()));
        }
        cluster.wait(60);
        for node in 0..3 {
            let summary = cluster.view(node).summary();
            assert!(summary.partitions().all(|it| it.entries == 0), "{steps:?}");
        }
    }
}

#[test]
fn steps_that_follow_a_read_take_effect_on_arrival() {
    for has_read in [false, true] {
        let mut cluster = Cluster::new(3);
        cluster.record(0, RecordStep::SetAdd(vec!["m".into()]));
        let steps = Steps::Record(vec![RecordStep::SetRemove(vec!["m".into()])]);
        let job = Job::Steps(StepRequest {
            has_read,
            ..StepRequest::new("k".into(), steps)
        });
        let admission = Admission::at(Cluster::at(cluster.elapsed_ms));
        let started = cluster.nodes[0].handle_request(RequestId(9), job, admission);
        assert_eq!(started, Ok(()));
        assert_eq!(cluster.view(0).kinds(b"k").is_empty(), has_read);
    }
}

#[test]
fn recovering_partition_is_omitted_from_a_page_for_peers_and_fails_a_local_scan() {
    let config = Config {
        partitions: 8,
        ..Config::new(NodeId(1), 4).with_owners(3)
    };
    let open = |id, start| {
        let config = Config {
            node: NodeId(id),
            ..config.clone()
        };
        let now = Cluster::at(0);
        let strings = Node::open(config.clone(), start, |_| None, id.into(), now).expect("valid");
        let types = Node::open_following(&strings, config, start, |_| None, id.into(), now);
        Spaces::new(strings, types.expect("valid"))
    };
    let mut cluster = Cluster::new(4);
    cluster.nodes = (1..=4).map(|id| open(id, Start::Bootstrap)).collect();
    let mut expected = cluster.view(0).node_page(None, 9).expect("it serves");
    expected
        .partitions
        .retain(|it| !it.replicas.contains(&NodeId(4)));
    assert!(!expected.partitions.is_empty());
    cluster.nodes[0] = open(1, Start::Recover);
    cluster.isolated = Some(3);
    cluster.wait(5);
    assert_eq!(cluster.view(0).node_page(None, 9), Ok(expected));
    let local = cluster.view(0).scan(None, 9);
    assert!(matches!(local, Err(RequestError::Recovering { .. })));
}

#[test]
fn write_that_yields_to_a_ballot_starts_before_its_successor_and_a_local_read() {
    let mut cluster = Cluster::new(3);
    let unread = Unread::new(1).of_connection();
    let [own, other] = [(); 2].map(|()| Allowance::of(1, &unread));
    let put = |key: &'static str, allowance: &Allowance| {
        let mut request = StoreRequest::new(key.into(), Operation::put("0".into()));
        request.allowance = allowance.clone();
        Job::Operation(request.at(Level::Quorum), None)
    };
    let admission = Admission::at(Cluster::at(cluster.elapsed_ms));
    let is_yielding_after = |cluster: &mut Cluster, id, job| {
        let node = &mut cluster.nodes[0];
        node.handle_request(RequestId(id), job, admission)
            .expect("admitted");
        node.strings.is_yielding(&"k".into())
    };
    let increment = StepRequest::new("k".into(), Steps::String(vec![Step::increment(1)]));
    is_yielding_after(&mut cluster, 1, Job::Steps(increment));
    is_yielding_after(&mut cluster, 2, put("k", &other));
    cluster.deliver();
    assert!(is_yielding_after(&mut cluster, 3, put("k", &own)));
    assert!(is_yielding_after(&mut cluster, 4, put("ready", &other)));
    assert!(!is_yielding_after(&mut cluster, 5, put("ready", &own)));
    cluster.deliver();
    assert!(is_yielding_after(&mut cluster, 3, put("k", &own)));
    let read = StoreRequest::new("k".into(), Operation::Get).at(Level::One);
    assert!(!is_yielding_after(
        &mut cluster,
        6,
        Job::Operation(read, None)
    ));
    cluster.wait(1);
    assert!(cluster.nodes[0].yielded.is_empty());
}

#[test]
fn overwrites_behind_another_clients_round_take_effect_before_their_successor() {
    let mut cluster = Cluster::new(3);
    let unread = Unread::new(1).of_connection();
    let [own, other] = [(); 2].map(|()| Allowance::of(1, &unread));
    let admission = Admission::at(Cluster::at(cluster.elapsed_ms));
    let mut ids = (100..).map(RequestId);
    let put = |value: &'static str| Step::put(value, Expiry::After(60_000));
    let mut has_value_after = |key: &'static str, step, allowance: &Allowance| {
        let mut request = StepRequest::new(key.into(), Steps::String(vec![step]));
        request.allowance = allowance.clone();
        let node = &mut cluster.nodes[0];
        let id = ids.next().expect("an ID");
        node.handle_request(id, Job::Steps(request), admission)
            .expect("admitted");
        // The messages are lost, and the timeouts below send them again.
        node.take_outputs(&mut Vec::new());
        let partition = node.strings.partition_for(b"k").expect("a replica");
        partition.cell_local(b"k").expect("serving").is_some()
    };
    assert!(!has_value_after("k", Step::increment(1), &other));
    assert!(!has_value_after("k", put("10"), &own));
    assert!(!has_value_after("k", put("20"), &own));
    let too_large = Step::put(vec![0; 32 << 20], Expiry::Never);
    assert!(!has_value_after("k", too_large, &own));
    assert!(!has_value_after("k", Step::increment(1), &other));
    assert!(!has_value_after("ready", put("1"), &other));
    assert!(has_value_after("ready", put("1"), &own));
    cluster.wait(1);
    assert!(cluster.nodes[0].yielded.is_empty());
    let StepResults::String(results) = cluster.steps(1, Steps::String(vec![Step::Get])) else {
        panic!("not of a string");
    };
    assert_eq!(results[0].value.as_deref(), Some(&b"22"[..]));
}
