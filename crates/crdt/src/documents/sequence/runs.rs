//! The live events of a sequence, sorted by dot.

mod chunks;
#[cfg(feature = "json")]
mod restored;

use core::fmt;
use core::hash::{Hash, Hasher};

use self::chunks::{Chunk, Chunks};
use super::run::{Anchor, Content, Run, first, key, last, offset_in, plus, range};
use crate::causal::dot_store::digest_of_range;
use crate::causal::{CausalContext, Dot, DotRange, DotStore, Events, Knows, Search};
use crate::memory_use::spilled_bytes;

/// The largest number of runs in a chunk, which bounds the memory that an insertion moves.
const CHUNK_RUNS: usize = 32;

/// The number of runs by which a chunk grows. Doubling would leave a quarter of the memory unused.
const GROWTH_RUNS: usize = 2;

/// Up to this number of ranges, looking each up is cheap even for a short sequence.
pub(super) const FEW_RANGES: usize = 4;

/// The index of a chunk and of a run in it.
type Place = (usize, usize);

/// A dot store of runs in canonical form (S2). A single run is stored inline.
#[derive(Clone, Default)]
pub(super) struct Runs {
    /// No chunk is empty.
    chunks: Chunks,
    digest: u128,
}

impl Runs {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Run> {
        self.chunks.iter().flatten()
    }

    /// Returns `true` if the runs have outgrown one chunk.
    pub(super) fn is_large(&self) -> bool {
        self.chunks.len() > 1
    }

    /// Returns the run that contains the event `dot`.
    pub(super) fn get(&self, dot: Dot) -> Option<&Run> {
        let (chunk, index) = self.floor(dot)?;
        let run = &self.chunks[chunk][index];
        offset_in(run.dot, run.len, dot).map(|_| run)
    }

    /// Iterates over the runs that overlap `dots`.
    pub(super) fn within(&self, dots: DotRange) -> impl Iterator<Item = &Run> {
        let (chunk, index) = self.floor(first(dots)).unwrap_or((0, 0));
        let head = self
            .chunks
            .get(chunk)
            .map_or(&[][..], |runs| &runs[index..]);
        let tail = self.chunks.get(chunk + 1..).unwrap_or_default();
        (head.iter().chain(tail.iter().flatten()))
            .skip_while(move |run| last(run.dots()) < first(dots))
            .take_while(move |run| run.dot <= last(dots))
    }

    /// Returns the part of this store that is in `events`, however many other events that has.
    #[cfg(feature = "json")]
    pub(super) fn touched(&self, events: &CausalContext) -> Self {
        if !events.has_more_ranges_than(FEW_RANGES) {
            return self.only(events);
        }
        self.only(&self.live_of(events))
    }

    /// Adds events, none of which may be live already.
    pub(super) fn insert(&mut self, run: Run) {
        if let Some(place) = self.extend_run(&run) {
            self.insert_at(place, run);
        }
    }

    /// Adds events like [`insert`](Self::insert), and clones them only if they start a run.
    pub(super) fn insert_copy(&mut self, run: &Run) {
        if let Some(place) = self.extend_run(run) {
            self.insert_at(place, run.clone());
        }
    }

    /// Replaces the live insertion `node` with a tombstone, here and in `delta`.
    pub(super) fn delete(&mut self, delta: &mut Self, events: &mut Events, node: Dot) {
        events.supersede(node);
        delta.cut(node, 1);
        let anchor = self.cut(node, 1).expect("deleted events are live");
        let dot = events.mint();
        // A single deletion is most often a backspace, unless it follows its left neighbour.
        let content = if self.follows_deletion(dot, node) {
            Content::Deleted(node)
        } else {
            Content::Backspaced(node)
        };
        let tombstone = Run {
            dot,
            len: 1,
            anchor,
            content,
        };
        self.insert_copy(&tombstone);
        delta.insert(tombstone);
    }

    /// Joins as [`DotStore::join`] does. If anything changes, calls `observe` with the new runs
    /// and the obsolete events, at a time when the store contains both.
    pub(super) fn join_observed(
        &mut self,
        mine: &impl Knows,
        other: &Self,
        theirs: &impl Knows,
        observe: impl FnOnce(&Self, &Self, &CausalContext),
    ) -> bool {
        let (unknown, obsolete) = effect_of_join(self, mine, other, theirs);
        let unknown = unknown.map(|unknown| other.only(&unknown));
        let new = unknown.as_ref().unwrap_or(other);
        if new.is_bottom() && obsolete.is_empty() {
            return false;
        }
        new.iter().for_each(|run| self.insert_copy(run));
        observe(self, new, &obsolete);
        obsolete.ranges().for_each(|dots| self.remove(dots));
        true
    }

    /// Removes those of the events `dots` that are live.
    fn remove(&mut self, mut dots: DotRange) {
        while dots.first <= dots.last {
            let Some(run) = self.within(dots).next() else {
                return;
            };
            let (from, to) = run.clip(dots);
            let dot = plus(run.dot, from);
            self.cut(dot, to - from);
            dots.first = plus(dot, to - from).counter;
        }
    }

    /// Returns the part of this store that is in `events`.
    pub(super) fn only(&self, events: &CausalContext) -> Self {
        let mut part = Self::default();
        for dots in events.ranges() {
            (self.within(dots)).for_each(|run| part.insert(run.slice(run.clip(dots))));
        }
        part
    }

    /// Returns `true` if the event before `dot` deleted the node before `node`.
    fn follows_deletion(&self, dot: Dot, node: Dot) -> bool {
        let previous = self.get(Anchor::chained(dot).parent());
        previous.is_some_and(|run| run.is_tombstone() && plus(run.node(), run.len) == node)
    }

    /// Returns the place of the last run that starts at or before `dot`.
    fn floor(&self, dot: Dot) -> Option<Place> {
        let chunks = &*self.chunks;
        let newest = chunks.last()?.as_slice();
        // Typing continues the last run.
        if newest[newest.len() - 1].dot <= dot {
            return Some((chunks.len() - 1, newest.len() - 1));
        }
        let chunk = if newest[0].dot <= dot {
            chunks.len() - 1
        } else {
            (chunks.partition_point(|runs| key(runs[0].dot) <= key(dot))).checked_sub(1)?
        };
        let index = chunks[chunk].partition_point(|run| key(run.dot) <= key(dot));
        Some((chunk, index - 1))
    }

    /// Appends the new events `run` to the preceding run if they continue it.
    /// Otherwise returns the place at which the caller must insert them.
    fn extend_run(&mut self, run: &Run) -> Option<Place> {
        let Some((chunk, index)) = self.floor(run.dot) else {
            return Some((0, 0));
        };
        if !self.append_at((chunk, index), run) {
            self.chunks[chunk][index].shrink();
            return Some((chunk, index + 1));
        }
        self.merge_next((chunk, index));
        None
    }

    fn append_at(&mut self, (chunk, index): Place, next: &Run) -> bool {
        let run = &mut self.chunks[chunk][index];
        let before = run.dots();
        let is_appended = run.append(next);
        if is_appended {
            let others = self.digest.wrapping_sub(digest_of_range(before));
            self.digest = others.wrapping_add(digest_of_range(run.dots()));
        }
        is_appended
    }

    /// Merges a run with the following one, after an event has filled the gap between them.
    fn merge_next(&mut self, (chunk, index): Place) {
        let runs = self.chunks[chunk].as_slice();
        let end = plus(runs[index].dot, runs[index].len);
        let place = if index + 1 < runs.len() {
            (chunk, index + 1)
        } else {
            (chunk + 1, 0)
        };
        let next = self.chunks.get(place.0).map(|runs| &runs[place.1]);
        if let Some(next) = next.filter(|next| next.dot == end).cloned()
            && self.append_at((chunk, index), &next)
        {
            self.remove_at(place);
        }
    }

    fn insert_at(&mut self, (mut chunk, mut index): Place, run: Run) {
        self.digest = self.digest.wrapping_add(digest_of_range(run.dots()));
        let count = self.chunks.len();
        let Some(runs) = self.chunks.get_mut(chunk) else {
            self.chunks = Chunks::One(Chunk::from_buf([run]));
            return;
        };
        if runs.len() == CHUNK_RUNS {
            let keep = index.max(CHUNK_RUNS / 2);
            // Appending fills the new chunk, so it gets its final capacity at once.
            let is_appended = keep == CHUNK_RUNS && chunk + 1 == count;
            let mut moved = Chunk::with_capacity(CHUNK_RUNS - if is_appended { 0 } else { keep });
            moved.extend(runs.drain(keep..));
            runs.shrink_to_fit();
            self.chunks.insert_after(chunk, moved);
            if index >= keep {
                chunk += 1;
                index = 0;
            }
        }
        let runs = &mut self.chunks[chunk];
        if runs.len() == runs.capacity() {
            runs.reserve_exact(GROWTH_RUNS);
        }
        runs.insert(index, run);
        self.merge_next((chunk, index));
    }

    fn remove_at(&mut self, (chunk, index): Place) {
        let run = self.chunks[chunk].remove(index);
        self.digest = self.digest.wrapping_sub(digest_of_range(run.dots()));
        if self.chunks[chunk].is_empty() {
            self.chunks.remove(chunk);
        }
    }

    /// Removes at most `most` events from `dot` on, up to the end of their run. Returns the anchor
    /// of the node `dot`, or `None` if `dot` is not live.
    pub(super) fn cut(&mut self, dot: Dot, most: u16) -> Option<Anchor> {
        let (chunk, index) = self.floor(dot)?;
        let run = &mut self.chunks[chunk][index];
        let from = offset_in(run.dot, run.len, dot)?;
        let len = most.min(run.len - from);
        let anchor = run.anchor.along(run.dot, dot);
        let tail = (from + len < run.len).then(|| run.slice((from + len, run.len)));
        let others = self.digest.wrapping_sub(digest_of_range(run.dots()));
        match (from, tail) {
            (0, None) => self.remove_at((chunk, index)),
            (0, Some(tail)) => {
                self.digest = others.wrapping_add(digest_of_range(tail.dots()));
                *run = tail;
            }
            (_, tail) => {
                run.truncate(from);
                self.digest = others.wrapping_add(digest_of_range(run.dots()));
                if let Some(tail) = tail {
                    self.insert_at((chunk, index + 1), tail);
                }
            }
        }
        Some(anchor)
    }
}

/// Returns the events of `other` that a join adds to `store`, or `None` for all of them, and the
/// events that it removes.
pub(super) fn effect_of_join<S: DotStore>(
    store: &S,
    mine: &impl Knows,
    other: &S,
    theirs: &impl Knows,
) -> (Option<CausalContext>, CausalContext) {
    let seen = match theirs.as_context() {
        Some(seen) => store.live_of(seen),
        None => {
            let live = live_in_order(store);
            live.difference(&theirs.unknown_of(&live))
        }
    };
    let is_new = |dots| !mine.knows_any(dots) && !seen.knows_any(dots);
    if other.dot_ranges().all(is_new) {
        return (None, seen);
    }
    let offered = live_in_order(other);
    let unknown = mine.unknown_of(&offered).difference(&seen);
    (Some(unknown), seen.difference(&offered))
}

/// Returns the live events of a store whose ranges ascend.
pub(super) fn live_in_order(store: &impl DotStore) -> CausalContext {
    let mut live = CausalContext::default();
    live.extend(store.dot_ranges());
    live
}

impl FromIterator<Run> for Runs {
    fn from_iter<I: IntoIterator<Item = Run>>(all: I) -> Self {
        let mut runs = Self::default();
        all.into_iter().for_each(|run| runs.insert(run));
        runs
    }
}

impl DotStore for Runs {
    fn is_bottom(&self) -> bool {
        self.chunks.is_empty()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        (self.iter()).flat_map(|run| (0..run.len).map(|offset| plus(run.dot, offset)))
    }

    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        self.iter().map(Run::dots)
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.get(dot).is_some()
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        if events.has_more_ranges_than(self.chunks.len() * CHUNK_RUNS) {
            return live_in_order(self).intersection(events);
        }
        let mut live = CausalContext::default();
        for dots in events.ranges() {
            for run in self.within(dots) {
                let (from, to) = run.clip(dots);
                live.insert_range(range(plus(run.dot, from), to - from));
            }
        }
        live
    }

    fn search_dots(&self, among: Option<&CausalContext>, search: &mut Search) {
        match among.filter(|_| self.is_large()) {
            Some(events) => search.scan(None, self.live_of(events).ranges()),
            None => search.scan(among, self.dot_ranges()),
        }
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        self.join_observed(mine, other, theirs, |_, _, _| {})
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        self.only(&known.unknown_of(&live_in_order(self)))
    }

    fn reissued(&self, offset: u64) -> Self {
        self.iter().map(|run| run.reissued(offset)).collect()
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        if self == other {
            return None;
        }
        other.iter().find_map(|theirs| {
            self.within(theirs.dots()).find_map(|mine| {
                let a = mine.clip(theirs.dots());
                let b = theirs.clip(mine.dots());
                if mine.slice(a) == theirs.slice(b) {
                    return None;
                }
                let event = |run: &Run, offset| run.slice((offset, offset + 1));
                let mut pairs = (a.0..a.1).zip(b.0..b.1);
                let (offset, _) = pairs.find(|(a, b)| event(mine, *a) != event(theirs, *b))?;
                Some(plus(mine.dot, offset))
            })
        })
    }

    fn mark_count(&self) -> usize {
        let tombstones = self.iter().filter(|run| run.is_tombstone());
        tombstones.fold(0, |count, run| count.saturating_add(run.len.into()))
    }

    fn heap_bytes(&self) -> usize {
        let text = self.iter().map(|run| match &run.content {
            Content::Text(text) => text.capacity(),
            Content::Restored(restored) => size_of_val(&**restored) + restored.1.capacity(),
            _ => 0,
        });
        let chunks = self.chunks.iter().map(spilled_bytes);
        self.chunks.heap_bytes() + chunks.chain(text).sum::<usize>()
    }

    fn live_digest(&self) -> Option<u128> {
        Some(self.digest)
    }
}

impl PartialEq for Runs {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest && self.iter().eq(other.iter())
    }
}

impl Eq for Runs {}

impl Hash for Runs {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
        self.iter().for_each(|run| run.hash(state));
    }
}

impl fmt::Debug for Runs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
