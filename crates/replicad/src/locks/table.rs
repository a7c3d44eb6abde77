//! The granting side of the locks: a replica's table of the holders and waiters of each lock.

use replica::NodeId;
use smallvec::SmallVec;
use std::collections::BTreeMap;

use super::message::{Kind, Message, Name, Sharing, Ticket};
use super::{LEASE_MS, Outbox, Seats, TICK_MS};

/// A waiting command repeats its request, so one that is silent for this long has ended.
const WAITER_SILENCE_MS: u64 = 2 * LEASE_MS;

/// How long a holder may take to reply to a probe while its node is reachable, and only slow.
const SLOW_REPLY_MS: u64 = 10 * LEASE_MS;

/// How long a silent holder keeps a lock without waiters. The holder's release may have been lost.
const HOLDER_SILENCE_MS: u64 = 300_000;

pub(super) struct Table {
    locks: BTreeMap<Name, Lock>,
    /// The current epoch of each partition of which this node is a replica.
    terms: Vec<Option<Term>>,
    running: Vec<NodeId>,
    next_serial: u64,
}

/// An epoch in which this node is a replica of a partition.
#[derive(Clone, Copy)]
struct Term {
    epoch: u32,
    /// The time at which all grants of earlier processes and epochs have expired.
    open_ms: u64,
}

/// The holders and waiters of one lock, each sorted by ticket.
#[derive(Default)]
struct Lock {
    holders: SmallVec<[Holder; 1]>,
    waiters: SmallVec<[Request; 1]>,
}

/// The latest request of a command.
#[derive(Clone, Copy)]
struct Request {
    ticket: Ticket,
    sharing: Sharing,
    /// The time at which the request was sent, by the clock of the command's node.
    sent_ms: u64,
    received_ms: u64,
}

struct Holder {
    request: Request,
    serial: u64,
    /// Whether the holder was notified since the last tick that an older command waits.
    is_told: bool,
    /// The time at which the holder was first asked to renew its request.
    probed_ms: Option<u64>,
}

impl Table {
    pub(super) const fn new(first_serial: u64) -> Self {
        Self {
            locks: BTreeMap::new(),
            terms: Vec::new(),
            running: Vec::new(),
            next_serial: first_serial,
        }
    }

    /// Begins a term for each epoch that this node has entered, and ends all others.
    pub(super) fn follow(&mut self, seats: Option<&Seats>, now_ms: u64) {
        let Some(seats) = seats else {
            return self.terms.clear();
        };
        self.running.clone_from(&seats.running);
        self.terms.resize(seats.partitions.len(), None);
        for (term, seat) in self.terms.iter_mut().zip(&seats.partitions) {
            let epoch = seat.epoch;
            let open_ms = if seats.is_first_start && epoch == 0 {
                0
            } else {
                // A former replica accepts requests until it next reads the layout.
                now_ms + TICK_MS + LEASE_MS
            };
            let current = term.filter(|it| it.epoch == epoch);
            *term = (seat.has_entered).then_some(current.unwrap_or(Term { epoch, open_ms }));
        }
    }

    /// Handles a `Reserve` or a `Release`.
    pub(super) fn handle(&mut self, message: Message, now_ms: u64, outbox: &mut Outbox) {
        let Message { name, ticket, kind } = message;
        let open_ms = open_ms(&self.terms, name);
        let lock = match kind {
            Kind::Reserve { sharing, sent_ms } if open_ms.is_some() => {
                let request = Request {
                    ticket,
                    sharing,
                    sent_ms,
                    received_ms: now_ms,
                };
                let lock = self.locks.entry(name).or_default();
                lock.reserve(name, request, outbox);
                lock
            }
            Kind::Release if self.locks.contains_key(&name) => {
                let lock = self.locks.entry(name).or_default();
                lock.release(ticket);
                lock
            }
            _ => return,
        };
        if open_ms.is_some_and(|ms| ms <= now_ms) {
            lock.advance(name, &mut self.next_serial, outbox);
        }
        if lock.is_free() {
            self.locks.remove(&name);
        }
    }

    pub(super) fn tick(&mut self, now_ms: u64, outbox: &mut Outbox) {
        self.locks.retain(|name, lock| {
            let Some(open_ms) = open_ms(&self.terms, *name) else {
                return false;
            };
            lock.drop_silent(*name, &self.running, now_ms, outbox);
            if open_ms <= now_ms {
                lock.advance(*name, &mut self.next_serial, outbox);
            }
            !lock.is_free()
        });
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }
}

/// Returns from when this node may grant a lock, or `None` if it is no replica in the lock's epoch.
fn open_ms(terms: &[Option<Term>], name: Name) -> Option<u64> {
    let term = (*terms.get(name.partition.0 as usize)?)?;
    (term.epoch == name.epoch).then_some(term.open_ms)
}

impl Lock {
    fn is_free(&self) -> bool {
        self.holders.is_empty() && self.waiters.is_empty()
    }

    fn find_holder(&self, ticket: Ticket) -> Result<usize, usize> {
        (self.holders).binary_search_by_key(&ticket, |it| it.request.ticket)
    }

    fn find_waiter(&self, ticket: Ticket) -> Result<usize, usize> {
        self.waiters.binary_search_by_key(&ticket, |it| it.ticket)
    }

    fn reserve(&mut self, name: Name, request: Request, outbox: &mut Outbox) {
        if let Ok(at) = self.find_holder(request.ticket) {
            let holder = &mut self.holders[at];
            holder.request = request;
            holder.probed_ms = None;
            return holder.confirm(name, outbox);
        }
        match self.find_waiter(request.ticket) {
            Ok(at) => self.waiters[at] = request,
            Err(at) => self.waiters.insert(at, request),
        }
    }

    fn release(&mut self, ticket: Ticket) {
        if let Ok(at) = self.find_holder(ticket) {
            self.holders.remove(at);
        } else if let Ok(at) = self.find_waiter(ticket) {
            self.waiters.remove(at);
        }
    }

    /// Grants the lock to the oldest waiter if the holders admit it, and to all that may share it
    /// with that waiter. Asks the holders to release the lock if they are all younger than a
    /// waiter.
    fn advance(&mut self, name: Name, next_serial: &mut u64, outbox: &mut Outbox) {
        let held_as = self.holders.first().map(|it| it.request.sharing);
        if let Some(first) = self.waiters.first().copied()
            && held_as.is_none_or(|held_as| held_as.admits(first.sharing))
        {
            for request in std::mem::take(&mut self.waiters) {
                if request.ticket == first.ticket || first.sharing.admits(request.sharing) {
                    *next_serial += 1;
                    self.grant(name, request, *next_serial, outbox);
                } else {
                    self.waiters.push(request);
                }
            }
        }
        if let Some((waiter, holder)) = self.waiters.first().zip(self.holders.first())
            && waiter.ticket < holder.request.ticket
        {
            for holder in self.holders.iter_mut().filter(|it| !it.is_told) {
                holder.is_told = true;
                holder.send(name, Kind::Wanted, outbox);
            }
        }
    }

    fn grant(&mut self, name: Name, request: Request, serial: u64, outbox: &mut Outbox) {
        let holder = Holder {
            request,
            serial,
            is_told: false,
            probed_ms: None,
        };
        holder.confirm(name, outbox);
        let (Ok(at) | Err(at)) = self.find_holder(request.ticket);
        self.holders.insert(at, holder);
    }

    /// Removes the commands that no longer reply. While others wait, a holder has at least one lease
    /// to reply to a probe.
    fn drop_silent(&mut self, name: Name, running: &[NodeId], now_ms: u64, outbox: &mut Outbox) {
        let is_silent = |request: &Request, limit_ms| request.received_ms + limit_ms <= now_ms;
        self.waiters.retain(|it| !is_silent(it, WAITER_SILENCE_MS));
        let is_wanted = !self.waiters.is_empty();
        self.holders.retain(|holder| {
            holder.is_told = false;
            if !is_wanted || !is_silent(&holder.request, LEASE_MS / 2) {
                return !is_silent(&holder.request, HOLDER_SILENCE_MS);
            }
            holder.send(name, Kind::Probe, outbox);
            let is_running = running.contains(&holder.request.ticket.node);
            let limit_ms = if is_running { SLOW_REPLY_MS } else { LEASE_MS };
            now_ms < *holder.probed_ms.get_or_insert(now_ms) + limit_ms
        });
    }
}

impl Holder {
    fn confirm(&self, name: Name, outbox: &mut Outbox) {
        let serial = self.serial;
        let sent_ms = self.request.sent_ms;
        self.send(name, Kind::Granted { serial, sent_ms }, outbox);
    }

    fn send(&self, name: Name, kind: Kind, outbox: &mut Outbox) {
        let ticket = self.request.ticket;
        outbox.send(ticket.node, Message { name, ticket, kind });
    }
}
