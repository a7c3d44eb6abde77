//! Operations of clients, recorded.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{CausalContext, Dot};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufRead, Write};

use super::{joined, shown};
use replica_proto::api::NodeId;

/// Identifies a client session: a client that issues operations one at a time, with or without a
/// session token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SessionId(pub u64);

/// Identifies an operation within a [`History`]. IDs start at 0 and follow the order of recording.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OperationId(pub u64);

/// Identifies one write to a last-writer-wins key. No two writes have the same version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Version {
    /// The timestamp of the write.
    #[serde(serialize_with = "as_number")]
    pub timestamp: Timestamp,
    /// The dot of the write.
    pub dot: Dot,
}

/// Keeps the field a JSON number. `Timestamp` itself is written as a string above 2^53.
fn as_number<S: serde::Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(time.0)
}

/// One of the concurrent values of a multi-value key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Sibling {
    /// The dot of the write that stored this value.
    pub dot: Dot,
    /// The stored value.
    #[serde(with = "text")]
    pub value: Bytes,
}

/// The kind of an operation, with its arguments and results. The results are meaningful only after
/// the operation has completed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Call {
    /// A write or delete of a single-valued key.
    Write {
        /// The value written, or `None` for a delete.
        #[serde(with = "text::option", default)]
        value: Option<Bytes>,
        /// The final version of the write, if the store reported one.
        #[serde(default)]
        version: Option<Version>,
    },
    /// A read of a single-valued key.
    Read {
        /// The value returned, or `None` if the key was absent.
        #[serde(with = "text::option", default)]
        value: Option<Bytes>,
        /// The version that the read observed. For a deleted key this is the version of the delete,
        /// if the store still has it.
        #[serde(default)]
        version: Option<Version>,
    },
    /// A write or delete of a multi-value key. It replaces the values that the client had seen.
    WriteSibling {
        /// The value written, or `None` for a delete.
        #[serde(with = "text::option", default)]
        value: Option<Bytes>,
        /// The causal context of the write: the dots that the client had seen.
        #[serde(default)]
        seen: CausalContext,
        /// The dot of the write, if the store reported one.
        #[serde(default)]
        dot: Option<Dot>,
    },
    /// A read of a multi-value key.
    ReadSiblings {
        /// All concurrent values that the read returned.
        siblings: Vec<Sibling>,
    },
    /// A write or delete of a single-valued key that applies only if the key has a given value.
    #[doc(alias = "CAS")]
    CompareAndSet {
        /// The value that the key must have, or `None` if the key must be absent.
        #[serde(with = "text::option", default)]
        expected: Option<Bytes>,
        /// The value to write, or `None` for a delete.
        #[serde(with = "text::option", default)]
        value: Option<Bytes>,
        /// Whether the key had the expected value.
        #[serde(default)]
        applied: bool,
    },
    /// An atomic addition to a value that is a decimal integer in canonical form. An absent key counts as 0.
    Increment {
        /// The amount to add.
        by: i64,
        /// The value after the addition.
        #[serde(default)]
        sum: i64,
    },
}

/// One recorded client operation on one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The session that issued the operation.
    pub session: SessionId,
    /// The node that received the request, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The key that was read or written.
    #[serde(with = "text")]
    pub key: Bytes,
    /// The time at which the client invoked the operation.
    pub invoked: u64,
    /// The time at which the operation succeeded. `None` if it is still pending, or if it failed
    /// with an unknown outcome.
    #[serde(default)]
    pub completed: Option<u64>,
    /// The kind of operation, with its arguments and results.
    pub call: Call,
}

/// The transfer of a session token from one session to another. The receiving session inherits the
/// causal dependencies in the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// The session that exported the token.
    pub from: SessionId,
    /// The time at which the token was exported. The token covers the operations that `from` had
    /// completed by then.
    pub given: u64,
    /// The session that imported the token.
    pub to: SessionId,
    /// The time at which the token was imported. The token applies to the operations that `to`
    /// invokes from then on.
    pub taken: u64,
}

/// The values of a multi-value key at one node, recorded after all operations and replication have
/// finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalState {
    /// The node whose state was recorded.
    pub node: NodeId,
    /// The key whose values were recorded.
    #[serde(with = "text")]
    pub key: Bytes,
    /// All concurrent values of the key at that node.
    pub siblings: Vec<Sibling>,
}

/// A line of a history.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    Operation(Operation),
    HandOver(HandOver),
    Final(FinalState),
}

/// A recorded history of client operations, which is the input to the checkers.
///
/// In the JSON lines format, each line holds one object, and the lines may be in any order. An
/// object is `{"operation": ..}`, `{"hand_over": ..}` or `{"final": ..}`, with the fields of
/// [`Operation`], [`HandOver`] or [`FinalState`] respectively. Keys and values are JSON strings.
/// Backslashes and bytes outside printable ASCII are escaped as in a Rust byte string literal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    operations: BTreeMap<OperationId, Operation>,
    hand_overs: Vec<HandOver>,
    finals: Vec<FinalState>,
    next: u64,
}

/// The error returned when [`History::read_json_lines`] cannot read or parse a line.
#[derive(Debug, thiserror::Error)]
#[error("cannot read line {line} of the history: {cause}")]
pub struct HistoryError {
    /// The number of the offending line, counted from 1.
    pub line: usize,
    /// The reason why the line was rejected.
    pub cause: String,
}

/// An operation that a checker cites as evidence of a violation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Witness {
    /// The ID of the operation in its history.
    pub id: OperationId,
    /// A copy of the operation.
    pub operation: Box<Operation>,
}

impl Witness {
    pub(super) fn new(id: OperationId, operation: &Operation) -> Self {
        let operation = Box::new(operation.clone());
        Self { id, operation }
    }
}

impl History {
    /// Iterates over the operations in the order in which they were recorded.
    pub fn operations(&self) -> impl Iterator<Item = (OperationId, &Operation)> {
        self.operations
            .iter()
            .map(|(id, operation)| (*id, operation))
    }

    /// Returns the recorded transfers of session tokens.
    pub fn hand_overs(&self) -> &[HandOver] {
        &self.hand_overs
    }

    /// Returns the node states that were recorded at the end of the run.
    pub fn finals(&self) -> &[FinalState] {
        &self.finals
    }

    /// Returns the operation `id` as a [`Witness`], or `None` if the history has no such operation.
    pub fn witness(&self, id: OperationId) -> Option<Witness> {
        let operation = self.operations.get(&id)?;
        Some(Witness::new(id, operation))
    }

    /// Appends an operation to the history and returns its ID.
    ///
    /// # Panics
    /// Panics if the operation's completion time is earlier than its invocation time.
    pub fn push(&mut self, operation: Operation) -> OperationId {
        let invoked = operation.invoked;
        let completed = operation.completed;
        assert!(
            completed.is_none_or(|at| at >= invoked),
            "invoked at {invoked} and completed at {completed:?}"
        );
        let id = OperationId(self.next);
        self.next += 1;
        self.operations.insert(id, operation);
        id
    }

    /// Records that a client invoked an operation at the time `at`, and returns the operation's ID.
    ///
    /// The outcome is unknown until you call [`complete`](Self::complete). The checkers ignore
    /// reads that never complete.
    pub fn invoke(
        &mut self,
        session: SessionId,
        node: Option<NodeId>,
        key: impl Into<Bytes>,
        call: Call,
        at: u64,
    ) -> OperationId {
        self.push(Operation {
            session,
            node,
            key: key.into(),
            invoked: at,
            completed: None,
            call,
        })
    }

    /// Records that the operation `id` succeeded at the time `at`. `call` is the original call with
    /// its results filled in.
    ///
    /// # Panics
    /// Panics if the history has no operation `id`, or if `at` is earlier than its invocation time.
    pub fn complete(&mut self, id: OperationId, at: u64, call: Call) {
        let operation = self.operations.get_mut(&id);
        let operation = operation.unwrap_or_else(|| panic!("{id} was never invoked"));
        let invoked = operation.invoked;
        assert!(
            invoked <= at,
            "{id}: invoked at {invoked} and completed at {at}"
        );
        operation.completed = Some(at);
        operation.call = call;
    }

    /// Removes the operation `id` from the history. Use this only if the operation has had no
    /// effect and can never have one.
    pub fn cancel(&mut self, id: OperationId) {
        self.operations.remove(&id);
    }

    /// Records the transfer of a session token from one session to another.
    pub fn hand_over(&mut self, hand_over: HandOver) {
        self.hand_overs.push(hand_over);
    }

    /// Records the values of a key at one node after all operations and replication have finished.
    pub fn push_final(&mut self, state: FinalState) {
        self.finals.push(state);
    }

    /// Appends a history that was recorded separately, for example by another process. The appended
    /// operations get new IDs that follow the existing ones.
    pub fn extend(&mut self, other: Self) {
        for operation in other.operations.into_values() {
            self.push(operation);
        }
        self.hand_overs.extend(other.hand_overs);
        self.finals.extend(other.finals);
    }

    /// Writes the history to `out` in the JSON lines format.
    ///
    /// # Errors
    /// Returns any I/O error from `out`.
    pub fn write_json_lines(&self, mut out: impl Write) -> io::Result<()> {
        let operations = self.operations.values().cloned().map(Line::Operation);
        let hand_overs = self.hand_overs.iter().copied().map(Line::HandOver);
        let finals = self.finals.iter().cloned().map(Line::Final);
        for line in operations.chain(hand_overs).chain(finals) {
            serde_json::to_writer(&mut out, &line)?;
            out.write_all(b"\n")?;
        }
        Ok(())
    }

    /// Reads a history in the JSON lines format, skipping empty lines.
    ///
    /// # Errors
    /// Fails if a line cannot be read, is not a valid history record, or describes an operation
    /// that completed before it was invoked.
    pub fn read_json_lines(input: impl BufRead) -> Result<Self, HistoryError> {
        let mut history = Self::default();
        for (i, line) in input.lines().enumerate() {
            let wrong = |cause: String| HistoryError { line: i + 1, cause };
            let line = line.map_err(|error| wrong(error.to_string()))?;
            if line.trim().is_empty() {
                continue;
            }
            match serde_json::from_str(&line).map_err(|error| wrong(error.to_string()))? {
                Line::Operation(operation) => {
                    if operation.completed.is_some_and(|at| at < operation.invoked) {
                        return Err(wrong("`completed` is earlier than `invoked`".to_owned()));
                    }
                    history.push(operation);
                }
                Line::HandOver(hand_over) => history.hand_over(hand_over),
                Line::Final(state) => history.push_final(state),
            }
        }
        Ok(history)
    }
}

/// Bytes as text that JSON can carry and people can read.
mod text {
    use bytes::Bytes;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &Bytes, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&bytes.escape_ascii())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
        let text = String::deserialize(from)?;
        unescape(&text)
            .ok_or_else(|| D::Error::custom(format!("invalid escape sequence in {text:?}")))
    }

    fn unescape(text: &str) -> Option<Bytes> {
        let mut bytes = Vec::with_capacity(text.len());
        let mut rest = text.as_bytes();
        while let Some(first) = rest.split_off_first() {
            if *first != b'\\' {
                bytes.push(*first);
                continue;
            }
            let escape = rest.split_off_first()?;
            bytes.push(match escape {
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                b'\\' | b'"' | b'\'' => *escape,
                b'x' => {
                    let digits = rest.split_off(..2)?;
                    u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?
                }
                _ => return None,
            });
        }
        Some(bytes.into())
    }

    pub(super) mod option {
        use bytes::Bytes;
        use serde::{Deserialize, Deserializer, Serialize, Serializer};

        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        struct Text(#[serde(with = "super")] Bytes);

        pub(in super::super) fn serialize<S: Serializer>(
            value: &Option<Bytes>,
            to: S,
        ) -> Result<S::Ok, S::Error> {
            value.clone().map(Text).serialize(to)
        }

        pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(
            from: D,
        ) -> Result<Option<Bytes>, D::Error> {
            Ok(Option::<Text>::deserialize(from)?.map(|text| text.0))
        }
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "session {}", self.0)
    }
}

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "operation {}", self.0)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by {}", self.timestamp, self.dot)
    }
}

impl fmt::Display for Sibling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by {}", shown(Some(&self.value)), self.dot)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.session)?;
        if let Some(node) = self.node {
            write!(f, " through {node}")?;
        }
        let key = self.key.escape_ascii();
        match &self.call {
            Call::Write { value: None, .. } => write!(f, " deleted {key}")?,
            Call::Write { value, .. } => write!(f, " wrote {key} = {}", shown(value.as_ref()))?,
            Call::Read { value, .. } => write!(f, " read {key} = {}", shown(value.as_ref()))?,
            Call::WriteSibling { value, seen, dot } => {
                match value {
                    Some(value) => write!(f, " wrote {key} = {}", shown(Some(value)))?,
                    None => write!(f, " deleted {key}")?,
                }
                if let Some(dot) = dot {
                    write!(f, " by {dot}")?;
                }
                write!(f, " having seen {seen}")?;
            }
            Call::ReadSiblings { siblings } => {
                write!(f, " read {key} = {{{}}}", joined(siblings, ", "))?;
            }
            Call::CompareAndSet {
                expected,
                value,
                applied,
            } => {
                let verb = match (self.completed, applied) {
                    (None, _) => "tried to change",
                    (Some(_), true) => "changed",
                    (Some(_), false) => "failed to change",
                };
                let expected = shown(expected.as_ref());
                let value = shown(value.as_ref());
                write!(f, " {verb} {key} from {expected} to {value}")?;
            }
            Call::Increment { by, sum } => {
                write!(f, " incremented {key} by {by}")?;
                if self.completed.is_some() {
                    write!(f, " to {sum}")?;
                }
            }
        }
        if let Call::Write { version, .. } | Call::Read { version, .. } = &self.call
            && let Some(version) = version
        {
            write!(f, " {version}")?;
        }
        match self.completed {
            Some(completed) => write!(f, " at {}..{completed}", self.invoked),
            None => write!(f, " at {}.. with unknown outcome", self.invoked),
        }
    }
}

impl fmt::Display for FinalState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} shows {} = {{{}}} at the end",
            self.node,
            self.key.escape_ascii(),
            joined(&self.siblings, ", ")
        )
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.operation, self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crdt::ReplicaId;

    fn dot(counter: u64) -> Dot {
        Dot::new(ReplicaId(3), counter)
    }

    /// A history with every kind of entry.
    fn all_kinds() -> History {
        let mut history = History::default();
        let version = Some(Version {
            timestamp: Timestamp(7),
            dot: dot(1),
        });
        let value = Some(Bytes::from_static(b"blue \\ \"\x00\xff\n"));
        let calls = [
            Call::Write {
                value: value.clone(),
                version,
            },
            Call::Write {
                value: None,
                version: None,
            },
            Call::Read { value, version },
            Call::WriteSibling {
                value: Some("v".into()),
                seen: [dot(1), dot(4)].into_iter().collect(),
                dot: Some(dot(5)),
            },
            Call::ReadSiblings {
                siblings: vec![Sibling {
                    dot: dot(5),
                    value: "v".into(),
                }],
            },
        ];
        for (i, call) in (1..).zip(calls) {
            let node = (i % 2 == 0).then_some(NodeId(2));
            let id = history.invoke(SessionId(i), node, "k\u{e9}y", call.clone(), 10 * i);
            if i != 2 {
                history.complete(id, 10 * i + 5, call);
            }
        }
        history.hand_over(HandOver {
            from: SessionId(1),
            given: 4,
            to: SessionId(2),
            taken: 6,
        });
        history.push_final(FinalState {
            node: NodeId(1),
            key: "key".into(),
            siblings: Vec::new(),
        });
        history
    }

    fn to_text(history: &History) -> String {
        let mut bytes = Vec::new();
        history.write_json_lines(&mut bytes).expect("memory");
        String::from_utf8(bytes).expect("JSON is text")
    }

    #[test]
    fn json_lines_are_read_back_as_they_were_in_any_order() {
        let history = all_kinds();
        let text = to_text(&history);
        assert_eq!(text.lines().count(), 7);
        let read = History::read_json_lines(text.as_bytes()).expect("it is readable");
        assert_eq!(read, history);
        let reversed: Vec<&str> = text.lines().rev().collect();
        let read = History::read_json_lines(reversed.join("\n\n").as_bytes());
        assert_eq!(read.expect("it is readable").operations().count(), 5);
    }

    #[test]
    fn another_program_can_write_the_lines() {
        let lines = r#"
            {"operation": {"session": 1, "key": "k", "invoked": 3, "call": {"write": {"value": "a\\x00"}}}}
            {"operation": {"session": 2, "node": 3, "key": "k", "invoked": 4, "completed": 5,
                           "call": {"read": {"value": null}}}}
            {"hand_over": {"from": 1, "given": 4, "to": 2, "taken": 5}}"#;
        let lines = lines.replace("5,\n", "5,");
        let history = History::read_json_lines(lines.as_bytes()).expect("it is readable");
        let shown: Vec<String> = history.operations().map(|(_, op)| op.to_string()).collect();
        assert_eq!(
            shown,
            [
                "session 1 wrote k = \"a\\x00\" at 3.. with unknown outcome",
                "session 2 through node 3 read k = absent at 4..5",
            ]
        );
        assert_eq!(history.hand_overs().len(), 1);
    }

    #[test]
    fn lines_that_are_no_history_are_errors_that_name_the_line() {
        let bad = [
            "{}",
            "nonsense",
            r#"{"operation": {"session": 1, "key": "\\q", "invoked": 3, "call": {"read": {}}}}"#,
            r#"{"operation": {"session": 1, "key": "\\x0", "invoked": 3, "call": {"read": {}}}}"#,
            r#"{"operation": {"session": 1, "key": "k", "invoked": 3, "completed": 2, "call": {"read": {}}}}"#,
        ];
        for bad in bad {
            let error = History::read_json_lines(format!("\n{bad}\n").as_bytes());
            assert_eq!(error.expect_err("it is refused").line, 2, "{bad}");
        }
    }

    #[test]
    fn operations_read_well_and_can_be_taken_back() {
        let mut history = all_kinds();
        let shown: Vec<String> = (0..5)
            .filter_map(|id| history.witness(OperationId(id)))
            .map(|witness| witness.to_string())
            .collect();
        assert_eq!(
            shown,
            [
                r#"session 1 wrote k\xc3\xa9y = "blue \\ \"\x00\xff\n" @7 by 3.1 at 10..15 (operation 0)"#,
                r"session 2 through node 2 deleted k\xc3\xa9y at 20.. with unknown outcome (operation 1)",
                r#"session 3 read k\xc3\xa9y = "blue \\ \"\x00\xff\n" @7 by 3.1 at 30..35 (operation 2)"#,
                r#"session 4 through node 2 wrote k\xc3\xa9y = "v" by 3.5 having seen <3:1+4> at 40..45 (operation 3)"#,
                r#"session 5 read k\xc3\xa9y = {"v" by 3.5} at 50..55 (operation 4)"#,
            ]
        );
        history.cancel(OperationId(1));
        assert_eq!(history.witness(OperationId(1)), None);
        let count = history.operations().count();
        history.extend(all_kinds());
        assert_eq!(history.operations().count(), count + 5);
    }
}
