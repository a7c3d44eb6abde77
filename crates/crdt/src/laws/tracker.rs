//! Tracks which changes of a run have reached each replica. It knows nothing of the type under
//! test, so it is compiled only once.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use super::history::EventSet;
use super::script::MAX_REPLICAS;
use super::{Choice, Event, Step};
use crate::causal::{Dot, ReplicaId};
use crate::clock::Timestamp;

/// The time to which a hostile clock steps back. Many types use 0 for "never written".
const EARLIEST: u64 = 1;

/// One replica.
#[derive(Clone, Copy)]
pub(super) struct Site {
    /// The changes whose deltas have arrived, alone or within a state.
    pub(super) arrived: EventSet,
    /// The largest Lamport time that has arrived, or the reading of a hostile clock.
    pub(super) clock: u64,
    /// The changes of this replica that are in its pending delta.
    pub(super) pending: EventSet,
    has_received: bool,
}

/// The engine's own record of an [`Event`].
pub(super) struct Change {
    pub(super) choice: Choice,
    pub(super) dot: Dot,
    /// The changes that its author had seen.
    seen: EventSet,
    /// The deltas that had arrived at the author when it sent this one.
    needs: EventSet,
    /// The changes that the delta includes. A whole state includes all that its author saw.
    pub(super) carried: EventSet,
    /// The changes that were taken as one delta with this one.
    batch: EventSet,
}

pub(super) struct Tracker {
    pub(super) sites: Vec<Site>,
    pub(super) changes: Vec<Change>,
    /// The last change of each delta, in the order of sending.
    pub(super) sent: Vec<usize>,
    pub(super) has_hostile_clocks: bool,
    /// How often a replica has received a change that is concurrent with one that it had.
    pub(super) concurrent_arrivals: usize,
}

impl Tracker {
    pub(super) fn new(replicas: usize, has_hostile_clocks: bool) -> Self {
        let site = Site {
            arrived: EventSet::default(),
            clock: if has_hostile_clocks { EARLIEST + 1 } else { 0 },
            pending: EventSet::default(),
            has_received: false,
        };
        Self {
            sites: alloc::vec![site; replicas],
            changes: Vec::new(),
            sent: Vec::new(),
            concurrent_arrivals: 0,
            has_hostile_clocks,
        }
    }

    /// Records a change, which is pending until [`send`](Self::send).
    pub(super) fn change(&mut self, at: usize, what: u8, which: u8) -> Event<Choice> {
        let seen = self.visible(at);
        let index = self.changes.len();
        let own = self.changes.iter().filter(|it| it.dot.replica == id_of(at));
        let dot = Dot::new(id_of(at), own.count() as u64 + 1);
        let only = EventSet::of(index);
        let site = &mut self.sites[at];
        if !self.has_hostile_clocks {
            site.clock += 1;
        }
        site.arrived = site.arrived.union(only);
        site.pending = site.pending.union(only);
        let time = Timestamp(site.clock);
        let choice = Choice { what, which, time };
        self.changes.push(Change {
            choice,
            dot,
            seen,
            needs: EventSet::default(),
            carried: only,
            batch: only,
        });
        Event {
            op: choice,
            dot,
            time,
            index,
            seen,
            has_closed_past: seen
                .iter()
                .all(|index| seen.includes(self.changes[index].seen)),
        }
    }

    /// Makes one delta of the pending changes of a replica, and returns those changes.
    pub(super) fn send(&mut self, at: usize) -> EventSet {
        let batch = core::mem::take(&mut self.sites[at].pending);
        for index in batch.iter() {
            self.changes[index].batch = batch;
            self.changes[index].needs = self.sites[at].arrived;
        }
        self.sent.extend(batch.iter().last());
        batch
    }

    /// Returns the index of the replica that made a change.
    pub(super) fn author(&self, index: usize) -> usize {
        self.changes[index].dot.replica.0 as usize - 1
    }

    /// Returns `true` if a step would deliver a delta that its author has not taken.
    pub(super) fn is_pending(&self, step: Step) -> bool {
        let Step::Deliver { delta, .. } = step else {
            return false;
        };
        let index = usize::from(delta);
        self.sites[self.author(index)].pending.contains(index)
    }

    /// Returns `false` for a replica that no script can name, and that has only sent.
    pub(super) fn takes_part(&self, at: usize) -> bool {
        at < MAX_REPLICAS || self.sites[at].has_received
    }

    /// Returns the deltas that a causal delivery of change `index` brings to `to`, oldest first.
    pub(super) fn missing_before(&self, index: usize, to: usize) -> Vec<usize> {
        self.missing_of(self.changes[index].needs, to)
    }

    /// Returns the deltas of `changes` that have not arrived at `to`, oldest first.
    pub(super) fn missing_of(&self, changes: EventSet, to: usize) -> Vec<usize> {
        let arrived = self.sites[to].arrived;
        let is_missing = |index: &usize| changes.contains(*index) && !arrived.contains(*index);
        self.sent.iter().copied().filter(is_missing).collect()
    }

    pub(super) fn note_delta(&mut self, index: usize, to: usize) {
        let batch = self.changes[index].batch;
        let times = batch.iter().map(|it| self.changes[it].choice.time.0);
        self.note_arrival(to, batch, times.max().unwrap_or(0));
    }

    pub(super) fn note_arrival(&mut self, to: usize, changes: EventSet, clock: u64) {
        let visible = self.visible(to);
        let mut new = changes.iter().filter(|index| !visible.contains(*index));
        let is_concurrent = new.any(|index| {
            let sees = |later: usize, earlier| self.changes[later].seen.contains(earlier);
            !self.changes[index].seen.includes(visible)
                && visible
                    .iter()
                    .any(|old| !sees(index, old) && !sees(old, index))
        });
        self.concurrent_arrivals += usize::from(is_concurrent);

        let site = &mut self.sites[to];
        site.has_received = true;
        site.arrived = site.arrived.union(changes);
        site.clock = if self.has_hostile_clocks {
            site.clock + 1
        } else {
            site.clock.max(clock)
        };
    }

    pub(super) fn note_restart(&mut self, at: usize) {
        if self.has_hostile_clocks {
            self.sites[at].clock = EARLIEST;
        }
    }

    /// Returns the changes that the replica at index `at` has seen.
    pub(super) fn visible(&self, at: usize) -> EventSet {
        let arrived = self.sites[at].arrived.iter();
        arrived.map(|index| self.changes[index].carried).collect()
    }

    /// Returns the steps that bring a replica a change that it lacks, and the changes with the
    /// given `(what, which)`.
    pub(super) fn successors(&self, choices: &[(u8, u8)]) -> Vec<Step> {
        let mut steps = Vec::new();
        for (to, receiver) in (0..).zip(&self.sites) {
            for (from, sender) in (0..).zip(&self.sites) {
                let sets_clock_back =
                    from == to && self.has_hostile_clocks && receiver.clock > EARLIEST;
                if sets_clock_back || !receiver.arrived.includes(sender.arrived) {
                    steps.push(Step::join(from, to));
                }
            }
            let missing = (0..self.changes.len()).filter(|&i| !receiver.arrived.contains(i));
            let to_take = receiver.pending.iter().last();
            steps.extend(
                missing
                    .chain(to_take)
                    .map(|delta| Step::deliver(delta as u8, to)),
            );
        }
        for (at, _) in (0..).zip(&self.sites) {
            let choices = choices.iter();
            steps.extend(choices.map(|&(what, which)| Step::change(at, what, which)));
        }
        steps
    }

    /// Hashes the run in a way that ignores the order of concurrent steps. Returns the indices of
    /// the changes in the order that it used.
    pub(super) fn hash(&self, mut hasher: &mut dyn Hasher) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.changes.len()).collect();
        order.sort_unstable_by_key(|&i| self.changes[i].dot);
        let dots = |set: EventSet| -> Vec<Dot> {
            let changes = order.iter().filter(|&&i| set.contains(i));
            changes.map(|&i| self.changes[i].dot).collect()
        };
        for &i in &order {
            let change = &self.changes[i];
            (
                change.dot,
                change.choice,
                dots(change.seen),
                dots(change.needs),
            )
                .hash(&mut hasher);
        }
        for site in &self.sites {
            (dots(site.arrived), site.clock).hash(&mut hasher);
        }
        order
    }
}

/// Maps a small clock reading to a hybrid timestamp of 2026, preserving the order. Consecutive
/// results differ by one of three gaps: the first is lost in an `f64`, the second is lost in a
/// `u32`, and the third makes a `u32` wrap around.
pub(super) fn realistic(Timestamp(time): Timestamp) -> Timestamp {
    const FIRST: u64 = 0x0c00_0000_7070_7070;
    const GAPS: [u64; 3] = [1, 1 << 32, 0xb000_0000];

    let gaps = GAPS.iter().cycle().take(time as usize - 1);
    Timestamp(FIRST + gaps.sum::<u64>())
}

/// Returns the ID of the replica that a script calls `index`.
pub(super) fn id_of(index: impl Into<usize>) -> ReplicaId {
    ReplicaId(index.into() as u64 + 1)
}
