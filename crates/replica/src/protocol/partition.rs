//! The protocol state machine of one partition on one node.
//!
//! The state machine has no clock, socket, thread or randomness of its own. A driver feeds it inputs
//! with the current time, then takes what is [`Ready`]: first the changes to make durable, then the
//! outputs to release.

mod admission;
mod asked;
mod audit;
mod behind;
mod changes;
mod clocks;
mod due;
mod explain;
mod gossip;
mod journal;
mod limits;
mod old_disks;
mod operations;
mod overdue_reads;
mod pace;
mod peers;
mod pending_reads;
mod pending_writes;
mod reads;
mod recovery;
mod report;
mod sloppy;
mod stable;
mod starting;
mod sync;
mod tombstones;
mod write_backs;
mod writes;

use bytes::Bytes;
use crdt::{CausalContext, Change, Cut, MapReplica, OwnerView, Promises, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::api::policy::{Lww, Policy};
use crate::protocol::clock::Clock;
use crate::protocol::message::{Envelope, Message, StoreListing, StoredCell};
use crate::storage::{StorageError, WriteBatch};
use crate::{
    Command, Config, Met, NodeId, Now, Operation, Outcome, Request, RequestError, RequestId,
};

use audit::Audits;
use changes::Changes;
use due::Due;
pub use explain::{Explanation, TombstoneReport};
use journal::Journal;
use operations::Operations;
use pace::Pace;
use peers::Peers;
use pending_reads::PendingReads;
use pending_writes::PendingWrites;
use recovery::Recovery;
pub use report::{Counters, State, Status};
use writes::Start;

/// Room for outputs that is kept from turn to turn.
const KEPT_OUTPUTS: usize = 256;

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
    config: Config,
    replica: MapReplica<Bytes, P::Cell>,
    clock: Clock,
    view: Arc<OwnerView>,
    promises: Promises,
    /// For each owner, the incarnation whose predecessors are retired: nothing new can come from them.
    retired: BTreeMap<u32, ReplicaId>,
    phase: Phase,
    /// Whether all that was acknowledged under the identity is surely here: this process has taken it, or others have
    /// shown what they know of it since.
    is_confirmed: bool,
    /// When a name was last taken because of what others said.
    named_ms: Option<u64>,
    peers: Peers,
    /// Unreachable nodes that are not replicas. Tracked only in stores with sloppy quorums.
    unreachable_stand_ins: BTreeSet<NodeId>,
    writes: PendingWrites<P::Write>,
    reads: PendingReads<P>,
    operations: Operations,
    pace: Pace,
    journal: Journal,
    changes: Changes,
    outputs: Vec<Output<P::Cell>>,
    /// Tells this start of the node from its others, whose questions may still be answered.
    life: u64,
    random: u64,
    next_tick_ms: u64,
    /// The digest of what is known, until that grows.
    digest: Option<u128>,
    audits: Audits,
    /// When a chunk of a transfer was last asked for while serving, and which: one transfer at a time.
    asked_chunk: Option<(u64, Cut<Bytes>)>,
    /// Whether the view has changed since [`take_stock_of_the_dead`](Self::take_stock_of_the_dead) did its work.
    is_stock_due: bool,
    /// What every owner has.
    stable: Arc<CausalContext>,
    now: Now,
    /// A view that came with a message and holds nothing that `view` does not: it need not be compared again.
    included: Arc<OwnerView>,
    counters: Counters,
}

/// What the node may do.
#[derive(Debug)]
enum Phase {
    /// Serves, acknowledges and counts.
    Ready,
    /// Joins what others send; serves nothing and counts in no quorum.
    Recovering(Recovery),
    /// Storage has failed: does nothing until it is restarted.
    StorageFailed(StorageError),
}

/// The pending work of a [`Partition`]. The driver commits `persist` first, and then sends
/// `outputs`.
#[derive(Debug)]
#[must_use = "outputs are lost unless they are released, and must not be released before they are durable"]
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
    /// Returns the configuration that this partition was started with.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the local CRDT replica: the key-value map, its causal context and its event log.
    pub const fn replica(&self) -> &MapReplica<Bytes, P::Cell> {
        &self.replica
    }

    /// Returns the membership view, which records the known incarnations of each replica of this
    /// partition.
    #[doc(alias = "membership view")]
    pub fn view(&self) -> &OwnerView {
        &self.view
    }

    /// Returns the counters of protocol events, such as read repairs and retransmissions.
    pub const fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the replica ID under which this node issues writes, or `None` if the node is
    /// recovering and has not chosen an ID yet.
    #[doc(alias = "replica ID")]
    pub fn incarnation(&self) -> Option<ReplicaId> {
        (self.replica.id() != ReplicaId(0)).then_some(self.replica.id())
    }

    /// Returns whether this partition is serving, recovering, rejoining or stopped by a storage
    /// failure.
    pub const fn state(&self) -> State {
        match &self.phase {
            Phase::Ready => State::Up,
            Phase::Recovering(recovery) if recovery.is_returning() => State::Returning,
            Phase::Recovering(_) => State::Recovering,
            Phase::StorageFailed(_) => State::StorageFailed,
        }
    }

    /// Returns the time at which the driver must next call
    /// [`handle_timeout`](Self::handle_timeout), on the `Now::elapsed_ms` clock.
    ///
    /// Returns `None` after a storage failure.
    pub fn deadline(&self) -> Option<u64> {
        if matches!(self.phase, Phase::StorageFailed(_)) {
            return None;
        }
        let due = [self.writes.next_due(), self.reads.next_due()]
            .into_iter()
            .flatten()
            .min();
        Some(due.map_or(self.next_tick_ms, |due| due.min(self.next_tick_ms)))
    }

    /// Takes the pending state changes and outputs. The driver must make the changes durable before
    /// it sends the outputs.
    pub fn take_ready(&mut self) -> Ready<P::Cell> {
        let persist = self.take_batch();
        Ready {
            persist,
            outputs: std::mem::take(&mut self.outputs),
        }
    }

    /// Moves the pending outputs to the end of `outputs`, so that a driver can reuse one buffer.
    ///
    /// These are the outputs that [`Ready::outputs`] would contain. Use
    /// [`take_batch`](Self::take_batch) to get the state changes that must be durable before the
    /// outputs are sent.
    pub fn take_outputs(&mut self, outputs: &mut Vec<Output<P::Cell>>) {
        outputs.append(&mut self.outputs);
        self.outputs.shrink_to(KEPT_OUTPUTS);
    }

    /// Starts a client request, with this node as its coordinator. The result arrives as an
    /// [`Output::Reply`] with the same `id`.
    pub fn handle_request(&mut self, id: RequestId, request: Request<P::Write>, now: Now) {
        self.now = now;
        let refused = self
            .check_serves()
            .and_then(|()| self.check_limits(&request));
        if let Err(error) = refused {
            if let RequestError::ClockAhead { bound_ms, .. } = error {
                self.counters.refused_by_clock += 1;
                self.ask_for_clocks(bound_ms);
            }
            return self.reply(id, Err(error));
        }
        let Request {
            command,
            level,
            floor,
            timeout_ms,
            operation,
        } = request;
        let due = Due::new(now.elapsed_ms, &self.config, self.pace, timeout_ms);
        match command {
            Command::Get { key } => self.start_read(id, key, level, floor, due),
            Command::Write {
                key,
                write,
                context,
            } => {
                let operation = operation.map(|named| Operation {
                    id: named.id.of_key(&key),
                    ..named
                });
                let start = Start {
                    request: id,
                    operation,
                    is_cleared: false,
                    key,
                    write,
                    context,
                    level,
                    met: Met::asked(level, &floor),
                    above: floor.time,
                    asked_behind: None,
                    due,
                };
                self.prepare_write(start, floor);
            }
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
        self.now = now;
        if matches!(self.clock, Clock::Caller(held) if held < horizon) {
            self.clock.resume(horizon);
            self.journal.note_meta();
        }
    }

    /// Processes a message that the driver received from the peer `from`.
    pub fn handle_message(&mut self, from: NodeId, envelope: Envelope<P::Cell>, now: Now) {
        self.now = now;
        if let Message::Hint(message) = envelope.message {
            return self.handle_hint(from, message);
        }
        let is_known = self.config.gossip.is_some() || self.peers.contains(from);
        if matches!(self.phase, Phase::StorageFailed(_)) || !is_known {
            return;
        }
        if !self.admit(from, &envelope) {
            self.counters.fenced_messages += 1;
            return;
        }
        let sender = envelope.from;
        match (envelope.message, sender) {
            (Message::Hello { life, returning }, _) => self.answer_hello(from, life, returning),
            (
                Message::HelloAnswer {
                    life,
                    reconciled,
                    returning,
                },
                _,
            ) => {
                if life == self.life {
                    self.note_hello(from, reconciled, returning);
                }
            }
            (
                Message::Write {
                    dot,
                    listing,
                    operations,
                },
                Some(_),
            ) => self.join_write(from, dot, &listing, &operations),
            (Message::Repair { listing }, Some(_)) => {
                self.join_listing(&listing);
            }
            (Message::Acknowledged { dot, held }, Some(id)) => {
                self.note_acknowledged(id, dot, held);
            }
            (Message::Superseded { dot, time }, Some(id)) => self.note_superseded(id, dot, time),
            (
                Message::Read {
                    read,
                    key,
                    held,
                    with_knowledge,
                    operation,
                },
                Some(_),
            ) => self.answer_read(from, read, key, held, with_knowledge, operation),
            (Message::WriteBack { read, listing }, Some(_)) => {
                self.join_write_back(from, read, &listing);
            }
            (Message::WrittenBack { read }, Some(id)) => self.note_written_back(id, read),
            (
                Message::ReadAnswer {
                    read,
                    listing,
                    operation,
                },
                Some(_),
            ) => {
                let is_current = *envelope.view == *self.view;
                let operation = operation.map(|answer| (answer, is_current));
                self.note_read_answer(from, read, listing, operation);
            }
            (Message::Probe { digest }, Some(_)) => self.answer_probe(from, digest),
            (Message::Audit { digest, checksum }, Some(id)) => {
                self.note_audit(from, id, digest, checksum);
            }
            (
                Message::SyncRequest {
                    life,
                    knowledge,
                    want_entries,
                },
                Some(id),
            ) => {
                self.answer_sync(from, (id, life), &knowledge, want_entries);
            }
            (Message::SyncAnswer(answer), Some(id)) => {
                self.note_sync_answer(from, id, &answer, envelope.clock, &envelope.view);
            }
            (Message::TransferRequest { from: cut }, Some(_)) => self.answer_transfer(from, cut),
            (
                Message::TransferAnswer {
                    from: cut,
                    listings,
                    next,
                    closed,
                },
                Some(_),
            ) => {
                self.note_transfer(from, &cut, &listings, next, &closed);
            }
            // A sender without an identity can only say hello, and that it is not reconciled.
            (_, None) | (Message::Hint(_), _) => {}
        }
        self.check_reconciled();
    }

    /// Runs the timers that are due: request timeouts, retransmissions and periodic anti-entropy.
    ///
    /// Call this at the time that [`deadline`](Self::deadline) returns.
    pub fn handle_timeout(&mut self, now: Now) {
        self.now = now;
        if matches!(self.phase, Phase::StorageFailed(_)) {
            return;
        }
        self.expire_writes();
        self.expire_reads();
        if now.elapsed_ms >= self.next_tick_ms {
            self.next_tick_ms = now.elapsed_ms + self.config.sync_interval_ms;
            self.tick();
        }
        self.check_reconciled();
    }

    /// Reports that the peer `node` has become reachable or unreachable.
    ///
    /// Pending requests that can no longer reach enough replicas fail immediately. The report is a
    /// hint for routing requests: a wrong report cannot violate safety.
    pub fn handle_reachable(&mut self, node: NodeId, reachable: bool, now: Now) {
        self.now = now;
        self.note_stand_in_reachable(node, reachable);
        if !self.peers.set_reachable(node, reachable) {
            return;
        }
        match reachable {
            true => self.greet(node),
            false => self.fail_hopeless(),
        }
        self.check_reconciled();
    }

    /// Reports that a failure detector has started or stopped suspecting the connected peer `node`.
    ///
    /// When a request can use any replica, this node prefers replicas that are not suspected.
    /// Suspicion never causes a request to fail.
    pub fn handle_suspected(&mut self, node: NodeId, suspected: bool) {
        self.peers.set_suspected(node, suspected);
    }

    /// Lets a recovering node finish recovery from fewer replicas than normal, at the risk of
    /// losing acknowledged writes.
    ///
    /// Call this only on an explicit operator command, when too few up-to-date replicas remain.
    /// Recovery then needs no more replicas than are both up to date and reachable.
    #[doc(alias = "force recovery")]
    pub fn handle_accept_loss(&mut self, now: Now) {
        self.now = now;
        if let Phase::Recovering(recovery) = &mut self.phase {
            recovery.stop_waiting();
            recovery.accept_loss();
            self.say_hello();
            self.recover_step();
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
    pub fn handle_storage_failure(&mut self, error: &StorageError, dropped: &[Output<P::Cell>]) {
        let unanswered = dropped
            .iter()
            .chain(&self.outputs)
            .filter_map(|output| match output {
                Output::Reply { request, .. } => Some(*request),
                Output::Send { .. } => None,
            });
        let unanswered: Vec<RequestId> = unanswered
            .chain(self.writes.drain())
            .chain(self.reads.drain())
            .collect();
        self.outputs.clear();
        let failed = RequestError::StorageFailed {
            node: self.config.node,
            cause: error.to_string(),
        };
        for request in unanswered {
            self.reply(request, Err(failed.clone()));
        }
        self.journal.clear();
        self.phase = Phase::StorageFailed(error.clone());
    }

    /// Joins a listing from a peer into the map and notes what has to be made durable; true if it
    /// brought anything new.
    fn join_listing(&mut self, listing: &StoreListing<P::Cell>) -> bool {
        self.join_and_see(listing, |_| ())
    }

    /// The same, and shows the cell of each key that it lists as it is then, bottom if nothing is there.
    fn join_and_see(
        &mut self,
        listing: &StoreListing<P::Cell>,
        mut see: impl FnMut(&P::Cell),
    ) -> bool {
        // The sign of a disk that was rolled back, or cloned.
        if self.replica.check_identity(listing).is_err() {
            self.give_up_identity();
        }
        let exceptions = self.replica.knowledge().exception_count();
        let (clock, journal, changes) = (&mut self.clock, &mut self.journal, &mut self.changes);
        let (now, times_ahead) = (self.now, &mut self.counters.times_ahead);
        let joined = self.replica.join_and_see(listing, |key, change, cell| {
            if let Some(timestamp) = P::time_of(cell) {
                *times_ahead += u64::from(clock.observe(timestamp, now).is_err());
            }
            if let Some(change) = change {
                journal.note_key(key);
                if change != Change::Hidden {
                    changes.note(key);
                }
            }
            see(cell);
        });
        // Nobody writes without an identity, and a new one is unknown to all: the sender is wrong.
        let Ok(joined) = joined else {
            return false;
        };
        if self.replica.knowledge().exception_count() > exceptions {
            self.counters.exceptions_left += 1;
        }
        for (dot, key) in joined.based {
            self.journal.note_event(dot, key);
        }
        if joined.knowledge_grew {
            self.digest = None;
            self.journal.note_meta();
        }
        joined.knowledge_grew
    }

    fn send(&mut self, to: NodeId, message: Message<P::Cell>) {
        let envelope = Envelope {
            from: self.incarnation(),
            view: self.view_to_send(),
            clock: self.clock.last(),
            message,
        };
        self.outputs.push(Output::Send { to, envelope });
    }

    fn reply(&mut self, request: RequestId, result: Result<Outcome<P::Cell>, RequestError>) {
        self.outputs.push(Output::Reply { request, result });
    }

    fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Ready)
    }

    /// The next 16 random bits.
    fn random_bits(&mut self) -> u16 {
        (self.random_number() >> 48) as u16
    }

    /// The next random number, from the seed that the driver passed in (splitmix64).
    fn random_number(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// The weight of a key with its cell in a message, in bytes.
fn weight<P: Policy>(key: &Bytes, cell: &P::Cell) -> usize {
    key.len() + P::weight(cell)
}

#[cfg(test)]
mod tests;
