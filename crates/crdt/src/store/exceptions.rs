//! Exceptions: the causal context that key ranges have in addition to a map's base context.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::causal::CausalContext;
use crate::lattice::Lattice;
use crate::store::cut::{Cut, Interval};

/// A step function from keys to contexts beyond the base; nearly always empty.
///
/// Each entry (a *step*) applies from its bound up to the next entry's bound. Keys before the first
/// step have no additional context.
///
/// **Invariants.** Adjacent steps differ, and the first step is not empty. The last step is empty
/// or extends to the end of the key space. Equal functions therefore have equal maps.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Exceptions<K> {
    steps: BTreeMap<Cut<K>, Arc<CausalContext>>,
    /// The union of all steps, which lets `strip` detect in one test that it has nothing to remove.
    named: CausalContext,
    /// The number of steps that are not empty.
    len: usize,
}

impl<K> Default for Exceptions<K> {
    fn default() -> Self {
        Self {
            steps: BTreeMap::new(),
            named: CausalContext::default(),
            len: 0,
        }
    }
}

impl<K: Ord + Clone> Exceptions<K> {
    pub(crate) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Number of intervals that have an exception.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the union of the additional contexts of all keys.
    pub(crate) const fn named(&self) -> &CausalContext {
        &self.named
    }

    /// Returns the causal context that `key` has in addition to the base.
    pub(crate) fn of_key(&self, key: &K) -> Option<&CausalContext> {
        if self.steps.is_empty() {
            return None;
        }
        self.at(&Cut::Before(key.clone()))
    }

    /// Returns the context of the step that contains `cut`, unless that context is empty.
    fn at(&self, cut: &Cut<K>) -> Option<&CausalContext> {
        let (_, context) = self.steps.range(..=cut).next_back()?;
        (!context.is_empty()).then_some(&**context)
    }

    /// The intervals that have an exception, in key order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Interval<K>, &Arc<CausalContext>)> + '_ {
        let ends = self.steps.keys().skip(1).cloned().chain([Cut::AboveAll]);
        self.steps
            .iter()
            .zip(ends)
            .filter(|((_, context), _)| !context.is_empty())
            .filter_map(|((start, context), end)| {
                Some((Interval::new(start.clone(), end)?, context))
            })
    }

    /// All steps within `interval`, those without an exception included.
    pub(crate) fn within(
        &self,
        interval: &Interval<K>,
    ) -> Vec<(Interval<K>, Option<&CausalContext>)> {
        let mut out = Vec::new();
        let mut start = interval.start().clone();
        let inner = self
            .steps
            .range(interval.start()..interval.end())
            .map(|(cut, _)| cut.clone());
        for end in inner.chain([interval.end().clone()]) {
            if let Some(step) = Interval::new(start.clone(), end.clone()) {
                out.push((step, self.at(&start)));
            }
            start = end;
        }
        out
    }

    /// Adds `context` to the additional context of `interval`. Returns `true` if anything was new.
    pub(crate) fn join(&mut self, interval: &Interval<K>, context: &Arc<CausalContext>) -> bool {
        if context.is_empty() || self.covers(interval, context) {
            return false;
        }
        self.named.join(context);
        self.split_at(interval.start());
        self.split_at(interval.end());
        for (_, step) in self.steps.range_mut(interval.start()..interval.end()) {
            if step.is_empty() {
                *step = Arc::clone(context);
                self.len += 1;
            } else if !step.includes(context) {
                Arc::make_mut(step).join(context);
            }
        }
        self.unite_equal_neighbours(interval);
        true
    }

    /// Removes the events in `base` from every exception. Visits the exceptions only if there is an
    /// event to remove.
    pub(crate) fn strip(&mut self, base: &CausalContext) {
        if !self.named.intersects(base) {
            return;
        }
        let gone = self.named.intersection(base);
        self.named = self.named.difference(&gone);
        // The keys of a partial delta all have the same exception, so they share one result.
        let mut before = Arc::default();
        let mut after = Arc::default();
        let mut previous: Option<&Arc<CausalContext>> = None;
        let mut has_previous_changed = false;
        let mut redundant = Vec::new();
        for (cut, step) in &mut self.steps {
            let has_changed = !step.is_empty() && step.intersects(&gone);
            if has_changed {
                if !Arc::ptr_eq(step, &before) && *step != before {
                    before = Arc::clone(step);
                    after = Arc::new(step.difference(&gone));
                }
                *step = Arc::clone(&after);
                self.len -= usize::from(after.is_empty());
            }
            // Adjacent steps can have become equal only if one of them has changed.
            if (has_changed || has_previous_changed)
                && previous.map_or(step.is_empty(), |previous| previous == step)
            {
                redundant.push(cut.clone());
                self.len -= usize::from(!step.is_empty());
            }
            previous = Some(step);
            has_previous_changed = has_changed;
        }
        for cut in &redundant {
            self.steps.remove(cut);
        }
    }

    /// Returns the events that are in the additional context of every key, if there are any.
    pub(crate) fn meet(&self) -> Option<CausalContext> {
        // An interval without an exception, nearly always one at either end, makes the meet empty.
        let reaches_both_ends = self
            .steps
            .first_key_value()
            .is_some_and(|(cut, _)| *cut == Cut::BelowAll)
            && self
                .steps
                .values()
                .next_back()
                .is_some_and(|c| !c.is_empty());
        if !reaches_both_ends || self.steps.values().any(|c| c.is_empty()) {
            return None;
        }
        let steps: Vec<&CausalContext> = self.steps.values().map(|step| &**step).collect();
        let meet = shared_by_all(&steps);
        (!meet.is_empty()).then_some(meet)
    }

    /// Builds exceptions from sorted, decoded ranges. The caller must check the result with
    /// [`is_normal`](Self::is_normal).
    #[cfg(feature = "serde")]
    pub(crate) fn of_steps(steps: Vec<(Interval<K>, CausalContext)>) -> Self {
        let contexts = steps.iter().map(|(_, context)| context);
        // Collect all ranges at once. Joining the contexts one by one could be quadratic.
        let named = contexts.flat_map(CausalContext::ranges).collect();
        let len = steps.iter().filter(|(_, step)| !step.is_empty()).count();
        let nothing = Arc::<CausalContext>::default();
        let mut sorted: Vec<(Cut<K>, _)> = Vec::with_capacity(2 * steps.len());
        for (interval, context) in steps {
            // No gap lies between adjacent ranges.
            sorted.pop_if(|(end, _)| end == interval.start());
            sorted.push((interval.start().clone(), Arc::new(context)));
            if *interval.end() != Cut::AboveAll {
                sorted.push((interval.end().clone(), Arc::clone(&nothing)));
            }
        }
        Self {
            steps: sorted.into_iter().collect(),
            named,
            len,
        }
    }

    /// Whether the steps are in normal form and hold exactly `count` exceptions.
    #[cfg(feature = "serde")]
    pub(crate) fn is_normal(&self, count: usize) -> bool {
        let steps: Vec<_> = self.steps.values().collect();
        self.len() == count
            && steps.windows(2).all(|w| w[0] != w[1])
            && steps.first().is_none_or(|c| !c.is_empty())
    }

    /// Whether `context` is known beyond the base everywhere in `interval`.
    fn covers(&self, interval: &Interval<K>, context: &CausalContext) -> bool {
        let inner = self
            .steps
            .range(interval.start()..interval.end())
            .map(|(_, step)| &**step);
        let first = self
            .at(interval.start())
            .is_some_and(|c| c.includes(context));
        first && inner.into_iter().all(|step| step.includes(context))
    }

    fn split_at(&mut self, cut: &Cut<K>) {
        if *cut == Cut::AboveAll || self.steps.contains_key(cut) {
            return;
        }
        let before = self
            .steps
            .range(..cut)
            .next_back()
            .map(|(_, context)| Arc::clone(context));
        let before = before.unwrap_or_default();
        self.len += usize::from(!before.is_empty());
        self.steps.insert(cut.clone(), before);
    }

    /// Restores normal form after a change within `interval`.
    fn unite_equal_neighbours(&mut self, interval: &Interval<K>) {
        let before = self.steps.range(..interval.start()).next_back();
        let mut before = before.map(|(_, step)| Arc::clone(step)).unwrap_or_default();
        let mut redundant = Vec::new();
        for (cut, step) in self.steps.range(interval.start()..=interval.end()) {
            if *step == before {
                redundant.push(cut.clone());
                self.len -= usize::from(!step.is_empty());
            } else {
                before = Arc::clone(step);
            }
        }
        for cut in &redundant {
            self.steps.remove(cut);
        }
    }
}

/// Returns the intersection of `contexts`. It recurses on halves, because a fold would scan a large
/// first context once for each other context.
fn shared_by_all(contexts: &[&CausalContext]) -> CausalContext {
    let (first, rest) = match contexts {
        [] => return CausalContext::default(),
        [one] => return CausalContext::clone(one),
        more => more.split_at(more.len() / 2),
    };
    match shared_by_all(first) {
        nothing if nothing.is_empty() => nothing,
        first => first.intersection(&shared_by_all(rest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Dot, ReplicaId};
    use alloc::collections::{BTreeMap, BTreeSet};
    use proptest::prelude::*;

    fn context(counters: &BTreeSet<u64>) -> Arc<CausalContext> {
        Arc::new(
            counters
                .iter()
                .map(|&c| Dot::new(ReplicaId(1), c))
                .collect(),
        )
    }

    /// Cut `n` of the key space 0..4: even ones lie before a key, odd ones after it.
    fn cut(n: u8) -> Cut<u8> {
        match n {
            0 => Cut::BelowAll,
            9.. => Cut::AboveAll,
            n if n % 2 == 1 => Cut::Before(n / 2),
            n => Cut::After(n / 2 - 1),
        }
    }

    proptest! {
        #[test]
        fn exceptions_behave_as_a_context_for_each_place(
            script in proptest::collection::vec(
                (0_u8..10, 0_u8..10, proptest::collection::btree_set(1_u64..6, 0..4), any::<bool>()), 0..12)
        ) {
            let mut exceptions = Exceptions::default();
            // The naive model: one set for each of the nine places between ten cuts.
            let mut model: BTreeMap<u8, BTreeSet<u64>> = (0..9).map(|n| (n, BTreeSet::new())).collect();
            for (a, b, counters, strip) in script {
                let c = context(&counters);
                if strip {
                    exceptions.strip(&c);
                    model.values_mut().for_each(|s| s.retain(|n| !counters.contains(n)));
                } else if let Some(interval) = Interval::new(cut(a.min(b)), cut(a.max(b))) {
                    let before = model.clone();
                    (a.min(b)..a.max(b)).for_each(|n| model.entry(n).or_default().extend(&counters));
                    prop_assert_eq!(exceptions.join(&interval, &c), before != model);
                }
                for key in 0_u8..4 {
                    let want = &model[&(2 * key + 1)];
                    let got = exceptions.of_key(&key).cloned().unwrap_or_default();
                    prop_assert_eq!(&got, &*context(want));
                }
                let meet = model.values().cloned().reduce(|a, b| &a & &b).unwrap_or_default();
                prop_assert_eq!(exceptions.meet().unwrap_or_default(), (*context(&meet)).clone());
                let named = model.values().flatten().copied().collect();
                prop_assert_eq!(&exceptions.named, &*context(&named));
                let steps: Vec<_> = exceptions.steps.values().collect();
                prop_assert!(steps.windows(2).all(|w| w[0] != w[1]), "neighbours differ");
                prop_assert!(steps.first().is_none_or(|c| !c.is_empty()), "the first is not empty");
                let everywhere = exceptions.within(&Interval::all());
                prop_assert_eq!(everywhere[0].0.start(), &Cut::BelowAll);
                prop_assert!(everywhere.windows(2).all(|w| w[0].0.end() == w[1].0.start()));
                prop_assert_eq!(exceptions.iter().count(), exceptions.len());
                #[cfg(feature = "serde")]
                {
                    let ranges = exceptions.iter().map(|(keys, c)| (keys, CausalContext::clone(c)));
                    prop_assert_eq!(&Exceptions::of_steps(ranges.collect()), &exceptions);
                }
            }
        }
    }
}
