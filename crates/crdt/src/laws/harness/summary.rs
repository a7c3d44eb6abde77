//! What the runs of a harness have covered.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Debug};
use core::hash::BuildHasher as _;
use foldhash::quality::FixedState;

/// What a passed check has covered, from [`Harness::summary`](super::Harness::summary).
///
/// The figures are a guide, and may change between versions of this crate. States count as
/// different if their `Debug` forms differ, for example only by a clock or by the order of a hash
/// map.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The number of histories that were played.
    pub histories: usize,
    /// The number of operations in all histories.
    pub operations: usize,
    /// The number of different states that the replicas reached.
    pub distinct_states: usize,
    /// How often a replica received a change that was concurrent with one that it had.
    pub concurrent_merges: usize,
    /// The kinds of operation that never changed a state, and so were not tested. A kind is the
    /// name of an enum's variant or of a struct, and otherwise `_`.
    pub ineffective_operations: Vec<String>,
    /// How often the search of [`some_order`](super::Harness::some_order) ended without a result.
    pub undecided_orders: usize,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} histories, {} operations, {} distinct states, {} concurrent merges",
            self.histories, self.operations, self.distinct_states, self.concurrent_merges
        )?;
        if !self.ineffective_operations.is_empty() {
            let kinds = self.ineffective_operations.join(", ");
            write!(f, "\noperations that never changed anything: {kinds}")?;
        }
        if self.undecided_orders > 0 {
            let count = self.undecided_orders;
            write!(f, "\nvalues with too many orders to search: {count}")?;
        }
        Ok(())
    }
}

/// A summary in the making.
#[derive(Default)]
pub(super) struct Tally {
    summary: Summary,
    states: BTreeSet<u64>,
    /// Whether each kind of operation has changed a state.
    effects: BTreeMap<String, bool>,
}

impl Tally {
    /// Counts a state, and returns its hash.
    pub(super) fn note_state(&mut self, state: &dyn Debug) -> u64 {
        let hash = FixedState::default().hash_one(format!("{state:?}"));
        self.states.insert(hash);
        hash
    }

    pub(super) fn note_operation(&mut self, op: &dyn Debug, has_effect: bool) {
        let shown = format!("{op:?}");
        let name = shown.split(['(', ' ', '{']).next();
        let kind = name.filter(|name| name.starts_with(char::is_uppercase));
        *self.effects.entry(kind.unwrap_or("_").into()).or_default() |= has_effect;
        self.summary.operations += 1;
    }

    pub(super) const fn note_history(&mut self, concurrent_merges: usize) {
        self.summary.histories += 1;
        self.summary.concurrent_merges += concurrent_merges;
    }

    pub(super) const fn note_undecided(&mut self) {
        self.summary.undecided_orders += 1;
    }

    pub(super) fn finish(self) -> Summary {
        let ineffective = self
            .effects
            .into_iter()
            .filter(|(_, has_effect)| !has_effect);
        Summary {
            distinct_states: self.states.len(),
            ineffective_operations: ineffective.map(|(kind, _)| kind).collect(),
            ..self.summary
        }
    }
}
