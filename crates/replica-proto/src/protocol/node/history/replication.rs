//! Abbreviating the messages between the replicas of one partition.
//!
//! A replica abbreviates only if the receiver's last digest on this connection equals its own. A
//! receiver that does not know a digest drops the message, and asks for full ones. The digest is
//! 124 bits of XXH3, which is no defence against a malicious member. The header takes 18 bytes, or
//! one without previous incarnations.

use crdt::ReplicaId;
use crdt::causal::{CausalContext, Cell, DotRange};
use crdt::store::{Closed, OwnerView, Promises};
use litemap::LiteMap;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::contexts::{MAX_CONTEXTS, Shared, has_marks, replace_contexts};
use super::{Digest, Unknown};
use crate::api::{NodeId, PartitionId, incarnation_number};
use crate::protocol::message::{Envelope, Message, SyncAnswer};

/// The number of earlier histories that stay usable, for messages that were sent before a change.
const PREVIOUS: usize = 3;

/// The bits of [`Tag::omitted`].
const VIEW: u8 = 1;
const CLOSED: u8 = 2;
const RETIRED: u8 = 4;
pub(super) const CONTEXTS: u8 = 8;

/// The part of a message header that names the sender's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::protocol::node) struct Tag {
    pub(super) digest: Digest,
    /// The parts of that history that the message leaves out. Zero for a full message.
    pub(super) omitted: u8,
}

/// The history of one partition at this node, and the histories that its peers have reported.
#[derive(Debug, Default)]
pub(super) struct History {
    partition: PartitionId,
    /// The partition's state at the last [`update`](Self::update).
    view: Arc<OwnerView>,
    closed: Arc<Closed>,
    /// `None` while the partition has no previous incarnation.
    current: Option<Snapshot>,
    previous: VecDeque<Snapshot>,
    peers: LiteMap<NodeId, Digest>,
    /// The empty values that abbreviated messages share.
    blank: (Arc<OwnerView>, Arc<Closed>),
}

/// A membership view and a set of sealed incarnations, with the values that follow from them.
#[derive(Debug)]
struct Snapshot {
    digest: Digest,
    view: Arc<OwnerView>,
    closed: Arc<Closed>,
    /// The digest of the surviving events alone.
    survivors: Digest,
    /// All possible events of the sealed incarnations.
    tails: CausalContext,
    /// What a replica reports once it has drained all previous incarnations in `view`.
    retired: BTreeMap<u32, ReplicaId>,
}

impl History {
    pub(super) fn new(partition: PartitionId) -> Self {
        Self {
            partition,
            ..Self::default()
        }
    }

    /// Returns the surviving events of the sealed incarnations and their digest, if there are any.
    pub(super) fn survivors(&self) -> Option<(Digest, &CausalContext)> {
        let current = self.current.as_ref()?;
        let events = current.closed.left();
        (!events.is_empty()).then_some((current.survivors, events))
    }

    /// Returns the current or earlier surviving events that have this digest.
    pub(super) fn survivors_with(&self, digest: Digest) -> Option<&CausalContext> {
        let found = self.snapshots().find(|known| known.survivors == digest);
        found.map(|known| known.closed.left())
    }

    /// Adopts the partition's present state. Only compares pointers if nothing has changed.
    pub(super) fn update(&mut self, view: &Arc<OwnerView>, closed: &Arc<Closed>) {
        if Arc::ptr_eq(&self.view, view) && Arc::ptr_eq(&self.closed, closed) {
            return;
        }
        let is_same = self.view == *view && self.closed == *closed;
        self.view = Arc::clone(view);
        self.closed = Arc::clone(closed);
        if !is_same {
            let new = Snapshot::new(self.partition, view, closed);
            if let Some(old) = std::mem::replace(&mut self.current, new) {
                self.previous.truncate(PREVIOUS - 1);
                self.previous.push_front(old);
            }
        } else if let Some(current) = &mut self.current {
            // The partition recognises its own view by its address.
            current.view = Arc::clone(view);
            current.closed = Arc::clone(closed);
        }
    }

    /// Sends full messages to `peer` until it reports its history again.
    pub(super) fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    /// Leaves the history out of `envelope` if `to` has the same one. Returns the tag to send.
    pub(super) fn abbreviate<C: Cell>(
        &self,
        to: NodeId,
        envelope: &mut Envelope<C>,
    ) -> Option<Tag> {
        let current = self.current.as_ref()?;
        let digest = current.digest;
        let mut omitted = 0;
        if self.peers.get(&to) != Some(&digest) {
            return Some(Tag { digest, omitted });
        }
        if envelope.view == current.view {
            envelope.view = Arc::clone(&self.blank.0);
            omitted |= VIEW;
        }
        let message = &mut envelope.message;
        if let Some(answer) = sync_answer(message) {
            omitted |= current.abbreviate_answer(answer);
        }
        if let Some(closed) = closed_of(message).filter(|closed| **closed == current.closed) {
            *closed = Arc::clone(&self.blank.1);
            omitted |= CLOSED;
        }
        omitted |= current.abbreviate_contexts(message);
        Some(Tag { digest, omitted })
    }

    /// Notes the history that `from` has, and restores the parts that `envelope` leaves out.
    pub(super) fn expand<C: Cell>(
        &mut self,
        from: NodeId,
        tag: Option<Tag>,
        envelope: &mut Envelope<C>,
    ) -> Result<(), Unknown> {
        let Some(Tag { digest, omitted }) = tag else {
            self.forget(from);
            return Ok(());
        };
        self.peers.insert(from, digest);
        if omitted == 0 {
            return Ok(());
        }
        let known = self.snapshots().find(|known| known.digest == digest);
        known.ok_or(Unknown)?.expand(omitted, envelope)
    }

    fn snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        self.current.iter().chain(&self.previous)
    }
}

impl Snapshot {
    /// Returns `None` if there is no previous incarnation and no ended seat.
    fn new(partition: PartitionId, view: &Arc<OwnerView>, closed: &Arc<Closed>) -> Option<Self> {
        let successors = view.currents();
        let successors = successors.filter(|(_, id)| incarnation_number(*id) > 0);
        let retired: BTreeMap<_, _> = successors.collect();
        if retired.is_empty() && closed.is_empty() {
            return None;
        }
        let tails = closed.writers().map(|replica| DotRange {
            replica,
            first: 1,
            last: u64::MAX,
        });
        Some(Self {
            digest: Digest::of(partition, &(view, closed)),
            view: Arc::clone(view),
            closed: Arc::clone(closed),
            survivors: Digest::of(partition, closed.left()),
            tails: tails.collect(),
            retired,
        })
    }

    /// Omits the drained incarnations, and drops the low watermarks of the sealed ones for good. No
    /// replica waits for those, and a missing low watermark never lets a replica purge more.
    fn abbreviate_answer<C>(&self, answer: &mut SyncAnswer<C>) -> u8 {
        if let Some(promises) = &mut answer.promises {
            let mut open = Promises::default();
            for (writer, promise) in promises.iter() {
                if !self.closed.contains(writer) {
                    open.record(writer, promise);
                }
            }
            *promises = open;
        }
        if answer.retired != self.retired {
            return 0;
        }
        answer.retired.clear();
        RETIRED
    }

    fn abbreviate_contexts<C: Cell>(&self, message: &mut Message<C>) -> u8 {
        // The receiver could not tell a mark from the same event in the original message.
        let mut is_ambiguous = false;
        replace_contexts(message, &mut |context| {
            is_ambiguous |= has_marks(context);
            None
        });
        if is_ambiguous {
            return 0;
        }
        let mut count = 0;
        replace_contexts(message, &mut |context| {
            if count == MAX_CONTEXTS {
                return None;
            }
            let short = Shared::new(&[&self.tails, self.closed.left()], 1).abbreviate(context)?;
            count += 1;
            Some(short)
        });
        if count > 0 { CONTEXTS } else { 0 }
    }

    fn expand<C: Cell>(&self, omitted: u8, envelope: &mut Envelope<C>) -> Result<(), Unknown> {
        let message = &mut envelope.message;
        if omitted & !(VIEW | CLOSED | RETIRED | CONTEXTS) != 0 {
            return Err(Unknown);
        }
        if omitted & VIEW != 0 {
            envelope.view = Arc::clone(&self.view);
        }
        if omitted & CLOSED != 0 {
            *closed_of(message).ok_or(Unknown)? = Arc::clone(&self.closed);
        }
        if omitted & RETIRED != 0 {
            sync_answer(message).ok_or(Unknown)?.retired = self.retired.clone();
        }
        let mut count = 0;
        if omitted & CONTEXTS != 0 {
            replace_contexts(message, &mut |context| {
                count += usize::from(has_marks(context));
                let sets = [&self.tails, self.closed.left()];
                (count <= MAX_CONTEXTS).then(|| Shared::new(&sets, 1).expand(context))?
            });
        }
        (count <= MAX_CONTEXTS).then_some(()).ok_or(Unknown)
    }
}

pub(super) fn sync_answer<C>(message: &mut Message<C>) -> Option<&mut SyncAnswer<C>> {
    match message {
        Message::SyncAnswer(answer) => Some(answer),
        Message::Handover { answer, .. } => Some(answer),
        _ => None,
    }
}

fn closed_of<C>(message: &mut Message<C>) -> Option<&mut Arc<Closed>> {
    match message {
        Message::TransferAnswer { closed, .. } => Some(closed),
        _ => sync_answer(message).map(|answer| &mut answer.closed),
    }
}
