//! Handing a node's data to a replica that stays, before the node shuts down.
//!
//! **Invariant:** a node leaves only after, for each of its partitions, a replica that was not leaving
//! has reported all the events that the node had when it stopped taking writes.
//!
//! That replica may begin to leave a moment later. It then hands those events on under the same
//! rule. A node that is leaving reports nothing, so no two nodes rely on each other, and each chain
//! ends at a node that stays.

use bytes::Bytes;
use crdt::store::Knowledge;
use litemap::LiteMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Node, NodeMessage, NodeOutput};
use crate::api::{Config, NodeId, PartitionId, Policy};
use crate::protocol::{HintMessage, Message, Now, Partition, State};

/// The time between two queries to a replica that replies.
const ASK_AGAIN_MS: u64 = 50;

/// How long a leaving node waits for a first reply, or for a replica that does not serve.
const PATIENCE_MS: u64 = 5_000;

/// How far a [leaving](Node::handle_leave) node has handed over its data. Later variants are worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Departure {
    /// Replicas that stay have everything that the node holds.
    Done,
    /// All other replicas of some data are unreachable, or leave too.
    NobodyStays,
    /// A replica that stays has stopped making progress.
    Failed,
    /// A replica is fetching what it lacks.
    Waiting,
}

/// The content of a [`NodeMessage::Parting`]. Drivers only carry it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Parting {
    /// Asks a replica to fetch the events in `knowledge`. `number` identifies that context.
    Ask {
        /// The partition.
        partition: PartitionId,
        /// Identifies `knowledge` among the causal contexts of one node, also across its restarts.
        number: u64,
        /// The causal context of the leaving node.
        knowledge: Arc<Knowledge<Bytes>>,
    },
    /// Reports what the sender has committed of the context `number`.
    Report {
        /// The partition.
        partition: PartitionId,
        /// The number in the `Ask` that this report replies to.
        number: u64,
        /// Whether the sender serves, and has all of the context.
        has_all: bool,
        /// Whether the sender serves.
        serves: bool,
        /// The number of events that the sender lacks, and of chunks that it has copied. A change
        /// in either shows progress.
        progress: (u64, u64),
    },
    /// Reports that the sender leaves too.
    Declined,
}

/// What a leaving node has yet to hand over.
#[derive(Debug, Default)]
pub(super) struct Leaver {
    targets: LiteMap<PartitionId, Target>,
    /// The peers that leave too.
    declined: BTreeSet<NodeId>,
    /// The number of hints that the staying replicas lack, and when that number last changed.
    hints: (usize, u64),
    last_number: u64,
    pub(super) due_ms: u64,
}

/// The events of one partition that a replica must report.
#[derive(Debug)]
struct Target {
    number: u64,
    knowledge: Arc<Knowledge<Bytes>>,
    /// The counter of this node's latest own event among those events. A request that began before
    /// the shutdown can still add one.
    own_counter: u64,
    is_met: bool,
    takers: LiteMap<NodeId, Taker>,
}

/// A replica that was asked to take over the data.
#[derive(Debug)]
struct Taker {
    progress: Option<(u64, u64)>,
    ask_ms: u64,
    gives_up_ms: u64,
}

/// Returns how long a serving replica may show no progress. It may wait a timeout for pushes in flight.
const fn stall_ms(config: &Config) -> u64 {
    2 * config.request_timeout_ms
}

impl Target {
    fn is_current<P: Policy>(&self, partition: &Partition<P>) -> bool {
        self.own_counter == partition.replica().own_counter()
    }
}

impl Leaver {
    fn stayers<'a, P: Policy>(
        &'a self,
        partition: &'a Partition<P>,
    ) -> impl Iterator<Item = NodeId> + 'a {
        partition
            .reachable_peers()
            .filter(|it| !self.declined.contains(it))
    }

    fn state_of<P: Policy>(
        &self,
        id: PartitionId,
        partition: &Partition<P>,
        now_ms: u64,
    ) -> Departure {
        let Some(target) = self.targets.get(&id).filter(|it| it.is_current(partition)) else {
            return Departure::Waiting;
        };
        if target.is_met {
            return Departure::Done;
        }
        let states = self
            .stayers(partition)
            .map(|peer| match target.takers.get(&peer) {
                Some(taker) if now_ms >= taker.gives_up_ms => Departure::Failed,
                _ => Departure::Waiting,
            });
        states.max().unwrap_or(Departure::NobodyStays)
    }

    /// Forgets the reports of `peer`, because it may have restarted.
    pub(super) fn forget(&mut self, peer: NodeId) {
        self.declined.remove(&peer);
        for (_, target) in &mut self.targets {
            target.takers.remove(&peer);
        }
    }
}

impl<P: Policy> Node<P> {
    /// Returns how far the node has handed over its data, or `None` unless it is
    /// [leaving](Self::handle_leave). A driver stops the node once this is not [`Departure::Waiting`].
    pub fn departure(&self) -> Option<Departure> {
        let leaver = self.leaver.as_ref()?;
        let now_ms = self.now.elapsed_ms;
        let of_hints = match leaver.hints {
            (0, _) => Departure::Done,
            (_, since_ms) if now_ms >= since_ms + stall_ms(&self.config) => Departure::Failed,
            _ => Departure::Waiting,
        };
        let states = self
            .partitions
            .iter()
            .filter(|(_, it)| it.may_have_written())
            .map(|(id, it)| leaver.state_of(*id, it, now_ms));
        states.chain([of_hints]).max()
    }

    /// Asks the staying replicas which events they have, unless they were asked a moment ago.
    pub(super) fn advance_departure(&mut self) {
        let now_ms = self.now.elapsed_ms;
        let first_number = self.forwards.boot_id();
        let Some(leaver) = self.leaver.as_deref_mut() else {
            return;
        };
        leaver.due_ms = now_ms + ASK_AGAIN_MS;
        let is_gone =
            |it: &NodeId| leaver.declined.contains(it) || self.forwards.unreachable().contains(it);
        let owed = self.stand_in.awaited().filter(|it| !is_gone(it));
        let hints = owed.map(|it| self.stand_in.owed_to(it)).sum();
        if hints != leaver.hints.0 {
            leaver.hints = (hints, now_ms);
        }

        for (&id, partition) in (self.partitions.iter()).filter(|(_, it)| it.may_have_written()) {
            if !leaver
                .targets
                .get(&id)
                .is_some_and(|it| it.is_current(partition))
            {
                leaver.last_number += 1;
                let replica = partition.replica();
                let target = Target {
                    number: first_number.wrapping_add(leaver.last_number),
                    knowledge: Arc::new(replica.knowledge().clone()),
                    own_counter: replica.own_counter(),
                    is_met: *replica.knowledge() == Knowledge::default(),
                    takers: LiteMap::new(),
                };
                leaver.targets.insert(id, target);
            }
            let stayers: Vec<NodeId> = leaver.stayers(partition).collect();
            let Some(target) = leaver.targets.get_mut(&id).filter(|it| !it.is_met) else {
                continue;
            };
            for to in stayers {
                let taker = target.takers.entry(to).or_insert(Taker {
                    progress: None,
                    ask_ms: now_ms,
                    gives_up_ms: now_ms + PATIENCE_MS,
                });
                if now_ms >= taker.ask_ms {
                    taker.ask_ms = now_ms + self.config.sync_interval_ms;
                    let message = NodeMessage::Parting(Parting::Ask {
                        partition: id,
                        number: target.number,
                        knowledge: Arc::clone(&target.knowledge),
                    });
                    self.outputs.push(NodeOutput::Send { to, message });
                }
            }
        }
    }

    pub(super) fn handle_parting(&mut self, from: NodeId, parting: Parting, now: Now) {
        match (parting, self.leaver.as_deref_mut()) {
            (Parting::Ask { .. }, Some(_)) => {
                self.send(from, NodeMessage::Parting(Parting::Declined));
            }
            (
                Parting::Ask {
                    partition,
                    number,
                    knowledge,
                },
                None,
            ) => {
                self.take_over(from, (partition, number), &knowledge, now);
            }
            (Parting::Declined, Some(leaver)) => drop(leaver.declined.insert(from)),
            (
                Parting::Report {
                    partition,
                    number,
                    has_all,
                    serves,
                    progress,
                },
                Some(leaver),
            ) => {
                let target = leaver
                    .targets
                    .get_mut(&partition)
                    .filter(|it| it.number == number);
                if let Some(target) = target
                    && let Some(taker) = target.takers.get_mut(&from)
                {
                    target.is_met |= has_all;
                    taker.ask_ms = now.elapsed_ms + ASK_AGAIN_MS;
                    if taker.progress.replace(progress) != Some(progress) {
                        let limit_ms = if serves {
                            stall_ms(&self.config)
                        } else {
                            PATIENCE_MS
                        };
                        taker.gives_up_ms = now.elapsed_ms + limit_ms;
                    }
                }
            }
            (_, None) => {}
        }
    }

    /// Fetches the events in `knowledge` from the leaving node `from`, and reports how many of them
    /// this node has.
    fn take_over(
        &mut self,
        from: NodeId,
        (id, number): (PartitionId, u64),
        knowledge: &Knowledge<Bytes>,
        now: Now,
    ) {
        let Some(partition) = self.partitions.get_mut(&id).filter(|it| it.is_owner()) else {
            return;
        };
        let serves = partition.state() == State::Up;
        let has_all = serves && partition.replica().knowledge().includes(knowledge);
        if serves && !has_all {
            partition.fetch_from(from, now);
        }
        let lacking = partition.replica().lacking(knowledge.base()).event_count();
        let report = Parting::Report {
            partition: id,
            number,
            has_all,
            serves,
            progress: (lacking, partition.counters().transfer_chunks),
        };
        self.send(from, NodeMessage::Parting(report));
    }
}

/// Returns whether `output` would let another node count on this one's copy of a write.
pub(super) fn is_confirmation<P: Policy>(output: &NodeOutput<P>) -> bool {
    let NodeOutput::Send { message, .. } = output else {
        return false;
    };
    message.envelope().is_some_and(|(_, envelope)| {
        matches!(
            envelope.message,
            Message::Acknowledged { .. }
                | Message::Acknowledgements { .. }
                | Message::Superseded { .. }
                | Message::WrittenBack { .. }
                | Message::Hint(HintMessage::Kept { .. } | HintMessage::HandedOff { .. })
        )
    })
}
