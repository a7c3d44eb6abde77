//! What a replica answers within a budget, and what its checks find.

use alloc::vec::Vec;

use super::MapReplica;
use crate::store::map_replica::Budget;
use crate::store::{Cut, KeyIndex, Knowledge, Listing, LwwCell};
use crate::{CausalContext, Dot, Lattice as _, MvCell, ReplicaId, Timestamp};

type Map = MapReplica<&'static str, MvCell<u8>>;

const A: ReplicaId = ReplicaId(1);
const B: ReplicaId = ReplicaId(2);
const KEYS: [&str; 3] = ["a", "b", "c"];

/// A replica that has written each key once.
fn writer() -> Map {
    let mut map = Map::new(A);
    for key in KEYS {
        let _told = map.write(key, |cell, dot| cell.write(dot, 1));
    }
    map
}

/// One that has been told of some keys alone, so that it has an exception for each.
fn told_of(keys: &[&'static str]) -> Map {
    let writer = writer();
    let mut map = Map::new(B);
    let events = 1;
    let bytes = usize::MAX;
    for key in keys {
        let chunk = writer.transfer_chunk(&Cut::Before(*key), Budget { events, bytes }, |_, _| 1);
        for listing in &chunk.listings {
            map.join(listing).expect("another writer");
        }
    }
    assert_eq!(map.knowledge().exception_count(), keys.len());
    map
}

/// How many listings are in the answer to one who knows nothing, and whether that is all. Each key weighs 1.
fn answer(map: &Map, events: usize, bytes: usize) -> (usize, bool) {
    let budget = Budget { events, bytes };
    let delta = map.delta_since(&Knowledge::default(), budget, |_, _| 1);
    let delta = delta.expect("nothing was trimmed");
    (delta.listings.len(), delta.complete)
}

#[test]
fn an_answer_ends_with_its_budget_and_is_never_empty() {
    let map = writer();
    assert_eq!(answer(&map, usize::MAX, usize::MAX), (3, true));
    assert_eq!(answer(&map, 2, usize::MAX), (2, false));
    assert_eq!(answer(&map, usize::MAX, 2), (2, false));
    assert_eq!(answer(&map, 0, 0), (1, false), "it makes progress");
}

#[test]
fn an_answer_with_exceptions_ends_with_its_budget_and_is_never_empty() {
    let map = told_of(&["a", "c"]);
    assert_eq!(answer(&map, usize::MAX, usize::MAX), (2, true));
    assert_eq!(answer(&map, 2, usize::MAX), (2, true));
    assert_eq!(answer(&map, 1, usize::MAX), (1, false));
    assert_eq!(answer(&map, usize::MAX, 1), (1, false));
    assert_eq!(answer(&map, 0, 0), (1, false), "it makes progress");
    let one = told_of(&["b"]);
    assert_eq!(answer(&one, 1, 1), (1, true), "nothing is behind its key");
}

#[test]
fn a_write_covers_its_own_events_alone() {
    let mut map = writer();
    let written = map.write("d", |cell, dot| cell.write(dot, 1));
    let Listing::Key(listing) = written.listing else {
        panic!("a write touches one key");
    };
    assert_eq!(listing.covered(), [Dot::new(A, 4)]);
    let logged: Vec<_> = map.log().iter().map(|(_, key)| *key).collect();
    assert_eq!(logged, ["a", "b", "c", "d"]);
}

#[test]
fn lacking_returns_events_of_a_peer_outside_the_base() {
    let all = writer();
    let some = told_of(&["a"]);
    let base = all.knowledge().base();
    assert!(all.lacking(base).is_empty());
    assert_eq!(&some.lacking(base), base, "known of one key is not enough");
    let more: CausalContext = [Dot::new(A, 3), Dot::new(A, 4)].into_iter().collect();
    let fourth: CausalContext = core::iter::once(Dot::new(A, 4)).collect();
    assert_eq!(all.lacking(&more.joined(base)), fourth);
}

#[test]
fn checks_find_what_does_not_belong_together() {
    let mut map = MapReplica::<&str, LwwCell<u8>>::new(A);
    for (time, value) in [(1, Some(1)), (2, None)] {
        let written = map.edit("a", None, |cell| cell.write(Timestamp(time), value));
        assert!(written.is_some());
    }
    assert_eq!((map.tombstone_count(), map.check_invariants()), (1, Ok(())));
    let index = core::mem::take(&mut map.tombstones);
    let found = map.check_invariants().expect_err("no index");
    assert!(found.contains("tombstones"), "{found}");
    map.tombstones = index;
    map.log_mut().note(Dot::new(B, 7), "z");
    let found = map.check_invariants().expect_err("an unknown event");
    assert!(found.starts_with("I4"), "{found}");
}

#[test]
fn a_replica_shows_its_id_and_its_map() {
    let shown = format!("{:?}", writer());
    assert!(shown.contains("id: ") && shown.contains("map: "), "{shown}");
}

#[test]
fn parts_of_a_reply_leave_no_context_for_keys_that_were_overwritten_later() {
    for (keys, events) in [(4, 1), (50, 7), (300, 64)] {
        let mut source = MapReplica::<u32, MvCell<u8>>::new(A);
        for key in (0..3).flat_map(|_| 0..keys) {
            let _told = source.write(key, |cell, dot| cell.write(dot, 1));
        }
        let budget = Budget {
            events,
            bytes: usize::MAX,
        };
        let mut peer = MapReplica::new(B);
        let mut index = KeyIndex::default();
        let mut listed = 0;
        while peer.knowledge() != source.knowledge() {
            let nothing = CausalContext::default();
            let part =
                source.delta_apart_from(peer.knowledge(), &nothing, &mut index, budget, |_, _| 1);
            for listing in &part.expect("nothing was trimmed").listings {
                peer.join(listing).expect("another writer");
                listed += 1;
            }
            assert_eq!(peer.knowledge().exception_count(), 0, "{keys} keys");
        }
        assert_eq!(peer.map(), source.map());
        assert_eq!(listed, keys);
    }
}

#[test]
fn closing_a_writer_that_a_peer_has_closed_revives_no_lost_event() {
    let mut source = Map::new(A);
    let surviving = source.write("a", |cell, dot| cell.write(dot, 1));
    let mut peer = Map::new(ReplicaId(3));
    peer.join(&surviving.listing).expect("another writer");
    let lost = source.write("b", |cell, dot| cell.write(dot, 1));
    peer.close(A);

    let mut copy = Map::new(B);
    for listing in [&surviving.listing, &lost.listing] {
        copy.join(listing).expect("another writer");
    }
    copy.note_closed(peer.closed());
    assert!(copy.close(A));
    assert!(copy.closed().left().contains(surviving.dot));
    assert!(!copy.closed().left().contains(lost.dot));
}
