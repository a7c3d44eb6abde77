//! The messages of a layout change: their frozen bytes, and corrupted copies of them.

use bytes::Bytes;
use proptest::prelude::*;
use replica::api::RequestId;
use replica::layout::Change;
use replica::policies::register::{Expiry, Register, RegisterWrite, Step};
use replica::protocol::{Message, MessageOf, Node, NodeMessage, NodeOutput, Start};
use replica::{Level, NodeId, Request};
use replicad::node::wire::{KeyspaceMessage, PeerMessage};
use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::steps::hex;
use super::{at, change, config};

/// The virtual time between two rounds of messages.
const ROUND_MS: u64 = 50;

/// A message with its sender and its receiver.
type Sent = (NodeId, NodeId, MessageOf<Register>);

/// Four nodes, of which the fourth replaces the third.
struct Replacement {
    nodes: Vec<Node<Register>>,
    elapsed_ms: u64,
    sent: Vec<Sent>,
}

fn open(id: u32, start: Start) -> Node<Register> {
    let node = Node::open(config(id), start, |_| None, u64::from(id), at(0));
    node.expect("valid")
}

impl Replacement {
    fn start() -> Self {
        let founders = (1..=3).map(|id| open(id, Start::Bootstrap));
        let mut cluster = Self {
            nodes: founders.chain([open(4, Start::Recover)]).collect(),
            elapsed_ms: 0,
            sent: Vec::new(),
        };
        cluster.put(3);
        let change = Change::new().replace(3, 4).address(4, "d:1").zone(4, "z");
        let plan = cluster.nodes[3].layout().expect("a layout").plan(&change);
        let now = at(cluster.elapsed_ms);
        cluster.nodes[3].handle_plan(RequestId(2), plan.expect("a plan"), now);
        cluster
    }

    /// Writes a key through a node.
    fn put(&mut self, node: usize) {
        let put = RegisterWrite::from(Step::put("v", Expiry::Never)).into_command("k");
        let id = RequestId(self.elapsed_ms);
        let now = at(self.elapsed_ms);
        self.nodes[node - 1].handle_request(id, Request::new(put, Level::Quorum), now);
        (0..8).for_each(|_| self.round());
    }

    /// Runs the timers, and delivers the messages that the nodes have produced so far.
    fn round(&mut self) {
        self.elapsed_ms += ROUND_MS;
        let now = at(self.elapsed_ms);
        let first = self.sent.len();
        for (from, node) in (1..).map(NodeId).zip(&mut self.nodes) {
            node.handle_timeout(now);
            for output in node.take_ready().outputs {
                if let NodeOutput::Send { to, message } = output {
                    self.sent.push((from, to, message));
                }
            }
        }
        for (from, to, message) in &self.sent[first..] {
            if let Some(node) = self.nodes.get_mut((to.0 as usize).wrapping_sub(1)) {
                node.handle_message(*from, message.clone(), now);
            }
        }
    }
}

/// The messages during and after a complete replacement, and its number of rounds.
static COMPLETE: LazyLock<(Vec<Sent>, usize)> = LazyLock::new(|| {
    let mut cluster = Replacement::start();
    let rounds = (1..1_000).find(|_| {
        cluster.round();
        let layout = cluster.nodes[0].layout().expect("a layout");
        layout.removed().count() == 1
    });
    // The removed node's incarnations are sealed, so that messages leave them out. Then the removed
    // node forwards a write, and a wiped node gets a message that it cannot restore.
    (0..200).for_each(|_| cluster.round());
    cluster.put(3);
    cluster.nodes[1] = open(2, Start::Recover);
    cluster.put(1);
    (cluster.sent, rounds.expect("the change completes"))
});

fn frame(message: &MessageOf<Register>) -> Bytes {
    PeerMessage::<Register>::Space(KeyspaceMessage::Strings(message.clone())).encode()
}

fn decode(frame: &[u8]) -> Option<MessageOf<Register>> {
    match PeerMessage::<Register>::decode(frame) {
        Ok(PeerMessage::Space(KeyspaceMessage::Strings(message))) => Some(message),
        _ => None,
    }
}

/// Names the kind of a message that layouts have added. Some kinds are private, so this reads `Debug` text.
fn kind(message: &MessageOf<Register>) -> Option<String> {
    let variant = |text: String| text.split(['(', ' ']).nth(1).map(str::to_owned);
    match message {
        NodeMessage::Layout(it) => Some(format!("Layout::{}", variant(format!("{it:?}"))?)),
        NodeMessage::History(it) => Some(format!("History::{}", variant(format!("{it:?}"))?)),
        NodeMessage::Replication { envelope, .. } => match envelope.message {
            Message::Handover { .. } => Some("Replication::Handover".into()),
            Message::Write { .. } => Some("Replication::Write".into()),
            _ => None,
        },
        _ => None,
    }
}

#[test]
fn each_kind_of_layout_message_has_frozen_bytes_that_decode_to_it() {
    let mut live = BTreeMap::new();
    for (.., message) in &COMPLETE.0 {
        assert_eq!(decode(&frame(message)).as_ref(), Some(message));
        live.extend(kind(message).map(|kind| (kind, message)));
    }
    let sample = |(kind, message): (&String, &&MessageOf<Register>)| {
        let message = PeerMessage::<Register>::Space(KeyspaceMessage::Strings((*message).clone()));
        format!("{kind} {}\n", hex(&message))
    };
    let samples: String = live.iter().map(sample).collect();
    let lines = include_str!("layouts.txt").lines();
    let lines = lines.filter(|line| !line.starts_with('#'));
    let frozen: BTreeMap<_, _> = lines.filter_map(|line| line.split_once(' ')).collect();
    assert!(frozen.keys().eq(live.keys()), "the nodes send:\n{samples}");
    for (name, text) in frozen {
        let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("hexadecimal");
        let bytes: Vec<u8> = (0..text.len()).step_by(2).map(byte).collect();
        let found = decode(&bytes).map(|message| (kind(&message), frame(&message)));
        let expected = (Some(name.to_owned()), Bytes::from(bytes));
        assert_eq!(found, Some(expected), "the nodes send:\n{samples}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn changed_layout_messages_are_errors_or_harmless(
        rounds in any::<usize>(),
        cases in prop::collection::vec((any::<usize>(), prop::collection::vec(change(), 1..3)), 1..200),
    ) {
        let mut cluster = Replacement::start();
        (0..rounds % COMPLETE.1).for_each(|_| cluster.round());
        let sent: Vec<_> = COMPLETE.0.iter().filter(|(.., it)| kind(it).is_some()).collect();
        for (which, changes) in cases {
            let (from, to, message) = sent[which % sent.len()];
            let mut bytes = frame(message).to_vec();
            changes.iter().for_each(|change| change.apply(&mut bytes));
            if let Some(message) = decode(&bytes) {
                let now = at(cluster.elapsed_ms);
                cluster.nodes[to.0 as usize - 1].handle_message(*from, message, now);
            }
        }
        (0..10).for_each(|_| cluster.round());
        for (_, partition) in cluster.nodes.iter().flat_map(Node::partitions) {
            prop_assert_eq!(partition.replica().check_invariants(), Ok(()));
        }
    }
}
