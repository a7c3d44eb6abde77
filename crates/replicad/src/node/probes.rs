//! Finds out, with the messages of a request for a string, whether the key has no record.
//!
//! The coordinator marks its queries ([`KeyspaceMessage::Probed`](super::wire::KeyspaceMessage)).
//! A replica marks its reply if it serves the key's record and stores nothing under the key. It
//! checks that after the request began, so a read quorum of such replies is a read of the record.
//! A forwarded request and its answer are marked in the same way.
//!
//! A missing mark is always safe: the front end then reads the record.

use bytes::Bytes;
use replica::api::{PartitionId, RequestId};
use replica::protocol::{Message, MessageOf, Node, NodeMessage, Requester};
use replica::{Level, NodeId, Policy, Request};
use std::collections::{BTreeMap, BTreeSet};

use crate::model::policies::Records;
use crate::model::store::{Absence, RecordProbe};

/// The most forwarded probes that are kept. A forwarded request can end without an answer.
const MAX_FORWARDED: usize = 1 << 16;

/// The probes in flight on one node.
#[derive(Debug, Default)]
pub(super) struct Probes {
    clients: BTreeMap<RequestId, (Tally, RecordProbe)>,
    /// The probes that peers have forwarded, by the peer and its number for the request.
    forwarded: BTreeMap<(NodeId, u64), Tally>,
    /// The queries whose replies get a mark. The replies are among the next outputs.
    absent: BTreeSet<(NodeId, PartitionId, u64)>,
}

/// The reports on one key.
#[derive(Debug)]
pub(super) struct Tally {
    key: Bytes,
    /// The number of other replicas that must have no record.
    needed: usize,
    /// The layout version for which `needed` holds.
    version: u32,
    peers: BTreeSet<NodeId>,
}

impl Tally {
    pub(super) fn new<W>(request: &Request<W>, records: &Node<Records>) -> Self {
        let key = request.command.key();
        let quorums = records.quorums(records.placement().partition_of(key));
        let replicas = match request.level {
            _ if request.command.is_write() => 1,
            Level::One => 1,
            Level::Quorum | Level::Linearizable => quorums.read,
            _ => quorums.replication_factor,
        };
        Self {
            key: key.clone(),
            needed: (replicas as usize).saturating_sub(1),
            version: layout_version(records),
            peers: BTreeSet::new(),
        }
    }

    fn proves_absence(&self, records: &Node<Records>) -> bool {
        self.peers.len() >= self.needed
            && self.version == layout_version(records)
            && is_absent(records, &self.key)
    }
}

impl Probes {
    /// Starts the probe of a client's request.
    pub(super) fn start(
        &mut self,
        id: RequestId,
        tally: Tally,
        probe: RecordProbe,
        records: &Node<Records>,
    ) {
        // A forwarded request does not carry the session's dependencies on records.
        if probe.floor().is_bottom() || records.partition_for(&tally.key).is_some() {
            self.clients.insert(id, (tally, probe));
        }
    }

    /// Processes a marked message, before `strings` does.
    pub(super) fn receive<S: Policy>(
        &mut self,
        from: NodeId,
        message: &MessageOf<S>,
        strings: &Node<S>,
        records: &Node<Records>,
    ) {
        match message {
            NodeMessage::Forward {
                number, request, ..
            } => {
                if self.forwarded.len() >= MAX_FORWARDED {
                    self.forwarded.clear();
                }
                let tally = Tally::new(request, records);
                self.forwarded.insert((from, *number), tally);
            }
            NodeMessage::Answer { result: Ok(_), .. } => {
                if let Some(Requester::Client(id)) = strings.requester_of_answer(message)
                    && let Some((_, probe)) = self.clients.remove(&id)
                {
                    probe.report(Absence::default());
                }
            }
            NodeMessage::Partition {
                partition,
                envelope,
            }
            | NodeMessage::Replication {
                partition,
                envelope,
                ..
            } => match &envelope.message {
                Message::Read { read, key, .. } if is_absent(records, key) => {
                    self.absent.insert((from, *partition, *read));
                }
                Message::ReadAnswer { .. } => {
                    if let Some(tally) = self.tally(strings.requester_of_answer(message)) {
                        tally.peers.insert(from);
                    }
                }
                _ => {}
            },
            _ => {}
        }
    }

    /// Returns whether a message that `strings` sends gets a mark.
    pub(super) fn marks<S: Policy>(
        &mut self,
        to: NodeId,
        message: &MessageOf<S>,
        strings: &Node<S>,
        records: &Node<Records>,
    ) -> bool {
        if self.clients.is_empty() && self.forwarded.is_empty() && self.absent.is_empty() {
            return false;
        }
        match message {
            NodeMessage::Forward { .. } => {
                self.tally(strings.requester_of_question(message)).is_some()
            }
            NodeMessage::Answer { number, result } => {
                let tally = self.forwarded.remove(&(to, *number));
                result.is_ok() && tally.is_some_and(|tally| tally.proves_absence(records))
            }
            NodeMessage::Partition {
                partition,
                envelope,
            }
            | NodeMessage::Replication {
                partition,
                envelope,
                ..
            } => match &envelope.message {
                Message::Read { .. } => {
                    let tally = self.tally(strings.requester_of_question(message));
                    tally.is_some_and(|tally| tally.needed > 0)
                }
                Message::ReadAnswer { read, .. } => self.absent.remove(&(to, *partition, *read)),
                _ => false,
            },
            _ => false,
        }
    }

    /// Forgets the queries that got no reply. Call this after taking all outputs.
    pub(super) fn end_outputs(&mut self) {
        self.absent.clear();
    }

    /// Ends the probe of a client's request, if it has one, and reports an absence.
    pub(super) fn finish(&mut self, id: RequestId, records: &Node<Records>) {
        if let Some((tally, probe)) = self.clients.remove(&id)
            && tally.proves_absence(records)
            && let Some(partition) = records.partition_for(&tally.key)
            && let Ok(Some(outcome)) = partition.read_one(&tally.key, probe.floor())
        {
            probe.report(Absence {
                seen: outcome.seen().clone(),
                stable: outcome.stable().clone(),
            });
        }
    }

    fn tally(&mut self, requester: Option<Requester>) -> Option<&mut Tally> {
        match requester? {
            Requester::Client(id) => self.clients.get_mut(&id).map(|(tally, _)| tally),
            Requester::Peer { node, number } => self.forwarded.get_mut(&(node, number)),
        }
    }
}

fn layout_version(records: &Node<Records>) -> u32 {
    records.layout().map_or(0, |layout| layout.version())
}

/// Returns whether this node serves the record of `key`, and stores nothing under the key.
fn is_absent(records: &Node<Records>, key: &[u8]) -> bool {
    let partition = records.partition_for(key);
    partition.is_some_and(|partition| matches!(partition.cell_local(key), Ok(None)))
}
