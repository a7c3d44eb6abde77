//! What the runs of a harness have covered.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Debug};
use core::hash::BuildHasher as _;
use foldhash::quality::FixedState;

use crate::laws::Event;
use crate::laws::report::place::Parts;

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
    /// name of an enum's variant or of a struct, and otherwise `_`. An operation after a key counts
    /// too: `Clear` for `("a", Clear)`, and `Cart(Clear)` for `Cart("a", Clear)`.
    pub ineffective_operations: Vec<String>,
    /// How often the search of [`some_order`](super::Harness::some_order) ended without a result.
    pub undecided_orders: usize,
    /// How many [large runs](super::Harness::large_runs) a panic of an operation has ended early.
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

/// The kind of an operation that is neither an enum variant nor a struct.
const UNNAMED: &str = "_";

/// The name of an operation, and the name of the inner operation that follows its key, if any.
type Kind = (String, Option<String>);

/// A summary in the making.
#[derive(Default)]
pub(super) struct Tally {
    summary: Summary,
    states: BTreeSet<u64>,
    /// Whether each kind of operation has changed a state.
    effects: BTreeMap<Kind, bool>,
    /// The key of each operation of the current history.
    keys: Vec<Option<String>>,
}

impl Tally {
    /// Counts a state, and returns its hash.
    pub(super) fn note_state(&mut self, state: &dyn Debug) -> u64 {
        let hash = FixedState::default().hash_one(format!("{state:?}"));
        self.states.insert(hash);
        hash
    }

    pub(super) fn note_operation(&mut self, event: &Event<impl Debug>, has_effect: bool) {
        let shown = format!("{:?}", event.op);
        let outer = name_of(&shown).unwrap_or_else(|| UNNAMED.into());
        *self.effects.entry((outer.clone(), None)).or_default() |= has_effect;

        let (key, inner) = key_and_inner(&shown).unzip();
        self.keys.truncate(event.index);
        // The first use of a key can create its entry, whatever the inner operation does.
        let is_known = event.seen.iter().any(|index| self.keys[index] == key);
        if inner.is_some() && (is_known || !has_effect) {
            *self.effects.entry((outer, inner)).or_default() |= has_effect;
        }
        self.keys.push(key);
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
        let is_ineffective = |outer: &String, inner: &Option<String>| {
            self.effects.get(&(outer.clone(), inner.clone())) == Some(&false)
        };
        let mut ineffective_operations = Vec::new();
        for (outer, inner) in self.effects.keys() {
            match inner {
                _ if !is_ineffective(outer, inner) => {}
                None => ineffective_operations.push(outer.clone()),
                Some(_) if is_ineffective(outer, &None) => {}
                Some(inner) if outer == UNNAMED => ineffective_operations.push(inner.clone()),
                Some(inner) => ineffective_operations.push(format!("{outer}({inner})")),
            }
        }
        Summary {
            distinct_states: self.states.len(),
            ineffective_operations,
            ..self.summary
        }
    }
}

/// Returns the name of the variant or struct with which a `Debug` form starts.
fn name_of(shown: &str) -> Option<String> {
    let name = shown.split(['(', ' ', '{']).next()?;
    name.starts_with(char::is_uppercase).then(|| name.into())
}

/// Splits an operation such as `("a", Add(1))` into its key and the name of its last part.
fn key_and_inner(shown: &str) -> Option<(String, String)> {
    let mut parts = Parts::of(shown)?.parts;
    let inner = name_of(parts.pop()?.1)?;
    let key = Vec::from_iter(parts.iter().map(|part| part.1)).join(",");
    (!key.is_empty()).then_some((key, inner))
}
