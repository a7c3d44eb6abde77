//! The replica's side of sloppy quorums. [`StandIn`](crate::protocol::StandIn) is the other side.
//!
//! A replica never joins a hint. It applies the hinted write as if a client had sent it again: with
//! a dot of its own, and only above its horizon. The caller's timestamp makes that idempotent. So a
//! late hint cannot bring back a deleted value, and a hint outlives its coordinator's incarnation.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::store::Listing;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::sending::broadcast;
use super::state::{Attempt, Coordinator, NewWrite, PendingReads, Timer, Writes};
use crate::api::{ClockKind, Level, NodeId, Policy};
use crate::protocol::HintMessage;
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::context::Context;
use crate::protocol::resending::Delivery;

/// After this many retransmissions, a sloppy read returns what it has.
const MAX_RESENDS: u8 = 3;

impl<P: Policy> Coordinator<P> {
    /// Handles a message from a stand-in. The node must be serving.
    pub(crate) fn handle_hint(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        message: HintMessage<P::Cell>,
    ) {
        let is_stand_in = cx.members.may_stand_in(&cx.config, from);
        if cx.config.clock != ClockKind::Caller || !is_stand_in {
            return;
        }
        match message {
            HintMessage::Kept { dot } => {
                if let Some(completed) = self.writes.pending.note_kept(from, dot) {
                    self.reply_completed(cx, completed);
                }
            }
            HintMessage::HandOff { number, listing } => {
                if let Some(key) = self.writes.apply_hint(cx, &listing) {
                    cx.send(from, Message::Hint(HintMessage::HandedOff { key, number }));
                }
            }
            HintMessage::ReadAnswer { read, listing } => {
                if let Some(listing) = listing {
                    self.writes.apply_hint(cx, &listing);
                }
                let pending = self.reads.get_mut(read);
                if pending.is_some_and(|pending| pending.sloppy.note_reply(from)) {
                    self.finish_read(cx, read);
                }
            }
            _ => {}
        }
    }

    /// Makes the sloppy reads wait for stand-ins instead of replicas that have become unreachable.
    pub(super) fn redirect_sloppy_reads(&mut self, cx: &mut Context<P>) {
        let reachable = cx.reachable_replicas();
        for read in self.reads.select(|r| r.is_sloppy() && r.needed > reachable) {
            if let Some(pending) = self.reads.get_mut(read) {
                pending.needed = reachable;
            }
            self.reads.query_stand_ins(cx, read);
            self.finish_read(cx, read);
        }
    }
}

impl<P: Policy> Writes<P> {
    /// Applies a hinted write and returns its key, unless it is not a write to this partition.
    fn apply_hint(
        &mut self,
        cx: &mut Context<P>,
        listing: &StoreListing<P::Cell>,
    ) -> Option<Bytes> {
        let (key, write) = hinted_write::<P>(listing)?;
        if cx.config.placement().partition_of(key) != cx.config.partition {
            return None;
        }
        let held = cx.local.cell(key).and_then(P::write_of);
        if held.as_ref() != Some(&write) {
            let write = NewWrite::new(key.clone(), write, Timer::new(cx, None));
            // A write at or below the horizon is dropped.
            if let Ok(issued) = self.issue(cx, &write, 1)
                && let Some(update) = &issued.update
            {
                broadcast(cx, issued.attempt.dot, update);
            }
        }
        Some(key.clone())
    }
}

impl<P: Policy> PendingReads<P> {
    /// Asks the stand-ins for their hints, and makes the read wait for their replies.
    pub(super) fn query_stand_ins(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.get_mut(read) else {
            return;
        };
        let nodes: BTreeSet<NodeId> = cx.members.stand_ins(&cx.config).collect();
        for node in &nodes {
            let key = pending.key.clone();
            cx.send(*node, Message::Hint(HintMessage::Read { read, key }));
        }
        pending.sloppy.stand_ins = Some(nodes);
    }

    /// Makes a sloppy read wait for fewer nodes, because some have not replied in time.
    ///
    /// The first timeout asks the stand-ins, as a replica may be down. Later timeouts settle for a
    /// read quorum, and finally for the replies that have arrived.
    pub(super) fn relax(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.get_mut(read) else {
            return;
        };
        let is_last_chance = pending.timer.has_expired(cx.now);
        pending.sloppy.resends = pending.sloppy.resends.saturating_add(1);
        pending.needed = if is_last_chance || pending.sloppy.resends >= MAX_RESENDS {
            1
        } else {
            pending.needed.min(cx.config.read_quorum as usize)
        };
        match &mut pending.sloppy.stand_ins {
            Some(silent) => silent.clear(),
            None if !is_last_chance => self.query_stand_ins(cx, read),
            None => {}
        }
    }
}

/// Returns how many stand-ins may count towards a write at `level`.
pub(super) fn stand_ins_for<P: Policy>(cx: &Context<P>, level: Level) -> usize {
    match level {
        Level::Sloppy => cx.members.stand_ins(&cx.config).count(),
        _ => 0,
    }
}

/// Asks stand-ins to keep a new write that needs more replicas than are reachable.
pub(super) fn replace_unreachable<P: Policy>(
    cx: &mut Context<P>,
    level: Level,
    needed: usize,
    dot: Dot,
    listing: &Arc<StoreListing<P::Cell>>,
) {
    let missing = needed.saturating_sub(cx.reachable_replicas());
    send_hints(cx, dot, listing, missing.min(stand_ins_for(cx, level)));
}

/// Asks up to `count` stand-ins to keep a write.
fn send_hints<P: Policy>(
    cx: &mut Context<P>,
    dot: Dot,
    listing: &Arc<StoreListing<P::Cell>>,
    count: usize,
) {
    // A hint that no replica could apply must not count.
    if count == 0 || hinted_write::<P>(listing).is_none() {
        return;
    }
    let nodes: Vec<NodeId> = cx.members.stand_ins(&cx.config).take(count).collect();
    for node in nodes {
        let listing = Arc::clone(listing);
        cx.send(node, Message::Hint(HintMessage::Keep { dot, listing }));
    }
}

/// Asks stand-ins to keep a write from `sent_ms`, in place of the replicas that are silent.
///
/// A replica that is still receiving the write is not silent. Further stand-ins are asked as the
/// write gets older, because the first ones may be silent too.
pub(super) fn resend_hints<P: Policy>(
    cx: &mut Context<P>,
    attempt: &Attempt<P::Cell>,
    listing: &Arc<StoreListing<P::Cell>>,
    sent_ms: u64,
) {
    let is_receiving = |peer| {
        !attempt.has_reply_from(peer)
            && cx.unacknowledged.delivery(peer, sent_ms) == Delivery::InFlight
    };
    let receiving = cx.peers().all().filter(|peer| is_receiving(*peer)).count();
    let missing =
        (cx.config.write_quorum as usize).saturating_sub(attempt.reply_count() + receiving);
    let rounds = (cx.now.elapsed_ms.saturating_sub(sent_ms) / cx.config.resend_ms).max(1);
    send_hints(
        cx,
        attempt.dot,
        listing,
        missing.saturating_mul(rounds as usize),
    );
}

fn hinted_write<P: Policy>(listing: &StoreListing<P::Cell>) -> Option<(&Bytes, P::Write)> {
    match listing {
        Listing::Key(listing) => Some((listing.key(), P::write_of(listing.cell())?)),
        Listing::Interval(_) => None,
    }
}
