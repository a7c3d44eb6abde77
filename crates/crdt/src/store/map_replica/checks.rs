//! Detects reused replica IDs, and dots that identify two different events.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use smallvec::SmallVec;

use crate::causal::{CausalContext, Cell, Dot, DotConflict, DotRange};
use crate::causal::{DotStore, IdentityReused, JoinError, Knows, describe_minted};
use crate::store::causal_map::dot_under_two_keys;
use crate::store::change::Joined;
use crate::store::listing::{Claim, Listing};
use crate::store::map_replica::MapReplica;

/// Up to this number of runs, looking through them is faster than making a context.
const FEW: usize = 4;

/// Up to this number of events, log lookups are assumed to be faster than scanning all entries.
const FEW_EVENTS: u64 = 1_000;

/// The live dots of a cell before a change, for finding the events that the change added or
/// removed.
pub(super) struct LiveBefore(SmallVec<[DotRange; FEW]>);

impl LiveBefore {
    pub(super) fn of(cell: &impl DotStore) -> Self {
        Self(cell.dot_ranges().collect())
    }

    /// Returns the events in `of` that were live before the change and are no longer in `cell`.
    pub(super) fn gone(&self, cell: &impl DotStore, of: &CausalContext) -> CausalContext {
        let before: CausalContext = self.0.iter().copied().collect();
        before
            .intersection(of)
            .difference(&cell.dot_ranges().collect())
    }

    /// Checks a changed cell, in time linear in its live events.
    ///
    /// # Panics
    /// If a live dot is neither in `minted` nor was live before (I1), or if the change emptied a
    /// cell that discards losing writes (I5).
    pub(super) fn check_minted<C: DotStore>(&self, cell: &C, minted: DotRange) {
        assert!(
            !C::FORGETS_LOSERS || !cell.is_bottom() || self.0.is_empty(),
            "I5: a change emptied a last-writer-wins cell; write a tombstone instead"
        );
        let is_few = self.0.len() <= FEW;
        let is_plain = |run: DotRange| run.is_within(&minted) || self.0.contains(&run);
        if is_few && cell.dot_ranges().all(is_plain) {
            return;
        }
        // The change may have split or merged ranges.
        let mut allowed: CausalContext = self.0.iter().copied().collect();
        allowed.insert_range(minted);
        let strange = cell.dot_ranges().find(|run| !allowed.contains_range(*run));
        if let Some(run) = strange {
            let generated = describe_minted(minted);
            panic!("I1: a change added the dots {run}, but it generated {generated}");
        }
    }
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> MapReplica<K, C> {
    /// Checks that this replica can join `listing` under its current replica ID.
    ///
    /// [`join`](Self::join) performs this check itself.
    ///
    /// # Errors
    /// [`IdentityReused`] if `listing` refers to a dot that has this replica's ID but that this
    /// replica did not generate.
    pub fn check_identity(&self, listing: &Listing<K, C>) -> Result<(), IdentityReused> {
        let counter = match listing {
            Listing::Key(listing) => match listing.claim() {
                Claim::Itself => {
                    let live = listing.cell().dot_ranges();
                    let covered = listing.covered().iter().copied().map(DotRange::from);
                    let own = live.chain(covered).filter(|run| run.replica == self.id);
                    own.map(|run| run.last).max().unwrap_or(0)
                }
                // The context includes all live and covered dots.
                Claim::Context(known) => known.last_counter(self.id),
            },
            Listing::Interval(listing) => listing.known().last_counter(self.id),
        };
        IdentityReused::check(self.id, self.minted, counter)
    }

    /// Joins `listing` after checking that it does not reuse a known dot for a different value or
    /// key.
    ///
    /// Correct replicas never reuse dots, so [`join`](Self::join) does not perform this check. The
    /// check compares the live events of the listed keys. For each listed event that this replica
    /// already knows, it also looks up the event's key in the log. If the log no longer has an
    /// event, the check scans all entries, at most once per listing.
    ///
    /// # Errors
    /// [`JoinError::IdentityReused`] as described for [`join`](Self::join), or
    /// [`JoinError::DotConflict`] if a dot is reused. The replica is unchanged.
    pub fn join_checked(&mut self, listing: &Listing<K, C>) -> Result<Joined<K>, JoinError> {
        self.check_identity(listing)?;
        match self.conflict(listing) {
            Some(dot) => Err(DotConflict { dot }.into()),
            None => Ok(self.join(listing)?),
        }
    }

    /// Returns a dot that `listing` uses under two keys, or for a different event than this
    /// replica.
    fn conflict(&self, listing: &Listing<K, C>) -> Option<Dot> {
        let mut unnamed = Vec::new();
        let found = match listing {
            Listing::Key(listing) => {
                let of_key = listing.covered().iter().copied().map(DotRange::from);
                self.conflict_under(listing.key(), listing.cell(), of_key, &mut unnamed)
            }
            Listing::Interval(listing) => {
                let mut cells = listing.cells().iter().map(|(key, cell)| (key, cell));
                dot_under_two_keys(cells.clone()).or_else(|| {
                    cells.find_map(|(key, cell)| self.conflict_under(key, cell, [], &mut unnamed))
                })
            }
        };
        found.or_else(|| self.live_of(&unnamed.into_iter().collect()))
    }

    /// Returns a conflicting dot among the listed `cell` of `key` and its covered dots, `of_key`.
    ///
    /// Some events are known here, are not live under `key`, and are not checked against the log.
    /// These are added to `unnamed`, and the caller must check that none is live under another key.
    fn conflict_under(
        &self,
        key: &K,
        cell: &C,
        of_key: impl IntoIterator<Item = DotRange>,
        unnamed: &mut Vec<DotRange>,
    ) -> Option<Dot> {
        let held = self.map.get(key);
        if let Some(dot) = held.and_then(|held| held.conflict(cell)) {
            return Some(dot);
        }
        let listed: CausalContext = cell.dot_ranges().chain(of_key).collect();
        let live = held.into_iter().flat_map(|held| held.dot_ranges());
        let elsewhere = listed.difference(&live.collect());
        let known = self.knowledge().known_of_any_key(&elsewhere);
        if known.event_count() > FEW_EVENTS {
            unnamed.extend(known.ranges());
            return None;
        }
        known.dots().find(|dot| match self.log.key(*dot) {
            Some(named) => named != key,
            None => {
                unnamed.push((*dot).into());
                false
            }
        })
    }

    /// Returns a dot in `events` that is live under any key, by scanning the entries.
    fn live_of(&self, events: &CausalContext) -> Option<Dot> {
        if events.is_empty() {
            return None;
        }
        let mut live = self.map.entries().flat_map(|(_, cell)| cell.dot_ranges());
        let run = live.find(|run| events.knows_any(*run))?;
        let shared = events.intersection(&[run].into_iter().collect());
        shared.dots().next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplicaId;
    use crate::causal::DotSet;

    fn run(replica: u64, first: u64, last: u64) -> DotRange {
        DotRange {
            replica: ReplicaId(replica),
            first,
            last,
        }
    }

    fn cell(dots: impl IntoIterator<Item = (u64, u64)>) -> DotSet {
        let dots = dots.into_iter();
        dots.map(|(r, c)| Dot::new(ReplicaId(r), c)).collect()
    }

    /// Whether a change from one cell to the other is taken, if the events 1.5 and 1.6 were minted.
    fn is_taken(before: &DotSet, after: &DotSet) -> bool {
        let live = LiveBefore::of(before);
        let check = || live.check_minted(after, run(1, 5, 6));
        std::panic::catch_unwind(core::panic::AssertUnwindSafe(check)).is_ok()
    }

    #[test]
    fn change_may_add_only_dots_that_it_generated() {
        let few = cell([(1, 4), (2, 9)]);
        let many = cell((1..10).map(|counter| (3, 2 * counter)));
        for before in [&few, &many] {
            let with = |dots: &[(u64, u64)]| {
                let held = before.dots().map(|dot| (dot.replica.0, dot.counter));
                cell(held.chain(dots.iter().copied()))
            };
            assert!(is_taken(before, before) && is_taken(before, &DotSet::default()));
            assert!(is_taken(before, &with(&[(1, 5)])));
            assert!(is_taken(before, &with(&[(1, 5), (1, 6)])));
            assert!(is_taken(before, &cell([(1, 6)])));
            for strange in [(1, 3), (1, 7), (2, 5), (4, 1)] {
                assert!(!is_taken(before, &with(&[strange])), "{strange:?}");
                assert!(!is_taken(before, &with(&[(1, 5), strange])), "{strange:?}");
                assert!(!is_taken(before, &cell([strange])), "{strange:?}");
            }
        }
    }
}
