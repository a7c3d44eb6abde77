//! Raises the garbage-collection watermark of a store with caller-supplied timestamps.
//!
//! The watermark only makes this node reject older writes. The replicas purge a tombstone once all
//! of them reject the writes below it, so no clock can make deleted data reappear.

use crdt::{Cell as _, HybridClock, Timestamp};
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
        let responds = |&peer: &NodeId| host.is_reachable(peer) && !host.is_suspected(peer);
        let had_time = reached_all;
        reached_all = host.current_peers().iter().all(responds);
        if !reached_all || !had_time {
            continue;
        }
        let Ok(mailbox) = engine.mailbox() else {
            continue;
        };
        let until_ms = unix_ms().saturating_sub(milliseconds(age));
        let latest = mailbox.inspect(move |machine| latest_tombstone(&machine.node, until_ms));
        // The watermark never falls. If it followed the clock, one wrong reading could make the
        // node reject all writes for years.
        if let Some(Some(horizon)) = latest.await {
            mailbox.control().apply(Signal::RaiseHorizon(horizon)).await;
        }
    }
}

/// Returns the highest timestamp among the tombstones up to the Unix time `until_ms`.
fn latest_tombstone<P: Policy>(node: &replica::Node<P>, until_ms: u64) -> Option<Timestamp> {
    node.partitions()
        .map(|(_, partition)| partition.replica())
        .filter(|replica| replica.tombstone_count() > 0)
        .flat_map(|replica| replica.map().entries())
        .filter_map(|(_, cell)| cell.tombstone())
        .filter(|time| HybridClock::unix_ms(*time) <= until_ms)
        .max()
}
