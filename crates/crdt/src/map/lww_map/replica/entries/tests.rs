//! Compares the index, the checksum and the join of [`Entries`] with passes over a plain map.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use proptest::prelude::*;

use super::super::progress::covers_write;
use super::{Checksum, Entries, Index, LwwMap, Progress, Promises, Timestamp};
use crate::causal::{Promise, ReplicaId};
use crate::clock::HybridClock;

type Map = LwwMap<u8, bool>;

/// The low bits of a timestamp name one of two writers.
fn timestamp() -> impl Strategy<Value = Timestamp> {
    (0..12_u64, 0..2_u64).prop_map(|(time, writer)| Timestamp(time << 10 | writer))
}

fn map() -> impl Strategy<Value = Map> {
    let entries = prop::collection::vec((0..12_u8, any::<Option<bool>>(), timestamp()), 0..10);
    (entries, prop::option::weighted(0.2, timestamp())).prop_map(|(entries, purged_up_to)| {
        let is_kept = |it: &(_, Option<_>, _)| it.1.is_some() || Some(it.2) > purged_up_to;
        let mut map = Map::from_entries(entries.into_iter().filter(is_kept));
        map.purged_up_to = purged_up_to;
        map
    })
}

fn row(times: [Timestamp; 2]) -> Promises {
    let mut row = Promises::default();
    for (writer, time) in (0..).zip(times) {
        row.record(ReplicaId(writer), Promise { time, counter: 0 });
    }
    row
}

proptest! {
    #[test]
    fn index_and_checksum_follow_joins_reverts_purges_and_trims(
        steps in prop::collection::vec((map(), 0..6_u8, [timestamp(), timestamp()]), 1..12),
    ) {
        prop_assert_eq!(HybridClock::slot_of(Timestamp(5 << 10 | 1)), 1);
        let mut entries = Entries::new(Map::new(), &Progress::new(0, [0, 1].into(), None));
        for (other, what, times) in steps {
            let before = entries.map.clone();
            let mut plain = before.clone();
            let (report, replaced) = entries.join(&other);
            prop_assert_eq!(report, plain.join_report(&other));
            prop_assert_eq!(&entries.map, &plain);
            match what {
                0 => {
                    entries.restore(replaced);
                    prop_assert_eq!(&entries.map, &before);
                }
                1 => {
                    let is_due = |it: &(_, Option<_>, _)| it.1.is_none() && it.2 <= times[0];
                    prop_assert_eq!(entries.purge(times[0]), plain.entries().filter(is_due).count());
                    prop_assert!(entries.map.entries().eq(plain.entries().filter(|it| !is_due(it))));
                }
                2 => entries.index.trim(0, || (0..).zip(times).collect()),
                3 => {
                    entries.index = Index::of(&entries.map, (0..).zip(times).collect());
                    entries.checksum = Checksum::of(&entries.map);
                }
                _ => {}
            }

            for map in [&entries.map, &plain] {
                let all = map.entries().map(|it| it.2).chain(map.purged_up_to());
                prop_assert_eq!(map.latest_timestamp(), all.max().unwrap_or_default());
                prop_assert_eq!(map.len(), map.iter().count());
            }
            let tombstones = entries.map.entries().filter(|it| it.1.is_none());
            prop_assert_eq!(entries.newest_tombstone(), tombstones.map(|it| it.2).max());
            prop_assert_eq!(entries.checksum(), Checksum::of(&entries.map).value());
            for row in [row(times), row([times[1], times[0]]), Promises::default()] {
                let mut found: Vec<_> = entries.beyond(&row).collect();
                found.sort_unstable();
                let all = entries.map.entries().map(|(key, _, time)| (key, time));
                let lacked: BTreeSet<_> = all.filter(|it| !covers_write(&row, it.1)).collect();
                prop_assert!(found.iter().eq(&lacked));
            }
        }
    }
}
