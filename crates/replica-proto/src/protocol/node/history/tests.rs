use bytes::Bytes;
use crdt::causal::{Dot, DotRange, DotStore as _};
use crdt::store::{
    Claim, Cut, Interval, IntervalListing, KeyListing, Knowledge, Listing, MapReplica, Promise,
    Promises,
};
use crdt::{MvCell, ReplicaId, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;

use super::contexts::{MARKS, MAX_CONTEXTS};
use super::forwarded::{DIGESTS, NUMBERS};
use super::*;
use crate::api::incarnation;
use crate::api::{Command, Config, Floor, Level, Met, NodeId, Outcome};
use crate::protocol::{Envelope, Extent};
use crate::protocol::{StoreListing, SyncAnswer};

type Value = MvCell<u8>;
type Wire = NodeMessage<Value, u8>;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const PARTITION: PartitionId = PartitionId(0);
const KEY: Bytes = Bytes::from_static(b"k");

/// One node's abbreviations, and the state of its only partition if it is a replica.
struct Side {
    histories: Histories,
    state: Option<(Arc<OwnerView>, Arc<Closed>)>,
}

impl Side {
    fn forwarder() -> Self {
        let mut config = Config::new(A, 3);
        config.partitions = 1;
        Self {
            histories: Histories::new(config.placement()),
            state: None,
        }
    }

    /// A replica at which the first `losses` incarnations of node 1 are sealed.
    fn replica(losses: u16) -> Self {
        let mut side = Self::forwarder();
        side.seal(losses);
        side
    }

    fn seal(&mut self, losses: u16) {
        let mut view = OwnerView::default();
        let mut closed = Closed::default();
        for number in 0..=losses {
            view.record(1, writer(number));
        }
        for number in 0..losses {
            closed.record(writer(number), &events(number..=number, 5));
        }
        self.state = Some((Arc::new(view), Arc::new(closed)));
    }

    fn view(&self) -> Arc<OwnerView> {
        Arc::clone(&self.state.as_ref().unwrap().0)
    }

    fn closed(&self) -> Arc<Closed> {
        Arc::clone(&self.state.as_ref().unwrap().1)
    }

    fn wrap(&self, message: Message<Value>) -> Wire {
        replication(self.view(), message)
    }

    fn send(&mut self, to: NodeId, mut message: Wire) -> Vec<u8> {
        let sources = |_| self.state.as_ref().map(|(view, closed)| (view, closed));
        self.histories.abbreviate(to, &mut message, &sources);
        postcard::to_stdvec(&message).unwrap()
    }

    /// Returns the message unless it is dropped, and the reply.
    fn receive(&mut self, from: NodeId, bytes: &[u8]) -> (Option<Wire>, Option<Vec<u8>>) {
        let mut message: Wire = postcard::from_bytes(bytes).unwrap();
        let sources = |_| self.state.as_ref().map(|(view, closed)| (view, closed));
        let Expanded { is_dropped, reply } = self.histories.expand(from, &mut message, &sources);
        if let NodeMessage::History(notice) = &message {
            self.histories.handle_notice(from, notice.0.clone());
        }
        let reply = reply.map(|reply| postcard::to_stdvec(&Wire::History(reply)).unwrap());
        ((!is_dropped).then_some(message), reply)
    }
}

fn writer(number: u16) -> ReplicaId {
    incarnation(A, number, 7)
}

fn events(numbers: impl Iterator<Item = u16>, last: u64) -> CausalContext {
    let range = |number| DotRange {
        replica: writer(number),
        first: 1,
        last,
    };
    numbers.map(range).collect()
}

fn replication(view: Arc<OwnerView>, message: Message<Value>) -> Wire {
    NodeMessage::Replication {
        partition: PARTITION,
        header: Header::default(),
        envelope: Envelope {
            from: Some(writer(9)),
            view,
            clock: Timestamp(1),
            message,
        },
    }
}

fn ping() -> Message<Value> {
    Message::WrittenBack { read: 1 }
}

fn size(message: &Wire) -> usize {
    postcard::to_stdvec(message).unwrap().len()
}

/// Returns two replicas with the same history. `A` has heard from `B`.
fn acquainted(losses: u16) -> (Side, Side) {
    let mut a = Side::replica(losses);
    let mut b = Side::replica(losses);
    let hello = b.send(A, b.wrap(ping()));
    assert_eq!(a.receive(B, &hello), (Some(b.wrap(ping())), None));
    (a, b)
}

/// Returns a forwarding node `A` that has received the surviving events, and the replica `B`.
fn introduced(losses: u16) -> (Side, Side) {
    let mut a = Side::forwarder();
    let mut b = Side::replica(losses);
    let first = a.send(B, forward(CausalContext::default(), None));
    let survivors = b.receive(A, &first).1.unwrap();
    assert_eq!(a.receive(B, &survivors).1, None);
    (a, b)
}

fn forward(floor: CausalContext, context: Option<CausalContext>) -> Wire {
    let key = KEY;
    let write = 1;
    let command = Command::Write {
        key,
        write,
        context,
    };
    let mut request = Request::new(command, Level::Quorum);
    request.floor.context = floor;
    NodeMessage::Forward {
        number: 1,
        asker: 2,
        life: None,
        request,
    }
}

fn answer(context: CausalContext, stable: CausalContext) -> Wire {
    let time = Timestamp(1);
    let result = Ok(Outcome::Read {
        cell: Value::default(),
        seen: Floor { context, time },
        stable: Arc::new(stable),
        owners: 2,
        met: Met::default(),
    });
    NodeMessage::Answer { number: 1, result }
}

/// A cell whose live dot is the first event of `known`.
fn cell_in(known: &CausalContext) -> Value {
    let mut cell = Value::default();
    if let Some(dot) = known.dots().next() {
        cell.write(dot, 1);
    }
    cell
}

fn key_listing(known: CausalContext) -> StoreListing<Value> {
    let last = known.ranges().last();
    let covered = last.map(|range| Dot::new(range.replica, range.first));
    let cell = cell_in(&known);
    let claim = Claim::Context(Arc::new(known));
    Listing::Key(KeyListing::new(KEY, cell, claim, covered).unwrap())
}

fn interval_listing(known: CausalContext) -> StoreListing<Value> {
    let cell = Some(cell_in(&known)).filter(|cell| !cell.is_bottom());
    let cells = cell.map(|cell| (KEY, cell)).into_iter().collect();
    Listing::Interval(IntervalListing::new(Interval::all(), cells, Arc::new(known)).unwrap())
}

fn knowledge(base: &CausalContext, of_key: CausalContext) -> Arc<Knowledge<Bytes>> {
    let mut map = MapReplica::<Bytes, Value>::new(ReplicaId(u64::MAX));
    let claim = Claim::Context(Arc::new(of_key));
    let listing = KeyListing::new(KEY, Value::default(), claim, []).unwrap();
    map.join(&Listing::Key(listing)).unwrap();
    Arc::new(map.knowledge().with_events(base))
}

fn sync_answer(side: &Side, base: &CausalContext, other: CausalContext) -> SyncAnswer<Value> {
    SyncAnswer {
        to: writer(9),
        life: 1,
        reconciled: true,
        returning: false,
        knowledge: knowledge(base, other.clone()),
        listings: vec![key_listing(other), interval_listing(base.clone())],
        extent: Extent::Complete,
        is_continued: false,
        promises: None,
        retired: side.view().currents().collect(),
        closed: side.closed(),
        operations: Vec::new(),
        unix_ms: 0,
        wall_clock_ms: 1,
        fence: Timestamp(1),
    }
}

/// Contexts that include all, some or none of the history of three losses, or reserved writers.
fn context() -> impl Strategy<Value = CausalContext> {
    let reserved = prop::sample::select(vec![ReplicaId(1), MARKS, DIGESTS, NUMBERS]);
    let replica = prop_oneof![6 => (0..5_u16).prop_map(writer), 1 => reserved];
    let counter = || prop_oneof![4 => 1..8_u64, 1 => any::<u64>(), 1 => Just(u64::MAX)];
    let range = (replica, counter(), counter()).prop_map(|(replica, first, last)| DotRange {
        replica,
        first,
        last,
    });
    let last = prop::sample::select(vec![0, 4, 5, 6, u64::MAX]);
    (last, vec(range, 0..4)).prop_map(|(last, more)| {
        let mut context = events(0..3, last);
        context.extend(more);
        context
    })
}

/// Each kind of message that carries history, in a partition with three losses.
fn message() -> impl Strategy<Value = Wire> {
    let losses = || prop_oneof![3 => Just(3), 1 => 0..5_u16];
    (0..12, context(), context(), losses(), losses()).prop_map(|(kind, x, y, in_view, in_body)| {
        let dot = Dot::new(writer(3), 1);
        let read = 1;
        let side = Side::replica(in_body);
        let listing = Arc::new(key_listing(x.clone()));
        let known = Arc::new(y.clone());
        let message = match kind {
            0 => Message::Write {
                dot,
                listing,
                operations: Vec::new(),
            },
            1 => Message::Repair { listing },
            2 => Message::WriteBack { read, listing },
            3 => Message::ReadAnswer {
                read,
                listing: Some(listing),
                operation: None,
            },
            4 => Message::Delta {
                dot,
                requires: known,
                listing,
                operations: Vec::new(),
            },
            5 => Message::DeltaRefused {
                dot,
                key: KEY,
                known,
            },
            6 => Message::SyncRequest {
                life: 1,
                knowledge: knowledge(&x, y),
                want_entries: true,
                room: 1 << 20,
            },
            7 | 8 => Message::SyncAnswer(sync_answer(&side, &x, y)),
            9 => Message::TransferAnswer {
                from: Cut::BelowAll,
                listings: vec![interval_listing(x), interval_listing(y)],
                next: None,
                ends: Some(Cut::BelowAll),
                closed: side.closed(),
            },
            10 => Message::Handover {
                answer: Box::new(sync_answer(&side, &x, y)),
                is_sealed: true,
                fences: Vec::new(),
            },
            _ => ping(),
        };
        Side::replica(in_view).wrap(message)
    })
}

fn is_forged(context: &CausalContext) -> bool {
    [MARKS, DIGESTS, NUMBERS]
        .iter()
        .any(|w| context.last_counter(*w) > 0)
}

proptest! {
    #[test]
    fn replication_message_is_restored_exactly(message in message()) {
        let (mut a, mut b) = acquainted(3);
        let bytes = a.send(B, message.clone());
        prop_assert_eq!(b.receive(A, &bytes), (Some(message), None));
    }

    #[test]
    fn forwarded_request_and_its_reply_are_restored_exactly(
        floor in context(), context in prop::option::of(context()),
        seen in context(), stable in context(),
    ) {
        let (mut a, mut b) = introduced(3);
        let is_exact = !is_forged(&floor);
        let request = forward(floor, context);
        let (received, _) = b.receive(A, &a.send(B, request.clone()));
        prop_assert!(!is_exact || received == Some(request));
        let is_exact = !is_forged(&seen) && !is_forged(&stable);
        let reply = answer(seen, stable);
        let (received, _) = a.receive(B, &b.send(A, reply.clone()));
        prop_assert!(!is_exact || received == Some(reply));
    }

    #[test]
    fn forged_tag_yields_a_valid_message_or_a_notice(
        mut message in message(), omitted in prop_oneof![0..16_u8, any::<u8>()],
        losses in 0..5_u16,
    ) {
        let known = Side::replica(3);
        let mut b = Side::replica(losses);
        let digest = Digest::of(PARTITION, &(known.view(), known.closed()));
        if let NodeMessage::Replication { header, .. } = &mut message {
            header.history = Some(Tag { digest, omitted });
        }
        let (received, reply) = b.receive(A, &postcard::to_stdvec(&message).unwrap());
        prop_assert_eq!(received.is_none(), reply.is_some());
        prop_assert!(losses == 3 || omitted == 0 || received.is_none());
        if let Some(received) = received {
            let bytes = postcard::to_stdvec(&received).unwrap();
            prop_assert_eq!(postcard::from_bytes::<Wire>(&bytes), Ok(received));
        }
    }
}

#[test]
fn partition_without_history_sends_its_messages_unchanged() {
    let (mut a, _) = acquainted(0);
    let message = a.wrap(ping());
    let bytes = postcard::to_stdvec(&message).unwrap();
    assert_eq!(a.send(B, message), bytes);
}

#[test]
fn restored_view_is_the_receivers_own_allocation() {
    let (mut a, mut b) = acquainted(3);
    let bytes = a.send(B, a.wrap(ping()));
    b.seal(3);
    let received = b.receive(A, &bytes).0.unwrap();
    assert!(Arc::ptr_eq(&received.envelope().unwrap().1.view, &b.view()));
}

#[test]
fn receiver_whose_history_has_grown_still_restores_messages_in_flight() {
    let (mut a, mut b) = acquainted(3);
    let message = a.wrap(ping());
    let bytes = a.send(B, message.clone());
    assert!(bytes.len() < size(&message));
    for losses in 4..=6 {
        b.seal(losses);
        assert_eq!(b.receive(A, &bytes), (Some(message.clone()), None));
    }
    b.seal(7);
    assert_eq!(b.receive(A, &bytes).0, None);
}

#[test]
fn sender_falls_back_to_full_messages_after_a_notice_a_message_or_a_disconnection() {
    for signal in 0..3 {
        for mut b in [Side::replica(0), Side::replica(2), Side::forwarder()] {
            let (mut a, _) = acquainted(3);
            let message = a.wrap(ping());
            let (received, notice) = b.receive(A, &a.send(B, message.clone()));
            assert_eq!(received, None);
            match signal {
                0 => drop(a.receive(B, &notice.unwrap())),
                1 => drop(a.receive(B, &b.send(A, replication(Arc::default(), ping())))),
                _ => a.histories.forget(B),
            }
            let bytes = a.send(B, message.clone());
            assert_eq!(b.receive(A, &bytes), (Some(message), None));
        }
    }
}

#[test]
fn low_watermarks_of_sealed_incarnations_are_dropped_and_all_others_kept() {
    let (mut a, mut b) = acquainted(3);
    let with_promises = |side: &Side, numbers: std::ops::Range<u16>| {
        let mut promises = Promises::default();
        for number in numbers {
            let time = Timestamp(5);
            let counter = 5;
            promises.record(writer(number), Promise { time, counter });
        }
        let mut answer = sync_answer(side, &events(0..3, u64::MAX), events(0..3, 5));
        answer.promises = Some(promises);
        side.wrap(Message::SyncAnswer(answer))
    };
    let bytes = a.send(B, with_promises(&a, 0..5));
    assert_eq!(b.receive(A, &bytes).0, Some(with_promises(&a, 3..5)));
}

#[test]
fn contexts_beyond_the_limit_travel_in_full_and_more_marks_are_refused() {
    let (mut a, mut b) = acquainted(3);
    let chunk = |side: &Side, known| {
        side.wrap(Message::TransferAnswer {
            from: Cut::BelowAll,
            listings: vec![key_listing(known); MAX_CONTEXTS + 1],
            next: None,
            ends: Some(Cut::BelowAll),
            closed: side.closed(),
        })
    };
    let message = chunk(&a, events(0..3, 5));
    let bytes = a.send(B, message.clone());
    assert_eq!(b.receive(A, &bytes).0, Some(message));

    let Ok(Wire::Replication { header: real, .. }) = postcard::from_bytes(&bytes) else {
        panic!("the message keeps its kind");
    };
    let mut forged = chunk(&a, CausalContext::from_iter([Dot::new(MARKS, 1)]));
    if let NodeMessage::Replication { header, .. } = &mut forged {
        *header = real;
    }
    assert_eq!(b.receive(A, &postcard::to_stdvec(&forged).unwrap()).0, None);
}

#[test]
fn replica_that_lost_its_history_makes_the_forwarding_node_send_full_requests() {
    let (mut a, _) = introduced(30);
    let mut b = Side::replica(0);
    let request = forward(events(0..30, 5), Some(events(0..31, 5)));
    let bytes = a.send(B, request.clone());
    assert!(bytes.len() < size(&request) / 4);
    let (received, notice) = b.receive(A, &bytes);
    assert_eq!(received, None);
    a.receive(B, &notice.unwrap());
    let bytes = a.send(B, request.clone());
    assert_eq!(b.receive(A, &bytes), (Some(request), None));
}

#[test]
fn restarted_forwarding_node_gets_a_full_reply_and_the_surviving_events() {
    let (mut a, mut b) = introduced(30);
    let request = forward(CausalContext::default(), None);
    let reply = answer(events(0..31, 5), events(0..30, 5));
    assert_eq!(b.receive(A, &a.send(B, request.clone())).1, None);
    let short = b.send(A, reply.clone());
    assert!(short.len() < size(&reply) / 4);

    let mut a = Side::forwarder();
    assert_eq!(a.receive(B, &short), (None, None));
    assert!(b.receive(A, &a.send(B, request)).1.is_some());
    assert_eq!(a.receive(B, &b.send(A, reply.clone())).0, Some(reply));
}
