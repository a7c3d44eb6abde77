//! How a store resolves conflicts.

use bytes::Bytes;
use crdt::causal::{Cell, Dot, DotStore};
use crdt::store::LwwCell;
use crdt::{Edit, MvCell, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use std::hash::Hash;

use super::panics::caught;
use crate::api::Execution;

/// The CRDT state stored under each key of a last-writer-wins store.
pub type StoredCell = LwwCell<Bytes>;

/// A conflict resolution policy: defines the state stored under each key and the writes that
/// clients can apply to it.
///
/// For every policy, the protocol assigns dots to writes, counts acknowledgements and runs
/// anti-entropy. To define your own policy, choose a causal type of the `crdt` crate as the per-key
/// state (the *cell*) and implement how a write changes it.
///
/// [`Lww`] is an example of a policy that orders writes by timestamp. [`MultiValue`] is an example
/// of one that keeps concurrent writes.
///
/// A panic while a write or a query executes fails that request with
/// [`RequestError::Panicked`](crate::api::RequestError::Panicked). The cell's join and the methods
/// that only inspect a cell, such as [`weight`](Self::weight) and [`time_of`](Self::time_of), must
/// not panic, because replication depends on them.
#[doc(alias = "conflict resolution")]
#[expect(unused_variables, reason = "the default methods name their arguments")]
pub trait Policy: Debug + Send + Sync + 'static {
    /// The CRDT state stored under one key.
    type Cell: Cell + Clone + Eq + Hash + Debug + Serialize + DeserializeOwned + Send + Sync;

    /// A write operation that a client can apply to a key.
    type Write: Clone + Debug + Eq + Hash + Serialize + DeserializeOwned + Send + Sync;

    /// Whether this is a last-writer-wins policy, which orders writes by timestamp.
    ///
    /// If `true`, a new write can lose to an older one because the coordinator's clock is behind.
    /// The coordinator then reissues the write with a higher timestamp. If `false`, concurrent
    /// writes are all kept.
    #[doc(alias = "last writer wins")]
    const BY_TIME: bool;

    /// Whether a cell can expire at a [deadline](Self::deadline), or keep metadata after its
    /// deletion (its [remains](Self::has_remains)).
    ///
    /// A last-writer-wins policy that sets this constant may *amend* an entry, for example to
    /// change its deadline. To amend is to replace the entry with one that has the same
    /// [timestamp](Self::time_of). An operation in [`Mode::AfterRead`](crate::api::Mode::AfterRead)
    /// may do so, and so may [`expire`](Self::expire). Because an entry can change without a new
    /// timestamp, replicas keep a tombstone until all of them have seen it.
    const EXPIRES: bool = false;

    /// Whether the policy supports [`Mode::Atomic`](crate::api::Mode::Atomic).
    ///
    /// The policy must be last-writer-wins, and implement [`rewrite`](Self::rewrite). The
    /// coordinator may [`execute`](Self::execute) several writes in one [`Edit`] with one
    /// timestamp. Each of these writes must replace the entry that the previous write stored,
    /// although their timestamps are equal.
    const OFFERS_ATOMIC: bool = false;

    /// Whether the policy never panics, and [`execute`](Self::execute) returns `false` only if it
    /// has not modified the cell.
    ///
    /// If this is `false`, a replica catches panics. It undoes a write that panics, or that
    /// modifies the cell and returns `false`. Undoing needs a second copy of each value of 1 KiB or
    /// more that the replica writes.
    const IS_TRUSTED: bool = false;

    /// Whether `max_value_bytes` limits the size of a write. A write that carries a whole merged
    /// value can be larger, so its client checks that limit.
    #[doc(hidden)]
    const LIMITS_WRITE_SIZE: bool = true;

    /// Applies `write` to a key's cell. Returns `false` if the write has no effect because the
    /// stored state wins.
    ///
    /// A write replaces only state that its client has seen. The [`Edit`] tracks that causal
    /// context.
    fn apply(edit: &mut Edit<'_, Self::Cell>, write: &Self::Write, timestamp: Timestamp) -> bool;

    /// Applies `write` like [`apply`](Self::apply), with access to the time and the reply.
    ///
    /// The protocol applies every write through this method. The default implementation calls
    /// `apply` and leaves the reply empty. If the method returns `false`, its modifications are
    /// discarded.
    fn execute(
        edit: &mut Edit<'_, Self::Cell>,
        write: &Self::Write,
        execution: &mut Execution,
    ) -> bool {
        Self::apply(edit, write, execution.timestamp)
    }

    /// Returns the reply to an operation in [`Mode::Read`](crate::api::Mode::Read) at the time
    /// `unix_ms`. The default implementation returns an empty reply.
    fn query(cell: &Self::Cell, query: &Self::Write, unix_ms: u64) -> Bytes {
        Bytes::new()
    }

    /// Writes the contents of the cell again, as a new event with a higher `timestamp`. An empty
    /// cell becomes a tombstone.
    ///
    /// Only policies that [offer atomic operations](Self::OFFERS_ATOMIC) implement this method.
    fn rewrite(edit: &mut Edit<'_, Self::Cell>, timestamp: Timestamp) {}

    /// Returns the time, in milliseconds since the Unix epoch, from which the cell is expired.
    ///
    /// From that time on, reads return [`as_of`](Self::as_of), and a replica calls
    /// [`expire`](Self::expire) soon after. The method must take constant time.
    #[doc(alias = "ttl")]
    fn deadline(cell: &Self::Cell) -> Option<u64> {
        None
    }

    /// Returns what a read finds in a cell whose [deadline](Self::deadline) is at or before
    /// `unix_ms`. The default implementation returns an empty cell.
    fn as_of(cell: &Self::Cell, unix_ms: u64) -> Self::Cell {
        Self::Cell::default()
    }

    /// Removes the expired contents of a cell whose [deadline](Self::deadline) is at or before
    /// `execution.unix_ms`. Afterwards the cell must have no such deadline.
    ///
    /// One replica calls this method once it has every write that a quorum acknowledged before the
    /// deadline. The change replicates like a write. It must not remove a later write.
    fn expire(edit: &mut Edit<'_, Self::Cell>, execution: &Execution) {}

    /// Returns whether the cell has *remains*: it has no value, but still holds events. These
    /// events are needed only until all concurrent writes have arrived. The totals of a deleted
    /// counter are an example.
    ///
    /// The method must take constant time for a cell that has a value.
    fn has_remains(cell: &Self::Cell) -> bool {
        false
    }

    /// Removes the [remains](Self::has_remains) of a deleted key.
    ///
    /// A replica calls this method once every replica has seen the cell's events, and this replica
    /// has every write whose coordinator had not seen those events. The change replicates like a
    /// write, so it may be concurrent with writes that have seen the remains.
    fn forget(edit: &mut Edit<'_, Self::Cell>) {}

    /// Returns the timestamp that the client supplied with `write`, if any. The default
    /// implementation returns `None`.
    fn timestamp_of(write: &Self::Write) -> Option<Timestamp> {
        None
    }

    /// Returns a write that reproduces the contents and timestamp of `cell` when it is applied to
    /// an empty key.
    ///
    /// A replica uses this method in hinted handoff, to apply a write that another node has kept
    /// for it. With the default, which returns `None`, only replicas count for a write at
    /// [`Level::Sloppy`](crate::api::Level::Sloppy).
    fn write_of(cell: &Self::Cell) -> Option<Self::Write> {
        None
    }

    /// Returns whether `write` only removes data or changes a deadline. A driver whose disk is
    /// nearly full can still accept such writes, and `max_cell_bytes` never refuses them. The
    /// default returns `false`.
    fn is_removal(write: &Self::Write) -> bool {
        false
    }

    /// Returns whether `cell` is the state of a deleted key. By default, that is a cell without a
    /// visible value.
    fn is_deleted(cell: &Self::Cell) -> bool {
        !cell.is_visible()
    }

    /// Returns the timestamp that a new write to this cell must exceed, or `None` if there is no
    /// such bound.
    fn time_of(cell: &Self::Cell) -> Option<Timestamp>;

    /// Determines whether the write identified by `dot` took effect on a replica. `cell` is the
    /// replica's state for the key after it has merged the write.
    fn verdict(cell: Option<&Self::Cell>, dot: Dot) -> Verdict;

    /// Returns the approximate size of `cell` in a message, in bytes.
    fn weight(cell: &Self::Cell) -> usize;

    /// Returns the size of `write` in bytes, which is checked against
    /// [`Config::max_value_bytes`](crate::api::Config::max_value_bytes).
    fn size(write: &Self::Write) -> usize;

    /// Replaces each value in `cell` with the result of `map`, visiting the values in the order in
    /// which they are encoded.
    ///
    /// Transports use this to send large values without copying them (see
    /// [`visit_values`](crate::protocol::visit_values)). A value that is not passed to `map` is
    /// copied. The default implementation passes no values to `map`.
    #[must_use]
    fn map_values(cell: Self::Cell, map: &mut dyn FnMut(Bytes) -> Bytes) -> Self::Cell {
        cell
    }

    /// Replaces each value in `write` with the result of `map`, as [`map_values`](Self::map_values)
    /// does for a cell.
    #[must_use]
    fn map_written(write: Self::Write, map: &mut dyn FnMut(Bytes) -> Bytes) -> Self::Write {
        write
    }
}

/// Whether a write took effect on a replica that has merged it. Returned by [`Policy::verdict`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The write took effect. The dot identifies the live write: either the write itself, or a
    /// later write that was issued with knowledge of it.
    Holds(Dot),
    /// Another write won. Contains the winner's timestamp if the replica still knows it.
    Lost(Option<Timestamp>),
}

/// The last-writer-wins policy: the write with the highest timestamp wins.
///
/// A delete is a write that stores a tombstone. On equal timestamps, a value wins over a tombstone,
/// and a smaller value wins over a larger one.
#[doc(alias = "last writer wins", alias = "last write wins")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lww;

/// A put or delete under the last-writer-wins policy, [`Lww`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, serde::Deserialize)]
pub struct LwwWrite {
    /// The value to write, or `None` to delete the key.
    pub value: Option<Bytes>,
    /// The caller-supplied timestamp. Required if the store uses
    /// [`ClockKind::Caller`](crate::api::ClockKind), and must be `None` otherwise.
    pub timestamp: Option<Timestamp>,
}

impl Policy for Lww {
    type Cell = LwwCell<Bytes>;
    type Write = LwwWrite;
    const BY_TIME: bool = true;
    const IS_TRUSTED: bool = true;

    fn apply(edit: &mut Edit<'_, Self::Cell>, write: &LwwWrite, timestamp: Timestamp) -> bool {
        edit.write(timestamp, write.value.clone())
    }

    fn timestamp_of(write: &LwwWrite) -> Option<Timestamp> {
        write.timestamp
    }

    fn write_of(cell: &Self::Cell) -> Option<LwwWrite> {
        cell.live().map(|live| LwwWrite {
            value: live.value.clone(),
            timestamp: Some(live.timestamp),
        })
    }

    fn is_removal(write: &LwwWrite) -> bool {
        write.value.is_none()
    }

    fn time_of(cell: &Self::Cell) -> Option<Timestamp> {
        cell.timestamp()
    }

    fn verdict(cell: Option<&Self::Cell>, dot: Dot) -> Verdict {
        match cell.and_then(LwwCell::live) {
            Some(live) if live.dot.replica == dot.replica && live.dot.counter >= dot.counter => {
                Verdict::Holds(live.dot)
            }
            live => Verdict::Lost(live.map(|entry| entry.timestamp)),
        }
    }

    fn weight(cell: &Self::Cell) -> usize {
        cell.value().map_or(0, Bytes::len) + 16
    }

    fn size(write: &LwwWrite) -> usize {
        write.value.as_ref().map_or(0, Bytes::len)
    }

    fn map_values(cell: Self::Cell, map: &mut dyn FnMut(Bytes) -> Bytes) -> Self::Cell {
        match cell.live() {
            Some(live) => LwwCell::entry(live.dot, live.timestamp, live.value.clone().map(map)),
            None => cell,
        }
    }

    fn map_written(write: LwwWrite, map: &mut dyn FnMut(Bytes) -> Bytes) -> LwwWrite {
        LwwWrite {
            value: write.value.map(map),
            ..write
        }
    }
}

/// The multi-value policy: a key keeps all concurrently written values (siblings) until a write
/// that has seen them replaces them.
#[doc(alias = "siblings", alias = "multi-value register")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MultiValue;

impl MultiValue {
    /// The overhead in bytes that [`Policy::weight`] counts for each sibling, in addition to the
    /// size of its value.
    pub const SIBLING_BYTES: usize = 16;
}

/// A put or delete under the [`MultiValue`] policy.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, serde::Deserialize)]
pub enum SiblingWrite {
    /// Writes a value, replacing the siblings that the client has read.
    Put(Bytes),
    /// Removes the siblings that the client has read.
    Delete,
}

impl Policy for MultiValue {
    type Cell = MvCell<Bytes>;
    type Write = SiblingWrite;
    const BY_TIME: bool = false;
    const IS_TRUSTED: bool = true;

    fn apply(edit: &mut Edit<'_, Self::Cell>, write: &SiblingWrite, _: Timestamp) -> bool {
        match write {
            SiblingWrite::Put(value) => edit.set(value.clone()),
            SiblingWrite::Delete => edit.unset(),
        }
        true
    }

    fn is_removal(write: &SiblingWrite) -> bool {
        matches!(write, SiblingWrite::Delete)
    }

    fn time_of(_: &Self::Cell) -> Option<Timestamp> {
        None
    }

    fn verdict(_: Option<&Self::Cell>, dot: Dot) -> Verdict {
        Verdict::Holds(dot)
    }

    fn weight(cell: &Self::Cell) -> usize {
        cell.values()
            .map(|value| value.len() + Self::SIBLING_BYTES)
            .sum()
    }

    fn size(write: &SiblingWrite) -> usize {
        match write {
            SiblingWrite::Put(value) => value.len(),
            SiblingWrite::Delete => 0,
        }
    }

    fn map_values(cell: Self::Cell, map: &mut dyn FnMut(Bytes) -> Bytes) -> Self::Cell {
        let siblings = cell.siblings();
        siblings
            .map(|(dot, value)| (dot, map(value.clone())))
            .collect()
    }

    fn map_written(write: SiblingWrite, map: &mut dyn FnMut(Bytes) -> Bytes) -> SiblingWrite {
        match write {
            SiblingWrite::Put(value) => SiblingWrite::Put(map(value)),
            SiblingWrite::Delete => SiblingWrite::Delete,
        }
    }
}

/// A policy that stores a causal CRDT from the `crdt` crate under each key, such as a counter,
/// flag, set or nested map.
///
/// Define an enum of the operations that clients may perform and implement [`CausalWrite`] for it.
/// Then use `CausalValue<YourWrite>` as the cluster's policy.
#[derive(Debug)]
pub struct CausalValue<W>(std::marker::PhantomData<fn() -> W>);

/// An application-defined operation on a CRDT that is stored under the [`CausalValue`] policy.
///
/// A panic in `apply` or `size` fails the request. If one of the other methods panics, the replica
/// uses that method's default.
pub trait CausalWrite:
    Clone + Debug + Eq + Hash + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// The CRDT type stored under each key.
    type Store: Cell + Clone + Eq + Hash + Debug + Serialize + DeserializeOwned + Send + Sync;

    /// See [`Policy::LIMITS_WRITE_SIZE`].
    #[doc(hidden)]
    const LIMITS_WRITE_SIZE: bool = true;

    /// Applies this operation to a key's CRDT. Returns `false` if the operation has no effect.
    ///
    /// If the method returns `false` or panics, its modifications are discarded.
    fn apply(&self, edit: &mut Edit<'_, Self::Store>) -> bool;

    /// Returns the size of this operation in bytes, which is checked against
    /// [`Config::max_value_bytes`](crate::api::Config::max_value_bytes).
    fn size(&self) -> usize;

    /// Returns whether this operation only removes data. See [`Policy::is_removal`].
    fn is_removal(&self) -> bool {
        false
    }

    /// Returns whether `value` is the state of a deleted key. See [`Policy::is_deleted`].
    fn is_deleted(value: &Self::Store) -> bool {
        !value.is_visible()
    }

    /// Returns the approximate size of `value` in a message, in bytes.
    ///
    /// The protocol uses this estimate to split its replies to other nodes into chunks. If the
    /// estimate is too low, a chunk can exceed the transport's message size limit and never arrive.
    ///
    /// The default implementation measures the encoding of `value`, and counts at least 32 bytes
    /// for each range of dots, plus 16.
    fn weight(value: &Self::Store) -> usize {
        default_weight(value)
    }
}

fn default_weight(value: &(impl DotStore + Serialize)) -> usize {
    let events = value.dot_ranges().count() * EVENT_BYTES + 16;
    events.max(encoded_size(value).unwrap_or(0))
}

/// Returns the size of `value` in a message or on disk.
pub(crate) fn encoded_size(value: &impl Serialize) -> postcard::Result<usize> {
    postcard::serialize_with_flavor(value, postcard::ser_flavors::Size::default())
}

/// The approximate encoded size of an event with a small value.
const EVENT_BYTES: usize = 32;

impl<W: CausalWrite> Policy for CausalValue<W> {
    type Cell = W::Store;
    type Write = W;
    const BY_TIME: bool = false;
    const LIMITS_WRITE_SIZE: bool = W::LIMITS_WRITE_SIZE;

    fn apply(edit: &mut Edit<'_, W::Store>, write: &W, _: Timestamp) -> bool {
        write.apply(edit)
    }

    fn is_removal(write: &W) -> bool {
        caught::<Self, _>(|| write.is_removal()).unwrap_or(false)
    }

    fn is_deleted(cell: &W::Store) -> bool {
        caught::<Self, _>(|| W::is_deleted(cell)).unwrap_or_else(|_| !cell.is_visible())
    }

    fn time_of(_: &W::Store) -> Option<Timestamp> {
        None
    }

    fn verdict(_: Option<&W::Store>, dot: Dot) -> Verdict {
        Verdict::Holds(dot)
    }

    fn weight(cell: &W::Store) -> usize {
        caught::<Self, _>(|| W::weight(cell)).unwrap_or_else(|_| default_weight(cell))
    }

    fn size(write: &W) -> usize {
        write.size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crdt::store::MapReplica;
    use crdt::{AddWinsSet, ReplicaId};

    fn bytes(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    /// The cell of a key after these writes by one replica, and what each said of its effect.
    fn written<P: Policy>(writes: &[P::Write]) -> (P::Cell, Vec<bool>) {
        let mut replica = MapReplica::<Bytes, P::Cell>::new(ReplicaId(1));
        let key = bytes("k");
        let mut effects = Vec::new();
        for (time, write) in (1..).zip(writes) {
            let time = P::timestamp_of(write).unwrap_or(Timestamp(time));
            let _written = replica.edit(key.clone(), None, |edit: &mut Edit<'_, P::Cell>| {
                effects.push(P::apply(edit, write, time));
                effects.last() == Some(&true)
            });
        }
        let cell = replica.map().get(&key).cloned();
        (cell.unwrap_or_default(), effects)
    }

    fn put(value: &'static str, timestamp: Option<u64>) -> LwwWrite {
        LwwWrite {
            value: Some(bytes(value)),
            timestamp: timestamp.map(Timestamp),
        }
    }

    #[test]
    fn a_store_by_time_weighs_its_value_and_says_which_writes_did_nothing() {
        let (cell, effects) = written::<Lww>(&[put("later", Some(9)), put("early", Some(4))]);
        assert_eq!(effects, [true, false]);
        assert_eq!(Lww::time_of(&cell), Some(Timestamp(9)));
        assert_eq!(Lww::weight(&cell), "later".len() + 16);
        let delete = LwwWrite {
            value: None,
            timestamp: None,
        };
        assert_eq!(Lww::size(&put("later", None)), "later".len());
        assert_eq!(Lww::size(&delete), 0);
        assert_eq!(Lww::weight(&written::<Lww>(&[delete]).0), 16);
    }

    #[test]
    fn siblings_weigh_their_values_and_every_write_takes_effect() {
        let writes = [SiblingWrite::Delete, SiblingWrite::Put(bytes("value"))];
        let (cell, effects) = written::<MultiValue>(&writes);
        assert_eq!(effects, [true, true]);
        assert_eq!(MultiValue::weight(&cell), "value".len() + 16);
        assert_eq!(MultiValue::time_of(&cell), None);
        assert_eq!(MultiValue::timestamp_of(&writes[1]), None);
        assert_eq!(writes.each_ref().map(MultiValue::size), [0, 5]);
    }

    /// Adds a word to a set, or does nothing.
    #[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, serde::Deserialize)]
    struct Add(Option<Bytes>);

    impl CausalWrite for Add {
        type Store = AddWinsSet<Bytes>;

        fn apply(&self, edit: &mut Edit<'_, Self::Store>) -> bool {
            let word = self.0.clone();
            word.is_some_and(|word| {
                edit.add(word);
                true
            })
        }

        fn size(&self) -> usize {
            self.0.as_ref().map_or(0, Bytes::len)
        }
    }

    #[test]
    fn causal_values_weigh_their_events_and_know_what_changes_nothing() {
        let writes = ["one", "two"].map(|word| Add(Some(bytes(word))));
        let writes = [writes[0].clone(), Add(None), writes[1].clone()];
        let (cell, effects) = written::<CausalValue<Add>>(&writes);
        assert_eq!(effects, [true, false, true]);
        let ranges = cell.dot_ranges().count();
        assert!(ranges > 0);
        assert_eq!(CausalValue::<Add>::weight(&cell), 32 * ranges + 16);
        assert_eq!(CausalValue::<Add>::time_of(&cell), None);
        assert_eq!(writes.each_ref().map(CausalValue::<Add>::size), [3, 0, 3]);
    }
}
