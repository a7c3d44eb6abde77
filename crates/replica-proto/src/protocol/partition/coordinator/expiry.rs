//! Removing expired values and the remains of deleted ones, with events that replicate like writes.
//!
//! One replica of each partition does this work. The others take over if it falls behind. Two
//! replicas that remove the same value do no harm. Gossip nodes [forget](crate::protocol::partition::forgetting)
//! instead.
//!
//! A partition removes at most 12,800 keys a second. A deleted counter keeps its writers' totals,
//! its *remains*, while a concurrent increment can still arrive, and so while any replica is away.

use bytes::Bytes;
use crdt::causal::DotStore as _;

use super::sending::broadcast;
use super::state::{Sweep, Writes};
use crate::api::{Execution, NodeId, Policy};
use crate::protocol::partition::context::Context;

/// The number of keys that one call examines, so that requests do not wait for long.
const BATCH_KEYS: usize = 256;

/// The pause between batches while more keys are due.
const BATCH_PAUSE_MS: u64 = 20;

/// The number of sync intervals for which a replica leaves expired keys to each replica before it.
const TAKEOVER_INTERVALS: u64 = 20;

impl Sweep {
    /// Removes one batch of expired values and one of remains. The node must be serving.
    pub(super) fn run<P: Policy>(&mut self, cx: &mut Context<P>, writes: &Writes<P>) {
        self.due_ms = None;
        if !P::EXPIRES {
            return;
        }
        let rank = rank(cx);
        if Self::expire(cx, writes, rank) | (rank == 0 && self.forget(cx)) {
            self.due_ms = Some(cx.now.elapsed_ms + BATCH_PAUSE_MS);
        }
    }

    /// Removes expired values, and returns whether more may be due.
    ///
    /// A value expires only once this node has every write that a quorum acknowledged before the
    /// deadline. One of those writes may have extended the deadline.
    fn expire<P: Policy>(cx: &mut Context<P>, writes: &Writes<P>, rank: u64) -> bool {
        let peers = cx.config.owners_that_meet_writes() - 1;
        let caught_up_ms = cx.peers().copied_until_ms(peers).min(cx.now.unix_ms);
        // The first interval lets writes at level `One` arrive.
        let delay_ms = cx.config.sync_interval_ms * (1 + rank * TAKEOVER_INTERVALS);
        let unix_ms = caught_up_ms.saturating_sub(delay_ms);
        let due = cx.local.deadlines().expired(unix_ms);
        let idle = due.filter(|key| writes.pending.requests(key).next().is_none());
        let keys: Vec<Bytes> = idle.take(BATCH_KEYS).cloned().collect();
        let execution = Execution::new(cx.local.clock().last(), unix_ms);
        for key in &keys {
            cx.counters.keys_expired += 1;
            remove(cx, key, |edit| P::expire(edit, &execution));
        }
        keys.len() == BATCH_KEYS
    }

    /// Removes causally stable remains, and returns whether more may be due.
    fn forget<P: Policy>(&mut self, cx: &mut Context<P>) -> bool {
        let remains = cx.local.deadlines().remains(self.cursor.take());
        let mut keys: Vec<Bytes> = remains.take(BATCH_KEYS).cloned().collect();
        if keys.is_empty() {
            return false;
        }
        self.cursor = keys.get(BATCH_KEYS - 1).cloned();
        let settled = cx.members.settled(cx.local.knowledge().base());
        let is_settled = |cell: &P::Cell| cell.dot_ranges().all(|run| settled.contains_range(run));
        keys.retain(|key| cx.local.cell(key).is_some_and(is_settled));
        for key in &keys {
            cx.counters.remains_forgotten += 1;
            remove(cx, key, P::forget);
        }
        !keys.is_empty() && self.cursor.is_some()
    }
}

/// Returns whether a write to `key` would first remove a causal value that has expired here.
///
/// This node may have missed an extension of the deadline, so such a write reads the key first.
pub(super) fn removes_expired<P: Policy>(cx: &Context<P>, key: &Bytes) -> bool {
    let deadline = || cx.local.cell(key).and_then(P::deadline);
    P::EXPIRES && !P::BY_TIME && deadline().is_some_and(|ms| ms <= cx.now.unix_ms)
}

fn remove<P: Policy>(
    cx: &mut Context<P>,
    key: &Bytes,
    change: impl FnOnce(&mut crdt::Edit<'_, P::Cell>),
) {
    let written = cx.local.change(key, None, |edit| {
        change(edit);
        true
    });
    if let Ok(Some((dot, update))) = written {
        broadcast(cx, dot, &update);
    }
}

/// Returns the number of reachable replicas that come before this node. The order differs between
/// partitions, so that the nodes share the work.
fn rank<P: Policy>(cx: &Context<P>) -> u64 {
    let config = &cx.config;
    let position = |node: NodeId| ((node.0 + config.partition.0) % config.nodes, node);
    let before = cx.peers().reachable();
    before
        .filter(|peer| position(*peer) < position(config.node))
        .count() as u64
}
