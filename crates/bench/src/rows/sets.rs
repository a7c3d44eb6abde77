//! The add-wins set beside `crdts::Orswot`.
//!
//! Each write includes its delta. Our set recognises an identical state by its digest.

use crdt::Lattice;
use crdts::{CmRDT, CvRDT};
use std::hint::black_box;

use super::{CRDTS, OURS, postcard_bytes};
use crate::alloc::heap_per;
use crate::data::{Difference, Element, N, Workload, element};
use crate::peers::{crdts as theirs, ours};
use crate::report::Report;
use crate::row::{Row, Target, Unit};

/// Operations in one repetition of a row about single operations.
const OPERATIONS: usize = 1_000;

const SINGLE_OPERATION: Target = Target::TimesLess(4.0, "crdts");
const DELTA_JOIN: Target = Target::TimesLess(3.0, "crdts");

type Measure<E> = fn(&mut Report, String, &Sets<E>);

pub fn rows<E: Element>(report: &mut Report, workload: Workload) {
    let name = |row: &str| format!("add-wins set, {}: {row}", workload.name);
    for difference in Difference::ALL {
        let name = name(&format!("merge, {}, 1,000 look-ups", difference.name()));
        if report.wants(&name) {
            merge::<E>(report, name, workload, difference);
        }
    }
    let rows: [(&str, Measure<E>); 6] = [
        ("add", add),
        ("contains", contains),
        ("remove", remove),
        ("join one delta", delta),
        ("heap per element", heap),
        ("wire bytes per element", wire),
    ];
    let mut sets = None;
    for (row, run) in rows {
        if report.wants(&name(row)) {
            let sets = sets.get_or_insert_with(|| Sets::new(workload));
            run(report, name(row), sets);
        }
    }
}

/// The same set of `N` elements in both libraries.
struct Sets<E: Element> {
    workload: Workload,
    ours: crdt::Causal<ours::Set<E>>,
    theirs: theirs::Set<E>,
}

impl<E: Element> Sets<E> {
    fn new(workload: Workload) -> Self {
        let adds = workload.adds(0..N);
        Self {
            workload,
            ours: ours::set_in_use(&adds),
            theirs: theirs::set(&adds, &[]),
        }
    }
}

fn elements<E: Element>(numbers: impl Iterator<Item = usize>) -> Vec<E> {
    numbers.map(|number| E::of(element(number))).collect()
}

/// The look-ups are timed too, so the row includes rebuilding the index if the merge dropped it.
fn merge<E: Element>(report: &mut Report, name: String, load: Workload, difference: Difference) {
    let pair = load.pair(difference, N);
    let asked: Vec<E> = elements((0..OPERATIONS).map(|i| if i % 2 == 0 { 3 * N + i } else { i }));
    let a = ours::set_in_use::<E>(&pair.left);
    let b = ours::set::<E>(&pair.right, &pair.removed_right);
    let x = theirs::set::<E>(&pair.left, &[]);
    let y = theirs::set::<E>(&pair.right, &pair.removed_right);
    let row = Row::new(name, Unit::Milliseconds).target(Target::TimesLess(20.0, "crdts"));
    let row = report
        .contest(row)
        .time(
            OURS,
            1,
            || a.clone(),
            |mut a| {
                a.join(&b);
                let found = asked.iter().filter(|e| a.contains(*e)).count();
                assert_eq!(found, OPERATIONS / 2);
                a
            },
            ours::set_fingerprint,
        )
        .time(
            CRDTS,
            1,
            || (x.clone(), y.clone()),
            |(mut x, y)| {
                x.merge(y);
                let found = asked.iter().filter(|e| x.contains(e).val).count();
                assert_eq!(found, OPERATIONS / 2);
                x
            },
            theirs::set_fingerprint,
        )
        .finish();
    report.add(&row);
}

fn delta<E: Element>(report: &mut Report, name: String, sets: &Sets<E>) {
    let new: Vec<E> = elements(N..N + OPERATIONS);
    let mut author = ours::writer(1, sets.ours.clone());
    let add = |e: &E| author.change(|set| set.add(e.clone()));
    let deltas: Vec<_> = new.iter().map(add).collect();
    let mut author = sets.theirs.clone();
    let add = |e: &E| {
        let operation = author.add(e.clone(), author.read_ctx().derive_add_ctx(1));
        author.apply(operation.clone());
        operation
    };
    let operations: Vec<_> = new.iter().map(add).collect();
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds).target(DELTA_JOIN))
        .time(
            OURS,
            OPERATIONS,
            || sets.ours.clone(),
            |mut a| {
                for delta in &deltas {
                    a.join(delta);
                }
                a
            },
            ours::set_fingerprint,
        )
        .time(
            CRDTS,
            OPERATIONS,
            || (sets.theirs.clone(), operations.clone()),
            |(mut x, operations)| {
                operations.into_iter().for_each(|op| x.apply(op));
                x
            },
            theirs::set_fingerprint,
        )
        .finish();
    report.add(&row);
}

fn add<E: Element>(report: &mut Report, name: String, sets: &Sets<E>) {
    let new: Vec<E> = elements(N..N + OPERATIONS);
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds).target(SINGLE_OPERATION))
        .time(
            OURS,
            OPERATIONS,
            || (ours::writer(1, sets.ours.clone()), new.clone()),
            |(mut a, new)| {
                for element in new {
                    let _ = black_box(a.change(|set| set.add(element)));
                }
                a
            },
            |a| ours::set_fingerprint(a.state()),
        )
        .time(
            CRDTS,
            OPERATIONS,
            || (sets.theirs.clone(), new.clone()),
            |(mut x, new)| {
                new.into_iter().for_each(|e| theirs::add(&mut x, 1, e));
                x
            },
            theirs::set_fingerprint,
        )
        .finish();
    report.add(&row);
}

/// Half of the elements are present. They are looked up in another order than they were added.
fn contains<E: Element>(report: &mut Report, name: String, sets: &Sets<E>) {
    let asked: Vec<E> = elements((0..N).map(|i| i * 77_777 % (2 * N)));
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds).target(SINGLE_OPERATION))
        .time(
            OURS,
            N,
            || (),
            |()| asked.iter().filter(|e| sets.ours.contains(*e)).count(),
            |found| *found as u64,
        )
        .time(
            CRDTS,
            N,
            || (),
            |()| asked.iter().filter(|e| sets.theirs.contains(e).val).count(),
            |found| *found as u64,
        )
        .finish();
    report.add(&row);
}

fn remove<E: Element>(report: &mut Report, name: String, sets: &Sets<E>) {
    let removed: Vec<E> = elements((0..OPERATIONS).map(|i| i * 97));
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds).target(SINGLE_OPERATION))
        .time(
            OURS,
            OPERATIONS,
            || ours::writer(1, sets.ours.clone()),
            |mut a| {
                for element in &removed {
                    let _ = black_box(a.change(|set| set.remove(element)));
                }
                a
            },
            |a| ours::set_fingerprint(a.state()),
        )
        .time(
            CRDTS,
            OPERATIONS,
            || (sets.theirs.clone(), removed.clone()),
            |(mut x, removed)| {
                removed.into_iter().for_each(|e| theirs::remove(&mut x, e));
                x
            },
            theirs::set_fingerprint,
        )
        .finish();
    report.add(&row);
}

fn heap<E: Element>(report: &mut Report, name: String, sets: &Sets<E>) {
    let adds = sets.workload.adds(0..N);
    let row = Row::new(name, Unit::Bytes)
        .with(OURS, heap_per(N, || ours::set_in_use::<E>(&adds)))
        .with(CRDTS, heap_per(N, || theirs::set::<E>(&adds, &[])));
    report.add(&row.target(Target::AtMost(32.0)));
}

fn wire<E: Element>(report: &mut Report, name: String, sets: &Sets<E>) {
    let row = Row::new(name, Unit::Bytes)
        .with(OURS, postcard_bytes(&sets.ours) / N as f64)
        .with(CRDTS, postcard_bytes(&sets.theirs) / N as f64);
    report.add(&row.target(Target::AtMost(10.0)));
}
