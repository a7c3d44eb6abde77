//! The requests to a table, and their replies.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{FieldMap, IncrementError, InvalidReply, KeyRange, Page, Scan, Table};
use crate::api::{Command, Mode, Outcome};
use crate::policies::expiring::{Expiring, KeyStep, Ttl};
use crate::policies::replies;

/// A list of steps that the coordinator applies to the entries under one key of a [`Table`] (its
/// *partition key*), in order and as one atomic write. Each step sees the effects of the steps
/// before it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Operation {
    steps: Vec<Step>,
}

/// One step of an [`Operation`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Step {
    /// Sets the value of a sort key. Replies [`Reply::Count`] with the number of new entries.
    Put(Bytes, Bytes),
    /// Sets the value of a sort key that has none. Replies [`Reply::Count`] with the number of new
    /// entries. This is not a lock: concurrent steps at different coordinators can all succeed.
    PutIfAbsent(Bytes, Bytes),
    /// Adds to the decimal integer under a sort key. Replies [`Reply::Integer`].
    Increment(Bytes, i64),
    /// Removes an entry. Replies [`Reply::Count`] with the number of removed entries.
    Delete(Bytes),
    /// Removes the entries in a range. Replies [`Reply::Count`] with their number.
    DeleteRange(KeyRange),
    /// Changes the deadline of the partition key, or deletes all of its entries. Replies
    /// [`Reply::Changed`].
    Key(KeyStep),
    /// Reads the value of a sort key. Replies [`Reply::Value`].
    Get(Bytes),
    /// Reads the number of entries. Replies [`Reply::Count`].
    Count,
    /// Reads one page of a range. Replies [`Reply::Page`].
    Scan(Scan),
    /// Reads the deadline of the partition key. Replies [`Reply::Ttl`].
    Ttl,
}

/// The reply to one [`Step`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reply {
    /// A number of entries.
    Count(u64),
    /// The value after an increment, as the coordinator sees it.
    Integer(i64),
    /// Whether the step had an effect.
    Changed(bool),
    /// The value of a sort key, or `None` if there is no such entry.
    Value(Option<Bytes>),
    /// One page of a range.
    Page(Page),
    /// How long the partition key lives.
    Ttl(Ttl),
    /// The step failed and changed nothing. The other steps still apply.
    Failed(StepError),
}

/// Why one [`Step`] failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum StepError {
    /// The entry cannot be incremented.
    #[error(transparent)]
    Increment(#[from] IncrementError),
    /// The step writes, but the operation was sent in [`Mode::Read`].
    #[error("a step that writes was sent in mode `Read`; use the mode of `Operation::mode`")]
    ReadOnly,
    /// The replies to the operation's earlier steps have reached the size limit,
    /// [`Table::MAX_REPLY_BYTES`].
    #[error(
        "the reply has reached its limit of {} bytes; send this step in another operation",
        Table::MAX_REPLY_BYTES
    )]
    ReplyTooLarge,
}

impl Operation {
    /// Returns the steps in the order of their execution.
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// Returns the command that executes this operation on `key` in its [mode](Self::mode).
    pub fn into_command(self, key: impl Into<Bytes>) -> Command<Self> {
        let mode = self.mode();
        Command::execute(key.into(), self, mode)
    }

    /// Returns [`Mode::Read`] if no step writes, and [`Mode::AfterRead`] otherwise.
    pub fn mode(&self) -> Mode {
        if self.steps.iter().all(Step::is_read) {
            Mode::Read
        } else {
            Mode::AfterRead
        }
    }
}

impl From<Step> for Operation {
    fn from(step: Step) -> Self {
        Self { steps: vec![step] }
    }
}

impl FromIterator<Step> for Operation {
    fn from_iter<I: IntoIterator<Item = Step>>(steps: I) -> Self {
        let steps = steps.into_iter().collect();
        Self { steps }
    }
}

impl Step {
    pub(super) const fn is_read(&self) -> bool {
        matches!(self, Self::Get(_) | Self::Count | Self::Scan(_) | Self::Ttl)
    }

    /// Returns the bytes of the step's keys and values.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Put(key, value) | Self::PutIfAbsent(key, value) => key.len() + value.len(),
            Self::Increment(key, _) | Self::Delete(key) | Self::Get(key) => key.len(),
            Self::DeleteRange(range) => range.size(),
            Self::Scan(scan) => scan.size(),
            Self::Key(_) | Self::Count | Self::Ttl => 0,
        }
    }
}

impl Reply {
    /// Returns the reply to each step of the operation that produced `outcome`. The outcome of any
    /// other command has no replies.
    ///
    /// # Errors
    /// [`InvalidReply`] if the outcome does not come from this policy.
    pub fn from_outcome(outcome: &Outcome<Expiring<FieldMap>>) -> Result<Vec<Self>, InvalidReply> {
        let reply = outcome.reply();
        reply.map_or(Ok(Vec::new()), |reply| Self::decode(reply))
    }

    /// Decodes the reply to an [`Operation`] into one reply for each step.
    ///
    /// # Errors
    /// [`InvalidReply`] if `reply` does not come from a [`Table`].
    pub fn decode(reply: &[u8]) -> Result<Vec<Self>, InvalidReply> {
        replies::decode(reply)
    }
}
