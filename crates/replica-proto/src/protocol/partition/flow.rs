//! The calls between a partition and the flow control of its [`Node`](crate::protocol::Node).

use super::coordinator::replicas_needed;
use super::{Output, Partition, anti_entropy};
use crate::api::{Command, Level, Mode, NodeId, Policy, Request};
use crate::protocol::Now;
use crate::protocol::resending::Unacknowledged;

impl<P: Policy> Partition<P> {
    /// Returns the most replicas that a phase of `request` waits for, including this one.
    pub(crate) fn replicas_needed(&self, request: &Request<P::Write>) -> usize {
        let config = &self.cx.config;
        let both = config.read_quorum.max(config.write_quorum);
        let quorum = match &request.command {
            _ if self.cx.is_gossip() => return 1,
            _ if request.level == Level::Linearizable => both,
            Command::Get { .. } if request.level == Level::Sloppy => both,
            Command::Execute {
                mode: Mode::AfterRead | Mode::Atomic,
                ..
            } => both,
            command if command.is_write() => config.write_quorum,
            _ => config.read_quorum,
        };
        replicas_needed(config, request.level, quorum)
    }

    /// Returns whether the replicas send their whole value of the key for `request`, although it
    /// equals the coordinator's. A large causal value travels as changes.
    pub(crate) fn fetches_value(&self, request: &Request<P::Write>) -> bool {
        let reads = match &request.command {
            Command::Execute {
                mode: Mode::AfterRead | Mode::Atomic,
                ..
            } => true,
            command if command.is_write() => request.operation.is_some(),
            _ => !request.floor.is_bottom(),
        };
        P::BY_TIME && (reads || request.level == Level::Linearizable)
    }

    /// Asks the peer `source` for the entries that are missing here, unless it was just asked.
    pub(crate) fn fetch_from(&mut self, source: NodeId, now: Now) {
        self.cx.now = now;
        if self.has_peer(source) {
            self.cx.request_entries_unless_pending(source);
        }
    }

    pub(crate) fn has_peer(&self, node: NodeId) -> bool {
        self.cx.peers().contains(node)
    }

    pub(crate) fn reachable_peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.cx.peers().reachable()
    }

    /// Returns the outputs that the driver has yet to take.
    pub(crate) fn outputs(&self) -> &[Output<P::Cell>] {
        self.cx.outputs()
    }

    /// Tells the next timeout which messages need no retransmission, and the next sloppy request
    /// which replicas lag.
    pub(crate) fn set_unacknowledged(&mut self, unacknowledged: &Unacknowledged) {
        self.cx.unacknowledged.clone_from(unacknowledged);
    }

    /// Tells the next anti-entropy request whether the link to its sender is congested.
    pub(crate) const fn set_link_congested(&mut self, is_congested: bool) {
        self.anti_entropy.recent.is_link_congested = is_congested;
    }

    /// Records that writes to this node wait in a long queue, at least until `until_ms`.
    pub(crate) fn note_congestion(&mut self, until_ms: u64) {
        self.anti_entropy.recent.congested_until_ms = until_ms;
        self.cx.fetcher.note_busy(until_ms);
    }

    /// Returns the peers to ask for a pause of `pause_ms`, after a message has arrived. `pusher` is
    /// its sender if it was a pushed write.
    ///
    /// A replica that lacks many writes should fetch the peers' new writes. While it does, any
    /// message renews the pauses, because the writes between two of them would leave gaps.
    pub(crate) fn peers_to_pause(&mut self, pusher: Option<NodeId>, pause_ms: u64) -> Vec<NodeId> {
        let cx = &self.cx;
        let now_ms = cx.now.elapsed_ms;
        let pauses = &mut self.anti_entropy.pauses;
        pauses.retain(|peer, _| cx.fetcher.is_behind() && !cx.peers().is_unreachable(*peer));
        if pusher.is_none() && pauses.is_empty() {
            return Vec::new();
        } else if !anti_entropy::lags(cx) {
            pauses.clear();
            return Vec::new();
        }
        // A push shows that its sender does not pause.
        pauses.extend(pusher.map(|peer| (peer, now_ms)));
        let due = pauses.iter_mut().filter(|(_, due_ms)| **due_ms <= now_ms);
        due.map(|(peer, due_ms)| {
            *due_ms = now_ms + pause_ms / 3;
            *peer
        })
        .collect()
    }

    /// Pushes no write to `peer` before `until_ms`, unless a quorum needs it.
    pub(crate) fn pause_pushes(&mut self, peer: NodeId, until_ms: u64) {
        let now_ms = self.cx.now.elapsed_ms;
        self.cx.paused.retain(|_, until_ms| *until_ms > now_ms);
        self.cx.paused.insert(peer, until_ms);
    }
}
