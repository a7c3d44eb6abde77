//! What a type must say of itself to be put to the test.

pub(super) mod driver;

use core::fmt::Debug;
use core::hash::Hash;

use crate::laws::{Choices, History, Sample};
use crate::{Difference, ReplicaId, Timestamp};

/// The generated input from which [`Subject::op`] builds an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Choice {
    /// Selects the kind of operation.
    pub what: u8,
    /// Selects the element, key or value.
    pub which: u8,
    /// A Lamport timestamp that the operation may use.
    ///
    /// It is larger than the timestamps of all operations that the replica has seen. Concurrent
    /// operations often get equal timestamps. [`Subject::HOSTILE_CLOCKS`] lifts this guarantee.
    pub time: Timestamp,
}

impl Choice {
    /// Generates a value from `what` and `which`, such as a whole operation.
    ///
    /// Three in four numbers and strings come from a few small values, so that operations collide.
    /// The others are edge values, such as `u64::MAX` and `""`, or random values of the full width.
    pub fn sample<T: Sample>(self) -> T {
        T::sample(&mut Choices::of_change(self.what, self.which))
    }

    pub(super) const fn number(self) -> u16 {
        u16::from_be_bytes([self.what, self.which])
    }
}

/// An adapter that lets the test harness drive one replica of a replicated type.
///
/// Implement this trait for a small struct in your tests. The struct usually holds the state and
/// the replica ID, or a handle such as [`CausalReplica`](crate::CausalReplica). Then call
/// [`check_script`](crate::laws::check_script) or
/// [`check_small_scope`](crate::laws::check_small_scope) with it. The
/// [module documentation](crate::laws) has an example.
#[doc(alias = "system under test")]
pub trait Subject {
    /// The type of the states and deltas that replicas exchange.
    type State: Difference + Hash;
    /// An operation that a user can perform on a replica.
    type Op: Clone + Debug;
    /// The value that a user reads from a replica.
    type Value: PartialEq + Debug;

    /// Whether `difference` returns the unique smallest delta that brings the other state up to
    /// date.
    ///
    /// Set this to `false` only for a type whose join discards data. For such a type, a smaller
    /// delta may exist in theory, but it would contain discarded data and so cannot be constructed.
    const DIFFERENCE_IS_LEAST: bool = true;

    /// Whether [`Choice::time`] comes from wall clocks that stall, step back and lag behind each
    /// other. Leave this `false` for a type that requires rising timestamps.
    const HOSTILE_CLOCKS: bool = false;

    /// Creates an empty replica that writes under the ID `replica`.
    fn new(replica: ReplicaId) -> Self;

    /// Returns the replica's current state.
    fn state(&self) -> &Self::State;

    /// Joins a state or a delta into the replica. Returns `true` if the state changed.
    fn join(&mut self, other: &Self::State) -> bool;

    /// Converts a generated choice into an operation.
    ///
    /// Every choice must produce an operation, so reduce its numbers modulo the number of
    /// alternatives. For wide numbers and edge values, use [`Choice::sample`].
    fn op(choice: Choice) -> Self::Op;

    /// Performs an operation and returns its delta, which may be the whole new state.
    ///
    /// If the operation is not allowed in the current state, this method must change nothing and
    /// return bottom.
    fn apply(&mut self, op: &Self::Op) -> Self::State;

    /// Returns the value that a user reads from `state`.
    fn value(state: &Self::State) -> Self::Value;

    /// Returns the value that a replica must have after receiving exactly `history`. This is the
    /// type's specification.
    ///
    /// Write it as simply as possible, using only the events and their visibility relation. Do not
    /// share code with the implementation under test.
    #[doc(alias("specification", "oracle"))]
    fn expected(history: &History<'_, Self::Op>) -> Self::Value;
}
