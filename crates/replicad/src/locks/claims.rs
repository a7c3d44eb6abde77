//! The requesting side of the locks: collects and renews the replicas' grants for each command.

use replica::{NodeId, RequestError};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use super::message::{Kind, Message, Name, Sharing, Ticket};
use super::{LEASE_MS, Outbox, Priority, Seat, Seats, TICK_MS};

/// How often a command that waits repeats its request.
const RESEND_MS: u64 = LEASE_MS / 2;

/// A holder renews its grants at a tick if its latest request is at least this old.
const RENEW_MS: u64 = TICK_MS / 2;

/// The claims of one node's commands, by their numbers.
pub(super) struct Claims {
    node: NodeId,
    all: BTreeMap<u64, Pending>,
    next: u64,
}

/// The state of one claim.
pub(super) struct Pending {
    name: Name,
    ticket: Ticket,
    sharing: Sharing,
    replicas: Arc<[NodeId]>,
    needed: usize,
    grants: SmallVec<[Grant; 3]>,
    pub(super) phase: Phase,
    timeout_ms: u64,
    /// When the current wait began.
    since_ms: u64,
    sent_ms: u64,
    pub(super) waker: Option<Waker>,
}

/// A replica's grant. It was received while the claim waited for the lock, or during its lease.
struct Grant {
    replica: NodeId,
    serial: u64,
    until_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phase {
    Waiting,
    /// The command holds the lock, and an older command can preempt it.
    Held,
    /// The command holds the lock, and can no longer be preempted.
    Begun,
    /// The write has completed after the lease, so the grants are being renewed.
    Ending,
    /// The command has had the lock until its write completed.
    Ended,
    Failed(Box<RequestError>),
}

impl Claims {
    pub(super) const fn new(node: NodeId, first_number: u64) -> Self {
        Self {
            node,
            all: BTreeMap::new(),
            next: first_number,
        }
    }

    /// Asks the replicas for a lock, and returns the number of the claim.
    pub(super) fn open(
        &mut self,
        (name, priority, sharing): (Name, Priority, Sharing),
        seats: &Seats,
        now_ms: u64,
        outbox: &mut Outbox,
    ) -> u64 {
        self.next += 1;
        let seat = seats.of(name.partition);
        let mut pending = Pending {
            name,
            ticket: Ticket {
                priority: priority.0,
                node: self.node,
                claim: self.next,
                attempt: 0,
            },
            sharing,
            replicas: Arc::clone(&seat.replicas),
            needed: seat.needed,
            grants: SmallVec::new(),
            phase: Phase::Waiting,
            timeout_ms: seats.timeout_ms,
            since_ms: now_ms,
            sent_ms: now_ms,
            waker: None,
        };
        pending.ask(now_ms, outbox);
        self.all.insert(self.next, pending);
        self.next
    }

    /// Returns a claim that has not been closed.
    pub(super) fn get(&mut self, number: u64) -> &mut Pending {
        self.all.get_mut(&number).expect("the claim is open")
    }

    pub(super) fn close(&mut self, number: u64, outbox: &mut Outbox) {
        if let Some(pending) = self.all.remove(&number) {
            pending.send_to_all(Kind::Release, outbox);
        }
    }

    /// Handles a `Granted`, a `Wanted` or a `Probe`.
    pub(super) fn handle(
        &mut self,
        from: NodeId,
        message: Message,
        now_ms: u64,
        outbox: &mut Outbox,
    ) {
        let is_current = |it: &&mut Pending| {
            (it.name, it.ticket) == (message.name, message.ticket)
                && it.replicas.contains(&from)
                && !matches!(it.phase, Phase::Failed(_))
        };
        let Some(pending) = self.all.get_mut(&message.ticket.claim).filter(is_current) else {
            let kind = Kind::Release;
            return outbox.send(from, Message { kind, ..message });
        };
        match message.kind {
            Kind::Granted { serial, sent_ms } => {
                let grant = Grant {
                    replica: from,
                    serial,
                    until_ms: sent_ms.saturating_add(LEASE_MS),
                };
                pending.note_grant(grant, now_ms);
            }
            Kind::Wanted if pending.may_give_way() => {
                pending.give_way(now_ms, outbox);
                pending.ask(now_ms, outbox);
            }
            Kind::Probe => {
                let kind = pending.request(now_ms);
                outbox.send(from, Message { kind, ..message });
            }
            _ => {}
        }
    }

    pub(super) fn tick(
        &mut self,
        seats: &Result<Seats, RequestError>,
        now_ms: u64,
        outbox: &mut Outbox,
    ) {
        for pending in self.all.values_mut() {
            match seats {
                Ok(seats) => pending.tick(seats.of(pending.name.partition), now_ms, outbox),
                Err(error) if pending.is_waiting() => pending.fail(error.clone(), outbox),
                Err(_) => {}
            }
        }
    }
}

impl Seat {
    pub(super) const fn check_reachable(&self) -> Result<(), RequestError> {
        if self.reachable < self.needed {
            Err(no_majority(self.reachable, self.needed))
        } else {
            Ok(())
        }
    }
}

const fn no_majority(acknowledged: usize, needed: usize) -> RequestError {
    RequestError::NoMajority {
        acknowledged,
        needed,
        may_take_effect: false,
    }
}

impl Pending {
    /// Returns how often the claim has released its grants and started again.
    pub(super) const fn attempt(&self) -> u32 {
        self.ticket.attempt
    }

    /// Records that the command's write has completed.
    pub(super) fn end(&mut self, now_ms: u64, outbox: &mut Outbox) {
        if self.is_leased(now_ms) {
            self.phase = Phase::Ended;
        } else {
            self.phase = Phase::Ending;
            self.since_ms = now_ms;
            self.ask(now_ms, outbox);
        }
    }

    const fn is_waiting(&self) -> bool {
        matches!(self.phase, Phase::Waiting | Phase::Ending)
    }

    const fn may_give_way(&self) -> bool {
        matches!(self.phase, Phase::Waiting | Phase::Held)
    }

    /// Returns whether no other command can have got the lock before `time_ms`.
    fn is_leased(&self, time_ms: u64) -> bool {
        let lasting = self.grants.iter().filter(|it| time_ms < it.until_ms);
        lasting.count() >= self.needed
    }

    fn note_grant(&mut self, grant: Grant, now_ms: u64) {
        // Without a lease, the replica may have granted the lock to another command meanwhile.
        let counts = self.phase == Phase::Waiting || self.is_leased(now_ms);
        let earlier = self
            .grants
            .iter()
            .position(|it| it.replica == grant.replica);
        let earlier = earlier.map(|at| self.grants.swap_remove(at));
        match earlier.filter(|it| it.serial == grant.serial) {
            Some(earlier) if earlier.until_ms > grant.until_ms => self.grants.push(earlier),
            Some(_) => self.grants.push(grant),
            None if counts => self.grants.push(grant),
            None => {}
        }
        match self.phase {
            Phase::Waiting if self.grants.len() >= self.needed => self.enter(Phase::Held),
            Phase::Ending if self.is_leased(self.since_ms) => self.enter(Phase::Ended),
            _ => {}
        }
    }

    fn tick(&mut self, seat: &Seat, now_ms: u64, outbox: &mut Outbox) {
        if seat.epoch != self.name.epoch && self.may_give_way() {
            self.give_way(now_ms, outbox);
            self.name.epoch = seat.epoch;
            self.replicas = Arc::clone(&seat.replicas);
            self.needed = seat.needed;
            return self.ask(now_ms, outbox);
        }
        let is_holding = matches!(self.phase, Phase::Held | Phase::Begun);
        if is_holding && self.needed > 0 && self.sent_ms + RENEW_MS <= now_ms {
            // Once the replicas have switched, only the lease can show that the lock was held.
            self.ask(now_ms, outbox);
        }
        if !self.is_waiting() {
            return;
        }
        let is_lost = self.phase == Phase::Ending && self.grants.len() < self.needed;
        if is_lost || seat.epoch != self.name.epoch {
            self.fail(RequestError::Preempted, outbox);
        } else if let Err(error) = seat.check_reachable() {
            self.fail(error, outbox);
        } else if self.since_ms.saturating_add(self.timeout_ms) <= now_ms {
            let late = RequestError::Deadline {
                answered: self.grants.len(),
                needed: self.needed,
                may_take_effect: false,
            };
            self.fail(late, outbox);
        } else if self.sent_ms + RESEND_MS <= now_ms {
            self.ask(now_ms, outbox);
        }
    }

    /// Releases all grants, and prepares the next attempt.
    fn give_way(&mut self, now_ms: u64, outbox: &mut Outbox) {
        self.send_to_all(Kind::Release, outbox);
        self.ticket.attempt = self.ticket.attempt.wrapping_add(1);
        self.grants.clear();
        if self.phase == Phase::Held {
            self.phase = Phase::Waiting;
            self.since_ms = now_ms;
        }
    }

    fn ask(&mut self, now_ms: u64, outbox: &mut Outbox) {
        self.sent_ms = now_ms;
        self.send_to_all(self.request(now_ms), outbox);
        if self.needed == 0 {
            self.enter(Phase::Held);
        }
    }

    const fn request(&self, sent_ms: u64) -> Kind {
        let sharing = self.sharing;
        Kind::Reserve { sharing, sent_ms }
    }

    fn send_to_all(&self, kind: Kind, outbox: &mut Outbox) {
        let Self { name, ticket, .. } = *self;
        for replica in self.replicas.iter().filter(|_| self.needed > 0) {
            outbox.send(*replica, Message { name, ticket, kind });
        }
    }

    fn fail(&mut self, error: RequestError, outbox: &mut Outbox) {
        self.send_to_all(Kind::Release, outbox);
        self.enter(Phase::Failed(Box::new(error)));
    }

    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
