//! What became of the ballots that this replica has promised.
//!
//! A write below a fence has either been *seen* by an atomic operation, or been *skipped*: the
//! operation ran on an older entry and replaced both. The coordinator must reissue a skipped write,
//! and must not reissue one that was seen. This log tells the two apart. It is not durable, so it
//! also knows which ballots it cannot account for.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::{ReplicaId, Timestamp};
use smallvec::SmallVec;
use std::collections::BTreeMap;

use crate::api::NodeId;

/// The number of ballots in the log. Beyond it, the outcomes of the older half become unknown.
const MAX_BALLOTS: usize = 1 << 16;

/// A key, a ballot and the ballot's coordinator.
pub(super) type Ballot = (Bytes, Timestamp, ReplicaId);

/// The recent ballots of one partition.
#[derive(Debug, Default)]
pub(super) struct BallotLog {
    entries: BTreeMap<Ballot, Entry>,
    /// Ballots up to this one may be missing, and may have seen a write that is still pending.
    unknown: Timestamp,
    /// Ballots up to this one are missing. They had ended before any pending write began.
    forgotten: Timestamp,
    /// The next value of `forgotten`, and when it applies on the monotonic clock.
    next: Option<(Timestamp, u64)>,
}

#[derive(Debug)]
struct Entry {
    /// The timestamp of the key at the promise. With that promise, the ballot sees nothing older.
    shown: Timestamp,
    outcome: Outcome,
}

#[derive(Debug)]
enum Outcome {
    /// The coordinator may still issue an event. Writes wait for that until `until_ms`.
    Open { until_ms: u64, waiting: Vec<Waiter> },
    /// The coordinator has issued `event`, which replaces the writes that it has `seen`.
    Issued {
        event: Dot,
        seen: SmallVec<[Dot; 1]>,
    },
}

/// A write that this replica has joined and not replied to.
#[derive(Debug, Clone, Copy)]
pub(super) struct Waiter {
    pub(super) from: NodeId,
    pub(super) dot: Dot,
    pub(super) time: Timestamp,
}

/// What the ballots in the log have done to a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Fate {
    /// No ballot has seen or skipped the write.
    Untouched,
    /// A ballot has seen the write, and none has skipped it.
    Seen,
    /// No ballot has seen the write, and one may have skipped it.
    Skipped,
    /// As `Skipped`, and the promise preceded the write's arrival. This replica has therefore never
    /// confirmed the write, not even to a linearizable read.
    Excluded,
    /// The fate depends on this ballot, whose outcome is due by the given time.
    Open(Ballot, u64),
    Unknown,
}

impl BallotLog {
    /// Returns the fate of the event `dot`. `is_live` says whether the key still holds it here.
    pub(super) fn fate(&self, key: &Bytes, (dot, time): (Dot, Timestamp), is_live: bool) -> Fate {
        if time <= self.unknown {
            return Fate::Unknown;
        }
        let later = self.entries.range((key.clone(), time, ReplicaId(0))..);
        // `heir` is the latest event that derives from the write.
        let mut heir = dot;
        let mut skipping = Vec::new();
        let mut is_excluded = false;
        for (ballot, entry) in later.take_while(|((other, ..), _)| other == key) {
            match &entry.outcome {
                // The tombstone of an expired write is directly above the write.
                Outcome::Open { until_ms, .. } if entry.shown.0.saturating_sub(1) <= time.0 => {
                    return Fate::Open(ballot.clone(), *until_ms);
                }
                Outcome::Issued { event, seen, .. } if seen.contains(&heir) => {
                    // The write may amend an event with the same timestamp, or win the tie with it.
                    skipping.retain(|tied| !seen.contains(tied));
                    heir = *event;
                }
                Outcome::Issued { event, .. } if entry.shown <= time => {
                    skipping.push(*event);
                    is_excluded |= entry.shown < time;
                }
                _ => {}
            }
        }
        match (heir != dot, skipping.is_empty()) {
            (true, true) => Fate::Seen,
            (true, false) => Fate::Unknown,
            (false, _) if is_live => Fate::Untouched,
            (false, true) if time > self.forgotten => Fate::Untouched,
            (false, _) if is_excluded => Fate::Excluded,
            (false, _) => Fate::Skipped,
        }
    }

    /// Iterates over the events that ballots have issued for `key` at `time`.
    pub(super) fn events_at(&self, key: &Bytes, time: Timestamp) -> impl Iterator<Item = Dot> {
        let [first, last] = [0, u64::MAX].map(|owner| (key.clone(), time, ReplicaId(owner)));
        self.entries
            .range(first..=last)
            .filter_map(|(_, entry)| match entry.outcome {
                Outcome::Issued { event, .. } => Some(event),
                Outcome::Open { .. } => None,
            })
    }

    /// Records a promise that was made while the key had the timestamp `shown`.
    pub(super) fn open(&mut self, ballot: Ballot, shown: Timestamp, until_ms: u64) {
        self.make_room();
        let outcome = Outcome::Open {
            until_ms,
            waiting: Vec::new(),
        };
        self.entries
            .entry(ballot)
            .or_insert(Entry { shown, outcome });
    }

    /// Records that this replica cannot account for the ballots up to `ballot`, of any key.
    pub(super) fn lose_until(&mut self, ballot: Timestamp) {
        self.unknown = self.unknown.max(ballot);
    }

    /// Makes a write wait for the outcome of an open ballot.
    pub(super) fn wait_for(&mut self, ballot: &Ballot, waiter: Waiter) {
        let outcome = self.entries.get_mut(ballot).map(|it| &mut it.outcome);
        if let Some(Outcome::Open { waiting, .. }) = outcome {
            waiting.push(waiter);
        }
    }

    /// Records the `event` of a ballot and the events that its delta covers. Returns the writes
    /// that have waited for the ballot.
    pub(super) fn issue(&mut self, ballot: Ballot, event: Dot, covered: &[Dot]) -> Vec<Waiter> {
        self.make_room();
        let promise = self.entries.get(&ballot);
        let shown = promise.map_or(Timestamp(u64::MAX), |entry| entry.shown);
        let seen = covered.iter().copied().filter(|it| *it != event).collect();
        let outcome = Outcome::Issued { event, seen };
        waiters(self.entries.insert(ballot, Entry { shown, outcome }))
    }

    /// Removes a ballot that will have no event, and returns the writes that have waited for it.
    pub(super) fn withdraw(&mut self, ballot: &Ballot) -> Vec<Waiter> {
        waiters(self.entries.remove(ballot))
    }

    /// Drops all ballots, of which `highest` is the last, and the writes that wait for them.
    pub(super) fn clear(&mut self, highest: Timestamp) {
        self.entries.clear();
        self.lose_until(highest);
    }

    /// Drops the ballots that ended at least `timeout_ms` ago. All ballots up to `ended` have
    /// ended.
    pub(super) fn forget(&mut self, ended: Timestamp, now_ms: u64, timeout_ms: u64) {
        if let Some((last, _)) = self.next.take_if(|(_, due_ms)| *due_ms <= now_ms) {
            self.entries.retain(|(_, ballot, _), _| *ballot > last);
            self.forgotten = last;
            if self.unknown <= last {
                self.unknown = Timestamp::default();
            }
        }
        let due_ms = now_ms.saturating_add(timeout_ms);
        self.next.get_or_insert((ended, due_ms));
    }

    fn make_room(&mut self) {
        if self.entries.len() >= MAX_BALLOTS {
            let mut ballots: Vec<_> = self.entries.keys().map(|(_, ballot, _)| *ballot).collect();
            let median = *ballots.select_nth_unstable(MAX_BALLOTS / 2).1;
            self.entries.retain(|(_, ballot, _), _| *ballot > median);
            self.lose_until(median);
        }
    }
}

fn waiters(entry: Option<Entry>) -> Vec<Waiter> {
    match entry.map(|entry| entry.outcome) {
        Some(Outcome::Open { waiting, .. }) => waiting,
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Bytes = Bytes::from_static(b"k");
    const WRITE: Dot = Dot::new(ReplicaId(1), 1);

    fn run_ballot(log: &mut BallotLog, time: u64, seen: &[Dot]) -> Dot {
        let ballot = (KEY, Timestamp(time), ReplicaId(2));
        let event = Dot::new(ballot.2, time);
        log.open(ballot.clone(), Timestamp(0), 0);
        log.issue(ballot, event, seen);
        event
    }

    fn fate(log: &BallotLog) -> Fate {
        log.fate(&KEY, (WRITE, Timestamp(1)), false)
    }

    #[test]
    fn write_is_seen_only_while_every_later_ballot_derives_from_it() {
        let mut log = BallotLog::default();
        let first = run_ballot(&mut log, 2, &[WRITE]);
        run_ballot(&mut log, 3, &[first]);
        assert_eq!(fate(&log), Fate::Seen);
        run_ballot(&mut log, 4, &[]);
        assert_eq!(fate(&log), Fate::Unknown);
    }

    #[test]
    fn ballot_is_kept_for_a_request_timeout_after_it_has_ended() {
        let mut log = BallotLog::default();
        run_ballot(&mut log, 2, &[WRITE]);
        let fates = [0, 99, 100].map(|now_ms| {
            log.forget(Timestamp(2), now_ms, 100);
            fate(&log)
        });
        assert_eq!(fates, [Fate::Seen, Fate::Seen, Fate::Skipped]);
        assert!(log.entries.is_empty());
    }

    #[test]
    fn ballots_beyond_the_limit_become_unknown() {
        let mut log = BallotLog::default();
        for time in 0..=MAX_BALLOTS as u64 {
            run_ballot(&mut log, time + 2, &[]);
        }
        assert!(log.entries.len() < MAX_BALLOTS);
        assert_eq!(fate(&log), Fate::Unknown);
    }
}
