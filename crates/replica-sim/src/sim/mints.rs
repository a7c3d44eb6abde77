//! The events that were minted for writes with a name, and the times of deletes.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::store::Listing;
use crdt::{ReplicaId, Timestamp};
use std::collections::BTreeMap;

use super::oracle::Simulated;
use replica_proto::api::PartitionId;
use replica_proto::protocol::{Node, NodeOutput, State};

/// An event that was minted for a named write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Mint {
    pub(super) dot: Dot,
    /// Its time, in a store by time.
    pub(super) timestamp: Timestamp,
    pub(super) at_ms: u64,
}

/// The events of named writes, which are known by their values: no other write of the key has the same. One delete
/// cannot be told from another, so of those all times are kept.
#[derive(Debug, Default)]
pub(super) struct Mints {
    /// A hint can carry a copy of the write that beat a sloppy write. Applying the copy repeats that
    /// write's value and timestamp, but does not execute the write again.
    pub(super) is_applying_hint: bool,
    names: BTreeMap<(Bytes, Bytes), u32>,
    events: BTreeMap<u32, Vec<Mint>>,
    deletes: BTreeMap<Dot, Timestamp>,
    /// The events that were replaced in the input that issued them, with that moment, unless a
    /// message of that input shows them.
    unseen: BTreeMap<Dot, u64>,
    /// How many events of each identity were looked at.
    seen: BTreeMap<(PartitionId, ReplicaId), u64>,
}

impl Mints {
    /// From now on looks for the events of a write.
    pub(super) fn watch(&mut self, name: u32, key: Bytes, value: Bytes) {
        self.names.insert((key, value), name);
        self.events.insert(name, Vec::new());
    }

    /// The events of a write so far, the oldest first; `None` if nobody looks for them.
    pub(super) fn of(&self, name: u32) -> Option<&[Mint]> {
        self.events.get(&name).map(Vec::as_slice)
    }

    /// The time of a delete by its event, in a store by time.
    pub(super) fn time_of_delete(&self, event: Dot) -> Option<Timestamp> {
        self.deletes.get(&event).copied()
    }

    /// Attributes an event that only its reply reveals to a write that has no event yet.
    pub(super) fn claim(&mut self, name: u32, dot: Dot, timestamp: Timestamp) {
        if let Some(events) = self
            .events
            .get_mut(&name)
            .filter(|events| events.is_empty())
            && let Some(at_ms) = self.unseen.remove(&dot)
        {
            events.push(Mint {
                dot,
                timestamp,
                at_ms,
            });
        }
    }

    /// Iterates over all events so far, each with its partition.
    pub(super) fn all(&self) -> impl Iterator<Item = (PartitionId, Dot)> + '_ {
        self.seen.iter().flat_map(|(&(partition, id), last)| {
            (1..=*last).map(move |counter| (partition, Dot::new(id, counter)))
        })
    }

    /// Takes note of what a node has minted since it was looked at last.
    pub(super) fn note<P: Simulated>(
        &mut self,
        node: &Node<P>,
        outputs: &[NodeOutput<P>],
        at_ms: u64,
    ) {
        for (partition, state) in node.all_partitions() {
            // What could not be made durable was never minted.
            let Some(id) = state.incarnation() else {
                continue;
            };
            if state.state() == State::StorageFailed {
                continue;
            }
            let replica = state.replica();
            let last = replica.own_counter();
            let seen = self.seen.entry((partition, id)).or_insert(0);
            for counter in *seen + 1..=last {
                let dot = Dot::new(id, counter);
                let Some(key) = replica.log().key(dot) else {
                    continue;
                };
                let written = replica.map().get(key).and_then(|c| P::written(c, dot));
                let written = written.or_else(|| sent(outputs, key, dot));
                let Some((timestamp, value)) = written else {
                    self.unseen.insert(dot, at_ms);
                    continue;
                };
                let Some(value) = value else {
                    self.deletes.insert(dot, timestamp);
                    continue;
                };
                if let Some(name) = self.names.get(&(key.clone(), value))
                    && !self.is_applying_hint
                {
                    let mint = Mint {
                        dot,
                        timestamp,
                        at_ms,
                    };
                    self.events.entry(*name).or_default().push(mint);
                }
            }
            *seen = last.max(*seen);
        }
    }
}

/// Finds a write in the outgoing messages. A later write of the same input may have replaced it.
fn sent<P: Simulated>(
    outputs: &[NodeOutput<P>],
    key: &Bytes,
    dot: Dot,
) -> Option<(Timestamp, Option<Bytes>)> {
    outputs.iter().find_map(|output| {
        let NodeOutput::Send { message, .. } = output else {
            return None;
        };
        match message.envelope()?.1.message.listings() {
            [Listing::Key(listing)] if listing.key() == key => P::written(listing.cell(), dot),
            _ => None,
        }
    })
}
