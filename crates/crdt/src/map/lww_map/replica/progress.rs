//! Which writes each member of a fixed set is known to have.
//!
//! Each member has a *row* of [`Promises`]. A promise of a writer in that row states two things:
//! the member's map reflects that writer's writes up to the promised time, and the writer's other
//! writes have higher timestamps. A member therefore takes over another's promises only together
//! with the entries that they cover.
//!
//! A row only grows, unless its member loses state. That member then adds an incarnation to the
//! view, and every member that learns of it forgets the others' rows and ignores older messages.

#[cfg(feature = "serde")]
mod wire;

use alloc::collections::{BTreeMap, BTreeSet};

use crate::causal::{CausalContext, ReplicaId, VersionVector};
use crate::causal::{Horizon, OwnerView, Promise, Promises};
use crate::clock::{HybridClock, Timestamp};
use crate::lattice::Lattice as _;

/// One member's knowledge of all rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) id: u16,
    members: BTreeSet<u16>,
    /// A member accepts only the messages of its own group.
    pub(super) group: Option<u64>,
    /// Whether the message that holds this progress has a usable checksum. A stored message of
    /// 0.1.4 or 0.1.5 may have another kind, which the recipient ignores.
    pub(super) has_checksum: bool,
    /// Has an incarnation for each recovery of each member.
    pub(super) view: OwnerView,
    pub(super) own: Promises,
    /// The rows that the other members have reported in this view.
    others: BTreeMap<ReplicaId, Promises>,
}

impl Progress {
    pub(super) fn new(id: u16, members: BTreeSet<u16>, group: Option<u64>) -> Self {
        let mut others = BTreeMap::new();
        for member in members.iter().filter(|member| **member != id) {
            others.insert(writer(*member), Promises::default());
        }
        Self {
            id,
            group,
            has_checksum: true,
            view: OwnerView::default(),
            own: Promises::default(),
            others,
            members,
        }
    }

    pub(super) fn members(&self) -> impl ExactSizeIterator<Item = u16> + '_ {
        self.members.iter().copied()
    }

    pub(super) fn row(&self, member: u16) -> Option<&Promises> {
        if member == self.id {
            Some(&self.own)
        } else {
            self.others.get(&writer(member))
        }
    }

    /// Returns whether `member` has reported in this view, and all that it had then is here.
    pub(super) fn has_writes_of(&self, member: u16) -> bool {
        self.row(member).is_some_and(|row| *row <= self.own)
    }

    /// Returns whether `other` knows of every recovery that this member knows of.
    pub(super) fn is_current(&self, other: &Self) -> bool {
        other.view >= self.view
    }

    /// Returns an upper bound on the timestamps of all writes that are here.
    pub(super) fn latest(&self) -> Timestamp {
        let times = self.own.iter().map(|(_, promise)| promise.time);
        times.max().unwrap_or_default()
    }

    /// Returns, for each writer, the time up to which all members are known to have its writes.
    pub(super) fn floor(&self) -> BTreeMap<u16, Timestamp> {
        let least = |writer| {
            let time_in = |member| promised_time(self.row(member)?, writer);
            Some((writer, self.members().map(time_in).min()??))
        };
        self.members().filter_map(least).collect()
    }

    /// Returns the time up to which `member` is known to have every write, past and future.
    pub(super) fn horizon_of(&self, member: u16) -> Option<Horizon> {
        let row = self.row(member)?;
        let clock = row.of(writer(member))?.time;
        let seen = CausalContext::from(&counts(row));

        // A recovered member continues its own numbering, so each position has one writer.
        let mut writers = OwnerView::default();
        for member in self.members() {
            writers.record(member.into(), writer(member));
        }
        row.horizon(&writers, self.members.len(), writer(member), &seen, clock)
    }

    /// Counts `writes` new writes of this member, and promises that later ones exceed `time`.
    pub(super) fn promise(&mut self, writes: u64, time: Timestamp) {
        let id = writer(self.id);
        let earlier = self.own.of(id).map_or(0, |promise| promise.counter);
        let counter = earlier.saturating_add(writes);
        self.own.record(id, Promise { time, counter });
    }

    /// Counts `writes` more writes of this member, within the time that it has already promised.
    pub(super) fn raise_counter(&mut self, writes: u64) {
        if let Some(promise) = self.own.of(writer(self.id)) {
            self.promise(writes, promise.time);
        }
    }

    /// Starts a new view, in which no other member has reported yet. Returns `false` if `nonce` is
    /// not new.
    pub(super) fn add_incarnation(&mut self, nonce: u64) -> bool {
        let is_new = self.view.record(self.id.into(), ReplicaId(nonce));
        if is_new {
            self.others.clear();
        }
        is_new
    }

    /// Learns of the recoveries in `other`, and of its rows unless they predate a recovery.
    pub(super) fn learn(&mut self, other: &Self) {
        if self.view.join(&other.view) {
            self.others.clear();
        }
        if !self.is_current(other) {
            return;
        }
        for member in other.members().filter(|member| *member != self.id) {
            if let Some(row) = other.row(member) {
                self.others.entry(writer(member)).or_default().join(row);
            }
        }
    }
}

fn writer(member: u16) -> ReplicaId {
    ReplicaId(member.into())
}

/// Returns whether `row` covers all writes of `member` up to `time`.
pub(super) fn covers(row: &Promises, member: u16, time: Timestamp) -> bool {
    promised_time(row, member) >= Some(time)
}

/// Returns the time up to which `row` covers the writes of `member`.
pub(super) fn promised_time(row: &Promises, member: u16) -> Option<Timestamp> {
    row.of(writer(member)).map(|promise| promise.time)
}

/// Returns whether `row` covers the write with this timestamp, whose slot names the writer.
pub(super) fn covers_write(row: &Promises, timestamp: Timestamp) -> bool {
    covers(row, HybridClock::slot_of(timestamp), timestamp)
}

/// Returns how many writes of each member `row` covers.
pub(super) fn counts(row: &Promises) -> VersionVector {
    row.iter()
        .map(|(writer, promise)| (writer, promise.counter))
        .collect()
}

/// Returns whether the `writes`, which only `later` covers, fit between the counters of the two
/// rows.
pub(super) fn continues(
    later: &Promises,
    earlier: &Promises,
    writes: impl Iterator<Item = Timestamp>,
) -> bool {
    let mut least = counts(earlier);
    for timestamp in writes {
        if least
            .try_increment(writer(HybridClock::slot_of(timestamp)))
            .is_err()
        {
            return false;
        }
    }
    least <= counts(later)
}
