//! The operations that wait at a coordinator, in one queue per key.

use bytes::Bytes;
use crdt::Timestamp;
use std::collections::{BTreeMap, VecDeque};

use super::requests::Job;
use super::turns::{Attempted, MAX_CONTENDED_KEYS, Turns, Yielding};
use crate::api::{Config, NodeId, Policy, RequestId};

/// The queues of all keys that have operations.
#[derive(Debug)]
pub(crate) struct Jobs<P: Policy> {
    queues: BTreeMap<Bytes, Queue<P>>,
    count: usize,
    pub(crate) yielding: Yielding,
    /// No operation times out and no pause ends before this time.
    pub(crate) due_ms: Option<u64>,
}

/// The operations of one key, in the order of their arrival.
#[derive(Debug)]
pub(crate) struct Queue<P: Policy> {
    jobs: VecDeque<Job<P::Write>>,
    pub(crate) round: Option<Round<P::Cell>>,
    /// No round starts before this time.
    pub(crate) paused_until_ms: u64,
    /// How often the first operation's ballot was refused.
    pub(crate) refusals: u32,
    pub(crate) turns: Turns,
    /// The highest fence that a replica has reported.
    pub(crate) fence: Timestamp,
}

/// A query in progress for the first operations of a queue.
#[derive(Debug)]
pub(crate) struct Round<C> {
    /// The number of operations that take part.
    pub(crate) size: usize,
    /// The ballot, until the round has issued its event.
    pub(crate) ballot: Option<Timestamp>,
    /// The result of each operation, once the round has issued its event.
    pub(crate) results: VecDeque<Executed<C>>,
}

/// The result of an operation in a round of atomic operations.
#[derive(Debug)]
pub(crate) enum Executed<C> {
    Cell(C),
    Reply { reply: Bytes, took_effect: bool },
}

/// An operation, and its result if it has been executed.
type Removed<P> = (
    Job<<P as Policy>::Write>,
    Option<Executed<<P as Policy>::Cell>>,
);

impl<C> Executed<C> {
    pub(crate) const fn took_effect(&self) -> bool {
        matches!(self, Self::Reply { took_effect, .. } if *took_effect)
    }
}

impl<P: Policy> Queue<P> {
    pub(crate) const fn jobs(&self) -> &VecDeque<Job<P::Write>> {
        &self.jobs
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.jobs.is_empty() && self.round.is_none()
    }

    /// Iterates over the operations of the current round.
    pub(crate) fn in_round(&mut self) -> impl Iterator<Item = &mut Job<P::Write>> {
        let size = self.round.as_ref().map_or(0, |round| round.size);
        self.jobs.iter_mut().take(size)
    }

    /// Makes the first operation atomic if it matches `predicate`.
    pub(crate) fn escalate_if(&mut self, predicate: impl Fn(&Job<P::Write>) -> bool) {
        if let Some(job) = self.jobs.front_mut().filter(|job| predicate(job)) {
            job.is_atomic = true;
        }
    }
}

impl<P: Policy> Default for Queue<P> {
    fn default() -> Self {
        Self {
            jobs: VecDeque::with_capacity(1),
            round: None,
            paused_until_ms: 0,
            refusals: 0,
            turns: Turns::default(),
            fence: Timestamp::default(),
        }
    }
}

impl<P: Policy> Default for Jobs<P> {
    fn default() -> Self {
        Self {
            queues: BTreeMap::new(),
            count: 0,
            yielding: Yielding::default(),
            due_ms: None,
        }
    }
}

impl<P: Policy> Jobs<P> {
    pub(crate) const fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn keys(&self) -> Vec<Bytes> {
        self.queues.keys().cloned().collect()
    }

    pub(crate) fn get(&self, key: &Bytes) -> Option<&Queue<P>> {
        self.queues.get(key)
    }

    pub(crate) fn round(&self, key: &Bytes) -> Option<&Round<P::Cell>> {
        self.get(key)?.round.as_ref()
    }

    pub(crate) fn job(&self, key: &Bytes, index: usize) -> Option<&Job<P::Write>> {
        self.get(key)?.jobs.get(index)
    }

    pub(crate) fn get_mut(&mut self, key: &Bytes) -> Option<&mut Queue<P>> {
        self.queues.get_mut(key)
    }

    pub(crate) fn push_back(&mut self, key: &Bytes, job: Job<P::Write>) {
        self.queue_for(key, &job).jobs.push_back(job);
    }

    /// Puts an operation before all that wait, and behind those of the current round.
    pub(crate) fn push_front(&mut self, key: &Bytes, job: Job<P::Write>) {
        let queue = self.queue_for(key, &job);
        let position = queue.round.as_ref().map_or(0, |round| round.size);
        queue.jobs.insert(position, job);
    }

    /// Removes the operation at `index`, with its result if the current round has one.
    pub(crate) fn remove(&mut self, key: &Bytes, index: usize) -> Option<Removed<P>> {
        let queue = self.queues.get_mut(key)?;
        let job = queue.jobs.remove(index)?;
        self.count -= 1;
        let mut result = None;
        if let Some(round) = &mut queue.round
            && index < round.size
        {
            round.size -= 1;
            result = round.results.remove(index);
        }
        Some((job, result))
    }

    /// Records that this replica has refused a node's ballot or write.
    pub(crate) fn note_refusal(
        &mut self,
        key: &Bytes,
        attempt: (NodeId, Attempted),
        config: &Config,
        now_ms: u64,
    ) {
        // A client that pauses between its operations has no queue most of the time.
        if self.queues.len() >= MAX_CONTENDED_KEYS && !self.queues.contains_key(key) {
            return;
        }
        let turns = &mut self.queues.entry(key.clone()).or_default().turns;
        turns.note_refusal(attempt, config, now_ms);
        self.remove_if_idle(key, now_ms);
    }

    /// Removes the queue of `key` if it is idle and has no place in a cycle of turns.
    pub(crate) fn remove_if_idle(&mut self, key: &Bytes, now_ms: u64) {
        let idle = self.get(key).filter(|queue| queue.is_idle());
        match idle.map(|queue| queue.turns.kept_until_ms()) {
            Some(until_ms) if until_ms > now_ms => self.wake_at(until_ms),
            Some(_) => {
                self.queues.remove(key);
            }
            None => {}
        }
    }

    /// Lowers the time at which the queues are next examined to `ms`.
    pub(crate) fn wake_at(&mut self, ms: u64) {
        self.due_ms = Some(self.due_ms.map_or(ms, |due_ms| due_ms.min(ms)));
    }

    /// Removes all operations, and returns their requests.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = RequestId> + use<P> {
        self.count = 0;
        self.due_ms = None;
        let queues = std::mem::take(&mut self.queues).into_values();
        queues.flat_map(|queue| queue.jobs).map(|job| job.request)
    }

    fn queue_for(&mut self, key: &Bytes, job: &Job<P::Write>) -> &mut Queue<P> {
        self.count += 1;
        self.wake_at(job.timer.deadline_ms);
        self.queues.entry(key.clone()).or_default()
    }
}
