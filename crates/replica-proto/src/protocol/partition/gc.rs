//! Tombstone garbage collection.
//!
//! [`TombstoneGc::report`] decides: a tombstone is purged if nothing in its report holds it back.
//! The purge checks the report of the earliest possible tombstone, and leaves the conditions that
//! depend on the timestamp to the [`Horizon`](crdt::causal::Horizon). The explanation and the purge
//! therefore cannot disagree.

use crdt::store::{OwnerView, Promise, Promises};
use crdt::{Lattice as _, Timestamp};
use std::collections::BTreeSet;

use super::TombstoneReport;
use super::context::Context;
use super::membership::Membership;
use crate::api::identity::node_at;
use crate::api::{NodeId, Policy, incarnation_number};
use crate::protocol::clock::Clock;

/// Tracks the writers' promises, and purges the tombstones below them.
///
/// A *promise* is a low watermark: all later events of its writer have higher timestamps.
#[derive(Debug, Default)]
pub(super) struct TombstoneGc {
    promises: Promises,
    /// Whether `promises` changed since the last batch.
    is_unsaved: bool,
}

impl TombstoneGc {
    /// Creates the state from promises that were read from storage.
    pub(super) const fn restored(promises: Promises) -> Self {
        Self {
            promises,
            is_unsaved: false,
        }
    }

    pub(super) const fn promises(&self) -> &Promises {
        &self.promises
    }

    /// Returns what holds back a tombstone with the timestamp `time`.
    pub(super) fn report<P: Policy>(
        &self,
        cx: &Context<P>,
        time: Timestamp,
        is_serving: bool,
    ) -> TombstoneReport {
        let own = cx.local.id();
        let base = cx.local.knowledge().base();
        let view = open_writers(&cx.members);
        let clock = cx.local.clock().last();
        // If clients supply the timestamps, the clock is the horizon. Zero means it was never set.
        let no_horizon = matches!(cx.local.clock(), Clock::Caller(Timestamp(0)));
        TombstoneReport {
            time,
            held_back_by: self.promises.held_back_by(&view, own, base, time),
            unheard_of: with_unknown_incarnations(cx),
            own_clock: (clock < time && !no_horizon).then_some(clock),
            no_horizon,
            is_not_serving: !is_serving,
            is_gossip: cx.is_gossip(),
        }
    }

    /// Renews this node's promise, and returns all promises to send to a peer.
    ///
    /// A promise that was sent must still hold after a restart, so the clock is saved with it.
    pub(super) fn promise<P: Policy>(&mut self, cx: &Context<P>) -> Promises {
        let own = Promise {
            time: cx.fences.below_open(cx.local.clock().last()),
            counter: cx.local.replica().own_counter(),
        };
        self.is_unsaved |= self.promises.record(cx.local.id(), own);
        self.promises.clone()
    }

    /// Merges a peer's promises.
    ///
    /// The caller must first merge the view and the entries of the same message. A promise counts
    /// only once the events that it covers are known, and never under an older view.
    pub(super) fn merge(&mut self, promises: &Promises) {
        self.is_unsaved |= self.promises.join(promises);
    }

    /// Purges the tombstones and fences that no unseen write can be older than. The node must be
    /// serving.
    pub(super) fn purge<P: Policy>(&self, cx: &mut Context<P>) {
        if (cx.local.replica().tombstone_count() == 0 && !cx.fences.has_pending())
            || !self.report(cx, Timestamp::default(), true).is_free()
        {
            return;
        }
        let horizon = self.promises.horizon(
            &open_writers(&cx.members),
            cx.config.replication_factor as usize,
            cx.local.id(),
            cx.local.knowledge().base(),
            cx.fences.below_open(cx.local.clock().last()),
        );
        let Some(horizon) = horizon else { return };
        cx.fences.pass(horizon.time());
        // An amendment keeps its entry's timestamp, so no promise rules it out. Only a replica
        // that has seen a tombstone can no longer amend the deleted entry.
        let settled = P::EXPIRES.then(|| cx.members.settled(cx.local.knowledge().base()));
        cx.counters.tombstones_purged += cx.local.purge(horizon, settled.as_ref());
    }

    /// Returns whether the promises changed since the previous call.
    pub(super) fn take_unsaved(&mut self) -> bool {
        std::mem::take(&mut self.is_unsaved)
    }
}

/// Returns the incarnations whose events may still arrive.
///
/// Retirement at this node alone does not exclude an incarnation. Until all replicas have retired
/// it, an old disk may bring one of its events to a replica that accepts the event.
fn open_writers(members: &Membership) -> OwnerView {
    let mut retired = members.retired_by_all();
    // The last incarnation of an ended seat never writes, and so makes no promise.
    for first in retired.values_mut() {
        first.0 = first
            .0
            .saturating_add(u64::from(members.is_end_of_seat(*first)));
    }
    members.view().without_those_before(&retired)
}

/// Returns the replicas that have an incarnation unknown to this node, in ascending order.
///
/// The promises of such an incarnation are unknown, and its events may still arrive. Each
/// incarnation number is one above the highest recorded one, so a gap reveals an incarnation.
/// A leaver makes no promises, so it is listed too.
fn with_unknown_incarnations<P: Policy>(cx: &Context<P>) -> Vec<NodeId> {
    let view = cx.members.view();
    let retired = cx.members.retired_by_all();
    let is_known = |position, number| {
        let mut all = view.incarnations();
        all.any(|(p, id)| p == position && incarnation_number(id) == number)
    };
    let with_gaps = view.currents().filter(|(position, current)| {
        let first = retired.get(position);
        let first = first.map_or(0, |id| incarnation_number(*id));
        let mut before = first..incarnation_number(*current);
        before.any(|number| !is_known(*position, number))
    });
    let with_gaps = with_gaps.map(|(position, _)| node_at(position));
    let is_unseen = |node: &NodeId| view.current(cx.members.position(*node)).is_none();
    let never_seen = cx.peers().all().filter(is_unseen);
    let all: BTreeSet<NodeId> = never_seen
        .chain(with_gaps)
        .chain(cx.members.leavers())
        .collect();
    all.into_iter().collect()
}
