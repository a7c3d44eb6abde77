//! The protocol state machine of one partition on one node.
//!
//! The state machine has no clock, socket, thread or randomness of its own. A driver passes inputs
//! with the current time, then takes what is [`Ready`]: first the changes to make durable, then the
//! outputs to send.
//!
//! Four files each follow one path: a quorum write in `coordinator/write.rs`, a quorum read in
//! `coordinator/read.rs`, fetching missed writes in `catch_up.rs`, and the recovery after a loss of
//! data in `lifecycle/recovery.rs`. They use these names, which messages and the API have fixed:
//!
//! | Name | Meaning |
//! |---|---|
//! | `K`, `W`, `R` | the number of replicas, and the sizes of the write and read quorums |
//! | event, dot | one write, and its name: a replica ID and a counter |
//! | cell | the state of one key |
//! | listing | a part of a replica's state, for one key or key range, which any replica can join |
//! | knowledge | a replica's causal context: the events that it has seen |
//! | base, exception | the knowledge that holds for all keys, and further knowledge of some keys |
//! | floor, met | the events that a client's session has seen; the guarantees that a reply reports |
//! | ready, reconciled, `Up` | the replica serves requests and counts in quorums |
//! | incarnation, view | a replica ID, which a node changes when it loses data; all that are known |
//! | fenced incarnation | one that a later incarnation has replaced, so that its messages are dropped |
//! | fence of a key | the ballot that a replica has promised to an atomic operation |
//! | life, boot ID | a random number, new whenever a node starts or discards its data |
//! | owner, learner, leaver | a replica, a node that copies to become one, and a former one |
//! | epoch | the period in which one replica set serves a partition |
//! | gossip | the mode without quorums, in which no node knows all replicas |
//!
//! The state is split into parts, which expose methods and smaller parts.
//!
//! | Part | Owns |
//! |---|---|
//! | [`LocalState`](local_state::LocalState) | the clock, and the map, which only it writes |
//! | [`Membership`](membership::Membership) | the view of incarnations, and the peers' reports |
//! | [`Fences`](fences::Fences) | the ballots of atomic operations that this replica has promised |
//! | [`Fetcher`] | the requests for missing entries, and full state transfers |
//! | [`Coordinator`] | requests in flight and idempotency keys |
//! | [`AntiEntropy`] | periodic exchanges and audits |
//! | [`Lifecycle`] | recovery, and whether the node serves |
//! | [`TombstoneGc`] | the writers' low watermarks |
//! | [`Forgetting`] | under gossip, when deleted and expired keys are swept |
//! | [`Switch`] | the messages that wait for a new epoch, and a leaver's handover |
//!
//! The first four are in the [`Context`], which the others borrow for each call. Those never
//! call each other. They return results, and [`Partition`] passes the results on.

// The large entry points have `#[inline(never)]`. A crate then reuses the code that a dependency has
// compiled for the same policy, where an optimised build would otherwise compile all of it again.

mod anti_entropy;
mod backoff;
mod ballot_log;
pub(crate) mod catch_up;
mod clock_skew;
mod context;
mod coordinator;
mod dispatch;
mod explain;
mod fences;
pub(super) mod fetch;
mod flow;
mod forgetting;
mod gc;
mod inspect;
mod lifecycle;
pub(crate) mod local_reads;
mod local_state;
mod membership;
mod persistence;
mod report;
mod response_time;
pub(crate) mod seats;
mod starting;
mod switch;

use bytes::Bytes;
use crdt::causal::CausalContext;
use std::collections::BTreeSet;

use crate::api::{
    ClockKind, Lww, NodeId, Outcome, Policy, Request, RequestError, RequestId, StoredCell,
};
use crate::protocol::Now;
use crate::protocol::clock::Clock;
use crate::protocol::message::{Envelope, HintMessage, Message};
use crate::storage::{StorageError, WriteBatch};

use anti_entropy::AntiEntropy;
use context::Context;
use coordinator::Coordinator;
pub use explain::{Explanation, TombstoneReport};
use fetch::{Fetcher, Timeout};
use forgetting::Forgetting;
use gc::TombstoneGc;
use lifecycle::Lifecycle;
pub use report::{Counters, State, Status};
pub(crate) use seats::Placing;
use switch::Switch;

/// The replication state machine of one partition on one node. It holds the node's copy of the
/// partition's data.
///
/// A `Partition` performs no I/O. A *driver* is the code that connects it to a network, a clock and
/// storage.
///
/// **Inputs** are the `handle_*` methods. Most of them take the current time, and `Now::elapsed_ms`
/// must not decrease from one call to the next. [`deadline`](Self::deadline) returns the time at
/// which the driver must next call [`handle_timeout`](Self::handle_timeout).
///
/// **Outputs** are collected with [`take_ready`](Self::take_ready). The driver may call it after
/// each input, or once after many inputs for group commit.
///
/// # Rules for a driver
///
/// The driver MUST make [`Ready::persist`] durable before it sends any of the [`Ready::outputs`].
/// If the commit fails, the driver MUST NOT send the outputs and MUST call
/// [`handle_storage_failure`](Self::handle_storage_failure). The network may lose, duplicate, delay
/// and reorder messages.
///
/// A driver may offer weaker durability: it sends outputs immediately, and commits the changes of
/// many inputs later with [`take_batch`](Self::take_batch). After an unclean shutdown, such a node
/// may have lost writes that it had already acknowledged or sent to peers. The driver MUST then
/// start the node with [`recover_with`](Self::recover_with).
#[derive(Debug)]
pub struct Partition<P: Policy = Lww> {
    cx: Context<P>,
    coordinator: Coordinator<P>,
    anti_entropy: AntiEntropy,
    lifecycle: Lifecycle,
    gc: TombstoneGc,
    forgetting: Forgetting,
    // `P::Cell` would add a bound to the derived `Debug`.
    switch: Switch<<P as Policy>::Cell>,
    /// Whether the state was read from a format that is older than layouts.
    predates_layouts: bool,
}

/// The pending work of a [`Partition`]. The driver commits `persist` first, and then sends
/// `outputs`.
#[derive(Debug)]
#[must_use = "outputs are lost unless they are released, and must not be released before they \
              are durable"]
pub struct Ready<C = StoredCell> {
    /// The state changes that must be durable before the driver sends any of the outputs.
    pub persist: Option<WriteBatch>,
    /// The messages to peers and the replies to clients, in the order in which they were produced.
    pub outputs: Vec<Output<C>>,
}

/// A message or a client reply that the driver must send on behalf of a [`Partition`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Output<C = StoredCell> {
    /// A message to send to a peer.
    Send {
        /// The destination node.
        to: NodeId,
        /// The message and its header.
        envelope: Envelope<C>,
    },
    /// A reply to send to a client.
    Reply {
        /// The ID that the driver passed to [`Partition::handle_request`].
        request: RequestId,
        /// The result of the request.
        result: Result<Outcome<C>, RequestError>,
    },
}

impl<P: Policy> Partition<P> {
    /// Returns the time at which the driver must next call
    /// [`handle_timeout`](Self::handle_timeout), on the `Now::elapsed_ms` clock.
    ///
    /// Returns `None` after a storage failure.
    pub fn deadline(&self) -> Option<u64> {
        if self.lifecycle.has_failed() {
            return None;
        }
        let tick_ms = self.anti_entropy.next_tick_ms();
        let others = [
            self.request_deadline(),
            self.cx.fetcher.due_ms(),
            self.forgetting.due_ms,
        ];
        Some(others.into_iter().flatten().fold(tick_ms, u64::min))
    }

    /// Returns the time of the next timer that a client may be waiting for.
    #[doc(hidden)]
    pub fn request_deadline(&self) -> Option<u64> {
        match self.state() {
            State::Entering => self.switch.deadline_ms,
            _ => self.coordinator.next_due_ms(),
        }
    }

    pub(super) const fn fetcher(&mut self) -> &mut Fetcher {
        &mut self.cx.fetcher
    }

    /// Sends the bulk request that the node's window has admitted.
    pub(super) fn send_bulk_request(&mut self, room: usize, timeout: Timeout, now: Now) {
        self.advance_time(now);
        self.cx.send_bulk_request(room, timeout);
    }

    /// Chooses another source for a waiting bulk request to `node`, which another partition has
    /// found silent.
    #[inline(never)]
    pub(super) fn avoid_source(&mut self, node: NodeId, now: Now) {
        if self.cx.fetcher.avoid(node, now.elapsed_ms) {
            self.advance_time(now);
            self.replace_source();
        }
    }

    /// Adopts the node's time, unless an input has given this partition a later one.
    const fn advance_time(&mut self, now: Now) {
        if now.elapsed_ms > self.cx.now.elapsed_ms {
            self.cx.now = now;
        }
    }

    /// Takes the pending state changes and outputs. The driver must make the changes durable before
    /// it sends the outputs.
    pub fn take_ready(&mut self) -> Ready<P::Cell> {
        Ready {
            persist: self.take_batch(),
            outputs: self.cx.take_outputs(),
        }
    }

    /// Moves the pending outputs to the end of `outputs`, so that a driver can reuse one buffer.
    ///
    /// These are the outputs that [`Ready::outputs`] would contain. Use
    /// [`take_batch`](Self::take_batch) to get the state changes that must be durable before the
    /// outputs are sent.
    pub fn take_outputs(&mut self, outputs: &mut Vec<Output<P::Cell>>) {
        self.cx.move_outputs(outputs);
    }

    /// Turns the tracking of changed keys on or off. Tracking is off initially.
    ///
    /// Each call discards the keys tracked so far. Use [`take_changed`](Self::take_changed) to
    /// collect them.
    pub fn watch_changes(&mut self, is_watched: bool) {
        self.cx.local.watch(is_watched);
    }

    pub(crate) const fn require_encoding(&mut self) {
        self.cx.local.require_encoding();
    }

    /// Turns hedged reads on or off. They are off by default, and a quorum read then queries all
    /// replicas.
    ///
    /// A hedged read queries only as many replicas as its quorum needs. It chooses the replicas
    /// that were fastest to reply to the latest read that queried all of them. It queries the
    /// others if no reply has arrived after twice the usual response time, plus 2 ms. The
    /// guarantees are the same, with fewer messages. Read repair reaches only the queried replicas,
    /// and anti-entropy updates the others.
    #[doc(alias = "speculative retry")]
    pub fn hedge_reads(&mut self, is_hedging: bool) {
        self.coordinator.hedge_reads(is_hedging);
    }

    /// Takes the set of keys whose visible entry has changed since the previous call.
    ///
    /// The set covers writes through any node, anti-entropy and state transfer. It may include a
    /// key whose value is the same as before. Purging a tombstone does not count as a change. Each
    /// key appears once, so the set cannot grow beyond the number of keys.
    ///
    /// The set is empty unless tracking was turned on with [`watch_changes`](Self::watch_changes).
    pub fn take_changed(&mut self) -> BTreeSet<Bytes> {
        self.cx.local.take_changed()
    }

    /// Starts a client request, with this node as its coordinator. The result arrives as an
    /// [`Output::Reply`] with the same `id`.
    #[inline(never)]
    pub fn handle_request(&mut self, id: RequestId, request: Request<P::Write>, now: Now) {
        self.cx.now = now;
        match self.check_serving() {
            Ok(()) => self.coordinator.start(&mut self.cx, id, request),
            Err(error) => self.cx.reply(id, Err(error)),
        }
    }

    /// Forgets the requests in flight, whose clients the driver has told of a crash.
    #[doc(hidden)]
    pub fn forget_requests(&mut self) {
        self.coordinator.abort_all(&mut self.cx);
        self.cx.take_outputs();
    }

    /// Returns until when `request` should wait before it starts, so that a ballot can complete.
    pub(crate) fn yields_until_ms(&self, request: &Request<P::Write>) -> Option<u64> {
        self.coordinator.yields_until_ms(request)
    }

    /// Returns whether such a wait has ended early since the previous call.
    pub(crate) fn take_released(&mut self) -> bool {
        self.coordinator.take_released()
    }

    /// Returns whether an overwrite of `key` waits behind another operation on the key.
    pub(crate) fn has_queued_overwrite(&self, key: &Bytes) -> bool {
        self.coordinator.jobs.queued_overwrite(key).is_some()
    }

    /// Starts the overwrites of `key` that wait behind other operations on the key.
    #[inline(never)]
    pub(crate) fn start_queued_overwrites(&mut self, key: &Bytes, now: Now) {
        self.cx.now = now;
        if self.state() != State::Entering {
            self.coordinator.start_queued_overwrites(&mut self.cx, key);
        }
    }

    /// Raises this node's garbage-collection watermark (the *horizon*) in a store whose clients
    /// supply the timestamps.
    ///
    /// From then on, this node rejects writes with a timestamp at or below `horizon`. A tombstone
    /// can be purged once every replica has raised its watermark to at least the tombstone's
    /// timestamp.
    ///
    /// The watermark never decreases. The call has no effect in a store that generates its own
    /// timestamps.
    #[doc(alias = "watermark")]
    pub fn handle_horizon(&mut self, horizon: crdt::Timestamp, now: Now) {
        self.cx.now = now;
        if matches!(self.cx.local.clock(), Clock::Caller(held) if *held < horizon) {
            self.cx.local.resume_clock(horizon);
        }
    }

    /// Processes a message that the driver received from the peer `from`.
    #[inline(never)]
    pub fn handle_message(&mut self, from: NodeId, envelope: Envelope<P::Cell>, now: Now) {
        self.cx.now = now;
        if let Message::Hint(message) = envelope.message {
            if self.lifecycle.is_ready() {
                self.coordinator.handle_hint(&mut self.cx, from, message);
            }
            return;
        }
        let is_known = self.cx.is_gossip() || self.cx.members.role_of(from).is_some();
        if let Message::Read { read, .. } = envelope.message
            && is_known
            && self.cx.config.clock == ClockKind::Caller
            && matches!(
                self.state(),
                State::Recovering | State::Returning | State::StorageFailed
            )
        {
            let reply = HintMessage::NotServing { read };
            self.cx.send(from, Message::Hint(reply));
        }
        if self.lifecycle.has_failed() || !is_known {
            return;
        }
        if !self.admit(from, &envelope) {
            self.cx.counters.fenced_messages += 1;
            return;
        }
        self.dispatch(from, envelope);
        self.cx.local.repeat_removals(&CausalContext::default());
        self.check_reconciled();
    }

    /// Runs the timers that are due: request timeouts, retransmissions and periodic anti-entropy.
    ///
    /// Call this at the time that [`deadline`](Self::deadline) returns.
    #[inline(never)]
    pub fn handle_timeout(&mut self, now: Now) {
        self.cx.now = now;
        if self.lifecycle.has_failed() {
            return;
        }
        match self.state() {
            State::Entering => {
                self.switch.deadline_ms = self.coordinator.fail_expired(&mut self.cx);
            }
            _ => self.coordinator.handle_timeout(&mut self.cx),
        }
        if self.cx.fetcher.expire(&self.cx.config, now.elapsed_ms) {
            self.replace_source();
        }
        if self.anti_entropy.take_tick(&self.cx.config, now) {
            self.tick();
        } else if now.has_reached(self.forgetting.due_ms) {
            self.forgetting.sweep(&mut self.cx, true);
        }
        self.check_reconciled();
    }

    /// Reports that the peer `node` has become reachable or unreachable.
    ///
    /// Pending requests that can no longer reach enough replicas fail immediately. The report is a
    /// hint for routing requests: a wrong report cannot violate safety.
    #[inline(never)]
    pub fn handle_reachable(&mut self, node: NodeId, reachable: bool, now: Now) {
        let cx = &mut self.cx;
        cx.now = now;
        self.anti_entropy.tails.forget(node);
        let is_changed_peer = cx.members.set_reachable(&cx.config, node, reachable);
        // Sloppy requests also wait for nodes that are not replicas.
        let is_awaited = is_changed_peer || cx.config.clock == ClockKind::Caller;
        if is_awaited && !reachable && self.lifecycle.state() != State::Entering {
            self.coordinator.abort_unreachable(cx);
        }
        if !is_changed_peer {
            return;
        }
        cx.fetcher.note_connection(node);
        if reachable {
            self.greet(node);
        }
        self.replace_source();
        self.check_reconciled();
    }

    /// Reports that a failure detector has started or stopped suspecting the connected peer `node`.
    ///
    /// When a request can use any replica, this node prefers replicas that are not suspected.
    /// Suspicion never causes a request to fail.
    pub fn handle_suspected(&mut self, node: NodeId, suspected: bool) {
        self.cx.members.peers.set_suspected(node, suspected);
    }

    pub(crate) fn handle_gossip_peer(&mut self, node: NodeId, is_peer: bool) {
        // After a collision of random IDs, a peer can have the ID with which this node started.
        if self.cx.is_gossip() && (node != self.cx.config.node || node.0 > crate::api::MAX_NODES) {
            self.cx.members.peers.set_peer(node, is_peer);
        }
    }

    pub(crate) const fn set_sweep_rank(&mut self, rank: u32) {
        self.forgetting.rank = Some(rank);
    }

    /// Lets a recovering node finish recovery from fewer replicas than normal, at the risk of
    /// losing acknowledged writes.
    ///
    /// Call this only on an explicit operator command, when too few up-to-date replicas remain.
    /// Recovery then needs no more replicas than are both up to date and reachable.
    #[doc(alias = "force recovery")]
    #[inline(never)]
    pub fn handle_accept_loss(&mut self, now: Now) {
        self.cx.now = now;
        if self.lifecycle.accept_loss(&mut self.cx) {
            self.advance_recovery();
            self.check_reconciled();
        }
    }

    /// Stops this partition because the driver could not commit the last batch.
    ///
    /// The in-memory state now contains changes that may not be durable, so the partition must not
    /// expose that state to clients or peers. It stays stopped until the node is restarted.
    ///
    /// Pass the unsent outputs that came with the failed batch as `dropped`. Each client reply in
    /// `dropped` is replaced by [`RequestError::StorageFailed`]. All pending requests fail with the
    /// same error.
    #[inline(never)]
    pub fn handle_storage_failure(&mut self, error: &StorageError, dropped: &[Output<P::Cell>]) {
        let unsent = self.cx.take_outputs();
        let replies = dropped
            .iter()
            .chain(&unsent)
            .filter_map(|output| match output {
                Output::Reply { request, .. } => Some(*request),
                Output::Send { .. } => None,
            });
        let failed = RequestError::StorageFailed {
            node: self.cx.config.node,
            cause: error.to_string(),
        };
        for request in replies.chain(self.coordinator.drain()) {
            self.cx.reply(request, Err(failed.clone()));
        }
        // The changes since the previous batch are never saved.
        self.take_unsaved();
        self.cx.fetcher.reset();
        self.anti_entropy.reset();
        self.lifecycle.fail(error.clone());
    }
}

#[cfg(test)]
mod tests;
