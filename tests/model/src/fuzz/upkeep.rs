//! What is done with states beside joining them: clocks, reports, horizons, closed writers, keys that are bytes.

use crdt::causal::{CausalContext, Cell as _, DotStore as _, Knows as _, MergeReport};
use crdt::clock::HybridClock;
use crdt::map::LwwMap;
use crdt::store::{CausalMap, LwwCell, LwwEntry, MapReplica, OwnerView, Promises};
use crdt::{Lattice as _, MvCell, ReplicaId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

use super::decoding::take;
use super::{round_trip, text_round_trip};

/// Decodes what one of several checks needs, which the first byte chooses, and makes it.
///
/// # Panics
/// If it fails.
pub fn upkeep(bytes: &[u8]) {
    let Some((&kind, bytes)) = bytes.split_first() else {
        return;
    };
    let checks = [clock, report, horizon, closing, keys_of_bytes];
    checks[usize::from(kind) % checks.len()](bytes);
}

/// A clock gives times above all that it has taken, whatever physical time does; what it refuses changes nothing.
fn clock(bytes: &[u8]) -> Option<()> {
    let (mut clock, mut bytes) = take::<HybridClock>(bytes)?;
    let mut highest = clock.last();
    loop {
        let ((step, seen, now_ms), rest) = take::<(u8, Timestamp, u64)>(bytes)?;
        let before = clock.clone();
        let taken = match step % 3 {
            0 => clock.tick(now_ms).inspect(|time| {
                assert!(*time > highest, "{before} gives {time} after {highest}");
                assert!(HybridClock::unix_ms(*time) >= now_ms);
            }),
            1 => clock.observe(seen, now_ms).map(|()| seen),
            _ => {
                clock.resume(seen);
                Ok(seen)
            }
        };
        match taken {
            Ok(time) => highest = highest.max(time),
            Err(_) => assert_eq!(clock, before),
        }
        round_trip(&clock);
        bytes = rest;
    }
}

/// A report says what a reader would find by comparing.
fn report(bytes: &[u8]) -> Option<()> {
    let ([before, other], rest) = take::<[LwwMap<u8, u8>; 2]>(bytes)?;
    let mut after = before.clone();
    let report = after.join_report(&other);
    assert_eq!(after, before.clone().joined(&other));
    assert_eq!(report.grew, after != before);
    let [had, has] = [&before, &after].map(|map| map.keys().collect::<BTreeSet<_>>());
    assert!(report.added.iter().eq(&has - &had), "{report:?}");
    assert!(report.removed.iter().eq(&had - &has), "{report:?}");
    let overwritten: BTreeSet<&u8> = report.overwritten.iter().collect();
    let kept = &had & &has;
    assert!(overwritten.is_subset(&kept), "{report:?}");
    for key in &kept - &overwritten {
        assert_eq!(before.get(key), after.get(key), "{report:?}");
    }
    text_round_trip(&report);
    round_trip(&take::<MergeReport<u8>>(rest)?.0);
    Some(())
}

/// A tombstone may go exactly if nobody is said to hold it back.
fn horizon(bytes: &[u8]) -> Option<()> {
    let ((view, promises, base), rest) = take::<(OwnerView, Promises, CausalContext)>(bytes)?;
    let ((own, time, retired), _) = take(rest)?;
    let view = view.without_those_before(&retired);
    view.currents().next()?;
    let horizon = promises.horizon(&view, 1, own, &base, time);
    let may_go = horizon.is_some_and(|horizon| horizon.time() >= time);
    let held_back = promises.held_back_by(&view, own, &base, time);
    assert_eq!(may_go, held_back.is_empty(), "{held_back:?}");
    Some(())
}

/// To close a writer changes no entry, and no event of it is lacking or taken afterwards.
fn closing(bytes: &[u8]) -> Option<()> {
    let ((map, writer), rest) = take::<(CausalMap<u8, MvCell<u8>>, ReplicaId)>(bytes)?;
    let entries = map.entries().map(|(key, cell)| (*key, cell.clone()));
    let own = ReplicaId(!writer.0);
    let mut replica = MapReplica::restore(own, entries, map.knowledge().clone(), []).ok()?;
    replica.close(writer);
    assert!(!replica.close(writer) && !replica.close(own));
    assert_eq!(replica.check_invariants(), Ok(()));
    assert!(replica.map().entries().eq(map.entries()));
    round_trip(replica.map());
    let mut peer = MapReplica::new(ReplicaId(own.0 ^ 1));
    peer.note_closed(replica.closed());
    for (key, cell) in map.entries() {
        if peer.join(&replica.list_known(*key)).is_ok() {
            assert!(
                cell.dots()
                    .all(|dot| peer.knowledge().of_key(key).knows(dot))
            );
        }
    }
    let (late, _) = take::<CausalMap<u8, MvCell<u8>>>(rest)?;
    let lacking = replica.lacking(late.knowledge().base());
    assert_eq!(lacking.last_counter(writer), 0);
    for (key, cell) in &replica.snapshot().joined(&late) {
        let mut of_writer = cell.dots().filter(|dot| dot.replica == writer);
        assert!(of_writer.all(|dot| map.get(key).is_some_and(|held| held.is_live(dot))));
    }
    Some(())
}

/// Keys that strangers choose are found, and stay in order, while they are written, deleted and forgotten.
fn keys_of_bytes(mut bytes: &[u8]) -> Option<()> {
    let mut replica = MapReplica::<Vec<u8>, LwwCell<u8>>::new(ReplicaId(1));
    let mut model = BTreeMap::new();
    let mut alone = OwnerView::default();
    alone.record(1, replica.id());
    loop {
        let ((step, count, prefix), rest) = take::<(u8, u8, Vec<u8>)>(bytes)?;
        let timestamp = Timestamp(replica.own_counter() + 1);
        match step % 6 {
            0 => replica.order_by_bytes(Vec::as_slice),
            1 => replica.set_hash_seed(count.into()),
            2 => {
                let logged = replica.log().len();
                let trimmed = replica.log_mut().trim_to(count.into());
                assert_eq!(trimmed.len(), logged.saturating_sub(count.into()));
            }
            3 => {
                let base = replica.knowledge().base();
                let horizon = Promises::default().horizon(&alone, 1, replica.id(), base, timestamp);
                replica.purge(horizon.expect("nobody else writes"));
                assert_eq!(replica.map().entry_count(), model.len());
            }
            write => {
                let value = (write == 4).then_some(step);
                for last in 0..count {
                    let key = [&prefix[..], &[last]].concat();
                    let _delta = replica.write(key.clone(), |cell, dot| {
                        cell.write(LwwEntry {
                            dot,
                            timestamp,
                            value,
                        });
                    });
                    match value {
                        Some(value) => model.insert(key, value),
                        None => model.remove(&key),
                    };
                }
            }
        }
        let map = replica.map();
        assert!(map.keys().rev().eq(model.keys().rev()));
        let shown = map.range(prefix.clone()..).map(|(_, cell)| cell.value());
        assert!(shown.eq(model.range(prefix..).map(|(_, value)| Some(value))));
        assert!(
            model
                .keys()
                .all(|key| map.get(key).is_some_and(LwwCell::is_visible))
        );
        bytes = rest;
    }
}
