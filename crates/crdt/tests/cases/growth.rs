//! Calls whose work must follow the change, and not the size of the state.

use crdt::lattice::{Difference, MapOf, Max};
use crdt::{GSet, Lattice, LwwMap, LwwReplica, Timestamp};
use std::cell::Cell;
use std::cmp::Ordering;

thread_local!(static WORK: Cell<usize> = const { Cell::new(0) });

/// A key that counts its comparisons and clones.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Counted(pub(crate) u32);

impl Clone for Counted {
    fn clone(&self) -> Self {
        WORK.set(WORK.get() + 1);
        Self(self.0)
    }
}

impl Ord for Counted {
    fn cmp(&self, other: &Self) -> Ordering {
        WORK.set(WORK.get() + 1);
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for Counted {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Returns how often `call` compares or clones a [`Counted`].
pub(crate) fn work_of(call: impl FnOnce()) -> usize {
    WORK.set(0);
    call();
    WORK.get()
}

/// Asserts that the work for 3,000 and 90,000 entries is at most five times that for 300.
fn assert_flat(work_for: impl Fn(u32) -> usize) {
    let work = [300, 3_000, 90_000].map(work_for);
    assert!(work.iter().all(|it| *it <= 5 * work[0]), "{work:?}");
}

#[test]
fn change_of_a_large_set_or_map_in_a_map_costs_the_change() {
    #[derive(Debug, Clone, Default, PartialEq, Eq, Lattice)]
    struct Player {
        badges: GSet<Counted>,
        scores: MapOf<Counted, Max<u32>>,
    }

    assert_flat(|size| {
        let keys = || (0..size).map(|number| Counted(2 * number));
        let player = Player {
            badges: keys().collect(),
            scores: keys().map(|key| (key, Max::of(1))).collect(),
        };
        let mut players = MapOf::from_iter([("ada", player)]);
        work_of(|| {
            for number in [1, size + 1, 2 * size + 1] {
                let delta = players.change("ada", |it| {
                    let _delta = it.badges.insert(Counted(number));
                    let _delta = it
                        .scores
                        .change(Counted(number - 1), |max| _ = max.raise(2));
                });
                let delta = delta.get("ada").expect("the player has changed");
                assert!(delta.badges.iter().eq(&[Counted(number)]));
                assert!(delta.scores.keys().eq(&[Counted(number - 1)]));
            }
        })
    });
}

#[test]
fn comparison_of_a_map_with_a_delta_costs_the_delta() {
    assert_flat(|size| {
        let entry = |number| (Counted(number), Max::of(1_u32));
        let map: MapOf<_, _> = (0..size).map(entry).collect();
        let delta = MapOf::from_iter([entry(size / 2)]);
        work_of(|| {
            assert_eq!(map.partial_cmp(&delta), Some(Ordering::Greater));
            assert_eq!(delta.partial_cmp(&map), Some(Ordering::Less));
        })
    });
}

#[test]
fn difference_of_a_map_to_its_changed_clone_costs_the_change() {
    assert_flat(|size| {
        let entry = |number| (Counted(2 * number), 0, Timestamp(1));
        let original: LwwMap<Counted, u8> = (0..size).map(entry).collect();
        let mut changed = original.clone();
        let mut delta = changed.insert(Counted(size + 1), 1, Timestamp(2));
        delta.join(&changed.remove(Counted(4), Timestamp(3)));
        work_of(|| {
            assert_eq!(changed.difference(&original), delta);
            assert_eq!(original.difference(&changed), LwwMap::new());
            assert!(original < changed);
        })
    });
}

#[test]
fn difference_of_a_purged_clone_keeps_the_values_that_it_shares() {
    let mut replica = LwwReplica::in_group(7, 0, [0]).unwrap();
    (0..1_000).for_each(|key| replica.insert(key, 0, 0).unwrap());
    replica.remove(1_000, 0).unwrap();
    let mut before = LwwMap::clone(&replica);
    assert_eq!(replica.purge(), 1);
    before.join(&replica.difference(&before));
    assert_eq!((before.len(), before.tombstone_count()), (1_000, 0));
}

#[test]
fn replicas_that_have_synced_take_little_more_memory_than_their_maps() {
    let bytes_of = |build: &mut dyn FnMut()| allocation_counter::measure(build).bytes_current;
    for size in [2_000_u64, 9_000] {
        let key = |number: u64| format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut map = LwwMap::new();
        let plain = bytes_of(&mut || {
            (0..size).for_each(|number| _ = map.insert(key(number), number, Timestamp(1)));
        });
        let mut replicas = [0, 1].map(|id| LwwReplica::in_group(7, id, 0..2).unwrap());
        let mut replicated = 0;
        for round in 0..3 {
            replicated += bytes_of(&mut || {
                for number in round * size..(round + 1) * size {
                    let replica = &mut replicas[number as usize % 2];
                    replica.insert(key(number), number, 0).unwrap();
                    if round > 0 {
                        replica.remove(key(number - size), 0).unwrap();
                    }
                }
                for from in [0, 1].repeat(4) {
                    let message = replicas[from].message_for(1 - from as u16).unwrap();
                    replicas[1 - from].receive(&message).unwrap();
                    replicas[1 - from].purge();
                }
            });
            assert!(replicated / 2 < plain * 3 / 2, "{replicated} B, {plain} B");
        }
    }
}
