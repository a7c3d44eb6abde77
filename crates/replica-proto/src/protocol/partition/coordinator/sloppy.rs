//! The replica's side of sloppy quorums. [`StandIn`](crate::protocol::StandIn) is the other side.
//!
//! A replica never joins a hint. It applies the hinted write as if a client had sent it again: with
//! a dot of its own, and only above its horizon. The caller's timestamp makes that idempotent. So a
//! late hint cannot bring back a deleted value, and a hint outlives its coordinator's incarnation.
//!
//! The coordinator asks one stand-in for each needed replica that is unreachable, recovering,
//! silent or lagging. While a replica is missing, a read queries every other node.
//!
//! A write needs a majority even of two replicas, or a node that is cut off would confirm writes
//! alone. Two replicas also get a read quorum of two, because `R = 1` selects the read-optimised
//! mode, whose writes use no stand-ins.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::store::Listing;
use std::sync::Arc;

use super::sending::{broadcast, whole_value};
use super::state::{Attempt, Coordinator, NewWrite, PendingRead, PendingReads, Timer, Writes};
use crate::api::{ClockKind, Level, NodeId, Policy};
use crate::protocol::HintMessage;
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::Role;
use crate::protocol::resending::Delivery;

impl<P: Policy> Coordinator<P> {
    /// Handles a message from a stand-in, or from a replica that does not serve. This node must be
    /// serving.
    pub(crate) fn handle_hint(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        message: HintMessage<P::Cell>,
    ) {
        match message {
            HintMessage::NotServing { read } => {
                if let Some(pending) = self.reads.get_mut(read)
                    && pending.sloppy.not_serving.insert(from)
                {
                    self.redirect_sloppy_read(cx, read);
                }
            }
            HintMessage::NotCounted { dot } => self.writes.replace_uncounted(cx, dot),
            _ => self.handle_stand_in(cx, from, message),
        }
    }

    fn handle_stand_in(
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
            HintMessage::Offer {
                key,
                number,
                time,
                digest,
            } => {
                if cx.local.time_of(&key) > time || cx.local.live_digest(&key) == digest {
                    cx.send(from, Message::Hint(HintMessage::HandedOff { key, number }));
                } else if !cx.fetcher.is_fetching_parts() && !cx.fetcher.is_transferring() {
                    // A replica that is catching up will probably fetch the write anyway.
                    cx.send(from, Message::Hint(HintMessage::Wanted { key }));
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
                if let Some(pending) = self.reads.get_mut(read) {
                    pending.sloppy.stand_ins.insert(from);
                    self.finish_read(cx, read);
                }
            }
            _ => {}
        }
    }

    /// Lets a sloppy read do without the nodes that cannot reply. It completes, or asks the
    /// stand-ins.
    pub(super) fn redirect_sloppy_read(&mut self, cx: &mut Context<P>, read: u64) {
        if self.reads.get(read).is_some_and(PendingRead::is_sloppy) {
            self.finish_read(cx, read);
            self.reads.query_stand_ins_if_needed(cx, read);
        }
    }
}

impl<P: Policy> Writes<P> {
    /// Asks a stand-in to keep the write `dot` if it needs a replica that does not count yet.
    fn replace_uncounted(&mut self, cx: &mut Context<P>, dot: Dot) {
        let Some((key, _)) = self.pending.attempt_mut(dot) else {
            return;
        };
        let mut requests = self.pending.requests(&key);
        if let Some(write) = requests.find(|it| it.met.level == Level::Sloppy) {
            let missing = (write.needed + 1).saturating_sub(prompt_replicas(cx));
            let update = whole_value(cx, &key, dot);
            send_hints(cx, dot, &update.listing, missing);
        }
    }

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
    /// Asks the stand-ins for their hints if `read` is sloppy and a replica cannot reply.
    pub(super) fn query_stand_ins_if_needed(&self, cx: &mut Context<P>, read: u64) {
        if let Some(pending) = self.get(read)
            && pending.is_sloppy()
            && (prompt_replicas(cx) < cx.config.replication_factor as usize
                || !pending.sloppy.not_serving.is_empty())
        {
            for (node, query) in pending.queries_to_stand_ins(cx, read) {
                cx.send(node, query);
            }
        }
    }
}

impl<P: Policy> PendingRead<P> {
    /// Returns a query for each stand-in that has not replied, if this is a sloppy read.
    pub(super) fn queries_to_stand_ins(
        &self,
        cx: &Context<P>,
        read: u64,
    ) -> Vec<(NodeId, Message<P::Cell>)> {
        if !self.is_sloppy() {
            return Vec::new();
        }
        let key = self.key.clone();
        let query = Message::Hint(HintMessage::Read { read, key });
        let nodes = cx.members.stand_ins(&cx.config);
        let silent = nodes.filter(|node| !self.sloppy.stand_ins.contains(node));
        silent.map(|node| (node, query.clone())).collect()
    }

    /// Returns how many more replies a sloppy read needs at least.
    ///
    /// A confirmed write is on `W` nodes, of which its coordinator is a replica. The read has
    /// therefore seen it once all replicas have replied, or all nodes but `W - 1`. It also does
    /// without the nodes that are unreachable, but never without those that are merely slow.
    pub(super) fn missing_sloppy_replies(&self, cx: &Context<P>) -> usize {
        if !self.is_sloppy() {
            return 0;
        }
        let is_silent = |node: &NodeId| !self.replies.contains_key(node);
        let replicas = cx.peers().all().filter(is_silent).count();
        if replicas == 0 {
            return 0;
        }
        let is_silent_stand_in = |node: &NodeId| !self.sloppy.stand_ins.contains(node);
        let others = cx
            .members
            .non_replicas(&cx.config)
            .filter(is_silent_stand_in);
        let stand_ins = cx.members.stand_ins(&cx.config).filter(is_silent_stand_in);
        let serves = |node: &NodeId| !self.sloppy.not_serving.contains(node);
        let serving = cx.peers().reachable().filter(serves);
        let reachable = serving.filter(is_silent).chain(stand_ins);
        // A leaver has added itself to the write quorum.
        let is_leaver = cx.members.has_role(Role::Leaver);
        let spared = cx.config.write_quorum as usize - usize::from(is_leaver) - 1;
        let of_all = (replicas + others.count()).saturating_sub(spared);
        replicas.min(of_all).min(reachable.count())
    }
}

/// Returns how many stand-ins may count towards a write at `level`.
pub(super) fn stand_ins_for<P: Policy>(cx: &Context<P>, level: Level) -> usize {
    match level {
        Level::Sloppy => cx.members.stand_ins(&cx.config).count(),
        _ => 0,
    }
}

/// Tells the coordinator of the write `dot` that this replica will not acknowledge it, if the store
/// has stand-ins.
pub(super) fn report_not_counted<P: Policy>(cx: &mut Context<P>, to: NodeId, dot: Dot) {
    if cx.config.clock == ClockKind::Caller {
        cx.send(to, Message::Hint(HintMessage::NotCounted { dot }));
    }
}

/// Returns the number of replicas that are reachable and do not lag, including this node.
fn prompt_replicas<P: Policy>(cx: &Context<P>) -> usize {
    let is_prompt =
        |peer: &NodeId| cx.unacknowledged.delivery(*peer, cx.now.elapsed_ms) != Delivery::Lagging;
    cx.peers().reachable().filter(is_prompt).count() + 1
}

/// Asks stand-ins to keep a new sloppy write that needs more replicas than can reply promptly.
pub(super) fn replace_unreachable<P: Policy>(
    cx: &mut Context<P>,
    level: Level,
    needed: usize,
    dot: Dot,
    listing: &Arc<StoreListing<P::Cell>>,
) {
    if level == Level::Sloppy {
        send_hints(cx, dot, listing, needed.saturating_sub(prompt_replicas(cx)));
    }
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
/// A replica that is still receiving the write is not silent, unless it lags. Further stand-ins
/// are asked as the write gets older, because the first ones may be silent too.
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
