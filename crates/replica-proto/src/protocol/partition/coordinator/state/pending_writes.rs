//! The writes in flight at a coordinator, and the replicas that hold their events.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::{ReplicaId, Timestamp};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::{BTreeSet, VecDeque};

use super::attempt::{Attempt, EventStatus, Issued, Objection};
use super::requests::{NewWrite, PendingWrite};
use crate::api::{Level, NodeId, OperationId, RequestId};
use crate::protocol::Now;
use crate::protocol::partition::membership::Membership;

/// The writes that this node coordinates and has not completed.
///
/// A write completes when enough replicas hold one event of its key: its own event, or a later one
/// of this node. A later event was issued with knowledge of the earlier one, so pipelined writes to
/// one key keep their order. The replicas that hold different events are never added up. One
/// that holds the later event does not reveal what the earlier one would have lost to there.
///
/// A replica at which the event has lost also counts, if the winner was not complete when the
/// request arrived (see [`Attempt::ordered_after`]), or if the write does not have to win.
/// Otherwise the coordinator reissues the write, and only the new event can complete it. Only the
/// latest pending write is reissued, and never a completed one.
#[derive(Debug)]
pub(crate) struct PendingWrites<W, C> {
    /// Methods sort what they collect from this map, so that no output depends on the hash.
    by_key: HashMap<Bytes, Box<KeyWrites<W, C>>, FixedState>,
    /// The key of each event that may complete requests.
    keys: HashMap<Dot, Bytes, FixedState>,
    count: usize,
    /// No timer of a write fires before this time. It may be earlier than the first timer.
    pub(crate) due_ms: Option<u64>,
}

/// The pending writes of one key.
#[derive(Debug)]
struct KeyWrites<W, C> {
    /// In the order of arrival, which is usually the order of completion. There may be thousands.
    /// Never empty: a key without requests is removed.
    requests: VecDeque<PendingWrite<W>>,
    attempts: SmallVec<[Attempt<C>; 1]>,
    survey: Option<Survey>,
}

/// The replies to an event that has lost, which serve as a query phase for later events.
///
/// Every write that was complete when this node issued the event is on one of the replicas that have
/// replied. A later event above all their times therefore wins over those writes.
#[derive(Debug, Clone, Copy)]
struct Survey {
    /// The counter of the event.
    counter: u64,
    /// The highest time in the replies.
    time: Timestamp,
}

/// The requests that an event has completed.
pub(crate) struct Completed<W> {
    pub(crate) key: Bytes,
    pub(crate) requests: VecDeque<PendingWrite<W>>,
    /// The number of nodes that count for each request.
    pub(crate) counts: SmallVec<[usize; 1]>,
    /// The event, and whether another write has won over it at any replica.
    pub(crate) dot: Dot,
    pub(crate) has_lost: bool,
    /// Whether a replica has objected to any event of the key.
    pub(crate) is_contested: bool,
}

/// Returns whether `event` can complete a request that waits for `awaited`. It must be the same
/// event or a later one of the same writer.
const fn completes(event: Dot, awaited: Dot) -> bool {
    event.replica.0 == awaited.replica.0 && event.counter >= awaited.counter
}

impl<W> PendingWrite<W> {
    /// Returns whether the write is reissued if it loses. A linearizable write is already ordered.
    fn has_to_win(&self) -> bool {
        self.reissue.is_some() && self.met.level != Level::Linearizable
    }

    /// Returns how many nodes count for this request under an event that can complete it.
    fn counted<C>(&self, attempt: &Attempt<C>) -> usize {
        if !self.may_lose(attempt) {
            attempt.with_status(EventStatus::Held)
        } else if self.met.level == Level::Sloppy {
            attempt.reply_count() + attempt.stand_ins.len()
        } else {
            attempt.reply_count()
        }
    }

    /// Returns whether a replica at which an event has lost counts for this request.
    fn may_lose<C>(&self, attempt: &Attempt<C>) -> bool {
        let is_ordered = |counter| self.first_counter.is_some_and(|first| first <= counter);
        !self.has_to_win()
            || (attempt.skipped_count() == 0 && attempt.ordered_after.is_some_and(is_ordered))
    }
}

impl<W, C> KeyWrites<W, C> {
    fn attempt(&self, dot: Dot) -> Option<&Attempt<C>> {
        self.attempts.iter().find(|attempt| attempt.dot == dot)
    }

    fn is_contested(&self) -> bool {
        self.attempts.iter().any(|it| it.lost_to.is_some())
    }

    /// Returns whether no later event of the same writer is pending.
    ///
    /// If clients supply the timestamps, requests may wait for events of several writers.
    fn is_newest(&self, dot: Dot) -> bool {
        let mut others = self.attempts.iter().filter(|other| other.dot != dot);
        !others.any(|other| completes(other.dot, dot))
    }
}

impl<W, C> Default for KeyWrites<W, C> {
    fn default() -> Self {
        Self {
            requests: VecDeque::with_capacity(1),
            attempts: SmallVec::new(),
            survey: None,
        }
    }
}

impl<W, C: Clone> PendingWrites<W, C> {
    /// Creates an empty table. Clients choose the keys, so they must not know `hash_seed`.
    pub(crate) fn new(hash_seed: u64) -> Self {
        Self {
            by_key: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            keys: HashMap::default(),
            count: 0,
            due_ms: None,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.count
    }

    /// Returns the keys that have pending writes, in ascending order.
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        let mut keys: Vec<_> = self.by_key.keys().cloned().collect();
        keys.sort_unstable();
        keys
    }

    /// Returns the pending writes of `key`, in the order of their arrival.
    pub(crate) fn requests(&self, key: &Bytes) -> impl Iterator<Item = &PendingWrite<W>> {
        self.by_key.get(key).into_iter().flat_map(|w| &w.requests)
    }

    /// Returns the newest pending event of each writer of `key`.
    pub(crate) fn newest_attempts(&self, key: &Bytes) -> impl Iterator<Item = &Attempt<C>> {
        let writes = self.by_key.get(key).into_iter();
        writes.flat_map(|w| w.attempts.iter().filter(|a| w.is_newest(a.dot)))
    }

    pub(crate) fn newest_of(&self, key: &Bytes, writer: ReplicaId) -> Option<&Attempt<C>> {
        let attempts = self.by_key.get(key)?.attempts.iter();
        attempts
            .filter(|a| a.dot.replica == writer)
            .max_by_key(|a| a.dot)
    }

    /// Returns the events on which a contested key depends: the last one, and those of the writes
    /// that would be reissued or repeated.
    pub(crate) fn decisive_attempts(&self, key: &Bytes) -> impl Iterator<Item = &Attempt<C>> {
        let writes = self.by_key.get(key).filter(|writes| writes.is_contested());
        writes.into_iter().flat_map(|writes| {
            let requests = || writes.requests.iter();
            let reissued = requests()
                .filter(|r| r.reissue.is_some())
                .max_by_key(|r| r.dot);
            let repeated = requests().filter(|r| r.fallback.is_some()).chain(reissued);
            let mut dots: BTreeSet<Dot> = repeated.map(|request| request.dot).collect();
            dots.extend(writes.attempts.last().map(|attempt| attempt.dot));
            writes
                .attempts
                .iter()
                .filter(move |a| dots.contains(&a.dot))
        })
    }

    /// Returns the request that the event `dot` was issued for.
    pub(crate) fn request_of(&self, dot: Dot) -> Option<RequestId> {
        let mut requests = self.of_event(dot)?.requests.iter();
        requests.find(|r| r.dot == dot).map(|r| r.id)
    }

    /// Returns the idempotency keys of the writes that `dot` can complete, with their events.
    pub(crate) fn operations_completed_by(&self, dot: Dot) -> Vec<(OperationId, Dot)> {
        let requests = self.of_event(dot).into_iter().flat_map(|w| &w.requests);
        requests
            .filter(|r| completes(dot, r.dot))
            .filter_map(|r| Some((r.operation?, r.dot)))
            .collect()
    }

    /// Returns whether a write with an idempotency key waits for an event after `dot`, up to
    /// `held`.
    pub(crate) fn has_operation_between(&self, dot: Dot, held: Dot) -> bool {
        let operations = self.operations_completed_by(held);
        operations.iter().any(|(_, event)| !completes(dot, *event))
    }

    /// Returns the write to reissue now that the newest event `dot` has lost, with the event that
    /// it waits for and the time to exceed. That is the latest write that `dot` would have completed
    /// and that has to win.
    ///
    /// The write first waits for a [`Survey`], so that its new event is ordered. A read may have
    /// returned a linearizable write, unless `intersecting` replicas have excluded it.
    pub(crate) fn to_reissue(
        &self,
        dot: Dot,
        intersecting: usize,
    ) -> Option<(&Attempt<C>, &NewWrite<W>, Timestamp)> {
        let writes = self.of_event(dot)?;
        let attempt = writes.attempt(dot)?;
        let waiting = writes.requests.iter().filter(|r| completes(dot, r.dot));
        let is_excluded = attempt.with_objection(Objection::Excluded) >= intersecting;
        let latest = waiting
            .filter(|r| !r.may_lose(attempt) || is_excluded && r.dot == dot && r.reissue.is_some())
            .max_by_key(|r| r.dot.counter)?;
        let mut above = attempt.lost_to?;
        if let Some(first) = latest.first_counter {
            let survey = writes.survey.filter(|it| it.counter >= first)?;
            above = above.max(survey.time);
        }
        Some((writes.attempt(latest.dot)?, latest.reissue.as_ref()?, above))
    }

    /// Keeps the replies to this node's event `dot` as the key's [`Survey`], if the event has lost
    /// and `intersecting` replicas have replied.
    ///
    /// Writes that need fewer replicas are compared with only that many, whether they lose or not.
    pub(crate) fn update_survey(&mut self, dot: Dot, intersecting: usize) {
        let key = self.keys.get(&dot);
        let Some(writes) = key.and_then(|key| self.by_key.get_mut(key)) else {
            return;
        };
        let Some(attempt) = writes.attempt(dot) else {
            return;
        };
        let heard = attempt.heard_count();
        if let Some(time) = attempt.lost_to
            && writes.survey.is_none_or(|it| it.counter < dot.counter)
            && (heard >= intersecting || writes.requests.iter().all(|r| heard >= r.needed))
        {
            let counter = dot.counter;
            writes.survey = Some(Survey { counter, time });
        }
    }

    /// Adds a request that waits for the event of `attempt`.
    pub(crate) fn insert(&mut self, key: &Bytes, request: PendingWrite<W>, attempt: Attempt<C>) {
        debug_assert!(
            request.needed > 1,
            "a write that needs no peer does not wait"
        );
        debug_assert_eq!(
            request.dot, attempt.dot,
            "a request first waits for its own event"
        );
        request.timer.schedule(&mut self.due_ms);
        self.count += 1;
        self.keys.insert(attempt.dot, key.clone());
        let writes = self.by_key.entry(key.clone()).or_default();
        writes.requests.push_back(request);
        if !writes.attempts.iter().any(|a| a.dot == attempt.dot) {
            writes.attempts.push(attempt);
        }
    }

    /// Records a new event of `key`, if the key has pending requests. An event above the key's
    /// [`Survey`] becomes ordered for the requests that preceded the survey.
    pub(crate) fn note_attempt(&mut self, key: &Bytes, attempt: &mut Attempt<C>) {
        if let Some(writes) = self.by_key.get_mut(key) {
            let exceeded = writes.survey.filter(|it| it.time < attempt.time);
            attempt.ordered_after = attempt.ordered_after.max(exceeded.map(|it| it.counter));
            self.keys.insert(attempt.dot, key.clone());
            writes.attempts.push(attempt.clone());
        }
    }

    /// Makes the requests of the event `lost` wait for the `reissued` event instead.
    ///
    /// The lost event must not complete them. Otherwise a write that starts after the reply could
    /// lose to the reissued event, which is not at a quorum yet.
    pub(crate) fn move_requests(&mut self, key: &Bytes, lost: Dot, reissued: &Issued<C>) {
        let requests = self.by_key.get_mut(key).map(|w| &mut w.requests);
        for request in requests.into_iter().flatten().filter(|r| r.dot == lost) {
            request.dot = reissued.attempt.dot;
            request.first_counter = request.first_counter.or(reissued.new_counter());
            request.timestamp = reissued.timestamp;
        }
        self.forget_idle(key);
    }

    /// Records the status of `dot` at a replica, and removes the requests that this completes.
    ///
    /// The event is ordered once `intersecting` replicas hold it. Any so many include a member of
    /// the quorum of every completed write.
    pub(crate) fn note_status(
        &mut self,
        (from, status): (ReplicaId, EventStatus),
        dot: Dot,
        intersecting: usize,
    ) -> Option<Completed<W>> {
        let (key, attempt) = self.attempt_mut(dot)?;
        attempt.note_status(from, status);
        if attempt.with_status(EventStatus::Held) >= intersecting {
            attempt.ordered_after = Some(dot.counter);
            attempt.is_effective = true;
        }
        self.take_completed(key, dot)
    }

    /// Returns the attempt of the event `dot`, and its key.
    pub(crate) fn attempt_mut(&mut self, dot: Dot) -> Option<(Bytes, &mut Attempt<C>)> {
        let key = self.keys.get(&dot)?;
        let mut attempts = self.by_key.get_mut(key)?.attempts.iter_mut();
        Some((key.clone(), attempts.find(|a| a.dot == dot)?))
    }

    /// Removes the requests that ballots keep the newest event `dot` from completing and that are
    /// not reissued. Those with a fallback stay until `may_repeat` holds for all their events.
    pub(crate) fn take_skipped(
        &mut self,
        dot: Dot,
        reachable: usize,
        may_repeat: impl Fn(&Attempt<C>) -> bool,
    ) -> Vec<PendingWrite<W>> {
        let (Some(key), Some(writes)) = (self.keys.get(&dot).cloned(), self.of_event(dot)) else {
            return Vec::new();
        };
        let skipped = writes.attempt(dot).map_or(0, Attempt::skipped_count);
        if skipped == 0 {
            return Vec::new();
        }
        let mut repeatable = writes.requests.iter().filter(|r| r.fallback.is_some());
        let repeats = repeatable.all(|r| writes.attempt(r.dot).is_some_and(&may_repeat));
        let stopped = self.remove(&key, |r| {
            let is_stopped = match r.fallback {
                Some(_) => repeats,
                None => r.needed + skipped > reachable,
            };
            completes(dot, r.dot) && !r.has_to_win() && is_stopped
        });
        stopped.into_iter().map(|(request, _)| request).collect()
    }

    /// Records that a stand-in keeps the write `dot`, and removes the requests that this completes.
    pub(crate) fn note_kept(&mut self, from: NodeId, dot: Dot) -> Option<Completed<W>> {
        let (key, attempt) = self.attempt_mut(dot)?;
        if !attempt.stand_ins.contains(&from) {
            attempt.stand_ins.push(from);
        }
        self.take_completed(key, dot)
    }

    /// Advances all timers. Returns the keys with an expired request, and the keys to retransmit.
    pub(crate) fn run_timers(&mut self, now: Now) -> (Vec<Bytes>, Vec<Bytes>) {
        let mut expired = Vec::new();
        let mut resend = Vec::new();
        self.due_ms = None;
        for (key, writes) in &mut self.by_key {
            let mut has_expired = false;
            let mut resends = false;
            for PendingWrite { timer, .. } in &mut writes.requests {
                if timer.has_expired(now) {
                    has_expired = true;
                } else {
                    resends |= timer.resending.take_due(now.elapsed_ms);
                    timer.schedule(&mut self.due_ms);
                }
            }
            if has_expired {
                expired.push(key.clone());
            }
            if resends {
                resend.push(key.clone());
            }
        }
        expired.sort_unstable();
        resend.sort_unstable();
        (expired, resend)
    }

    /// Removes the requests of `key` that match `predicate`.
    ///
    /// Returns each with the highest number of nodes that count for it under any one event.
    pub(crate) fn remove(
        &mut self,
        key: &Bytes,
        predicate: impl Fn(&PendingWrite<W>) -> bool,
    ) -> Vec<(PendingWrite<W>, usize)> {
        let Some(writes) = self.by_key.get_mut(key) else {
            return Vec::new();
        };
        let attempts = &writes.attempts;
        let with_count = |request: PendingWrite<W>| {
            let completing = attempts.iter().filter(|a| completes(a.dot, request.dot));
            let most = completing.map(|a| request.counted(a)).max();
            (request, most.unwrap_or(0))
        };
        let all = std::mem::take(&mut writes.requests).into_iter();
        let (removed, waiting): (Vec<_>, Vec<_>) = all.partition(predicate);
        writes.requests = waiting.into();
        let removed: Vec<_> = removed.into_iter().map(with_count).collect();
        self.count -= removed.len();
        self.forget_idle(key);
        removed
    }

    /// Removes all requests, and returns their IDs.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = RequestId> + use<W, C> {
        let mut all: Vec<_> = self.by_key.drain().collect();
        all.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        self.keys = HashMap::default();
        self.count = 0;
        self.due_ms = None;
        let requests = all.into_iter().flat_map(|(_, writes)| writes.requests);
        requests.map(|request| request.id)
    }

    /// Discards the replies of fenced incarnations, which have lost their data since,
    /// and returns their number.
    pub(crate) fn forget_fenced(&mut self, members: &Membership) -> u64 {
        let mut dropped = 0;
        for attempt in self.by_key.values_mut().flat_map(|w| &mut w.attempts) {
            dropped += attempt.forget(|id| members.is_fenced(id)) as u64;
        }
        dropped
    }

    /// Discards all replies of replicas, and sets how many each request needs from now on.
    pub(crate) fn forget_replies(&mut self, needed: impl Fn(Level) -> usize) {
        for writes in self.by_key.values_mut() {
            for request in &mut writes.requests {
                request.needed = needed(request.met.level);
            }
            for attempt in &mut writes.attempts {
                attempt.forget(|_| true);
            }
        }
    }

    fn of_event(&self, dot: Dot) -> Option<&KeyWrites<W, C>> {
        self.by_key.get(self.keys.get(&dot)?).map(Box::as_ref)
    }

    /// Removes the requests that the replies to `dot` complete.
    pub(crate) fn take_completed(&mut self, key: Bytes, dot: Dot) -> Option<Completed<W>> {
        let writes = self.by_key.get_mut(&key)?;
        let attempt = writes.attempts.iter().find(|a| a.dot == dot)?;
        let has_lost = attempt.with_status(EventStatus::Lost) > 0
            || attempt.with_status(EventStatus::Replaced) > 0;
        let is_contested = writes.is_contested();
        let waiting = &mut writes.requests;
        let is_complete =
            |r: &PendingWrite<W>| completes(dot, r.dot) && r.needed <= r.counted(attempt);
        let mut requests = match waiting.iter().position(|it| !is_complete(it)) {
            None => std::mem::take(waiting),
            Some(count) => waiting.drain(..count).collect(),
        };
        if waiting.iter().any(is_complete) {
            let (others, rest): (Vec<_>, Vec<_>) =
                std::mem::take(waiting).into_iter().partition(is_complete);
            *waiting = rest.into();
            requests.extend(others);
        }
        let counts = requests.iter().map(|it| it.counted(attempt)).collect();
        self.count -= requests.len();
        if waiting.is_empty() {
            for attempt in &writes.attempts {
                self.keys.remove(&attempt.dot);
            }
            self.by_key.remove(&key);
        } else {
            self.forget_idle(&key);
        }
        Some(Completed {
            key,
            requests,
            counts,
            dot,
            has_lost,
            is_contested,
        })
    }

    /// Forgets the events of `key` that can no longer complete any request.
    fn forget_idle(&mut self, key: &Bytes) {
        let Some(writes) = self.by_key.get_mut(key) else {
            return;
        };
        let requests = &writes.requests;
        let keys = &mut self.keys;
        writes.attempts.retain(|attempt| {
            let is_awaited = requests.iter().any(|r| completes(attempt.dot, r.dot));
            if !is_awaited {
                keys.remove(&attempt.dot);
            }
            is_awaited
        });
        if writes.requests.is_empty() {
            self.by_key.remove(key);
        }
    }
}
