//! Property checks for the CRDT laws, and a test harness for this crate's types and your own.
//!
//! A failed check returns a [`LawViolation`] with the violated law as a formula, its inputs, and
//! the results of both sides.
//!
//! | To test | Use |
//! |---|---|
//! | your own merge, messages or deltas | [`Harness`] |
//! | a document type, such as a derived struct | `check_document` (feature `json`); your own key and value types need [`Sample`] |
//! | that a document does not grow with edits that cancel out | `check_growth` (feature `json`) |
//!
//! Most users need nothing else. The other checks serve implementers of this crate's traits:
//!
//! | input | function | what it checks |
//! |---|---|---|
//! | a [`Crdt`](trait@crate::Crdt) type that is never saved | [`check`] | the laws of `check_document`, except saving, sync, patches and undo |
//! | two or three states | [`check_lattice`], [`check_delta`], [`check_difference`], [`check_least_difference`] | the laws, on those states |
//! | two states and an encoding | [`check_canonical`] | round trips, and that each state has one encoding |
//!
//! A [`Script`] is a sequence of changes and message deliveries on a few replicas. The kit reaches
//! states by running operations, never by filling fields with random data. Random fields would
//! assign one dot to two different events, and correct types would then fail the checks.
//!
//! # Testing your own type
//!
//! Enable the feature of each framework that should generate scripts: `proptest`, `quickcheck`, or
//! `arbitrary` for fuzzers.
//!
//! ```toml
//! crdt = { git = "https://REPOSITORY-URL", features = ["arbitrary", "proptest", "quickcheck"] }
//! ```
//!
//! This example tests a register that holds a time and a value.
//!
//! ```
//! use crdt::laws::{Harness, Script};
//!
//! fn harness() -> Harness<(u64, u8), u8> {
//!     Harness::new(
//!         |_replica| (0, 0),
//!         |register, other| *register = *other.max(register),
//!         |register, event| *register = (event.time().0, event.op),
//!     )
//! }
//!
//! proptest::proptest!(|(script: Script)| harness().check_script(&script)?);
//! quickcheck::quickcheck(harness());
//!
//! // The register needs rising timestamps. Two writes at one clock reading break it.
//! let violation = harness().hostile_clocks().check().expect_err("a write is undone");
//! assert_eq!(violation.law, "an operation survives a join with the previous state");
//! ```
//!
//! `docs/library/laws.md` in the repository covers fuzzing, specifications, encodings and your own
//! generators.

mod action;
#[cfg(feature = "json")]
mod document;
mod generate;
#[cfg(feature = "json")]
mod growth;
mod harness;
mod history;
mod lattices;
mod panics;
#[cfg(feature = "cluster")]
mod recording;
mod report;
mod run;
mod script;
mod shrink;
mod small_scope;
#[cfg(any(feature = "arbitrary", feature = "proptest", feature = "quickcheck"))]
mod strategies;
mod subject;
#[cfg(feature = "json")]
mod template;
mod tracker;
#[cfg(feature = "json")]
mod upgrade;
#[cfg(feature = "json")]
mod versions;
mod violation;

pub use crate::traits::{Choices, Generate, Sample, SampleEdit};
pub use action::Action;
use alloc::vec::Vec;
#[cfg(feature = "derive")]
pub use crdt_derive::Sample;
#[cfg(feature = "json")]
pub use document::{check_document, check_document_script};
pub use generate::check;
#[cfg(feature = "json")]
pub use growth::check_growth;
pub use harness::{Delivery, Harness, Summary};
pub use history::{Event, History};
pub use script::{Script, Step};
pub use subject::Choice;
#[cfg(feature = "json")]
pub use template::check_template_upgrade;
#[cfg(feature = "json")]
pub use upgrade::{check_upgrade, check_upgrade_script};
#[cfg(feature = "json")]
pub use versions::{check_versions, check_versions_script};
pub use violation::LawViolation;
pub(crate) use violation::check_equal;

// The checks of this crate's own types, which any release may change.
#[doc(hidden)]
pub use {
    generate::Generated,
    small_scope::{SmallScope, check_small_scope},
    subject::Subject,
    subject::driver::{check_and_shrink, check_script, reached_states},
};

/// Only for the other crates of this project. Any release may change it.
#[cfg(feature = "cluster")]
#[doc(hidden)]
pub mod internal {
    pub use super::harness::orders::check_some_order;
    pub use super::recording::Recording;
    pub use super::report::place::side_by_side;
}
use violation::{Inputs, check_below, check_specified, violated};

use core::cmp::Ordering;
use core::fmt::Debug;

use crate::lattice::{Difference, Lattice};

/// The label of the difference in formulas.
const DIFFERENCE: &str = "a.difference(b)";

fn join<L: Lattice>(a: &L, b: &L) -> L {
    a.clone().joined(b)
}

/// Checks that `join` is idempotent, commutative and associative on three states.
pub(crate) fn check_merge<T: PartialEq + Debug>(
    [a, b, c]: [&T; 3],
    join: &dyn Fn(&T, &T) -> Result<T, LawViolation>,
) -> Result<(), LawViolation> {
    check_equal("idempotence", &[], ("join(a, a)", &join(a, a)?), ("a", a))?;
    let ab = join(a, b)?;
    check_equal(
        "commutativity",
        &[("a", a), ("b", b)],
        ("join(a, b)", &ab),
        ("join(b, a)", &join(b, a)?),
    )?;
    check_equal(
        "associativity",
        &[("a", a), ("b", b), ("c", c)],
        ("join(join(a, b), c)", &join(&ab, c)?),
        ("join(a, join(b, c))", &join(a, &join(b, c)?)?),
    )
}

/// Checks the lattice laws on three states.
///
/// The join must be idempotent, commutative and associative. It must return `true` exactly when it
/// changes the state, and it must be the least upper bound under `PartialOrd`. `Default` must be
/// bottom, and [`Lattice::join_owned`] must agree with the join.
///
/// # Errors
/// The first violated law.
///
/// ```
/// use crdt::causal::VersionVector;
/// use crdt::{laws, ReplicaId};
///
/// let [a, b, c]: [VersionVector; 3] =
///     [1, 2, 3].map(|n| [(ReplicaId(n), n)].into_iter().collect());
/// laws::check_lattice(&a, &b, &c)?;
/// # Ok::<(), laws::LawViolation>(())
/// ```
pub fn check_lattice<L: Lattice>(a: &L, b: &L, c: &L) -> Result<(), LawViolation> {
    let mut ab = a.clone();
    let grew = ab.join(b);
    let both: &Inputs<'_> = &[("a", a), ("b", b)];
    check_merge([a, b, c], &|a, b| Ok(join(a, b)))?;
    let joined: &[(&str, &dyn Debug)] = &[("a", a), ("b", b), ("join(a, b)", &ab)];
    check_equal(
        "join says whether it grew",
        joined,
        ("a.join(b)", &grew),
        ("(join(a, b) != a)", &(ab != *a)),
    )?;
    let law = "join is an upper bound";
    check_below(law, &[("b", b)], ("a", a), ("join(a, b)", &ab))?;
    check_below(law, &[("a", a)], ("b", b), ("join(a, b)", &ab))?;
    check_equal(
        "order agrees with join",
        joined,
        ("(a <= b)", &(a <= b)),
        ("(join(a, b) == b)", &(ab == *b)),
    )?;
    let is_same_rank = a.partial_cmp(b) == Some(Ordering::Equal);
    check_equal(
        "order agrees with equality",
        both,
        ("(a == b)", &(a == b)),
        ("(a.partial_cmp(b) == Some(Equal))", &is_same_rank),
    )?;
    let law = "default is bottom";
    let bottom = L::default();
    check_below(law, &[], ("default()", &bottom), ("a", a))?;
    let joined = ("join(default(), a)", &join(&bottom, a));
    check_equal(law, &[("default()", &bottom)], joined, ("a", a))?;
    check_owned(a, b)?;
    check_owned(b, a)
}

fn check_owned<L: Lattice>(a: &L, b: &L) -> Result<(), LawViolation> {
    let mut owned = a.clone();
    let mut borrowed = a.clone();
    check_equal(
        "join_owned agrees with join",
        &[("a", a), ("b", b)],
        (
            "(a.join_owned(b), a)",
            &(owned.join_owned(b.clone()), owned),
        ),
        ("(a.join(b), a)", &(borrowed.join(b), borrowed)),
    )
}

/// Checks a mutation that changed `before` into `after` and returned `delta`.
///
/// `after` must be greater than or equal to `before`, and joining `delta` into `before` must
/// produce `after`.
///
/// # Errors
/// The first violated law.
pub fn check_delta<L: Lattice>(before: &L, after: &L, delta: &L) -> Result<(), LawViolation> {
    let law = "mutators inflate";
    check_below(law, &[], ("before", before), ("after", after))?;
    check_equal(
        "delta equals full state",
        &[("before", before), ("delta", delta)],
        ("join(before, delta)", &join(before, delta)),
        ("after", after),
    )
}

/// Checks the laws that every [`Difference`] implementation must satisfy.
///
/// For `d = a.difference(b)`:
///
/// - Joining `d` into `b` has the same result as joining `a` into `b`.
/// - `d <= a`.
/// - `d` is bottom if and only if `a <= b`.
/// - `d.difference(b)` equals `d`.
/// - [`Difference::join_news`] returns `d` when it joins `a` into `b`.
///
/// An implementation that returns all of `a` whenever `b` lacks anything passes these checks. Use
/// [`check_least_difference`] to detect that.
///
/// # Errors
/// The first violated law.
///
/// ```
/// use crdt::causal::VersionVector;
/// use crdt::{laws, ReplicaId};
///
/// let [a, b]: [VersionVector; 2] = [1, 2].map(|n| [(ReplicaId(n), n)].into_iter().collect());
/// laws::check_difference(&a, &b)?;
/// # Ok::<(), laws::LawViolation>(())
/// ```
pub fn check_difference<L: Difference>(a: &L, b: &L) -> Result<(), LawViolation> {
    let delta = a.difference(b);
    let mut joined = b.clone();
    let news = joined.join_news(a);
    let both: &Inputs<'_> = &[("a", a), ("b", b)];
    let sum = join(b, a);
    let with_delta: &Inputs<'_> = &[("a", a), ("b", b), (DIFFERENCE, &delta)];
    check_equal(
        "the difference brings what was missing",
        with_delta,
        ("join(b, a.difference(b))", &join(b, &delta)),
        ("join(b, a)", &sum),
    )?;
    let law = "the difference is a part";
    check_below(law, &[("b", b)], (DIFFERENCE, &delta), ("a", a))?;
    check_equal(
        "nothing missing, nothing sent",
        with_delta,
        ("(a.difference(b) == default())", &(delta == L::default())),
        ("(a <= b)", &(a <= b)),
    )?;
    check_equal(
        "the difference is minimal",
        both,
        ("a.difference(b).difference(b)", &delta.difference(b)),
        (DIFFERENCE, &delta),
    )?;
    let law = "joining returns the news";
    check_equal(law, both, ("b.join_news(a)", &news), (DIFFERENCE, &delta))?;
    let after = ("b after b.join_news(a)", &joined);
    check_equal(law, both, after, ("join(b, a)", &sum))
}

/// Checks the laws of [`check_difference`], and that the difference contains nothing that `b`
/// already has.
///
/// Specifically, `a.difference(b)` must not change if `b` is first joined into `a`. This law
/// applies to types that have a unique smallest difference, as most do.
///
/// Two states are not enough to show that no smaller delta would work.
///
/// # Errors
/// The first violated law.
pub fn check_least_difference<L: Difference>(a: &L, b: &L) -> Result<(), LawViolation> {
    check_difference(a, b)?;
    let delta = a.difference(b);
    let of_both = join(a, b).difference(b);
    check_equal(
        "the difference has nothing that the other side has",
        &[("a", a), ("b", b)],
        ("join(a, b).difference(b)", &of_both),
        (DIFFERENCE, &delta),
    )
}

/// Checks on two states that an encoding round-trips and is canonical.
///
/// Each state must decode to an equal state, which must encode to the same bytes again. The two
/// states must have the same bytes if and only if they are equal. For a useful test, pass equal
/// states that were built in different ways.
///
/// # Errors
/// The first violated law.
///
/// ```
/// use crdt::causal::{Dot, CausalContext};
/// use crdt::{laws, ReplicaId};
///
/// let dots = [1, 2, 3].map(|counter| Dot::new(ReplicaId(7), counter));
/// let forwards: CausalContext = dots.into_iter().collect();
/// let backwards: CausalContext = dots.into_iter().rev().collect();
/// laws::check_canonical(
///     &forwards,
///     &backwards,
///     |context| serde_json::to_vec(context).expect("contexts encode"),
///     |bytes| serde_json::from_slice(bytes).ok(),
/// )?;
/// # Ok::<(), laws::LawViolation>(())
/// ```
pub fn check_canonical<T: PartialEq + Debug>(
    a: &T,
    b: &T,
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Option<T>,
) -> Result<(), LawViolation> {
    let bytes = [a, b].map(&encode);
    for (state, bytes) in [a, b].into_iter().zip(&bytes) {
        let decoded = decode(bytes);
        check_equal(
            "a state comes back as it went",
            &[("encode(state)", bytes)],
            ("decode(encode(state))", &decoded.as_ref()),
            ("Some(state)", &Some(state)),
        )?;
        let again = decoded.as_ref().map(&encode).unwrap_or_default();
        check_equal(
            "a state that came back has the same bytes",
            &[("state", state)],
            ("encode(decode(encode(state)))", &again),
            ("encode(state)", bytes),
        )?;
    }
    let [of_a, of_b] = &bytes;
    check_equal(
        "equal states have equal bytes",
        &[("a", a), ("b", b), ("encode(a)", of_a), ("encode(b)", of_b)],
        ("(a == b)", &(a == b)),
        ("(encode(a) == encode(b))", &(of_a == of_b)),
    )
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;
    use crate::lattice::order_of_inclusion;
    use crate::{CausalContext, Dot, ReplicaId};

    /// A context that its replica adds dots to; `DEAF` ones never show what others did.
    struct Seen<const DEAF: bool>(ReplicaId, CausalContext);

    impl<const DEAF: bool> Subject for Seen<DEAF> {
        type State = CausalContext;
        type Op = ();
        type Value = Vec<Dot>;

        fn new(replica: ReplicaId) -> Self {
            Self(replica, CausalContext::default())
        }

        fn state(&self) -> &CausalContext {
            &self.1
        }

        fn join(&mut self, other: &CausalContext) -> bool {
            self.1.join(other)
        }

        fn op(_: Choice) {}

        fn apply(&mut self, (): &()) -> CausalContext {
            let dot = Dot::new(self.0, self.1.last_counter(self.0) + 1);
            self.1.insert(dot);
            [dot].into_iter().collect()
        }

        fn value(state: &CausalContext) -> Vec<Dot> {
            state.dots().collect()
        }

        fn expected(history: &History<'_, ()>) -> Vec<Dot> {
            let events = history.survivors(|(), _| DEAF);
            let mut dots: Vec<Dot> = events.map(|event| event.dot).collect();
            dots.sort_unstable();
            dots
        }
    }

    /// A set that only grows. A `LAZY` one sends all that it has wherever anything is missing.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    struct Numbers<const LAZY: bool>(BTreeSet<u8>);

    impl<const LAZY: bool> PartialOrd for Numbers<LAZY> {
        fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
            order_of_inclusion(self.0.is_subset(&other.0), other.0.is_subset(&self.0))
        }
    }

    impl<const LAZY: bool> Lattice for Numbers<LAZY> {
        fn join(&mut self, other: &Self) -> bool {
            let held = self.0.len();
            self.0.extend(&other.0);
            self.0.len() > held
        }
    }

    impl<const LAZY: bool> Difference for Numbers<LAZY> {
        fn difference(&self, other: &Self) -> Self {
            if !LAZY {
                Self(self.0.difference(&other.0).copied().collect())
            } else if self <= other {
                Self::default()
            } else {
                self.clone()
            }
        }
    }

    fn difference_of<const LAZY: bool>(a: &[u8], b: &[u8]) -> Result<(), &'static str> {
        let [a, b] = [a, b].map(|numbers| Numbers::<LAZY>(numbers.iter().copied().collect()));
        check_least_difference(&a, &b).map_err(|violation| violation.law)
    }

    #[test]
    fn a_difference_that_sends_all_or_nothing_is_found_out() {
        for (a, b) in [(&[1, 2][..], &[2, 3][..]), (&[1, 2], &[3]), (&[1], &[])] {
            assert_eq!(difference_of::<false>(a, b), Ok(()));
            let law = "the difference has nothing that the other side has";
            let is_honest = b.is_empty();
            let expected = if is_honest { Ok(()) } else { Err(law) };
            assert_eq!(difference_of::<true>(a, b), expected, "{a:?} {b:?}");
        }
    }

    #[test]
    fn violation_shows_the_formula_the_inputs_and_both_results() {
        let [a, b] = [[1, 2], [2, 3]].map(|numbers| Numbers::<true>(numbers.into()));
        let violation = check_least_difference(&a, &b).expect_err("it sends everything");
        let report = "  required: join(a, b).difference(b) == a.difference(b)
  a = Numbers({1, 2})
  b = Numbers({2, 3})
  join(a, b).difference(b) = Numbers({1, 2, 3})
  a.difference(b) = Numbers({1, 2})";
        assert_eq!(violation.states, report);
        let violation = check_delta(&a, &b, &b).expect_err("an element was lost");
        let report = "  required: before <= after
  before = Numbers({1, 2})
  after = Numbers({2, 3})";
        assert_eq!(violation.states, report);
    }

    #[test]
    fn a_small_scope_visits_every_crossing_of_deltas_and_states() {
        let scope = SmallScope::of([(0, 0)]);
        // The start; and one change, by any of three replicas, that has or has not reached each of the others.
        assert_eq!(
            check_small_scope::<Seen<false>>(&scope.clone().with(3, 1)),
            Ok(13)
        );
        let states = check_small_scope::<Seen<false>>(&scope).expect("contexts obey");
        assert!(states > 100, "{states}");
    }

    #[test]
    fn a_violation_carries_the_shortest_script_that_shows_it() {
        let violation = check_small_scope::<Seen<true>>(&SmallScope::of([(0, 0)]));
        let violation = violation.expect_err("the second change undoes the first");
        assert_eq!(violation.law, "a replica shows what its history specifies");
        let report = "the law \"a replica shows what its history specifies\" does not hold
  required: value(state) == expected(history)
  state = CausalContext(<1:2>)
  history = [(Dot(1.1), ()), (Dot(1.2), ())]
  value(state) = [Dot(1.1), Dot(1.2)]
  expected(history) = [Dot(1.2)]
in ";
        assert!(violation.to_string().starts_with(report), "{violation}");
        let script = violation.script.expect("a script found it");
        let steps = [Step::change(0, 0, 0), Step::change(0, 0, 0)];
        assert_eq!(script, Script::new(3, steps));
        assert!(check_script::<Seen<true>>(&script).is_err());
        assert_eq!(check_script::<Seen<false>>(&script), Ok(()));
    }

    #[test]
    fn values_are_compared_only_where_nothing_overtook() {
        let [first, second] = [Step::change(0, 0, 0); 2];
        let overtaken = [first, second, Step::deliver(1, 1)];
        let states = reached_states::<Seen<false>>(&Script::new(3, overtaken)).expect("lawful");
        assert_eq!(states[3].to_string(), "<1:0+2>");
        assert_eq!(
            check_script::<Seen<false>>(&Script::new(3, overtaken)),
            Ok(())
        );
    }
}
