//! The history of client operations, and what must be true of it.

use bytes::Bytes;
use std::collections::BTreeMap;

use crate::check::{self, Call, SessionId};
use replica_proto::api::NodeId;

/// One client operation in a simulator [`History`].
///
/// The invocation and completion are logical times from [`History::tick`]: positions in one total
/// order of events, not milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The node that received the request.
    pub node: NodeId,
    /// The key that was read or written.
    pub key: Bytes,
    /// The kind of operation, with the value that was written or read.
    pub action: Action,
    /// The logical time at which the client invoked the operation.
    pub invoked: u64,
    /// The logical time at which the operation succeeded. `None` if it is still pending, or if it
    /// failed with an unknown outcome.
    pub completed: Option<u64>,
}

/// The kind of a client [`Operation`], with the value that was written or read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// A write of the given value, or a delete if the value is `None`.
    Write(Option<Bytes>),
    /// A read at level `Quorum` or stronger, with the value that it returned.
    Read(Option<Bytes>),
}

/// A history of client operations that can be checked against the guarantees of level `Quorum`. Any
/// driver can record one.
///
/// The history is valid if every read returns the value of a write `w` that meets two conditions:
///
/// - `w` was invoked before the read completed.
/// - `w` had not been overwritten. A write overwrites `w` if it was invoked after `w` was
///   acknowledged, and was itself acknowledged before the read was invoked.
///
/// In a valid history, no acknowledged write is lost and no deleted value reappears. A write that
/// failed with an unknown outcome may take effect at any later time.
#[derive(Debug, Clone, Default)]
pub struct History {
    operations: Vec<Operation>,
    clock: u64,
}

impl History {
    /// Advances the history's logical clock and returns the new time.
    pub fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// Appends an operation. Do not append a write that is known to have had no effect.
    pub fn push(&mut self, operation: Operation) {
        self.operations.push(operation);
    }

    /// Returns the recorded operations.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// Records the final value of `key` at `node`, as a read that follows all earlier operations.
    /// Call this after the cluster has converged.
    pub fn push_final_read(&mut self, node: NodeId, key: Bytes, value: Option<Bytes>) {
        let invoked = self.tick();
        let completed = Some(self.tick());
        self.push(Operation {
            node,
            key,
            action: Action::Read(value),
            invoked,
            completed,
        });
    }

    /// Checks that every completed read returned a value that level `Quorum` allows.
    ///
    /// # Errors
    /// Returns one message for each read whose value had been overwritten or was never written.
    pub fn check(&self) -> Result<(), Vec<String>> {
        let mut by_key: BTreeMap<&Bytes, Vec<&Operation>> = BTreeMap::new();
        for operation in &self.operations {
            by_key.entry(&operation.key).or_default().push(operation);
        }
        let violations: Vec<String> = by_key.values().flat_map(|ops| check_key(ops)).collect();
        if violations.is_empty() {
            Ok(())
        } else {
            Err(violations)
        }
    }
}

impl From<&History> for check::History {
    /// Converts a simulator history. Each operation gets its own session and has no version,
    /// because the simulator does not record versions.
    fn from(simulated: &History) -> Self {
        let mut history = Self::default();
        for (session, operation) in (0..).zip(simulated.operations()) {
            let version = None;
            let call = match operation.action.clone() {
                Action::Write(value) => Call::Write { value, version },
                Action::Read(value) => Call::Read { value, version },
            };
            history.push(check::Operation {
                session: SessionId(session),
                node: Some(operation.node),
                key: operation.key.clone(),
                invoked: operation.invoked,
                completed: operation.completed,
                call,
            });
        }
        history
    }
}

fn check_key(operations: &[&Operation]) -> Vec<String> {
    let mut violations = Vec::new();
    for read in operations {
        let (Action::Read(value), Some(completed)) = (&read.action, read.completed) else {
            continue;
        };
        // Whether a write acknowledged at `end` was replaced before the read was invoked.
        let replaced = |end: u64| {
            operations.iter().any(|write| {
                matches!(write.action, Action::Write(_))
                    && write.invoked > end
                    && write.completed.is_some_and(|done| done < read.invoked)
            })
        };
        let mut candidates = operations.iter().filter(|write| {
            matches!(&write.action, Action::Write(written) if written == value)
                && write.invoked < completed
        });
        let by_a_write = candidates.any(|write| write.completed.is_none_or(|end| !replaced(end)));
        let initially_absent = value.is_none() && !replaced(0);
        if !by_a_write && !initially_absent {
            violations.push(format!(
                "a read of {:?} through {} at {}..{completed} returned {value:?}, which acknowledged \
                 writes had replaced, or which was never written",
                read.key, read.node, read.invoked,
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(action: Action, invoked: u64, completed: Option<u64>) -> Operation {
        let node = NodeId(1);
        let key = Bytes::from_static(b"k");
        Operation {
            node,
            key,
            action,
            invoked,
            completed,
        }
    }

    fn write(value: Option<&'static str>, invoked: u64, completed: Option<u64>) -> Operation {
        operation(
            Action::Write(value.map(|v| Bytes::from_static(v.as_bytes()))),
            invoked,
            completed,
        )
    }

    fn read(value: Option<&'static str>, invoked: u64, completed: u64) -> Operation {
        let value = value.map(|v| Bytes::from_static(v.as_bytes()));
        operation(Action::Read(value), invoked, Some(completed))
    }

    fn is_allowed(operations: &[Operation]) -> bool {
        let mut history = History::default();
        operations.iter().for_each(|op| history.push(op.clone()));
        history.check().is_ok()
    }

    #[test]
    fn a_lost_write_is_found() {
        assert!(!is_allowed(&[
            write(Some("a"), 1, Some(2)),
            read(None, 3, 4)
        ]));
        assert!(is_allowed(&[
            write(Some("a"), 1, Some(2)),
            read(Some("a"), 3, 4)
        ]));
        assert!(
            is_allowed(&[write(Some("a"), 1, Some(4)), read(None, 2, 3)]),
            "still in flight"
        );
    }

    #[test]
    fn a_deleted_value_that_comes_back_is_found() {
        let put_and_delete = [write(Some("a"), 1, Some(2)), write(None, 3, Some(4))];
        let with = |op| [put_and_delete.to_vec(), vec![op]].concat();
        assert!(!is_allowed(&with(read(Some("a"), 5, 6))));
        assert!(is_allowed(&with(read(None, 5, 6))));
    }

    #[test]
    fn an_older_write_must_not_win_but_concurrent_ones_may() {
        let sequence = [write(Some("a"), 1, Some(2)), write(Some("b"), 3, Some(4))];
        assert!(!is_allowed(
            &[sequence.to_vec(), vec![read(Some("a"), 5, 6)]].concat()
        ));
        let concurrent = [write(Some("a"), 1, Some(4)), write(Some("b"), 2, Some(3))];
        for value in ["a", "b"] {
            assert!(is_allowed(
                &[concurrent.to_vec(), vec![read(Some(value), 5, 6)]].concat()
            ));
        }
    }

    #[test]
    fn an_unknown_write_may_take_effect_late_but_nothing_comes_from_nowhere() {
        let unknown = [write(Some("a"), 1, None), write(Some("b"), 2, Some(3))];
        assert!(is_allowed(
            &[unknown.to_vec(), vec![read(Some("a"), 5, 6)]].concat()
        ));
        assert!(!is_allowed(&[read(Some("x"), 5, 6)]));
        assert!(
            !is_allowed(&[write(Some("x"), 7, Some(8)), read(Some("x"), 5, 6)]),
            "from the future"
        );
    }
}
