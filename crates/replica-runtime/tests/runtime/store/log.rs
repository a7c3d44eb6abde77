//! The write-ahead log and its checkpoints, under crashes, full disks and concurrent readers.

use rand::{RngExt as _, SeedableRng as _, rngs::ChaCha8Rng};
use replica::storage::{StorageError, Table, WriteBatch};
use replica_runtime::disk::{Backend as _, Standing, Store, StoreError, StoreOptions, SyncPolicy};
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use super::{Contents, NEVER, PLACES, commit, contents, medium::Media, options};

/// The smallest log. A checkpoint starts after a few commits.
pub(crate) const CAPACITY: usize = 64 << 10;

/// These methods open a store with the smallest log.
impl Media {
    pub(crate) fn open(&self, policy: SyncPolicy) -> Result<Store, StoreError> {
        let options = StoreOptions {
            waiting_bytes: CAPACITY,
            ..options(policy)
        };
        self.clone().open_with(options)
    }

    pub(crate) fn start(&self, policy: SyncPolicy) -> Store {
        let mut store = self.open(policy).expect("it opens");
        store.start(&[]).expect("it starts");
        store
    }

    pub(crate) fn contents(&self) -> Contents {
        let store = self.open(SyncPolicy::Always).expect("it opens");
        contents(&store).expect("it is read")
    }
}

/// Changes a few of few keys. Some commits are too large for the log. Updates `expected` on success.
fn commit_random(
    store: &mut Store,
    random: &mut ChaCha8Rng,
    expected: &mut Contents,
) -> Result<(), StorageError> {
    let mut after = expected.clone();
    let batches = PLACES.map(|(space, partition)| {
        let mut batch = WriteBatch::default();
        for _ in 0..10 {
            let table = Table::ALL[random.random_range(0..3)];
            let key = vec![random.random_range(0..30_u8)];
            let length = match random.random_range(0..600) {
                0 => random.random_range(10_000..30_000),
                _ => random.random_range(0..200),
            };
            let value = random
                .random_bool(0.8)
                .then(|| vec![random.random(); length]);
            let place = (space, partition.0, table, key.clone());
            match &value {
                Some(value) => after.insert(place, value.clone()),
                None => after.remove(&place),
            };
            batch.changes.push((table, key, value));
        }
        (space, partition, batch)
    });
    store.commit(batches)?;
    *expected = after;
    Ok(())
}

#[test]
fn power_loss_at_any_stage_of_a_checkpoint_leaves_every_commit() {
    let random = &mut ChaCha8Rng::seed_from_u64(7);
    let mut media = Media::default();
    let mut expected = Contents::new();
    let mut store = media.start(SyncPolicy::Always);
    for number in 0..300 {
        commit_random(&mut store, random, &mut expected).expect("committed");
        assert!(
            media.after_power_loss().contents() == expected,
            "after {number}"
        );
        if number % 11 == 0 {
            assert!(contents(&store).expect("it is read") == expected);
        }
        if number % 97 == 96 {
            media = media.after_power_loss();
            store = media.start(SyncPolicy::Always);
            assert_eq!(store.standing(), Standing::Intact);
        }
        assert!(media.log.len().expect("a length") <= CAPACITY as u64 + 8192);
    }
    store.close().expect("it closes");
    assert_eq!(media.log.len().expect("a length"), 0);
    assert!(media.contents() == expected);
}

/// The tables stop at a chosen sync, so the result does not depend on the checkpoint thread's timing.
#[test]
fn power_loss_after_each_sync_of_a_checkpoint_leaves_every_commit() {
    for syncs in 0..6 {
        let media = Media::default();
        let mut expected = Contents::new();
        let mut store = media.start(SyncPolicy::Always);
        media.tables.fail_after(syncs);
        let failed = (0..300).find(|number| commit(&mut store, *number, &mut expected).is_err());
        assert!(failed.is_some(), "the tables reach sync {syncs}");
        let survived = media.after_power_loss().contents();
        assert!(survived == expected, "after {syncs} syncs");
    }
}

#[test]
fn power_loss_under_a_weak_policy_leaves_the_state_after_some_commit_since_the_last_sync() {
    for policy in [NEVER, SyncPolicy::None] {
        let random = &mut ChaCha8Rng::seed_from_u64(8);
        let media = Media::default();
        let mut expected = Contents::new();
        let mut store = media.start(policy);
        let mut possible = vec![Contents::new()];
        for number in 0..100 {
            commit_random(&mut store, random, &mut expected).expect("committed");
            if number % 13 == 12 || policy == NEVER && number % 3 == 0 {
                store.sync().expect("synced");
                possible.clear();
            }
            possible.push(expected.clone());
            let survived = media.after_power_loss().contents();
            assert!(possible.contains(&survived), "{policy:?} after {number}");
        }
    }
}

#[test]
fn commit_is_one_sync_of_the_log_and_none_of_the_tables() {
    let media = Media::default();
    let mut store = media.start(SyncPolicy::Always);
    let before = (media.tables.syncs(), media.log.syncs());
    commit(&mut store, 0, &mut Contents::new()).expect("committed");
    assert_eq!(
        (media.tables.syncs(), media.log.syncs()),
        (before.0, before.1 + 1)
    );
}

#[test]
fn commits_wait_for_a_stalled_checkpoint_instead_of_overwriting_the_log() {
    let media = Media::default();
    let mut expected = Contents::new();
    let mut store = media.start(SyncPolicy::Always);
    let done = AtomicU32::new(0);
    media.tables.hold_up(true);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in 0..40 {
                commit(&mut store, number, &mut expected).expect("committed");
                done.fetch_add(1, SeqCst);
            }
        });
        std::thread::sleep(Duration::from_millis(300));
        // Each commit has more than 3 KiB.
        assert!(done.load(SeqCst) as usize * (3 << 10) <= CAPACITY);
        media.tables.hold_up(false);
    });
    assert!(media.after_power_loss().contents() == expected);
}

#[test]
fn failed_checkpoint_or_append_fails_the_store_and_loses_no_acknowledged_commit() {
    for fails_log in [false, true] {
        let media = Media::default();
        let mut expected = Contents::new();
        let mut store = media.start(SyncPolicy::Always);
        commit(&mut store, 0, &mut expected).expect("committed");
        if fails_log { &media.log } else { &media.tables }.fail();
        let failed = (1..100).find(|number| commit(&mut store, *number, &mut expected).is_err());
        assert!(failed.is_some(), "the failure is reported");
        assert!(commit(&mut store, 0, &mut expected).is_err());
        assert!(store.close().is_err());
        assert!(media.after_power_loss().contents() == expected);
    }
}

#[test]
fn shutdown_on_a_full_disk_is_clean_and_keeps_the_log() {
    let media = Media::default();
    let mut expected = Contents::new();
    let options = StoreOptions {
        reserve_bytes: u64::MAX,
        ..options(NEVER)
    };
    let mut store = media.clone().open_with(options).expect("it opens");
    store.start(&[]).expect("it starts");
    commit(&mut store, 0, &mut expected).expect("committed");
    store.close().expect("it closes");
    assert_ne!(media.log.len().expect("a length"), 0);
    let store = media.after_power_loss().open(NEVER).expect("it opens");
    assert_eq!(store.standing(), Standing::Intact);
    assert!(contents(&store).expect("it is read") == expected);
}

#[test]
fn first_state_of_a_run_replaces_the_rows_in_the_log_that_it_continues() {
    let media = Media::default();
    let batch = |value| {
        let changes = vec![(Table::Meta, b"state".to_vec(), Some(vec![value]))];
        [(PLACES[0].0, PLACES[0].1, WriteBatch { changes })]
    };
    media
        .start(SyncPolicy::Always)
        .commit(batch(1))
        .expect("committed");
    let mut store = media.open(NEVER).expect("it opens");
    store.start(&batch(2)).expect("it starts");
    let survived = media.after_power_loss();
    assert!(survived.contents().into_values().eq([[2]]));
    assert_ne!(
        survived.open(NEVER).expect("it opens").standing(),
        Standing::Intact
    );
}

#[test]
fn start_without_the_data_discards_the_log() {
    let media = Media::default();
    commit(
        &mut media.start(SyncPolicy::Always),
        0,
        &mut Contents::new(),
    )
    .expect("committed");
    let mut store = media.open(SyncPolicy::Always).expect("it opens");
    store.start_empty(&[]).expect("it starts");
    assert!(media.after_power_loss().contents().is_empty());
}

#[test]
fn snapshots_during_checkpoints_each_hold_the_state_after_some_commit() {
    let directory = tempfile::tempdir().expect("a directory");
    let media = Media::default();
    let mut store = media.start(SyncPolicy::Always);
    let mut states = vec![Contents::new()];
    let reader = store.reader();
    let path = |n: u32| directory.path().join(n.to_string());
    std::thread::scope(|scope| {
        let snapshots = scope.spawn(|| {
            for number in 0..10 {
                reader.snapshot(&path(number)).expect("a snapshot");
                reader.verify().expect("it is intact");
            }
        });
        let mut expected = Contents::new();
        for number in (0..2_000).take_while(|_| !snapshots.is_finished()) {
            commit(&mut store, number % 50, &mut expected).expect("committed");
            states.push(expected.clone());
        }
    });
    for number in 0..10 {
        let copy = Store::open(&path(number).join("store"), options(SyncPolicy::Always));
        assert!(states.contains(&contents(&copy.expect("it opens")).expect("it is read")));
    }
}
