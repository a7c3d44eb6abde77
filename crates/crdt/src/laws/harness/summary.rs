//! What the runs of a harness have covered.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Debug};
use core::hash::BuildHasher as _;
use foldhash::quality::FixedState;

use crate::laws::report::place::outside_quotes;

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
    /// name of an enum's variant or of a struct, and otherwise `_`. A kind within another looks like
    /// `Cart(Clear)`.
    pub ineffective_operations: Vec<String>,
    /// How often the search of [`some_order`](super::Harness::some_order) ended without a result.
    pub undecided_orders: usize,
    /// How often an operation panicked in a [large run](super::Harness::large_runs) or on a time of
    /// 60 bits, which ended that run early.
    pub runs_ended_by_a_panic: usize,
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
        if self.runs_ended_by_a_panic > 0 {
            let count = self.runs_ended_by_a_panic;
            write!(
                f,
                "\nlarge runs that a panic of an operation ended: {count}"
            )?;
        }
        Ok(())
    }
}

/// The name of a variant or a struct in an operation, after the names of those around it.
type Kind = Vec<String>;

/// A summary in the making.
#[derive(Default)]
pub(super) struct Tally {
    summary: Summary,
    states: BTreeSet<u64>,
    /// Whether each kind of operation has changed a state.
    effects: BTreeMap<Kind, bool>,
}

impl Tally {
    /// Counts a state, and returns its hash.
    pub(super) fn note_state(&mut self, state: &dyn Debug) -> u64 {
        let hash = FixedState::default().hash_one(format!("{state:?}"));
        self.states.insert(hash);
        hash
    }

    pub(super) fn note_operation(&mut self, op: &dyn Debug, has_effect: bool) {
        for kind in kinds_in(&format!("{op:?}")) {
            *self.effects.entry(kind).or_default() |= has_effect;
        }
        self.summary.operations += 1;
    }

    pub(super) const fn note_history(&mut self, concurrent_merges: usize) {
        self.summary.histories += 1;
        self.summary.concurrent_merges += concurrent_merges;
    }

    pub(super) const fn note_undecided(&mut self) {
        self.summary.undecided_orders += 1;
    }

    pub(super) const fn note_out_of_range(&mut self) {
        self.summary.runs_ended_by_a_panic += 1;
    }

    pub(super) fn finish(self) -> Summary {
        let is_ineffective = |kind: &[String]| self.effects.get(kind) == Some(&false);
        let outermost = (self.effects.keys())
            .filter(|kind| is_ineffective(kind) && !is_ineffective(&kind[..kind.len() - 1]));
        let shown = outermost.map(|kind| kind.join("(") + &")".repeat(kind.len() - 1));
        Summary {
            distinct_states: self.states.len(),
            ineffective_operations: shown.collect(),
            ..self.summary
        }
    }
}

/// Returns the kinds in the `Debug` form of an operation.
fn kinds_in(shown: &str) -> Vec<Kind> {
    let mut kinds = Vec::new();
    // The word before each open bracket, if it is a name.
    let mut around: Vec<Option<String>> = Vec::new();
    let mut word = String::new();
    for letter in outside_quotes(shown).map(|(_, letter)| letter).chain([',']) {
        if letter.is_alphanumeric() || letter == '_' {
            word.push(letter);
        } else if letter != ' ' {
            let name = Some(core::mem::take(&mut word));
            let name = name.filter(|name| name.starts_with(char::is_uppercase));
            if name.is_some() {
                kinds.push(around.iter().chain([&name]).flatten().cloned().collect());
            }
            match letter {
                '(' | '[' | '{' => around.push(name),
                ')' | ']' | '}' => _ = around.pop(),
                _ => {}
            }
        }
    }
    if kinds.is_empty() {
        kinds.push(["_".into()].into());
    }
    kinds
}
