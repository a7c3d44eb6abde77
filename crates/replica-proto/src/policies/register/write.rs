//! Operations on a register, and the mode that each needs.

use bytes::Bytes;
use crdt::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Condition, Expiry, Step};
use crate::api::{Command, LwwWrite, Mode};

/// An operation on one key under the [`Register`](super::Register) policy.
///
/// `Delete` and `Put` have the behaviour and the postcard encoding of an [`LwwWrite`]. Submit any
/// operation with [`into_command`](Self::into_command).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RegisterWrite {
    /// Deletes the key.
    Delete {
        /// The caller-supplied timestamp. See [`LwwWrite::timestamp`].
        timestamp: Option<Timestamp>,
    },
    /// Writes a value without a deadline.
    Put {
        /// The new value.
        value: Bytes,
        /// The caller-supplied timestamp. See [`LwwWrite::timestamp`].
        timestamp: Option<Timestamp>,
    },
    /// Executes the steps in order, as one event.
    /// [`Outcome::results`](crate::api::Outcome::results) returns their results.
    Steps(Vec<Step>),
}

impl RegisterWrite {
    /// Creates a plain put, which removes any deadline.
    pub fn put(value: impl Into<Bytes>) -> Self {
        Self::Put {
            value: value.into(),
            timestamp: None,
        }
    }

    /// Creates a plain delete.
    pub const fn delete() -> Self {
        Self::Delete { timestamp: None }
    }

    /// Creates a put of a value that expires after `ttl_ms` milliseconds.
    pub fn put_with_ttl(value: impl Into<Bytes>, ttl_ms: u64) -> Self {
        Step::put(value, Expiry::After(ttl_ms)).into()
    }

    /// Creates a put that applies only if the key has no value.
    pub fn put_if_absent(value: impl Into<Bytes>, expiry: Expiry) -> Self {
        Step::put_if(Condition::Absent, value, expiry).into()
    }

    /// Creates a put that applies only if the key has the value `expected`. The put keeps the
    /// deadline, and its result contains the value that it found.
    pub fn compare_and_set(expected: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        let put = Step::put_if(Condition::Equals(expected.into()), value, Expiry::Keep);
        put.returning_old().into()
    }

    /// Creates a delete that applies only if the key has the value `expected`.
    pub fn compare_and_delete(expected: impl Into<Bytes>) -> Self {
        Step::delete_if(Condition::Equals(expected.into())).into()
    }

    /// Returns the steps. A plain put or delete has none.
    pub fn steps(&self) -> &[Step] {
        match self {
            Self::Steps(steps) => steps,
            Self::Delete { .. } | Self::Put { .. } => &[],
        }
    }

    /// Returns the cheapest [`Mode`] in which the operation is correct. The mode decides whether
    /// the coordinator only reads the key (`Read`), only writes it (`Blind`), reads and then writes
    /// it (`AfterRead`), or does both in one linearizable step (`Atomic`). The first matching row
    /// applies.
    ///
    /// | Operation | Mode |
    /// |---|---|
    /// | a plain put or delete | `Blind` |
    /// | only reads | `Read` |
    /// | starts with an unconditional put that neither keeps the old deadline nor returns the old value | `Blind` |
    /// | only reads and deadline changes | `AfterRead` |
    /// | only [`Step::Exists`] and [`Step::delete`] | `AfterRead` |
    /// | any other | `Atomic` |
    ///
    /// In mode `AfterRead`, two concurrent deletes may both report that the key existed. Deletes
    /// with [`Condition::Present`] are atomic, so only one of them reports that the key existed.
    pub fn mode(&self) -> Mode {
        let Self::Steps(steps) = self else {
            return Mode::Blind;
        };
        let amends = |step: &Step| step.is_read() || matches!(step, Step::SetDeadline { .. });
        let deletes = |step: &Step| *step == Step::Exists || *step == Step::delete();
        if steps.iter().all(Step::is_read) {
            Mode::Read
        } else if steps.first().is_some_and(Step::is_blind) {
            Mode::Blind
        } else if steps.iter().all(amends) || steps.iter().all(deletes) {
            Mode::AfterRead
        } else {
            Mode::Atomic
        }
    }

    /// Returns the command that applies this operation to `key`.
    ///
    /// Steps become a [`Command::Execute`] in their [mode](Self::mode). A plain put or delete
    /// becomes a [`Command::Write`].
    pub fn into_command(self, key: impl Into<Bytes>) -> Command<Self> {
        let mode = self.mode();
        match self {
            Self::Steps(_) => Command::execute(key.into(), self, mode),
            Self::Delete { .. } | Self::Put { .. } => Command::write(key.into(), self),
        }
    }
}

impl From<Step> for RegisterWrite {
    fn from(step: Step) -> Self {
        Self::Steps(vec![step])
    }
}

impl FromIterator<Step> for RegisterWrite {
    fn from_iter<I: IntoIterator<Item = Step>>(steps: I) -> Self {
        Self::Steps(steps.into_iter().collect())
    }
}

impl From<LwwWrite> for RegisterWrite {
    fn from(LwwWrite { value, timestamp }: LwwWrite) -> Self {
        match value {
            Some(value) => Self::Put { value, timestamp },
            None => Self::Delete { timestamp },
        }
    }
}

/// Converts a plain put or delete. The error returns an operation with steps unchanged.
impl TryFrom<RegisterWrite> for LwwWrite {
    type Error = RegisterWrite;

    fn try_from(write: RegisterWrite) -> Result<Self, RegisterWrite> {
        let (value, timestamp) = match write {
            RegisterWrite::Delete { timestamp } => (None, timestamp),
            RegisterWrite::Put { value, timestamp } => (Some(value), timestamp),
            RegisterWrite::Steps(_) => return Err(write),
        };
        Ok(Self { value, timestamp })
    }
}
