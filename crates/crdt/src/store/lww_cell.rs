//! Last writer wins, where every write is an event with a dot.

#[cfg(feature = "serde")]
mod wire;

use core::cmp::Ordering;

use crate::causal::{CausalContext, Cell, Dot, DotStore, Edit, Knows};
use crate::clock::Timestamp;
use crate::codec::InvalidBytes;
use crate::register::lww_order::write_order;

/// A last-writer-wins write or delete, with the dot that identifies it.
///
/// Entries are totally ordered by these rules, which will never change:
///
/// 1. The higher timestamp wins.
/// 2. If the timestamps are equal, a value wins over a tombstone, and the smaller value wins over
///    the larger.
/// 3. If the values are also equal, the smaller dot wins.
///
/// The third rule prevents data loss. Without it, two replicas could each keep a different one of
/// two equal writes and treat the other as obsolete. Their next exchange would then remove both
/// writes.
///
/// In JSON, a tombstone has no `value` field. `"value": null` is decoded as a value if `V` can be
/// `null`, as `()` and `Option` can. Otherwise it is decoded as a tombstone, because the legacy
/// format uses `null` for tombstones.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LwwEntry<V> {
    /// The ID of the write.
    pub dot: Dot,
    /// The timestamp of the write.
    pub timestamp: Timestamp,
    /// The value, or `None` for a tombstone.
    pub value: Option<V>,
}

impl<V: Ord> LwwEntry<V> {
    /// Compares two entries in last-writer-wins order. The greater entry wins.
    pub fn event_order(&self, other: &Self) -> Ordering {
        let writes = write_order(
            (self.timestamp, self.value.as_ref()),
            (other.timestamp, other.value.as_ref()),
        );
        writes.then_with(|| other.dot.cmp(&self.dot))
    }

    /// Whether this event wins over `other`.
    pub fn wins_over(&self, other: &Self) -> bool {
        self.event_order(other).is_gt()
    }
}

/// A last-writer-wins register for use in causal types. It holds at most one write: a value or a
/// tombstone.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two writes | the higher timestamp wins; on a tie, the smaller value, then the smaller dot |
/// | write and delete | the higher timestamp wins; on a tie, the write |
///
/// **Order and join.** The cell follows the rules of [`DotStore`], and a join keeps only the
/// winning write.
///
/// The delta that `Difference::difference` computes for a peer has no unnecessary dots: it omits
/// the dots of writes that lose to the write in the delta, and no other dot can be left out.
///
/// That delta is not always the least state, in the lattice order, that brings the peer up to date.
/// Suppose that the peer holds the winning write but has not seen the losing writes A and B, so the
/// delta marks both as obsolete. A state that stores A and marks only B as obsolete is lower in the
/// order, and has the same effect on the peer. So does the state with A and B swapped, and no state
/// below both has that effect. No replica can build either state, because the values of losing
/// writes are discarded.
///
/// **Invariants.** At most one write is live. Of two concurrent writes, the greater one by
/// [`LwwEntry::event_order`] stays.
///
/// A winning write can be replaced only by a greater write; it cannot be removed. The cell does not
/// remember the writes that lost. If the winner were removed, a losing write would reappear on just
/// those replicas that receive it late. For this reason, removing a key from an
/// [`OrMap`](crate::OrMap) of these cells does not compile. Write a tombstone instead, or store
/// timestamps and values in an [`MvCell`](crate::MvCell) and read the largest.
///
/// **Cost.** A join compares two entries. That takes constant time, plus a comparison of the values
/// if the timestamps are equal.
///
/// ```
/// use crdt::causal::{Cell, CausalContext, Dot, DotStore};
/// use crdt::store::LwwCell;
/// use crdt::{ReplicaId, Timestamp};
///
/// let a = Dot::new(ReplicaId(1), 1);
/// let b = Dot::new(ReplicaId(2), 1);
/// let mut left = LwwCell::entry(a, Timestamp(5), Some("tea"));
/// let right = LwwCell::entry(b, Timestamp(5), Some("coffee"));
/// let seen_a = CausalContext::from_iter([a]);
/// let seen_b = CausalContext::from_iter([b]);
/// left.join(&seen_a, &right, &seen_b);
/// assert_eq!(left.value(), Some(&"coffee"), "equal times: the smaller value");
/// ```
///
/// **Not for** values where no concurrent write may be lost. Use [`MvCell`](crate::MvCell) instead.
///
/// Source: Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.2.2, extended with a total order on events.
#[doc(alias = "last-writer-wins")]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
pub struct LwwCell<V> {
    live: Option<LwwEntry<V>>,
}

impl<V> LwwCell<V> {
    /// Creates a cell that holds one write. A `value` of `None` creates a tombstone.
    pub const fn entry(dot: Dot, timestamp: Timestamp, value: Option<V>) -> Self {
        Self {
            live: Some(LwwEntry {
                dot,
                timestamp,
                value,
            }),
        }
    }

    /// Returns the current entry, which may be a tombstone, or `None` if the cell is empty.
    pub const fn live(&self) -> Option<&LwwEntry<V>> {
        self.live.as_ref()
    }

    /// Returns the current value, or `None` if the cell is empty or holds a tombstone.
    pub fn value(&self) -> Option<&V> {
        self.live.as_ref().and_then(|e| e.value.as_ref())
    }

    /// Returns the timestamp of the current value or tombstone, or `None` if the cell is empty.
    pub fn timestamp(&self) -> Option<Timestamp> {
        self.live.as_ref().map(|e| e.timestamp)
    }
}

impl<V: Ord> LwwCell<V> {
    /// Stores `new` unless the current entry wins over it. Returns `true` if `new` was stored.
    pub fn write(&mut self, new: LwwEntry<V>) -> bool {
        if self.live.as_ref().is_some_and(|held| held.wins_over(&new)) {
            return false;
        }
        self.live = Some(new);
        true
    }
}

impl<V> Default for LwwCell<V> {
    fn default() -> Self {
        Self { live: None }
    }
}

impl<V: Clone + Ord + core::fmt::Debug + core::hash::Hash> DotStore for LwwCell<V> {
    const FORGETS_LOSERS: bool = true;

    fn is_bottom(&self) -> bool {
        self.live.is_none()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.live.iter().map(|e| e.dot)
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let same_dot = matches!((&self.live, &other.live), (Some(a), Some(b)) if a.dot == b.dot);
        let keeps = self
            .live
            .as_ref()
            .is_some_and(|e| same_dot || !theirs.knows(e.dot));
        let takes = other
            .live
            .as_ref()
            .filter(|e| same_dot || !mine.knows(e.dot));
        match (keeps, takes) {
            (true, None) => false,
            (true, Some(new)) => {
                let wins = self.live.as_ref().is_none_or(|held| new.wins_over(held));
                if wins {
                    self.live = Some(new.clone());
                }
                wins
            }
            (false, new) => {
                let changed = self.live.is_some() || new.is_some();
                self.live = new.cloned();
                changed
            }
        }
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        Self {
            live: self.live.clone().filter(|e| !known.knows(e.dot)),
        }
    }

    fn losers_in(&self, other: &Self) -> CausalContext {
        let both = self.live.as_ref().zip(other.live.as_ref());
        let loser = both.filter(|(mine, theirs)| mine.dot != theirs.dot && mine.wins_over(theirs));
        loser.map(|(_, theirs)| theirs.dot).into_iter().collect()
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let (mine, theirs) = self.live.as_ref().zip(other.live.as_ref())?;
        (mine.dot == theirs.dot && mine != theirs).then_some(mine.dot)
    }

    fn mark_count(&self) -> usize {
        usize::from(self.live.is_some() && self.value().is_none())
    }

    fn heap_bytes(&self) -> usize {
        0
    }
}

impl<V: Clone + Ord + core::fmt::Debug + core::hash::Hash> Edit<'_, LwwCell<V>> {
    /// Writes `value`, or a tombstone if `value` is `None`.
    ///
    /// Returns `false` and changes nothing if the current entry wins over the new write.
    pub fn write(&mut self, timestamp: Timestamp, value: Option<V>) -> bool {
        let (cell, delta, events) = self.parts();
        // The new write's dot is the final tie-breaker. Generate it only if the write wins.
        let new = LwwEntry {
            dot: events.next_dot(),
            timestamp,
            value,
        };
        if let Some(held) = &cell.live {
            if held.wins_over(&new) {
                return false;
            }
            // The winner replaces the loser even if this change has not observed the loser.
            events.supersede(held.dot);
        }
        events.mint();
        cell.live = Some(new);
        delta.clone_from(cell);
        true
    }
}

impl<V: Clone + Ord + core::fmt::Debug + core::hash::Hash> Cell for LwwCell<V> {
    const PROVES_ITSELF: bool = true;

    fn is_visible(&self) -> bool {
        self.value().is_some()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        self.live
            .as_ref()
            .filter(|e| e.value.is_none())
            .map(|e| e.timestamp)
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        match &self.live {
            Some(e) if e.dot.counter == 0 => Err(InvalidBytes::ZeroCounter),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplicaId;

    fn event(replica: u64, timestamp: u64, value: Option<&str>) -> LwwEntry<&str> {
        LwwEntry {
            dot: Dot::new(ReplicaId(replica), 1),
            timestamp: Timestamp(timestamp),
            value,
        }
    }

    #[test]
    fn the_order_is_the_frozen_one() {
        assert!(
            event(1, 6, None).wins_over(&event(2, 5, Some("a"))),
            "later time"
        );
        assert!(
            event(2, 5, Some("z")).wins_over(&event(1, 5, None)),
            "value over tombstone"
        );
        assert!(
            event(2, 5, Some("a")).wins_over(&event(1, 5, Some("b"))),
            "smaller value"
        );
        assert!(
            event(1, 5, Some("a")).wins_over(&event(2, 5, Some("a"))),
            "smaller dot"
        );
        assert!(
            event(1, 5, None).wins_over(&event(2, 5, None)),
            "smaller dot of two tombstones"
        );
    }

    #[test]
    fn a_local_write_that_loses_is_not_visible_for_a_moment() {
        let mut cell = LwwCell::entry(Dot::new(ReplicaId(1), 1), Timestamp(5), Some("a"));
        assert!(!cell.write(event(2, 5, Some("b"))));
        assert_eq!(cell.value(), Some(&"a"));
        assert!(cell.write(event(2, 6, None)));
        assert_eq!(
            (cell.is_visible(), cell.tombstone()),
            (false, Some(Timestamp(6)))
        );
    }

    #[test]
    fn the_time_is_that_of_the_live_event() {
        let cell = LwwCell::entry(Dot::new(ReplicaId(1), 1), Timestamp(5), Some("a"));
        assert_eq!(cell.timestamp(), Some(Timestamp(5)));
        assert_eq!(LwwCell::<&str>::default().timestamp(), None);
    }

    #[test]
    fn one_dot_with_two_contents_is_a_conflict() {
        let cell = |replica, value| LwwCell {
            live: Some(event(replica, 5, value)),
        };
        let mine = cell(1, Some("a"));
        assert_eq!(
            mine.conflict(&cell(1, Some("b"))),
            Some(Dot::new(ReplicaId(1), 1))
        );
        assert_eq!(mine.conflict(&mine), None);
        assert_eq!(mine.conflict(&cell(2, Some("b"))), None, "another event");
        assert_eq!(mine.conflict(&LwwCell::default()), None);
    }
}
