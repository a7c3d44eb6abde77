//! All short histories of a harness.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::{BuildHasher as _, Hash as _, Hasher as _};
use foldhash::quality::FixedState;

use super::Harness;
use super::checks::{advise_equality, select};
use super::driver::Pass;
use crate::laws::run::{Driver as _, Run};
use crate::laws::script::MAX_REPLICAS;
use crate::laws::small_scope::search;
use crate::laws::{LawViolation, Script, SmallScope};

/// The bounds beyond which no search would end.
const MAX_OPERATIONS: usize = 256;
const MAX_CHANGES: usize = 16;

impl<T: Debug + PartialEq, Op: Debug + Clone> Harness<T, Op> {
    /// Checks every history in which `replicas` replicas perform up to `changes` of `operations`,
    /// with every order of the merges and deliveries that bring a new change. Returns the number of
    /// histories checked, which may differ between versions of this crate.
    ///
    /// A history also has up to one duplicate message or reopening. The number of histories grows
    /// steeply, so start with two or three operations, and three changes on two replicas.
    ///
    /// ```
    /// use crdt::laws::Harness;
    ///
    /// let highest: Harness<u8, u8> = Harness::new(
    ///     |_replica| 0,
    ///     |best, other| *best = *other.max(best),
    ///     |best, event| *best = (*best).max(event.op),
    /// );
    /// assert!(highest.check_small_scope(&[1, 2], 2, 3)? > 100);
    /// # Ok::<(), crdt::laws::LawViolation>(())
    /// ```
    ///
    /// # Errors
    /// A violated law, with a shortest history. Its regression test has the `Debug` form of each
    /// operation. It is also an error unless there are 1 to 256 operations, 2 to 5 replicas and 1
    /// to 16 changes.
    #[doc(alias("model checking", "exhaustive"))]
    pub fn check_small_scope(
        &self,
        operations: &[Op],
        replicas: u8,
        changes: usize,
    ) -> Result<usize, LawViolation> {
        let scope = scope_of(operations.len(), replicas, changes)?;
        let op = |choice| select(operations, choice);
        self.check_clones(&Script::new(replicas, []), changes as u8, &op)?;

        let mut histories = 0;
        let mut shortest: Option<LawViolation> = None;
        for mode in self.modes() {
            // After a failure, only a shorter one is of interest.
            let script = shortest
                .as_ref()
                .and_then(|violation| violation.script.as_ref());
            let too_long = script.map_or(usize::MAX, |script| script.steps.len());

            let pass = Pass {
                literal: Some(|_| None),
                is_exhaustive: true,
                ..self.pass(mode, &op)
            };
            let mut seen: BTreeMap<u64, Vec<(Vec<_>, bool)>> = BTreeMap::new();
            let is_new = |run, has_repeated| {
                let known = seen.entry(fingerprint(&run)).or_default();
                let is_new = !known.iter().any(|(states, had_repeated)| {
                    *states == run.replicas && *had_repeated <= has_repeated
                });
                if is_new {
                    known.push((run.replicas, has_repeated));
                }
                is_new
            };
            match search(&pass, &scope, too_long, is_new, |run| pass.finish(run)) {
                Ok(count) => histories += count,
                Err(violation) => shortest = Some(advise_equality(violation)),
            }
        }
        shortest.map_or(Ok(histories), Err)
    }
}

fn scope_of(operations: usize, replicas: u8, changes: usize) -> Result<SmallScope, LawViolation> {
    let is_valid = (1..=MAX_OPERATIONS).contains(&operations)
        && (2..=MAX_REPLICAS).contains(&replicas.into())
        && (1..=MAX_CHANGES).contains(&changes);
    if !is_valid {
        return Err(LawViolation::new(
            "a small scope has 1 to 256 operations, 2 to 5 replicas and 1 to 16 changes",
            format!("  operations = {operations}\n  replicas = {replicas}\n  changes = {changes}"),
        ));
    }
    let choices = (0..operations).map(|which| (0, which as u8));
    Ok(SmallScope::of(choices).with(replicas, changes))
}

/// Hashes a run with the `Debug` forms of its states, which show the local data that an equality
/// may ignore. The order of their characters does not count, because a hash map's is random.
fn fingerprint<T: Debug, Op: Debug>(run: &Run<'_, Pass<'_, T, Op>>) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    let order = run.tracker.hash(&mut hasher);
    let deltas = order
        .iter()
        .map(|index| format!("{:?}", run.deltas[*index]));
    for shown in deltas.chain(run.replicas.iter().map(|state| format!("{state:?}"))) {
        let mut bytes = shown.into_bytes();
        bytes.sort_unstable();
        bytes.hash(&mut hasher);
    }
    hasher.finish()
}
