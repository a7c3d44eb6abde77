//! The events of a run and their visibility relation, which are the input of a specification.

use crate::causal::{Dot, ReplicaId};
use crate::clock::Timestamp;

/// The most changes of a script.
pub(crate) const MAX_CHANGES: usize = 128;

/// The most changes of any run.
pub(crate) const MAX_RUN_CHANGES: usize = 4 * WORD_BITS;

const WORD_BITS: usize = u128::BITS as usize;

/// A set of changes of one run, by the order in which they were made.
///
/// The methods avoid iterators over the words, because tests run them without optimisation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct EventSet([u128; 4]);

impl EventSet {
    pub(crate) fn all(count: usize) -> Self {
        (0..count).map(Self::of).collect()
    }

    pub(crate) const fn of(index: usize) -> Self {
        let mut words = [0; 4];
        words[index / WORD_BITS] = 1 << (index % WORD_BITS);
        Self(words)
    }

    pub(crate) const fn contains(&self, index: usize) -> bool {
        self.0[index / WORD_BITS] & (1 << (index % WORD_BITS)) != 0
    }

    pub(crate) fn includes(self, other: Self) -> bool {
        self.union(other) == self
    }

    pub(crate) const fn union(self, Self(theirs): Self) -> Self {
        let [a, b, c, d] = self.0;
        Self([a | theirs[0], b | theirs[1], c | theirs[2], d | theirs[3]])
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = usize> {
        let last = self.0.iter().rposition(|word| *word != 0).unwrap_or(0);
        let end = (last + 1) * WORD_BITS - self.0[last].leading_zeros() as usize;
        (0..end).filter(move |index| self.contains(*index))
    }
}

impl FromIterator<Self> for EventSet {
    fn from_iter<I: IntoIterator<Item = Self>>(sets: I) -> Self {
        sets.into_iter().fold(Self::default(), Self::union)
    }
}

/// One change in a test run: the operation, the replica that performed it, and the changes that the
/// replica had seen.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Event<O> {
    /// The operation that was performed.
    pub op: O,
    /// The ID of the change: its replica and its sequence number at that replica, starting at 1.
    ///
    /// A type that generates one dot per change generates exactly this dot. For other types it is
    /// just a unique ID.
    pub dot: Dot,
    pub(crate) time: Timestamp,
    pub(crate) index: usize,
    pub(crate) seen: EventSet,
    /// Whether `seen` is causally closed.
    pub(crate) has_closed_past: bool,
}

impl<O> Event<O> {
    /// Returns this event with another form of its operation.
    pub(super) fn map<P>(self, op: impl FnOnce(O) -> P) -> Event<P> {
        Event {
            op: op(self.op),
            dot: self.dot,
            time: self.time,
            index: self.index,
            seen: self.seen,
            has_closed_past: self.has_closed_past,
        }
    }

    /// Returns the replica that made the change.
    pub const fn replica(&self) -> ReplicaId {
        self.dot.replica
    }

    /// Returns the reading of the replica's clock, which is at least 1. Concurrent changes often
    /// have equal times.
    ///
    /// The readings are small. If a state stores them unchanged and shows them in its `Debug` form,
    /// a [`Harness`](super::Harness) repeats each script with readings of 60 bits, wherever it can
    /// catch a panic.
    pub const fn time(&self) -> Timestamp {
        self.time
    }
}

/// The changes that are visible at one replica, and the visibility relation between them.
///
/// This is an *abstract execution*. A specification computes the value that a reader must see from
/// the history alone. The history is causally closed: if it contains an event, it also contains
/// every event that the event's author had seen.
///
/// Source: Burckhardt, Gotsman, Yang, Zawirski, *Replicated Data Types: Specification,
/// Verification, Optimality*, POPL 2014, section 3.
#[doc(alias = "abstract execution")]
#[derive(Debug, Clone, Copy)]
pub struct History<'a, O> {
    events: &'a [Event<O>],
    visible: EventSet,
}

impl<'a, O> History<'a, O> {
    pub(crate) const fn new(events: &'a [Event<O>], visible: EventSet) -> Self {
        Self { events, visible }
    }

    /// Returns `true` if the history is causally closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.events().all(|event| self.visible.includes(event.seen))
    }

    /// Returns `true` if each visible event was made in a causally closed history.
    pub(crate) fn is_transitive(&self) -> bool {
        self.events().all(|event| event.has_closed_past)
    }

    /// Iterates over the visible events in causal order: each event comes after all events that its
    /// author had seen.
    pub fn events(&self) -> impl Iterator<Item = &'a Event<O>> + use<'a, O> {
        let visible = self.visible;
        self.events
            .iter()
            .filter(move |event| visible.contains(event.index))
    }

    /// Returns `true` if the replica that made `later` had already seen `earlier`.
    ///
    /// Two events are concurrent if neither sees the other.
    ///
    /// A replica sees an event once it has received the event's delta, or a state or later delta
    /// that includes that delta. The relation is transitive under a [`Harness`](super::Harness).
    #[doc(alias = "visibility")]
    pub const fn sees(&self, later: &Event<O>, earlier: &Event<O>) -> bool {
        later.seen.contains(earlier.index)
    }

    /// Returns `true` if some visible event had seen `event` and has an operation for which
    /// `undoes` returns `true`.
    ///
    /// `undoes` must return `true` for **every operation that discards the event's unique tag (its
    /// dot)**, not only for removes. In a set with a causal context, such as
    /// [`AddWinsSet`](crate::AddWinsSet), an add replaces the adds that it has seen. An add
    /// therefore stays in effect unless a later add or remove of its element has seen it, as below.
    /// In a set with tombstones, an add keeps the tags of earlier adds, so `undoes` must return
    /// `true` only for removes.
    ///
    /// ```
    /// use crdt::laws::History;
    /// use std::collections::BTreeSet;
    ///
    /// struct Op {
    ///     element: u8,
    ///     is_add: bool,
    /// }
    ///
    /// fn expected(history: &History<'_, Op>) -> BTreeSet<u8> {
    ///     let adds = history.events().filter(|event| event.op.is_add);
    ///     adds.filter(|add| !history.is_undone(add, |later| later.element == add.op.element))
    ///         .map(|add| add.op.element)
    ///         .collect()
    /// }
    /// ```
    ///
    /// Takes time linear in the number of visible events.
    pub fn is_undone(&self, event: &Event<O>, mut undoes: impl FnMut(&O) -> bool) -> bool {
        self.events()
            .any(|later| self.sees(later, event) && undoes(&later.op))
    }

    /// Iterates over the visible events that no later visible event undoes.
    ///
    /// An event is undone if another visible event had seen it and `undoes(later_op, event)`
    /// returns `true`. Takes time quadratic in the number of visible events.
    pub fn survivors(
        &self,
        mut undoes: impl FnMut(&O, &Event<O>) -> bool,
    ) -> impl Iterator<Item = &'a Event<O>> {
        self.events()
            .filter(move |event| !self.is_undone(event, |later| undoes(later, event)))
    }
}
