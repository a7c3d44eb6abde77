//! Requests that another node has [forwarded](super::forwarding) to this one: a write is carried out once, however often it comes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Answer, Node, NodeMessage, Origin};
use crate::api::{MAX_NODES, NodeId, Policy, Request, RequestError};
use crate::protocol::{Now, Partition, State};

/// A forwarded request: who asks, in which life, and the number in that life.
pub(super) type Asked = (NodeId, u64, u64);

/// The requests that were forwarded to this node.
pub(super) struct Serving<P: Policy> {
    /// A random number that stands for this life of the node.
    life: u64,
    /// Writes that were forwarded to this node by the present lives of their askers, with the answers that are
    /// kept.
    served: BTreeMap<Asked, Option<Answer<P>>>,
    /// Those of them that were answered, the oldest first.
    answered: VecDeque<Asked>,
    /// Reads that were forwarded to this node and are not answered. One that is asked for again is made again.
    reading: BTreeSet<Asked>,
    /// Who has forwarded writes to this node.
    askers: BTreeMap<NodeId, Asker>,
    /// How many answers are kept.
    max_kept: usize,
}

/// What is remembered of a node that has forwarded writes to this one: of its present life alone.
///
/// A write that an earlier life has sent could come late and be carried out once more. So what this node calls its
/// own life towards an asker changes with each life of the asker: such a write is meant for another. A life of an
/// asker begins here with its first write for the life that comes next, and not with what was sent before it was
/// told of that one: that may be late, too, and would end the present life.
struct Asker {
    life: u64,
    /// How many lives it has had here, this one included.
    count: u64,
    /// The highest number whose answer was forgotten.
    forgotten: Option<u64>,
}

/// Whether a forwarded request was seen before.
enum Served<P: Policy> {
    New,
    Pending,
    /// A write that is meant for another life than this one, the one that it has for the asker.
    OtherLife(u64),
    Answered(Answer<P>),
}

impl<P: Policy> Node<P> {
    /// Carries out what a peer has forwarded; once, however often it comes, and a write only in the life
    /// that it is meant for: what an earlier life has carried out is not remembered.
    pub(super) fn serve(
        &mut self,
        (from, asker, number): Asked,
        meant_for: Option<u64>,
        request: Request<P::Write>,
        refusal: Option<RequestError>,
        now: Now,
    ) {
        let partition = self.placement.partition_of(request.command.key());
        let own = self.partition(partition).map(Partition::state);
        // Under a layout, the sender may not be a member yet, and may know of former replicas only.
        if self.has_active_layout() && (1..=MAX_NODES).contains(&from.0) {
            if own.is_none() {
                self.with_agent(now, |agent| agent.compare_with(from, now));
            }
        } else if own.is_none() || !(1..=self.config.nodes).contains(&from.0) {
            return;
        }
        let asked = (from, asker, number);
        if request.command.is_write() {
            match self.serving.serve_write(asked, meant_for) {
                Served::New => {}
                Served::Pending => return,
                Served::OtherLife(life) => {
                    return self.send(from, NodeMessage::Life { number, life });
                }
                Served::Answered(result) => {
                    return self.send(from, NodeMessage::Answer { number, result });
                }
            }
        } else if !self.serving.serve_read(asked) {
            return;
        }
        // The partition would say that its storage has failed, which leaves a write undecided. This one is not begun, and
        // another owner may do better.
        let has_failed = own == Some(State::StorageFailed);
        let failure = has_failed.then_some(RequestError::NodeFailed(self.config.node));
        match failure.or_else(|| refusal.filter(|_| request.command.is_write())) {
            Some(refusal) => self.answer_peer(asked, Err(refusal)),
            None => self.start_request(Origin::Peer(asked), request, now),
        }
    }

    pub(super) fn answer_peer(&mut self, (to, asker, number): Asked, result: Answer<P>) {
        let result = result.map_err(|error| error.into_sent(self.config.node));
        self.serving.note_served((to, asker, number), &result);
        self.send(to, NodeMessage::Answer { number, result });
    }
}

impl<P: Policy> Serving<P> {
    pub(super) const fn new(life: u64, max_kept: usize) -> Self {
        Self {
            life,
            served: BTreeMap::new(),
            answered: VecDeque::new(),
            reading: BTreeSet::new(),
            askers: BTreeMap::new(),
            max_kept,
        }
    }

    /// Takes note of a forwarded read; false if it is being made.
    fn serve_read(&mut self, asked: Asked) -> bool {
        self.reading.insert(asked)
    }

    /// Takes note of a forwarded write. It is carried out in the life that it is meant for, and once: what other
    /// lives have carried out is not remembered.
    fn serve_write(&mut self, asked: Asked, meant_for: Option<u64>) -> Served<P> {
        let (from, asker, number) = asked;
        let life = self.life_for(from, asker);
        if meant_for != Some(life) {
            return Served::OtherLife(life);
        }
        self.begin_life(from, asker);
        let forgotten = self.askers.get(&from).and_then(|asker| asker.forgotten);
        match self.served.get(&asked) {
            Some(Some(answer)) => Served::Answered(answer.clone()),
            Some(None) => Served::Pending,
            // Its answer may be forgotten, or it has been on its way for as long: nobody knows.
            None if forgotten.is_some_and(|last| number <= last) => {
                let (denied, owners) = (0, 1);
                Served::Answered(Err(RequestError::OutcomeUnknown { denied, owners }))
            }
            None => {
                self.served.insert(asked, None);
                Served::New
            }
        }
    }

    /// What this node calls its own life towards a life of an asker: towards any but the present one, the next.
    fn life_for(&self, from: NodeId, asker: u64) -> u64 {
        let before = match self.askers.get(&from) {
            Some(known) if known.life == asker => known.count - 1,
            Some(known) => known.count,
            None => 0,
        };
        let step = before.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.life.wrapping_add(step)
    }

    /// Takes an asker's life for its present one. What was kept for its other lives is forgotten.
    fn begin_life(&mut self, from: NodeId, asker: u64) {
        let known = self.askers.get(&from);
        if known.is_some_and(|known| known.life == asker) {
            return;
        }
        let begun = Asker {
            life: asker,
            count: known.map_or(0, |known| known.count) + 1,
            forgotten: None,
        };
        self.askers.insert(from, begun);
        self.served.retain(|(node, ..), _| *node != from);
        self.answered.retain(|(node, ..)| *node != from);
    }

    /// Keeps the answer to a forwarded write for those who ask again.
    fn note_served(&mut self, asked: Asked, answer: &Answer<P>) {
        if self.reading.remove(&asked) {
            return;
        }
        // Whoever asked has started anew since, if it is not there.
        let Some(kept) = self.served.get_mut(&asked) else {
            return;
        };
        *kept = Some(answer.clone());
        self.answered.push_back(asked);
        while self.answered.len() > self.max_kept {
            let Some(oldest) = self.answered.pop_front() else {
                return;
            };
            self.served.remove(&oldest);
            let (from, _, number) = oldest;
            if let Some(asker) = self.askers.get_mut(&from) {
                asker.forgotten = asker.forgotten.max(Some(number));
            }
        }
    }

    /// The answer that was kept was never durable: the asker is told this one.
    pub(super) fn replace_served(&mut self, to: NodeId, number: u64, answer: &Answer<P>) {
        let kept = self.served.iter_mut();
        for (_, kept) in kept.filter(|((from, _, n), _)| (*from, *n) == (to, number)) {
            *kept = Some(answer.clone());
        }
    }
}

#[cfg(test)]
mod tests;
