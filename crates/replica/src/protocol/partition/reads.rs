//! Coordinating reads, answering those of others, and repairing what diverges.
//!
//! A read asks the owners what they hold and joins it into this node's own map. That may be all, or the
//! first step of something else: a linearizable read is written back, and a write whose author has seen
//! more than this node starts once the node has caught up ([`Purpose`]).

use bytes::Bytes;
use crdt::{Cell, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::Partition;
use super::due::Due;
use super::operations::Retry;
use super::pending_reads::{PendingRead, Purpose};
use super::sloppy::SloppyRead;
use super::writes::Start;
use crate::protocol::message::{Message, StoreListing};
use crate::{
    Floor, Level, Met, NodeId, OperationAnswer, OperationId, Outcome, Policy, RequestError,
    RequestId,
};

impl<P: Policy> Partition<P> {
    /// Answers a read, from this node's own map alone if that is enough.
    pub(super) fn start_read(
        &mut self,
        request: RequestId,
        key: Bytes,
        level: Level,
        floor: Floor,
        due: Due,
    ) {
        if let Err(error) = self.check_nothing_lost(&floor) {
            return self.reply(request, Err(error));
        }
        let needed = match level {
            Level::Sloppy => self.peers.reachable_count() + 1,
            _ => self.owners_needed(level, self.config.read_quorum),
        };
        let met = Met::asked(level, &floor);
        let is_covered = floor.context.is_empty() || self.covers(&key, &floor);
        if needed == 1 && !matches!(level, Level::Linearizable | Level::Sloppy) && is_covered {
            let outcome = self.outcome_of(&key, 1, met);
            return self.reply(request, Ok(outcome));
        }
        self.counters.session_waits += u64::from(!is_covered);
        let purpose = match level {
            Level::Linearizable => Purpose::WriteBack(request),
            _ => Purpose::Answer(request),
        };
        self.ask_owners(purpose, key, needed, (floor, met), due);
    }

    /// Serves a read at level `One` from local state, without modifying the partition.
    ///
    /// `floor` holds the session's causal dependencies. Returns `None` if this node has not
    /// received all of them. The read then needs other replicas, so pass it to
    /// [`handle_request`](Self::handle_request).
    ///
    /// # Errors
    /// Fails if the node is not serving requests, or if the session depends on writes that are
    /// permanently lost.
    pub fn read_one(
        &self,
        key: &Bytes,
        floor: &Floor,
    ) -> Result<Option<Outcome<P::Cell>>, RequestError> {
        self.check_serves()?;
        self.check_nothing_lost(floor)?;
        let met = Met::asked(Level::One, floor);
        let is_covered = self.covers(key, floor);
        Ok(is_covered.then(|| self.outcome_of(key, 1, met)))
    }

    /// Starts a write, after a round of questions where it needs to know more than is known here: to get its
    /// place among all writes ([`asks_first`](Self::asks_first)), and where a session or the author has seen what this node has
    /// not and would otherwise be left beside what it has read.
    pub(super) fn prepare_write(&mut self, mut start: Start<P::Write>, mut floor: Floor) {
        // A context replaces only what is here. At level `One` a write waits for nobody unless its session says so.
        if let Some(read) = &start.context
            && !P::BY_TIME
            && start.level != Level::One
        {
            crdt::Lattice::join(&mut floor.context, read);
        }
        let asks = Self::asks_first(&start);
        let waits = !P::BY_TIME && !floor.context.is_empty() && !self.covers(&start.key, &floor);
        if !asks && !waits {
            return self.start_write(&start);
        }
        if let Err(error) = self.check_nothing_lost(&floor) {
            return self.reply(start.request, Err(error));
        }
        self.counters.session_waits += u64::from(waits);
        let needed = if asks {
            self.config.read_quorum as usize
        } else {
            1
        };
        let (key, met, due) = (start.key.clone(), start.met, start.due);
        start.asked_behind = Some(self.replica.own_counter());
        let purpose = Purpose::Write(Box::new(start));
        self.ask_owners(purpose, key, needed, (floor, met), due);
    }

    /// Refuses a session that has seen events of the dead that nobody has any more: no wait can bring them
    /// back.
    pub(super) fn check_nothing_lost(&self, floor: &Floor) -> Result<(), RequestError> {
        let nobody_died = self.retired.is_empty() && self.replica.closed().is_empty();
        if nobody_died || floor.context.is_empty() {
            return Ok(());
        }
        let lost = self.lost_of(&floor.context);
        let partition = self.config.partition;
        match lost.is_empty() {
            true => Ok(()),
            false => Err(RequestError::SessionLost {
                partition,
                lost: Box::new(lost),
            }),
        }
    }

    /// Whether what is known here of the key includes all that the session has seen. What is lost for
    /// good is not: that it counts as known must not hide it.
    fn covers(&self, key: &Bytes, floor: &Floor) -> bool {
        let known = self.replica.knowledge().of_key(key);
        known.includes(&floor.context) && self.check_nothing_lost(floor).is_ok()
    }

    /// Answers the pending reads whose session has seen what is lost for good.
    pub(super) fn fail_lost(&mut self) {
        let reads = self.reads.reads.iter();
        let lost = reads.filter(|(_, read)| self.check_nothing_lost(&read.floor).is_err());
        let lost: Vec<u64> = lost.map(|(number, _)| *number).collect();
        self.give_up_reads(&lost);
    }

    /// Asks all owners what became of a write.
    pub(super) fn ask_about(&mut self, retry: Box<Retry<P::Write>>) {
        let Start { key, met, due, .. } = &retry.start;
        let (key, asked, due) = (key.clone(), (Floor::default(), *met), *due);
        self.ask_owners(Purpose::Retry(retry), key, 1, asked, due);
    }

    /// Whether this node asks the others about the operation.
    pub(super) fn is_asking_about(&self, id: OperationId) -> bool {
        self.reads.reads.values().any(|read| read.is_about(id))
    }

    /// Gives up what asks about the operation.
    pub(super) fn give_way(&mut self, id: OperationId) {
        let about = self
            .reads
            .reads
            .iter()
            .filter(|(_, read)| read.is_about(id));
        let about: Vec<u64> = about.map(|(number, _)| *number).collect();
        self.give_up_reads(&about);
    }

    /// Goes on with a retry if it is known what became of the write.
    fn finish_retry(&mut self, read: u64) {
        let pending = self.reads.reads.get(&read);
        let Some(Purpose::Retry(retry)) = pending.and_then(|p| p.purpose.as_ref()) else {
            return;
        };
        let Some(event) = self.settled(retry) else {
            return;
        };
        let pending = self.reads.reads.remove(&read);
        let Some(Purpose::Retry(retry)) = pending.and_then(|p| p.purpose) else {
            return;
        };
        self.reads.unanswered -= 1;
        let mut start = retry.start;
        if let Some(dot) = event {
            return self.complete_operation(&start, dot);
        }
        self.counters.operations_begun += 1;
        start.is_cleared = true;
        self.start_write(&start);
    }

    fn ask_owners(
        &mut self,
        purpose: Purpose<P>,
        key: Bytes,
        needed: usize,
        (floor, met): (Floor, Met),
        due: Due,
    ) {
        let reached = match purpose {
            Purpose::WriteBack(_) => needed.max(self.config.write_quorum as usize),
            _ => needed,
        };
        if let Err(error) = self.check_reachable(reached) {
            return self.reply(purpose.request(), Err(error));
        }
        let read = self.reads.next;
        self.reads.next = self.reads.next.wrapping_add(1);
        self.reads.unanswered += 1;
        let due_ms = due.next();
        self.reads.due_ms = Some(self.reads.due_ms.map_or(due_ms, |held| held.min(due_ms)));
        let pending = PendingRead {
            with_knowledge: !floor.is_bottom() || !matches!(purpose, Purpose::Answer(_)),
            purpose: Some(purpose),
            asked_with: self.live_digest(&key),
            key,
            needed,
            floor,
            met,
            answers: BTreeMap::new(),
            sloppy: SloppyRead::default(),
            due,
        };
        let question = pending.question(read);
        self.reads.reads.insert(read, pending);
        for peer in self.peers.all() {
            self.send(peer, question.clone());
        }
        if met.level == Level::Sloppy && needed < self.config.replication_factor as usize {
            self.ask_stand_ins(read);
        }
        self.finish_read(read);
    }

    fn outcome_of(&self, key: &Bytes, owners: usize, met: Met) -> Outcome<P::Cell> {
        let held = self.replica.map().get(key);
        let seen = self.seen(key, held.and_then(P::time_of).unwrap_or_default());
        let cell = held.cloned().unwrap_or_default();
        Outcome::Read {
            cell,
            seen,
            stable: Arc::clone(self.stable()),
            owners,
            met,
        }
    }

    /// What an operation on the key has seen, no event of it later than `time`.
    pub(super) fn seen(&self, key: &Bytes, time: Timestamp) -> Floor {
        let context = self.replica.events_of_key(key);
        Floor { context, time }
    }

    /// A digest of the live events of a key, tombstones included.
    fn live_digest(&self, key: &Bytes) -> u128 {
        self.replica.map().get(key).map_or(0, crdt::live_digest)
    }

    /// What this node holds of a key, in a few bytes if the reader holds the same.
    pub(super) fn answer_read(
        &mut self,
        from: NodeId,
        read: u64,
        key: Bytes,
        held: u128,
        with_knowledge: bool,
        operation: Option<OperationId>,
    ) {
        if !self.is_ready() {
            return;
        }
        let answer = operation.map(|id| self.answer_about(from, id));
        if answer == Some(None) {
            return;
        }
        let listing = match with_knowledge {
            true => Some(Arc::new(self.replica.list_known(key))),
            false if self.live_digest(&key) == held => None,
            false => Some(Arc::new(self.replica.list_key(key))),
        };
        let message = Message::ReadAnswer {
            read,
            listing,
            operation: answer.flatten(),
        };
        self.send(from, message);
    }

    pub(super) fn note_read_answer(
        &mut self,
        from: NodeId,
        read: u64,
        listing: Option<Arc<StoreListing<P::Cell>>>,
        operation: Option<(OperationAnswer, bool)>,
    ) {
        let Some(pending) = self.reads.reads.get_mut(&read) else {
            return;
        };
        let live = match listing.as_deref() {
            Some(crdt::Listing::Key(l)) if *l.key() == pending.key => crdt::live_digest(l.cell()),
            Some(_) => return,
            // It was asked before more was needed.
            None if pending.with_knowledge && pending.purpose.is_some() => {
                let question = pending.question(read);
                return self.send(from, question);
            }
            None => pending.asked_with,
        };
        let is_first = pending.answers.insert(from, live).is_none();
        if let (Some(Purpose::Retry(retry)), Some((answer, is_current))) =
            (&mut pending.purpose, operation)
        {
            retry.note(from, answer, is_current);
        }
        // What is waited for after that is not answers.
        if is_first && pending.answers.len() + 1 == pending.needed {
            self.pace.note(pending.due.waited_ms(self.now.elapsed_ms));
        }
        if let Some(listing) = listing {
            self.join_listing(&listing);
        }
        self.doubt_short_answers(read);
        self.finish_read(read);
    }

    /// Asks owners again that hold what was live here when they were asked, if something else is by now. They may know that it
    /// was replaced, which their answers do not tell. Only of an entry that [proves itself](Cell::PROVES_ITSELF) it is
    /// certain that all they know of has lost to it, and so to what has won over it here.
    fn doubt_short_answers(&mut self, read: u64) {
        let Some(pending) = self.reads.reads.get(&read) else {
            return;
        };
        let held = pending.asked_with;
        let is_proven = P::Cell::PROVES_ITSELF && held != 0;
        let has_said_all = pending.with_knowledge || pending.purpose.is_none() || is_proven;
        if has_said_all || self.live_digest(&pending.key) == held {
            return;
        }
        let Some(pending) = self.reads.reads.get_mut(&read) else {
            return;
        };
        pending.with_knowledge = true;
        let (doubtful, known): (BTreeMap<_, _>, _) = std::mem::take(&mut pending.answers)
            .into_iter()
            .partition(|(_, answer)| *answer == held);
        pending.answers = known;
        let question = pending.question(read);
        for owner in doubtful.into_keys() {
            self.send(owner, question.clone());
        }
    }

    /// Goes on with a read that enough owners have answered; forgets it once all have.
    pub(super) fn finish_read(&mut self, read: u64) {
        let Some(pending) = self.reads.reads.get(&read) else {
            return;
        };
        let owners = pending.answers.len() + 1;
        if owners < pending.needed || pending.sloppy.is_waiting() {
            return;
        }
        let (key, met) = (pending.key.clone(), pending.met);
        if pending.purpose.is_some() && !self.covers(&key, &pending.floor) {
            return;
        }
        if let Some(Purpose::WriteBack(request)) = pending.purpose {
            let outcome = self.outcome_of(&key, owners, met);
            return self.start_write_back(read, request, outcome);
        }
        if matches!(pending.purpose, Some(Purpose::Retry(_))) {
            return self.finish_retry(read);
        }
        let live = self.live_digest(&key);
        let Some(pending) = self.reads.reads.get_mut(&read) else {
            return;
        };
        if matches!(pending.purpose, Some(Purpose::WrittenBack(_))) {
            return;
        }
        // An owner that has been told holds what is live here, as far as this read is concerned.
        let diverged = pending
            .answers
            .iter_mut()
            .filter(|(_, held)| **held != live);
        let diverged: Vec<NodeId> = diverged
            .map(|(node, held)| {
                *held = live;
                *node
            })
            .collect();
        let purpose = pending.purpose.take();
        for node in diverged {
            self.counters.read_repairs += 1;
            let listing = Arc::new(self.replica.list_key(key.clone()));
            self.send(node, Message::Repair { listing });
        }
        self.forget_answered(read);
        match purpose {
            Some(Purpose::Answer(request)) => {
                self.reads.unanswered -= 1;
                let outcome = self.outcome_of(&key, owners, met);
                self.reply(request, Ok(outcome));
            }
            Some(Purpose::Write(start)) => {
                self.reads.unanswered -= 1;
                self.start_write(&start);
            }
            _ => {}
        }
    }

    /// Forgets a read that was answered, unless owners that can be reached have still to say what they
    /// hold.
    fn forget_answered(&mut self, read: u64) {
        let Some(pending) = self.reads.reads.get(&read) else {
            return;
        };
        let is_silent = |peer| !pending.answers.contains_key(&peer);
        let waits = self.peers.reachable().any(is_silent);
        let kept = self.reads.reads.len() - self.reads.unanswered;
        if pending.purpose.is_none() && (!waits || kept >= self.config.max_pending) {
            self.reads.reads.remove(&read);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Config, Now, Output, Request};

    /// Hands over everything that is under way between the two nodes until nothing is.
    fn exchange(nodes: &mut [Partition; 2]) -> usize {
        let mut replies = 0;
        loop {
            let outputs = [0, 1].map(|i| nodes[i].take_ready().outputs);
            if outputs.iter().all(Vec::is_empty) {
                return replies;
            }
            for (from, output) in (1..)
                .zip(outputs)
                .flat_map(|(i, o)| o.into_iter().map(move |o| (i, o)))
            {
                match output {
                    Output::Send {
                        to: NodeId(to @ 1..=2),
                        envelope,
                    } => {
                        let to = &mut nodes[to as usize - 1];
                        to.handle_message(NodeId(from), envelope, Now::default());
                    }
                    Output::Reply { .. } => replies += 1,
                    Output::Send { .. } => {}
                }
            }
        }
    }

    /// How long a read waits for what it needs says when to ask again; what comes after that says nothing.
    #[test]
    fn late_answers_that_nobody_waits_for_do_not_change_the_pace() {
        let at = |elapsed_ms| Now {
            elapsed_ms,
            unix_ms: elapsed_ms,
        };
        let start = |node| {
            let config = Config::new(NodeId(node), 3);
            Partition::bootstrap(config, u64::from(node), at(0)).expect("valid")
        };
        let [mut reader, mut near, mut far]: [Partition; 3] = [1, 2, 3].map(start);
        let mut now_ms = 0;
        for number in 0..100 {
            let get = Request::new(Command::get(Bytes::from_static(b"k")), Level::Quorum);
            reader.handle_request(RequestId(number), get, at(now_ms));
            for output in reader.take_ready().outputs {
                if let Output::Send { to, envelope } = output {
                    let owner = if to == NodeId(2) { &mut near } else { &mut far };
                    owner.handle_message(NodeId(1), envelope, at(now_ms));
                }
            }
            for (from, owner) in [(NodeId(2), &mut near), (NodeId(3), &mut far)] {
                now_ms += 200;
                for output in owner.take_ready().outputs {
                    if let Output::Send { envelope, .. } = output {
                        // A copy of an answer is none of its own.
                        for _ in 0..2 {
                            reader.handle_message(from, envelope.clone(), at(now_ms));
                        }
                    }
                }
            }
        }
        let again_ms = reader.pace.resend_after_ms(&reader.config);
        assert!((700..=800).contains(&again_ms), "{again_ms}");
    }

    #[test]
    fn answered_reads_do_not_pile_up_while_an_owner_is_silent() {
        let start = |node| {
            let mut config = Config::new(NodeId(node), 3);
            config.max_pending = 10;
            Partition::bootstrap(config, u64::from(node), Now::default()).expect("valid")
        };
        let mut nodes = [start(1), start(2)];
        let read = |nodes: &mut [Partition; 2], number| {
            let get = Request::new(Command::get(Bytes::from_static(b"k")), Level::Quorum);
            nodes[0].handle_request(RequestId(number), get, Now::default());
            assert_eq!(exchange(nodes), 1);
        };
        // Nobody knows that the third node is silent. Those that wait for it are beside those that are kept.
        for number in 100..103 {
            let get = Request::new(Command::get(Bytes::from_static(b"k")), Level::All);
            nodes[0].handle_request(RequestId(number), get, Now::default());
            assert_eq!(exchange(&mut nodes), 0);
        }
        (0..50).for_each(|number| read(&mut nodes, number));
        assert_eq!(nodes[0].reads.reads.len(), 3 + 10);
        // Once it is known, nothing is kept for it.
        nodes[0].handle_reachable(NodeId(3), false, Now::default());
        assert_eq!(exchange(&mut nodes), 3, "and nothing waits for it");
        let kept = nodes[0].reads.reads.len();
        (50..99).for_each(|number| read(&mut nodes, number));
        assert_eq!(nodes[0].reads.reads.len(), kept);
        let mut nodes = [start(1), start(2)];
        nodes[0].handle_reachable(NodeId(3), false, Now::default());
        read(&mut nodes, 0);
        assert_eq!(nodes[0].reads.reads.len(), 0);
    }
}
