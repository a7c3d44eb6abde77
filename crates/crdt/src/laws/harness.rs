//! The short way to test a type: a constructor, a merge function and operations.

mod checks;
mod clones;
mod driver;
mod exhaustive;
mod large;
mod messages;
pub(super) mod orders;
mod summary;
mod times;

use alloc::boxed::Box;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt::{self, Debug};

use super::history::MAX_RUN_CHANGES;
use super::run::Checked;
use super::{Event, History, check_equal, check_lattice, check_specified};
use crate::causal::ReplicaId;
use crate::lattice::Lattice;
pub use messages::Delivery;
use messages::Message;
pub use summary::Summary;

/// The most replicas. With one change each, a `u8` can still name every change of a script.
const MAX_CROWD: u8 = 64;

/// The changes of a large run by default. Its counters and times then still fit into a `u8`.
const LARGE_CHANGES: usize = 250;

type Merge<T> = dyn Fn(&mut T, &T);
/// Performs an operation.
type Apply<T, Op> = dyn Fn(&mut T, &Event<Op>) -> Checked<Output<T>>;
type Take<T> = dyn Fn(&mut T) -> Rc<dyn Message<T>>;
/// Checks a state, and calls the function if it cannot decide.
type Property<T, Op> = dyn Fn(&T, &History<'_, Op>, &dyn Fn()) -> Checked;
type RoundTrip<T> = dyn Fn(&T, ReplicaId) -> Result<T, String>;
type LatticeLaws<T> = fn(&T, &T, &T) -> Checked;
type Order<T> = fn(&T, &T) -> Option<Ordering>;

/// What an operation returns for the other replicas.
enum Output<T> {
    Nothing,
    Delta(T),
    Message(Rc<dyn Message<T>>),
}

/// Tests the merge of any type that has `Debug` and `PartialEq`.
///
/// The harness performs operations on a few replicas. It merges their current and earlier
/// states in any order, with losses and duplicates, and checks that:
///
/// - The merge is idempotent, commutative and associative.
/// - Merging in the state from before an operation never undoes that operation.
/// - The state after an operation and its merge with the previous state stay equal when both merge
///   an earlier state. This exposes a lost tombstone that `==` ignores.
/// - All replicas are equal after they have exchanged their states.
///
/// | Your type | Constructor |
/// |---|---|
/// | implements [`Lattice`] | [`for_lattice`](Self::for_lattice) |
/// | merges states | [`new`](Self::new), or [`without_clone`](Self::without_clone) |
/// | returns deltas that are states | [`with_deltas`](Self::with_deltas) |
/// | sends operations, or deltas of their own type | [`with_messages`](Self::with_messages) |
/// | collects a delta until the caller takes it | [`with_pending`](Self::with_pending) |
///
/// A merge can obey these laws and still lose data, so add [`some_order`](Self::some_order) or a
/// [`specification`](Self::specification). Failure reports refer to your merge function as `join`.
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
    apply: Box<Apply<T, Op>>,
    /// `None` for a type that only has messages.
    merge: Option<Box<Merge<T>>>,
    /// `None` if a state is copied through its encoding, or not at all.
    clone: Option<fn(&T) -> T>,
    has_deltas: bool,
    /// `Some` for a type with messages.
    delivery: Option<Delivery>,
    take: Option<Box<Take<T>>>,
    equal: fn(&T, &T) -> bool,
    order: Option<Order<T>>,
    lattice_laws: Option<LatticeLaws<T>>,
    properties: Vec<Box<Property<T, Op>>>,
    round_trip: Option<Box<RoundTrip<T>>>,
    has_hostile_clocks: bool,
    has_sequential_model: bool,
    /// The number of replicas of an additional run, or 0.
    crowd: u8,
    large_changes: usize,
}

impl<T: Lattice + 'static, Op: Debug> Harness<T, Op> {
    /// Creates a harness for a [`Lattice`], in which `apply` performs `event.op`.
    ///
    /// Besides the laws of [`new`](Self::new), it checks those of [`check_lattice`]: the result of
    /// `join`, the order, and that `default()` is below every state.
    ///
    /// ```
    /// use crdt::{GSet, laws::Harness};
    ///
    /// Harness::<GSet<u8>, u8>::for_lattice(|set, event| _ = set.insert(event.op)).check()?;
    /// # Ok::<(), crdt::laws::LawViolation>(())
    /// ```
    pub fn for_lattice(apply: impl Fn(&mut T, &Event<Op>) + 'static) -> Self {
        Self {
            lattice_laws: Some(check_lattice),
            ..Self::new(|_| T::default(), T::join, apply)
        }
    }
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
        Self::without_output(new, apply).merge(merge)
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
            apply: Box::new(move |state, event| Ok(Output::Delta(apply(state, event)))),
            has_deltas: true,
            ..Self::new(new, merge, |_, _| ())
        }
    }

    /// Adds the merge of states, as for [`new`](Self::new), to a harness with messages. For a type
    /// without `Clone`, test that merge in a second harness, from `without_clone`.
    ///
    /// The harness then checks the laws of that merge, and mixes it with the messages. Under
    /// [`Delivery::Causal`], a replica takes its pending delta before it sends its state, and never
    /// receives a message whose change it has merged.
    pub fn merge<R>(self, merge: impl Fn(&mut T, &T) -> R + 'static) -> Self {
        Self {
            clone: Some(T::clone),
            ..self.with_merge(merge)
        }
    }
}

impl<T: Debug + PartialEq, Op: Debug> Harness<T, Op> {
    /// Creates a harness like [`new`](Self::new), for a type that has no `Clone`, or whose clones
    /// share data. The harness copies a state through its [`encoding`](Self::encoding).
    pub fn without_clone<R, E: Debug>(
        new: impl Fn(ReplicaId) -> T + 'static,
        merge: impl Fn(&mut T, &T) -> R + 'static,
        apply: impl Fn(&mut T, &Event<Op>) + 'static,
        encode: impl Fn(&T) -> Vec<u8> + 'static,
        decode: impl Fn(&[u8], ReplicaId) -> Result<T, E> + 'static,
    ) -> Self {
        let harness = Self::without_output(new, apply);
        harness.with_merge(merge).encoding(encode, decode)
    }

    fn without_output(
        new: impl Fn(ReplicaId) -> T + 'static,
        apply: impl Fn(&mut T, &Event<Op>) + 'static,
    ) -> Self {
        Self {
            new: Box::new(new),
            apply: Box::new(move |state, event| {
                apply(state, event);
                Ok(Output::Nothing)
            }),
            merge: None,
            clone: None,
            has_deltas: false,
            delivery: None,
            take: None,
            equal: T::eq,
            order: None,
            lattice_laws: None,
            properties: Vec::new(),
            round_trip: None,
            has_hostile_clocks: false,
            has_sequential_model: false,
            crowd: 0,
            large_changes: LARGE_CHANGES,
        }
    }

    fn with_merge<R>(mut self, merge: impl Fn(&mut T, &T) -> R + 'static) -> Self {
        self.merge = Some(Box::new(move |state, other| {
            merge(state, other);
        }));
        self
    }

    /// Compares states with `equal` instead of `==`.
    ///
    /// Use this if `==` includes data that is local to a replica, such as its ID, a cache or a
    /// pending delta. Compare all other data, including tombstones, to find bugs sooner.
    pub fn equality(self, equal: fn(&T, &T) -> bool) -> Self {
        Self { equal, ..self }
    }

    /// Adds a check against a reference model: on each replica, `value(state)` must equal
    /// `expected(history)`, where `history` contains the operations that the replica has seen.
    ///
    /// The harness checks this only on causally consistent histories, in which [`History::sees`] is
    /// transitive. `expected` can therefore assume causal delivery, even if the type's deltas
    /// arrive out of order.
    pub fn specification<V: PartialEq + Debug>(
        mut self,
        value: impl Fn(&T) -> V + 'static,
        expected: impl Fn(&History<'_, Op>) -> V + 'static,
    ) -> Self {
        self.properties.push(Box::new(move |state, history, _| {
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
        self.properties.push(Box::new(move |state, _, _| {
            let result = ("invariant(state)", &holds(state));
            check_equal(name, &[("state", state)], result, ("expected", &true))
        }));
        self
    }

    /// Makes the harness pass every state that it sends through `encode` and `decode`, including
    /// the deltas of [`with_deltas`](Self::with_deltas).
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

    /// Adds a check against a sequential model, such as a `Vec` for a list: after each operation,
    /// `value(state)` must be the result of `apply` on the value before it.
    ///
    /// Each script also runs as 40 operations on one replica. That finds bugs that need larger
    /// counters, such as an ID "10" that sorts before "9".
    pub fn sequential<V: PartialEq + Debug>(
        mut self,
        value: impl Fn(&T) -> V + 'static,
        apply: impl Fn(&mut V, &Event<Op>) + 'static,
    ) -> Self
    where
        T: 'static,
        Op: 'static,
    {
        let perform = self.apply;
        self.apply = Box::new(move |state, event| {
            let before = value(state);
            let mut model = value(state);
            apply(&mut model, event);
            let output = perform(state, event)?;
            check_equal(
                driver::SEQUENTIAL,
                &[("value(before)", &before), ("op", &event.op)],
                ("value(after)", &value(state)),
                ("apply(value(before), op)", &model),
            )?;
            Ok(output)
        });
        self.has_sequential_model = true;
        self
    }

    /// Adds a check that `compare`, such as `PartialOrd::partial_cmp`, is the order of the merge:
    /// `a <= b` exactly if merging `a` into `b` changes nothing.
    ///
    /// A wrong order makes a caller skip states that it needs. A derived `PartialOrd` is usually
    /// wrong, because it is lexicographic. A harness without a merge ignores this option.
    pub fn order(mut self, compare: fn(&T, &T) -> Option<Ordering>) -> Self {
        self.order = Some(compare);
        self
    }

    /// Sets the number of operations in a large run: 250 by default, at most 512, or 0 for no large
    /// runs.
    ///
    /// About one random script in five also seeds such a run. A script whose indices are all in
    /// range, such as one from a report, never does. The operations have mostly distinct values,
    /// and replicas merge at many sizes. That finds the bugs of types that behave differently above
    /// some size, such as sketches and top-k lists. If that size is near 512 or above, lower it for
    /// the test.
    ///
    /// A large run prefers the operations that lengthen the state's `Debug` form, and reaches at
    /// most about 200 elements. A third of the runs hold some of an operation's first three values
    /// constant, which fills the entry of one key. The distinct values come from `Sample`, so an
    /// `element % 4` in your operation defeats them, as does a short list for `check_script_with`.
    /// Large runs make the test of a plain set about three times as long.
    ///
    /// An operation that panics in a large run only ends that run, because its type may have a
    /// capacity. The [`summary`](Self::summary) counts those runs. If the merge panics at that
    /// capacity, pass a number that the type can hold. Do the same under a fuzzer, in WebAssembly
    /// or with `panic = "abort"`, where no panic can be caught. The harness leaves out the runs
    /// under one key there.
    pub fn large_runs(mut self, operations: usize) -> Self {
        self.large_changes = operations.min(MAX_RUN_CHANGES);
        self
    }

    /// Also runs each script among `count` replicas, but at most 64. Each replica that the script
    /// does not name first performs one of the script's operations, and sends the result.
    ///
    /// This finds bugs that need many writers, such as a clock that is cut to a fixed size. Choose
    /// a count well above that size, because some operations change nothing.
    pub fn replicas(mut self, count: usize) -> Self {
        self.crowd = count.min(MAX_CROWD.into()) as u8;
        self
    }
}

impl<T, Op> Debug for Harness<T, Op> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Harness").finish_non_exhaustive()
    }
}
