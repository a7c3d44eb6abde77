//! Coordinating writes, and acknowledging those of others.

use bytes::Bytes;
use crdt::{CausalContext, Cell as _, Dot, DotStore as _, ReplicaId, Timestamp};
use smallvec::SmallVec;
use std::sync::Arc;

use super::Partition;
use super::due::Due;
use super::limits::{check_growth, clock_error};
use super::pending_writes::{Answered, Attempt, Pending, Stand};
use crate::protocol::message::{Message, StoreListing};
use crate::{
    ClockKind, Floor, Level, Met, NodeId, Operation, OperationId, Outcome, Policy, RequestError,
    RequestId, Verdict,
};

/// An event that was made, or the one that has won over what was to be written.
struct Minted<P: Policy> {
    attempt: Attempt,
    timestamp: Timestamp,
    listing: Arc<StoreListing<P::Cell>>,
    /// The latest time that the key now holds, its own or a later one.
    held: Timestamp,
    took_effect: bool,
    /// Whether the attempt is an event of its own, new to all.
    is_new: bool,
}

/// An event that was minted before, as a request waits for it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Waiting {
    pub(super) dot: Dot,
    /// The latest time that the key holds here.
    pub(super) timestamp: Timestamp,
    pub(super) needed: usize,
    /// What has become of it here.
    pub(super) stand: Stand,
    /// Whether it has its place among all writes, also where it has lost.
    pub(super) is_placed: bool,
}

/// A write that is being started.
#[derive(Debug, Clone)]
pub(super) struct Start<W> {
    pub(super) request: RequestId,
    /// Its name, as owners keep it.
    pub(super) operation: Option<Operation>,
    /// Whether every owner has said that the operation was not carried out.
    pub(super) is_cleared: bool,
    pub(super) key: Bytes,
    pub(super) write: W,
    pub(super) context: Option<CausalContext>,
    pub(super) level: Level,
    /// What is met once the level is.
    pub(super) met: Met,
    /// The time that the event must come above.
    pub(super) above: Timestamp,
    /// The last event that this node had minted when it asked others before it mints this one.
    pub(super) asked_behind: Option<u64>,
    pub(super) due: Due,
}

impl<P: Policy> Partition<P> {
    /// Mints a write and sends it to the other owners.
    pub(super) fn start_write(&mut self, start: &Start<P::Write>) {
        if self.is_done_or_asked_about(start) {
            return;
        }
        let id = start.request;
        let needed = self.owners_needed(start.level, self.config.write_quorum);
        let stand_ins = self.stand_ins_for(start.level);
        if let Err(error) = self.check_reachable(needed.saturating_sub(stand_ins)) {
            return self.reply(id, Err(error));
        }
        let minted = match self.mint(start, needed) {
            Ok(minted) => minted,
            Err(error) => return self.reply(id, Err(error)),
        };
        let (dot, listing) = (minted.attempt.dot, minted.listing);
        let request = Pending {
            id,
            dot,
            timestamp: minted.timestamp,
            needed,
            took_effect: minted.took_effect,
            again: Self::has_to_win(start).then(|| start.clone()),
            is_doubtful: Self::asks_first(start) && !self.is_placed(start),
            operation: start.operation.map(|operation| operation.id),
            met: start.met,
            due: start.due,
        };
        if needed > 1 {
            self.writes.insert(&start.key, request, minted.attempt);
            let missing = needed.saturating_sub(self.peers.reachable_count() + 1);
            self.send_hints(dot, &listing, missing.min(stand_ins));
            return self.send_write(dot, &listing);
        }
        match request.operation {
            Some(operation) if minted.is_new => {
                self.send_to_all(dot, &listing, &[(operation, dot)]);
            }
            None if minted.is_new => self.spread(&listing),
            _ => {}
        }
        let seen = self.seen(&start.key, minted.held);
        self.reply_written(&request, seen, 1);
    }

    /// Waits with a request for an event that was minted before, and sends that to the other owners.
    pub(super) fn wait_for_event(
        &mut self,
        start: &Start<P::Write>,
        waiting: Waiting,
        listing: &Arc<StoreListing<P::Cell>>,
    ) {
        let Waiting { dot, timestamp, .. } = waiting;
        let request = Pending {
            id: start.request,
            dot,
            timestamp,
            needed: waiting.needed,
            took_effect: waiting.is_placed || waiting.stand != Stand::Lost,
            again: None,
            is_doubtful: P::BY_TIME && !waiting.is_placed,
            operation: start.operation.map(|operation| operation.id),
            met: start.met,
            due: start.due,
        };
        if waiting.needed == 1 {
            let seen = self.seen(&start.key, timestamp);
            return self.reply_written(&request, seen, 1);
        }
        let attempt = Attempt {
            dot,
            placed_behind: None,
            owners: SmallVec::from_slice(&[(self.replica.id(), waiting.stand)]),
            stand_ins: Vec::new(),
        };
        self.writes.insert(&start.key, request, attempt);
        self.send_write(dot, listing);
    }

    /// How many owners a level asks for, given the size of the quorum.
    pub(super) const fn owners_needed(&self, level: Level, quorum: u32) -> usize {
        match level {
            Level::One => 1,
            Level::Quorum | Level::Linearizable | Level::Sloppy => quorum as usize,
            Level::All => self.config.replication_factor as usize,
        }
    }

    /// Refuses what cannot succeed because too few owners can be reached.
    pub(super) fn check_reachable(&self, needed: usize) -> Result<(), RequestError> {
        if self.peers.reachable_count() + 1 >= needed {
            return Ok(());
        }
        // Nobody was asked: this node alone knows of it.
        Err(RequestError::NoMajority {
            acknowledged: 1,
            needed,
            may_take_effect: false,
        })
    }

    fn reply_written(&mut self, request: &Pending<P::Write>, seen: Floor, acknowledged: usize) {
        let (dot, timestamp) = (request.dot, request.timestamp);
        let outcome = Outcome::Written {
            timestamp,
            event: (dot.counter > 0).then_some(dot),
            seen,
            stable: Arc::clone(self.stable()),
            took_effect: request.took_effect,
            acknowledged,
            met: request.met,
        };
        self.reply(request.id, Ok(outcome));
    }

    /// Whether a round of questions goes before the write, which is then never minted again: at level
    /// `Linearizable`, and under a name, since an event that is minted again is a second time that the write
    /// happens, which a retry that has found the first event knows nothing of.
    pub(super) fn asks_first(start: &Start<P::Write>) -> bool {
        match start.level {
            Level::Linearizable => true,
            Level::Quorum | Level::All => {
                let takes_time = P::BY_TIME && P::timestamp_of(&start.write).is_none();
                takes_time && start.operation.is_some()
            }
            Level::One | Level::Sloppy => false,
        }
    }

    /// Whether the questions give the write its place among all writes of its key: behind all that is complete,
    /// as long as they meet all that.
    pub(super) fn is_placed(&self, start: &Start<P::Write>) -> bool {
        Self::asks_first(start) && self.config.reads_meet_writes()
    }

    /// Whether the write has to win over what was complete when it was asked for, and is minted again until it does. At
    /// level `One` it has been answered by then.
    fn has_to_win(start: &Start<P::Write>) -> bool {
        let takes_time = P::BY_TIME && P::timestamp_of(&start.write).is_none();
        takes_time && start.level != Level::One && !Self::asks_first(start)
    }

    /// Makes a new event that wins over everything this node has seen of the key. With the caller's
    /// timestamp it may lose; then the event that has won stands for it.
    ///
    /// A write that finds nothing to do is an event all the same where others have to know of it, and nothing is there
    /// that could stand for it: that there is nothing may be news to them, and so is its name.
    fn mint(&mut self, start: &Start<P::Write>, needed: usize) -> Result<Minted<P>, RequestError> {
        let given = P::timestamp_of(&start.write);
        // The horizon may have risen since the request came.
        self.check_timestamp(given)?;
        let (clock, now) = (&mut self.clock, self.now);
        // What asks for the cell of the key does so where it is changed: one look-up serves all.
        let mut time = given.ok_or(RequestError::TimestampNeeded);
        let (mut held, mut took_effect, mut fits) = (None, false, Ok(()));
        let limit = self.config.cell_limit();
        let write = |edit: &mut crdt::Edit<'_, P::Cell>| {
            if given.is_none() {
                let held = P::time_of(edit).unwrap_or_default();
                time = clock
                    .tick_for_key(held, start.above, now)
                    .map_err(clock_error);
            }
            let Ok(time) = &time else {
                return false;
            };
            let before = P::weight(edit);
            took_effect = P::apply(edit, &start.write, *time);
            fits = check_growth::<P>(before, edit, limit);
            // A delete loses a tie, so nothing could ever delete this value.
            if took_effect && given == Some(Timestamp(u64::MAX)) && edit.is_visible() {
                let may_take_effect = false;
                fits = Err(RequestError::ClockExhausted { may_take_effect });
            }
            if fits.is_err() {
                return false;
            }
            held = P::time_of(edit);
            let is_named = start.operation.is_some();
            took_effect
                || match edit.is_bottom() {
                    true => is_named || needed > 1,
                    // By time something is there that has won, and stands for it.
                    false => !P::BY_TIME && (is_named || needed > 1),
                }
        };
        let written = self
            .replica
            .edit(start.key.clone(), start.context.clone(), write);
        let timestamp = time?;
        fits?;
        let Some(written) = written else {
            return Ok(self.stand_in(start, timestamp, held));
        };
        let attempt = Attempt {
            dot: written.dot,
            placed_behind: start.asked_behind.filter(|_| self.is_placed(start)),
            owners: SmallVec::from_slice(&[(self.replica.id(), Stand::Held)]),
            stand_ins: Vec::new(),
        };
        // Nobody waits for a write at level `One`, but who waits for an earlier one may be answered by it.
        self.writes.note_attempt(&start.key, &attempt);
        if let Some(operation) = start.operation {
            self.note_operation(operation.id, written.dot);
        }
        self.digest = None;
        self.journal.note_key(&start.key);
        if took_effect {
            self.changes.note(&start.key);
        }
        if let crdt::Listing::Key(listing) = &written.listing {
            for dot in listing.covered() {
                self.journal.note_event(*dot, start.key.clone());
            }
        }
        Ok(Minted {
            attempt,
            timestamp,
            listing: Arc::new(written.listing),
            held: held.unwrap_or_default().max(timestamp),
            took_effect,
            is_new: true,
        })
    }

    /// What stands for a write that found nothing to do, or has lost: an event that is live, if there is one.
    fn stand_in(
        &mut self,
        start: &Start<P::Write>,
        timestamp: Timestamp,
        held: Option<Timestamp>,
    ) -> Minted<P> {
        let live = self.replica.map().get(&start.key);
        let live = live.into_iter().flat_map(crdt::DotStore::dots).next();
        if let (Some(operation), Some(live)) = (start.operation, live) {
            self.note_operation(operation.id, live);
        }
        let timestamp = held.unwrap_or(timestamp);
        Minted {
            is_new: false,
            held: timestamp,
            timestamp,
            attempt: Attempt {
                dot: live.unwrap_or(Dot::new(self.replica.id(), 0)),
                placed_behind: None,
                owners: SmallVec::from_slice(&[(self.replica.id(), Stand::Held)]),
                stand_ins: Vec::new(),
            },
            listing: Arc::new(self.replica.list_key(start.key.clone())),
            took_effect: false,
        }
    }

    /// Joins another coordinator's write and says whether it has its effect here.
    pub(super) fn join_write(
        &mut self,
        from: NodeId,
        dot: Dot,
        listing: &StoreListing<P::Cell>,
        operations: &[(OperationId, Dot)],
    ) {
        let mut verdict = None;
        self.join_and_see(listing, |cell| {
            verdict = Some(P::verdict((!cell.is_bottom()).then_some(cell), dot));
        });
        for (id, dot) in operations {
            self.note_operation(*id, *dot);
        }
        if !self.is_ready() {
            return;
        }
        let (crdt::Listing::Key(_), Some(verdict)) = (listing, verdict) else {
            return;
        };
        let message = self.judge(dot, verdict);
        if matches!(message, Message::Superseded { .. }) {
            self.counters.superseded_answers += 1;
        }
        self.send(from, message);
    }

    /// Whether an event has its effect here, or has lost to another. If a later event of its writer has
    /// taken its place, the acknowledgement names that one, the one that is held. What has lost stays
    /// lost: it is superseded also when its conqueror has been purged meanwhile.
    fn judge(&self, dot: Dot, verdict: Verdict) -> Message<P::Cell> {
        match verdict {
            Verdict::Holds(held) => Message::Acknowledged { dot, held },
            Verdict::Lost(winner) => Message::Superseded {
                dot,
                time: winner.unwrap_or_default().max(self.clock.last()),
            },
        }
    }

    /// An owner holds the event, or a later one of its writer, and then that. It may know the later one from others,
    /// who do not tell the names of writes: who waits for it under a name waits until the owner has heard that too.
    pub(super) fn note_acknowledged(&mut self, from: ReplicaId, dot: Dot, held: Dot) {
        if held == dot || !self.writes.is_named_after(dot, held) {
            self.note_stand(from, held, Stand::Held);
        }
        if held != dot {
            self.note_stand(from, dot, Stand::Replaced);
        }
    }

    fn note_stand(&mut self, from: ReplicaId, dot: Dot, stand: Stand) {
        let placing = self.config.owners_that_meet_writes();
        if let Some(answered) = self.writes.note((from, stand), dot, placing) {
            self.reply_answered(answered);
        }
    }

    pub(super) fn note_kept(&mut self, from: NodeId, dot: Dot) {
        if let Some(answered) = self.writes.note_kept(from, dot) {
            self.reply_answered(answered);
        }
    }

    fn reply_answered(&mut self, answered: Answered<P::Write>) {
        for (mut request, acknowledged) in answered.requests {
            request.took_effect &= !(request.is_doubtful && answered.has_lost);
            self.pace.note(request.due.waited_ms(self.now.elapsed_ms));
            let held = self.replica.map().get(&answered.key).and_then(P::time_of);
            let time = held.unwrap_or_default().max(request.timestamp);
            let seen = self.seen(&answered.key, time);
            self.reply_written(&request, seen, acknowledged);
        }
    }

    /// An owner holds something that wins over `dot`. That is an answer to those for whom what has won came later, or
    /// losing is an answer like any other. For the others the clock goes above the winner, and the latest write that
    /// waits is minted again.
    pub(super) fn note_superseded(&mut self, from: ReplicaId, dot: Dot, time: Timestamp) {
        self.note_stand(from, dot, Stand::Lost);
        let Some((lost, start)) = self.writes.to_mint_again(dot) else {
            return;
        };
        let mut again = start.clone();
        again.above = again.above.max(time);
        match self.mint(&again, 2) {
            Ok(minted) => {
                self.counters.writes_minted_again += 1;
                let dot = minted.attempt.dot;
                self.writes
                    .move_requests(&again.key, lost, dot, minted.timestamp);
                self.send_write(dot, &minted.listing);
            }
            Err(error) => {
                let error = error.of_a_write_made_before();
                let has_to_win = |request: &Pending<P::Write>| request.again.is_some();
                for (request, _) in self.writes.remove(&again.key, has_to_win) {
                    self.reply(request.id, Err(error.clone()));
                }
            }
        }
    }

    /// Applies a write that no client waits for. A write at or below the horizon is dropped.
    pub(super) fn write_unawaited(&mut self, key: Bytes, write: P::Write) {
        let start = Start {
            request: RequestId(0),
            operation: None,
            is_cleared: false,
            key,
            write,
            context: None,
            level: Level::One,
            met: Met::default(),
            above: Timestamp::default(),
            asked_behind: None,
            due: Due::new(self.now.elapsed_ms, &self.config, self.pace, None),
        };
        if let Ok(minted) = self.mint(&start, 1)
            && minted.is_new
        {
            self.spread(&minted.listing);
        }
    }

    /// Sends a write to the others that nobody waits for.
    fn spread(&mut self, listing: &Arc<StoreListing<P::Cell>>) {
        for peer in self.peers_to_tell() {
            let listing = Arc::clone(listing);
            self.send(peer, Message::Repair { listing });
        }
    }

    fn send_write(&mut self, dot: Dot, listing: &Arc<StoreListing<P::Cell>>) {
        let operations = self.writes.operations_answered_by(dot);
        self.send_to_all(dot, listing, &operations);
    }

    fn send_to_all(
        &mut self,
        dot: Dot,
        listing: &Arc<StoreListing<P::Cell>>,
        operations: &[(OperationId, Dot)],
    ) {
        for peer in self.peers.all() {
            let message = Message::Write {
                dot,
                listing: Arc::clone(listing),
                operations: operations.to_vec(),
            };
            self.send(peer, message);
        }
    }

    /// Gives up writes past their deadline; of the others sends the newest events of the key again.
    pub(super) fn expire_writes(&mut self) {
        let now_ms = self.now.elapsed_ms;
        if self.writes.due_ms.is_none_or(|due| due > now_ms) {
            return;
        }
        let (mut expired, mut resend, mut next) = (Vec::new(), Vec::new(), None::<u64>);
        for (key, writes) in &mut self.writes.by_key {
            let (mut is_expired, mut is_sent_again) = (false, false);
            for request in &mut writes.requests {
                if now_ms >= request.due.deadline_ms {
                    is_expired = true;
                    continue;
                }
                is_sent_again |= request.due.take_resend(now_ms);
                let due = request.due.next();
                next = Some(next.map_or(due, |held| held.min(due)));
            }
            if is_expired {
                expired.push(key.clone());
            }
            if is_sent_again {
                resend.push(key.clone());
            }
        }
        self.writes.due_ms = next;
        for key in expired {
            let is_late = |request: &Pending<P::Write>| now_ms >= request.due.deadline_ms;
            for (request, answered) in self.writes.remove(&key, is_late) {
                let error = RequestError::Deadline {
                    answered,
                    needed: request.needed,
                    may_take_effect: true,
                };
                self.reply(request.id, Err(error));
            }
        }
        let before = self.outputs.len();
        for key in resend {
            self.send_again(&key);
        }
        self.count_sent_again(before);
    }

    /// Sends the newest event of each writer that requests on the key wait for to the owners that have
    /// not said what has become of it.
    fn send_again(&mut self, key: &Bytes) {
        let Some(writes) = self.writes.by_key.get(key) else {
            return;
        };
        let newest = writes.newest_of_each_writer();
        let is_sloppy = writes.requests.iter().any(|r| r.met.level == Level::Sloppy);
        for (dot, answered) in newest {
            let is_own = dot.replica == self.replica.id();
            let written = is_own.then(|| self.replica.list_written(key.clone(), dot));
            // What others have minted may be known by its key alone, or be lost.
            let listing = written
                .flatten()
                .unwrap_or_else(|| self.replica.list_known(key.clone()));
            let listing = Arc::new(listing);
            if is_sloppy {
                self.send_hints(dot, &listing, usize::MAX);
            }
            let operations = self.writes.operations_answered_by(dot);
            for peer in self.peers.all() {
                if !answered.iter().any(|id| crate::node_of(*id) == peer) {
                    let message = Message::Write {
                        dot,
                        listing: Arc::clone(&listing),
                        operations: operations.clone(),
                    };
                    self.send(peer, message);
                }
            }
        }
    }

    /// Answers the writes that too few reachable nodes are left for.
    pub(super) fn fail_hopeless_writes(&mut self) {
        let reachable = self.peers.reachable_count() + 1;
        let stand_ins = match self.config.clock {
            ClockKind::Caller => self.stand_ins().count(),
            _ => 0,
        };
        self.give_up_all_writes(|request| match request.met.level {
            Level::Sloppy => request.needed > reachable + stand_ins,
            _ => request.needed > reachable,
        });
    }

    /// Answers all pending writes: this node no longer coordinates.
    pub(super) fn abandon_writes(&mut self) {
        self.give_up_all_writes(|_| true);
    }

    fn give_up_all_writes(&mut self, is_given_up: impl Fn(&Pending<P::Write>) -> bool + Copy) {
        let keys: Vec<Bytes> = self.writes.by_key.keys().cloned().collect();
        for key in keys {
            for (request, acknowledged) in self.writes.remove(&key, is_given_up) {
                let error = RequestError::NoMajority {
                    acknowledged,
                    needed: request.needed,
                    may_take_effect: true,
                };
                self.reply(request.id, Err(error));
            }
        }
    }
}
