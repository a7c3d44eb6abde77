//! The writes that a node coordinates, and who holds their events.

use bytes::Bytes;
use crdt::{Dot, OwnerView, ReplicaId, Timestamp};
use smallvec::SmallVec;
use std::collections::{BTreeMap, VecDeque};

use super::due::Due;
use super::writes::Start;
use crate::{Level, Met, NodeId, OperationId, RequestId};

/// The writes that this node coordinates and that have not been answered.
///
/// A write is answered when one event of its key, its own or a later one of this node, is held by as many
/// owners as its level asks for. A later event was minted knowing the earlier one, so pipelined writes of
/// one key keep their order. Acknowledgements of different events are never added up: an owner that
/// holds the later event says nothing about what the earlier one would have lost to there.
///
/// An owner where the event has lost is an answer, too, if what has won there was not complete when the request
/// came. That is so of an event that has its place ([`Attempt::placed_behind`]), and of any where losing is an answer like any other.
/// Otherwise the write is minted again, and answered by its new event only. What was answered never is: of the
/// writes that wait, the latest.
#[derive(Debug)]
pub(super) struct PendingWrites<W> {
    /// Boxed: most of the time there is one entry or none, and a node of the tree has room for eleven.
    pub(super) by_key: BTreeMap<Bytes, Box<KeyWrites<W>>>,
    /// The key of each event that may answer requests.
    keys: BTreeMap<Dot, Bytes>,
    count: usize,
    /// No request is due before this time; it may be earlier than the first one is.
    pub(super) due_ms: Option<u64>,
}

/// The writes of one key.
#[derive(Debug)]
pub(super) struct KeyWrites<W> {
    /// In the order in which they came, which is most often that in which they are answered: there may be thousands.
    /// Never empty: a key without requests is forgotten.
    pub(super) requests: VecDeque<Pending<W>>,
    attempts: SmallVec<[Attempt; 1]>,
}

/// A write that waits for an event to be held by enough owners.
#[derive(Debug)]
pub(super) struct Pending<W> {
    pub(super) id: RequestId,
    /// The event that was minted for it, or that has won over it.
    pub(super) dot: Dot,
    pub(super) timestamp: Timestamp,
    pub(super) needed: usize,
    pub(super) took_effect: bool,
    /// What to mint again if the event loses; `None` where losing is an answer like any other.
    pub(super) again: Option<Start<W>>,
    /// Whether to have lost anywhere is to have taken no effect.
    pub(super) is_doubtful: bool,
    pub(super) operation: Option<OperationId>,
    pub(super) met: Met,
    pub(super) due: Due,
}

/// An event that may answer requests, and what owners that have joined it say of it.
#[derive(Debug, Clone)]
pub(super) struct Attempt {
    pub(super) dot: Dot,
    /// The event comes after all that was complete when this node minted its event of this number, if that is known:
    /// because it has asked before it minted this one, or because enough owners hold it. What wins over it was
    /// not complete when those requests came that wait for no later event.
    pub(super) placed_behind: Option<u64>,
    pub(super) owners: SmallVec<[(ReplicaId, Stand); 4]>,
    /// Nodes that keep the write as a hint. They count only at [`Level::Sloppy`].
    pub(super) stand_ins: Vec<NodeId>,
}

/// What has become of an event at an owner that has joined it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stand {
    /// It is what the owner holds.
    Held,
    /// A later event of its writer has taken its place.
    Replaced,
    /// Something else has won over it.
    Lost,
}

/// Requests that an event has answered, each with the owners that count for it.
pub(super) struct Answered<W> {
    pub(super) key: Bytes,
    pub(super) requests: SmallVec<[(Pending<W>, usize); 1]>,
    /// Whether something else has won over the event anywhere.
    pub(super) has_lost: bool,
}

/// Whether `event` answers a request that waits for `waited`: it is the same, or a later one of its
/// writer, which was minted knowing it.
const fn answers(event: Dot, waited: Dot) -> bool {
    event.replica.0 == waited.replica.0 && event.counter >= waited.counter
}

impl Attempt {
    fn holders(&self) -> usize {
        let held = self.owners.iter().filter(|(_, s)| *s == Stand::Held);
        held.count()
    }

    /// How many owners count for a request that the event answers.
    fn counted<W>(&self, request: &Pending<W>) -> usize {
        match self.may_lose(request) {
            true if request.met.level == Level::Sloppy => self.owners.len() + self.stand_ins.len(),
            true => self.owners.len(),
            false => self.holders(),
        }
    }

    /// Whether an owner where the event has lost counts for a request.
    fn may_lose<W>(&self, request: &Pending<W>) -> bool {
        let is_placed = |behind| request.dot.counter <= behind;
        request.again.is_none() || self.placed_behind.is_some_and(is_placed)
    }
}

impl<W> KeyWrites<W> {
    /// Whether no later event of its writer answers for this one. Where timestamps come from the callers, requests may
    /// wait for events of several writers.
    fn is_newest(&self, dot: Dot) -> bool {
        let mut others = self.attempts.iter().filter(|other| other.dot != dot);
        !others.any(|other| answers(other.dot, dot))
    }

    /// The newest event of each writer, with those that have said what became of it.
    pub(super) fn newest_of_each_writer(&self) -> SmallVec<[(Dot, SmallVec<[ReplicaId; 4]>); 1]> {
        let newest = self.attempts.iter().filter(|a| self.is_newest(a.dot));
        let asked = |a: &Attempt| a.owners.iter().map(|(id, _)| *id).collect();
        newest.map(|a| (a.dot, asked(a))).collect()
    }
}

impl<W> Default for KeyWrites<W> {
    fn default() -> Self {
        Self {
            requests: VecDeque::with_capacity(1),
            attempts: SmallVec::new(),
        }
    }
}

impl<W> Default for PendingWrites<W> {
    fn default() -> Self {
        Self {
            by_key: BTreeMap::new(),
            keys: BTreeMap::new(),
            count: 0,
            due_ms: None,
        }
    }
}

impl<W> PendingWrites<W> {
    pub(super) const fn len(&self) -> usize {
        self.count
    }

    /// No request is due before this.
    pub(super) const fn next_due(&self) -> Option<u64> {
        self.due_ms
    }

    /// Takes all requests off the list.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = RequestId> + use<W> {
        let all = std::mem::take(self).by_key.into_values();
        all.flat_map(|writes| writes.requests).map(|r| r.id)
    }

    /// Drops acknowledgements of incarnations that have lost their data since; returns how many.
    pub(super) fn drop_dead(&mut self, view: &OwnerView) -> u64 {
        let mut dropped = 0;
        for attempt in self.by_key.values_mut().flat_map(|w| &mut w.attempts) {
            let is_alive =
                |(id, _): &mut (ReplicaId, _)| !view.is_fenced(crate::node_of(*id).0, *id);
            let before = attempt.owners.len();
            attempt.owners.retain(is_alive);
            dropped += (before - attempt.owners.len()) as u64;
        }
        dropped
    }

    /// Notes a new event of a key, if requests on that key are pending.
    pub(super) fn note_attempt(&mut self, key: &Bytes, attempt: &Attempt) {
        if let Some(writes) = self.by_key.get_mut(key) {
            self.keys.insert(attempt.dot, key.clone());
            writes.attempts.push(attempt.clone());
        }
    }

    /// Waits with a request for an event to be held.
    pub(super) fn insert(&mut self, key: &Bytes, request: Pending<W>, attempt: Attempt) {
        let due_ms = request.due.next();
        self.due_ms = Some(self.due_ms.map_or(due_ms, |held| held.min(due_ms)));
        self.count += 1;
        self.keys.insert(attempt.dot, key.clone());
        let writes = self.by_key.entry(key.clone()).or_default();
        writes.requests.push_back(request);
        if !writes.attempts.iter().any(|a| a.dot == attempt.dot) {
            writes.attempts.push(attempt);
        }
    }

    /// A value was minted again: from now on only the new event, or a later one, answers its requests.
    /// If the event that lost could still answer them, a write that starts after the answer could lose
    /// to the new event, which is not at a quorum yet.
    pub(super) fn move_requests(
        &mut self,
        key: &Bytes,
        lost: Dot,
        again: Dot,
        timestamp: Timestamp,
    ) {
        let requests = self.by_key.get_mut(key).map(|w| &mut w.requests);
        for request in requests.into_iter().flatten().filter(|r| r.dot == lost) {
            (request.dot, request.timestamp) = (again, timestamp);
        }
        self.forget_idle(key);
    }

    /// The write that is to be minted again, since its event has lost or one that would have answered for it: the latest
    /// that waits for the event and has to win. Nothing while a later event may answer.
    pub(super) fn to_mint_again(&self, dot: Dot) -> Option<(Dot, &Start<W>)> {
        let writes = self.by_key.get(self.keys.get(&dot)?)?;
        let attempt = writes.attempts.iter().find(|a| a.dot == dot)?;
        let waiting = writes.requests.iter().filter(|r| answers(dot, r.dot));
        let latest = waiting
            .filter(|r| writes.is_newest(dot) && !attempt.may_lose(r))
            .max_by_key(|r| r.dot.counter)?;
        Some((latest.dot, latest.again.as_ref()?))
    }

    /// Takes note of what has become of an event at an owner, and takes off the list what that answers. `placing` owners
    /// that hold it meet all that were needed for anything complete.
    pub(super) fn note(
        &mut self,
        (from, stand): (ReplicaId, Stand),
        dot: Dot,
        placing: usize,
    ) -> Option<Answered<W>> {
        let key = self.keys.get(&dot)?.clone();
        let writes = self.by_key.get_mut(&key)?;
        let attempt = writes.attempts.iter_mut().find(|a| a.dot == dot)?;
        if !attempt.owners.iter().any(|(id, _)| *id == from) {
            attempt.owners.push((from, stand));
        }
        if attempt.holders() >= placing {
            attempt.placed_behind = Some(dot.counter);
        }
        self.take_answered(key, dot)
    }

    /// Records that a stand-in keeps the write `dot`, and removes the requests that this completes.
    pub(super) fn note_kept(&mut self, from: NodeId, dot: Dot) -> Option<Answered<W>> {
        let key = self.keys.get(&dot)?.clone();
        let writes = self.by_key.get_mut(&key)?;
        let attempt = writes.attempts.iter_mut().find(|a| a.dot == dot)?;
        if !attempt.stand_ins.contains(&from) {
            attempt.stand_ins.push(from);
        }
        self.take_answered(key, dot)
    }

    fn take_answered(&mut self, key: Bytes, dot: Dot) -> Option<Answered<W>> {
        let writes = self.by_key.get_mut(&key)?;
        let attempt = writes.attempts.iter().find(|a| a.dot == dot)?;
        let has_lost = attempt.owners.iter().any(|(_, s)| *s == Stand::Lost);
        let (waiting, mut answered) = (&mut writes.requests, Vec::new());
        let is_answered = |r: &Pending<W>| answers(dot, r.dot) && r.needed <= attempt.counted(r);
        while waiting.front().is_some_and(is_answered) {
            answered.extend(waiting.pop_front());
        }
        if waiting.iter().any(is_answered) {
            let (others, rest): (Vec<_>, Vec<_>) =
                std::mem::take(waiting).into_iter().partition(is_answered);
            *waiting = rest.into();
            answered.extend(others);
        }
        let requests: SmallVec<[_; 1]> = answered
            .into_iter()
            .map(|request| {
                let counted = attempt.counted(&request);
                (request, counted)
            })
            .collect();
        self.count -= requests.len();
        self.forget_idle(&key);
        Some(Answered {
            key,
            requests,
            has_lost,
        })
    }

    /// The request that the event was made for.
    pub(super) fn request_of(&self, dot: Dot) -> Option<RequestId> {
        let requests = &self.by_key.get(self.keys.get(&dot)?)?.requests;
        let made_for = requests.iter().find(|request| request.dot == dot);
        made_for.map(|request| request.id)
    }

    /// Whether a write with a name waits for an event after `dot`, up to `held` of the same writer.
    pub(super) fn is_named_after(&self, dot: Dot, held: Dot) -> bool {
        let named = self.operations_answered_by(held);
        named.iter().any(|(_, event)| !answers(dot, *event))
    }

    /// The named writes that wait for the event, or for an earlier one that it would answer too.
    pub(super) fn operations_answered_by(&self, dot: Dot) -> Vec<(OperationId, Dot)> {
        let writes = self.keys.get(&dot).and_then(|key| self.by_key.get(key));
        let requests = writes.into_iter().flat_map(|w| &w.requests);
        let answered = requests.filter(|r| answers(dot, r.dot));
        answered
            .filter_map(|r| Some((r.operation?, r.dot)))
            .collect()
    }

    /// Takes the requests of a key off the list that are to be given up; returns each with the most
    /// owners that hold one event that would have answered it.
    pub(super) fn remove(
        &mut self,
        key: &Bytes,
        is_given_up: impl Fn(&Pending<W>) -> bool,
    ) -> Vec<(Pending<W>, usize)> {
        let Some(writes) = self.by_key.get_mut(key) else {
            return Vec::new();
        };
        let attempts = &writes.attempts;
        let counted = |request: Pending<W>| {
            let answering = attempts.iter().filter(|a| answers(a.dot, request.dot));
            let most = answering.map(|a| a.counted(&request)).max();
            (request, most.unwrap_or(0))
        };
        let all = std::mem::take(&mut writes.requests).into_iter();
        let (given_up, waiting): (Vec<_>, Vec<_>) = all.partition(is_given_up);
        writes.requests = waiting.into();
        let given_up: Vec<_> = given_up.into_iter().map(counted).collect();
        self.count -= given_up.len();
        self.forget_idle(key);
        given_up
    }

    /// Forgets the events of a key that answer no request any more.
    fn forget_idle(&mut self, key: &Bytes) {
        let Some(writes) = self.by_key.get_mut(key) else {
            return;
        };
        let (requests, keys) = (&writes.requests, &mut self.keys);
        writes.attempts.retain(|attempt| {
            let is_waited_for = requests.iter().any(|r| answers(attempt.dot, r.dot));
            if !is_waited_for {
                keys.remove(&attempt.dot);
            }
            is_waited_for
        });
        if writes.requests.is_empty() {
            self.by_key.remove(key);
        }
    }
}
