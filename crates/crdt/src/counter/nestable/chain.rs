//! Tells which increments a counter's totals include, in bytes that every version reads alike.
//!
//! A *chain* is a series of increments by one writer. Its ID derives from the dot of its first
//! total, and serves as the writer ID of its other entries:
//!
//! | Entry | Writer | Counter of the dot |
//! |---|---|---|
//! | the first total, after a zero that marks it | the user | the next one |
//! | the total of `n` increments | the chain | `RUNNING + n` |
//! | a copy of that total, by an undo or restore | the chain | `COPY`, `n` and a nonce |
//! | the bounds of the increments that were taken back, then their negated sum | the chain + `CORRECTOR` | `CORRECTION`, a nonce and an index |
//!
//! **Invariants.** A reader counts only the last entry of each writer. A chain therefore counts
//! once, at its furthest total, with at most one correction. Each correction is written and removed
//! together with a copy that includes its increments, so it never outlives them.
//!
//! A chain's ID stays in the context for ever, so only undo steps start chains. A total of any
//! other change has no mark, and counts as a single increment. All constants here are frozen.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use smallvec::{SmallVec, smallvec};

use super::{Total, TotalWinsCounter};
use crate::causal::dot_store::digest_of_range;
use crate::causal::edit::Author;
use crate::causal::{CausalContext, Dot, Edit, ReplicaId};
use crate::traits::undo::REISSUE_OFFSET;

const CORRECTION: u64 = 1 << 60;
const COPY: u64 = 2 << 60;
const RUNNING: u64 = 3 << 60;

const NONCE_BITS: u32 = 40;
const COUNT_BITS: u32 = 20;
const COUNT_MASK: u64 = (1 << COUNT_BITS) - 1;

/// The most increments in a chain. Its bounds and their sum then fit the indices of a correction.
const MAX_COUNT: u64 = COUNT_MASK - 1;

/// Spreads the IDs of a writer's chains. Its inverse lets that writer recognise them.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
const INVERSE_SPREAD: u64 = 0xf1de_83e1_9937_733d;
const _: () = assert!(SPREAD.wrapping_mul(INVERSE_SPREAD) == 1);

const CORRECTOR: u64 = 0x6a09_e667_f3bc_c909;

/// Added to the ID of a first total that counts beside a later entry of its chain, which happens if
/// older apps have restored both. With one ID, the copy of either would replace that of the other.
const DUPLICATE: u64 = 0xbb67_ae85_84ca_a73b;

/// The place in a chain after `count` increments, which add up to `sum`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Point {
    count: u64,
    sum: i128,
}

/// Some increments of a chain, as the ascending starts and ends of their intervals.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Increments(SmallVec<[Point; 2]>);

impl Increments {
    pub(super) fn up_to(top: Point) -> Self {
        Self(smallvec![Point::default(), top])
    }

    /// Returns the increments for which `keeps` accepts whether each of the `sets` has them.
    pub(super) fn select<const N: usize>(sets: [&Self; N], keeps: fn([bool; N]) -> bool) -> Self {
        let mut rests = sets.map(|set| &set.0[..]);
        let mut bounds = SmallVec::new();
        while let Some(&next) = rests.iter().filter_map(|rest| rest.first()).min() {
            rests = rests.map(|rest| rest.strip_prefix(&[next]).unwrap_or(rest));
            if keeps(rests.map(|rest| rest.len() % 2 == 1)) != (bounds.len() % 2 == 1) {
                bounds.push(next);
            }
        }
        Self(bounds)
    }

    fn complement(&self, top: Point) -> Self {
        Self::select([self, &Self::up_to(top)], |[has, exists]| exists && !has)
    }

    fn negated_sum(&self) -> i128 {
        let intervals = self.0.as_chunks().0.iter();
        let sums = intervals.map(|[start, end]| start.sum.wrapping_sub(end.sum));
        sums.fold(0, i128::wrapping_add)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chain {
    pub(super) id: ReplicaId,
    /// The entry that has the furthest total.
    pub(super) dot: Dot,
    pub(super) top: Point,
    pub(super) counted: Increments,
    /// Whether the total has no mark, so that its writer's next total may include it.
    pub(super) is_unmarked: bool,
}

/// Chains by a key that stays the same when an older app reissues their entries.
pub(super) type Chains = BTreeMap<u64, Chain>;

impl Chain {
    /// Reads the entries of one writer, of which there is at least one.
    fn of_totals(entries: &[(Dot, i128)]) -> Self {
        let (dot, sum) = entries[entries.len() - 1];
        let (id, count) = match dot.counter {
            RUNNING.. => (dot.replica, dot.counter),
            COPY.. => (dot.replica, dot.counter >> NONCE_BITS),
            _ => (chain_id(dot), 1),
        };
        let count = (count & COUNT_MASK).clamp(1, MAX_COUNT);
        let top = Point { count, sum };
        Self {
            id,
            dot,
            top,
            counted: Increments::up_to(top),
            is_unmarked: dot.counter < CORRECTION && entries.len() == 1,
        }
    }

    /// Applies the last correction in `entries`. Returns `None` if it does not fit its bounds,
    /// which a restore by version 0.1.3 removes.
    fn correct(&mut self, entries: &[(Dot, i128)]) -> Option<()> {
        let (&(last, sum), bounds) = entries.split_last()?;
        let start = bounds
            .len()
            .checked_sub((last.counter & COUNT_MASK) as usize)?;
        let point = |&(_, packed): &(Dot, i128)| Point {
            count: packed as u64 & COUNT_MASK,
            sum: packed >> COUNT_BITS,
        };
        let cut = Increments(bounds[start..].iter().map(point).collect());

        let fits = cut.0.len().is_multiple_of(2)
            && cut.0.is_sorted_by(|a, b| a.count < b.count)
            && cut.0.last() <= Some(&self.top)
            && cut.negated_sum() == sum;
        fits.then(|| self.counted = cut.complement(self.top))
    }
}

const fn chain_id(first: Dot) -> ReplicaId {
    first.replica.reissued(first.counter.wrapping_mul(SPREAD))
}

/// Returns whether the writer of `next` has started the chain `id`.
const fn is_own(id: ReplicaId, next: Dot) -> bool {
    id.0.wrapping_sub(next.replica.0)
        .wrapping_mul(INVERSE_SPREAD)
        < next.counter
}

impl TotalWinsCounter {
    pub(super) fn chains(&self) -> Chains {
        let entries = Vec::from_iter(self.totals.iter().map(|(dot, total)| (dot, total.sum())));
        let by_writer = entries.chunk_by(|a, b| a.0.replica == b.0.replica);
        let (corrections, totals): (Vec<_>, _) =
            by_writer.partition(|entries| (CORRECTION..COPY).contains(&entries[0].0.counter));

        let is_writer = |id| {
            entries
                .binary_search_by_key(&id, |(dot, _)| dot.replica)
                .is_ok()
        };

        let mut chains = Chains::new();
        for entries in totals.into_iter().chain(corrections) {
            let corrected = entries[0].0.replica.0.wrapping_sub(CORRECTOR);
            let chain = chains.get_mut(&(corrected % REISSUE_OFFSET));
            let chain = chain.filter(|chain| chain.id.0 == corrected);
            if chain.and_then(|chain| chain.correct(entries)).is_none() {
                let mut chain = Chain::of_totals(entries);
                while chain.dot.counter < COPY && is_writer(chain.id) {
                    chain.id = chain.id.reissued(DUPLICATE);
                }

                let key = chain.id.0 % REISSUE_OFFSET;
                let is_taken = chains.contains_key(&key);
                chains.insert(if is_taken { chain.dot.replica.0 } else { key }, chain);
            }
        }
        chains
    }
}

impl Edit<'_, TotalWinsCounter> {
    /// Adds `amount` to a chain of this writer. Returns `false` if the change needs no chain.
    pub(super) fn add_to_chain(&mut self, amount: i64) -> bool {
        if !self.is_in_document() {
            return false;
        }
        let (counter, _, events) = self.parts();
        let next = events.next_dot();
        let own = || {
            counter
                .totals
                .iter()
                .filter(|(dot, _)| dot.replica == next.replica)
        };
        let is_marked = own().count() > 1;
        if events.author != Author::UndoStep && !is_marked {
            return false;
        }

        // Only the writer's own entry continues a chain, because a copy may be of an earlier total.
        let is_running = |dot: Dot| {
            (RUNNING..RUNNING + MAX_COUNT).contains(&dot.counter) && is_own(dot.replica, next)
        };
        let running = || counter.totals.iter().find(|(dot, _)| is_running(*dot));
        let Some((last, &total)) = own().last().or_else(running) else {
            self.totals().add(Total::new(0));
            self.totals().add(Total::new(amount.into()));
            return true;
        };

        // The checks for a reused replica ID look only at the writer's own dots.
        events.skip_dot();
        let Chain { id, top, .. } = Chain::of_totals(&[(last, total.sum())]);
        self.remove_entries(|dot| dot == last || dot.replica == next.replica);
        self.claim(
            Dot::new(id, RUNNING + top.count + 1),
            top.sum.saturating_add(amount.into()),
        );
        true
    }

    /// Replaces the entries of `chain` with those under which only `counted` counts.
    pub(super) fn write_chain(&mut self, chain: &Chain, counted: &Increments) {
        let corrector = chain.id.reissued(CORRECTOR);
        let writer = self
            .totals
            .value(chain.dot)
            .map_or(chain.id, |_| chain.dot.replica);
        self.remove_entries(|dot| [writer, chain.id, corrector].contains(&dot.replica));
        let Some(&end) = counted.0.last() else {
            return;
        };

        let unique = self.parts().2.skip_dot();
        let nonce = digest_of_range(unique.into()) as u64 % (1 << NONCE_BITS);

        // Another writer may be adding to the top, which must not bring back the increments below.
        let top = if is_own(chain.id, unique) {
            end
        } else {
            end.max(chain.top)
        };
        self.claim(
            Dot::new(chain.id, COPY + (top.count << NONCE_BITS) + nonce),
            top.sum,
        );

        let cut = counted.complement(top);
        if !cut.0.is_empty() {
            let bounds = cut
                .0
                .iter()
                .map(|point| point.sum << COUNT_BITS | i128::from(point.count));
            let counters = CORRECTION + (nonce << COUNT_BITS)..;
            for (counter, sum) in counters.zip(bounds.chain([cut.negated_sum()])) {
                self.claim(Dot::new(corrector, counter), sum);
            }
        }
    }

    fn remove_entries(&mut self, is_removed: impl Fn(Dot) -> bool) {
        let (counter, delta, events) = self.parts();
        counter
            .totals
            .retain(|dot, _| !(is_removed(dot) && events.make_obsolete(dot)));
        delta.totals.retain(|dot, _| !is_removed(dot));
    }

    fn claim(&mut self, dot: Dot, sum: i128) {
        let (counter, delta, events) = self.parts();
        events.claim(&CausalContext::from_iter([dot]), true);
        counter.totals.insert(dot, Total::new(sum));
        delta.totals.insert(dot, Total::new(sum));
    }
}
