//! The stand-in's side of sloppy quorums. The replica's side is in
//! `partition/coordinator/sloppy.rs`.
//!
//! A stand-in keeps each key's newest write as a *hint*, until every replica has confirmed it. It
//! offers a hint before it sends the value, because a replica that catches up fetches the write
//! anyway.

mod handoffs;

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{CausalContext, DotStore as _, live_digest};
use crdt::store::Listing;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::{ClockKind, Config, Lww, NodeId, PartitionId, Placement, Policy};
use crate::layout::Layout;
use crate::protocol::{Envelope, HintMessage, Message, Now, StoreListing};
use handoffs::Handoffs;

/// The most bytes of keys and values that one node keeps for others.
const MAX_BYTES: usize = 256 << 20;

/// The state machine that keeps writes for unavailable replicas, and hands the writes over when
/// those replicas return. See [`Level::Sloppy`](crate::api::Level::Sloppy).
///
/// [`Node`](crate::protocol::Node) and `Cluster` include a stand-in. A driver that runs
/// [`Partition`](crate::protocol::Partition)s directly gives each node one `StandIn`, and passes it
/// the messages for partitions that the node does not replicate.
///
/// A stand-in keeps one *hint* per key: the delta of the newest write that it was given. It
/// generates no dots, and drops a hint only when every replica has confirmed it or a newer write
/// replaces it.
///
/// Hints are kept in memory only, up to [`Config::max_pending`] keys and 256 MiB. A full stand-in
/// does not acknowledge further writes.
#[doc(alias = "hinted handoff", alias = "fallback node")]
#[derive(Debug)]
pub struct StandIn<P: Policy = Lww> {
    placement: Placement,
    /// The replicas of the partitions, if `placement` no longer determines them.
    layout: Option<Arc<Layout>>,
    /// Zero if the store has no sloppy quorums.
    max_hints: usize,
    interval_ms: u64,
    hints: BTreeMap<Bytes, Hint<P::Cell>>,
    bytes: usize,
    /// The keys that each replica has yet to confirm. None is empty.
    owed: BTreeMap<NodeId, Handoffs>,
    /// Starts at a random value, so that a confirmation from before a restart matches no hint.
    next_number: u64,
    next_handoff_ms: u64,
    outputs: Vec<(NodeId, PartitionId, Envelope<P::Cell>)>,
}

#[derive(Debug)]
struct Hint<C> {
    number: u64,
    listing: Arc<StoreListing<C>>,
    bytes: usize,
}

impl<P: Policy> StandIn<P> {
    /// Creates a stand-in without hints. `random` must differ each time that the node starts.
    pub fn new(config: &Config, random: u64) -> Self {
        let is_used = config.clock == ClockKind::Caller && config.gossip.is_none();
        Self {
            placement: config.placement(),
            layout: None,
            max_hints: if is_used { config.max_pending } else { 0 },
            interval_ms: config.sync_interval_ms,
            hints: BTreeMap::new(),
            bytes: 0,
            owed: BTreeMap::new(),
            next_number: random,
            next_handoff_ms: 0,
            outputs: Vec::new(),
        }
    }

    /// Returns the number of keys for which this node keeps a write (a *hint*) on behalf of
    /// unavailable replicas.
    pub fn hint_count(&self) -> usize {
        self.hints.len()
    }

    /// Iterates over the replicas that have yet to confirm at least one hint.
    pub fn awaited(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.owed.keys().copied()
    }

    /// Returns the number of hints that `replica` has yet to confirm.
    pub(crate) fn owed_to(&self, replica: NodeId) -> usize {
        self.owed.get(&replica).map_or(0, Handoffs::len)
    }

    /// Returns the time at which the driver must next call
    /// [`handle_timeout`](Self::handle_timeout), on the `Now::elapsed_ms` clock.
    pub fn deadline(&self) -> Option<u64> {
        (!self.hints.is_empty()).then_some(self.next_handoff_ms)
    }

    /// Takes the messages to send, each with its destination and partition.
    pub fn take_outputs(&mut self) -> Vec<(NodeId, PartitionId, Envelope<P::Cell>)> {
        std::mem::take(&mut self.outputs)
    }

    /// Processes a message from the peer `from` for a partition that this node does not replicate.
    pub fn handle_message(&mut self, from: NodeId, envelope: Envelope<P::Cell>, now: Now) {
        let Message::Hint(message) = envelope.message else {
            return;
        };
        match message {
            HintMessage::Keep { dot, listing } => {
                if self.hints.is_empty() {
                    self.next_handoff_ms = now.elapsed_ms + self.interval_ms;
                }
                if let Some(key) = self.keep(from, &listing) {
                    self.send(from, &key, HintMessage::Kept { dot });
                }
            }
            HintMessage::Read { read, key } => {
                let listing = self.hints.get(&key).map(|hint| Arc::clone(&hint.listing));
                self.send(from, &key, HintMessage::ReadAnswer { read, listing });
            }
            HintMessage::Wanted { key } => self.hand_off(from, &key, now),
            HintMessage::HandedOff { key, number } => self.note_handed_off(from, &key, number, now),
            _ => {}
        }
    }

    /// Offers hints to the replicas that have not confirmed them, once per sync interval.
    pub fn handle_timeout(&mut self, now: Now) {
        if !now.has_reached(self.deadline()) {
            return;
        }
        self.next_handoff_ms = now.elapsed_ms + self.interval_ms;
        let replicas: Vec<NodeId> = self.awaited().collect();
        for replica in replicas {
            self.offer(replica, now);
        }
    }

    /// Hands the hints of partitions whose replicas have changed to the new replicas.
    #[doc(hidden)]
    pub fn follow(&mut self, layout: &Arc<Layout>) {
        let keys = self.hints.keys().cloned();
        let before: Vec<_> = keys.map(|key| (self.replicas_of(&key), key)).collect();
        self.layout = Some(Arc::clone(layout));
        for (before, key) in before {
            let replicas = self.replicas_of(&key);
            if replicas != before {
                self.owed
                    .retain(|_, keys| !keys.remove(&key) || !keys.is_empty());
                for replica in replicas {
                    self.owed.entry(replica).or_default().insert(key.clone());
                }
            }
        }
    }

    fn replicas_of(&self, key: &[u8]) -> Vec<NodeId> {
        let partition = self.placement.partition_of(key);
        match &self.layout {
            Some(layout) => layout.owners(partition),
            None => self.placement.owners(partition),
        }
    }

    /// Returns the key if this node now holds the write or a newer one.
    fn keep(&mut self, from: NodeId, listing: &Arc<StoreListing<P::Cell>>) -> Option<Bytes> {
        let Listing::Key(new) = &**listing else {
            return None;
        };
        let key = new.key();
        let replicas = self.replicas_of(key);
        if !replicas.contains(&from) {
            return None;
        }
        let held = self.hints.get(key);
        if held.is_some_and(|held| !wins_over::<P>(new.cell(), &held.listing)) {
            return Some(key.clone());
        }
        let bytes = key.len() + P::weight(new.cell());
        let total = self.bytes + bytes - held.map_or(0, |held| held.bytes);
        if total > MAX_BYTES || (held.is_none() && self.hints.len() >= self.max_hints) {
            return None;
        }
        self.bytes = total;
        self.next_number = self.next_number.wrapping_add(1);
        let hint = Hint {
            number: self.next_number,
            listing: Arc::clone(listing),
            bytes,
        };
        self.hints.insert(key.clone(), hint);
        for replica in replicas {
            self.owed.entry(replica).or_default().insert(key.clone());
        }
        Some(key.clone())
    }

    fn note_handed_off(&mut self, from: NodeId, key: &Bytes, number: u64, now: Now) {
        let is_current = self.hints.get(key).is_some_and(|h| h.number == number);
        let Some(keys) = self.owed.get_mut(&from) else {
            return;
        };
        if !keys.remove(key) {
            return;
        }
        if !is_current {
            // The key has a newer hint, which waits for its turn.
            return keys.insert(key.clone());
        }
        if keys.is_empty() {
            self.owed.remove(&from);
        } else {
            keys.note_progress(now.elapsed_ms);
            self.offer(from, now);
        }
        if !self.owed.values().any(|keys| keys.contains(key)) {
            self.bytes -= self.hints.remove(key).map_or(0, |hint| hint.bytes);
        }
    }

    /// Offers `replica` as many hints as its window has room for.
    fn offer(&mut self, replica: NodeId, now: Now) {
        let Some(handoffs) = self.owed.get_mut(&replica) else {
            return;
        };
        let size_of = |key: &Bytes| self.hints.get(key).map_or(0, |hint| hint.bytes);
        for key in handoffs.take_due(size_of, self.interval_ms, now.elapsed_ms) {
            if let Some(hint) = self.hints.get(&key)
                && let Listing::Key(write) = &*hint.listing
            {
                let offer = HintMessage::Offer {
                    key: key.clone(),
                    number: hint.number,
                    time: P::time_of(write.cell()).unwrap_or_default(),
                    digest: live_digest(write.cell()),
                };
                self.send(replica, &key, offer);
            }
        }
    }

    fn hand_off(&mut self, to: NodeId, key: &Bytes, now: Now) {
        if let Some(hint) = self.hints.get(key)
            && let Some(handoffs) = self.owed.get_mut(&to).filter(|it| it.contains(key))
        {
            handoffs.note_progress(now.elapsed_ms);
            let message = HintMessage::HandOff {
                number: hint.number,
                listing: Arc::clone(&hint.listing),
            };
            self.send(to, key, message);
        }
    }

    /// A stand-in has no replica ID, membership view or clock in the partition.
    fn send(&mut self, to: NodeId, key: &[u8], message: HintMessage<P::Cell>) {
        let envelope = Envelope {
            from: None,
            view: Arc::default(),
            clock: Timestamp::default(),
            message: Message::Hint(message),
        };
        let partition = self.placement.partition_of(key);
        self.outputs.push((to, partition, envelope));
    }
}

/// With empty contexts, the join of two last-writer-wins cells compares only their writes.
fn wins_over<P: Policy>(new: &P::Cell, held: &StoreListing<P::Cell>) -> bool {
    let Listing::Key(held) = held else {
        return true;
    };
    let nothing = CausalContext::default();
    held.cell().clone().join(&nothing, new, &nothing)
}
