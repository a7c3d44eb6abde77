//! The state of a register, its order and its encoding.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell, Dot, DotStore, Knows};
use crdt::encoding::InvalidBytes;
use crdt::store::{LwwCell, LwwEntry};
use crdt::{Edit, ReplicaId, Timestamp};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cmp::Reverse;
use std::fmt;
use std::num::NonZeroU64;

/// The state of one key under the [`Register`](super::Register) policy: nothing, a tombstone, or a
/// value with an optional deadline.
///
/// **Order and join.** Entries are totally ordered, and a join keeps the greater one. The first
/// rule that distinguishes two entries decides:
///
/// 1. The higher timestamp wins.
/// 2. A value wins over a tombstone, and the smaller value wins over the larger. The tombstone of a
///    delete wins over that of an expired value.
/// 3. The higher [revision](Self::revision) wins.
/// 4. The later deadline wins. No deadline is the latest.
/// 5. The smaller dot wins.
///
/// The tombstone of an expired value has the value's timestamp plus one. It wins over every
/// revision of that value, and loses to every put or delete with a higher timestamp than the value.
///
/// **Encoding.** An entry is *plain* if it has no deadline and results from neither a deadline
/// change nor expiry. Plain entries have the order and the postcard encoding of an
/// [`LwwCell<Bytes>`](LwwCell). `LwwCell` cannot decode the other entries.
///
/// **Cost.** The cell has the size of an `LwwCell<Bytes>`. An entry that is not plain needs one
/// more allocation, of 40 bytes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RegisterCell {
    /// [`Entry::NONE`] if the cell is empty. An `Option` would add 8 bytes to every key.
    entry: Entry,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Entry {
    write: LwwEntry<Bytes>,
    extra: Option<Box<Extra>>,
}

/// The part of an entry that an [`LwwEntry`] cannot express. `origin` is the dot of the put.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Extra {
    /// A value that was put with a deadline.
    Deadline { deadline_ms: u64 },
    /// A value whose deadline was changed.
    Amended {
        origin: Dot,
        revision: NonZeroU64,
        deadline_ms: Option<u64>,
    },
    /// The tombstone of an expired value. Garbage collection goes by `created`.
    Expired { origin: Dot, created: Timestamp },
}

impl RegisterCell {
    fn new(live: Option<Entry>) -> Self {
        let entry = live.filter(Entry::is_event).unwrap_or(Entry::NONE);
        Self { entry }
    }

    fn live(&self) -> Option<&Entry> {
        self.entry.is_event().then_some(&self.entry)
    }

    /// Returns the stored value, even if it is past its deadline. The cell in the outcome of a read
    /// never holds an expired value.
    pub fn value(&self) -> Option<&Bytes> {
        self.live()?.write.value.as_ref()
    }

    /// Returns the timestamp that orders the value or tombstone, or `None` if the cell is empty.
    pub fn timestamp(&self) -> Option<Timestamp> {
        self.live().map(|entry| entry.write.timestamp)
    }

    /// Returns the dot of the event that wrote the entry, or `None` if the cell is empty.
    pub fn dot(&self) -> Option<Dot> {
        self.live().map(|entry| entry.write.dot)
    }

    /// Returns the time from which the value is expired, in milliseconds since the Unix epoch.
    pub fn deadline_ms(&self) -> Option<u64> {
        self.live()?.deadline_ms()
    }

    /// Returns the number of successive deadline changes since the value was put.
    pub fn revision(&self) -> u64 {
        self.live().map_or(0, Entry::revision)
    }

    /// Returns whether the cell has a value whose deadline is at or before `unix_ms`.
    pub fn is_expired(&self, unix_ms: u64) -> bool {
        self.deadline_ms().is_some_and(|at| at <= unix_ms)
    }

    /// Returns whether an [`LwwCell`] can express this cell.
    pub fn is_plain(&self) -> bool {
        self.live().is_none_or(|entry| entry.extra.is_none())
    }

    /// Returns the equivalent [`LwwCell`], or `None` if the cell is not [plain](Self::is_plain).
    pub fn to_plain(&self) -> Option<LwwCell<Bytes>> {
        self.is_plain().then(|| self.clone().into())
    }

    /// Returns the dot of the put or delete from which the entry derives.
    pub(super) fn origin(&self) -> Option<Dot> {
        self.live().map(Entry::origin)
    }

    pub(super) fn map_value(mut self, map: impl FnOnce(Bytes) -> Bytes) -> Self {
        self.entry.write.value = self.entry.write.value.take().map(map);
        self
    }
}

impl Default for RegisterCell {
    fn default() -> Self {
        Self::new(None)
    }
}

impl fmt::Debug for RegisterCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegisterCell")
            .field("live", &self.live())
            .finish()
    }
}

/// An invalid cell, whose dot has the counter 0, becomes the empty cell.
impl From<LwwCell<Bytes>> for RegisterCell {
    fn from(cell: LwwCell<Bytes>) -> Self {
        Self::new(cell.live().map(|write| Entry::new(write.clone(), None)))
    }
}

/// Keeps the dot, the timestamp and the value, and drops the deadline and the revision.
impl From<RegisterCell> for LwwCell<Bytes> {
    fn from(cell: RegisterCell) -> Self {
        if cell.is_bottom() {
            return Self::default();
        }
        let write = cell.entry.write;
        Self::entry(write.dot, write.timestamp, write.value)
    }
}

impl DotStore for RegisterCell {
    const FORGETS_LOSERS: bool = true;

    fn is_bottom(&self) -> bool {
        self.live().is_none()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.dot().into_iter()
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let is_shared = self.dot() == other.dot();
        let kept = self
            .live()
            .filter(|e| is_shared || !theirs.knows(e.write.dot));
        let new = other
            .live()
            .filter(|e| is_shared || !mine.knows(e.write.dot));
        let is_changed = match kept {
            Some(kept) => new.is_some_and(|new| new.wins_over(kept)),
            None => self.live().is_some() || new.is_some(),
        };
        if is_changed {
            *self = Self::new(new.cloned());
        }
        is_changed
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let live = self.live().filter(|e| !known.knows(e.write.dot));
        Self::new(live.cloned())
    }

    fn losers_in(&self, other: &Self) -> CausalContext {
        let both = self.live().zip(other.live());
        let loses = both.is_some_and(|(a, b)| a.write.dot != b.write.dot && a.wins_over(b));
        other.dots().filter(|_| loses).collect()
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.dot()
            .filter(|dot| other.dot() == Some(*dot) && self != other)
    }

    fn mark_count(&self) -> usize {
        usize::from(self.tombstone().is_some())
    }

    fn heap_bytes(&self) -> usize {
        usize::from(!self.is_plain()) * size_of::<Extra>()
    }
}

impl Cell for RegisterCell {
    const PROVES_ITSELF: bool = true;

    fn is_visible(&self) -> bool {
        self.value().is_some()
    }

    /// Returns the time at which the tombstone was created. After expiry, that can be later than
    /// its [timestamp](Self::timestamp).
    fn tombstone(&self) -> Option<Timestamp> {
        let entry = self.live().filter(|e| e.write.value.is_none())?;
        Some(entry.expired_at().unwrap_or(entry.write.timestamp))
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.live().map_or(Ok(()), Entry::validate)
    }
}

/// The encoding. In postcard, the first two variants equal `None` and `Some` of an [`LwwCell`].
#[derive(Serialize, Deserialize)]
#[serde(rename = "RegisterCell")]
enum Encoded<W> {
    Empty,
    Plain(W),
    Extended(W, Extra),
}

impl Serialize for RegisterCell {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let encoded = match self.live() {
            None => Encoded::Empty,
            Some(entry) => match entry.extra() {
                None => Encoded::Plain(&entry.write),
                Some(extra) => Encoded::Extended(&entry.write, extra),
            },
        };
        encoded.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for RegisterCell {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let live = match Encoded::deserialize(deserializer)? {
            Encoded::Empty => None,
            Encoded::Plain(write) => Some(Entry::new(write, None)),
            Encoded::Extended(write, extra) => Some(Entry::new(write, Some(extra))),
        };
        let validated = live.iter().try_for_each(Entry::validate);
        validated.map_err(serde::de::Error::custom)?;
        Ok(Self::new(live))
    }
}

impl Entry {
    /// The entry of an empty cell. No event has the counter 0.
    const NONE: Self = Self {
        write: LwwEntry {
            dot: Dot::new(ReplicaId(0), 0),
            timestamp: Timestamp(0),
            value: None,
        },
        extra: None,
    };

    fn new(write: LwwEntry<Bytes>, extra: Option<Extra>) -> Self {
        let extra = extra.map(Box::new);
        Self { write, extra }
    }

    const fn is_event(&self) -> bool {
        self.write.dot.counter != 0
    }

    fn extra(&self) -> Option<Extra> {
        self.extra.as_deref().copied()
    }

    fn deadline_ms(&self) -> Option<u64> {
        match self.extra()? {
            Extra::Deadline { deadline_ms } => Some(deadline_ms),
            Extra::Amended { deadline_ms, .. } => deadline_ms,
            Extra::Expired { .. } => None,
        }
    }

    fn revision(&self) -> u64 {
        match self.extra() {
            Some(Extra::Amended { revision, .. }) => revision.get(),
            _ => 0,
        }
    }

    fn origin(&self) -> Dot {
        match self.extra() {
            Some(Extra::Amended { origin, .. } | Extra::Expired { origin, .. }) => origin,
            _ => self.write.dot,
        }
    }

    fn expired_at(&self) -> Option<Timestamp> {
        match self.extra()? {
            Extra::Expired { created, .. } => Some(created),
            _ => None,
        }
    }

    fn wins_over(&self, other: &Self) -> bool {
        self.rank() > other.rank()
    }

    fn rank(&self) -> impl Ord + '_ {
        let write = &self.write;
        let deadline_ms = self.deadline_ms();
        let is_expired = self.expired_at().is_some();
        // The timestamp of the tombstone saturates, but the tombstone must still win.
        let is_final = is_expired && write.timestamp == Timestamp(u64::MAX);
        (
            (write.timestamp, is_final),
            write.value.as_ref().map(Reverse),
            !is_expired,
            self.revision(),
            (deadline_ms.is_none(), deadline_ms),
            Reverse(write.dot),
        )
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        if self.write.dot.counter == 0 || self.origin().counter == 0 {
            return Err(InvalidBytes::ZeroCounter);
        }
        match (self.extra(), &self.write.value) {
            (Some(Extra::Expired { .. }), Some(_)) => {
                Err(InvalidBytes::Obsolete("the value of an expired register"))
            }
            (Some(Extra::Expired { created, .. }), None) if created < self.write.timestamp => Err(
                InvalidBytes::Obsolete("the creation time of a tombstone, before its timestamp"),
            ),
            (Some(Extra::Deadline { .. } | Extra::Amended { .. }), None) => Err(
                InvalidBytes::Empty("the value of a register with a deadline or a revision"),
            ),
            _ => Ok(()),
        }
    }
}

/// The effect of one execution on a cell.
#[derive(Debug)]
pub(super) enum Change {
    /// Writes a value with an optional deadline.
    Put(Bytes, Option<u64>),
    Delete,
    /// Changes only the deadline of the cell's value.
    Amend(Option<u64>),
    /// Removes the cell's value, but no newer one.
    Expire,
}

impl Change {
    /// Applies the change. Returns `false` and changes nothing if the stored entry wins.
    ///
    /// If `is_in_order`, the change replaces an entry of the same edit and the same timestamp.
    /// No other replica has seen that entry, so the new one takes its dot and need not win over it.
    pub(super) fn apply(
        self,
        edit: &mut Edit<'_, RegisterCell>,
        timestamp: Timestamp,
        is_in_order: bool,
    ) -> bool {
        let (cell, delta, events) = edit.parts();
        let reused = delta.dot().filter(|_| is_in_order);
        let dot = reused.unwrap_or_else(|| events.next_dot());
        let Some(new) = self.into_entry(cell.live(), dot, timestamp) else {
            return false;
        };
        if let Some(held) = cell.live() {
            let follows = reused.is_some() && new.write.timestamp == held.write.timestamp;
            if !follows && held.wins_over(&new) {
                return false;
            }
            if reused.is_none() {
                events.supersede(held.write.dot);
            }
        }
        if reused.is_none() {
            events.mint();
        }
        cell.entry = new;
        delta.clone_from(cell);
        true
    }

    /// Returns the entry that replaces `held`, or `None` if the change needs an entry and has none.
    fn into_entry(self, held: Option<&Entry>, dot: Dot, now: Timestamp) -> Option<Entry> {
        let with_deadline = |at: Option<u64>| at.map(|deadline_ms| Extra::Deadline { deadline_ms });
        let (timestamp, value, extra) = match self {
            Self::Put(value, deadline_ms) => (now, Some(value), with_deadline(deadline_ms)),
            Self::Delete => (now, None, None),
            // The put is part of this event, so there is no published entry to amend.
            Self::Amend(deadline_ms) if held?.origin() == dot => {
                let put = &held?.write;
                (put.timestamp, put.value.clone(), with_deadline(deadline_ms))
            }
            Self::Expire if held?.origin() == dot => (held?.write.timestamp, None, None),
            Self::Amend(deadline_ms) => {
                let held = held?;
                let is_new_event = held.write.dot != dot;
                let revision = held.revision().saturating_add(u64::from(is_new_event));
                let extra = Extra::Amended {
                    origin: held.origin(),
                    revision: NonZeroU64::new(revision)?,
                    deadline_ms,
                };
                (held.write.timestamp, held.write.value.clone(), Some(extra))
            }
            Self::Expire => {
                let timestamp = Timestamp(held?.write.timestamp.0.saturating_add(1));
                let origin = held?.origin();
                let created = timestamp.max(now);
                (timestamp, None, Some(Extra::Expired { origin, created }))
            }
        };
        let write = LwwEntry {
            dot,
            timestamp,
            value,
        };
        Some(Entry::new(write, extra))
    }
}
