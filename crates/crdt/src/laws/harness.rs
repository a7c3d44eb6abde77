//! The short way to test a type: a constructor, a merge function and operations.

mod driver;

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Debug};

use super::run::Checked;
use super::shrink::{attempt, shrinking};
use super::{Choice, Event, History, LawViolation, Sample, Script, check_equal, check_specified};
use crate::causal::ReplicaId;
use driver::Pass;

type Merge<T> = dyn Fn(&mut T, &T);
/// Performs an operation, and returns its delta if the type has deltas.
type Apply<T, Op> = dyn Fn(&mut T, &Event<Op>) -> Option<T>;
type Property<T, Op> = dyn Fn(&T, &History<'_, Op>) -> Checked;
type RoundTrip<T> = dyn Fn(&T, ReplicaId) -> Result<T, String>;

/// Tests the merge of any type that has `Clone`, `Debug` and `PartialEq`.
///
/// The harness performs operations on a few replicas. It merges their current and earlier
/// states in any order, with losses and duplicates, and checks that:
///
/// - The merge is idempotent, commutative and associative.
/// - Merging in the state from before an operation never undoes that operation.
/// - All replicas are equal after they have exchanged their states.
///
/// A merge can obey these laws and still lose data, so add a [`specification`](Self::specification)
/// if you can. Failure reports refer to your merge function as `join`.
///
/// ```
/// use crdt::laws::Harness;
/// use std::collections::BTreeSet;
///
/// let harness: Harness<BTreeSet<u8>, u8> = Harness::new(
///     |_replica| BTreeSet::new(),
///     |set, other| set.extend(other),
///     |set, event| _ = set.insert(event.op),
/// );
/// harness.check()?;
/// # Ok::<(), crdt::laws::LawViolation>(())
/// ```
///
/// A clone must be independent of its original, and the functions must be deterministic: take
/// timestamps and unique tags from the [`Event`]. The [module documentation](crate::laws) shows
/// proptest, quickcheck and cargo-fuzz.
#[must_use = "a harness checks nothing until you call one of its `check` methods"]
pub struct Harness<T, Op> {
    new: Box<dyn Fn(ReplicaId) -> T>,
    merge: Box<Merge<T>>,
    apply: Box<Apply<T, Op>>,
    equal: fn(&T, &T) -> bool,
    properties: Vec<Box<Property<T, Op>>>,
    round_trip: Option<Box<RoundTrip<T>>>,
    has_deltas: bool,
    has_hostile_clocks: bool,
}

impl<T: Clone + Debug + PartialEq, Op: Debug> Harness<T, Op> {
    /// Creates a harness for a type whose replicas exchange whole states.
    ///
    /// - `new` creates the state of a new replica.
    /// - `merge` merges its second argument into its first. It must accept any two states,
    ///   including an earlier and a later one of the same replica. The harness ignores its result,
    ///   so unwrap a `Result`.
    /// - `apply` performs `event.op`. It should do nothing if the state does not allow the operation.
    pub fn new<R>(
        new: impl Fn(ReplicaId) -> T + 'static,
        merge: impl Fn(&mut T, &T) -> R + 'static,
        apply: impl Fn(&mut T, &Event<Op>) + 'static,
    ) -> Self {
        Self {
            new: Box::new(new),
            merge: Box::new(move |state, other| drop(merge(state, other))),
            apply: Box::new(move |state, event| {
                apply(state, event);
                None
            }),
            equal: T::eq,
            properties: Vec::new(),
            round_trip: None,
            has_deltas: false,
            has_hostile_clocks: false,
        }
    }

    /// Creates a harness like [`new`](Self::new), for an `apply` that also returns a delta.
    ///
    /// Merging the delta must have the same effect as the operation. Each script runs once with
    /// whole states, and once with deltas, which arrive in any order.
    pub fn with_deltas<R>(
        new: impl Fn(ReplicaId) -> T + 'static,
        merge: impl Fn(&mut T, &T) -> R + 'static,
        apply: impl Fn(&mut T, &Event<Op>) -> T + 'static,
    ) -> Self {
        Self {
            apply: Box::new(move |state, event| Some(apply(state, event))),
            has_deltas: true,
            ..Self::new(new, merge, |_, _| ())
        }
    }

    /// Compares states with `equal` instead of `==`.
    ///
    /// Use this if `==` includes data that is local to a replica, such as its ID or a cache.
    pub fn equality(self, equal: fn(&T, &T) -> bool) -> Self {
        Self { equal, ..self }
    }

    /// Adds a check against a reference model: on each replica, `value(state)` must equal
    /// `expected(history)`, where `history` contains the operations that the replica has seen.
    ///
    /// The harness checks this only on causally consistent histories, in which [`History::sees`] is
    /// transitive. `expected` can therefore assume causal delivery, even if the type's deltas
    /// arrive out of order. To also check operations that a replica performs while it lacks an
    /// earlier delta, use a [`Subject`](super::Subject).
    pub fn specification<V: PartialEq + Debug>(
        mut self,
        value: impl Fn(&T) -> V + 'static,
        expected: impl Fn(&History<'_, Op>) -> V + 'static,
    ) -> Self {
        self.properties.push(Box::new(move |state, history| {
            if !history.is_transitive() {
                return Ok(());
            }
            check_specified(state, history, &value(state), &expected(history))
        }));
        self
    }

    /// Adds an invariant: `holds` must return `true` for each replica that has received all causal
    /// dependencies of the changes in its state.
    ///
    /// A failed check reports `name` as the violated law. A harness can have several invariants.
    pub fn invariant(mut self, name: &'static str, holds: impl Fn(&T) -> bool + 'static) -> Self {
        self.properties.push(Box::new(move |state, _| {
            let result = ("invariant(state)", &holds(state));
            check_equal(name, &[("state", state)], result, ("expected", &true))
        }));
        self
    }

    /// Makes the harness pass every state and delta that it sends through `encode` and `decode`.
    /// The harness also uses them to save and reopen replicas between steps. A decoded state must
    /// equal its original.
    ///
    /// `decode` also gets the ID of the replica that encoded the bytes, in case the bytes do not
    /// include that ID. Equal states may have different bytes here. To require equal bytes, use
    /// [`check_canonical`](super::check_canonical).
    pub fn encoding<E: Debug>(
        mut self,
        encode: impl Fn(&T) -> Vec<u8> + 'static,
        decode: impl Fn(&[u8], ReplicaId) -> Result<T, E> + 'static,
    ) -> Self {
        self.round_trip = Some(Box::new(move |state, replica| {
            decode(&encode(state), replica).map_err(|error| format!("{error:?}"))
        }));
        self
    }

    /// Takes [`Event::time`] from wall clocks that stall, step back and lag behind each other.
    ///
    /// By default, the time of a change exceeds that of all changes that its replica has seen.
    pub fn hostile_clocks(mut self) -> Self {
        self.has_hostile_clocks = true;
        self
    }

    /// Checks the laws on 256 fixed [`Script`]s (sequences of changes and message deliveries). This
    /// needs no property-testing framework.
    ///
    /// # Errors
    /// A violated law, with a script from which no single step can be removed.
    pub fn check(&self) -> Result<(), LawViolation>
    where
        Op: Sample,
    {
        (0..256).try_for_each(|seed| self.check_script(&Script::from_seed(seed)))
    }

    /// Checks one script. [`Choice::sample`] generates its operations.
    ///
    /// # Errors
    /// A violated law, with a script from which no single step can be removed.
    pub fn check_script(&self, script: &Script) -> Result<(), LawViolation>
    where
        Op: Sample,
    {
        self.run(script, &Choice::sample)
    }

    /// Checks one script with operations from your own generator.
    ///
    /// Each change step of the script selects one of `operations`, so an operation can run several
    /// times and on several replicas. If `operations` is empty, the check covers only replicas in
    /// their initial state.
    ///
    /// # Errors
    /// A violated law, with a script from which no single step can be removed. Replay the script
    /// with the same `operations`.
    pub fn check_script_with(&self, script: &Script, operations: &[Op]) -> Result<(), LawViolation>
    where
        Op: Clone,
    {
        let select = |it: Choice| operations[usize::from(it.number()) % operations.len()].clone();
        match operations {
            [] => self.run(&Script::new(script.replicas, []), &select),
            _ => self.run(script, &select).map_err(|mut violation| {
                violation.states += &format!("\nwith the operations {operations:?}");
                violation
            }),
        }
    }

    fn run(&self, script: &Script, op: &dyn Fn(Choice) -> Op) -> Checked {
        let pass = |sends_deltas| Pass {
            harness: self,
            op,
            sends_deltas,
        };
        shrinking(script, |script| {
            if self.has_deltas {
                attempt(&pass(true), script)?;
            }
            attempt(&pass(false), script)
        })
        .map_err(|mut violation| {
            let is_at_start = (violation.script.as_ref()).is_some_and(|it| it.steps.is_empty());
            if is_at_start && violation.law == "commutativity" {
                violation.states +=
                    "\nif `==` compares a replica's own ID, use `Harness::equality`";
            }
            violation
        })
    }
}

impl<T, Op> Debug for Harness<T, Op> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Harness").finish_non_exhaustive()
    }
}
