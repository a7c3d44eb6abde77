//! Property checks for the CRDT laws, and a test harness for this crate's types and your own.
//!
//! A failed check returns a [`LawViolation`] with the violated law and the states that violate it.
//!
//! | input | function | what it checks |
//! |---|---|---|
//! | two or three states | [`check_lattice`], [`check_delta`], [`check_difference`], [`check_least_difference`] | the laws, on those states |
//! | two states and an encoding | [`check_canonical`] | round trips, and that each state has one encoding |
//! | a [`Subject`] | [`check_script`] on generated [`Script`]s | the specification and all laws, on the states that a script reaches |
//! | a [`Subject`] | [`check_small_scope`] | the specification and all laws, on every state reachable with a few changes |
//!
//! A [`Subject`] adapts your type to the harness. A [`Script`] is a sequence of changes and message
//! deliveries on a few replicas. To generate scripts, enable the feature for your test framework:
//! `proptest`, `quickcheck` or `arbitrary` (for fuzzers).
//!
//! The harness reaches states by running operations, never by filling fields with random data.
//! Random fields would assign one dot to two different events, and correct types would then fail
//! the checks.
//!
//! # Testing your own type
//!
//! This example replicates a high score and the player who achieved it. If `PLANTED` is true, the
//! join has a deliberate bug: when two players have the same score, each replica keeps the player
//! that it received first.
//!
//! ```
//! use crdt::laws::{check_script, check_small_scope};
//! use crdt::laws::{Choice, History, Script, SmallScope, Step, Subject};
//! use crdt::{Difference, Lattice, ReplicaId};
//!
//! /// Ordered by score and then by player. This total order is the lattice order.
//! #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Hash)]
//! struct HighScore<const PLANTED: bool> {
//!     score: u8,
//!     player: u8,
//! }
//!
//! impl<const PLANTED: bool> Lattice for HighScore<PLANTED> {
//!     fn join(&mut self, other: &Self) -> bool {
//!         let grows = if PLANTED { other.score > self.score } else { *other > *self };
//!         if grows {
//!             *self = *other;
//!         }
//!         grows
//!     }
//! }
//!
//! impl<const PLANTED: bool> Difference for HighScore<PLANTED> {
//!     fn difference(&self, other: &Self) -> Self {
//!         if *self > *other { *self } else { Self::default() }
//!     }
//! }
//!
//! // A subject defines how to create, change and read a replica, and which value to expect.
//! struct Board<const PLANTED: bool>(HighScore<PLANTED>);
//!
//! impl<const PLANTED: bool> Subject for Board<PLANTED> {
//!     type State = HighScore<PLANTED>;
//!     type Op = (u8, u8);
//!     type Value = (u8, u8);
//!
//!     fn new(_: ReplicaId) -> Self {
//!         Self(HighScore::default())
//!     }
//!     fn state(&self) -> &Self::State {
//!         &self.0
//!     }
//!     fn join(&mut self, other: &Self::State) -> bool {
//!         self.0.join(other)
//!     }
//!     fn op(choice: Choice) -> (u8, u8) {
//!         (choice.what % 3, choice.which % 3)
//!     }
//!     fn apply(&mut self, &(score, player): &(u8, u8)) -> Self::State {
//!         let played = HighScore { score, player };
//!         let delta = played.difference(&self.0);
//!         self.0 = if played > self.0 { played } else { self.0 };
//!         delta
//!     }
//!     fn value(state: &Self::State) -> (u8, u8) {
//!         (state.score, state.player)
//!     }
//!     // The specification: the best of all visible games, regardless of causal order.
//!     fn expected(history: &History<'_, (u8, u8)>) -> (u8, u8) {
//!         history.events().map(|game| game.op).max().unwrap_or_default()
//!     }
//! }
//!
//! // Without a framework: try every history of two games on three replicas, including ties.
//! let scope = SmallScope::of([(1, 0), (1, 1), (2, 0)]);
//! let violation = check_small_scope::<Board<true>>(&scope).expect_err("a bug was planted");
//!
//! // The violation has a shortest script that reproduces the bug. It prints as Rust code.
//! let script = violation.script.expect("a script was played");
//! assert_eq!(script.steps.len(), 2, "{script}");
//! assert!(check_script::<Board<true>>(&script).is_err());
//!
//! assert_eq!(check_script::<Board<false>>(&script), Ok(()));
//! let states = check_small_scope::<Board<false>>(&scope)?;
//! assert!(states > 1_000, "not vacuous");
//!
//! // With proptest (feature `proptest`): `Script` is `Arbitrary` and shrinks to a few steps.
//! # {
//! use proptest::prelude::any;
//! use proptest::test_runner::{TestError, TestRunner};
//!
//! let found = TestRunner::deterministic().run(&any::<Script>(), |script| {
//!     Ok(check_script::<Board<true>>(&script)?)
//! });
//! let Err(TestError::Fail(_, script)) = found else { panic!("not found: {found:?}") };
//! assert!(script.steps.len() <= 3, "{script}");
//! # }
//!
//! // With quickcheck (feature `quickcheck`): `Script` implements its `Arbitrary` trait too.
//! # {
//! use quickcheck::{Gen, QuickCheck};
//!
//! fn is_lawful(script: Script) -> bool {
//!     check_script::<Board<true>>(&script).is_ok()
//! }
//! let mut quickcheck = QuickCheck::new().rng(Gen::new(30)).tests(1_000);
//! assert!(quickcheck.quicktest(is_lawful as fn(Script) -> bool).is_err());
//! # }
//!
//! // With a fuzzer (feature `arbitrary`): `arbitrary` turns the fuzzer's bytes into a `Script`.
//! # {
//! use arbitrary::{Arbitrary, Unstructured};
//!
//! fn fuzz(bytes: &[u8]) -> Result<(), crdt::laws::LawViolation> {
//!     match Script::arbitrary(&mut Unstructured::new(bytes)) {
//!         Ok(script) => check_script::<Board<true>>(&script),
//!         Err(_too_short) => Ok(()),
//!     }
//! }
//! // Pseudo-random bytes stand in for a coverage-guided fuzzer here.
//! let chance = |n: &u32| Some(n.wrapping_mul(1_664_525).wrapping_add(1_013_904_223));
//! let bytes: Vec<u8> = std::iter::successors(Some(7), chance).map(|n| (n >> 24) as u8).take(60_000).collect();
//! assert!(bytes.chunks(60).any(|bytes| fuzz(bytes).is_err()));
//! # }
//! # Ok::<(), crdt::laws::LawViolation>(())
//! ```
//!
//! In a test crate, write the proptest check as
//! `proptest! { #[test] fn lawful(script: Script) { check_script::<Board<false>>(&script)?; } }`.
//! Write the quickcheck version as `#[quickcheck] fn lawful(script: Script) -> bool { .. }`.
//!
//! To use cargo-fuzz, run `cargo fuzz init`. In `fuzz/Cargo.toml`, add the crate that defines your
//! type and `crdt = { version = "..", features = ["arbitrary"] }`. Then create
//! `fuzz/fuzz_targets/board.rs`:
//!
//! ```no_run
//! #![no_main]
//! # // What the snippet needs of the crate `libfuzzer-sys`, and a type in the place of the one above.
//! # mod libfuzzer_sys {
//! #     macro_rules! fuzz_target {
//! #         (|$input:ident: $of:ty| $body:block) => { pub fn fuzz($input: $of) $body };
//! #     }
//! #     pub(crate) use fuzz_target;
//! # }
//! # use crdt_model::Machine as Board;
//! # fn main() {}
//!
//! libfuzzer_sys::fuzz_target!(|script: crdt::laws::Script| {
//!     // The violation prints the script as Rust code that you can paste into a test.
//!     crdt::laws::check_script::<Board<false>>(&script).unwrap_or_else(|violation| panic!("{violation}"));
//! });
//! ```
//!
//! Run the target with `cargo +nightly fuzz run board -s none`.
//!
//! The repository has a larger example in `crates/crdt/tests/law_kit.rs`. Its deliberate bug is
//! found in the same three ways, and by the fuzz target `fuzz/fuzz_targets/own_type_planted.rs`.
//! For causal types, whose specifications depend on which operations had seen which, see
//! `tests/model/src/subjects/causal.rs`.

mod history;
mod run;
mod script;
mod small_scope;
mod subject;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
pub use history::{Event, History};
pub use run::{check_script, reached_states};
pub use script::{Script, Step};
pub use small_scope::{SmallScope, check_small_scope};
pub use subject::{Choice, Subject};

use core::cmp::Ordering;
use core::fmt::{self, Debug};

use crate::{Difference, Lattice};

/// A failed law check, with a counterexample.
#[doc(alias = "counterexample")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LawViolation {
    /// The name of the violated law.
    pub law: &'static str,
    /// The states that violate the law, formatted for debugging.
    pub states: String,
    /// The script that reproduces the violation, up to the failing step. `None` if the check ran no
    /// script.
    pub script: Option<Script>,
}

impl LawViolation {
    /// The same violation, found behind the first `steps` steps of a script.
    fn in_script(mut self, script: &Script, steps: usize) -> Self {
        let steps = script.steps.iter().take(steps).copied();
        self.script = Some(Script::new(script.replicas, steps));
        self
    }
}

impl fmt::Display for LawViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} does not hold: {}", self.law, self.states)?;
        match &self.script {
            Some(script) => write!(f, "\nin {script}"),
            None => Ok(()),
        }
    }
}

impl core::error::Error for LawViolation {}

fn check(holds: bool, law: &'static str, states: &[&dyn Debug]) -> Result<(), LawViolation> {
    if holds {
        return Ok(());
    }
    Err(LawViolation {
        law,
        states: format!("{states:#?}"),
        script: None,
    })
}

fn join<L: Lattice>(a: &L, b: &L) -> L {
    a.clone().joined(b)
}

/// Checks the lattice laws on three states.
///
/// The join must be idempotent, commutative and associative. It must return `true` exactly when it
/// changes the state, and it must be the least upper bound under `PartialOrd`. `Default` must be
/// bottom.
///
/// # Errors
/// The first violated law.
///
/// ```
/// use crdt::{laws, ReplicaId, VersionVector};
///
/// let [a, b, c]: [VersionVector; 3] =
///     [1, 2, 3].map(|n| [(ReplicaId(n), n)].into_iter().collect());
/// laws::check_lattice(&a, &b, &c)?;
/// # Ok::<(), laws::LawViolation>(())
/// ```
pub fn check_lattice<L: Lattice>(a: &L, b: &L, c: &L) -> Result<(), LawViolation> {
    let mut ab = a.clone();
    let grew = ab.join(b);
    check(join(a, a) == *a, "idempotence", &[a])?;
    check(ab == join(b, a), "commutativity", &[a, b])?;
    check(
        join(&ab, c) == join(a, &join(b, c)),
        "associativity",
        &[a, b, c],
    )?;
    check(grew == (ab != *a), "join says whether it grew", &[a, b])?;
    check(*a <= ab && *b <= ab, "join is an upper bound", &[a, b, &ab])?;
    check((a <= b) == (ab == *b), "order agrees with join", &[a, b])?;
    check(
        (a == b) == (a.partial_cmp(b) == Some(Ordering::Equal)),
        "order agrees with equality",
        &[a, b],
    )?;
    check(
        L::default() <= *a && join(&L::default(), a) == *a,
        "default is bottom",
        &[a],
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
    check(before <= after, "mutators inflate", &[before, after])?;
    check(
        before.clone().joined(delta) == *after,
        "delta equals full state",
        &[before, delta, after],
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
/// use crdt::{laws, ReplicaId, VersionVector};
///
/// let [a, b]: [VersionVector; 2] = [1, 2].map(|n| [(ReplicaId(n), n)].into_iter().collect());
/// laws::check_difference(&a, &b)?;
/// # Ok::<(), laws::LawViolation>(())
/// ```
pub fn check_difference<L: Difference>(a: &L, b: &L) -> Result<(), LawViolation> {
    let delta = a.difference(b);
    let mut joined = b.clone();
    let news = joined.join_news(a);
    check(
        b.clone().joined(&delta) == b.clone().joined(a),
        "the difference brings what was missing",
        &[a, b, &delta],
    )?;
    check(delta <= *a, "the difference is a part", &[a, b, &delta])?;
    check(
        (delta == L::default()) == (a <= b),
        "nothing missing, nothing sent",
        &[a, b, &delta],
    )?;
    check(
        delta.difference(b) == delta,
        "the difference is minimal",
        &[a, b, &delta],
    )?;
    check(
        news == delta && joined == b.clone().joined(a),
        "joining returns the news",
        &[a, b, &news],
    )
}

/// Checks the laws of [`check_difference`], and that the difference contains nothing that `b`
/// already has.
///
/// Specifically, `a.difference(b)` must not change if `b` is first joined into `a`. This law
/// applies to types that have a unique smallest difference, as most do; see
/// [`Subject::DIFFERENCE_IS_LEAST`].
///
/// Two states are not enough to show that no smaller delta would work. [`check_script`] and
/// [`check_small_scope`] run this check and also compare the difference with the other states that
/// they reach.
///
/// # Errors
/// The first violated law.
pub fn check_least_difference<L: Difference>(a: &L, b: &L) -> Result<(), LawViolation> {
    check_difference(a, b)?;
    let (delta, of_both) = (a.difference(b), join(a, b).difference(b));
    check(
        of_both == delta,
        "the difference has nothing that the other side has",
        &[a, b, &delta, &of_both],
    )
}

/// Checks on two states that an encoding round-trips and is canonical.
///
/// Each state must decode to an equal state, which must encode to the same bytes again. The two
/// states must have the same bytes if and only if they are equal. For a useful test, pass equal
/// states that were built in different ways, such as the final states returned by
/// [`reached_states`].
///
/// # Errors
/// The first violated law.
///
/// ```
/// use crdt::{laws, Dot, CausalContext, ReplicaId};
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
        let law = "a state comes back as it went";
        check(decoded.as_ref() == Some(state), law, &[state, &decoded])?;
        let law = "a state that came back has the same bytes";
        let again = decoded.as_ref().map(&encode);
        check(again.as_ref() == Some(bytes), law, &[state, &bytes, &again])?;
    }
    let law = "equal states have equal bytes";
    check((a == b) == (bytes[0] == bytes[1]), law, &[a, b, &bytes])
}

/// The order of two states of which it is known whether each includes the other.
pub(crate) const fn order_of_inclusion(a_below_b: bool, b_below_a: bool) -> Option<Ordering> {
    match (a_below_b, b_below_a) {
        (true, true) => Some(Ordering::Equal),
        (true, false) => Some(Ordering::Less),
        (false, true) => Some(Ordering::Greater),
        (false, false) => None,
    }
}

/// The order of two states of which the orders of two parts are known.
pub(crate) fn product_order(first: Ordering, second: Ordering) -> Option<Ordering> {
    match (first, second) {
        (Ordering::Equal, order) | (order, Ordering::Equal) => Some(order),
        (first, second) => (first == second).then_some(first),
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;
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
            match LAZY {
                true if self <= other => Self::default(),
                true => self.clone(),
                false => Self(self.0.difference(&other.0).copied().collect()),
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
