//! The persistent lattices beside `SetUnion` and `MapOf`.

use crdt::Lattice;
use crdt::lattice::persistent::{PersistentMap, PersistentSet};
use crdt::lattice::{MapOf, Max, SetUnion};

use crate::measure::Contest;
use crate::report::Report;
use crate::row::{Row, Side, Unit};

const ELEMENTS: u64 = 100_000;

/// The number of elements that each of two relatives adds to their common ancestor.
const CHANGES: u64 = 10;

/// A lattice of numbers.
trait Collection: Lattice {
    fn add(&mut self, number: u64);

    fn count(&self) -> u64;
}

macro_rules! collections {
    ($($type:ty: |$this:ident, $number:ident| $add:expr;)*) => {$(
        impl Collection for $type {
            fn add(&mut self, $number: u64) {
                let $this = self;
                let _ = $add;
            }

            fn count(&self) -> u64 {
                self.len() as u64
            }
        }
    )*};
}

collections! {
    PersistentSet<u64>: |set, number| set.insert(number);
    SetUnion<u64>: |set, number| set.insert(number);
    PersistentMap<u64, Max<u64>>: |map, number| map.update(number, |max| max.raise(1));
    MapOf<u64, Max<u64>>: |map, number| map.update(number, |max| max.raise(1));
}

#[derive(Clone, Copy)]
enum Work {
    Snapshot,
    JoinRelatives,
    JoinUnrelated,
    Build,
}

pub fn rows(report: &mut Report) {
    compare::<PersistentSet<u64>, SetUnion<u64>>(report, "set", "SetUnion");
    compare::<PersistentMap<u64, Max<u64>>, MapOf<u64, Max<u64>>>(report, "map", "MapOf");
}

fn compare<P: Collection, B: Collection>(report: &mut Report, kind: &str, baseline: &str) {
    for (work, name) in [
        (Work::Snapshot, "snapshot, then add one element"),
        (Work::JoinRelatives, "join a relative, 10 additions each"),
        (Work::JoinUnrelated, "join the same, built separately"),
        (Work::Build, "add 100,000 elements"),
    ] {
        let name = format!("persistent {kind}: {name}");
        if report.wants(&name) {
            let contest = report.contest(Row::new(name, Unit::Microseconds));
            let contest = enter::<P>(contest, Side::Ours, work);
            let contest = enter::<B>(contest, Side::System(baseline.into()), work);
            report.add(&contest.finish());
        }
    }
}

fn enter<'a, C: Collection + 'a>(contest: Contest<'a>, side: Side, work: Work) -> Contest<'a> {
    let build = || with(C::default(), 0, ELEMENTS);
    let base = build();
    let other = match work {
        Work::Build => return contest.time(side, 1, || (), move |()| build(), C::count),
        Work::Snapshot => {
            let change = |state: C| (state.clone(), with(state, ELEMENTS, 1));
            let count = |(old, new): &(C, C)| old.count() + new.count();
            return contest.time(side, 1, move || base.clone(), change, count);
        }
        Work::JoinRelatives => base.clone(),
        Work::JoinUnrelated => build(),
    };
    let other = with(other, ELEMENTS + CHANGES, CHANGES);
    let setup = move || with(base.clone(), ELEMENTS, CHANGES);
    let join = move |mut state: C| {
        state.join(&other);
        state
    };
    contest.time(side, 1, setup, join, C::count)
}

/// Adds `count` distinct numbers, which are spread over the whole range of keys.
fn with<C: Collection>(mut collection: C, first: u64, count: u64) -> C {
    for index in first..first + count {
        collection.add(index.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    }
    collection
}
