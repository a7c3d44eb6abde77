//! A compact notation for commands and their expected replies.

use super::*;
use crate::model::store::{ConflictPolicy, Space};
use crate::node::stepped::Stepped;
use replica::policies::register::Register;

/// A node's clock at the start of a test, in milliseconds since the Unix epoch.
pub(super) const START_MS: u64 = 1_700_000_000_000;

/// Writes a reply on one line. An error starts with `-`.
pub(super) fn text(reply: &Reply) -> String {
    let list = |items: Vec<String>| format!("[{}]", items.join(" "));
    match reply {
        Reply::Simple(word) => (*word).to_owned(),
        Reply::Error(message) => format!("-{message}"),
        Reply::Integer(integer) => integer.to_string(),
        Reply::Bulk(value) => format!("'{}'", value.escape_ascii()),
        Reply::Null => "nil".into(),
        Reply::Array(items) | Reply::Set(items) => list(items.iter().map(text).collect()),
        Reply::Map(pairs) => {
            let pair = |(name, value): &(_, _)| format!("{}:{}", text(name), text(value));
            list(pairs.iter().map(pair).collect())
        }
    }
}

/// A connection to one of three nodes that run the real protocol. Their clocks start at
/// [`START_MS`], and only `advance` moves them.
pub(super) type Real = Connection<Stepped<Register>>;

impl Real {
    /// Connects to a replica of every key.
    pub(super) fn replica() -> Self {
        Self::replica_with(Limits::default())
    }

    pub(super) fn replica_with(limits: Limits) -> Self {
        let node = Stepped::new(ConflictPolicy::Hybrid, 3, limits);
        Self::to(node.with_stopped_clock(), None)
    }

    /// Connects to a node that stores no key and forwards every command.
    pub(super) fn forwarder() -> Self {
        Self::to(Self::forwarding_node(), None)
    }

    /// Connects like [`both_kinds`](Self::both_kinds), to nodes whose locks exclude nobody.
    pub(super) fn without_locks() -> [Self; 2] {
        let replica = Stepped::new(ConflictPolicy::Hybrid, 3, Limits::default());
        let nodes = [replica.with_stopped_clock(), Self::forwarding_node()];
        nodes.map(|node| Self::to(node.without_locks(), None))
    }

    fn forwarding_node() -> Stepped<Register> {
        let id = NodeId(2);
        let node = Stepped::new(ConflictPolicy::Hybrid, 2, Limits::default()).through(id);
        let placement = node.placement(Space::Strings);
        assert!(
            placement
                .partitions()
                .all(|it| !placement.owners(it).contains(&id))
        );
        node.with_stopped_clock()
    }

    /// Connects to a replica and to a forwarder, each in its own cluster.
    pub(super) fn both_kinds() -> [Self; 2] {
        [Self::replica(), Self::forwarder()]
    }

    pub(super) fn advance(&self, ms: u64) {
        self.node.advance(ms);
    }
}

impl<B: ?Sized> Connection<B> {
    /// Runs `command => reply` pairs, separated by semicolons or line breaks. An expected error is
    /// a prefix of the actual one.
    #[track_caller]
    pub(super) fn script(&mut self, script: &str) {
        for pair in script.split([';', '\n']).filter(|it| !it.trim().is_empty()) {
            let (line, expected) = pair.trim().split_once(" => ").expect("a pair");
            let reply = text(&self.run(line));
            let is_error = expected.starts_with('-') && expected.parse::<i64>().is_err();
            let matches = reply == expected || is_error && reply.starts_with(expected);
            assert!(matches, "{line}: expected {expected}, got {reply}");
        }
    }

    /// Queues commands after MULTI, and returns the reply to EXEC.
    pub(super) fn transaction(&mut self, lines: &[&str]) -> Reply {
        self.expect("MULTI", &Reply::OK);
        for line in lines {
            self.expect(line, &Reply::Simple("QUEUED"));
        }
        self.run("EXEC")
    }
}

impl Connection {
    pub(super) fn advance(&self, ms: u64) {
        self.node.state().unix_ms += ms;
    }

    pub(super) fn forget_requests(&self) {
        let mut state = self.node.state();
        state.submitted.clear();
        state.submitted_steps.clear();
        state.are_writes.clear();
    }

    pub(super) fn request_count(&self) -> usize {
        self.node.state().request_count()
    }
}

/// Runs a script on a replica of every key, and on a node that forwards every command.
#[track_caller]
pub(super) fn on_both_kinds_of_node(script: &str) {
    for mut c in Real::both_kinds() {
        c.script(script);
        c.node.check_invariants();
    }
}

/// Connects to both kinds of real node, and to the fake node.
pub(super) fn real_and_fake() -> [Connection<dyn Backend>; 3] {
    fn erased<B: Backend>(c: Connection<B>) -> Connection<dyn Backend> {
        Connection {
            node: c.node,
            session: c.session,
        }
    }
    [
        erased(Real::replica()),
        erased(Real::forwarder()),
        erased(Connection::new()),
    ]
}
