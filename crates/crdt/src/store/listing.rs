//! Listings: the deltas for one key or key range that the replicas of a causal map exchange.

use alloc::sync::Arc;
use alloc::vec::Vec;
use smallvec::SmallVec;

use crate::causal::{CausalContext, Cell, Dot, Knows};
use crate::codec::InvalidBytes;
use crate::store::cut::Interval;

/// The causal context that the sender of a [`KeyListing`] declares for the key.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Claim {
    /// The delta carries no causal context. The sender declares only that it has seen the events in
    /// the cell and those in `KeyListing::covered`.
    ///
    /// This is valid only for a non-empty cell whose writes are
    /// [totally ordered](Cell::PROVES_ITSELF). It keeps the delta's causal metadata at a few bytes
    /// regardless of cluster size.
    Itself,
    /// The delta carries this causal context for the key. The receiver removes each event of the
    /// key that is in this context but not in the delta's cell.
    Context(Arc<CausalContext>),
}

/// A delta for one key: the key's complete cell and the sender's causal context for that key.
///
/// A listing is a small state of the same lattice as the map. Listings can therefore be duplicated,
/// delayed, reordered or lost without corrupting the receiver.
///
/// A listing from [`edit_in_place`](crate::store::MapReplica::edit_in_place) is an exception: its
/// cell and context contain only the events of one change. A replica may join it only after seeing
/// every event of the key that the sender had seen before that change.
///
/// **Invariants.** The [`Claim`] (the sender's causal context) contains the cell's live dots and
/// the [`covered`](Self::covered) dots, which the receiver may record as seen for all keys.
/// [`Claim::Itself`] is used only with a non-empty cell whose writes are totally ordered. The
/// constructor and deserialisation reject any other listing.
#[doc(alias = "key delta")]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct KeyListing<K, C> {
    key: K,
    cell: C,
    claim: Claim,
    #[cfg_attr(
        feature = "serde",
        serde(serialize_with = "crate::causal::dot_list::serialize")
    )]
    covered: SmallVec<[Dot; 1]>,
}

/// A delta for a key range: the complete cells of all keys in the range, and the sender's causal
/// context for them.
///
/// If a key in the range is not listed, the sender has no cell for it. The receiver then removes
/// those of the key's events that the sender has seen.
///
/// **Invariants.** Keys are in ascending order and lie within the range. No cell is empty. The
/// causal context contains all live dots.
#[doc(alias = "range delta")]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct IntervalListing<K, C> {
    interval: Interval<K>,
    cells: Vec<(K, C)>,
    known: Arc<CausalContext>,
}

/// A delta for one key or key range of a map. It holds the complete state (the *cell*) of each key,
/// and the causal context under which the cells were read.
///
/// Replicas use listings for writes, anti-entropy replies, read repair, write-back and the chunks
/// of a full state transfer.
#[doc(alias = "delta")]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(bound(
        serialize = "K: serde::Serialize, C: serde::Serialize",
        deserialize = "K: Ord + serde::Deserialize<'de>, C: Cell + serde::Deserialize<'de>"
    ))
)]
pub enum Listing<K, C> {
    /// A delta for one key.
    Key(KeyListing<K, C>),
    /// A delta for all keys in a range.
    Interval(IntervalListing<K, C>),
}

impl<K, C: Cell> KeyListing<K, C> {
    /// Creates a delta for `key` from its `cell` and the sender's causal context, `claim`.
    ///
    /// `covered` lists, in ascending order, the dots that the receiver may add to its context for
    /// all keys. Each must be an event that affected `key`.
    ///
    /// # Errors
    /// [`InvalidBytes`] if the arguments violate an invariant of this type, for example if the
    /// causal context lacks a live dot of a cell.
    pub fn new(
        key: K,
        cell: C,
        claim: Claim,
        covered: impl IntoIterator<Item = Dot>,
    ) -> Result<Self, InvalidBytes> {
        let listing = Self {
            key,
            cell,
            claim,
            covered: covered.into_iter().collect(),
        };
        listing.validate()?;
        Ok(listing)
    }

    /// Returns the key.
    pub const fn key(&self) -> &K {
        &self.key
    }

    /// Returns the sender's complete cell for the key. The cell is empty if the sender has no entry
    /// for the key.
    pub const fn cell(&self) -> &C {
        &self.cell
    }

    /// Returns the causal context that the sender declares for the key.
    pub const fn claim(&self) -> &Claim {
        &self.claim
    }

    /// Returns the dots of events on this key whose effects the delta includes. The receiver may
    /// record them as seen for all keys, so that anti-entropy does not send them again.
    pub fn covered(&self) -> &[Dot] {
        &self.covered
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.cell.validate()?;
        if self.covered.iter().any(|d| d.counter == 0) {
            return Err(InvalidBytes::ZeroCounter);
        }
        if self.covered.windows(2).any(|w| w[0] >= w[1]) {
            return Err(InvalidBytes::Unsorted("covered dots"));
        }
        match &self.claim {
            Claim::Itself if !C::PROVES_ITSELF || self.cell.is_bottom() => {
                Err(InvalidBytes::Unproven)
            }
            Claim::Itself => Ok(()),
            Claim::Context(known) => {
                if !self.cell.dot_ranges().all(|run| known.contains_range(run)) {
                    return Err(InvalidBytes::LiveDotUnknown);
                }
                if !self.covered.iter().all(|d| known.contains(*d)) {
                    return Err(InvalidBytes::CoveredDotUnknown);
                }
                Ok(())
            }
        }
    }
}

impl<K, C: Cell> Knows for KeyListing<K, C> {
    fn knows(&self, dot: Dot) -> bool {
        match &self.claim {
            Claim::Itself => self.covered.contains(&dot) || self.cell.is_live(dot),
            Claim::Context(known) => known.contains(dot),
        }
    }

    fn as_context(&self) -> Option<&CausalContext> {
        match &self.claim {
            Claim::Itself => None,
            Claim::Context(known) => Some(known),
        }
    }
}

impl<K: Ord, C: Cell> IntervalListing<K, C> {
    /// Creates a delta from all `cells` in `interval`. The causal context `known` applies to every
    /// key in the interval.
    ///
    /// # Errors
    /// [`InvalidBytes`] if the arguments violate an invariant of this type, for example if the
    /// causal context lacks a live dot of a cell.
    pub fn new(
        interval: Interval<K>,
        cells: Vec<(K, C)>,
        known: Arc<CausalContext>,
    ) -> Result<Self, InvalidBytes> {
        let listing = Self {
            interval,
            cells,
            known,
        };
        listing.validate()?;
        Ok(listing)
    }

    /// Creates a listing from the entries of a valid map, without checking them again.
    pub(crate) fn of_valid_map(
        interval: Interval<K>,
        cells: Vec<(K, C)>,
        known: Arc<CausalContext>,
    ) -> Self {
        let listing = Self {
            interval,
            cells,
            known,
        };
        debug_assert_eq!(listing.validate(), Ok(()));
        listing
    }

    /// Returns the key range that the delta describes.
    pub const fn interval(&self) -> &Interval<K> {
        &self.interval
    }

    /// Returns the keys and cells in key order. The sender has no entry for any other key in the
    /// range.
    pub fn cells(&self) -> &[(K, C)] {
        &self.cells
    }

    /// Returns the sender's causal context, which applies to every key in the range.
    pub const fn known(&self) -> &Arc<CausalContext> {
        &self.known
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        if self.cells.windows(2).any(|w| w[0].0 >= w[1].0) {
            return Err(InvalidBytes::Unsorted("listed keys"));
        }
        let ends = [self.cells.first(), self.cells.last()];
        if ends
            .into_iter()
            .flatten()
            .any(|(key, _)| !self.interval.contains(key))
        {
            return Err(InvalidBytes::KeyOutside);
        }
        for (_, cell) in &self.cells {
            cell.validate()?;
            if cell.is_bottom() {
                return Err(InvalidBytes::Empty("a listed cell"));
            }
            if !cell.dot_ranges().all(|run| self.known.contains_range(run)) {
                return Err(InvalidBytes::LiveDotUnknown);
            }
        }
        Ok(())
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::{Claim, IntervalListing, KeyListing};
    use crate::causal::{CausalContext, Cell, Dot};
    use crate::store::cut::Interval;
    use alloc::sync::Arc;
    use alloc::vec::Vec;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer};

    impl<'de, K: Deserialize<'de>, C: Cell + Deserialize<'de>> Deserialize<'de> for KeyListing<K, C> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            struct Wire<K, C> {
                key: K,
                cell: C,
                claim: Claim,
                #[serde(deserialize_with = "crate::causal::dot_list::deserialize")]
                covered: smallvec::SmallVec<[Dot; 1]>,
            }
            let Wire {
                key,
                cell,
                claim,
                covered,
            } = Wire::deserialize(deserializer)?;
            let listing = Self {
                key,
                cell,
                claim,
                covered,
            };
            listing.validate().map_err(D::Error::custom)?;
            Ok(listing)
        }
    }

    impl<'de, K, C> Deserialize<'de> for IntervalListing<K, C>
    where
        K: Ord + Deserialize<'de>,
        C: Cell + Deserialize<'de>,
    {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            #[serde(bound(deserialize = "K: Ord + Deserialize<'de>, C: Deserialize<'de>"))]
            struct Wire<K, C> {
                interval: Interval<K>,
                cells: Vec<(K, C)>,
                known: CausalContext,
            }
            let wire = Wire::deserialize(deserializer)?;
            Self::new(wire.interval, wire.cells, Arc::new(wire.known)).map_err(D::Error::custom)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::LwwCell;
    use crate::{ReplicaId, Timestamp};

    #[test]
    fn a_listing_that_proves_itself_knows_its_live_and_its_covered_events() {
        let dot = |counter| Dot::new(ReplicaId(1), counter);
        let cell = LwwCell::entry(dot(3), Timestamp(1), Some('a'));
        let listing = KeyListing::new("key", cell, Claim::Itself, [dot(1)]).expect("valid");
        let known: Vec<u64> = (1..=4).filter(|c| listing.knows(dot(*c))).collect();
        assert_eq!(known, [1, 3]);
        assert_eq!(listing.as_context(), None);
    }

    #[test]
    fn a_listing_that_claims_a_context_knows_that() {
        let dot = Dot::new(ReplicaId(1), 1);
        let known: Arc<CausalContext> = Arc::new([dot].into_iter().collect());
        let claim = Claim::Context(Arc::clone(&known));
        let listing = KeyListing::new("key", LwwCell::<char>::default(), claim, []).expect("valid");
        assert!(listing.knows(dot) && !listing.knows(Dot::new(ReplicaId(1), 2)));
        assert_eq!(listing.as_context(), Some(&*known));
    }
}
