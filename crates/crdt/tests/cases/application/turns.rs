//! Users take turns at one document, and an oracle on plain values judges each undo and restore.
//!
//! [`oracle`] has the rules, and uses nothing from `crdt`. [`board`] has the document types, and
//! [`team`] runs a history. Each history concentrates on one field type in one container. The
//! other modules have directed tests on the same types.
//!
//! `TURN_SEEDS=0..20000` selects the random histories, and `TURN_DEPTH=3` the length up to which
//! all histories are searched.

mod board;
mod chooser;
mod counters;
mod oracle;
mod relocations;
mod scene;
mod team;
mod templates;
mod undo;
mod write_back;

use std::ops::Range;

use crate::samples::sample;
use board::{CONTAINERS, FIELDS};
use chooser::Chooser;
use team::Team;

#[expect(
    clippy::disallowed_methods,
    reason = "the caller selects the histories"
)]
fn setting(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// By default, each field occurs twice, and in a full run twice in each container.
fn seeds() -> Range<usize> {
    let Some(range) = setting("TURN_SEEDS") else {
        return 0..sample(2, 16) * FIELDS.len();
    };
    let (start, end) = range.split_once("..").expect("TURN_SEEDS is START..END");
    let seeds = start.parse().unwrap()..end.parse().unwrap();
    assert!(!Range::is_empty(&seeds), "TURN_SEEDS selects no history");
    seeds
}

/// Runs each seed with `length` turns, and reports a failure with as few of them as possible.
fn run_seeds(length: usize, run: impl Fn(usize, &[usize]) -> Result<(), String>) {
    for seed in seeds() {
        let mut turns = Vec::from_iter(0..length);
        let Err(mut report) = run(seed, &turns) else {
            continue;
        };
        for dropped in (0..length).rev().cycle().take(3 * length) {
            let fewer = Vec::from_iter(turns.iter().copied().filter(|turn| *turn != dropped));
            if let Err(shorter) = run(seed, &fewer) {
                report = shorter;
                turns = fewer;
            }
        }
        panic!("TURN_SEEDS={seed}..{} fails:\n{report}", seed + 1);
    }
}

fn random_team(seed: usize, field: &'static str, may_have_old_app: bool) -> Team {
    let container = CONTAINERS[(seed / 2 + seed / FIELDS.len()) % CONTAINERS.len()];
    let mut chooser = Chooser::random(seed, container, field);
    let has_old_app = chooser.pick(4) == 0 && may_have_old_app;
    Team::new(chooser, 3, has_old_app)
}

#[test]
fn random_histories_agree_with_the_oracle() {
    run_seeds(24, |seed, turns| {
        let field = FIELDS[seed % FIELDS.len()];
        let mut team = random_team(seed, field, true);
        turns.iter().try_for_each(|turn| team.random_turn(*turn))
    });
}

#[test]
fn all_short_histories_agree_with_the_oracle() {
    let depth = setting("TURN_DEPTH").map_or(sample(1, 2), |depth| depth.parse().unwrap());
    let alone = FIELDS.map(|field| ("alone", field));
    let nested = CONTAINERS.map(|container| ["flag", "title"].map(|field| (container, field)));
    for &(container, field) in alone.iter().chain(nested[1..].as_flattened()) {
        let mut next = Some(Chooser::exhaustive(container, field));
        while let Some(chooser) = next {
            let mut team = Team::new(chooser, 2, false);
            let result = team.short_history(depth);
            result.unwrap_or_else(|report| panic!("{report}"));
            next = team.chooser.into_next();
        }
    }
}

#[test]
fn no_increment_counts_twice_in_concurrent_histories() {
    run_seeds(28, |seed, turns| {
        let field = ["resettable", "counter"][seed % 2];
        // An app that lacks the field cannot tell two totals of one `TotalWinsCounter` writer apart.
        let mut team = random_team(seed, field, field == "resettable");
        turns
            .iter()
            .try_for_each(|turn| team.concurrent_turn(*turn))?;
        team.meet()
    });
}
