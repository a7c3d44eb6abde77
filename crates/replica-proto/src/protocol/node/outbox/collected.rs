//! The pushes to one peer that wait to travel together.
//!
//! A later write of a key takes the place of an earlier one, and its delta then also covers the
//! earlier write. The peer thus has no gap in its causal context, and fetches nothing.
//!
//! A *push* is a write that no request awaits. Pushes are collected while the link has no room, and
//! until the next millisecond if one has just gone alone. Waiting for an acknowledgement instead
//! would triple the messages of sparse writes. In a burst, a peer thus sees a write up to one timer
//! tick later, and may never see an overwritten value.

use crdt::ReplicaId;
use crdt::causal::Dot;
use crdt::store::{Claim, KeyListing, Listing};
use foldhash::fast::FixedState;
use std::collections::BTreeMap;
use std::hash::BuildHasher as _;
use std::sync::Arc;

use super::traffic::{Measured, RANGE_BYTES};
use crate::api::{Config, PartitionId, Policy};
use crate::protocol::message::batches::MAX_BATCH;
use crate::protocol::node::flow::{LARGE_BYTES, Size};
use crate::protocol::{Envelope, Message, MessageOf, NodeMessage, StoreListing};

/// The most bytes in a batch of several keys. A batch of small pushes must be small too.
const MOST_BYTES: usize = LARGE_BYTES - 1;

/// The most overwritten writes that one batch covers.
const MOST_OVERWRITTEN: usize = 1 << 10;

type Delta<P> = KeyListing<bytes::Bytes, <P as Policy>::Cell>;

/// The limits of a batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    keys: usize,
    bytes: usize,
}

impl Limits {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            keys: MAX_BATCH.min(config.chunk_keys),
            bytes: MOST_BYTES.min(config.chunk_bytes),
        }
    }
}

/// The unfinished batches of each [`Size`], at most one for each partition. None is empty.
pub(super) struct Collected<P: Policy> {
    batches: [BTreeMap<PartitionId, Batch<P>>; 2],
}

/// Pushes of one partition with the same sender, view and epoch.
struct Batch<P: Policy> {
    pushes: Vec<Push<P>>,
    bytes: usize,
    overwritten: usize,
}

struct Push<P: Policy> {
    /// A [`Message::Repair`].
    message: MessageOf<P>,
    bytes: usize,
    key_hash: u64,
    /// The earlier writes of the key that this push has replaced.
    overwritten: Vec<Dot>,
}

impl<P: Policy> Collected<P> {
    pub(super) const fn new() -> Self {
        Self {
            batches: [BTreeMap::new(), BTreeMap::new()],
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.iter().all(BTreeMap::is_empty)
    }

    /// Adds a [`Message::Repair`]. Returns the partition's earlier batch if the push did not fit.
    pub(super) fn add(
        &mut self,
        (message, bytes): Measured<P>,
        limits: Limits,
    ) -> Option<Measured<P>> {
        let Some((partition, _)) = message.envelope() else {
            return Some((message, bytes));
        };
        let key = delta_of::<P>(&message).map(|(_, delta)| delta.key());
        let push = Push {
            key_hash: FixedState::default().hash_one(key),
            message,
            bytes,
            overwritten: Vec::new(),
        };
        let batches = &mut self.batches[Size::of(bytes) as usize];
        let Some(batch) = batches.get_mut(&partition) else {
            batches.insert(partition, Batch::new(push));
            return None;
        };
        let push = batch.add(push, limits)?;
        Some(std::mem::replace(batch, Batch::new(push)).into_message())
    }

    /// Takes the next batch of a [`Size`], if that `has_room`.
    pub(super) fn take(&mut self, mut has_room: impl FnMut(Size) -> bool) -> Option<Measured<P>> {
        Size::ALL.into_iter().find_map(|size| {
            let next = self.batches[size as usize].first_entry()?;
            has_room(size).then(|| next.remove().into_message())
        })
    }

    #[cfg(feature = "sim")]
    pub(super) fn messages(&self) -> impl Iterator<Item = &MessageOf<P>> {
        let batches = self.batches.iter().flat_map(BTreeMap::values);
        let pushes = batches.flat_map(|batch| &batch.pushes);
        pushes.map(|push| &push.message)
    }
}

impl<P: Policy> Batch<P> {
    fn new(push: Push<P>) -> Self {
        Self {
            bytes: push.bytes,
            pushes: vec![push],
            overwritten: 0,
        }
    }

    /// Adds `push`, or returns it if it needs a new batch.
    fn add(&mut self, mut push: Push<P>, limits: Limits) -> Option<Push<P>> {
        if !have_same_header::<P>(&self.pushes[0].message, &push.message)
            || self.overwritten >= MOST_OVERWRITTEN
        {
            return Some(push);
        }
        let replaced = self.pushes.iter().rposition(|earlier| {
            earlier.key_hash == push.key_hash && replaces::<P>(&push.message, &earlier.message)
        });
        let keys = self.pushes.len() + usize::from(replaced.is_none());
        let bytes = self.bytes + push.bytes - replaced.map_or(0, |at| self.pushes[at].bytes);
        if keys > 1 && (keys > limits.keys || bytes > limits.bytes) {
            return Some(push);
        }
        self.bytes = bytes;
        let Some(earlier) = replaced.map(|at| &mut self.pushes[at]) else {
            self.pushes.push(push);
            return None;
        };
        push.overwritten = std::mem::take(&mut earlier.overwritten);
        if let Some((_, delta)) = delta_of::<P>(&earlier.message) {
            push.overwritten.extend_from_slice(delta.covered());
            self.overwritten += delta.covered().len();
        }
        *earlier = push;
        None
    }

    fn into_message(mut self) -> Measured<P> {
        let bytes = self.bytes + self.overwritten * RANGE_BYTES;
        let mut last = self.pushes.pop().expect("no batch is empty");
        last.cover_overwritten();
        if !self.pushes.is_empty()
            && let Some(envelope) = envelope_mut::<P>(&mut last.message)
        {
            let mut listings = Vec::with_capacity(self.pushes.len() + 1);
            for push in &mut self.pushes {
                push.cover_overwritten();
                if let Some((_, earlier)) = push.message.envelope() {
                    envelope.clock = envelope.clock.max(earlier.clock);
                    listings.extend_from_slice(earlier.message.listings());
                }
            }
            listings.extend_from_slice(envelope.message.listings());
            envelope.message = Message::Repairs { listings };
        }
        (last.message, bytes)
    }
}

impl<P: Policy> Push<P> {
    /// Adds the overwritten writes to those that the message's delta covers.
    fn cover_overwritten(&mut self) {
        if self.overwritten.is_empty() {
            return;
        }
        if let Some(envelope) = envelope_mut::<P>(&mut self.message)
            && let Message::Repair { listing } = &mut envelope.message
            && let Listing::Key(delta) = &**listing
        {
            let mut covered = std::mem::take(&mut self.overwritten);
            covered.extend_from_slice(delta.covered());
            covered.sort_unstable();
            covered.dedup();
            let (key, cell) = (delta.key().clone(), delta.cell().clone());
            let wider = KeyListing::new(key, cell, delta.claim().clone(), covered);
            debug_assert!(wider.is_ok(), "a delta knows the writes that it replaces");
            if let Ok(wider) = wider {
                *listing = Arc::new(StoreListing::Key(wider));
            }
        }
    }
}

/// Returns whether the push `later` includes all effects of the writes that `earlier` covers.
///
/// A push has the whole value of its key. If it covers a write of the sender, that value includes
/// the sender's earlier writes of the key. Any other push, such as a read repair, keeps its place.
fn replaces<P: Policy>(later: &MessageOf<P>, earlier: &MessageOf<P>) -> bool {
    let (Some((sender, later)), Some((_, earlier))) =
        (delta_of::<P>(later), delta_of::<P>(earlier))
    else {
        return false;
    };
    let Some(latest) = later.covered().iter().rfind(|dot| dot.replica == sender) else {
        return false;
    };
    let precedes = |dot: &Dot| dot.replica == sender && dot.counter < latest.counter;
    let knows_as_much = match (later.claim(), earlier.claim()) {
        (Claim::Itself, Claim::Itself) => true,
        (Claim::Context(later), Claim::Context(earlier)) => later.includes(earlier),
        _ => false,
    };
    later.key() == earlier.key()
        && !earlier.covered().is_empty()
        && earlier.covered().iter().all(precedes)
        && knows_as_much
}

/// Returns the sender and the delta of a push.
fn delta_of<P: Policy>(message: &MessageOf<P>) -> Option<(ReplicaId, &Delta<P>)> {
    let (_, envelope) = message.envelope()?;
    match envelope.message.listings() {
        [Listing::Key(delta)] => Some((envelope.from?, delta)),
        _ => None,
    }
}

/// Returns whether two pushes of one partition differ only in their deltas and clocks.
fn have_same_header<P: Policy>(one: &MessageOf<P>, other: &MessageOf<P>) -> bool {
    let header = |message: &MessageOf<P>| match message {
        NodeMessage::Replication { header, .. } => Some(*header),
        _ => None,
    };
    let envelopes = one.envelope().zip(other.envelope());
    header(one) == header(other)
        && envelopes.is_some_and(|((_, a), (_, b))| a.from == b.from && a.view == b.view)
}

const fn envelope_mut<P: Policy>(message: &mut MessageOf<P>) -> Option<&mut Envelope<P::Cell>> {
    match message {
        NodeMessage::Partition { envelope, .. } | NodeMessage::Replication { envelope, .. } => {
            Some(envelope)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Lww, StoredCell};
    use crdt::Timestamp;

    const SENDER: ReplicaId = ReplicaId(1);

    /// Returns a push of `key` that covers the sender's `counters`, and knows the events `known`.
    fn push(key: &'static str, counters: &[u64], known: &[u64]) -> MessageOf<Lww> {
        let dot = |counter: &u64| Dot::new(SENDER, *counter);
        let (cell, claim) = if known.is_empty() {
            let live = dot(counters.last().unwrap_or(&1));
            (StoredCell::entry(live, Timestamp(1), None), Claim::Itself)
        } else {
            let known = Arc::new(known.iter().map(dot).collect());
            (StoredCell::default(), Claim::Context(known))
        };
        let delta = KeyListing::new(key.into(), cell, claim, counters.iter().map(dot));
        let listing = Arc::new(Listing::Key(delta.expect("valid")));
        NodeMessage::Partition {
            partition: PartitionId(0),
            envelope: Envelope {
                from: Some(SENDER),
                view: Arc::default(),
                clock: Timestamp(1),
                message: Message::Repair { listing },
            },
        }
    }

    fn sent_by(sender: u64, mut message: MessageOf<Lww>) -> MessageOf<Lww> {
        envelope_mut::<Lww>(&mut message).expect("a push").from = Some(ReplicaId(sender));
        message
    }

    #[test]
    fn push_replaces_only_earlier_writes_of_its_key_and_sender() {
        let plain = |counters| push("k", counters, &[]);
        let rows = [
            (plain(&[1]), plain(&[2]), 1),
            (push("k", &[2], &[1, 2]), push("k", &[3], &[1, 2, 3]), 1),
            (plain(&[2]), plain(&[1]), 2),
            (plain(&[1]), push("other", &[2], &[]), 2),
            // Read repairs cover nothing.
            (plain(&[]), plain(&[2]), 2),
            (plain(&[1]), plain(&[]), 2),
            // The writes are another node's.
            (sent_by(2, plain(&[1])), sent_by(2, plain(&[2])), 2),
            // The sender has a new replica ID.
            (sent_by(2, plain(&[1])), plain(&[2]), 2),
            // Only the earlier push removes the event 1.
            (push("k", &[2], &[1, 2]), push("k", &[3], &[2, 3]), 2),
            (push("k", &[2], &[1, 2]), plain(&[3]), 2),
        ];
        let limits = Limits { keys: 9, bytes: 9 };
        for (row, (earlier, later, expected)) in rows.into_iter().enumerate() {
            let senders = [&earlier, &later].map(|it| it.envelope().map(|(_, it)| it.from));
            let mut collected = Collected::<Lww>::new();
            let mut sent = Vec::new();
            sent.extend(collected.add((earlier, 1), limits));
            sent.extend(collected.add((later, 1), limits));
            sent.extend(collected.take(|_| true));
            assert_eq!(sent.len() == 1, senders[0] == senders[1], "row {row}");
            let envelopes = sent.iter().filter_map(|(it, _)| it.envelope());
            let values: usize = envelopes.map(|(_, it)| it.message.listings().len()).sum();
            assert_eq!(values, expected, "row {row}");
        }
    }
}
