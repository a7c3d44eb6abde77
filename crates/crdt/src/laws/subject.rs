//! The adapter trait through which the law checks drive a type.

pub(super) mod driver;

use core::fmt::Debug;
use core::hash::Hash;

use crate::causal::ReplicaId;
use crate::clock::Timestamp;
use crate::lattice::Difference;
use crate::laws::History;
use crate::traits::{Choices, Sample};

/// The generated input from which a check builds an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Choice {
    /// Selects the kind of operation.
    pub what: u8,
    /// Selects the element, key or value.
    pub which: u8,
    /// A Lamport timestamp that the operation may use.
    ///
    /// It is larger than the timestamps of all operations that the replica has seen, unless
    /// [`Subject::HOSTILE_CLOCKS`] is `true`. Concurrent operations often get equal timestamps.
    pub time: Timestamp,
}

impl Choice {
    /// Generates a pseudo-random `T`, such as a whole operation, from the fields `what` and
    /// `which`.
    ///
    /// Three quarters of the generated numbers and strings come from a set of a few small values,
    /// so that operations often touch the same key or element. The others are edge values, such as
    /// `u64::MAX` and `""`, or random values from the type's whole range.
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
/// [`check_small_scope`](crate::laws::check_small_scope) with it. A subject also checks
/// `PartialOrd`, [`Difference`] and `Hash`. For a type without those, use a
/// [`Harness`](crate::laws::Harness).
///
/// This example replicates a high score and the player who achieved it. If `PLANTED` is true, the
/// join has a deliberate bug: when two players have the same score, each replica keeps the player
/// that it received first.
///
/// ```
/// use crdt::laws::{check_script, check_small_scope};
/// use crdt::laws::{Choice, History, Script, SmallScope, Step, Subject};
/// use crdt::lattice::Difference;
/// use crdt::{Lattice, ReplicaId};
///
/// /// Ordered by score and then by player. This total order is the lattice order.
/// #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Hash)]
/// struct HighScore<const PLANTED: bool> {
///     score: u8,
///     player: u8,
/// }
///
/// impl<const PLANTED: bool> Lattice for HighScore<PLANTED> {
///     fn join(&mut self, other: &Self) -> bool {
///         let grows = if PLANTED { other.score > self.score } else { *other > *self };
///         if grows {
///             *self = *other;
///         }
///         grows
///     }
/// }
///
/// impl<const PLANTED: bool> Difference for HighScore<PLANTED> {
///     fn difference(&self, other: &Self) -> Self {
///         if *self > *other { *self } else { Self::default() }
///     }
/// }
///
/// // A subject defines how to create, change and read a replica, and which value to expect.
/// struct Board<const PLANTED: bool>(HighScore<PLANTED>);
///
/// impl<const PLANTED: bool> Subject for Board<PLANTED> {
///     type State = HighScore<PLANTED>;
///     type Op = (u8, u8);
///     type Value = (u8, u8);
///
///     fn new(_: ReplicaId) -> Self {
///         Self(HighScore::default())
///     }
///     fn state(&self) -> &Self::State {
///         &self.0
///     }
///     fn join(&mut self, other: &Self::State) -> bool {
///         self.0.join(other)
///     }
///     fn op(choice: Choice) -> (u8, u8) {
///         (choice.what % 3, choice.which % 3)
///     }
///     fn apply(&mut self, &(score, player): &(u8, u8)) -> Self::State {
///         let played = HighScore { score, player };
///         let delta = played.difference(&self.0);
///         self.0 = if played > self.0 { played } else { self.0 };
///         delta
///     }
///     fn value(state: &Self::State) -> (u8, u8) {
///         (state.score, state.player)
///     }
///     // The specification: the best of all visible games, regardless of causal order.
///     fn expected(history: &History<'_, (u8, u8)>) -> (u8, u8) {
///         history.events().map(|game| game.op).max().unwrap_or_default()
///     }
/// }
///
/// // Without a framework: try every history of two games on three replicas, including ties.
/// let scope = SmallScope::of([(1, 0), (1, 1), (2, 0)]);
/// let violation = check_small_scope::<Board<true>>(&scope).expect_err("a bug was planted");
///
/// // The violation has a shortest script that reproduces the bug. It prints as Rust code.
/// let script = violation.script.expect("a script was played");
/// assert_eq!(script.steps.len(), 2, "{script}");
/// assert!(check_script::<Board<true>>(&script).is_err());
///
/// assert_eq!(check_script::<Board<false>>(&script), Ok(()));
/// let states = check_small_scope::<Board<false>>(&scope)?;
/// assert!(states > 1_000, "not vacuous");
///
/// // With proptest and quickcheck, which shrink a failing script and print the violation.
/// proptest::proptest!(|(script: Script)| check_script::<Board<false>>(&script)?);
/// let property: fn(Script) -> _ = |script| check_script::<Board<false>>(&script);
/// quickcheck::quickcheck(property);
/// # Ok::<(), crdt::laws::LawViolation>(())
/// ```
///
/// In a fuzz target, call [`check_and_shrink`](crate::laws::check_and_shrink).
/// [`History::is_undone`] shows how to specify a causal type.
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

    /// Checks further laws on a state that a replica has reached.
    #[doc(hidden)]
    fn check_state(_state: &Self::State) -> Result<(), super::LawViolation> {
        Ok(())
    }
}
