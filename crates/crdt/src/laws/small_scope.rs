//! An exhaustive search of the histories with a few replicas and changes.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::lattice::Lattice;
use crate::laws::panics::catching;
use crate::laws::run::{Checked, Driver, Run, Traits};
use crate::laws::subject::driver::{
    SubjectDriver, check_differences, check_orders, converge, hash_of,
};
use crate::laws::tracker::Tracker;
use crate::laws::{LawViolation, Step, Subject, check_equal, check_lattice, join};

/// The bounds for an exhaustive search by [`check_small_scope`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SmallScope {
    /// The number of replicas, from 2 to 5.
    pub replicas: u8,
    /// The maximum number of changes in one history.
    pub changes: usize,
    /// The operations that each replica may perform, as the `(what, which)` pairs of a
    /// [`Step::Change`](crate::laws::Step::Change).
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
    let mut runs = BTreeSet::new();
    let mut explored = Explored::default();
    search(
        &SubjectDriver::<S>::NEW,
        scope,
        usize::MAX,
        |run, _| runs.insert(run.fingerprint()),
        |run| explored.check(run),
    )
}

/// Plays the histories of `scope` with fewer than `too_long` steps, shortest first. Checks and
/// extends each one that `is_new`, and returns their number. That function also learns whether
/// the history has had its one step of [`repetitions`].
pub(super) fn search<'a, D: Driver>(
    driver: &'a D,
    scope: &SmallScope,
    too_long: usize,
    mut is_new: impl FnMut(Run<'a, D>, bool) -> bool,
    mut check: impl FnMut(&mut Run<'a, D>) -> Checked,
) -> Checked<usize> {
    // A replica need not be `Clone`, so each run starts from the beginning.
    let play = |steps: &[Step]| {
        let mut run = Run::new(driver, scope.replicas);
        let result = catching(&mut || {
            run.check_value(0)?;
            run.play(steps)
        });
        result.map_err(|violation| run.report(violation))?;
        Ok(run)
    };

    let mut count = 0;
    let mut frontier = VecDeque::from([(Vec::new(), false)]);
    while let Some((steps, has_repeated)) = frontier.pop_front() {
        if steps.len() >= too_long || !is_new(play(&steps)?, has_repeated) {
            continue;
        }
        count += 1;

        let mut run = play(&steps)?;
        let may_change = run.events.len() < scope.changes;
        let choices = if may_change { &scope.choices[..] } else { &[] };
        let extended = |step: Step| [&steps[..], &[step]].concat();
        for step in run.tracker.successors(choices) {
            frontier.push_back((extended(step), has_repeated));
        }
        // Such a step may change local data each time, so the search would not end without a limit.
        if !has_repeated {
            for step in repetitions(&run.tracker, driver.traits()) {
                frontier.push_back((extended(step), true));
            }
        }
        catching(&mut || check(&mut run)).map_err(|violation| run.report(violation))?;
    }
    Ok(count)
}

/// Returns the steps that bring no new change, and that no merge law covers.
fn repetitions(tracker: &Tracker, traits: Traits) -> Vec<Step> {
    let mut steps = Vec::new();
    for (at, site) in (0..).zip(&tracker.sites) {
        if traits.reopens {
            steps.push(Step::join(at, at));
        }
        if traits.has_messages && !traits.is_causal {
            steps.extend(
                site.arrived
                    .iter()
                    .map(|delta| Step::deliver(delta as u8, at)),
            );
        }
    }
    steps
}

/// What has been seen and need not be checked again.
#[derive(Default)]
struct Explored {
    pairs: BTreeSet<[u64; 2]>,
    triples: BTreeSet<[u64; 3]>,
}

impl Explored {
    fn check<S: Subject>(&mut self, run: &mut Run<'_, SubjectDriver<S>>) -> Checked {
        check_orders(run)?;
        let mut all = run.states();
        all.extend_from_slice(&run.deltas);
        let hashes: Vec<u64> = all.iter().map(hash_of).collect();
        for (i, a) in all.iter().enumerate() {
            for (j, b) in all.iter().enumerate() {
                if self.pairs.insert([hashes[i], hashes[j]]) {
                    check_lattice(a, b, a)?;
                    check_differences::<S>(a, b, &all)?;
                }
                for (k, c) in all.iter().enumerate().skip(j) {
                    let distinct = i < j && j < k;
                    if distinct && self.triples.insert([hashes[i], hashes[j], hashes[k]]) {
                        check_associative(a, b, c)?;
                    }
                }
            }
        }
        converge(run).map(drop)
    }
}

/// All ways to bracket three states; their orders follow from the laws of pairs.
fn check_associative<L: Lattice>(a: &L, b: &L, c: &L) -> Checked {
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
