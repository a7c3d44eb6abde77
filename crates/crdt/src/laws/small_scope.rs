//! Everything that can happen to a few replicas with a few changes.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::Lattice;
use crate::laws::run::{Run, check_least, hash_of};
use crate::laws::{
    LawViolation, Script, Step, Subject, check_difference, check_equal, check_lattice,
    check_least_difference, join,
};

/// The bounds for an exhaustive search by [`check_small_scope`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SmallScope {
    /// The number of replicas, from 2 to 5.
    pub replicas: u8,
    /// The maximum number of changes in one history.
    pub changes: usize,
    /// The operations that each replica may perform, as the `(what, which)` pairs of a
    /// [`Step::Change`].
    pub choices: Vec<(u8, u8)>,
}

impl SmallScope {
    /// Creates a scope of three replicas and two changes, where each change is one of `choices`.
    pub fn of(choices: impl IntoIterator<Item = (u8, u8)>) -> Self {
        Self {
            replicas: 3,
            changes: 2,
            choices: choices.into_iter().collect(),
        }
    }

    /// Returns this scope with the given numbers of replicas and changes.
    #[must_use]
    pub fn with(self, replicas: u8, changes: usize) -> Self {
        Self {
            replicas,
            changes,
            ..self
        }
    }
}

/// Checks a subject in every state that is reachable within `scope`, using breadth-first search.
///
/// The search covers all interleavings of changes, delta deliveries and full-state joins. It
/// returns the number of distinct states, so that a test can assert that the search was not
/// trivial.
///
/// Each step is checked as in [`check_script`](crate::laws::check_script). In each state of the
/// search, the lattice and difference laws are checked on all pairs and triples of the current
/// replica states and deltas. The replicas then exchange their states and must all be equal. The
/// first violation found has a script of minimal length.
///
/// States are identified by a 64-bit hash. Their number grows steeply with the number of changes,
/// so start with two changes on three replicas, or three changes on two replicas.
///
/// # Errors
/// The first violated law, with a script that reproduces the violation.
#[doc(alias = "model checking")]
pub fn check_small_scope<S: Subject>(scope: &SmallScope) -> Result<usize, LawViolation> {
    let replicas = Script::new(scope.replicas, []).replica_count();
    let start = Run::<S>::new(replicas);
    let mut explored = Explored::default();
    explored.runs.insert(start.fingerprint());
    explored.check(start)?;
    let mut frontier = VecDeque::from([Vec::new()]);
    while let Some(steps) = frontier.pop_front() {
        for step in successors(&play::<S>(replicas, &steps)?, scope) {
            let mut longer: Vec<Step> = steps.clone();
            longer.push(step);
            let in_script = |violation: LawViolation| {
                let script = Script::new(scope.replicas, longer.iter().copied());
                violation.in_script(&script, longer.len())
            };
            let mut run = play::<S>(replicas, &steps)?;
            run.step(&step).map_err(in_script)?;
            if explored.runs.insert(run.fingerprint()) {
                explored.check(run).map_err(in_script)?;
                frontier.push_back(longer);
            }
        }
    }
    Ok(explored.runs.len())
}

/// A subject need not be `Clone`: a run is made again from its steps.
fn play<S: Subject>(replicas: usize, steps: &[Step]) -> Result<Run<S>, LawViolation> {
    let mut run = Run::new(replicas);
    for step in steps {
        run.step(step)?;
    }
    Ok(run)
}

fn successors<S: Subject>(run: &Run<S>, scope: &SmallScope) -> Vec<Step> {
    let mut steps = run.exchanges();
    if run.change_count() < scope.changes {
        for at in 0..run.replica_count() {
            let choices = scope.choices.iter();
            steps.extend(choices.map(|&(what, which)| Step::change(at, what, which)));
        }
    }
    steps
}

/// What has been seen and need not be checked again.
#[derive(Default)]
struct Explored {
    runs: BTreeSet<u64>,
    pairs: BTreeSet<[u64; 2]>,
    triples: BTreeSet<[u64; 3]>,
}

impl Explored {
    fn check<S: Subject>(&mut self, run: Run<S>) -> Result<(), LawViolation> {
        run.check_orders()?;
        let mut all = run.states();
        all.extend(run.deltas().iter().cloned());
        let hashes: Vec<u64> = all.iter().map(hash_of).collect();
        for (i, a) in all.iter().enumerate() {
            for (j, b) in all.iter().enumerate() {
                if self.pairs.insert([hashes[i], hashes[j]]) {
                    check_lattice(a, b, a)?;
                    check_difference(a, b)?;
                    if S::DIFFERENCE_IS_LEAST {
                        check_least_difference(a, b)?;
                        check_least(a, b, &all)?;
                    }
                }
                for (k, c) in all.iter().enumerate().skip(j) {
                    let distinct = i < j && j < k;
                    if distinct && self.triples.insert([hashes[i], hashes[j], hashes[k]]) {
                        check_associative(a, b, c)?;
                    }
                }
            }
        }
        run.exchange_all().map(drop)
    }
}

/// All ways to bracket three states; their orders follow from the laws of pairs.
fn check_associative<L: Lattice>(a: &L, b: &L, c: &L) -> Result<(), LawViolation> {
    let left = join(a, b).joined(c);
    for (label, right) in [
        ("join(a, join(b, c))", join(a, &join(b, c))),
        ("join(join(a, c), b)", join(a, c).joined(b)),
    ] {
        check_equal(
            "associativity",
            &[("a", a), ("b", b), ("c", c)],
            ("join(join(a, b), c)", &left),
            (label, &right),
        )?;
    }
    Ok(())
}
