//! Raises the garbage-collection watermark of a store with caller-supplied timestamps.
//!
//! The watermark only makes this node reject older writes. The replicas purge a tombstone once all
//! of them reject the writes below it, so no clock can make deleted data reappear.

use crdt::Timestamp;
use crdt::causal::Cell as _;
use crdt::clock::HybridClock;
use replica::protocol::Partition;
use replica::{NodeId, Policy};
use std::sync::Weak;
use std::time::Duration;
use tokio::time;

use super::Engine;
use crate::host::Signal;
use crate::system::{milliseconds, unix_ms};

/// The limits of the time between two searches for old tombstones. A search reads every key.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// Lets the tombstones that are older than `age` be purged, until the node's last handle is
/// dropped.
pub(super) async fn purge_periodically<P: Policy>(engine: Weak<Engine<P>>, age: Duration) {
    let mut reached_all = false;
    loop {
        time::sleep(age.clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
        let Some(engine) = engine.upgrade() else {
            return;
        };
        // An unreachable member may hold an acknowledged write as a hint, which the watermark would
        // reject. It gets one pause to hand the write over.
        let host = &engine.host;
        let responds = |&peer: &NodeId| engine.replicates_with(peer) && !host.is_suspected(peer);
        let had_time = reached_all;
        reached_all = host.current_peers().iter().all(responds);
        if !reached_all || !had_time {
            continue;
        }
        let Ok(mailbox) = engine.mailbox() else {
            continue;
        };
        let until_ms = unix_ms().saturating_sub(milliseconds(age));
        let latest = mailbox.inspect(move |machine| {
            let slot = machine.node.config().node.0 as u16;
            let partitions = machine.node.partitions();
            let latest = partitions.filter_map(|(_, it)| latest_tombstone(it, slot, until_ms));
            latest.max()
        });
        // The watermark never falls. If it followed the clock, one wrong reading could make the
        // node reject all writes for years.
        if let Some(Some(horizon)) = latest.await {
            mailbox.control().apply(Signal::RaiseHorizon(horizon)).await;
        }
    }
}

/// Returns the highest timestamp among the tombstones up to the Unix time `until_ms`.
///
/// A timestamp from this node's clock `slot` counts only once the other replicas have passed it.
/// One wrong clock therefore cannot take any watermark into the future.
fn latest_tombstone<P: Policy>(
    partition: &Partition<P>,
    slot: u16,
    until_ms: u64,
) -> Option<Timestamp> {
    if partition.replica().tombstone_count() == 0 {
        return None;
    }
    let entries = partition.replica().map().entries();
    let (mut own, others): (Vec<_>, Vec<_>) = entries
        .filter_map(|(key, cell)| Some((cell.tombstone()?, key)))
        .filter(|(time, _)| HybridClock::unix_ms(*time) <= until_ms)
        .partition(|(time, _)| HybridClock::slot_of(*time) == slot);
    own.sort_unstable_by_key(|(time, _)| *time);
    let passed = own.partition_point(|(_, key)| {
        let report = partition.explain(key).tombstone;
        report.is_some_and(|it| it.held_back_by.is_empty() && it.unheard_of.is_empty())
    });
    let old = own[..passed].iter().chain(&others);
    old.map(|(time, _)| *time).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stores::Timestamped;
    use crate::testing::Cluster;
    use replica::Level;

    #[tokio::test]
    async fn clock_that_is_ahead_does_not_find_its_own_tombstone_old() {
        let cluster = Cluster::<Timestamped>::start_with(2, |_, it| it.replication_factor(2)).await;
        let node = cluster.node(1);
        let next_year_ms = unix_ms() + 365 * 86_400_000;
        let time = HybridClock::new(1, 0).unwrap().tick(next_year_ms).unwrap();
        node.delete("k", time.0).level(Level::All).await.unwrap();
        let latest = async |slot| {
            let mailbox = node.engine.mailbox().unwrap();
            let latest = mailbox.inspect(move |machine| {
                let mut partitions = machine.node.partitions();
                partitions.find_map(|(_, it)| latest_tombstone(it, slot, u64::MAX))
            });
            latest.await.unwrap()
        };
        assert_eq!(latest(1).await, None);
        assert_eq!(latest(2).await, Some(time));
    }
}
