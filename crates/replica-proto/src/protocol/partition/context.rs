//! The state that the parts of a partition share, and the outputs that they produce.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{CausalContext, DotStore as _};
use litemap::LiteMap;
use std::sync::Arc;

use super::clock_skew::{FormerClocks, PeerClock};
use super::fences::Fences;
use super::fetch::Fetcher;
use super::local_state::LocalState;
use super::membership::{Membership, Peers, Role};
use super::response_time::ResponseTime;
use super::{Counters, Output};
use crate::api::identity::position_of;
use crate::api::{ClockKind, Config, NodeId, Outcome, Policy, RequestError, RequestId};
use crate::layout::Assignment;
use crate::protocol::Now;
use crate::protocol::message::{Envelope, Message, SyncAnswer};
use crate::protocol::resending::{Delivery, Unacknowledged};

/// Capacity of the output buffer that is kept when the driver takes the outputs.
const KEPT_OUTPUTS: usize = 256;

/// What a part of a partition may use during a call, besides its own state.
///
/// The context holds the local state and the membership because the header of every message is
/// built from both.
#[derive(Debug)]
pub(super) struct Context<P: Policy> {
    pub(super) config: Config,
    /// The time of the current input.
    pub(super) now: Now,
    pub(super) counters: Counters,
    pub(super) local: LocalState<P>,
    pub(super) members: Membership,
    pub(super) fences: Fences,
    pub(super) fetcher: Fetcher,
    pub(super) response_time: ResponseTime,
    /// The messages that were on their way at the latest timeout or sloppy request. Only a `Node`
    /// knows of any.
    pub(super) unacknowledged: Unacknowledged,
    /// Until when each lagging peer wants no pushed writes.
    pub(super) paused: LiteMap<NodeId, u64>,
    /// Whether the node has lost its layout, and has yet to hear from all members of the one that
    /// it has now. A sole replica could not tell otherwise that the partition has moved on.
    pub(super) doubts_layout: bool,
    pub(super) former_clocks: FormerClocks,
    /// Distinguishes this start of the node from earlier ones, whose replies may still arrive.
    boot_id: u64,
    /// State of the random number generator.
    random: u64,
    outputs: Vec<Output<P::Cell>>,
}

impl<P: Policy> Context<P> {
    pub(super) fn new(config: Config, random: u64, now: Now) -> Self {
        Self {
            now,
            counters: Counters::default(),
            local: LocalState::new(&config, random, now),
            members: Membership::new(&config),
            fences: Fences::default(),
            fetcher: Fetcher::default(),
            response_time: ResponseTime::default(),
            unacknowledged: Unacknowledged::default(),
            paused: LiteMap::new(),
            doubts_layout: false,
            former_clocks: FormerClocks::default(),
            boot_id: random,
            random,
            outputs: Vec::new(),
            config,
        }
    }

    pub(super) const fn boot_id(&self) -> u64 {
        self.boot_id
    }

    /// Invalidates the replies in flight, whose deltas may build on data that the node discards.
    pub(super) fn renew_boot_id(&mut self) {
        self.boot_id = self.random_number();
    }

    /// Returns whether `answer` replies to this incarnation and this start of the node.
    pub(super) fn is_addressee(&self, answer: &SyncAnswer<P::Cell>) -> bool {
        answer.to == self.local.id() && answer.life == self.boot_id
    }

    /// Returns a seed for hashing keys. Does not advance the random number generator.
    pub(super) const fn hash_seed(&self) -> u64 {
        self.random
    }

    pub(super) const fn is_gossip(&self) -> bool {
        self.config.gossip.is_some()
    }

    /// Returns whether `key` has a cell, and all its live events are this node's.
    pub(super) fn is_sole_writer(&self, key: &Bytes) -> bool {
        let is_own = |replica| position_of(replica) == self.config.node.0;
        let cell = self.local.cell(key);
        cell.is_some_and(|cell| cell.dot_ranges().all(|run| is_own(run.replica)))
    }

    pub(super) const fn peers(&self) -> &Peers {
        &self.members.peers
    }

    /// Returns the number of reachable replicas, including this node.
    pub(super) fn reachable_replicas(&self) -> usize {
        self.peers().reachable().count() + 1
    }

    /// Returns the events of `context` that are permanently lost.
    pub(super) fn lost_of(&self, context: &CausalContext) -> CausalContext {
        self.members.lost_of(self.local.replica(), context)
    }

    /// Follows `assignment` from the layout with this version, and takes over its quorums.
    ///
    /// A leaver finishes its requests in flight. A coordinator always counts itself, so a leaver
    /// adds itself to the replica set and to both quorums.
    pub(super) fn assign(&mut self, version: u32, assignment: Assignment) {
        let quorums = assignment.set.quorums();
        self.members.assign(version, assignment);
        let own = u32::from(self.members.has_role(Role::Leaver));
        self.config.replication_factor = quorums.replication_factor + own;
        self.config.write_quorum = quorums.write + own;
        self.config.read_quorum = quorums.read + own;
    }

    /// Returns whether this node compares its clock with those of its peers. A gossip node has a use for
    /// that only with a hybrid clock or with deadlines.
    pub(super) const fn reads_clocks(&self) -> bool {
        !self.is_gossip() || P::EXPIRES || matches!(self.config.clock, ClockKind::Hybrid { .. })
    }

    /// Returns the estimate of a peer's wall clock.
    pub(super) fn clock_of(&mut self, node: NodeId) -> Option<&mut PeerClock> {
        self.reads_clocks()
            .then(|| self.members.peers.clock_mut(node))?
    }

    /// Advances the local clock to a peer's, unless the peer is ahead by more than the drift bound.
    pub(super) fn observe_clock(&mut self, clock: Timestamp) {
        if !self.local.observe(clock, self.now) {
            self.counters.times_ahead += 1;
        }
    }

    pub(super) fn send(&mut self, to: NodeId, message: Message<P::Cell>) {
        let envelope = Envelope {
            from: self.local.incarnation(),
            // No gossip node knows all members, so gossip messages carry no view.
            view: if self.is_gossip() {
                Arc::default()
            } else {
                Arc::clone(self.members.view())
            },
            clock: self.local.clock().last(),
            message,
        };
        self.outputs.push(Output::Send { to, envelope });
    }

    pub(super) fn send_to_peers(&mut self, message: &Message<P::Cell>) {
        for peer in self.peers().all() {
            self.send(peer, message.clone());
        }
    }

    pub(super) fn reply(
        &mut self,
        request: RequestId,
        result: Result<Outcome<P::Cell>, RequestError>,
    ) {
        self.outputs.push(Output::Reply { request, result });
    }

    /// Runs `send` to repeat messages from `sent_ms`. Drops the copies of those that are still on
    /// their way, and counts the others as retransmissions.
    pub(super) fn retransmit(&mut self, sent_ms: u64, send: impl FnOnce(&mut Self)) {
        let before = self.outputs.len();
        send(self);
        for output in self.outputs.split_off(before) {
            if let Output::Send { to, .. } = output {
                if self.unacknowledged.delivery(to, sent_ms) != Delivery::Unknown {
                    continue;
                }
                self.counters.messages_sent_again += 1;
            }
            self.outputs.push(output);
        }
    }

    /// Asks a peer for its causal context, without any entries.
    pub(super) fn request_knowledge(&mut self, node: NodeId) {
        self.send_sync_request(node, None);
    }

    /// Sends the local causal context to a peer. Only the [`Fetcher`] has `room` for entries.
    pub(super) fn send_sync_request(&mut self, node: NodeId, room: Option<usize>) {
        let now_ms = self.now.elapsed_ms;
        if let Some(clock) = self.clock_of(node) {
            clock.note_request(now_ms);
        }
        let request = Message::SyncRequest {
            life: self.boot_id,
            knowledge: Arc::new(self.local.knowledge().clone()),
            want_entries: room.is_some(),
            room: room.unwrap_or(0),
        };
        self.send(node, request);
    }

    /// Chooses the recipients of a message that needs no reply: all peers, or `fanout` random peers
    /// in a gossip store.
    pub(super) fn broadcast_targets(&mut self) -> Vec<NodeId> {
        let mut peers = self.peers().ids().to_vec();
        let Some(gossip) = &self.config.gossip else {
            return peers;
        };
        let count = peers.len().min(gossip.fanout as usize);
        for chosen in 0..count {
            let rest = (peers.len() - chosen) as u64;
            let other = chosen + (self.random_number() % rest) as usize;
            peers.swap(chosen, other);
        }
        peers.truncate(count);
        peers
    }

    pub(super) fn is_paused(&self, peer: NodeId) -> bool {
        self.paused
            .get(&peer)
            .is_some_and(|until_ms| self.now.elapsed_ms < *until_ms)
    }

    pub(super) fn outputs(&self) -> &[Output<P::Cell>] {
        &self.outputs
    }

    pub(super) fn take_outputs(&mut self) -> Vec<Output<P::Cell>> {
        std::mem::take(&mut self.outputs)
    }

    /// Moves the outputs to the end of `outputs`, and keeps a buffer for reuse.
    pub(super) fn move_outputs(&mut self, outputs: &mut Vec<Output<P::Cell>>) {
        if outputs.is_empty() && !self.outputs.is_empty() {
            std::mem::swap(outputs, &mut self.outputs);
        } else {
            outputs.append(&mut self.outputs);
        }
        self.outputs.shrink_to(KEPT_OUTPUTS);
    }

    pub(super) fn random_bits(&mut self) -> u16 {
        (self.random_number() >> 48) as u16
    }

    /// Returns the next number of the splitmix64 sequence that the driver seeded.
    pub(super) fn random_number(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}
