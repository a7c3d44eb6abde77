//! Serving [forwarded](super::forwarding) requests. A write executes at most once, however often it
//! arrives.
//!
//! A replica caches its latest replies until it or the forwarding node restarts. Either restart
//! begins a new *epoch* between the two nodes, which is unrelated to the epochs of a layout. A
//! write executes only if it carries the current epoch, so a delayed copy cannot execute again.
//!
//! The outcome of a write with an earlier epoch is unknown. So is that of a write whose reply was
//! lost and then evicted (`Config::max_kept_answers`).

use litemap::LiteMap;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Answer, Node, NodeMessage, Origin, Patience};
use crate::api::{MAX_NODES, NodeId, Policy, Request, RequestError};
use crate::protocol::{Now, Partition};

/// Identifies a forwarded request: the forwarding node, its boot ID, and the request number.
pub(super) type Asked = (NodeId, u64, u64);

/// The requests that were forwarded to this node.
pub(super) struct Serving<P: Policy> {
    /// A random number that identifies this start of the node. All epochs derive from it.
    boot_id: u64,
    /// The writes of the current epochs, each with its cached reply once it has completed.
    served: BTreeMap<Asked, Option<Answer<P>>>,
    /// The completed writes in `served`, oldest first.
    answered: VecDeque<Asked>,
    /// The reads in flight. A read that arrives again after its reply is executed again.
    reading: BTreeSet<Asked>,
    /// The nodes that have forwarded writes to this node.
    forwarders: LiteMap<NodeId, Forwarder>,
    /// The most replies that are cached.
    max_kept: usize,
}

/// The current epoch of a node that has forwarded writes to this node.
///
/// The next epoch begins with the first write that carries it. Another boot ID alone does not end
/// the current epoch, because its message may be a delayed one from an earlier start.
struct Forwarder {
    boot_id: u64,
    /// The number of epochs so far, including the current one.
    count: u64,
    /// The highest request number whose reply was evicted.
    forgotten: Option<u64>,
}

/// Whether a forwarded request was seen before.
enum Served<P: Policy> {
    New,
    Pending,
    /// The write lacks this epoch, which its sender must use.
    OtherEpoch(u64),
    Answered(Answer<P>),
}

impl<P: Policy> Node<P> {
    /// Starts a forwarded request, unless it is a duplicate or a write of another epoch.
    pub(super) fn serve(
        &mut self,
        (from, boot_id, number): Asked,
        meant_for: Option<u64>,
        request: Request<P::Write>,
        refusal: Option<RequestError>,
        now: Now,
    ) {
        let partition = self.placement.partition_of(request.command.key());
        let own = self.partition(partition).map(Partition::state);
        // Under a layout, the sender may not be a member yet, and may know of former replicas only.
        if self.layouts.is_some() && (1..=MAX_NODES).contains(&from.0) {
            if own.is_none() {
                self.with_agent(now, |agent| agent.compare_with(from, now));
            }
        } else if own.is_none() || !(1..=self.config.nodes).contains(&from.0) {
            return;
        }
        let asked = (from, boot_id, number);
        if request.command.is_write() {
            match self.serving.serve_write(asked, meant_for) {
                Served::New => {}
                Served::Pending => return,
                Served::OtherEpoch(life) => {
                    return self.send(from, NodeMessage::Life { number, life });
                }
                Served::Answered(result) => {
                    return self.send(from, NodeMessage::Answer { number, result });
                }
            }
        } else if !self.serving.serve_read(asked) {
            return;
        }
        let patience = if request.command.is_write() {
            Patience::Invested
        } else {
            Patience::New
        };
        match refusal.filter(|_| request.command.is_write()) {
            Some(refusal) => self.answer_peer(asked, Err(refusal)),
            None => self.admit(Origin::Peer(asked), request, (0, patience), now),
        }
    }

    pub(super) fn answer_peer(&mut self, (to, boot_id, number): Asked, result: Answer<P>) {
        self.serving.note_served((to, boot_id, number), &result);
        self.send(to, NodeMessage::Answer { number, result });
    }
}

impl<P: Policy> Serving<P> {
    pub(super) const fn new(boot_id: u64, max_kept: usize) -> Self {
        Self {
            boot_id,
            served: BTreeMap::new(),
            answered: VecDeque::new(),
            reading: BTreeSet::new(),
            forwarders: LiteMap::new(),
            max_kept,
        }
    }

    /// Records a forwarded read. Returns `false` if it is already in flight.
    fn serve_read(&mut self, asked: Asked) -> bool {
        self.reading.insert(asked)
    }

    /// Records a forwarded write that carries the epoch `meant_for`, and returns its status.
    fn serve_write(&mut self, asked: Asked, meant_for: Option<u64>) -> Served<P> {
        let (from, boot_id, number) = asked;
        let epoch = self.epoch_for(from, boot_id);
        if meant_for != Some(epoch) {
            return Served::OtherEpoch(epoch);
        }
        self.begin_epoch(from, boot_id);
        let forgotten = self.forwarders.get(&from).and_then(|known| known.forgotten);
        match self.served.get(&asked) {
            Some(Some(answer)) => Served::Answered(answer.clone()),
            Some(None) => Served::Pending,
            // Either the reply was evicted, or the write was delayed and never executed.
            None if forgotten.is_some_and(|last| number <= last) => {
                Served::Answered(Err(RequestError::OutcomeUnknown {
                    denied: 0,
                    owners: 1,
                }))
            }
            None => {
                self.served.insert(asked, None);
                Served::New
            }
        }
    }

    /// Returns the current epoch of `from` if `boot_id` is its known one, or else the next epoch.
    pub(super) fn epoch_for(&self, from: NodeId, boot_id: u64) -> u64 {
        let before = match self.forwarders.get(&from) {
            Some(known) if known.boot_id == boot_id => known.count - 1,
            Some(known) => known.count,
            None => 0,
        };
        let step = before.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.boot_id.wrapping_add(step)
    }

    /// Begins the next epoch of `from` if `boot_id` is new, and drops the node's cached replies.
    fn begin_epoch(&mut self, from: NodeId, boot_id: u64) {
        let known = self.forwarders.get(&from);
        if known.is_some_and(|known| known.boot_id == boot_id) {
            return;
        }
        let begun = Forwarder {
            boot_id,
            count: known.map_or(0, |known| known.count) + 1,
            forgotten: None,
        };
        self.forwarders.insert(from, begun);
        self.served.retain(|(node, ..), _| *node != from);
        self.answered.retain(|(node, ..)| *node != from);
    }

    /// Records that a request has completed, and caches the reply if it is a write.
    fn note_served(&mut self, asked: Asked, answer: &Answer<P>) {
        if self.reading.remove(&asked) {
            return;
        }
        // The entry is missing if the forwarding node has restarted since.
        let Some(kept) = self.served.get_mut(&asked) else {
            return;
        };
        *kept = Some(answer.clone());
        self.answered.push_back(asked);
        while self.answered.len() > self.max_kept
            && let Some(oldest) = self.answered.pop_front()
        {
            self.served.remove(&oldest);
            let (from, _, number) = oldest;
            if let Some(known) = self.forwarders.get_mut(&from) {
                known.forgotten = known.forgotten.max(Some(number));
            }
        }
    }

    /// Replaces the cached reply of a write that never became durable.
    pub(super) fn replace_served(&mut self, to: NodeId, number: u64, answer: &Answer<P>) {
        let kept = self.served.iter_mut();
        for (_, kept) in kept.filter(|((from, _, n), _)| (*from, *n) == (to, number)) {
            *kept = Some(answer.clone());
        }
    }
}

#[cfg(test)]
mod tests;
