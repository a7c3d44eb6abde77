//! Compares documents with an independent model in random histories.
//!
//! [`rules`] is the model, and uses nothing from `crdt`. [`generate`] chooses an [`operation`],
//! [`product`] applies it to a real document, and [`history`] compares the two after every step.
//!
//! Three handles edit, undo, redo, sync, exchange files and chunks, and restart. Their views, the
//! views kept by patches, and the JSON conflicts must equal the model's. The summary counts rare
//! situations, all of which the default run and any run of 2,000 or more histories must reach.
//!
//! A history skips a JSON `set` whose items can be matched in several ways. The model has no undo
//! for `OrJson`, `OneOf` and counters, which [`turns`](super::turns) covers, or for a change whose
//! edits cancel each other.
//!
//! `MODEL_SEEDS=0..100000` selects the histories, and `MODEL_SEEDS=7..8` replays one.

mod generate;
mod history;
mod operation;
mod product;
mod rules;
mod situations;

use std::collections::BTreeMap;
use std::env;
use std::ops::Range;

use crate::samples::is_full;

/// A run of this many histories must contain every [situation](situations::ALL).
const LONG_RUN: u64 = 2_000;

/// These histories contain every situation too. A change to the generator may need other seeds.
const DEFAULT_SEEDS: Range<u64> = 1_679..1_715;

#[expect(clippy::disallowed_methods, reason = "the caller selects the seeds")]
fn seeds() -> Range<u64> {
    match env::var("MODEL_SEEDS") {
        Ok(range) => {
            let (start, end) = range.split_once("..").expect("MODEL_SEEDS is START..END");
            start.parse().unwrap()..end.parse().unwrap()
        }
        Err(_) if is_full() => 0..LONG_RUN,
        Err(_) => DEFAULT_SEEDS,
    }
}

/// Drops steps while the history still fails, and returns the report of the shortest one.
fn shrink(seed: u64, mut steps: Vec<u64>, report: String) -> String {
    for index in (0..steps.len()).rev() {
        let step = steps.remove(index);
        if let Err(report) = history::run(seed, &steps) {
            return shrink(seed, steps, report);
        }
        steps.insert(index, step);
    }
    report
}

#[test]
fn redo_of_a_removal_leaves_no_empty_item_behind() {
    assert_eq!(history::run(19_647, &Vec::from_iter(0..14)), Ok(()));
}

#[test]
fn redo_brings_back_the_text_of_a_shared_record_that_another_user_has_removed() {
    assert_eq!(history::run(41_360, &Vec::from_iter(0..64)), Ok(()));
}

#[test]
#[expect(clippy::disallowed_macros, reason = "a long run reports its coverage")]
fn random_histories_agree_with_the_model() {
    let seeds = seeds();
    assert!(!seeds.is_empty(), "MODEL_SEEDS selects no history");
    let mut counts = BTreeMap::from_iter(situations::ALL.iter().map(|it| (*it, 0)));
    for seed in seeds.clone() {
        let steps = Vec::from_iter(0..if seed.is_multiple_of(16) { 64 } else { 14 });
        if let Err(report) = history::run(seed, &steps) {
            panic!(
                "history {seed} fails; its shortened steps are:\n{}\n\
                 replay: MODEL_SEEDS={seed}..{} cargo test --workspace --test cases application::model",
                shrink(seed, steps, report),
                seed + 1
            );
        }
        for situation in situations::take() {
            *counts.entry(situation).or_default() += 1;
        }
    }
    println!("histories {seeds:?} agree; the number with each situation is {counts:#?}");
    if seeds == DEFAULT_SEEDS || seeds.end - seeds.start >= LONG_RUN {
        counts.retain(|_, count| *count == 0);
        assert!(counts.is_empty(), "no history has {:?}", counts.keys());
    }
}
