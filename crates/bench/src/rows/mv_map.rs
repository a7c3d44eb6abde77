//! The map of multi-value registers beside `crdts::Map` of `MVReg`.
//!
//! Clones of our map share their entries until they are written. Each repetition therefore builds
//! its own map, so that copying is not timed.
//!
//! Each write includes its delta. The peer keeps a version vector in each register.

use crdt::Lattice;
use crdts::CvRDT;

use super::{CRDTS, OURS};
use crate::data::{Difference, Element, N, Workload, element};
use crate::peers::{crdts as theirs, ours};
use crate::report::Report;
use crate::row::{Row, Target, Unit};

const OPERATIONS: usize = 1_000;
const SINGLE_OPERATION: Target = Target::TimesLess(4.0, "crdts");

pub fn rows<K: Element>(report: &mut Report, workload: Workload) {
    let name = |row: &str| format!("multi-value map, {}: {row}", workload.name);
    for difference in Difference::ALL {
        let name = name(&format!("merge, {}", difference.name()));
        if report.wants(&name) {
            merge::<K>(report, name, workload, difference);
        }
    }
    if report.wants(&name("put")) {
        put::<K>(report, name("put"), workload);
    }
    if report.wants(&name("get")) {
        get::<K>(report, name("get"), workload);
    }
}

fn put<K: Element>(report: &mut Report, name: String, workload: Workload) {
    let start = workload.adds(0..N);
    let x = theirs::mv_map::<K>(&start, &[]);
    let keys: Vec<K> = (0..OPERATIONS).map(|i| K::of(element(i * 97))).collect();
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds).target(SINGLE_OPERATION))
        .time(
            OURS,
            OPERATIONS,
            || (ours::writer(1, ours::mv_map(&start, &[])), keys.clone()),
            |(mut a, keys)| {
                for key in keys {
                    let delta = a.change(|map| map.update(key, |cell| cell.set(7)));
                    let _ = std::hint::black_box(delta);
                }
                a
            },
            |a| ours::map_fingerprint(a.state()),
        )
        .time(
            CRDTS,
            OPERATIONS,
            || (x.clone(), keys.clone()),
            |(mut x, keys)| {
                keys.into_iter().for_each(|k| theirs::put(&mut x, 1, k, 7));
                x
            },
            theirs::map_fingerprint,
        )
        .finish();
    report.add(&row);
}

fn get<K: Element>(report: &mut Report, name: String, workload: Workload) {
    let start = workload.adds(0..N);
    let a = ours::mv_map::<K>(&start, &[]);
    let x = theirs::mv_map::<K>(&start, &[]);
    let asked: Vec<K> = (0..N).map(|i| K::of(element(i * 77_777 % N))).collect();
    let first = |key: &K| a.get(key).and_then(|cell| cell.values().next().copied());
    let sum = |sum: u64, value: Option<u64>| sum.wrapping_add(value.unwrap_or(0));
    let row = report
        .contest(Row::new(name, Unit::Nanoseconds).target(SINGLE_OPERATION))
        .time(
            OURS,
            N,
            || (),
            |()| asked.iter().map(first).fold(0, sum),
            |sum| *sum,
        )
        .time(
            CRDTS,
            N,
            || (),
            |()| asked.iter().map(|key| theirs::get(&x, key)).fold(0, sum),
            |sum| *sum,
        )
        .finish();
    report.add(&row);
}

fn merge<K: Element>(report: &mut Report, name: String, load: Workload, difference: Difference) {
    let pair = load.pair(difference, N);
    let b = ours::mv_map::<K>(&pair.right, &pair.removed_right);
    let x = theirs::mv_map::<K>(&pair.left, &[]);
    let y = theirs::mv_map::<K>(&pair.right, &pair.removed_right);
    let row = Row::new(name, Unit::Milliseconds).target(Target::TimesLess(20.0, "crdts"));
    let row = report
        .contest(row)
        .time(
            OURS,
            1,
            || ours::mv_map::<K>(&pair.left, &[]),
            |mut a| {
                a.join(&b);
                a
            },
            ours::map_fingerprint,
        )
        .time(
            CRDTS,
            1,
            || (x.clone(), y.clone()),
            |(mut x, y)| {
                x.merge(y);
                x
            },
            theirs::map_fingerprint,
        )
        .finish();
    report.add(&row);
}
