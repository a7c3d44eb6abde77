//! Rejects requests that have timed out, and writes for which the disk has no space.
//!
//! A node with a nearly full disk rejects writes before it executes them, including forwarded ones.
//! It drops the peer messages that add data, as if they were lost, and it still serves reads.
//! Anti-entropy delivers the missed writes once there is space again.
//!
//! Requests and messages that add no data are still accepted, because deletes, deadline changes and
//! expiry need them to free space. They take some space too, so they stop before they could use up
//! the space that the store has preallocated.

use bytes::Bytes;
use crdt::causal::DotStore as _;
use crdt::store::Listing;
use replica::api::RequestId;
use replica::protocol::{Message, MessageOf, Node, NodeMessage, Now, Patience};
use replica::{NodeId, Policy, Request, RequestError};
use std::time::{Duration, Instant};

use super::watchdog::timed_out;
use super::{Batches, Stage};
use crate::disk::Room;

/// How often the free space is checked. A disk writes less than the reserve in this time.
const INTERVAL: Duration = Duration::from_millis(20);

/// How often the free space is checked while it is low.
pub(super) const LOW_INTERVAL: Duration = Duration::from_millis(500);

/// Deletes are accepted while at least the reserve divided by this number is free. That is half of
/// the preallocated space.
const RESERVE_PART_FOR_READS: u64 = 8;

/// Anti-entropy may add data until the node has stored the reserve divided by this number. Expiry
/// waits for the writes of other replicas, which include those in flight when the disks filled.
const RESERVE_PART_FOR_CATCHING_UP: u64 = 32;

/// The most that a deadline adds to the weight of a cell.
const DEADLINE_BYTES: usize = 64;

/// Admission control for one input: a client's request or a peer's message.
///
/// Its methods pass the input to a [`Node`], unless the request has timed out in the queue or the
/// disk has no space for the input. The [event loop](super::Actor) gives its
/// [`Machine`](super::Machine) an `Admission` with each input.
#[derive(Debug, Clone, Copy)]
pub struct Admission {
    now: Now,
    waited_ms: u64,
    patience: Patience,
    room: Room,
    /// Whether anti-entropy may add data although the disk is nearly full.
    may_catch_up: bool,
}

impl Admission {
    /// Creates an `Admission` for a request or message that arrives at `now`. It assumes that the
    /// input has spent no time in a queue, and that the disk has enough space.
    pub const fn at(now: Now) -> Self {
        Self {
            now,
            waited_ms: 0,
            patience: Patience::New,
            may_catch_up: false,
            room: Room::Enough,
        }
    }

    /// Returns the time at which the node processes the input.
    pub const fn now(&self) -> Now {
        self.now
    }

    pub(super) const fn after_waiting(self, waited_ms: u64, stage: Stage) -> Self {
        Self {
            waited_ms,
            patience: match stage {
                Stage::First => Patience::New,
                Stage::FollowUp => Patience::Invested,
            },
            ..self
        }
    }

    /// Returns the admission, on the same disk, of a request at `now` that has waited `waited_ms`.
    ///
    /// Only for `replicad`. Any release may remove it.
    #[doc(hidden)]
    #[must_use]
    pub const fn resumed(self, now: Now, waited_ms: u64) -> Self {
        Self {
            now,
            ..self.after_waiting(waited_ms, Stage::First)
        }
    }

    /// Starts a request on `node`. The time that the request has waited in the node's input queue
    /// counts against its timeout.
    ///
    /// # Errors
    /// Fails if the request has timed out, or is a write for which the disk has no space.
    pub fn request<P: Policy>(
        self,
        node: &mut Node<P>,
        id: RequestId,
        request: Request<P::Write>,
    ) -> Result<(), RequestError> {
        let limit_ms = node.config().request_timeout_ms;
        let allowed_ms = request.timeout_ms.map_or(limit_ms, |ms| ms.min(limit_ms));
        if self.waited_ms >= allowed_ms {
            return Err(timed_out(false));
        }
        if let Some(write) = request.command.written()
            && let Some(refusal) = self.refusal(node.config().node, || P::is_removal(write))
            && node.partition_for(request.command.key()).is_some()
        {
            return Err(refusal);
        }
        node.handle_delayed_request(id, request, (self.waited_ms, self.patience), self.now);
        Ok(())
    }

    /// Passes a peer's message to `node`, unless the disk has no space for the data that the
    /// message carries.
    pub fn message<P: Policy>(self, node: &mut Node<P>, from: NodeId, message: MessageOf<P>) {
        let refusal = self.refusal(node.config().node, || self.is_exempt(node, &message));
        if refusal.is_none() || !carries_entries(&message) {
            return node.handle_message_refusing(from, message, refusal, self.now);
        }
        // A batch may contain removals, which the disk still has space for.
        let Some((_, envelope)) = message.envelope() else {
            return;
        };
        for write in envelope.message.single_writes() {
            let mut single = message.clone();
            if let NodeMessage::Partition { envelope, .. }
            | NodeMessage::Replication { envelope, .. } = &mut single
            {
                envelope.message = write;
            }
            self.message(node, from, single);
        }
    }

    /// Returns whether a nearly full disk accepts a message wherever it accepts a delete.
    fn is_exempt<P: Policy>(self, node: &Node<P>, message: &MessageOf<P>) -> bool {
        if let NodeMessage::Forward { request, .. } = message {
            return request.command.written().is_some_and(P::is_removal);
        }
        let Some((_, envelope)) = message.envelope() else {
            return false;
        };
        let is_whole = match envelope.message {
            Message::SyncAnswer(_) if self.may_catch_up => {
                return true;
            }
            Message::Write { .. } | Message::WriteBack { .. } => true,
            _ => P::BY_TIME,
        };
        let adds = |key, cell| adds_data(node, key, cell, is_whole);
        !envelope
            .message
            .listings()
            .iter()
            .any(|listing| match listing {
                Listing::Key(one) => adds(one.key(), one.cell()),
                Listing::Interval(range) => range.cells().iter().any(|(key, cell)| adds(key, cell)),
            })
    }

    /// Returns the error for a write that the disk has no space for.
    fn refusal(self, node: NodeId, is_removal: impl FnOnce() -> bool) -> Option<RequestError> {
        let Room::Low { free, reserve } = self.room else {
            return None;
        };
        let is_accepted = free >= reserve / RESERVE_PART_FOR_READS && is_removal();
        (!is_accepted).then_some(RequestError::NoRoom {
            node,
            free,
            reserve,
        })
    }
}

/// Returns whether joining `new` may add more than metadata to `key`. `is_whole` says that `new` is
/// the key's state, and not only some of its events.
fn adds_data<P: Policy>(node: &Node<P>, key: &Bytes, new: &P::Cell, is_whole: bool) -> bool {
    let Some(replica) = node
        .partition_for(key)
        .map(replica::protocol::Partition::replica)
    else {
        return !P::is_deleted(new);
    };
    let replaces = |old: &P::Cell| {
        let allowed = usize::from(P::deadline(new) != P::deadline(old)) * DEADLINE_BYTES;
        is_whole && P::weight(new) <= P::weight(old) + allowed
    };
    !P::is_deleted(new)
        && !replica.map().get(key).is_some_and(replaces)
        && !P::is_deleted(&new.unknown_to(&replica.knowledge().of_key(key)))
}

/// Returns whether a message carries entries that need disk space. Replies to this node's reads do
/// not count, because the node could not serve reads without them. Neither do layout
/// messages, because an operator may change the layout to free space.
fn carries_entries<C, W>(message: &NodeMessage<C, W>) -> bool {
    let Some((_, envelope)) = message.envelope() else {
        return false;
    };
    matches!(
        envelope.message,
        Message::Write { .. }
            | Message::Writes { .. }
            | Message::Delta { .. }
            | Message::Repair { .. }
            | Message::Repairs { .. }
            | Message::WriteBack { .. }
            | Message::SyncAnswer(_)
            | Message::TransferAnswer { .. }
    )
}

/// The latest reading of the disk's free space.
#[derive(Debug)]
pub(super) struct FreeSpace {
    node: NodeId,
    room: Room,
    checked: Instant,
    /// The bytes of the rows that were committed since the disk last had enough space.
    stored_bytes: u64,
}

impl FreeSpace {
    pub(super) fn new(node: NodeId, room: Room) -> Self {
        let mut space = Self {
            node,
            room: Room::Enough,
            checked: Instant::now(),
            stored_bytes: 0,
        };
        space.update(room);
        space
    }

    /// Checks the disk again if the reading is old.
    pub(super) fn refresh(&mut self, measure: impl FnOnce() -> Room) {
        let interval = if self.is_low() {
            LOW_INTERVAL
        } else {
            INTERVAL
        };
        if self.checked.elapsed() >= interval {
            self.checked = Instant::now();
            self.update(measure());
        }
    }

    pub(super) fn note_commit(&mut self, batches: &Batches) {
        let rows = batches.iter().flat_map(|(_, _, batch)| &batch.changes);
        let bytes = rows.map(|(_, key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
        self.stored_bytes = if self.is_low() {
            self.stored_bytes + bytes.sum::<usize>() as u64
        } else {
            0
        };
    }

    pub(super) const fn is_low(&self) -> bool {
        matches!(self.room, Room::Low { .. })
    }

    pub(super) const fn admission(&self, now: Now) -> Admission {
        Admission {
            room: self.room,
            may_catch_up: match self.room {
                Room::Low { reserve, .. } => {
                    self.stored_bytes < reserve / RESERVE_PART_FOR_CATCHING_UP
                }
                Room::Enough => true,
            },
            ..Admission::at(now)
        }
    }

    fn update(&mut self, room: Room) {
        let node = self.node;
        match (self.room, room) {
            (Room::Enough, Room::Low { free, reserve }) => {
                tracing::error!(%node, free, reserve, "the disk is nearly full: rejecting writes");
            }
            (Room::Low { .. }, Room::Enough) => {
                tracing::info!(%node, "the disk has free space again: accepting writes");
            }
            _ => {}
        }
        self.room = room;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::api::PartitionId;
    use replica::policies::register::{Register, RegisterWrite, Step};
    use replica::protocol::NodeOutput;
    use replica::storage::{Table, WriteBatch};
    use std::io::{Read as _, Seek as _};
    use std::sync::Arc;

    fn low(free: u64) -> FreeSpace {
        FreeSpace::new(NodeId(1), Room::Low { free, reserve: 80 })
    }

    #[test]
    fn a_disk_that_is_already_full_at_startup_is_logged() {
        let file = Arc::new(tempfile::tempfile().expect("a file"));
        let logger = tracing_subscriber::fmt().with_writer(Arc::clone(&file));
        tracing::subscriber::with_default(logger.finish(), || low(10));
        let mut file = &*file;
        let mut log = String::new();
        file.rewind().expect("a file can seek");
        file.read_to_string(&mut log).expect("text");
        assert!(log.contains("the disk is nearly full"), "{log}");
    }

    #[test]
    fn full_disk_rejects_an_operation_only_if_it_adds_data() {
        let config = replica::Config::new(NodeId(1), 3);
        let now = Now::default();
        let mut node = Node::<Register>::bootstrap(config, 1, now).expect("valid");
        let steps = [Step::Get, Step::delete(), Step::increment(1)];
        let accepted = (1..).zip(steps).map(|(id, step)| {
            let command = RegisterWrite::from(step).into_command("k");
            let request = Request::new(command, replica::Level::One);
            low(10)
                .admission(now)
                .request(&mut node, RequestId(id), request)
                .is_ok()
        });
        assert!(accepted.eq([true, true, false]));
    }

    /// Lets two nodes exchange messages for some seconds.
    fn exchange(nodes: &mut [Node<Register>; 2], space: &FreeSpace, now: &mut Now) {
        for (from, to) in [(0, 1), (1, 0)].repeat(200) {
            now.elapsed_ms += 50;
            now.unix_ms += 50;
            nodes[from].handle_timeout(*now);
            let sender = nodes[from].config().node;
            let receiver = nodes[to].config().node;
            for output in nodes[from].take_ready().outputs {
                match output {
                    NodeOutput::Send { to: id, message } if id == receiver => {
                        space
                            .admission(*now)
                            .message(&mut nodes[to], sender, message);
                    }
                    _ => {}
                }
            }
        }
    }

    #[test]
    fn full_disks_catch_up_within_a_budget_and_expire_values_beyond_it() {
        let mut now = Now::default();
        let mut nodes = [1, 2].map(|id| {
            let config = replica::Config::new(NodeId(id), 3);
            let mut node = Node::<Register>::bootstrap(config, id.into(), now).expect("valid");
            node.handle_reachable(NodeId(3), false, now);
            let put = RegisterWrite::put_with_ttl("v", 45_000).into_command(id.to_string());
            node.handle_request(RequestId(1), Request::new(put, replica::Level::One), now);
            node
        });
        let fresh = low(10);
        let mut spent = low(10);
        let changes = vec![(Table::Cells, vec![1], Some(vec![2]))];
        let space = crate::disk::Space::Strings;
        spent.note_commit(&vec![(space, PartitionId(0), WriteBatch { changes })]);
        for (space, keys) in [(&spent, 1), (&fresh, 2), (&spent, 0)] {
            exchange(&mut nodes, space, &mut now);
            assert_eq!(
                nodes.each_ref().map(crate::host::Keyspace::key_count),
                [keys; 2]
            );
        }
    }

    #[test]
    fn deletes_stop_before_they_use_up_the_preallocated_space() {
        assert!(
            low(10)
                .admission(Now::default())
                .refusal(NodeId(1), || false)
                .is_some()
        );
        assert!(
            low(10)
                .admission(Now::default())
                .refusal(NodeId(1), || true)
                .is_none()
        );
        assert!(
            low(9)
                .admission(Now::default())
                .refusal(NodeId(1), || true)
                .is_some()
        );
    }
}
