//! Anti-entropy replies whose parts leave the peer no additional context for single keys.
//!
//! A key's delta needs the events that its cell has replaced. The whole local context has those, but
//! also the events of later parts, which the peer could only store for that one key. The event log
//! tells which of those belong to the key.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use super::answers::{Budget, Delta, Named, Truncated};
use crate::causal::{CausalContext, Cell, Dot, DotRange};
use crate::store::knowledge::Knowledge;
use crate::store::map_replica::MapReplica;

/// A key with more events outside a reply gets the whole local context, which is shorter.
const MAX_OTHER_EVENTS: usize = 16;

/// Where the events outside a reply belong.
struct Others<'a, K> {
    /// The events that both replicas have, without those that were traced to their keys.
    common: CausalContext,
    /// The other events of the reply's keys, if there are any.
    by_key: BTreeMap<&'a K, Vec<Dot>>,
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> MapReplica<K, C> {
    /// Computes a reply like [`delta_since`](Self::delta_since), for a peer to which the `queued`
    /// events are on their way. [`Delta::complete`] disregards those.
    ///
    /// If the cells need a causal context, this reads the log for all events that the peer lacks. The
    /// reply then also covers up to 16 later events of each key, beyond the budget.
    /// Only for the crate `replica`. Any release may remove it.
    ///
    /// # Errors
    /// [`Truncated`] if a missing event is no longer in the log.
    #[doc(hidden)]
    pub fn delta_apart_from(
        &self,
        remote: &Knowledge<K>,
        queued: &CausalContext,
        budget: Budget,
        weigh: impl Fn(&K, &C) -> usize,
    ) -> Result<Delta<K, C>, Truncated> {
        if C::PROVES_ITSELF && queued.is_empty() {
            return self.delta_since(remote, budget, weigh);
        } else if C::PROVES_ITSELF {
            return self.delta_since(&remote.with_events(queued), budget, weigh);
        }
        let missing = self.missing_from(remote);
        let named = self.name_events(&missing.difference(queued), budget, &weigh)?;
        let others = self.trace_others(remote, &missing, &named);
        let mut listings = Vec::new();
        for (key, (held, mut dots)) in named.by_key {
            let cell = held.cloned().unwrap_or_default();
            let traced = others.as_ref().and_then(|others| others.of_key(key));
            let (common, rest) = traced.unzip();
            let rest = rest.unwrap_or_default();
            // The key's later events join the peer's base now, or they would stay with this key.
            dots.extend(rest.iter().copied().filter(|dot| missing.contains(*dot)));
            dots.sort_unstable();
            listings.push(self.list(key.clone(), cell, dots.clone(), |known| {
                let Some(common) = common else {
                    return self.events_of(known);
                };
                let live = held.into_iter().flat_map(|cell| cell.dot_ranges());
                let own = dots.iter().chain(rest).copied().map(DotRange::from);
                self.claim_beyond(known, common, own.chain(live))
            }));
        }
        // The additional contexts mostly name the queued events.
        let complete = named.is_all
            && (!queued.is_empty()
                || self.list_exceptions(remote, budget, named.bytes, weigh, &mut listings));
        Ok(Delta { listings, complete })
    }

    /// Looks up the events that the peer lacks or has beyond a gap. Returns `None` if the reply has
    /// no key, or if the log lacks a missing event.
    fn trace_others<'a>(
        &'a self,
        remote: &Knowledge<K>,
        missing: &CausalContext,
        named: &Named<'a, K, C>,
    ) -> Option<Others<'a, K>> {
        if named.by_key.is_empty() {
            return None;
        }
        let mut by_key = BTreeMap::<&K, Vec<Dot>>::new();
        let mut note = |dot, key: &'a K| {
            if named.by_key.contains_key(key) {
                let dots = by_key.entry(key).or_default();
                if dots.len() <= MAX_OTHER_EVENTS {
                    dots.push(dot);
                }
            }
        };
        let in_reply = named
            .by_key
            .values()
            .flat_map(|(_, dots)| dots.iter().copied());
        for range in missing.difference(&in_reply.collect()).ranges() {
            for (dot, key) in self.log.names(range) {
                note(dot, key?);
            }
        }
        let shared = self.knowledge().base().intersection(remote.base());
        let beyond_gaps = self
            .closed
            .existing(shared.ranges().filter(|run| run.first > 1).collect());
        let mut traced = CausalContext::default();
        for range in beyond_gaps.ranges() {
            // A range may be far longer than the log.
            for (dot, key) in self
                .log
                .names(range)
                .map_while(|(dot, key)| Some((dot, key?)))
            {
                note(dot, key);
                traced.insert(dot);
            }
        }
        let common = shared.difference(&traced);
        Some(Others { common, by_key })
    }
}

impl<K: Ord> Others<'_, K> {
    /// Returns the common context and the other events of `key`, unless those are too many.
    fn of_key(&self, key: &K) -> Option<(&CausalContext, &[Dot])> {
        let dots = self.by_key.get(key).map_or(&[][..], Vec::as_slice);
        (dots.len() <= MAX_OTHER_EVENTS).then_some((&self.common, dots))
    }
}
