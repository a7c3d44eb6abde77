//! An ordered map from byte strings to byte strings.

use bytes::Bytes;
use crdt::causal::{Cell, Clear, Dot, DotFun, DotStore, forward_store};
use crdt::map::DotMap;
use crdt::{Edit, Timestamp};
use serde::{Deserialize, Serialize};
use std::ops::Bound;

use crate::policies::integer::parse_integer;

/// An ordered map from keys to values, both byte strings, in which the later put wins and integer
/// values can be incremented.
///
/// | Concurrent operations on one key | Outcome |
/// |---|---|
/// | two puts | the put with the higher timestamp wins, or else that of the higher replica ID |
/// | put and remove | the put wins |
/// | two increments | both are counted |
/// | increment and remove | the value is the incrementing writer's total |
/// | increment, and put of an integer | the value is that integer plus the writer's total |
/// | increment, and put of another value | the put wins |
///
/// A writer's *total* is the sum of its increments since the last put or remove that it has seen. A
/// put always replaces the events that it has observed, whatever their timestamps. Concurrent
/// increments can take a value outside the range of `i64`. The map still returns the exact value,
/// but accepts only increments whose result is back in that range.
///
/// The Redis hashes of the `replicad` server resolve one conflict differently. In those hashes, a
/// put wins over a concurrent increment. In a `FieldMap`, the increment is added to the integer
/// that was put.
///
/// **Order and join.** The map is a [`DotMap`] whose values are the live puts and totals.
///
/// **Cost.** [`len`](Self::len) takes constant time. Reads, edits and joins of a small delta take
/// O(log n) amortised time for each key involved. An entry holds at most one put and one total for
/// each writer, and usually a single event. A removed entry takes no space.
///
/// ```
/// use replica::crdt::{CausalReplica, ObjectId, ReplicaId};
/// use replica::policies::table::FieldMap;
///
/// let [mut a, mut b] = [1, 2].map(|id| CausalReplica::<FieldMap>::new(ObjectId(1), ReplicaId(id)));
/// let _sent = a.change(|map| _ = FieldMap::increment(map, "visits".into(), 2));
/// a.join(&b.change(|map| _ = FieldMap::increment(map, "visits".into(), 3)))?;
/// assert_eq!(a.get(b"visits"), Some("5".into()));
/// # Ok::<(), replica::crdt::causal::IdentityReused>(())
/// ```
#[doc(alias = "hash")]
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FieldMap(Entries);

// The map has no tombstones, so `purge` and `mark_count` keep their constant-time defaults.
impl DotStore for FieldMap {
    forward_store!(lookups to 0);
    forward_store!(joins to 0);

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.0.conflict(&other.0)
    }

    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }
}

impl Cell for FieldMap {
    forward_store!(cell to 0);

    fn is_visible(&self) -> bool {
        !self.0.is_empty()
    }
}

impl Clear for FieldMap {}

type Entries = DotMap<Bytes, DotFun<Event>>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Event {
    Put(Timestamp, Bytes),
    Total(i128),
}

/// The error returned when an entry cannot be incremented. The map is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum IncrementError {
    /// The value is not the canonical decimal form of a signed 64-bit integer.
    #[error("the value is not a signed 64-bit integer in decimal; put an integer first")]
    NotAnInteger,
    /// The result would not fit a signed 64-bit integer.
    #[error("the result would be outside the range of a signed 64-bit integer")]
    Overflow,
}

impl FieldMap {
    /// The overhead in bytes that [`weight`](Self::weight) counts for each event.
    pub const EVENT_BYTES: usize = 32;

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns `true` if the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `true` if the map has an entry for `key`.
    pub fn contains_key(&self, key: &[u8]) -> bool {
        self.0.contains_key(key)
    }

    /// Returns the value of `key`, or `None` if there is no such entry.
    pub fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.0.get(key).map(value_of)
    }

    /// Iterates over all entries in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&Bytes, Bytes)> {
        self.range(Bound::Unbounded, Bound::Unbounded)
    }

    /// Iterates in key order over the entries from `start` to `end`. A reversed range is empty.
    pub fn range<'a>(
        &'a self,
        start: Bound<&'a [u8]>,
        end: Bound<&'a [u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a Bytes, Bytes)> {
        let entries = self.0.range::<[u8], _>((start, end));
        entries.map(|(key, events)| (key, value_of(events)))
    }

    /// Returns the approximate size of the map in a message, in bytes. Takes linear time.
    pub fn weight(&self) -> usize {
        let of_event = |event: &Event| match event {
            Event::Put(_, value) => Self::EVENT_BYTES + value.len(),
            Event::Total(_) => Self::EVENT_BYTES,
        };
        let entries = self.0.iter();
        entries
            .map(|(key, events)| key.len() + events.values().map(of_event).sum::<usize>())
            .sum()
    }

    /// Sets the value of `key`. Returns `true` if the entry is new.
    pub fn put(edit: &mut Edit<'_, Self>, key: Bytes, value: Bytes, timestamp: Timestamp) -> bool {
        Self::entries(edit).update(key, |events| {
            let is_new = events.is_empty();
            events.replace(Event::Put(timestamp, value));
            is_new
        })
    }

    /// Sets the value of `key` unless this replica has an entry for it. Returns `true` if it did.
    ///
    /// Concurrent calls at different replicas can all return `true`. They resolve like any puts.
    pub fn put_if_absent(
        edit: &mut Edit<'_, Self>,
        key: Bytes,
        value: Bytes,
        timestamp: Timestamp,
    ) -> bool {
        !edit.contains_key(&key) && Self::put(edit, key, value, timestamp)
    }

    /// Removes the entry of `key`. Returns `false` and changes nothing if there is none.
    pub fn remove(edit: &mut Edit<'_, Self>, key: &[u8]) -> bool {
        let exists = edit.contains_key(key);
        Self::entries(edit).remove(key);
        exists
    }

    /// Removes the entries from `start` to `end`, and returns their number. A concurrent put into
    /// the range survives.
    pub fn remove_range(
        edit: &mut Edit<'_, Self>,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
    ) -> usize {
        let entries = edit.0.range::<[u8], _>((start, end));
        let keys: Vec<Bytes> = entries.map(|(key, _)| key.clone()).collect();
        for key in &keys {
            Self::entries(edit).remove(key);
        }
        keys.len()
    }

    /// Adds `amount` to the integer under `key`, and returns the result. A missing entry counts as
    /// zero. Every successful call changes the map, even with an amount of zero.
    ///
    /// # Errors
    /// [`IncrementError`] if the value or the result is not a signed 64-bit integer.
    pub fn increment(
        edit: &mut Edit<'_, Self>,
        key: Bytes,
        amount: i64,
    ) -> Result<i64, IncrementError> {
        let current = edit.0.get(&key).map_or(Some(0), integer_of);
        let current = current.ok_or(IncrementError::NotAnInteger)?;
        let result = i64::try_from(current.saturating_add(amount.into()));
        let result = result.map_err(|_| IncrementError::Overflow)?;
        Self::entries(edit).update(key, |events| add_to_own_total(events, amount));
        Ok(result)
    }

    fn entries<'e>(edit: &'e mut Edit<'_, Self>) -> Edit<'e, Entries> {
        let (map, delta, events) = edit.parts();
        Edit::new(&mut map.0, &mut delta.0, events)
    }
}

/// Replaces the writer's total, even if the change has not observed it.
fn add_to_own_total(entry: &mut Edit<'_, DotFun<Event>>, amount: i64) {
    let (store, delta, events) = entry.parts();
    let writer = events.next_dot().replica;
    let mut total = 0;
    let mut replaced = crdt::causal::CausalContext::default();
    for (dot, event) in store.iter().filter(|(dot, _)| dot.replica == writer) {
        if let Event::Total(own) = event {
            total = *own;
            events.supersede(dot);
            replaced.insert(dot);
        }
    }
    for part in [store, delta] {
        *part = DotStore::unknown_to(part, &replaced);
    }
    entry.add(Event::Total(total.saturating_add(amount.into())));
}

fn value_of(events: &DotFun<Event>) -> Bytes {
    let is_incremented = events.values().any(|e| matches!(e, Event::Total(_)));
    match is_incremented.then(|| integer_of(events)).flatten() {
        Some(integer) => integer.to_string().into(),
        None => winning_put(events).cloned().unwrap_or_default(),
    }
}

fn winning_put(events: &DotFun<Event>) -> Option<&Bytes> {
    let puts = events.iter().filter_map(|(dot, event)| match event {
        Event::Put(timestamp, value) => Some(((*timestamp, dot), value)),
        Event::Total(_) => None,
    });
    puts.max_by_key(|(rank, _)| *rank).map(|(_, value)| value)
}

/// Returns the winning put plus the totals, or `None` if that put is not an integer.
fn integer_of(events: &DotFun<Event>) -> Option<i128> {
    let mut sum = winning_put(events)
        .map_or(Some(0), |put| parse_integer(put))?
        .into();
    let totals = events.iter().filter_map(|(dot, event)| match event {
        Event::Total(total) => Some((dot.replica, *total)),
        Event::Put(..) => None,
    });
    let mut totals = totals.peekable();
    while let Some((writer, total)) = totals.next() {
        // A writer has several totals while one of its deltas is missing. The last one counts.
        if totals.peek().is_none_or(|(next, _)| *next != writer) {
            sum = total.saturating_add(sum);
        }
    }
    Some(sum)
}
