//! `LwwReplica`: purging under faults, the cost of its messages, and its errors.

mod service;

use crdt::map::{LwwMessage, LwwReplica, LwwReplicaError};
use crdt_model::without_group;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use std::cell::Cell;

const NOW: u64 = 1_800_000_000_000;

type Replica = LwwReplica<u32, u32>;
type Result<T = ()> = std::result::Result<T, LwwReplicaError>;

fn three() -> [Replica; 3] {
    [0, 1, 2].map(|id| Replica::in_group(7, id, 0..3).expect("valid members"))
}

/// Runs `rounds` rounds among `replicas`, and returns the bytes sent and the errors.
fn exchange(replicas: &mut [Replica], rounds: usize) -> (usize, Vec<LwwReplicaError>) {
    let mut bytes = 0;
    let mut errors = Vec::new();
    for from in (0..replicas.len()).cycle().take(rounds * replicas.len()) {
        for to in (0..replicas.len()).filter(|to| *to != from) {
            let message = replicas[from].message_for(replicas[to].id());
            let message = message.expect("a member");
            bytes += postcard::to_stdvec(&message).expect("it encodes").len();
            errors.extend(replicas[to].receive(&message).err());
        }
    }
    (bytes, errors)
}

fn sync(replicas: &mut [Replica]) -> usize {
    let (bytes, errors) = exchange(replicas, 3);
    assert_eq!(errors, []);
    bytes
}

#[test]
fn no_removed_key_returns_and_no_write_is_dropped() {
    let purged = Cell::new(0);
    let scripts = prop::collection::vec(any::<u8>(), 0..600);
    let result = TestRunner::new(crate::law_config()).run(&scripts, |bytes| {
        purged.set(purged.get() + crdt_model::purging(&bytes));
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error}"));
    assert!(purged.get() > 100, "too few scripts purge: {purged:?}");
}

#[test]
fn purged_removal_outlives_the_rollback_of_every_member() {
    // Member 0 writes and removes a key. Member 1 loses its disk and recovers from the purged map.
    // Member 0 then returns to a backup that has the key.
    let script = [
        216, 226, 198, 108, 168, 130, 204, 38, 248, 212, 135, 69, 20, 63, 217, 219, 89, 131, 151,
        215, 54, 185, 221, 206, 181, 221, 213, 148, 231, 161, 55, 212, 235, 9, 122, 250, 86, 142,
        106, 3, 153, 107, 196, 222, 4, 224, 168, 142, 219, 119, 220, 217, 148, 106, 161, 24,
    ];
    assert_eq!(crdt_model::purging(&script), 1);
}

#[test]
fn member_that_is_away_holds_back_the_purge_and_keeps_its_writes() -> Result {
    let mut replicas = three();
    replicas[2].insert(1, 10, NOW)?;
    replicas[2].insert(2, 20, NOW)?;
    replicas[0].remove(1, NOW + 1_000)?;
    sync(&mut replicas[..2]);
    assert_eq!(replicas[0].purge(), 0);
    assert_eq!(replicas[0].waiting_for(), [2]);

    sync(&mut replicas);
    for replica in &mut replicas {
        assert_eq!(replica.purge(), 1);
        assert!(replica.iter().eq([(&2, &20)]));
    }
    Ok(())
}

#[test]
fn purges_and_recoveries_from_a_recent_state_do_not_send_the_map_again() -> Result {
    let mut replicas = three();
    for key in 0..10_000 {
        replicas[0].insert(key, key, NOW)?;
    }
    sync(&mut replicas);

    replicas[1].remove(7, NOW)?;
    let mut bytes = 0;
    let mut purged = 0;
    for _ in 0..4 {
        bytes += exchange(&mut replicas, 1).0;
        purged += replicas.iter_mut().map(Replica::purge).sum::<usize>();
    }
    replicas[2].recover(NOW)?;
    bytes += sync(&mut replicas);
    replicas[2].insert(7, 7, NOW)?;
    assert_eq!(purged, 3);
    assert!(bytes < 10_000, "42 messages took {bytes} bytes");
    Ok(())
}

#[test]
fn backup_from_before_a_purge_is_refused_until_it_recovers() -> Result {
    let mut replicas = three();
    replicas[0].insert(1, 10, NOW)?;
    let backup = replicas[0].clone();
    replicas[0].remove(1, NOW)?;
    sync(&mut replicas);
    assert_eq!(replicas.each_mut().map(Replica::purge), [1; 3]);

    replicas[0] = backup;
    let message = replicas[1].message_for(0)?;
    assert_eq!(
        replicas[0].receive(&message),
        Err(LwwReplicaError::StateLost)
    );
    assert_eq!(
        replicas[0].insert(2, 20, 0),
        Err(LwwReplicaError::StateLost)
    );
    replicas[0].recover(7)?;
    assert_eq!(replicas[0].recover(7), Err(LwwReplicaError::NonceReused(7)));
    sync(&mut replicas[..2]);
    let waiting_for = vec![2];
    let refusal = LwwReplicaError::Recovering { waiting_for };
    assert_eq!(replicas[0].insert(2, 20, 0), Err(refusal));

    sync(&mut replicas);
    replicas[0].insert(2, 20, 0)?;
    sync(&mut replicas);
    assert!(
        replicas
            .iter()
            .all(|replica| replica.iter().eq([(&2, &20)]))
    );
    Ok(())
}

/// Member 0 has sent key 1 to member 1, restarted empty without `recover`, and written key 2.
fn after_unannounced_loss() -> Result<[Replica; 3]> {
    let mut replicas = three();
    replicas[0].insert(1, 10, NOW)?;
    let message = replicas[0].message_for(1)?;
    replicas[1].receive(&message)?;
    replicas[0] = Replica::in_group(7, 0, 0..3)?;
    replicas[0].insert(2, 20, NOW + 1_000)?;
    Ok(replicas)
}

#[test]
fn member_that_is_repaired_unawares_causes_no_later_error() -> Result {
    let mut replicas = after_unannounced_loss()?;
    let message = replicas[0].message_for(1)?;
    assert!(replicas[1].receive(&message).is_err());
    sync(&mut replicas[..2]);

    sync(&mut replicas);
    assert_eq!(replicas.each_ref().map(|replica| replica.len()), [2; 3]);
    Ok(())
}

#[test]
fn member_that_writes_after_an_unannounced_loss_is_reported_and_repaired() -> Result {
    let mut replicas = after_unannounced_loss()?;
    let (_, errors) = exchange(&mut replicas, 4);
    assert_eq!(errors[0], LwwReplicaError::Diverged { peer: 0 });
    sync(&mut replicas);
    assert_eq!(replicas.each_ref().map(|replica| replica.len()), [2; 3]);
    Ok(())
}

#[test]
fn ring_repairs_an_unannounced_loss_and_later_recovers_without_errors() -> Result {
    let mut replicas = after_unannounced_loss()?;
    for (from, to) in [(0, 1), (1, 2), (2, 0)].repeat(8) {
        let message = replicas[from].message_for(replicas[to].id())?;
        let _diverged = replicas[to].receive(&message);
    }
    assert_eq!(replicas.each_ref().map(|replica| replica.len()), [2; 3]);

    replicas[0] = Replica::in_group(7, 0, 0..3)?;
    replicas[0].recover(1)?;
    sync(&mut replicas);
    assert!(
        replicas
            .iter()
            .all(|replica| replica.waiting_for().is_empty())
    );
    Ok(())
}

#[test]
fn member_that_recovers_too_late_purges_no_older_write() -> Result {
    let mut replicas = [
        Replica::in_group(7, 0, 0..2)?,
        Replica::in_group(7, 1, 0..2)?,
    ];
    for key in 0..100 {
        replicas[0].insert(key, key, NOW)?;
    }
    sync(&mut replicas);
    replicas[0] = Replica::in_group(7, 0, 0..2)?;
    replicas[0].insert(100, 100, NOW + 1_000)?;
    replicas[0].recover(1)?;

    for _ in 0..6 {
        exchange(&mut replicas, 1);
        replicas[0].purge();
    }
    assert_eq!(replicas.map(|replica| replica.len()), [101; 2]);
    Ok(())
}

#[test]
fn reply_to_an_earlier_recovery_does_not_end_a_later_one() -> Result {
    let mut peer = Replica::in_group(7, 1, 0..2)?;
    let mut first = Replica::in_group(7, 0, 0..2)?;
    first.recover(0)?;
    peer.receive(&first.message_for(1)?)?;

    let mut second = Replica::in_group(7, 0, 0..2)?;
    second.recover(1)?;
    second.receive(&peer.message_for(0)?)?;
    assert_eq!(second.waiting_for(), [1]);
    Ok(())
}

#[test]
fn member_that_waits_for_nobody_can_write() -> Result {
    let mut replicas = [
        Replica::in_group(7, 0, 0..2)?,
        Replica::in_group(7, 1, 0..2)?,
    ];
    replicas[0].recover(1)?;
    replicas[1].recover(1)?;
    exchange(&mut replicas, 1);
    assert!(replicas[0].waiting_for().is_empty());
    replicas[0].insert(1, 1, NOW)
}

#[test]
fn acknowledgement_counts_as_growth_once() -> Result {
    let [mut replica, mut peer, _] = three();
    replica.insert(1, 1, NOW)?;
    peer.receive(&replica.message_for(1)?)?;
    let acknowledgement = peer.message_for(0)?;
    assert!(replica.receive(&acknowledgement)?.grew);
    assert!(!replica.receive(&acknowledgement)?.grew);
    Ok(())
}

#[test]
fn mistaken_calls_name_the_cause_and_change_nothing() -> Result {
    let [mut replica, peer, _] = three();
    let before = replica.clone();
    let stranger = Replica::in_group(7, 1, 0..2)?;
    let errors = [
        (Replica::in_group(7, 0, [0, 1_024]).err(), "from 0 to 1023"),
        (
            Replica::in_group(7, 3, 0..3).err(),
            "3 is not one of the members",
        ),
        (replica.message_for(9).err(), "9 is not one of the members"),
        (
            replica.receive(&peer.message_for(2)?).err(),
            "for replica 2",
        ),
        (replica.receive(&stranger.message_for(0)?).err(), "[0, 1],"),
        (replica.insert(1, 1, NOW * 1_000).err(), "in milliseconds"),
    ];
    for (error, text) in errors {
        let error = error.expect(text).to_string();
        assert!(error.contains(text), "{error}");
    }
    assert_eq!(replica, before);
    Ok(())
}

#[test]
fn only_member_recovers_and_purges_alone() -> Result {
    let mut replica = Replica::in_group(7, 5, [5])?;
    replica.recover(NOW)?;
    replica.remove(1, NOW)?;
    assert_eq!(replica.purge(), 1);
    Ok(())
}

/// Returns the replica and the message that the JSON files hold.
fn stored_pair() -> Result<(Replica, LwwMessage<u32, u32>)> {
    let mut replica: Replica = without_group(1, [1, 2]);
    replica.insert(7, 70, NOW)?;
    replica.recover(9)?;
    let mut peer: Replica = without_group(2, [1, 2]);
    peer.remove(8, NOW)?;
    peer.insert(9, 90, NOW)?;
    Ok((replica, peer.message_for(1)?))
}

#[test]
fn replica_and_message_keep_their_stored_forms() -> Result {
    let both = stored_pair()?;
    let json = include_str!("purging/current.json");
    assert_eq!(
        serde_json::to_string(&both).expect("it encodes"),
        json.trim()
    );
    let decoded: (Replica, LwwMessage<u32, u32>) = serde_json::from_str(json).expect("it decodes");
    assert_eq!(decoded, both);
    Ok(())
}

#[test]
fn replica_and_message_that_0_1_4_stored_load_and_sync() -> Result {
    let (replica, message) = stored_pair()?;
    let (stored_replica, stored_message): (Replica, LwwMessage<u32, u32>) =
        serde_json::from_str(include_str!("purging.json")).expect("it decodes");
    assert_eq!(stored_replica, replica);

    // This recipient then has the sender's writes and no others, so it would compare checksums.
    let mut recipient: Replica = without_group(1, [1, 2]);
    let mut expected = recipient.clone();
    recipient.receive(&stored_message)?;
    expected.receive(&message)?;
    assert_eq!(recipient, expected);
    assert_eq!(recipient.get(&9), Some(&90));
    Ok(())
}
