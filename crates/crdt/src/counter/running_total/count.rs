//! One writer's part of a running-total counter, and the operations on all parts.

use alloc::vec::Vec;

use crate::causal::{CausalContext, Clear, DotFun, Edit, ReplicaId};

/// One writer's part of a [`RunningTotalCounter`](super::RunningTotalCounter): its running total,
/// and the totals that resets have cancelled.
///
/// You need this type only if a signature requires a bare `DotFun<Count>`, which has the same
/// serialised form as the counter. Change such a store only with the functions of this type
/// and of [`Clear`]. The mutators of [`DotFun`], and the removal of an enclosing map key, discard
/// totals that later increments depend on.
///
/// # Forgetting a counter
///
/// A reset frees no memory. To free the counter's memory, [remove](crate::causal::remove_observed)
/// the whole counter once its [total](Self::total) is `None`. This is safe only under three
/// conditions:
///
/// - Every writer uses [`Count::add_restarting`] instead of `add`.
/// - The removing replica knows that every replica has seen the counter's events.
/// - The removing replica has received every change that was made without seeing those events.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Count {
    /// The writer's own total.
    reached: Reached,
    /// The cancelled total of each writer, as of this writer's latest reset.
    removed: Totals,
}

/// A running total. The totals of one writer are ordered by `number`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Reached {
    /// The number of increments.
    number: u64,
    /// The sum of their amounts.
    sum: i128,
}

impl Reached {
    fn add(&mut self, amount: i64) {
        self.number = self.number.saturating_add(1);
        self.sum = self.sum.saturating_add(amount.into());
    }
}

/// One total for each writer, in ascending order of the writers. Most lists have a single entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
struct Totals(Vec<(ReplicaId, Reached)>);

impl Totals {
    /// Returns the total of `writer`, which is zero if there is none.
    fn of(&self, writer: ReplicaId) -> Reached {
        self.find(writer)
            .map_or(Reached::default(), |i| self.0[i].1)
    }

    /// Sets the total of `writer` to `reached`, unless it is already later.
    fn raise(&mut self, writer: ReplicaId, reached: Reached) {
        let i = self.find(writer).unwrap_or_else(|i| {
            self.0.reserve_exact(1);
            self.0.insert(i, (writer, Reached::default()));
            i
        });
        self.0[i].1 = reached.max(self.0[i].1);
    }

    fn find(&self, writer: ReplicaId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&writer, |(id, _)| *id)
    }
}

impl Count {
    /// Returns the sum of the increments in `counts` that have not been reset, or `None` if there
    /// are no such increments.
    pub fn total(counts: &DotFun<Self>) -> Option<i128> {
        let cancelled = cancelled(counts);
        let mut counts = counts.iter().peekable();
        let mut total = None;
        while let Some((dot, count)) = counts.next() {
            // A writer has several live counts while one of its deltas is missing. The last count
            // includes the others.
            let next = counts.peek().map(|(next, _)| next.replica);
            let gone = cancelled.of(dot.replica);
            if next != Some(dot.replica) && count.reached.number > gone.number {
                let left = count.reached.sum.saturating_sub(gone.sum);
                total = Some(left.saturating_add(total.unwrap_or(0)));
            }
        }
        total
    }

    /// Adds `amount`, which may be negative, to the writer's total. Adding zero does nothing.
    pub fn add(counts: &mut Edit<'_, DotFun<Self>>, amount: i64) {
        if amount != 0 {
            change_own(counts, |own| own.reached.add(amount));
        }
    }

    /// Adds `amount` like [`add`](Self::add), but restarts the writer's total from zero if the
    /// writer has no uncancelled increments.
    ///
    /// The value of the counter is the same as after `add`, and the two functions can be mixed. A
    /// restarted total does not build on the writer's earlier totals, so it stays correct if
    /// another replica concurrently [removes the counter](Self#forgetting-a-counter) to free its
    /// memory. The cost of a restart is one stored entry, which marks the writer's earlier total as
    /// cancelled.
    pub fn add_restarting(counts: &mut Edit<'_, DotFun<Self>>, amount: i64) {
        if amount == 0 {
            return;
        }
        let dot = counts.parts().2.next_dot();
        let totals = counts.values().map(|count| count.removed.of(dot.replica));
        let gone = totals.map(|total| total.number).max().unwrap_or(0);
        change_own(counts, |own| {
            if own.reached.number <= gone {
                // A cancellation of a forgotten total may still arrive. No total has a number above
                // twice the counter of its dot, so this one supersedes all such cancellations.
                let number = dot.counter.saturating_mul(2) - 1;
                let number = number.max(gone.saturating_add(1));
                own.reached = Reached { number, sum: 0 };
                own.removed.raise(dot.replica, own.reached);
            }
            own.reached.add(amount);
        });
    }

    /// Resets the counter by cancelling each writer's total that this change has observed.
    ///
    /// If there are no increments to cancel ([`total`](Self::total) is `None`), this does nothing
    /// and returns `false`. Otherwise it returns `true`.
    pub fn reset(counts: &mut Edit<'_, DotFun<Self>>) -> bool {
        let had_value = counts.has_value();
        Clear::clear_except(counts, &CausalContext::default());
        had_value
    }

    /// Estimates the heap memory of this count in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.removed.0.capacity() * size_of::<(ReplicaId, Reached)>()
    }
}

/// Clearing resets the counter. A count whose dot is in `spared` keeps all increments of its writer
/// that no earlier reset has cancelled. If you clear a counter, use [`Count::add_restarting`] for
/// its increments.
impl Clear for DotFun<Count> {
    fn has_value(&self) -> bool {
        Count::total(self).is_some()
    }

    fn clear_except(counts: &mut Edit<'_, Self>, spared: &CausalContext) {
        if !counts.has_value() {
            return;
        }
        let (store, _, events) = counts.parts();
        let mut removed = cancelled(store);
        for (dot, count) in store.iter() {
            if events.has_seen(dot) && !spared.contains(dot) {
                removed.raise(dot.replica, count.reached);
            }
        }
        removed.0.shrink_to_fit();
        change_own(counts, |own| own.removed = removed);
    }

    fn cleared_except(&self, spared: &CausalContext) -> Self {
        let mut removed = cancelled(self);
        for (dot, count) in self.iter().filter(|(dot, _)| !spared.contains(*dot)) {
            removed.raise(dot.replica, count.reached);
        }
        let kept = self.iter().filter(|(dot, _)| spared.contains(*dot));
        kept.map(|(dot, count)| {
            let reached = count.reached;
            let removed = removed.clone();
            (dot, Count { reached, removed })
        })
        .collect()
    }
}

/// Replaces the writer's count with a changed copy under a new dot.
fn change_own(counts: &mut Edit<'_, DotFun<Count>>, change: impl FnOnce(&mut Count)) {
    let (store, delta, events) = counts.parts();
    let writer = events.next_dot().replica;
    let mut own = Count::default();
    // A writer continues from its own count, even if the read context does not include that count.
    store.retain(|dot, count| {
        if dot.replica == writer {
            events.supersede(dot);
            own.clone_from(count);
        }
        dot.replica != writer
    });
    change(&mut own);
    let dot = events.mint();
    delta.clear();
    delta.insert(dot, own.clone());
    store.insert(dot, own);
}

/// Returns the latest total of each writer that any reset has cancelled.
fn cancelled(counts: &DotFun<Count>) -> Totals {
    let totals = counts.values().flat_map(|count| &count.removed.0);
    let mut totals: Vec<(ReplicaId, Reached)> = totals.copied().collect();
    totals.sort_unstable_by(|a, b| a.0.cmp(&b.0).then(b.1.cmp(&a.1)));
    totals.dedup_by_key(|(writer, _)| *writer);
    for (_, reached) in &mut totals {
        // Only a forged total is below zero.
        *reached = Reached::default().max(*reached);
    }
    Totals(totals)
}

#[cfg(feature = "serde")]
impl serde::Serialize for Totals {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(writer, reached)| (writer, reached)))
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Totals {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let what = "cancelled totals of a counter";
        let totals = crate::codec::wire::ascending_map(deserializer, what)?;
        let mut totals: Vec<_> = totals.into_iter().collect();
        totals.shrink_to_fit();
        Ok(Self(totals))
    }
}
