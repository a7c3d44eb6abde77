//! Leaving a partition's history out of the messages between nodes that both have it.
//!
//! The *history* is the membership view and the set of sealed incarnations. It grows with each lost
//! disk and each layout change, and it changes rarely. A node replaces it with a digest in the
//! messages that it sends, and the receiver restores it before any other code sees the message.
//! `docs/internals/design/messages.md` gives the reasons and the costs.

mod baselines;
mod contexts;
mod forwarded;
mod replication;

use crdt::causal::{CausalContext, Cell};
use crdt::store::{Closed, OwnerView};
use litemap::LiteMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use twox_hash::XxHash3_128;

use super::{Header, Layouts, MessageOf, Node, NodeMessage, NodeOutput};
use crate::api::{NodeId, PartitionId, Placement, Policy, Request};
use crate::protocol::{Envelope, Message, Partition};
pub(super) use baselines::Baselines;
use forwarded::{Received, Reference};
use replication::History;
pub(super) use replication::Tag;

/// The most forwarded requests whose reference is remembered. A request that gets no reply leaves
/// its entry behind, so all entries are dropped at this limit. Their replies are then sent in full.
const MAX_SERVING: usize = 65_536;

/// The only partition of a gossip store.
const GOSSIP: PartitionId = PartitionId(0);

/// The content of a [`NodeMessage::History`]. Drivers only carry it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryMessage(Notice);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Notice {
    /// The sender has dropped a message because it could not restore the omitted history.
    Unknown(PartitionId),
    /// The surviving events of the partition's sealed incarnations, for a forwarding node.
    Survivors(PartitionId, CausalContext),
    /// A gossip node's [baseline](baselines): the one with the digest `parent`, plus `events`.
    Baseline {
        parent: Option<Digest>,
        events: CausalContext,
    },
    /// The sender has stored the baseline with this digest.
    HasBaseline(Digest),
}

/// A hash of 124 bits. Each half has 62, so that both fit into one range of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Digest([[u8; 8]; 2]);

/// A message refers to a history that this node does not have, or does not fit that history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Unknown;

/// The state of a partition from which its history follows.
pub(crate) type Source<'a> = (&'a Arc<OwnerView>, &'a Arc<Closed>);

/// Returns the state of a partition, or `None` if the node does not have the partition.
type Sources<'a, 'b> = &'b dyn Fn(PartitionId) -> Option<Source<'a>>;

/// The histories of a node's partitions, and of the partitions to which it forwards requests.
#[derive(Debug)]
pub(super) struct Histories {
    placement: Placement,
    own: LiteMap<PartitionId, History>,
    received: Received,
    /// The events that each forwarded request has named, by sender and request number.
    serving: BTreeMap<(NodeId, u64), (PartitionId, Reference)>,
}

/// What a node must do after [`Histories::expand`].
#[derive(Debug, Default)]
#[must_use]
struct Expanded {
    /// Whether the node must drop the message instead of processing it.
    is_dropped: bool,
    /// A message to send back.
    reply: Option<Box<HistoryMessage>>,
}

impl<P: Policy> Node<P> {
    /// Abbreviates the messages in `outputs`. No message may be abbreviated twice.
    pub(super) fn abbreviate(&mut self, outputs: &mut [NodeOutput<P>]) {
        let Some(layouts) = self.layouts.as_deref() else {
            return;
        };
        let sources = |id| source(&self.partitions, layouts, id);
        for output in outputs {
            if let NodeOutput::Send { to, message } = output {
                self.histories.abbreviate(*to, message, &sources);
            }
        }
    }

    /// Leaves the baseline out of a gossip node's `outputs` from the index `first` on, and adds the
    /// notices that bring the peers' baselines up to date.
    pub(super) fn abbreviate_gossip(&mut self, outputs: &mut Vec<NodeOutput<P>>, first: usize) {
        let (Some(_), Some(partition)) = (&self.config.gossip, self.partitions.get(&GOSSIP)) else {
            return;
        };
        let now_ms = self.now.elapsed_ms;
        let base = partition.replica().knowledge().base();
        self.baselines.update(base, &self.config, now_ms);
        let mut offers = Vec::new();
        // A baseline is large, and pays off only on a link whose peer replies.
        for output in &mut outputs[first..] {
            if let NodeOutput::Send { to, message } = output
                && self
                    .flow
                    .links
                    .get(*to)
                    .is_some_and(|link| link.age_ms(now_ms).is_some() && !link.is_stalled(now_ms))
            {
                self.baselines.abbreviate(*to, message);
                let offer = self.baselines.offer(*to, &self.config, now_ms);
                offers.extend(offer.map(|notice| NodeOutput::Send {
                    to: *to,
                    message: NodeMessage::History(Box::new(HistoryMessage(notice))),
                }));
            }
        }
        outputs.append(&mut offers);
    }

    /// Restores what `from` has left out of `message`. Returns `false` if that is impossible.
    pub(super) fn expand(&mut self, from: NodeId, message: &mut MessageOf<P>) -> bool {
        if self.config.gossip.is_some() {
            let is_restored = self.baselines.expand(from, message).is_ok();
            if !is_restored {
                self.send_notice(from, Notice::Unknown(GOSSIP));
            }
            return is_restored;
        }
        let layouts = self.layouts.as_deref();
        let sources = |id| source(&self.partitions, layouts?, id);
        let Expanded { is_dropped, reply } = self.histories.expand(from, message, &sources);
        if let Some(reply) = reply.filter(|_| self.layouts.is_some()) {
            self.send(from, NodeMessage::History(reply));
        }
        !is_dropped
    }

    pub(super) fn handle_history(&mut self, from: NodeId, message: HistoryMessage) {
        if self.config.gossip.is_none() {
            self.histories.handle_notice(from, message.0);
        } else if let Some(reply) = self.baselines.handle_notice(from, message.0) {
            self.send_notice(from, reply);
        }
    }

    fn send_notice(&mut self, to: NodeId, notice: Notice) {
        self.send(to, NodeMessage::History(Box::new(HistoryMessage(notice))));
    }
}

fn source<'a, P: Policy>(
    partitions: &'a BTreeMap<PartitionId, Partition<P>>,
    layouts: &'a Layouts,
    id: PartitionId,
) -> Option<Source<'a>> {
    match id {
        PartitionId::LAYOUT => layouts.agent.as_ref()?.history(),
        _ => partitions.get(&id).map(Partition::history),
    }
}

impl Histories {
    pub(super) fn new(placement: Placement) -> Self {
        Self {
            placement,
            own: LiteMap::new(),
            received: Received::default(),
            serving: BTreeMap::new(),
        }
    }

    /// Stops assuming that `peer` has any history. It may come back without its data.
    pub(super) fn forget(&mut self, peer: NodeId) {
        for (_, own) in &mut self.own {
            own.forget(peer);
        }
        self.received.forget(peer);
    }

    /// Leaves the history out of a message to `to`, as far as `to` is known to have it.
    fn abbreviate<C: Cell, W>(
        &mut self,
        to: NodeId,
        message: &mut NodeMessage<C, W>,
        sources: Sources<'_, '_>,
    ) {
        match message {
            NodeMessage::Replication {
                partition,
                header,
                envelope,
            } => self.abbreviate_envelope(to, *partition, (header, envelope), sources),
            NodeMessage::Layout(message) => {
                if let Some(parts) = message.replication_mut() {
                    self.abbreviate_envelope(to, PartitionId::LAYOUT, parts, sources);
                }
            }
            NodeMessage::Forward { request, .. } if !self.received.is_empty() => {
                let partition = self.placement.partition_of(request.command.key());
                self.received.abbreviate(to, partition, request);
            }
            NodeMessage::Answer { number, result } => {
                if let Some((partition, named)) = self.serving.remove(&(to, *number))
                    && let (Some(history), Ok(outcome)) = (self.own.get(&partition), result)
                {
                    forwarded::abbreviate_outcome(history, named, outcome);
                }
            }
            _ => {}
        }
    }

    /// Restores the history that `from` has left out of `message`.
    fn expand<C: Cell, W>(
        &mut self,
        from: NodeId,
        message: &mut NodeMessage<C, W>,
        sources: Sources<'_, '_>,
    ) -> Expanded {
        match message {
            NodeMessage::Replication {
                partition,
                header,
                envelope,
            } => self.expand_envelope(from, *partition, (header, envelope), sources),
            NodeMessage::Layout(message) => match message.replication_mut() {
                Some(parts) => self.expand_envelope(from, PartitionId::LAYOUT, parts, sources),
                None => Expanded::default(),
            },
            NodeMessage::Forward {
                number, request, ..
            } => self.expand_request((from, *number), request, sources),
            // The retransmitted request names events that this node still has.
            NodeMessage::Answer {
                result: Ok(outcome),
                ..
            } => Expanded {
                is_dropped: self.received.expand(from, outcome).is_err(),
                reply: None,
            },
            _ => Expanded::default(),
        }
    }

    fn abbreviate_envelope<C: Cell>(
        &mut self,
        to: NodeId,
        partition: PartitionId,
        (header, envelope): (&mut Header, &mut Envelope<C>),
        sources: Sources<'_, '_>,
    ) {
        // A stand-in has no history.
        if !matches!(envelope.message, Message::Hint(_)) {
            let history = self.updated(partition, sources);
            header.history = history.and_then(|history| history.abbreviate(to, envelope));
        }
    }

    fn expand_envelope<C: Cell>(
        &mut self,
        from: NodeId,
        partition: PartitionId,
        (header, envelope): (&mut Header, &mut Envelope<C>),
        sources: Sources<'_, '_>,
    ) -> Expanded {
        let tag = header.history.take();
        let is_restored = match self.updated(partition, sources) {
            Some(history) => history.expand(from, tag, envelope).is_ok(),
            None => tag.is_none_or(|tag| tag.omitted == 0),
        };
        if is_restored {
            Expanded::default()
        } else {
            Expanded::unknown(partition)
        }
    }

    fn expand_request<W>(
        &mut self,
        sender: (NodeId, u64),
        request: &mut Request<W>,
        sources: Sources<'_, '_>,
    ) -> Expanded {
        let partition = self.placement.partition_of(request.command.key());
        let history = self.updated(partition, sources).map(|history| &*history);
        let Ok(named) = forwarded::expand_request(history, request) else {
            return Expanded::unknown(partition);
        };
        let digest = named.map(|named| named.digest);
        let survivors = history.and_then(History::survivors);
        let news =
            survivors.filter(|(own, _)| digest != Some(*own) && sources(partition).is_some());
        let news = news.map(|(_, events)| Notice::Survivors(partition, events.clone()));
        if self.serving.len() >= MAX_SERVING {
            self.serving.clear();
        }
        match named {
            Some(named) => self.serving.insert(sender, (partition, named)),
            None => self.serving.remove(&sender),
        };
        Expanded {
            is_dropped: false,
            reply: news.map(|notice| Box::new(HistoryMessage(notice))),
        }
    }

    fn handle_notice(&mut self, from: NodeId, notice: Notice) {
        match notice {
            Notice::Unknown(partition) => {
                if let Some(history) = self.own.get_mut(&partition) {
                    history.forget(from);
                }
                self.received.forget(from);
            }
            Notice::Survivors(partition, events) => {
                if self.placement.partitions().any(|known| known == partition) {
                    self.received.insert(from, partition, events);
                }
            }
            Notice::Baseline { .. } | Notice::HasBaseline(_) => {}
        }
    }

    /// Returns the history of `partition`. A partition that the node has given up keeps its last
    /// history, for the messages that are still in flight.
    fn updated(
        &mut self,
        partition: PartitionId,
        sources: Sources<'_, '_>,
    ) -> Option<&mut History> {
        let Some((view, closed)) = sources(partition) else {
            return self.own.get_mut(&partition);
        };
        let history = self.own.entry(partition);
        let history = history.or_insert_with(|| History::new(partition));
        history.update(view, closed);
        Some(history)
    }
}

impl Expanded {
    fn unknown(partition: PartitionId) -> Self {
        Self {
            is_dropped: true,
            reply: Some(Box::new(HistoryMessage(Notice::Unknown(partition)))),
        }
    }
}

impl Digest {
    fn of(partition: PartitionId, value: &impl Serialize) -> Self {
        let bytes = postcard::to_stdvec(&(partition, value));
        let hash = XxHash3_128::oneshot(&bytes.expect("a history serialises into memory"));
        Self::from_halves([(hash >> 64) as u64, hash as u64])
    }

    fn from_halves(halves: [u64; 2]) -> Self {
        Self(halves.map(|half| (half & u64::MAX >> 2).to_le_bytes()))
    }

    fn halves(self) -> [u64; 2] {
        self.0.map(u64::from_le_bytes)
    }
}

#[cfg(test)]
mod tests;
