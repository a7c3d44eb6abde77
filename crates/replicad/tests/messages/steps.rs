//! The messages of steps, ballots, deltas and batches: their frozen bytes, and corrupted copies of them.

use bytes::Bytes;
use crdt::causal::{CausalContext, Dot};
use crdt::store::{Claim, KeyListing, Listing};
use crdt::{CausalReplica, ObjectId, ReplicaId, Timestamp};
use proptest::prelude::*;
use replica::api::{Execution, Floor, Met, Mode, RequestId};
use replica::policies::register::{DeadlineCondition, Expiry, Register, RegisterWrite, Step};
use replica::protocol::{FenceReport, Message, Node, NodeMessage, NodeOutput, Signal, Size};
use replica::{Command, Level, NodeId, Outcome, Policy, Request, RequestError};
use replicad::node::wire::{KeyspaceMessage, PeerMessage};
use replicad::policies::{RecordCell, RecordStep, RecordWrite, Records, ScanRange};
use std::fmt::Write as _;
use std::sync::{Arc, LazyLock};

use super::{at, change, nodes};

pub(crate) fn hex(value: &impl serde::Serialize) -> String {
    let bytes = postcard::to_stdvec(value).expect("it serialises");
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a string grows");
        text
    })
}

fn frozen() -> Vec<&'static str> {
    let lines = include_str!("steps.txt").lines();
    lines.filter(|line| !line.starts_with('#')).collect()
}

/// Returns one step of each kind, in an order in which they succeed.
fn record_steps() -> Vec<RecordStep> {
    let field = Bytes::from("f");
    let value = Bytes::from("7");
    let items = vec![Bytes::from("f")];
    vec![
        RecordStep::CounterAdd(-3),
        RecordStep::CounterGet,
        RecordStep::SetLen,
        RecordStep::Delete,
        RecordStep::SetAdd(items.clone()),
        RecordStep::SetContains(items.clone()),
        RecordStep::SetMembers,
        RecordStep::SetScan(ScanRange::new(None, 2)),
        RecordStep::SetRemove(items.clone()),
        RecordStep::HashSet(vec![(field.clone(), value.clone())]),
        RecordStep::HashDelete(items.clone()),
        RecordStep::HashSetIfAbsent {
            field: field.clone(),
            value,
        },
        RecordStep::HashAdd {
            field: field.clone(),
            by: 2,
        },
        RecordStep::HashGet(items),
        RecordStep::HashExists(field.clone()),
        RecordStep::HashEntries,
        RecordStep::HashFields,
        RecordStep::HashValues,
        RecordStep::HashLen,
        RecordStep::HashScan(ScanRange::new(Some(field), 2)),
        RecordStep::SetDeadline {
            expiry: Expiry::After(100),
            condition: DeadlineCondition::Absent,
        },
        RecordStep::Describe,
    ]
}

/// Executes the commands in a cluster, and returns the nodes and their messages.
fn run<P: Policy>(
    commands: &[Command<P::Write>],
) -> (Vec<Node<P>>, Vec<replica::protocol::MessageOf<P>>) {
    let mut nodes = nodes::<P>();
    let mut messages = Vec::new();
    for (step, command) in (0..).zip(commands.iter().cycle().take(12)) {
        let request = Request::new(command.clone(), Level::Quorum);
        let now = at(step * 200);
        nodes[step as usize % 2].handle_request(RequestId(step), request, now);
        for from in (0..nodes.len()).cycle().take(18) {
            nodes[from].handle_timeout(now);
            for output in nodes[from].take_ready().outputs {
                if let NodeOutput::Send { to, message } = output {
                    messages.push(message.clone());
                    nodes[to.0 as usize - 1].handle_message(NodeId(from as u32 + 1), message, now);
                }
            }
        }
    }
    messages.extend(commands.iter().cloned().map(forward));
    (nodes, messages)
}

fn forward<C, W>(command: Command<W>) -> NodeMessage<C, W> {
    NodeMessage::Forward {
        number: 1,
        asker: 2,
        life: None,
        request: Request::new(command, Level::Quorum),
    }
}

fn strings() -> (
    Vec<Node<Register>>,
    Vec<replica::protocol::MessageOf<Register>>,
) {
    let steps = [
        Step::put("1", Expiry::After(500)),
        Step::increment(2),
        Step::persist(),
        Step::Get,
    ];
    run(&steps.map(|step| RegisterWrite::from(step).into_command("k")))
}

fn records() -> (
    Vec<Node<Records>>,
    Vec<replica::protocol::MessageOf<Records>>,
) {
    let command = |key: &'static str, steps| RecordWrite::command(key.into(), steps, 1_000);
    let large = |fill| (Bytes::from(vec![fill]), Bytes::from(vec![fill; 1_100]));
    run(&[
        command("k", record_steps()),
        command("large", vec![RecordStep::HashSet(vec![large(1)])]),
        command(
            "large",
            vec![RecordStep::HashAdd {
                field: "n".into(),
                by: 1,
            }],
        ),
    ])
}

static FRAMES: LazyLock<Vec<Bytes>> = LazyLock::new(|| {
    let strings = strings()
        .1
        .into_iter()
        .map(KeyspaceMessage::<Register>::Probed);
    let messages = strings.chain(records().1.into_iter().map(KeyspaceMessage::Records));
    messages.map(|it| PeerMessage::Space(it).encode()).collect()
});

#[test]
fn steps_their_results_and_their_cell_keep_their_bytes() {
    let command = RecordWrite::command("k".into(), record_steps(), 1_000);
    let mut replica = CausalReplica::<RecordCell>::new(ObjectId(1), ReplicaId(1));
    let mut execution = Execution::new(Timestamp(1), 1_000);
    let write = command.written().expect("a write");
    let _delta = replica.change(|cell| _ = Records::execute(cell, write, &mut execution));
    // Version 0.1.1 stores an increment in fewer entries, so its cell differs but reads the same.
    let digits = frozen()[2]
        .as_bytes()
        .chunks(2)
        .map(String::from_utf8_lossy);
    let bytes: Vec<u8> = digits
        .map(|it| u8::from_str_radix(&it, 16).expect("hex"))
        .collect();
    let released: RecordCell = postcard::from_bytes(&bytes).expect("a cell");
    let read = |cell| Records::query(cell, write, 1_000);
    assert_eq!(read(&released), read(replica.state().store()));
    let steps = PeerMessage::<Register>::Space(KeyspaceMessage::Records(forward(command)));
    let get = forward(Command::get("k".into()));
    let probe = PeerMessage::<Register>::Space(KeyspaceMessage::Probed(get));
    let found = [
        hex(&steps),
        hex(&execution.reply),
        hex(&released),
        hex(&probe),
        hex(replica.state().store()),
    ];
    assert_eq!(found[..], frozen()[..5]);
}

/// Returns one message of each kind that deltas and ballots need.
fn kinds() -> Vec<Message<RecordCell>> {
    let dot = Dot::new(ReplicaId(1), 2);
    let key = Bytes::from("k");
    let known: Arc<CausalContext> = Arc::new([dot].into_iter().collect());
    let listing = KeyListing::new(
        key.clone(),
        RecordCell::default(),
        Claim::Context(Arc::clone(&known)),
        [],
    );
    let listing = Arc::new(Listing::Key(listing.expect("valid")));
    let read = 3;
    let held = 4;
    let with_knowledge = true;
    let fence = Timestamp(5);
    let time = Timestamp(6);
    vec![
        Message::Delta {
            dot,
            requires: Arc::clone(&known),
            listing,
            operations: Vec::new(),
        },
        Message::DeltaRefused {
            dot,
            key: key.clone(),
            known: Arc::clone(&known),
        },
        Message::ReadSince {
            read,
            key: key.clone(),
            held,
            with_knowledge,
            known,
        },
        Message::Prepare {
            read,
            key,
            held,
            with_knowledge,
            ballot: time,
            is_withdrawn: false,
        },
        Message::Refused { read, fence },
        Message::Fenced {
            dot,
            report: FenceReport::Skipped(fence),
            time,
        },
    ]
}

#[test]
fn messages_outcomes_and_errors_keep_their_bytes() {
    let executed = Outcome::<RecordCell>::Executed {
        reply: "r".into(),
        mode: Mode::Atomic,
        took_effect: true,
        seen: Floor::default(),
        stable: Arc::default(),
        met: Met::default(),
    };
    let errors = [
        RequestError::ExecuteNotOffered,
        RequestError::AtomicNotOffered,
        RequestError::Preempted,
        RequestError::Panicked {
            message: "p".into(),
        },
    ];
    let mut found: Vec<_> = kinds().iter().map(hex).collect();
    let moving = RequestError::Moving {
        partition: replica::api::PartitionId(2),
    };
    found.extend([hex(&executed), hex(&errors), hex(&moving)]);
    let first = Dot::new(ReplicaId(1), 2);
    let listings = kinds()[0].listings().to_vec();
    let batches = [
        Message::Writes { first, listings },
        Message::Acknowledgements { first, count: 3 },
    ];
    found.extend(batches.iter().map(hex));
    let signals = [
        Signal::Mark(Size::Large, 7),
        Signal::Acknowledgement(Size::Small, 7),
        Signal::Congested(7),
        Signal::Slow(7),
        Signal::Pause(replica::api::PartitionId(7)),
    ];
    found.push(hex(
        &signals.map(NodeMessage::<RecordCell, RecordWrite>::Signal)
    ));
    assert_eq!(found, frozen()[5..]);
}

#[test]
fn refusal_for_a_clock_that_is_behind_keeps_its_bytes() {
    let refusal = RequestError::ClockBehind {
        node: NodeId(2),
        behind_ms: 5,
        bound_ms: 3,
    };
    assert_eq!(hex(&refusal), "22020503");
}

#[test]
fn question_for_an_epoch_keeps_its_bytes() {
    let question = NodeMessage::<RecordCell, RecordWrite>::AskLife {
        number: 5,
        asker: 7,
    };
    assert_eq!(hex(&question), "0a0507");
}

#[test]
fn report_to_a_leaver_keeps_its_bytes() {
    let report = replica::protocol::Parting::Report {
        partition: replica::api::PartitionId(2),
        number: 5,
        has_all: false,
        serves: true,
        progress: (7, 3),
    };
    let report = NodeMessage::<RecordCell, RecordWrite>::Parting(report);
    assert_eq!(hex(&report), "0b01020500010703");
}

#[test]
fn batch_of_pushes_keeps_its_bytes() {
    let listings = kinds()[0].listings().to_vec();
    let batch = Message::Repairs { listings };
    assert_eq!(hex(&batch), "1a0100016b000001010101010000");
}

#[test]
fn step_messages_survive_their_encoding() {
    let mut deltas = 0;
    for frame in FRAMES.iter() {
        let message = PeerMessage::<Register>::decode(frame).expect("its own bytes");
        assert_eq!(message.encode(), frame);
        if let PeerMessage::Space(KeyspaceMessage::Records(NodeMessage::Partition {
            envelope,
            ..
        })) = message
        {
            deltas += usize::from(matches!(envelope.message, Message::Delta { .. }));
        }
    }
    assert!(deltas > 0);
}

fn receive<P: Policy>(nodes: &mut [Node<P>], message: &replica::protocol::MessageOf<P>) {
    nodes[0].handle_message(NodeId(2), message.clone(), at(10_000));
    nodes[0].handle_timeout(at(10_000));
    let _ready = nodes[0].take_ready();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn changed_step_messages_are_errors_or_harmless(
        cases in prop::collection::vec((any::<usize>(), prop::collection::vec(change(), 1..3)), 1..400),
    ) {
        let mut strings = strings().0;
        let mut records = records().0;
        for (which, changes) in cases {
            let mut frame = FRAMES[which % FRAMES.len()].to_vec();
            changes.iter().for_each(|change| change.apply(&mut frame));
            match PeerMessage::<Register>::decode(&frame) {
                Ok(PeerMessage::Space(KeyspaceMessage::Probed(it))) => receive(&mut strings, &it),
                Ok(PeerMessage::Space(KeyspaceMessage::Records(it))) => receive(&mut records, &it),
                _ => {}
            }
        }
        for (_, partition) in records[0].partitions() {
            prop_assert_eq!(partition.replica().check_invariants(), Ok(()));
        }
        for (_, partition) in strings[0].partitions() {
            prop_assert_eq!(partition.replica().check_invariants(), Ok(()));
        }
    }
}
