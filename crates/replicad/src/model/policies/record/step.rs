//! The steps on a record, and their results.

use bytes::Bytes;
use replica::api::Mode;
use replica::policies::register::{DeadlineCondition, Expiry};
use serde::{Deserialize, Serialize};

use crate::model::store::Kinds;

/// One operation on a key's *record*: its counter, set or hash. In the documentation of each
/// variant, the name after the colon is the variant of [`RecordReply`] that the step returns.
///
/// A step for one kind of value fails with [`RecordError::WrongKind`] if the key holds another
/// kind. If concurrent writes have left several kinds, a counter hides a set, and both hide a hash.
/// An absent or expired key counts as an empty value of every kind.
///
/// The order of the variants is part of the wire format.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RecordStep {
    /// Reads the kinds, the counter and the deadline of any record: `Summary`.
    Describe,
    /// Deletes the record and its deadline: `Flag`, whether the record existed.
    Delete,
    /// Changes or removes the deadline: `Flag`, whether the record exists and the condition held.
    /// A deadline that has passed deletes the record.
    SetDeadline {
        /// The new deadline.
        expiry: Expiry,
        /// The condition on the previous deadline.
        condition: DeadlineCondition,
    },
    /// Reads the counter: `Counter`.
    ///
    /// Two `CounterGet` steps in a row also guard the next step: if that step writes, and the key
    /// holds a set or hash instead of a counter, it fails with [`RecordError::WrongKind`].
    CounterGet,
    /// Adds to the counter, which starts at zero: `Integer`, the new value.
    CounterAdd(i64),
    /// Adds members to the set: `Count`, the number of new members.
    SetAdd(Vec<Bytes>),
    /// Removes members from the set: `Count`, the number of removed members.
    SetRemove(Vec<Bytes>),
    /// Looks up members of the set: `Flags`.
    SetContains(Vec<Bytes>),
    /// Reads all members of the set in ascending order: `Items`.
    SetMembers,
    /// Counts the members of the set: `Count`.
    SetLen,
    /// Reads members in ascending order: `Page`, with one item for each member.
    SetScan(ScanRange),
    /// Writes fields of the hash: `Count`, the number of new fields.
    HashSet(Vec<(Bytes, Bytes)>),
    /// Writes a field that does not exist: `Flag`, whether the step wrote it.
    HashSetIfAbsent {
        /// The field.
        field: Bytes,
        /// The value.
        value: Bytes,
    },
    /// Reads fields of the hash: `Values`.
    HashGet(Vec<Bytes>),
    /// Removes fields from the hash: `Count`, the number of removed fields.
    HashDelete(Vec<Bytes>),
    /// Looks up a field of the hash: `Flag`.
    HashExists(Bytes),
    /// Adds to a field that holds an integer or does not exist: `Integer`, the new value.
    HashAdd {
        /// The field.
        field: Bytes,
        /// The amount, which may be negative.
        by: i64,
    },
    /// Reads the hash in the order of its fields: `Items`, with each field before its value.
    HashEntries,
    /// Reads the fields of the hash in ascending order: `Items`.
    HashFields,
    /// Reads the values of the hash in the order of their fields: `Items`.
    HashValues,
    /// Counts the fields of the hash: `Count`.
    HashLen,
    /// Reads fields in ascending order: `Page`, with each field before its value.
    HashScan(ScanRange),
    /// Reads the counter like [`CounterGet`](Self::CounterGet), and makes the next step fail if it
    /// would change a set or a hash.
    IfCounter,
}

/// The part of a set or hash that one page of a scan covers.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScanRange {
    /// The member or field after which the page starts, or `None` for the first page.
    pub after: Option<Bytes>,
    /// The most members or fields on the page. Zero counts as one. The page ends earlier at the
    /// request's byte limit.
    pub count: usize,
}

/// The result of a [`RecordStep`].
pub type RecordResult = Result<RecordReply, RecordError>;

/// The reply of a [`RecordStep`] that succeeded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RecordReply {
    /// A description of the record.
    Summary(RecordSummary),
    /// Whether something exists or was done.
    Flag(bool),
    /// Whether each of the given members exists.
    Flags(Vec<bool>),
    /// A number of members or fields.
    Count(usize),
    /// The value after an increment.
    Integer(i64),
    /// The value of the counter, or `None` if the key is absent.
    Counter(Option<i64>),
    /// The value of each of the given fields.
    Values(Vec<Option<Bytes>>),
    /// Members, fields or values.
    Items(Vec<Bytes>),
    /// One page of a scan.
    Page {
        /// The members, or the fields and their values.
        items: Vec<Bytes>,
        /// The member or field after which the next page starts, or `None` on the last page.
        next: Option<Bytes>,
    },
}

/// What a record holds, without its members and fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordSummary {
    /// Which of a counter, a set and a hash the key holds. No flag is set if the key is absent.
    pub kinds: Kinds,
    /// The value of the counter, if there is one.
    pub counter: Option<i64>,
    /// The deadline in milliseconds since the Unix epoch, if there is one.
    pub deadline_ms: Option<u64>,
    /// The milliseconds that remained until the key's deadline when the coordinator read the key,
    /// by the coordinator's clock. `None` if the key has no deadline.
    pub ttl_ms: Option<u64>,
}

/// The reason why a [`RecordStep`] failed. The step changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// The step is for another kind of value than the key holds. The field lists all kinds that the
    /// key holds. Only the first counts, in the order counter, set, hash.
    #[error("the key holds another kind of value")]
    WrongKind(Kinds),
    /// The result of an increment does not fit in 64 bits.
    #[error("increment or decrement would overflow")]
    Overflow,
    /// The field to increment does not hold a 64-bit integer.
    #[error("hash value is not an integer")]
    NotAnInteger,
    /// The results would exceed the request's byte limit.
    #[error(
        "the reply is over the limit of {limit} bytes; read fewer items, or use SSCAN or HSCAN"
    )]
    ReplyTooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// A request in [`Mode::Read`] has a step that writes. Only a faulty peer sends such a request.
    #[error("a read-only request contains a write")]
    ReadOnly,
}

impl RecordStep {
    /// Returns whether this step only reads the key ([`Mode::Read`]), writes it without reading it
    /// first ([`Mode::Blind`]), or reads it and then writes it ([`Mode::AfterRead`]).
    ///
    /// An increment of a hash field first reads the key from other replicas. Otherwise it could add
    /// to a value that an acknowledged write has replaced, and would be lost with that value.
    pub const fn mode(&self) -> Mode {
        match self {
            Self::CounterAdd(_) | Self::SetAdd(_) => Mode::Blind,
            Self::Delete
            | Self::SetDeadline { .. }
            | Self::SetRemove(_)
            | Self::HashSet(_)
            | Self::HashSetIfAbsent { .. }
            | Self::HashDelete(_)
            | Self::HashAdd { .. } => Mode::AfterRead,
            _ => Mode::Read,
        }
    }

    /// Returns the [`mode`](Self::mode) that all of `steps` share, or [`Mode::Read`] for an empty
    /// list. If their modes differ, returns [`Mode::AfterRead`]: the coordinator reads the key
    /// before it executes the steps.
    pub fn mode_of(steps: &[Self]) -> Mode {
        let modes = steps.iter().map(Self::mode);
        let common = modes.reduce(|a, b| if a == b { a } else { Mode::AfterRead });
        common.unwrap_or(Mode::Read)
    }

    /// Checks that this step can run on a record that holds `kinds`.
    pub(super) const fn check_kind(&self, kinds: Kinds) -> Result<(), RecordError> {
        let has_own_kind = match self {
            Self::Describe | Self::Delete | Self::SetDeadline { .. } => true,
            Self::CounterGet | Self::CounterAdd(_) | Self::IfCounter => kinds.counter,
            Self::SetAdd(_)
            | Self::SetRemove(_)
            | Self::SetContains(_)
            | Self::SetMembers
            | Self::SetLen
            | Self::SetScan(_) => kinds.set && !kinds.counter,
            _ => kinds.hash && !kinds.counter && !kinds.set,
        };
        if has_own_kind || kinds.is_empty() {
            Ok(())
        } else {
            Err(RecordError::WrongKind(kinds))
        }
    }

    /// Returns the bytes of the members, fields and values in this step.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::SetAdd(items)
            | Self::SetRemove(items)
            | Self::SetContains(items)
            | Self::HashGet(items)
            | Self::HashDelete(items) => items.iter().map(Bytes::len).sum(),
            Self::HashSet(pairs) => pairs.iter().map(|(a, b)| a.len() + b.len()).sum(),
            Self::HashSetIfAbsent { field, value } => field.len() + value.len(),
            Self::HashExists(field) | Self::HashAdd { field, .. } => field.len(),
            Self::SetScan(range) | Self::HashScan(range) => {
                range.after.as_ref().map_or(0, Bytes::len)
            }
            _ => 0,
        }
    }

    /// Returns whether this step can add data to the record.
    pub(crate) fn adds_data(&self) -> bool {
        let removes = matches!(
            self,
            Self::Delete | Self::SetDeadline { .. } | Self::SetRemove(_) | Self::HashDelete(_)
        );
        !removes && self.mode() != Mode::Read
    }
}

impl ScanRange {
    /// Creates the range of up to `count` members or fields that follow `after`.
    pub const fn new(after: Option<Bytes>, count: usize) -> Self {
        Self { after, count }
    }
}
