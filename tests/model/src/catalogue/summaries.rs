//! Planted bugs in sketches and bounded lists. Most show only in large states.

use std::collections::{BTreeMap, BTreeSet};

use crdt::laws::{Harness, History, Sample};

/// Mixes the bits of an item.
const fn hash(item: u32) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    let product = (item as u64 + 1).wrapping_mul(ODD);
    (product ^ product >> 32).wrapping_mul(ODD)
}

/// A sketch lists up to this many items, and then changes to registers.
const MAX_LISTED: usize = 100;
const REGISTERS: usize = 64;

/// A HyperLogLog, which estimates the number of distinct items.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum HyperLogLog {
    Listed(BTreeSet<u32>),
    /// The highest rank among the items of each register.
    Ranks([u8; REGISTERS]),
}

impl HyperLogLog {
    fn ranks(&self) -> [u8; REGISTERS] {
        let items = match self {
            Self::Ranks(ranks) => return *ranks,
            Self::Listed(items) => items,
        };
        let mut ranks = [0; REGISTERS];
        for hash in items.iter().copied().map(hash) {
            let register = &mut ranks[hash as usize % REGISTERS];
            *register = (*register).max(1 + hash.leading_zeros() as u8);
        }
        ranks
    }

    fn merge(&mut self, other: &Self) {
        if let (Self::Listed(items), Self::Listed(theirs)) = (&mut *self, other) {
            items.extend(theirs);
            if items.len() <= MAX_LISTED {
                return;
            }
        }
        let mut ranks = self.ranks();
        for (rank, theirs) in ranks.iter_mut().zip(other.ranks()) {
            *rank = theirs.max(*rank);
        }
        *self = Self::Ranks(ranks);
    }

    fn harness(merge: impl Fn(&mut Self, &Self) + 'static) -> Harness<Self, u32> {
        Harness::new(
            |_| Self::Listed(BTreeSet::new()),
            merge,
            |sketch, event| sketch.merge(&Self::Listed([event.op].into())),
        )
        .specification(Self::clone, Self::expected)
        // The specification shares `hash`, so it accepts a hash that spreads nothing.
        .invariant(
            "the items fill over a quarter of the registers",
            |sketch| match sketch {
                Self::Listed(_) => true,
                Self::Ranks(ranks) => {
                    ranks.iter().filter(|rank| **rank > 0).count() > REGISTERS / 4
                }
            },
        )
    }

    /// Builds the sketch of all items at once, without the methods under test.
    fn expected(history: &History<'_, u32>) -> Self {
        let items: BTreeSet<u32> = history.events().map(|event| event.op).collect();
        if items.len() <= MAX_LISTED {
            return Self::Listed(items);
        }
        let hashes: Vec<u64> = items.into_iter().map(hash).collect();
        Self::Ranks(std::array::from_fn(|register| {
            let own = hashes
                .iter()
                .filter(|it| **it as usize % REGISTERS == register);
            own.min().map_or(0, |least| 1 + least.leading_zeros() as u8)
        }))
    }
}

/// A sketch that has registers ignores one that still lists its items.
pub(super) fn sketch_ignores_other_representation(is_faulty: bool) -> Harness<HyperLogLog, u32> {
    use HyperLogLog::{Listed, Ranks};
    HyperLogLog::harness(move |sketch, other| {
        if !(is_faulty && matches!((&*sketch, other), (Ranks(_), Listed(_)))) {
            sketch.merge(other);
        }
    })
}

/// The merge adds the lengths of two lists to decide on registers, so common items count twice.
pub(super) fn sketch_converts_too_early(is_faulty: bool) -> Harness<HyperLogLog, u32> {
    use HyperLogLog::{Listed, Ranks};
    HyperLogLog::harness(move |sketch, other| {
        if let (Listed(ours), Listed(theirs)) = (&*sketch, other)
            && is_faulty
            && ours.len() + theirs.len() > MAX_LISTED
        {
            *sketch = Ranks(sketch.ranks());
        }
        sketch.merge(other);
    })
}

const PLACES: usize = 20;

#[derive(Debug, Sample)]
pub(super) struct Game {
    player: String,
    score: u8,
}

/// The best score of each of the best players. Of equal scores, the greater name ranks higher.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct TopList(BTreeMap<String, u8>);

impl TopList {
    fn last(&self) -> Option<(u8, String)> {
        let entries = self.0.iter().map(|(player, score)| (*score, player));
        entries.min().map(|(score, player)| (score, player.clone()))
    }

    fn merge_entry(&mut self, player: &str, score: u8) {
        let best = self.0.entry(player.into()).or_default();
        *best = score.max(*best);
        if self.0.len() > PLACES
            && let Some((_, last)) = self.last()
        {
            self.0.remove(&last);
        }
    }

    /// `refuses` says whether the merge into a full list skips a new player with some score.
    fn harness(refuses: impl Fn(&Self, u8) -> bool + 'static) -> Harness<Self, Game> {
        Harness::<Self, Game>::new(
            |_| Self::default(),
            move |list, other| {
                for (player, &score) in &other.0 {
                    let has_place = list.0.len() < PLACES || list.0.contains_key(player);
                    if has_place || !refuses(list, score) {
                        list.merge_entry(player, score);
                    }
                }
            },
            |list, event| list.merge_entry(&event.op.player, event.op.score),
        )
        .specification(Self::clone, Self::expected)
    }

    /// Fills the places from the best game down.
    fn expected(history: &History<'_, Game>) -> Self {
        let games = history.events().map(|it| (it.op.score, &it.op.player));
        let mut best = BTreeMap::new();
        for (score, player) in BTreeSet::from_iter(games).into_iter().rev() {
            if best.len() < PLACES {
                best.entry(player.clone()).or_insert(score);
            }
        }
        Self(best)
    }
}

/// The merge keeps the first 20 players that it meets.
pub(super) fn top_list_keeps_first_entries(is_faulty: bool) -> Harness<TopList, Game> {
    TopList::harness(move |_, _| is_faulty)
}

/// In a tie for the last place, each replica keeps the player that it has.
pub(super) fn top_list_keeps_local_tie(is_faulty: bool) -> Harness<TopList, Game> {
    TopList::harness(move |list, score| {
        is_faulty && list.last().is_some_and(|(last, _)| last == score)
    })
}

const WORDS: usize = 4;

/// A Bloom filter with two bits for each item.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct BloomFilter([u64; WORDS]);

impl BloomFilter {
    fn merge(&mut self, other: &Self) {
        for (word, theirs) in self.0.iter_mut().zip(other.0) {
            *word |= theirs;
        }
    }

    fn harness(merge: impl Fn(&mut Self, &Self) + 'static) -> Harness<Self, u32> {
        Harness::new(
            |_| Self::default(),
            merge,
            |filter, event| {
                let [first, second, ..] = hash(event.op).to_be_bytes();
                for bit in [first, second] {
                    filter.0[usize::from(bit / 64)] |= 1 << (bit % 64);
                }
            },
        )
    }
}

/// The merge stops one word early.
pub(super) fn filter_skips_last_word(is_faulty: bool) -> Harness<BloomFilter, u32> {
    BloomFilter::harness(move |filter, other| {
        let mut other = other.clone();
        if is_faulty {
            other.0[WORDS - 1] = 0;
        }
        filter.merge(&other);
    })
}

/// To bound its false positives, a filter that is half full merges nothing more.
pub(super) fn full_filter_refuses_merges(is_faulty: bool) -> Harness<BloomFilter, u32> {
    BloomFilter::harness(move |filter, other| {
        let bits: u32 = filter.0.iter().map(|word| word.count_ones()).sum();
        if !is_faulty || (bits as usize) < 32 * WORDS {
            filter.merge(other);
        }
    })
}
