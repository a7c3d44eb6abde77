//! Writes and acknowledgements that travel in batches.

use bytes::Bytes;
use crdt::causal::Dot;
use replica::api::RequestId;
use replica::protocol::{Message, MessageOf, Node, NodeMessage, NodeOutput, Now};
use replica::{Command, Config, Level, Lww, NodeId, Outcome, Request};

/// Three batching nodes that take their outputs only when they are told to.
struct Nodes {
    nodes: Vec<Node>,
    requests: u64,
    /// The requests that have succeeded.
    written: Vec<u64>,
}

impl Nodes {
    fn new(change: impl Fn(&mut Config)) -> Self {
        let start = |id| {
            let mut config = Config::new(NodeId(id), 3);
            change(&mut config);
            let mut node = Node::bootstrap(config, id.into(), Now::default()).expect("valid");
            node.batch_writes(true);
            node
        };
        Self {
            nodes: (1..=3).map(start).collect(),
            requests: 0,
            written: Vec::new(),
        }
    }

    fn put(&mut self, node: usize, key: &str, value: &[u8]) {
        self.requests += 1;
        let put = Command::put(key.to_owned().into(), Bytes::copy_from_slice(value));
        let id = RequestId(self.requests);
        let request = Request::new(put, Level::Quorum);
        self.nodes[node - 1].handle_request(id, request, Now::default());
    }

    /// Takes the outputs of `from`, and returns its messages to `to`.
    fn take(&mut self, from: usize, to: u32) -> Vec<MessageOf<Lww>> {
        let mut messages = Vec::new();
        for output in self.nodes[from - 1].take_ready().outputs {
            match output {
                NodeOutput::Send { to: it, message } => {
                    messages.extend((it.0 == to).then_some(message));
                }
                NodeOutput::Reply { request, result } => {
                    assert!(matches!(result, Ok(Outcome::Written { .. })), "{result:?}");
                    self.written.push(request.0);
                }
            }
        }
        messages
    }

    /// Delivers the messages of `from` to `to`, loses its others, and describes those delivered.
    fn pass(&mut self, from: usize, to: u32) -> Vec<(&'static str, usize)> {
        let messages = self.take(from, to);
        let kinds = messages.iter().map(kind).collect();
        for message in messages {
            self.deliver(from, to, message);
        }
        kinds
    }

    fn deliver(&mut self, from: usize, to: u32, message: MessageOf<Lww>) {
        self.nodes[to as usize - 1].handle_message(NodeId(from as u32), message, Now::default());
    }

    fn keys(&self, node: usize) -> usize {
        let partition = self.nodes[node - 1].partition_for(b"").expect("a replica");
        partition.replica().map().len()
    }
}

fn kind(message: &MessageOf<Lww>) -> (&'static str, usize) {
    match &message.envelope().expect("replication").1.message {
        Message::Write { .. } => ("write", 1),
        Message::Writes { listings, .. } => ("writes", listings.len()),
        Message::Acknowledged { .. } => ("acknowledged", 1),
        Message::Acknowledgements { count, .. } => ("acknowledgements", usize::from(*count)),
        Message::Superseded { .. } => ("superseded", 1),
        other => panic!("{other:?}"),
    }
}

fn body(message: &mut MessageOf<Lww>) -> &mut Message {
    match message {
        NodeMessage::Partition { envelope, .. } => &mut envelope.message,
        other => panic!("{other:?}"),
    }
}

#[test]
fn pending_writes_become_bounded_batches_and_complete_in_order() {
    let mut nodes = Nodes::new(|_| ());
    (0..100).for_each(|key| nodes.put(1, &key.to_string(), b"v"));
    assert_eq!(nodes.pass(1, 2), [("writes", 64), ("writes", 36)]);
    let acknowledgements = [("acknowledgements", 64), ("acknowledgements", 36)];
    assert_eq!(nodes.pass(2, 1), acknowledgements);
    assert_eq!(nodes.pass(1, 2), []);
    assert_eq!(
        (nodes.keys(2), nodes.written),
        (100, Vec::from_iter(1..=100))
    );
}

#[test]
fn large_write_travels_alone_and_the_message_size_limit_bounds_a_batch() {
    let mut nodes = Nodes::new(|config| config.chunk_bytes = 2 << 10);
    for (key, bytes) in [1, 1, 1, 600, 1, 1].into_iter().enumerate() {
        nodes.put(1, &key.to_string(), &vec![0; bytes]);
    }
    let expected = [("writes", 2), ("write", 1), ("write", 1), ("writes", 2)];
    assert_eq!(nodes.pass(1, 2), expected);
}

#[test]
fn write_that_loses_within_a_batch_is_not_acknowledged_and_is_reissued() {
    let mut nodes = Nodes::new(|_| ());
    (0..9).for_each(|_| nodes.put(2, "c", b"earlier"));
    nodes.take(2, 1);
    ["a", "b", "c", "d", "e"]
        .into_iter()
        .for_each(|key| nodes.put(1, key, b"v"));
    assert_eq!(nodes.pass(1, 2), [("writes", 5)]);
    let two = ("acknowledgements", 2);
    assert_eq!(nodes.pass(2, 1), [two, ("superseded", 1), two]);
    assert_eq!(nodes.pass(1, 2), [("write", 1)]);
    assert_eq!(nodes.written, [10, 11, 13, 14]);
    nodes.pass(2, 1);
    nodes.take(1, 2);
    assert_eq!(nodes.written.last(), Some(&12));
}

#[test]
fn batch_that_is_too_long_or_whose_dots_overflow_is_ignored() {
    let mut nodes = Nodes::new(|_| ());
    ["a", "b"]
        .into_iter()
        .for_each(|key| nodes.put(1, key, b"v"));
    let batch = nodes.take(1, 2).remove(0);
    let mut overflowing = batch.clone();
    let Message::Writes { first, .. } = body(&mut overflowing) else {
        panic!("{batch:?}")
    };
    *first = Dot::new(first.replica, u64::MAX);
    nodes.deliver(1, 2, overflowing);
    assert_eq!(nodes.keys(2), 0);
    nodes.deliver(1, 2, batch);
    let mut too_long = nodes.take(2, 1).remove(0);
    let Message::Acknowledgements { count, .. } = body(&mut too_long) else {
        panic!("{too_long:?}")
    };
    *count = 65;
    nodes.deliver(2, 1, too_long);
    nodes.take(1, 2);
    assert_eq!(nodes.written, [0; 0]);
}
