//! The laws that apply to a [`Subject`].

use alloc::vec;
use alloc::vec::Vec;
use core::hash::{BuildHasher as _, Hash};
use core::marker::PhantomData;
use foldhash::quality::FixedState;

use crate::causal::ReplicaId;
use crate::lattice::{Difference, Lattice};
use crate::laws::run::{Checked, Driver, Run, Traits, distinct};
use crate::laws::shrink::{attempt, shrinking};
use crate::laws::{
    Choice, DIFFERENCE, Event, History, Inputs, LawViolation, Script, Subject, check_delta,
    check_difference, check_equal, check_lattice, check_least_difference, check_specified,
    violated,
};

/// Triples of reached states on which one script checks the laws of the lattice.
const TRIPLES: usize = 32;
/// Pairs of reached states on which one script checks the difference.
const PAIRS: usize = 16;

/// Runs a script and checks the subject against its specification and all laws.
///
/// After each step, the function checks that:
///
/// - A join produced the least upper bound, and returned `true` exactly if the state changed.
/// - Joining the delta of a change has the same effect as the change itself.
/// - The replica's value matches the specification for its visible history. This check is postponed
///   while the replica lacks deltas that causally precede deltas it has received.
///
/// After the last step, the function checks that:
///
/// - The lattice and difference laws hold on a sample of the states and deltas that were reached.
/// - Joining the deltas in other orders and with duplicates produces the same state.
/// - After exchanging their states, all replicas are equal, have equal hashes, and match the
///   specification for the full history.
///
/// # Errors
/// The first violated law, with the script up to the failing step.
pub fn check_script<S: Subject>(script: &Script) -> Result<(), LawViolation> {
    let driver = SubjectDriver::<S>::NEW;
    let mut run = Run::new(&driver, script.replicas);
    let result = run.check(&script.steps);
    result.map_err(|violation| run.report(violation))
}

/// Checks a script like [`check_script`], and shrinks it if it fails.
///
/// Use this function in a fuzz target, because a fuzzer does not shrink scripts. The function also
/// helps under proptest, whose own shrinking stops after a number of attempts equal to four times
/// the configured number of test cases. This function has no such limit.
///
/// # Errors
/// A violated law, with a script from which no single step can be removed.
pub fn check_and_shrink<S: Subject>(script: &Script) -> Result<(), LawViolation> {
    shrinking(script, &|script| attempt(&SubjectDriver::<S>::NEW, script))
}

/// Runs a script and returns every state that it reaches.
///
/// The result contains bottom, the state after each step, the delta of each change, and finally the
/// state of each replica after a full exchange. The final states are equal but were reached in
/// different ways. Duplicates are kept so that you can compare their encodings, for example with
/// [`check_canonical`](crate::laws::check_canonical).
///
/// # Errors
/// The first law that a step violates.
pub fn reached_states<S: Subject>(script: &Script) -> Result<Vec<S::State>, LawViolation> {
    let driver = SubjectDriver::<S>::NEW;
    let mut run = Run::new(&driver, script.replicas);
    let finals = run.play(&script.steps).and_then(|()| converge(&mut run));
    let finals = finals.map_err(|violation| run.report(violation))?;
    Ok([vec![S::State::default()], run.reached, run.deltas, finals].concat())
}

pub(in crate::laws) struct SubjectDriver<S>(PhantomData<S>);

impl<S> SubjectDriver<S> {
    pub(in crate::laws) const NEW: Self = Self(PhantomData);
}

impl<S: Subject> Driver for SubjectDriver<S> {
    type Replica = S;
    type State = S::State;
    type Delta = S::State;
    type Op = S::Op;

    fn traits(&self) -> Traits {
        Traits {
            has_hostile_clocks: S::HOSTILE_CLOCKS,
            ..Traits::default()
        }
    }

    fn replica(&self, id: ReplicaId) -> S {
        S::new(id)
    }

    fn state(replica: &S) -> &S::State {
        replica.state()
    }

    fn op(&self, choice: Choice) -> S::Op {
        S::op(choice)
    }

    fn apply(&self, replica: &mut S, event: &Event<S::Op>) -> Checked<S::State> {
        let before = replica.state().clone();
        let delta = replica.apply(&event.op);
        check_delta(&before, replica.state(), &delta)?;
        Ok(delta)
    }

    fn receive(&self, replica: &mut S, state: &S::State) -> Checked {
        let before = replica.state().clone();
        let grew = replica.join(state);
        let after = replica.state();
        let want = before.clone().joined(state);
        check_equal(
            "a replica joins as its state does",
            &[("before", &before), ("received", state)],
            ("state after replica.join(received)", after),
            ("join(before, received)", &want),
        )?;
        check_equal(
            "join says whether it grew",
            &[("before", &before), ("received", state), ("after", after)],
            ("replica.join(received)", &grew),
            ("(after != before)", &(*after != before)),
        )
    }

    fn deliver(&self, replica: &mut S, delta: &S::State) -> Checked {
        self.receive(replica, delta)
    }

    fn includes(&self, state: &S::State, delta: &S::State, earlier: &S::State) -> bool {
        delta == state || earlier <= delta && *earlier != S::State::default()
    }

    fn check_value(&self, state: &S::State, history: &History<'_, S::Op>) -> Checked {
        S::check_state(state)?;
        check_specified(state, history, &S::value(state), &S::expected(history))
    }

    fn finish(&self, run: &mut Run<'_, Self>) -> Checked {
        let mut reached = distinct([&S::State::default()].into_iter().chain(&run.reached));
        reached.extend_from_slice(&run.deltas);
        check_orders(run)?;
        check_laws::<S>(&reached)?;
        converge(run).map(drop)
    }
}

/// Checks that deltas add up to one state in any order and with duplicates, and that each replica
/// holds the sum of the deltas that it has seen.
pub(in crate::laws) fn check_orders<S: Subject>(run: &Run<'_, SubjectDriver<S>>) -> Checked {
    for (at, state) in run.states().iter().enumerate() {
        let received: Vec<_> = run
            .tracker
            .visible(at)
            .iter()
            .map(|i| &run.deltas[i])
            .collect();
        check_equal(
            "a state is the sum of the deltas seen",
            &[("received deltas", &received)],
            ("join(received deltas)", &sum(received.iter().copied())),
            ("state", state),
        )?;
    }
    let all = Vec::from_iter(&run.deltas);
    let some = (0..all.len())
        .filter(|i| i % 3 != 1)
        .map(|i| all[i])
        .collect();
    for deltas in [all, some] {
        let each = || deltas.iter().copied();
        let forwards = sum(each());
        let backwards = sum(each().rev().flat_map(|delta| [delta, delta]));
        let odd = each().skip(1).step_by(2);
        let even = each().step_by(2);
        let mixed = sum(odd.chain(even).chain(each()));
        let law = "deltas converge in any order";
        let inputs: &Inputs<'_> = &[("deltas", &deltas)];
        let forwards = ("join(deltas)", &forwards);
        let backwards = ("join(deltas reversed, each twice)", &backwards);
        check_equal(law, inputs, forwards, backwards)?;
        let mixed = ("join(odd deltas, even deltas, all deltas)", &mixed);
        check_equal(law, inputs, forwards, mixed)?;
    }
    Ok(())
}

/// Exchanges all states, and returns the results, which must be equal and have equal hashes.
pub(in crate::laws) fn converge<S: Subject>(
    run: &mut Run<'_, SubjectDriver<S>>,
) -> Checked<Vec<S::State>> {
    run.exchange_all()?;
    let finals = run.states();
    for state in &finals {
        check_equal(
            "equal states have equal hashes",
            &[("a", &finals[0]), ("b", state)],
            ("hash(a)", &hash_of(&finals[0])),
            ("hash(b)", &hash_of(state)),
        )?;
    }
    Ok(finals)
}

/// The laws of the lattice and of the difference, on a fixed choice of triples and pairs.
fn check_laws<S: Subject>(reached: &[S::State]) -> Checked {
    let pick = |n: usize| &reached[n % reached.len()];
    for n in 0..TRIPLES {
        // Strides without a common factor, so that late and early states meet.
        check_lattice(pick(n), pick(7 * n + 3), pick(13 * n + 5))?;
    }
    for n in 0..PAIRS {
        check_differences::<S>(pick(11 * n + 1), pick(5 * n), reached)?;
    }
    Ok(())
}

/// Checks the laws of `a.difference(b)` that the subject promises.
pub(crate) fn check_differences<S: Subject>(
    a: &S::State,
    b: &S::State,
    others: &[S::State],
) -> Checked {
    if !S::DIFFERENCE_IS_LEAST {
        return check_difference(a, b);
    }
    check_least_difference(a, b)?;
    check_least(a, b, others)
}

/// Against brute force: none of `others` is smaller than the difference and does the same job.
fn check_least<L: Difference>(a: &L, b: &L, others: &[L]) -> Checked {
    let difference = a.difference(b);
    let both = b.clone().joined(a);
    let smaller = others.iter().filter(|other| **other < difference);
    for other in smaller {
        let joined = b.clone().joined(other);
        if joined == both {
            return Err(violated(
                "nothing smaller than the difference will do",
                &[
                    ("a", a),
                    ("b", b),
                    (DIFFERENCE, &difference),
                    ("smaller", other),
                ],
                ("join(b, smaller)", &joined),
                "!=",
                ("join(b, a)", &both),
            ));
        }
    }
    Ok(())
}

pub(crate) fn hash_of<T: Hash>(value: &T) -> u64 {
    FixedState::default().hash_one(value)
}

fn sum<'a, L: Lattice + 'a>(deltas: impl Iterator<Item = &'a L>) -> L {
    deltas.fold(L::default(), L::joined)
}
