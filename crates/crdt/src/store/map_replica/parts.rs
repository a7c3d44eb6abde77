//! Splits an anti-entropy reply into parts, so that the peer need not store an additional causal
//! context for each key.
//!
//! A key's delta must declare the events that its cell has replaced. The whole local context
//! includes those events, but also the events of later parts, which the peer would have to store as
//! an additional context of that one key. The event log shows which events belong to the key, so
//! the delta declares only those.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use smallvec::SmallVec;

use super::answers::{Budget, Delta, Truncated};
use crate::causal::{CausalContext, Cell, Dot, DotRange};
use crate::lattice::Lattice as _;
use crate::store::key_index::KeyIndex;
use crate::store::knowledge::Knowledge;
use crate::store::map_replica::MapReplica;

/// The most events outside a reply that a key's delta lists. With more, the delta carries the whole
/// local context, which is shorter.
const MAX_OTHER_EVENTS: usize = 16;

/// Raises that limit for large values, to one event for this many bytes of the value. A replica
/// that allows forgetting sends the value again in each reply that has an event of its key.
const VALUE_BYTES_PER_EVENT: usize = 64;

/// The events of the local base context that a reply must account for, besides those that it lists.
struct Traced<'a> {
    /// The events that `index` assigns to their keys.
    events: CausalContext,
    /// The remaining events, which both replicas have.
    common: CausalContext,
    index: &'a KeyIndex,
}

/// The events in `Traced` that belong to one key, and that the reply would not list otherwise.
#[derive(Default)]
struct Others {
    dots: Vec<Dot>,
    /// Whether `dots` is complete. If not, the key's delta needs the whole local context.
    are_all: bool,
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> MapReplica<K, C> {
    /// Computes a reply like [`delta_since`](Self::delta_since), but leaves out the `queued`
    /// events, which are already in flight to the peer. [`Delta::complete`] disregards those
    /// events.
    ///
    /// If the cells need a causal context, a partial reply adds all events that the peer lacks to
    /// `index`. Keep that for the next part, and use it for no other map. Such a reply also covers
    /// up to 16 later events of each key beyond the budget, or more for a large value.
    ///
    /// If this replica [forgets](Self::forgets), the deltas leave out the events that both replicas
    /// have. The peer [completes](Self::completed) them with this replica's base context.
    ///
    /// Only for the crate `replica`. Any release may remove it.
    ///
    /// # Errors
    /// [`Truncated`] if a missing event is no longer in the log.
    #[doc(hidden)]
    pub fn delta_apart_from(
        &self,
        remote: &Knowledge<K>,
        queued: &CausalContext,
        index: &mut KeyIndex,
        budget: Budget,
        weigh: impl Fn(&K, &C) -> usize,
    ) -> Result<Delta<K, C>, Truncated> {
        let needs_no_context = C::PROVES_ITSELF && !self.forgets();
        if needs_no_context && queued.is_empty() {
            return self.delta_since(remote, budget, weigh);
        } else if needs_no_context {
            return self.delta_since(&remote.with_events(queued), budget, weigh);
        }
        let missing = self.missing_from(remote);
        let named = self.name_events(&missing.difference(queued), budget, &weigh)?;
        let nothing = CausalContext::default();
        let is_whole = named.is_all && queued.is_empty();
        let is_plain = |(held, dots): &(Option<&C>, SmallVec<[Dot; 1]>)| {
            held.is_some_and(|cell| self.proves_itself(cell, dots))
        };
        let traced = (!named.by_key.values().all(is_plain))
            .then(|| self.trace(remote, if is_whole { &nothing } else { &missing }, index))
            .flatten();
        let mut listings = Vec::new();
        for (key, entry) in named.by_key {
            let traced = traced.as_ref().filter(|_| !is_plain(&entry));
            let (held, mut dots) = entry;
            let cell = held.cloned().unwrap_or_default();
            let others = traced.map_or_else(Others::default, |it| {
                let repeated = held.filter(|_| self.forgets());
                it.others_of(key, &dots, repeated.map_or(0, |cell| weigh(key, cell)))
            });
            // Cover the key's later events now, so that they enter the peer's base context.
            // Otherwise the peer would keep them as an additional context of this key.
            let is_later = |dot: &Dot| missing.contains(*dot) && self.log.key(*dot) == Some(key);
            dots.extend(others.dots.iter().copied().filter(is_later));
            dots.sort_unstable();
            listings.push(self.list(key.clone(), cell, dots.clone(), |known| {
                let Some(traced) = traced.filter(|_| others.are_all) else {
                    return self.events_of(known);
                };
                let live = held.into_iter().flat_map(|cell| cell.dot_ranges());
                let own = dots.iter().copied().chain(others.dots).map(DotRange::from);
                self.claim_beyond(known, &traced.common, own.chain(live))
            }));
        }
        // Skip the additional contexts while events are queued, because they mostly hold those
        // events.
        let complete = named.is_all
            && (!queued.is_empty()
                || self.list_exceptions(remote, budget, named.bytes, weigh, &mut listings));
        Ok(Delta { listings, complete })
    }

    /// Indexes the `missing` events, and those that the peer has beyond a gap. Returns `None` if
    /// some missing event is in neither the log nor the index.
    fn trace<'a>(
        &self,
        remote: &Knowledge<K>,
        missing: &CausalContext,
        index: &'a mut KeyIndex,
    ) -> Option<Traced<'a>> {
        index.add(&self.log, missing, self.map.entries.hasher());
        if !missing.difference(index.indexed()).is_empty() {
            return None;
        }
        if self.forgets() {
            return Some(Traced {
                events: missing.clone(),
                common: CausalContext::default(),
                index,
            });
        }
        let shared = self.knowledge().base().intersection(remote.base());
        let beyond_gaps = self
            .closed
            .existing(shared.ranges().filter(|run| run.first > 1).collect());
        index.add(&self.log, &beyond_gaps, self.map.entries.hasher());
        let mut events = beyond_gaps.intersection(index.indexed());
        let common = shared.difference(&events);
        events.join(missing);
        Some(Traced {
            common,
            events,
            index,
        })
    }
}

impl Traced<'_> {
    /// Returns the traced events of `key` besides the `named` ones. `repeated_bytes` is the size of
    /// the value that each later reply with such an event would send again. If the events exceed
    /// the limit, the result has only some of them, or none if `repeated_bytes` is 0.
    fn others_of(&self, key: &impl Hash, named: &[Dot], repeated_bytes: usize) -> Others {
        let limit = (repeated_bytes / VALUE_BYTES_PER_EVENT).max(MAX_OTHER_EVENTS);
        let mut dots = Vec::new();
        if !self.events.is_empty() {
            let is_other =
                |dot: &Dot| self.events.contains(*dot) && named.binary_search(dot).is_err();
            let all = self.index.events_of(key).iter().rev().copied();
            dots.extend(all.filter(is_other).take(limit + 1));
        }
        let are_all = dots.len() <= limit;
        if !are_all && repeated_bytes == 0 {
            dots.clear();
        }
        Others { dots, are_all }
    }
}
