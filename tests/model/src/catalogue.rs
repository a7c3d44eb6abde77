//! Merge bugs from the public reports of CRDT libraries and databases, as tests of the law kit.
//!
//! Each entry is a function that returns the harness of a faulty type or of its corrected twin.
//! Both have the same checks, and take their operations from derived or built-in [`Sample`]s.
//! An entry models the kind of bug that its report describes, not the reported code. The entries
//! of `escrow` and `summaries` are planted in textbook types, and have no report.
//!
//! `tests/mutants laws` mutates the correct merges, and finds them by name. Put each in a function
//! called `merge` or `merge_*` that has no `is_faulty`, and add its callees to `tests/laws/mutate`.

mod counters;
mod escrow;
mod maps;
mod registers;
mod sets;
mod summaries;

use std::fmt::Debug;

use crdt::laws::{Harness, LawViolation, Sample, Script};

type Check = Box<dyn Fn(&Script) -> Result<(), LawViolation>>;

/// One kind of merge bug: a faulty type and its corrected twin.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// The name of the function that defines the entry.
    pub name: &'static str,
    harness: fn(is_faulty: bool, has_large_runs: bool) -> Check,
}

impl Entry {
    /// Runs `script` on the faulty type.
    ///
    /// # Errors
    /// The violated law, if the script exposes the bug.
    pub fn check_faulty(&self, script: &Script) -> Result<(), LawViolation> {
        (self.harness)(true, true)(script)
    }

    /// Returns whether the steps of `script` expose the bug, without the large run that it seeds.
    pub fn fails_in_steps(&self, script: &Script) -> bool {
        (self.harness)(true, false)(script).is_err()
    }

    /// Runs `script` on the corrected twin.
    ///
    /// # Errors
    /// A violated law, which indicates a bug in the twin or in the law kit.
    pub fn check_twin(&self, script: &Script) -> Result<(), LawViolation> {
        (self.harness)(false, true)(script)
    }
}

fn boxed<T, Op>(mut harness: Harness<T, Op>, has_large_runs: bool) -> Check
where
    T: Clone + Debug + PartialEq + 'static,
    Op: Debug + Sample + 'static,
{
    if !has_large_runs {
        harness = harness.large_runs(0);
    }
    Box::new(move |script| harness.check_script(script))
}

macro_rules! entries {
    ($($module:ident::$name:ident,)*) => {
        &[$(Entry {
            name: stringify!($name),
            harness: |is_faulty, has_large_runs| boxed($module::$name(is_faulty), has_large_runs),
        }),*]
    };
}

/// All entries of the catalogue.
pub const ENTRIES: &[Entry] = entries![
    counters::count_wraps,
    counters::increment_counts_twice,
    counters::equal_increments_collapse,
    counters::float_sum_depends_on_order,
    registers::tie_keeps_local_value,
    registers::tie_ignores_expiry,
    registers::two_writes_share_a_timestamp,
    registers::clock_steps_back,
    registers::merge_leaves_clock_behind,
    registers::merge_assigns_new_timestamp,
    registers::reopening_resets_clock,
    registers::encoding_omits_tombstone_time,
    sets::common_element_skips_dot_check,
    sets::merge_skips_covered_context,
    sets::remove_delta_has_whole_context,
    sets::context_covers_missing_deltas,
    sets::delete_discards_context,
    sets::merge_duplicates_element,
    sets::flag_has_no_dots,
    maps::update_restores_removed_contents,
    maps::removed_value_still_wins,
    escrow::escrow_spends_rights_of_others,
    escrow::escrow_shares_one_id,
    summaries::sketch_ignores_other_representation,
    summaries::sketch_converts_too_early,
    summaries::top_list_keeps_first_entries,
    summaries::top_list_keeps_local_tie,
    summaries::filter_skips_last_word,
    summaries::full_filter_refuses_merges,
];
