//! How the cost of what a peer lacks grows with the number of elements, and that of maps by time.

use crdt::causal::DotStore;
use crdt::lattice::Difference as _;
use crdt::map::LwwMap;
use crdt::{Causal, Edit, Lattice as _, Timestamp};
use std::hint::black_box;

use super::super::OURS;
use super::DELTAS;
use crate::data::{Add, Difference, LwwDifference, Workload, element, lww_pair};
use crate::peers::ours;
use crate::report::Report;
use crate::row::{Row, Unit};

/// The rows of `n` elements.
pub fn rows(report: &mut Report, n: usize) {
    for difference in [Difference::OneNewer, Difference::HalfOverlap] {
        let what = "add-wins set";
        answer(
            report,
            what,
            n,
            difference,
            ours::set::<u64>,
            ours::set_fingerprint,
        );
        let what = "map of multi-value registers";
        answer(
            report,
            what,
            n,
            difference,
            ours::mv_map::<u64>,
            ours::map_fingerprint,
        );
    }
    for difference in [
        LwwDifference::OneNewer,
        LwwDifference::HalfNewer,
        LwwDifference::HalfOverlap,
    ] {
        lww_join(report, n, difference);
        lww_difference(report, n, difference);
    }
    all_news(report, n);
}

/// What a peer joins who forwards what was new: deltas that write an element or key anew.
fn all_news(report: &mut Report, n: usize) {
    let set = || ours::set_in_use::<u64>(&Workload::DENSE.adds(0..n));
    let deltas = || changes(set(), |set, element| set.add(element));
    let what = "add-wins set";
    news(report, what, n, set, deltas, ours::set_fingerprint);
    let map = || ours::mv_map::<u64>(&Workload::DENSE.adds(0..n), &[]);
    let deltas = || changes(map(), |map, key| map.update(key, |cell| cell.set(7)));
    let what = "map of multi-value registers";
    news(report, what, n, map, deltas, ours::map_fingerprint);
    let map = || ours::lww_map::<u64>(&lww_pair(LwwDifference::Identical, n).0);
    let later = Timestamp(2 * n as u64);
    let write = |i| LwwMap::from_iter([(element(i), 7, later)]);
    let deltas = || (0..=DELTAS).map(write).collect();
    news(report, "LWW map", n, map, deltas, ours::lww_fingerprint);
}

fn changes<S: DotStore>(
    state: Causal<S>,
    change: impl Fn(&mut Edit<'_, S>, u64),
) -> Vec<Causal<S>> {
    let mut author = ours::writer(1, state);
    let deltas = (0..=DELTAS).map(|i| author.change(|edit| change(edit, element(i))));
    deltas.collect()
}

/// The state is built anew for each repetition, since clones share their chunks.
fn news<L: crdt::lattice::Difference>(
    report: &mut Report,
    what: &str,
    n: usize,
    state: impl Fn() -> L,
    deltas: impl Fn() -> Vec<L>,
    fingerprint: fn(&L) -> u64,
) {
    let name = format!("growth: {what} of {n}, join_news of one element");
    if !report.wants(&name) {
        return;
    }
    // The first removal makes an index.
    let mut deltas = deltas();
    let first = deltas.remove(0);
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds))
        .time(
            OURS,
            DELTAS,
            || {
                let mut state = state();
                state.join(&first);
                state
            },
            |mut state| {
                for delta in &deltas {
                    let _ = black_box(state.join_news(delta));
                }
                state
            },
            fingerprint,
        )
        .finish();
    report.add(&row);
}

/// What the peer lacks that showed its digest; that the digest was made is not timed.
fn answer<S: DotStore>(
    report: &mut Report,
    what: &str,
    n: usize,
    difference: Difference,
    build: fn(&[Add], &[u64]) -> Causal<S>,
    fingerprint: fn(&Causal<S>) -> u64,
) {
    let name = format!(
        "growth: {what} of {n}, difference from a digest, {}, each element",
        difference.name()
    );
    if !report.wants(&name) {
        return;
    }
    let pair = Workload::DENSE.pair(difference, n);
    let asked = build(&pair.left, &[]).digest();
    let answers = build(&pair.right, &pair.removed_right);
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds))
        .time(
            OURS,
            n,
            || (),
            |()| answers.delta_since(&asked),
            fingerprint,
        )
        .finish();
    report.add(&row);
}

/// Both sides are built anew for each repetition, since clones share their chunks.
fn lww_join(report: &mut Report, n: usize, difference: LwwDifference) {
    let name = format!(
        "growth: LWW map of {n}, join, {}, each key",
        difference.name()
    );
    if !report.wants(&name) {
        return;
    }
    let (left, right) = lww_pair(difference, n);
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds))
        .time(
            OURS,
            n,
            || (ours::lww_map::<u64>(&left), ours::lww_map::<u64>(&right)),
            |(mut a, b)| {
                a.join(&b);
                (a, b)
            },
            |(a, _)| ours::lww_fingerprint(a),
        )
        .finish();
    report.add(&row);
}

fn lww_difference(report: &mut Report, n: usize, difference: LwwDifference) {
    let name = format!(
        "growth: LWW map of {n}, difference, {}, each key",
        difference.name()
    );
    if !report.wants(&name) {
        return;
    }
    let (left, right) = lww_pair(difference, n);
    let a = ours::lww_map::<u64>(&left);
    let b = ours::lww_map::<u64>(&right);
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds))
        .time(OURS, n, || (), |()| b.difference(&a), ours::lww_fingerprint)
        .finish();
    report.add(&row);
}
