//! Removing last-writer-wins entries without hearing from all replicas.
//!
//! A last-writer-wins cell drops a write that loses, and no event records that. This is harmless
//! while the winner stays, because any replica that has seen both writes drops the same one. A
//! *removal* is an event that empties a cell, and so takes the winner away.
//!
//! **Invariant (I6).** If a replica has seen a write that is not live there, then its live entry
//! wins over that write, or it has seen an event whose deltas all declare that write obsolete.
//! Replicas with equal causal contexts therefore have equal cells. Two rules keep the invariant:
//!
//! 1. A delta that covers any event besides its live one carries the key's causal context.
//! 2. If a join leaves a cell lower than one of its two inputs, the replica *repeats the removal*
//!    with an event of its own. It need not if its state of the key now equals the sender's.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use super::{MapReplica, Written};
use crate::causal::{CausalContext, Cell, Knows};
use crate::store::listing::{Claim, IntervalListing, KeyListing, Listing};

/// The keys whose cell a join has left lower than one of its inputs, each with the causal context
/// that the sender declared for it. For a key without a context, the removal must always be
/// repeated.
pub(super) type Lowered<K> = BTreeMap<K, Option<Arc<CausalContext>>>;

/// How a join changes the rank of a cell.
enum Descent {
    None,
    /// The result is the sender's cell, which is lower than the local one.
    ToTheirs,
    /// The result is lower than the sender's cell.
    BelowTheirs,
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> MapReplica<K, C> {
    /// Prepares a map of last-writer-wins cells for [`forget`](Self::forget). All its replicas must
    /// call this before they exchange any delta, and [`repeat_removals`](Self::repeat_removals) after
    /// each message.
    ///
    /// Only for the crate `replica`. Any release may remove it.
    #[doc(hidden)]
    pub fn allow_forgetting(&mut self) {
        self.lowered = C::PROVES_ITSELF.then(Lowered::new);
    }

    /// Returns whether [`allow_forgetting`](Self::allow_forgetting) has had an effect.
    #[doc(hidden)]
    pub const fn forgets(&self) -> bool {
        self.lowered.is_some()
    }

    /// Removes all writes of `key` that this replica has seen, with an event that leaves no
    /// tombstone.
    ///
    /// Only for the crate `replica`. Any release may remove it.
    ///
    /// # Panics
    /// If the cells are last-writer-wins, and forgetting is not [allowed](Self::allow_forgetting).
    #[doc(hidden)]
    pub fn forget(&mut self, key: K) -> Written<K, C> {
        assert!(
            self.forgets() || !C::FORGETS_LOSERS,
            "forgetting is not allowed"
        );
        self.replace(key, C::default())
    }

    /// Returns the delta to join in place of `listing`, which came in a reply with the base context
    /// `sender`. Returns `None` if `listing` itself will do.
    ///
    /// The deltas of [`delta_apart_from`](Self::delta_apart_from) leave out the events that both
    /// replicas have. This method adds such an event to the delta's context if it is live here.
    #[doc(hidden)]
    pub fn completed(
        &self,
        listing: &Listing<K, C>,
        sender: &CausalContext,
    ) -> Option<Listing<K, C>> {
        let (true, Listing::Key(entry)) = (self.forgets(), listing) else {
            return None;
        };
        let Claim::Context(known) = entry.claim() else {
            return None;
        };
        let held = self.map.get(entry.key())?;
        let mut known = CausalContext::clone(known);
        known.extend(held.dots().filter(|dot| sender.contains(*dot)));
        let claim = Claim::Context(Arc::new(known));
        let covered = entry.covered().iter().copied();
        let completed = KeyListing::new(entry.key().clone(), entry.cell().clone(), claim, covered);
        completed.ok().map(Listing::Key)
    }

    /// Repeats the removals that the joins since the previous call require (rule 2 in the module
    /// documentation), and returns the new events. The caller must persist them together with those
    /// joins. `sender` is the sender's base context, as for [`completed`](Self::completed), or
    /// empty.
    ///
    /// Takes time linear in the logged events that the sender lacked, if any cell was lowered.
    #[doc(hidden)]
    pub fn repeat_removals(&mut self, sender: &CausalContext) -> Vec<Written<K, C>> {
        let Some(mut lowered) = self
            .lowered
            .as_mut()
            .filter(|it| !it.is_empty())
            .map(core::mem::take)
        else {
            return Vec::new();
        };
        self.check_senders(&mut lowered, sender);
        let repeated = lowered.into_iter().filter(|(_, known)| known.is_none());
        repeated
            .map(|(key, _)| {
                let cell = self.map.get(&key).cloned().unwrap_or_default();
                self.replace(key, cell)
            })
            .collect()
    }

    /// Clears the context in `lowered` of each key for which this replica may have an event that
    /// the sender lacked, so that the key's removal is repeated.
    fn check_senders(&self, lowered: &mut Lowered<K>, sender: &CausalContext) {
        let ahead = self.knowledge().base().difference(sender);
        let mut unknown = CausalContext::default();
        let mut previous = None;
        for (key, claim) in lowered.iter_mut() {
            let beyond = self.knowledge().of_key(key).beyond();
            claim.take_if(|known| beyond.is_some_and(|it| !sender.includes(&it.difference(known))));
            if let Some(known) = claim
                && previous.replace(Arc::as_ptr(known)) != Some(Arc::as_ptr(known))
            {
                unknown.extend(ahead.difference(known).ranges());
            }
        }
        for (dot, key) in unknown.ranges().flat_map(|range| self.log.names(range)) {
            let Some(key) = key else {
                // An event that the log lacks may belong to any key.
                return lowered.values_mut().for_each(|claim| *claim = None);
            };
            if let Some(claim) = lowered.get_mut(key) {
                claim.take_if(|known| !known.contains(dot));
            }
        }
    }

    /// Records the keys that joining `listing` will lower.
    pub(super) fn note_lowered(&mut self, listing: &Listing<K, C>) {
        let Some(mut lowered) = self.lowered.take() else {
            return;
        };
        let mut note = |key: &K, descent, known: Option<&Arc<CausalContext>>| {
            let known = match descent {
                Descent::None => return,
                Descent::ToTheirs if !lowered.contains_key(key) => known.cloned(),
                Descent::ToTheirs | Descent::BelowTheirs => None,
            };
            lowered.insert(key.clone(), known);
        };
        match listing {
            Listing::Key(entry) => match entry.claim() {
                Claim::Itself if only_live(entry.cell(), entry.covered()) => {}
                claim => {
                    let mine = self.knowledge().of_key(entry.key());
                    let (known, has_news) = match claim {
                        Claim::Itself => {
                            (None, !entry.covered().iter().all(|dot| mine.knows(*dot)))
                        }
                        Claim::Context(known) => (Some(known), !mine.includes(known)),
                    };
                    note(
                        entry.key(),
                        self.descent(entry.key(), entry.cell(), entry, has_news),
                        known,
                    );
                }
            },
            Listing::Interval(range) => {
                let known = range.known();
                self.visit_contested(range, |key, theirs| {
                    let has_news = !self.knowledge().of_key(key).includes(known);
                    note(
                        key,
                        self.descent(key, theirs, &**known, has_news),
                        Some(known),
                    );
                });
            }
        }
        self.lowered = Some(lowered);
    }

    /// Visits the keys in `range` for which one side may know that the other's entry is obsolete,
    /// each with the sender's cell.
    fn visit_contested(&self, range: &IntervalListing<K, C>, mut visit: impl FnMut(&K, &C)) {
        let absent = C::default();
        for (key, mine) in self.map.within(range.interval()) {
            let listed = range
                .cells()
                .binary_search_by(|(listed, _)| listed.cmp(key));
            let theirs = listed.map_or(&absent, |at| &range.cells()[at].1);
            if !theirs.dots().eq(mine.dots()) {
                visit(key, theirs);
            }
        }
        for (key, theirs) in range.cells() {
            let mine = self.knowledge().of_key(key);
            if theirs.dots().any(|dot| mine.knows(dot)) && self.map.get(key).is_none() {
                visit(key, theirs);
            }
        }
    }

    /// Compares the result of a join with its inputs. A stale delta that brings no new event and
    /// does not lower the local cell counts as `Descent::None`.
    fn descent(&self, key: &K, theirs: &C, known: &impl Knows, has_news: bool) -> Descent {
        let mine = self.map.get(key).cloned().unwrap_or_default();
        let mut joined = mine.clone();
        joined.join(&self.knowledge().of_key(key), theirs, known);
        let is_above = |cell: &C| {
            !cell.is_bottom() && (joined.is_bottom() || !cell.losers_in(&joined).is_empty())
        };
        match (is_above(&mine), is_above(theirs)) {
            (true, false) => Descent::ToTheirs,
            (is_lowered, true) if is_lowered || has_news => Descent::BelowTheirs,
            _ => Descent::None,
        }
    }
}

/// Returns whether a delta covers no event besides those that are live in its cell.
pub(super) fn only_live(cell: &impl Cell, covered: &[crate::causal::Dot]) -> bool {
    covered.iter().all(|dot| cell.is_live(*dot))
}
