//! An index from each live dot of a map to the key that holds it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::causal::context::sort_ranges;
use crate::causal::{Dot, DotRange};
use crate::collections::sort::sort_unstable_by_key;
use crate::memory_use::tree_bytes;

/// An index from live dots to keys, stored as runs of consecutive dots.
///
/// The index contains every live dot. It may also contain stale dots, after a join in which one
/// live event lost to another. A lookup can therefore return extra keys, but never misses one. To
/// bound the stale entries, the map discards the index after [many insertions](Self::is_worn).
///
/// **Invariants.** No two runs overlap.
#[derive(Debug, Clone)]
pub(crate) struct KeyIndex<K> {
    /// Maps the first dot of each run to the run's last counter and its key.
    runs: BTreeMap<Dot, (u64, K)>,
    /// The number of ranges that the index was built from, which is the cost of a scan or a
    /// rebuild.
    size: usize,
    /// The number of insertions until the index should be discarded.
    insertions_left: usize,
}

/// The minimum number of insertions before an index is discarded, so small ones are rarely rebuilt.
const MIN_INSERTIONS: usize = 64;

impl<K: Clone + Eq> KeyIndex<K> {
    /// Builds the index from each key and its live dots.
    pub(crate) fn new<'a>(
        entries: impl Iterator<Item = (&'a K, impl Iterator<Item = DotRange>)>,
    ) -> Self
    where
        K: 'a,
    {
        let mut keys = Vec::new();
        let mut live = Vec::new();
        let mut own = Vec::new();
        let mut size = 0;
        for (key, ranges) in entries {
            // The events of a value are often consecutive, which leaves few runs to sort together.
            own.extend(ranges);
            size += own.len();
            sort_ranges(&mut own);
            own.drain(..)
                .for_each(|range| push_run(&mut live, range, keys.len()));
            keys.push(key);
        }
        // Not `collect`, which compiles a sort for each type of key.
        let mut runs = BTreeMap::new();
        for (run, key) in sorted_runs(live) {
            runs.insert(first(run), (run.last, keys[key].clone()));
        }
        Self {
            insertions_left: MIN_INSERTIONS.max(2 * size),
            size,
            runs,
        }
    }

    pub(crate) const fn size(&self) -> usize {
        self.size
    }

    /// Returns `true` after so many insertions that a rebuilt index may be much smaller.
    pub(crate) const fn is_worn(&self) -> bool {
        self.insertions_left == 0
    }

    /// Estimates the heap bytes of the index, excluding heap memory that the keys own.
    pub(crate) fn heap_bytes(&self) -> usize {
        tree_bytes::<(Dot, u64, K)>(self.runs.len())
    }

    pub(crate) fn insert(&mut self, range: DotRange, key: K) {
        self.insertions_left = self.insertions_left.saturating_sub(1);
        let end = Dot::new(range.replica, range.last);
        // Most ranges are new events, which overlap no run.
        while let Some((start, (last, held))) = self.runs.range_mut(..=end).next_back()
            && start.replica == range.replica
        {
            if *last == range.first - 1 && *held == key {
                *last = range.last;
                return;
            }
            if *last < range.first {
                break;
            }
            self.remove(range);
        }
        self.runs.insert(first(range), (range.last, key));
    }

    pub(crate) fn remove(&mut self, range: DotRange) {
        let end = Dot::new(range.replica, range.last);
        while let Some((&start, (last, key))) = self.runs.range_mut(..=end).next_back()
            && start.replica == range.replica
            && *last >= range.first
        {
            let rest = (*last > range.last).then(|| (*last, key.clone()));
            if start.counter < range.first {
                *last = range.first - 1;
            } else {
                self.runs.remove(&start);
            }
            if let Some(rest) = rest {
                let after = Dot::new(range.replica, range.last + 1);
                self.runs.insert(after, rest);
            }

            // Runs do not overlap, so no earlier one reaches into `range`.
            if start.counter <= range.first {
                return;
            }
        }
    }

    /// Iterates over the runs that overlap `range` and their keys, in descending order.
    pub(crate) fn overlapping(&self, range: DotRange) -> impl Iterator<Item = (DotRange, &K)> + '_ {
        let end = Dot::new(range.replica, range.last);
        // Runs do not overlap, so the scan can stop at the first run that ends before `range`.
        let backwards = self.runs.range(..=end).rev();
        backwards
            .map(|(start, (last, key))| {
                let run = DotRange {
                    replica: start.replica,
                    first: start.counter,
                    last: *last,
                };
                (run, key)
            })
            .take_while(move |(run, _)| run.replica == range.replica && run.last >= range.first)
    }
}

/// A run of dots, and the number of its key.
type Run = (DotRange, usize);

/// Appends `range`, or extends the last run if `range` continues it under the same key.
fn push_run(runs: &mut Vec<Run>, range: DotRange, key: usize) {
    match runs.last_mut() {
        Some((run, held))
            if (*held, run.replica) == (key, range.replica)
                && run.last.checked_add(1) == Some(range.first) =>
        {
            run.last = range.last;
        }
        _ => runs.push((range, key)),
    }
}

/// Sorts runs by dot, and unites adjacent runs of one key.
///
/// A valid map has each dot once. If runs do overlap, the run that starts first keeps their dots.
fn sorted_runs(mut live: Vec<Run>) -> Vec<Run> {
    sort_unstable_by_key(&mut live, |(range, _)| first(*range));
    let mut runs: Vec<Run> = Vec::with_capacity(live.len());
    for (mut range, key) in live {
        if let Some((run, _)) = runs.last()
            && run.replica == range.replica
        {
            if range.last <= run.last {
                continue;
            }
            range.first = range.first.max(run.last + 1);
        }
        push_run(&mut runs, range, key);
    }
    runs
}

const fn first(range: DotRange) -> Dot {
    Dot::new(range.replica, range.first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplicaId;
    use alloc::collections::BTreeSet;
    use proptest::prelude::*;

    fn run(replica: u64, first: u64, last: u64) -> DotRange {
        let replica = ReplicaId(replica);
        DotRange {
            replica,
            first,
            last,
        }
    }

    fn index_of(live: &[(DotRange, char)]) -> KeyIndex<char> {
        let keys: BTreeSet<char> = live.iter().map(|(_, key)| *key).collect();
        KeyIndex::new(keys.iter().map(|key| {
            let own = live.iter().filter(move |(_, held)| held == key);
            (key, own.map(|(range, _)| *range))
        }))
    }

    fn names(index: &KeyIndex<char>, replica: u64) -> String {
        let named = |counter| {
            let mut hits = index.overlapping(run(replica, counter, counter));
            let hit = hits.next().map_or('.', |(_, key)| *key);
            assert!(hits.next().is_none(), "one dot, one key");
            hit
        };
        (1..=9).map(named).collect()
    }

    proptest! {
        #[test]
        fn new_index_equals_one_built_by_ascending_insertions(
            slots in proptest::collection::vec((1..3_u64, 0..30_u64, 0..2_u64, 0..3_u8), 0..60),
        ) {
            // Each slot of two counters has at most one range, which may touch the next slot.
            let mut taken = BTreeSet::new();
            let slots = slots.into_iter().filter(|slot| taken.insert((slot.0, slot.1)));
            let mut live: Vec<_> = slots
                .map(|(id, n, more, key)| (run(id, 2 * n + 1, 2 * n + 1 + more), char::from(key)))
                .collect();
            let built = index_of(&live);
            live.sort_by_key(|(range, _)| first(*range));
            let mut inserted = index_of(&[]);
            for (range, key) in live {
                inserted.insert(range, key);
            }
            prop_assert_eq!(built.runs, inserted.runs);
        }

        #[test]
        fn insertions_and_removals_agree_with_an_array_of_keys(
            steps in proptest::collection::vec(
                (0..2_usize, 1..=9_usize, 0..5_usize, 0..3_usize),
                0..30,
            ),
        ) {
            let mut index = index_of(&[]);
            let mut keys = [['.'; 9]; 2];
            for (replica, first, more, key) in steps {
                let last = (first + more).min(9);
                let range = run(replica as u64, first as u64, last as u64);
                let key = ['.', 'a', 'b'][key];
                if key == '.' {
                    index.remove(range);
                } else {
                    index.insert(range, key);
                }
                keys[replica][first - 1..last].fill(key);

                let found = [names(&index, 0), names(&index, 1)];
                prop_assert_eq!(found, keys.map(String::from_iter));
            }
        }
    }

    #[test]
    fn new_index_of_overlapping_runs_has_one_key_for_each_dot() {
        let index = index_of(&[
            (run(1, 4, u64::MAX), 'a'),
            (run(1, 6, u64::MAX), 'a'),
            (run(1, 2, 5), 'b'),
            (run(1, 3, 3), 'c'),
        ]);
        assert_eq!(names(&index, 1), ".bbbbaaaa");
    }

    #[test]
    fn runs_are_cut_and_extended() {
        let mut index = index_of(&[(run(1, 1, 5), 'a'), (run(2, 2, 2), 'b')]);
        index.insert(run(1, 6, 6), 'a');
        assert_eq!(
            (names(&index, 1).as_str(), index.runs.len()),
            ("aaaaaa...", 2)
        );
        index.remove(run(1, 3, 4));
        index.insert(run(1, 4, 5), 'c');
        assert_eq!(names(&index, 1), "aa.cca...");
        assert_eq!(names(&index, 2), ".b.......");
        index.remove(run(1, 1, u64::MAX));
        assert_eq!(names(&index, 1), ".........");
        assert_eq!(names(&index, 2), ".b.......");
    }

    #[test]
    fn an_index_wears_out_in_proportion_to_its_size() {
        let live: Vec<_> = (1..=100).map(|n| (run(1, 2 * n, 2 * n), 'a')).collect();
        let mut index = index_of(&live);
        let mut insertions = 0;
        while !index.is_worn() {
            index.insert(run(2, 7, 7), 'b');
            insertions += 1;
        }
        assert_eq!(insertions, 200);
    }
}
