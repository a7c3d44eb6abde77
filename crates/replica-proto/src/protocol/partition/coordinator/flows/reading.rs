//! Reads, from the request to the reply or to the phase that follows the query.

use bytes::Bytes;
use crdt::ReplicaId;

use super::super::limits::replicas_needed;
use super::super::pending_reads::Purpose;
use super::super::reads::NextPhase;
use super::super::requests::{Job, Reader};
use super::super::responder::{Query, send_state};
use super::super::sessions;
use super::super::timer::Timer;
use super::Coordinator;
use crate::api::{ClockKind, Floor, Level, Met, NodeId, Policy};
use crate::protocol::HintMessage;
use crate::protocol::message::Message;
use crate::protocol::partition::context::Context;

impl<P: Policy> Coordinator<P> {
    /// Starts a client's read. Replies at once if the local state suffices.
    pub(in super::super) fn start_read(
        &mut self,
        cx: &mut Context<P>,
        reader: Reader<P::Write>,
        key: Bytes,
        level: Level,
        floor: Floor,
        timer: Timer,
    ) {
        let request = reader.request;
        if let Err(error) = sessions::check_nothing_lost(cx, &floor) {
            return cx.reply(request, Err(error));
        }
        let needed = match level {
            Level::Sloppy => cx.reachable_replicas(),
            _ => replicas_needed(&cx.config, level, cx.config.read_quorum),
        };
        let met = Met::asked(level, &floor);
        let is_satisfied = floor.context.is_empty() || sessions::is_satisfied(cx, &key, &floor);
        if needed == 1 && !matches!(level, Level::Linearizable | Level::Sloppy) && is_satisfied {
            return cx.reply(request, reader.outcome(cx, &key, 1, met));
        }
        cx.counters.session_waits += u64::from(!is_satisfied);
        let purpose = match level {
            Level::Linearizable => Purpose::Linearize(reader),
            _ => Purpose::Reply(reader),
        };
        self.query(cx, purpose, key, needed, (floor, met), timer);
    }

    /// Opens a read, and carries out its purpose at once if no reply is needed.
    pub(super) fn query(
        &mut self,
        cx: &mut Context<P>,
        purpose: Purpose<P>,
        key: Bytes,
        needed: usize,
        session: (Floor, Met),
        timer: Timer,
    ) {
        if let Some(read) = self.reads.open(cx, purpose, key, needed, session, timer) {
            self.finish_read(cx, read);
        }
    }

    /// Continues a read after a reply has been merged into the local map.
    pub(crate) fn continue_read(&mut self, cx: &mut Context<P>, read: u64) {
        self.reads.requery_digest_replies(cx, read);
        self.finish_read(cx, read);
    }

    /// Carries out the purpose of a read if enough replicas have replied.
    pub(super) fn finish_read(&mut self, cx: &mut Context<P>, read: u64) {
        match self.reads.poll(cx, read) {
            Some(NextPhase::WriteBack) => match self.reads.start_write_back(cx, read, &self.jobs) {
                Some(true) => self.send_write_back(cx, read),
                Some(false) => self.repeat_read_atomically(cx, read),
                None => {}
            },
            Some(NextPhase::Ballot) => self.execute_atomically(cx, read),
            Some(NextPhase::Retry) => self.finish_retry(cx, read),
            Some(NextPhase::Execute { key, is_stored }) => {
                self.execute_after_read(cx, &key, is_stored);
            }
            Some(NextPhase::Write(write)) => self.start_write(cx, &write),
            None => {}
        }
    }

    /// Replies to another coordinator's query, which may also ask about an idempotency key.
    pub(crate) fn answer_read(&mut self, cx: &mut Context<P>, from: NodeId, query: Query) {
        let mut operation = None;
        if let Some(id) = query.operation {
            operation = self.report_operation(cx, from, id);
            if operation.is_none() {
                return;
            }
        }
        send_state(cx, from, query, operation);
    }

    /// Sends a write-back, and completes it at once if no confirmation is needed.
    pub(super) fn send_write_back(&mut self, cx: &mut Context<P>, read: u64) {
        if let Some(pending) = self.reads.get(read)
            && let Some(Purpose::WriteBack(back)) = &pending.purpose
        {
            back.send(cx, read, &pending.key);
            self.finish_write_back(cx, read);
        }
    }

    pub(crate) fn handle_written_back(&mut self, cx: &mut Context<P>, from: ReplicaId, read: u64) {
        let pending = self.reads.get_mut(read);
        if let Some(Purpose::WriteBack(back)) = pending.and_then(|p| p.purpose.as_mut()) {
            back.confirm(from);
            self.finish_write_back(cx, read);
        }
    }

    fn finish_write_back(&mut self, cx: &mut Context<P>, read: u64) {
        if self
            .reads
            .get(read)
            .is_some_and(|it| it.answered() >= it.needed)
            && let Some(pending) = self.reads.remove(read)
            && let Some(Purpose::WriteBack(back)) = pending.purpose
        {
            let Some((_, outcome)) = back.read else {
                self.jobs.complete_round(cx, &pending.key);
                return self.advance(cx, &pending.key);
            };
            cx.counters.write_backs += 1;
            cx.reply(back.request, outcome);
        }
    }

    /// Turns a linearizable read that has met a fence into an atomic operation that changes
    /// nothing.
    pub(super) fn repeat_read_atomically(&mut self, cx: &mut Context<P>, read: u64) {
        if let Some(pending) = self.reads.remove(read)
            && let Some(Purpose::WriteBack(back)) = pending.purpose
            && let Some((reader, _)) = back.read
        {
            let job = Job::of_read(reader, pending.met, pending.timer);
            self.enqueue(cx, &pending.key, job);
        }
    }

    /// Handles a message from a stand-in. The node must be serving.
    pub(crate) fn handle_hint(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        message: HintMessage<P::Cell>,
    ) {
        let is_stand_in = cx.members.may_stand_in(&cx.config, from);
        if cx.config.clock != ClockKind::Caller || !is_stand_in {
            return;
        }
        match message {
            HintMessage::Kept { dot } => {
                let completed = self.writes.pending.note_kept(from, dot);
                self.reply_completed(cx, completed);
            }
            HintMessage::HandOff { number, listing } => {
                if let Some(key) = self.writes.apply_hint(cx, &listing) {
                    cx.send(from, Message::Hint(HintMessage::HandedOff { key, number }));
                }
            }
            HintMessage::ReadAnswer { read, listing } => {
                if let Some(listing) = listing {
                    self.writes.apply_hint(cx, &listing);
                }
                let pending = self.reads.get_mut(read);
                if pending.is_some_and(|pending| pending.sloppy.note_reply(from)) {
                    self.finish_read(cx, read);
                }
            }
            _ => {}
        }
    }

    /// Makes the sloppy reads wait for stand-ins instead of replicas that have become unreachable.
    pub(super) fn redirect_sloppy_reads(&mut self, cx: &mut Context<P>) {
        let reachable = cx.reachable_replicas();
        for read in self.reads.select(|r| r.is_sloppy() && r.needed > reachable) {
            if let Some(pending) = self.reads.get_mut(read) {
                pending.needed = reachable;
            }
            self.reads.query_stand_ins(cx, read);
            self.finish_read(cx, read);
        }
    }
}
