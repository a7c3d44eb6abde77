//! The oracle: every event that was ever minted, and what each node ought to show for it.

mod register;

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell as _, Dot, DotStore as _, Knows as _};
use crdt::store::{LwwCell, LwwEntry};
use crdt::{Lattice as _, ReplicaId, Timestamp};
use std::collections::BTreeMap;
use std::fmt::Debug;

pub use register::RegisterOracle;

use replica_proto::api::{CausalValue, CausalWrite, Lww, MultiValue, Policy};
use replica_proto::policies::expiring::{Clear, ExpiringValue};
use replica_proto::policies::table::Table;
use replica_proto::protocol::Partition;

/// A [`Policy`] that the simulator can run, because it has an [`Oracle`] to check the replicas
/// against.
pub trait Simulated: Policy {
    /// The reference model that records every write to one partition.
    type Oracle: Oracle<Self>;

    /// Returns the bytes that represent `cell` as a read result in the history, or `None` if the
    /// cell has no visible value.
    fn shown(cell: &Self::Cell) -> Option<Bytes>;

    /// Returns the timestamp and value that the write with the given dot has stored in the cell, or
    /// `None` if the cell does not hold that write.
    ///
    /// The inner value is `None` for a tombstone. The timestamp is meaningful only in a
    /// last-writer-wins store.
    fn written(_cell: &Self::Cell, _event: Dot) -> Option<(Timestamp, Option<Bytes>)> {
        None
    }
}

/// A reference model of one partition. It records every write, and derives the state that each
/// replica should have.
#[doc(alias = "reference model")]
pub trait Oracle<P: Policy + ?Sized>: Default + Debug {
    /// Records the writes that the replica `partition` has issued since the previous call for that
    /// replica.
    ///
    /// # Errors
    /// Returns a message if the replica's log or data is inconsistent with one of the new writes.
    fn note_minted(&mut self, partition: &Partition<P>) -> Result<(), String>
    where
        P: Sized;

    /// Records that a replica has sent the write `dot` of `key`. The simulator calls this method
    /// before [`note_minted`](Self::note_minted), because a node may issue writes and trim them
    /// from its log in one step. The default implementation does nothing.
    fn note_sent(&mut self, _dot: Dot, _key: &Bytes) {}

    /// Checks one replica against the model.
    ///
    /// Every stored dot must be in the replica's causal context (invariant I1). The event log must
    /// map dots to the correct keys (I4). The visible state of each key must follow from the writes
    /// that the replica has seen (I5).
    ///
    /// # Errors
    /// Returns a description of the violated invariant.
    fn check_node(&self, partition: &Partition<P>) -> Result<(), String>
    where
        P: Sized;
}

/// How many events of each identity an oracle has recorded.
#[derive(Debug, Default)]
struct Minted {
    counts: BTreeMap<ReplicaId, u64>,
    /// The keys of the events that were sent but are not recorded yet.
    sent: BTreeMap<Dot, Bytes>,
}

impl Minted {
    fn note_sent(&mut self, dot: Dot, key: &Bytes) {
        if self.counts.get(&dot.replica) < Some(&dot.counter) {
            self.sent.insert(dot, key.clone());
        }
    }

    /// The events that the owner has minted since it was looked at last, with their keys.
    fn news<P: Policy>(&mut self, partition: &Partition<P>) -> Result<Vec<(Dot, Bytes)>, String> {
        let Some(id) = partition.incarnation() else {
            return Ok(Vec::new());
        };
        let replica = partition.replica();
        let recorded = self.counts.entry(id).or_insert(0);
        let news = *recorded + 1..=replica.own_counter();
        *recorded = replica.own_counter().max(*recorded);
        news.map(|counter| {
            let dot = Dot::new(id, counter);
            let sent = self.sent.remove(&dot);
            // A sole replica sends nothing, and may trim its log in the step that issues a write.
            let held = || {
                let is_sole = partition.config().replication_factor == 1;
                let mut entries = replica.map().entries().filter(|_| is_sole);
                entries.find_map(|(key, cell)| cell.is_live(dot).then_some(key))
            };
            let key = replica.log().key(dot).or(sent.as_ref()).or_else(held);
            let key = key.ok_or(format!("I4: {dot} was minted without a key"))?;
            Ok((dot, key.clone()))
        })
        .collect()
    }
}

impl Simulated for Lww {
    type Oracle = LwwOracle;

    fn shown(cell: &LwwCell<Bytes>) -> Option<Bytes> {
        cell.value().cloned()
    }

    fn written(cell: &LwwCell<Bytes>, event: Dot) -> Option<(Timestamp, Option<Bytes>)> {
        let live = cell.live().filter(|live| live.dot == event)?;
        Some((live.timestamp, live.value.clone()))
    }
}

/// The [`Oracle`] for last-writer-wins stores. It keeps all writes to each key, ordered with the
/// winner first.
#[derive(Debug, Default)]
pub struct LwwOracle {
    by_key: BTreeMap<Bytes, Vec<LwwEntry<Bytes>>>,
    /// The writes that their writer replaced in the same step, until a replica holds them. A
    /// node executes the requests that waited for a layout change in one step.
    unseen: BTreeMap<Dot, Bytes>,
    minted: Minted,
}

impl Oracle<Lww> for LwwOracle {
    fn note_sent(&mut self, dot: Dot, key: &Bytes) {
        self.minted.note_sent(dot, key);
    }

    fn note_minted(&mut self, partition: &Partition) -> Result<(), String> {
        let live = |key: &Bytes| partition.replica().map().get(key)?.live();
        let news = self.minted.news(partition)?;
        for (dot, key) in &news {
            let is_enough = |live: Dot| {
                let is_later = live > *dot && news.iter().any(|(new, _)| *new == live);
                // A replica that enters an epoch handles the writes that waited for it in that step.
                let is_foreign = live.replica != dot.replica && partition.epoch() > 0;
                live == *dot || is_foreign || is_later
            };
            if !live(key).is_some_and(|entry| is_enough(entry.dot)) {
                return Err(format!(
                    "{dot} is not live at its writer after it was minted"
                ));
            }
        }
        self.unseen.extend(news);
        self.unseen.retain(|dot, key| {
            let Some(entry) = live(key).filter(|entry| entry.dot == *dot) else {
                return true;
            };
            let events = self.by_key.entry(key.clone()).or_default();
            let at = events.partition_point(|held| held.wins_over(entry));
            events.insert(at, entry.clone());
            false
        });
        Ok(())
    }

    /// Checks that each key holds the winner among the writes that the replica has seen. If the
    /// winner is a tombstone, the key may be absent.
    fn check_node(&self, partition: &Partition) -> Result<(), String> {
        let node = partition.config().node;
        let replica = partition.replica();
        replica
            .check_invariants()
            .map_err(|violation| format!("{node}: {violation}"))?;
        for (key, events) in &self.by_key {
            let known = replica.events_of_key(key);
            let winner = events.iter().find(|entry| known.knows(entry.dot));
            let live = replica.map().get(key).and_then(|cell| cell.live());
            let agrees = match (winner, live) {
                (Some(winner), Some(live)) => winner == live,
                (Some(winner), None) => {
                    let above = events.iter().take_while(|entry| *entry != winner);
                    let mut above = above.map(|entry| entry.dot);
                    winner.value.is_none() || above.any(|dot| is_doubtful(partition, key, dot))
                }
                (None, live) => live.is_none(),
            };
            if !agrees {
                return Err(format!(
                    "I5: {node} shows {live:?} for {key:?}, it knows {winner:?}"
                ));
            }
        }
        Ok(())
    }
}

impl Simulated for MultiValue {
    type Oracle = CausalOracle;

    fn shown(cell: &Self::Cell) -> Option<Bytes> {
        let mut values: Vec<&[u8]> = cell.values().map(Bytes::as_ref).collect();
        values.sort();
        cell.is_visible().then(|| values.join(&b',').into())
    }

    fn written(cell: &Self::Cell, event: Dot) -> Option<(Timestamp, Option<Bytes>)> {
        let mut siblings = cell.siblings();
        let (_, value) = siblings.find(|(dot, _)| *dot == event)?;
        Some((Timestamp::default(), Some(value.clone())))
    }
}

impl<W: CausalWrite> Simulated for CausalValue<W> {
    type Oracle = CausalOracle;

    fn shown(cell: &W::Store) -> Option<Bytes> {
        encoded(cell)
    }
}

impl<W: CausalWrite<Store: Clear>> Simulated for ExpiringValue<W> {
    type Oracle = CausalOracle;

    fn shown(cell: &Self::Cell) -> Option<Bytes> {
        encoded(cell)
    }
}

impl Simulated for Table {
    type Oracle = CausalOracle;

    fn shown(cell: &Self::Cell) -> Option<Bytes> {
        encoded(cell)
    }
}

#[cfg(feature = "documents")]
impl Simulated for replica_proto::policies::chunks::Chunks {
    type Oracle = CausalOracle;

    fn shown(cell: &Self::Cell) -> Option<Bytes> {
        encoded(cell)
    }
}

fn encoded(cell: &(impl crdt::causal::Cell + serde::Serialize)) -> Option<Bytes> {
    let bytes = postcard::to_stdvec(cell).expect("cells serialise into memory");
    cell.is_visible().then(|| bytes.into())
}

/// The [`Oracle`] for stores that order writes by causality instead of by timestamp. It records
/// each write and the earlier writes that it made obsolete.
///
/// A replica that has seen a write must store that write, unless the replica has also seen a write
/// that made it obsolete, directly or transitively.
#[derive(Debug, Default)]
pub struct CausalOracle {
    by_key: BTreeMap<Bytes, BTreeMap<Dot, Minting>>,
    minted: Minted,
}

/// An event at the moment it was minted.
#[derive(Debug)]
struct Minting {
    /// Whether it left something live.
    is_live: bool,
    /// The events of the key that were obsolete at its writer then.
    obsolete: CausalContext,
    /// The writer's last event for the key in the same step. A node can execute several
    /// operations in one step, and the oracle sees only the state after all of them.
    last: Dot,
}

impl<P: Policy> Oracle<P> for CausalOracle {
    fn note_sent(&mut self, dot: Dot, key: &Bytes) {
        self.minted.note_sent(dot, key);
    }

    fn note_minted(&mut self, partition: &Partition<P>) -> Result<(), String> {
        let news = self.minted.news(partition)?;
        for (dot, key) in news.iter().cloned() {
            let last = news.iter().rfind(|(_, other)| *other == key);
            let last = last.map_or(dot, |(last, _)| *last);
            let cell = partition.replica().map().get(&key);
            let events = self.by_key.entry(key.clone()).or_default();
            let known = partition.replica().events_of_key(&key);
            let is_live = |dot: Dot| cell.is_some_and(|cell| cell.is_live(dot));
            let before = events.keys().copied();
            let obsolete = before.filter(|e| known.knows(*e) && !is_live(*e)).collect();
            events.insert(
                dot,
                Minting {
                    is_live: is_live(dot),
                    obsolete,
                    last,
                },
            );
        }
        Ok(())
    }

    fn check_node(&self, partition: &Partition<P>) -> Result<(), String> {
        let node = partition.config().node;
        let replica = partition.replica();
        replica
            .check_invariants()
            .map_err(|violation| format!("{node}: {violation}"))?;
        for (key, events) in &self.by_key {
            let known = replica.events_of_key(key);
            let seen: Vec<_> = events.iter().filter(|(e, _)| known.knows(**e)).collect();
            let mut obsolete = CausalContext::default();
            let mut undecided = CausalContext::default();
            for (dot, minting) in &seen {
                if known.knows(minting.last) {
                    obsolete.join(&minting.obsolete);
                } else {
                    undecided.join(&minting.obsolete);
                    undecided.insert(**dot);
                }
            }
            let cell = replica.map().get(key);
            for (dot, minting) in &seen {
                let is_obsolete = obsolete.knows(**dot);
                if !is_obsolete && undecided.knows(**dot) {
                    continue;
                }
                let expected = minting.is_live && !is_obsolete;
                let is_live = cell.is_some_and(|cell| cell.is_live(**dot));
                let may_be_obsolete = || {
                    let mut doubtful = events
                        .iter()
                        .filter(|(e, _)| is_doubtful(partition, key, **e));
                    doubtful.any(|(_, other)| other.obsolete.knows(**dot))
                };
                if is_live != expected && (is_live || !may_be_obsolete()) {
                    return Err(format!(
                        "I5: at {node} {dot} of {key:?} is live: {is_live}, expected: {expected}"
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Whether an event of a closed writer was known here of its key alone, or is lost: nobody can tell which. If
/// it was known it has had its effect, and left nothing live.
fn is_doubtful<P: Policy>(partition: &Partition<P>, key: &Bytes, dot: Dot) -> bool {
    let replica = partition.replica();
    let is_left = || replica.events_of_key(key).contains(dot);
    replica.knowledge().of_key(key).knows(dot) && !is_left()
}

/// Checks I3 between two owners, and what I2 adds to it: equal knowledge, exceptions included, means
/// equal visible entries.
pub(super) fn check_pair<P: Policy>(a: &Partition<P>, b: &Partition<P>) -> Result<(), String> {
    if a.replica().knowledge() == b.replica().knowledge()
        && !a.replica().map().visible().eq(b.replica().map().visible())
    {
        let a = a.config().node;
        let b = b.config().node;
        return Err(format!(
            "I3: {a} and {b} know the same and show different entries"
        ));
    }
    Ok(())
}
