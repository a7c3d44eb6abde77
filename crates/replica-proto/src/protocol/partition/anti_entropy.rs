//! Anti-entropy: when a serving replica compares its causal context with its peers'.
//!
//! A replica asks one peer per sync interval for the entries that it lacks.
//! [`catch_up`](super::catch_up) follows such an exchange from start to end.
//!
//! A gossip node does not know all members. In each interval it sends a digest of its causal
//! context to a few random peers. A peer with the same digest stays silent. Any other peer sends
//! its context, receives what it lacks, and is asked in turn: pull and push in one exchange. New
//! writes also go to a few random peers at once. See Demers et al., *Epidemic Algorithms for
//! Replicated Database Maintenance*, 1987.
//!
//! Other replicas send no digest first, because purging, draining and trimming the log need the
//! exchange even if no event is missing. It takes about ten bytes per incarnation and per gap.

mod audit;
mod index;
mod recent;

use crdt::ReplicaId;
use crdt::causal::{CausalContext, Cell as _};
use crdt::store::Cut;
use litemap::LiteMap;

use super::catch_up::Tails;
use super::clock_skew;
use super::context::Context;
use crate::api::{Config, NodeId, Policy, node_of};
use crate::protocol::Now;
use crate::protocol::message::{Extent, Message, SyncAnswer};
use audit::Audits;
pub(super) use audit::Corrupt;
pub(super) use index::Index;
use recent::Recent;

/// Approximate size of a range of events in a message.
pub(super) const BYTES_OF_RANGE: usize = 16;

/// The number of exceptions from which a replica that lacks much, or any gossip node, [`lags`].
const MAX_PUSHED_EXCEPTIONS: usize = 16;

/// The periodic exchanges of a serving node.
#[derive(Debug)]
pub(super) struct AntiEntropy {
    next_tick_ms: u64,
    /// For each peer, the number of consecutive replies in which its log did not cover the gap.
    truncations: LiteMap<NodeId, u32>,
    pub(super) audits: Audits,
    pub(super) recent: Recent,
    pub(super) index: Index,
    pub(super) tails: Tails,
    /// The peers that were asked to pause their pushes, and when each is asked again.
    pub(super) pauses: LiteMap<NodeId, u64>,
}

impl AntiEntropy {
    pub(super) fn new(config: &Config, now: Now) -> Self {
        // Nodes that start together must not all synchronise at the same moment.
        let turn = config.node.0 % (config.nodes + 1);
        let offset_ms = config.sync_interval_ms * u64::from(turn) / u64::from(config.nodes);
        Self {
            next_tick_ms: now.elapsed_ms + offset_ms,
            truncations: LiteMap::new(),
            audits: Audits::default(),
            recent: Recent::default(),
            index: Index::default(),
            tails: Tails::default(),
            pauses: LiteMap::new(),
        }
    }

    pub(super) const fn next_tick_ms(&self) -> u64 {
        self.next_tick_ms
    }

    /// Starts the next sync interval if it is due, and returns whether it was.
    pub(super) const fn take_tick(&mut self, config: &Config, now: Now) -> bool {
        let is_due = now.elapsed_ms >= self.next_tick_ms;
        if is_due {
            self.next_tick_ms = now.elapsed_ms + config.sync_interval_ms;
        }
        is_due
    }

    /// Brings the next tick forward, for a node whose requests or data wait for a layout change.
    ///
    /// The pause doubles with each of the earlier `attempts`, which may only be slow.
    pub(super) fn hurry(&mut self, config: &Config, now: Now, attempts: u32) {
        let soon_ms = now.elapsed_ms + (config.resend_ms.div_ceil(2) << attempts.min(16));
        self.next_tick_ms = self.next_tick_ms.min(soon_ms);
    }

    /// Starts the exchanges of one sync interval, and trims the event log.
    pub(super) fn tick<P: Policy>(&mut self, cx: &mut Context<P>) {
        self.recent.tick(cx);
        if cx.is_gossip() {
            let digest = cx.local.digest();
            let mut peers = cx.broadcast_targets();
            clock_skew::ask_gossip_peers(cx, &peers);
            if cx.fetcher.is_behind() {
                // Every peer's digest differs, and one exchange spreads this node's own writes.
                peers.truncate(1);
                // An equal digest gets no reply, so only a request shows that nothing is missing.
                // The queue is kept for the peers that probe this node, and so are known to run.
                if let Some(peer) = peers.first()
                    && !cx.awaits_reachable_source()
                {
                    cx.request_entries_if_idle(*peer);
                }
            }
            for peer in peers {
                cx.send(peer, Message::Probe { digest });
            }
        } else {
            if has_too_many_exceptions(cx)
                && let Some(peer) = transfer_source(cx)
            {
                cx.transfer_from(&[peer]);
            }
            if let Some(peer) = cx.members.peers.next_round_robin() {
                cx.request_entries_if_idle(peer);
            }
            for leaver in cx.members.leavers() {
                cx.request_entries(leaver);
            }
            self.audits.send_if_due(cx);
            let known_to_all = cx.peers().known_to_all(cx.local.knowledge().base());
            cx.members
                .update_stable(&known_to_all, cx.local.replica().closed());
            cx.local
                .trim_log(&trimmable(cx, cx.members.known_to_learners(known_to_all)));
        }
        cx.local.limit_log(cx.config.max_log_events);
    }

    /// Records the extent of a peer's reply. Returns whether only a full state transfer can help.
    ///
    /// That is so after two truncated replies in a row from one peer, because all other peers were
    /// asked in between. A node outside the rotation is not asked again, so one reply suffices.
    /// One also suffices to resume a transfer that has lost its source, and for a gossip node that
    /// joins with few keys. Other gossip nodes must not hurry: a transfer logs no events, so it can
    /// cause the next truncated reply.
    pub(super) fn note_extent<P: Policy>(
        &mut self,
        cx: &Context<P>,
        from: NodeId,
        answer: &SyncAnswer<P::Cell>,
    ) -> bool {
        if answer.extent == Extent::Part && !answer.listings.is_empty() {
            // This peer's log may still close the gap.
            self.truncations.clear();
        }
        if answer.extent != Extent::Truncated {
            self.truncations.remove(&from);
            return false;
        }
        let is_new = cx.fetcher.is_joining()
            && cx.local.replica().map().entry_count() < cx.config.chunk_keys / 8;
        if !cx.peers().contains(from) || cx.fetcher.has_transfer() || is_new {
            return true;
        }
        let count = self.truncations.entry(from).or_default();
        *count = count.saturating_add(1);
        *count >= 2
    }

    /// Forgets all state that refers to the data, because the node has discarded its data or has
    /// failed.
    pub(super) fn reset(&mut self) {
        self.audits = Audits::default();
        self.index = Index::default();
        self.tails = Tails::default();
    }
}

/// Starts an exchange with a gossip peer whose causal context has another `digest`.
pub(super) fn answer_probe<P: Policy>(cx: &mut Context<P>, from: NodeId, digest: u128) {
    if digest == cx.local.digest() {
        cx.fetcher.note_caught_up();
        cx.members.peers.note_lag(from, 0);
        return cx.abandon_lost_request();
    }
    cx.counters.probes_differed += 1;

    // A node that awaits a reply leaves its own request to a later probe. But a node that is behind
    // always awaits one, possibly from a dead peer.
    if cx.fetcher.due_ms().is_none() || cx.fetcher.is_behind() {
        cx.request_entries_if_idle(from);
    }
    if !cx.was_just_asked(from) && !cx.fetcher.is_behind() {
        // The peer need not wait for this node's turn to fetch what it lacks.
        cx.request_knowledge(from);
    }
}

/// Records a peer's base causal context. A gossip node has too many peers for that.
pub(super) fn note_base<P: Policy>(cx: &mut Context<P>, sender: ReplicaId, base: &CausalContext) {
    if !cx.is_gossip() {
        let node = node_of(sender);
        cx.members.peers.note_base(node, sender, base);
        cx.members.note_learner(node, base);
    }
}

/// Returns the events that may be trimmed from the log, among those that all replicas have.
///
/// Concurrent values keep the events beyond a gap, so that a reply can tell which keys they belong
/// to. Otherwise the causal context of each delta would have to list them all.
fn trimmable<P: Policy>(cx: &Context<P>, known_to_all: CausalContext) -> CausalContext {
    if P::Cell::PROVES_ITSELF {
        return known_to_all;
    }
    let ranges = known_to_all.ranges();
    ranges
        .filter(|range| range.first == 1 || cx.members.is_fenced(range.replica))
        .collect()
}

/// Returns whether this replica should fetch the peers' new writes instead of receiving them as
/// pushes.
///
/// While it lacks earlier writes, each pushed one that needs a causal context leaves an exception,
/// which every later join visits. A gossip node is pushed only some of each peer's writes.
///
/// This runs for each message, and so must not visit the exceptions.
pub(super) fn lags<P: Policy>(cx: &Context<P>) -> bool {
    if P::Cell::PROVES_ITSELF {
        return false;
    }
    let knowledge = cx.local.knowledge();
    let count = knowledge.exception_count();
    count >= MAX_PUSHED_EXCEPTIONS
        && (cx.is_gossip()
            || cx.fetcher.is_behind()
            || count >= cx.config.max_exceptions / 8
            || knowledge.excepted().event_count() > cx.config.chunk_keys as u64)
}

/// Returns whether the additional causal contexts of key ranges (the *exceptions*) exceed their
/// limits. Every comparison with a peer carries them. Their number does not count while partial
/// replies arrive, because the last of those removes them.
fn has_too_many_exceptions<P: Policy>(cx: &Context<P>) -> bool {
    let knowledge = cx.local.knowledge();
    let config = &cx.config;
    let bytes = knowledge.exceptions().map(|(interval, beyond)| {
        let key_bytes = [interval.start(), interval.end()].map(|cut| match cut {
            Cut::Before(key) | Cut::After(key) => key.len(),
            Cut::BelowAll | Cut::AboveAll => 0,
        });
        key_bytes[0] + key_bytes[1] + beyond.range_count() * BYTES_OF_RANGE
    });
    (knowledge.exception_count() > config.max_exceptions && !cx.fetcher.is_fetching_parts())
        || bytes.sum::<usize>() > config.max_exception_bytes
}

/// Chooses the reachable peer whose base has the most events of the local exceptions.
///
/// A transfer cannot remove an exception whose events no peer has in its base.
fn transfer_source<P: Policy>(cx: &Context<P>) -> Option<NodeId> {
    let excepted = cx.local.knowledge().excepted();
    let bases = cx.peers().bases();
    let helpful = bases
        .map(|(node, base)| (base.intersection(excepted).event_count(), node))
        .filter(|(events, node)| *events > 0 && cx.peers().is_reachable(*node));
    helpful.max().map(|(_, node)| node)
}
