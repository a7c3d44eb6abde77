//! What a service needs of an `LwwReplica`: a cost that follows the change, a log, and groups.

use crdt::map::{LwwReplica, LwwReplicaError};
use crdt_model::without_group;
use std::cell::Cell;
use std::cmp::Ordering;

use super::{NOW, Replica, Result, exchange, sync, three};

fn group(group: u64, members: u16) -> Vec<Replica> {
    let member = |id| Replica::in_group(group, id, 0..members).expect("valid members");
    (0..members).map(member).collect()
}

thread_local!(static VISITS: Cell<usize> = const { Cell::new(0) });

/// A key that counts how often it is compared or cloned.
#[derive(Debug, PartialEq, Eq, serde::Serialize)]
struct Key(u32);

impl Clone for Key {
    fn clone(&self) -> Self {
        VISITS.set(VISITS.get() + 1);
        Self(self.0)
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        VISITS.set(VISITS.get() + 1);
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Exchanges messages and purges until a change has settled. Returns the bytes of all log records.
fn settle(replicas: &mut [LwwReplica<Key, u32>; 3]) -> Result<usize> {
    let mut saved = 0;
    for (from, to) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)].repeat(4) {
        replicas[from].purge();
        if let Some(changes) = replicas[from].take_changes() {
            saved += postcard::to_stdvec(&changes).expect("it encodes").len();
        }
        let message = replicas[from].message_for(replicas[to].id())?;
        replicas[to].receive(&message)?;
    }
    Ok(saved)
}

#[test]
fn work_and_saved_bytes_of_a_write_do_not_follow_the_size_of_the_map() -> Result {
    let mut visits = Vec::new();
    for keys in [300, 3_000, 30_000] {
        let member = |id| LwwReplica::in_group(7, id, 0..3);
        let mut replicas = [member(0)?, member(1)?, member(2)?];
        for key in 0..keys {
            replicas[0].insert(Key(key), key, NOW)?;
        }
        settle(&mut replicas)?;

        VISITS.set(0);
        replicas[1].insert(Key(keys / 2), 0, NOW)?;
        let after_insert = settle(&mut replicas)?;
        replicas[2].remove(Key(keys / 3), NOW)?;
        let after_removal = settle(&mut replicas)?;
        visits.push(VISITS.get());
        assert!(after_insert.max(after_removal) < 3_000, "{keys} keys");
        assert!(replicas.iter().all(|it| it.tombstone_count() == 0));
    }
    assert!(visits[2] < 3 * visits[0], "{visits:?}");
    Ok(())
}

#[test]
fn members_are_behind_until_they_have_acknowledged_every_write() -> Result {
    let mut replicas = group(7, 3);
    assert!(replicas[0].members().eq(0..3));
    replicas[0].insert(1, 10, NOW)?;
    assert_eq!(replicas[0].members_behind(), [1, 2]);
    let message = replicas[0].message_for(2)?;
    assert_eq!((message.sender(), message.recipient()), (0, 2));
    assert!(message.has_entries());

    sync(&mut replicas[..2]);
    assert_eq!(replicas[1].members_behind(), [2]);
    sync(&mut replicas);
    assert!(replicas.iter().all(|it| it.members_behind().is_empty()));
    assert!(!replicas[0].message_for(2)?.has_entries());
    Ok(())
}

#[test]
fn backup_of_an_earlier_group_with_the_same_members_is_refused() -> Result {
    let mut first = group(1, 2);
    first[0].insert(1, 10, NOW)?;
    sync(&mut first);
    // A second group had another member, and removed the key. The third is without that member.
    let mut third = group(3, 2);
    third[1] = first[1].clone();
    third[1].recover(9)?;

    let (_, errors) = exchange(&mut third, 3);
    let (ours, theirs) = (Some(1), Some(3));
    assert_eq!(errors[0], LwwReplicaError::DifferentGroup { ours, theirs });
    assert_eq!((errors.len(), third[0].get(&1)), (6, None));
    Ok(())
}

#[test]
fn loss_that_only_the_checksum_shows_is_found_with_and_without_a_group() -> Result {
    let ungrouped = vec![without_group(0, 0..2), without_group(1, 0..2)];
    for mut replicas in [ungrouped, group(7, 2)] {
        replicas[1].insert(5, 50, 0)?;
        sync(&mut replicas);
        let backup = replicas[0].clone();
        replicas[0].insert(1, 10, 0)?;
        sync(&mut replicas);

        // Without a wall clock, this write gets the timestamp of the lost one.
        replicas[0] = backup;
        replicas[0].insert(9, 90, 0)?;
        let message = replicas[0].message_for(1)?;
        let result = replicas[1].receive(&message);
        assert_eq!(result, Err(LwwReplicaError::Diverged { peer: 0 }));
    }
    Ok(())
}

#[test]
fn divergence_in_a_snapshot_outlives_an_older_record_and_is_repaired() -> Result {
    let mut replicas = group(7, 2);
    replicas[0].insert(1, 10, NOW)?;
    let message = replicas[0].message_for(1)?;
    replicas[1].receive(&message)?;
    let record = replicas[1].take_changes().expect("a new entry");

    replicas[0] = Replica::in_group(7, 0, 0..2)?;
    replicas[0].insert(2, 20, NOW + 1_000)?;
    let message = replicas[0].message_for(1)?;
    assert!(replicas[1].receive(&message).is_err());
    replicas[1].replay(&record)?;
    assert_eq!(replicas[1].waiting_for(), [0]);

    sync(&mut replicas);
    assert!(replicas.iter().all(|replica| replica.len() == 2));
    Ok(())
}

#[test]
fn log_with_a_gap_or_of_another_member_is_refused() -> Result {
    let [mut replica, mut other, _] = three();
    for key in 0..10 {
        replica.insert(key, key, NOW)?;
    }
    let mut restarted = replica.clone();
    let mut log = Vec::from_iter(replica.take_changes());
    for key in 10..12 {
        replica.insert(key, key, NOW)?;
        log.extend(replica.take_changes());
    }
    assert_eq!(replica.take_changes(), None);

    let foreign = LwwReplicaError::ForeignLog { id: 0 };
    assert_eq!(other.replay(&log[0]), Err(foreign));
    assert_eq!(restarted.replay(&log[2]), Err(LwwReplicaError::GapInLog));
    for changes in log.iter().chain(&log) {
        restarted.replay(changes)?;
    }
    assert_eq!(restarted, replica);
    Ok(())
}

#[test]
fn writes_arrive_and_are_purged_under_every_short_period_of_loss() -> Result {
    // Bit `n` of a pattern lets message `n` of each period through.
    let patterns = || (1..=4).flat_map(|period| (1..1_u32 << period).map(move |it| (it, period)));
    for losses in patterns().flat_map(|there| patterns().map(move |back| [there, back])) {
        let mut replicas = group(7, 2);
        replicas[0].insert(1, 10, NOW)?;
        replicas[1].remove(2, NOW)?;
        for (round, from) in (0..20).flat_map(|round| [(round, 0), (round, 1)]) {
            let message = replicas[from].message_for(1 - from as u16)?;
            let (pattern, period) = losses[from];
            if pattern >> (round % period) & 1 == 1 {
                replicas[1 - from].receive(&message)?;
            }
        }
        for replica in &mut replicas {
            assert_eq!(
                (replica.purge(), replica.get(&1)),
                (1, Some(&10)),
                "{losses:?}"
            );
        }
    }
    Ok(())
}
