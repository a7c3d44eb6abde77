//! Anti-entropy replies and full state transfers.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::OnceCell;
use core::fmt::Debug;
use core::hash::Hash;
use smallvec::SmallVec;

use crate::causal::{CausalContext, Cell, Dot, DotRange};
use crate::lattice::Lattice;
use crate::store::cut::{Cut, Interval};
use crate::store::knowledge::{Knowledge, Known};
use crate::store::listing::{IntervalListing, Listing};
use crate::store::map_replica::MapReplica;

/// The size limit for one anti-entropy reply or transfer chunk.
///
/// A reply always includes at least one listing if there is anything to send, even if that exceeds
/// the limit. This guarantees progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Budget {
    /// The limit on the number of missing events that one anti-entropy reply covers. For a transfer
    /// chunk or another delta of a key range, it limits the number of keys instead.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub events: usize,
    /// The limit on the total size of the entries, as measured by the caller's `weigh` function.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub bytes: usize,
}

/// An anti-entropy reply: the updates that a peer lacks, computed from the peer's causal context.
///
/// [`MapReplica::delta_since`] creates it.
#[derive(Debug, Clone)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(bound(
        serialize = "K: serde::Serialize, C: serde::Serialize",
        deserialize = "K: Ord + serde::Deserialize<'de>, C: Cell + serde::Deserialize<'de>"
    ))
)]
pub struct Delta<K, C> {
    /// The deltas for the peer to join. If they do not all fit into the budget, this is the first
    /// batch.
    pub listings: Vec<Listing<K, C>>,
    /// Whether the peer will have seen everything that the sender has seen, once it has joined the
    /// listings.
    pub complete: bool,
}

/// The error returned when a peer lacks events that are no longer in the event log.
///
/// The peer needs a full state transfer; see [`MapReplica::transfer_chunk`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[error(
    "the peer lacks events that are no longer in the event log; it needs a full state transfer"
)]
pub struct Truncated;

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Truncated {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(crate::codec::wire::Null)?
        } else {
            deserializer.deserialize_unit_struct("Truncated", crate::codec::wire::Null)?
        };
        Ok(Self)
    }
}

/// One chunk of a full state transfer.
#[doc(alias = "state transfer")]
#[derive(Debug, Clone)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(bound(
        serialize = "K: serde::Serialize, C: serde::Serialize",
        deserialize = "K: Ord + serde::Deserialize<'de>, C: Cell + serde::Deserialize<'de>"
    ))
)]
pub struct TransferChunk<K, C> {
    /// Deltas for consecutive key ranges. The first range begins at the requested position.
    pub listings: Vec<Listing<K, C>>,
    /// The position at which the next chunk starts, or `None` if this is the last chunk.
    pub next: Option<Cut<K>>,
}

/// The events that fit into one reply.
pub(super) struct Named<'a, K, C> {
    /// The cell and the events of each key.
    pub(super) by_key: BTreeMap<&'a K, (Option<&'a C>, SmallVec<[Dot; 1]>)>,
    pub(super) bytes: usize,
    /// Whether no event is left for a further reply.
    pub(super) is_all: bool,
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> MapReplica<K, C> {
    /// Computes the updates that a peer with the causal context `remote` lacks, up to `budget`.
    ///
    /// The delta first covers the events that are missing from the peer's base context. It then
    /// covers the key ranges for which this replica has additional context that the peer lacks.
    /// `weigh` must return the number of bytes that a key and its cell count against the budget.
    ///
    /// # Errors
    /// [`Truncated`] if a missing event is no longer in the log. The peer then needs a full state
    /// transfer.
    #[doc(alias = "anti-entropy")]
    pub fn delta_since(
        &self,
        remote: &Knowledge<K>,
        budget: Budget,
        weigh: impl Fn(&K, &C) -> usize,
    ) -> Result<Delta<K, C>, Truncated> {
        let missing = self.missing_from(remote);
        let Named {
            by_key,
            bytes,
            is_all: all_named,
        } = self.name_events(&missing, budget, &weigh)?;
        // Computed lazily, because most cells can be merged without a causal context.
        let shared = OnceCell::new();
        let shared = || shared.get_or_init(|| self.knowledge().base().intersection(remote.base()));
        let mut listings: Vec<_> = by_key
            .into_iter()
            .map(|(key, (held, dots))| {
                let cell = held.cloned().unwrap_or_default();
                let covered = dots.clone();
                self.list(key.clone(), cell, covered, |known| {
                    if all_named {
                        let live = held.into_iter().flat_map(|cell| cell.dot_ranges());
                        let dots = dots.iter().copied().map(DotRange::from);
                        self.claim_beyond(known, shared(), dots.chain(live))
                    } else {
                        self.events_of(known)
                    }
                })
            })
            .collect();
        let mut complete = all_named;
        if all_named {
            complete = self.list_exceptions(remote, budget, bytes, weigh, &mut listings);
        }
        Ok(Delta { listings, complete })
    }

    /// Returns the events of the base context that `remote` lacks, apart from lost ones.
    pub(super) fn missing_from(&self, remote: &Knowledge<K>) -> CausalContext {
        self.closed
            .existing(self.knowledge().base().difference(remote.base()))
    }

    /// Groups the first of the `missing` events by their keys, as far as they fit into `budget`.
    pub(super) fn name_events(
        &self,
        missing: &CausalContext,
        budget: Budget,
        weigh: impl Fn(&K, &C) -> usize,
    ) -> Result<Named<'_, K, C>, Truncated> {
        let mut by_key: BTreeMap<&K, (Option<&C>, SmallVec<[Dot; 1]>)> = BTreeMap::new();
        let mut events = 0_usize;
        let mut bytes = 0_usize;
        'ranges: for range in missing.ranges() {
            for (dot, key) in self.log.names(range) {
                if events > 0 && (events >= budget.events || bytes >= budget.bytes) {
                    break 'ranges;
                }
                let key = key.ok_or(Truncated)?;
                let (_, dots) = by_key.entry(key).or_insert_with(|| {
                    let cell = self.map.get(key);
                    bytes += cell.map_or(0, |cell| weigh(key, cell));
                    (cell, SmallVec::new())
                });
                dots.push(dot);
                events += 1;
            }
        }
        let is_all = events as u64 == missing.event_count();
        Ok(Named {
            by_key,
            bytes,
            is_all,
        })
    }

    /// Returns the chunk of a full state transfer that starts at `from` and is limited by `budget`.
    ///
    /// Neither side keeps state for the transfer. The receiver may fetch chunks from different
    /// replicas, at any time and in any order. Each chunk adds causal context for its own key
    /// range. Once the chunks cover all keys, the events common to all ranges move into the
    /// receiver's base context.
    ///
    /// `weigh` must return the number of bytes that a key and its cell count against the budget.
    #[doc(alias = "state transfer")]
    pub fn transfer_chunk(
        &self,
        from: &Cut<K>,
        budget: Budget,
        weigh: impl Fn(&K, &C) -> usize,
    ) -> TransferChunk<K, C> {
        let Some(rest) = Interval::new(from.clone(), Cut::AboveAll) else {
            return TransferChunk {
                listings: Vec::new(),
                next: None,
            };
        };
        let (chunk, next) = self.cut(rest, budget, &mut 0, weigh);
        let parts = self.knowledge().within(&chunk).into_iter();
        let listings = parts
            .map(|(part, known)| self.list_interval(part, known))
            .collect();
        TransferChunk { listings, next }
    }

    /// Appends deltas for the key ranges whose additional context `remote` lacks. Returns `true` if
    /// all of them fit into the budget.
    pub(super) fn list_exceptions(
        &self,
        remote: &Knowledge<K>,
        budget: Budget,
        mut bytes: usize,
        weigh: impl Fn(&K, &C) -> usize,
        listings: &mut Vec<Listing<K, C>>,
    ) -> bool {
        for (interval, beyond) in self.knowledge().exceptions() {
            let parts = remote.within(&interval).into_iter();
            for (part, _) in parts.filter(|(_, theirs)| !theirs.includes(beyond)) {
                if !listings.is_empty()
                    && (listings.len() >= budget.events || bytes >= budget.bytes)
                {
                    return false;
                }
                let (fitting, rest) = self.cut(part, budget, &mut bytes, &weigh);
                let known = self.knowledge().within(&fitting).into_iter();
                listings.extend(known.map(|(part, known)| self.list_interval(part, known)));
                if rest.is_some() {
                    return false;
                }
            }
        }
        true
    }

    /// Splits `interval` after the key that exhausts the budget. Returns the first part, and the
    /// start of the remainder if there is one.
    fn cut(
        &self,
        interval: Interval<K>,
        budget: Budget,
        bytes: &mut usize,
        weigh: impl Fn(&K, &C) -> usize,
    ) -> (Interval<K>, Option<Cut<K>>) {
        let mut keys = 0_usize;
        let last = self.map.within(&interval).find(|(key, cell)| {
            keys += 1;
            *bytes = bytes.saturating_add(weigh(key, cell));
            keys >= budget.events || *bytes >= budget.bytes
        });
        let end = last
            .map(|(key, _)| Cut::After(key.clone()))
            .filter(|end| end < interval.end());
        let fitting = end
            .clone()
            .and_then(|end| Interval::new(interval.start().clone(), end));
        (fitting.unwrap_or(interval), end)
    }

    fn list_interval(&self, interval: Interval<K>, known: Known<'_>) -> Listing<K, C> {
        let cells = self
            .map
            .within(&interval)
            .map(|(k, c)| (k.clone(), c.clone()))
            .collect();
        let known = Arc::new(known.to_context());
        Listing::Interval(IntervalListing::of_valid_map(interval, cells, known))
    }

    /// Builds the causal context for one key's delta from `shared`, `dots` and the key's additional
    /// context.
    ///
    /// `shared` is the intersection of both replicas' base contexts. Omitting the rest of the local
    /// base saves the peer from storing it as additional context for this key. `dots` are the key's
    /// missing and live events. The live events are redundant unless a peer has reported the wrong
    /// key for an event.
    pub(super) fn claim_beyond(
        &self,
        known: Known<'_>,
        shared: &CausalContext,
        dots: impl Iterator<Item = DotRange>,
    ) -> CausalContext {
        let mut claim = shared.clone();
        claim.extend(dots);
        if let Some(beyond) = known.beyond() {
            claim.join(beyond);
        }
        self.closed.without_tails(claim)
    }
}
