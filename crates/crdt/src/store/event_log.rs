//! The event log: which key each event touched.
//!
//! The log is a sorted list of small blocks per writer. A slot for each counter would grow with the
//! distance between the lowest and the highest one, which a faulty peer can make huge. A B-tree
//! would take 400 bytes for a writer of one event, and a gossip store has a thousand writers.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use crate::causal::{CausalContext, Dot, DotRange, ReplicaId};

/// An index from the dot of each event to the key that the event affected.
///
/// A replica uses the log during anti-entropy to find the keys of the events that a peer lacks.
///
/// **Invariants.** The log has the key of every event in the map's base causal context (the part
/// common to all keys), except for events that were trimmed from the log. Other types refer to this
/// invariant as I4. If a peer lacks a trimmed event, the lookup fails and the peer needs a full
/// state transfer. Trimming can therefore cause transfers, but never affects correctness.
///
/// **Cost.** The log stores one entry per event until the event is trimmed. A lookup takes
/// logarithmic time, and so does an insertion unless it falls into a wide gap between the writer's
/// events. An event whose counter is far ahead of the others costs no more than any other event.
///
/// ```
/// use crdt::causal::Dot;
/// use crdt::store::EventLog;
/// use crdt::ReplicaId;
///
/// let [first, second] = [1, 2].map(|counter| Dot::new(ReplicaId(1), counter));
/// let mut log = EventLog::default();
/// log.note(first, "tea");
/// log.note(second, "milk");
/// assert_eq!(log.trim_to(1), [first]);
/// assert!(log.iter().eq([(second, &"milk")]), "who lacks the first event needs a transfer");
/// ```
///
/// **Not for** replaying history: the log contains no values. It is not a lattice, and each replica
/// trims its own log independently.
///
/// Source: Gonçalves et al., *DottedDB*, SRDS 2017 (the dot-key map).
#[doc(alias = "dot-key map")]
#[derive(Debug, Clone)]
pub struct EventLog<K> {
    writers: BTreeMap<ReplicaId, Keys<K>>,
    len: usize,
}

/// The number of counters in a block. It is large enough to amortise a block's overhead, and small
/// enough that an isolated event costs little.
const BLOCK: u64 = 32;

/// The keys of one writer's events, in blocks of counters. Counters usually arrive in order, which
/// fills a block completely but would leave B-tree nodes half empty.
///
/// **Invariants.** No block is empty. Blocks ascend, and so do the counters in a block. `len` is
/// the number of counters.
#[derive(Debug, Clone)]
struct Keys<K> {
    blocks: VecDeque<(u64, Vec<(u64, K)>)>,
    len: usize,
}

impl<K> Default for Keys<K> {
    fn default() -> Self {
        Self {
            blocks: VecDeque::new(),
            len: 0,
        }
    }
}

impl<K> Keys<K> {
    /// Returns the index of the block of `counter`, or the index at which that block belongs.
    fn find(&self, counter: u64) -> Result<usize, usize> {
        let wanted = counter / BLOCK;
        match self.blocks.back() {
            Some((last, _)) if *last == wanted => Ok(self.blocks.len() - 1),
            Some((last, _)) if *last < wanted => Err(self.blocks.len()),
            _ => self
                .blocks
                .binary_search_by_key(&wanted, |(number, _)| *number),
        }
    }

    fn get(&self, counter: u64) -> Option<&K> {
        let (_, block) = &self.blocks[self.find(counter).ok()?];
        let at = block.binary_search_by_key(&counter, |(c, _)| *c).ok()?;
        Some(&block[at].1)
    }

    fn iter(&self) -> impl Iterator<Item = &(u64, K)> {
        self.blocks.iter().flat_map(|(_, block)| block)
    }

    /// Sets the key of `counter`. Returns `true` if the counter is new.
    fn insert(&mut self, counter: u64, key: K) -> bool {
        let index = match self.find(counter) {
            Ok(index) => index,
            Err(index) => {
                self.add_block(index, counter / BLOCK);
                index
            }
        };
        let (_, block) = &mut self.blocks[index];
        let is_behind = block.last().is_none_or(|(last, _)| *last < counter);
        let at = if is_behind {
            Err(block.len())
        } else {
            block.binary_search_by_key(&counter, |(c, _)| *c)
        };
        match at {
            Ok(at) => block[at].1 = key,
            Err(at) => block.insert(at, (counter, key)),
        }
        self.len += usize::from(at.is_err());
        at.is_err()
    }

    /// Adds an empty block at `index`.
    fn add_block(&mut self, index: usize, number: u64) {
        if self.blocks.is_empty() {
            self.blocks.reserve_exact(1);
        }
        // A writer that has filled one block will probably fill the next.
        let previous = self.blocks.back().filter(|(last, _)| last + 1 == number);
        let capacity = previous.map_or(1, |(_, block)| block.len().next_power_of_two());
        self.blocks
            .insert(index, (number, Vec::with_capacity(capacity)));
    }

    /// Removes the counters in `first..=last`, and calls `see` for each removed counter.
    fn remove(&mut self, first: u64, last: u64, mut see: impl FnMut(u64)) {
        let start = self.find(first).unwrap_or_else(|index| index);
        let end = self
            .find(last)
            .map_or_else(|index| index, |index| index + 1);
        // Only the first and the last of these blocks can keep a counter.
        let mut emptied = None;
        for index in start..end {
            let (_, block) = &mut self.blocks[index];
            let before = block.len();
            block.retain(|(counter, _)| {
                let stays = *counter < first || *counter > last;
                if !stays {
                    see(*counter);
                }
                stays
            });
            self.len -= before - block.len();
            if block.is_empty() {
                emptied.get_or_insert(index..index).end = index + 1;
            }
        }
        if let Some(emptied) = emptied {
            self.blocks.drain(emptied);
        }
    }

    /// Removes the `count` lowest counters, and calls `see` for each.
    fn remove_lowest(&mut self, mut count: usize, mut see: impl FnMut(u64)) {
        while count > 0
            && let Some((_, block)) = self.blocks.front_mut()
        {
            let taken = count.min(block.len());
            block.drain(..taken).for_each(|(c, _)| see(c));
            if block.is_empty() {
                self.blocks.pop_front();
            }
            self.len -= taken;
            count -= taken;
        }
    }
}

impl<K> Default for EventLog<K> {
    fn default() -> Self {
        Self {
            writers: BTreeMap::new(),
            len: 0,
        }
    }
}

impl<K> EventLog<K> {
    /// Returns the number of events in the log.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if the log contains no events.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the key that the event `dot` affected, or `None` if the event is not in the log.
    pub fn key(&self, dot: Dot) -> Option<&K> {
        self.writers.get(&dot.replica)?.get(dot.counter)
    }

    /// Iterates over the events and their keys, in dot order.
    pub fn iter(&self) -> impl Iterator<Item = (Dot, &K)> + '_ {
        self.writers.iter().flat_map(|(replica, keys)| {
            keys.iter()
                .map(|(counter, key)| (Dot::new(*replica, *counter), key))
        })
    }

    /// Iterates over the dots in `range`, each with its key if the event is in the log.
    pub(crate) fn names(&self, range: DotRange) -> impl Iterator<Item = (Dot, Option<&K>)> + '_ {
        let keys = self.writers.get(&range.replica);
        (range.first..=range.last).map(move |counter| {
            (
                Dot::new(range.replica, counter),
                keys.and_then(|keys| keys.get(counter)),
            )
        })
    }

    /// Records that the event `dot` affected `key`.
    pub fn note(&mut self, dot: Dot, key: K) {
        let keys = self.writers.entry(dot.replica).or_default();
        self.len += usize::from(keys.insert(dot.counter, key));
    }

    /// Removes the events in `known_to_all` and returns their dots.
    ///
    /// Pass the events that every replica is known to have.
    pub fn trim(&mut self, known_to_all: &CausalContext) -> Vec<Dot> {
        let mut trimmed = Vec::new();
        for range in known_to_all.ranges() {
            let Some(keys) = self.writers.get_mut(&range.replica) else {
                continue;
            };
            keys.remove(range.first, range.last, |counter| {
                trimmed.push(Dot::new(range.replica, counter));
            });
        }
        self.writers.retain(|_, keys| keys.len > 0);
        self.len -= trimmed.len();
        trimmed
    }

    /// Shrinks the log to at most `limit` events, and returns the removed dots.
    ///
    /// It repeatedly removes the oldest events of the writer that has the most entries.
    pub fn trim_to(&mut self, limit: usize) -> Vec<Dot> {
        let mut trimmed = Vec::new();
        while self.len > limit {
            let longest = self.writers.iter_mut().max_by_key(|(_, keys)| keys.len);
            let Some((replica, keys)) = longest else {
                break;
            };
            let excess = (self.len - limit).min(keys.len.div_ceil(2));
            keys.remove_lowest(excess, |counter| {
                trimmed.push(Dot::new(*replica, counter));
            });
            self.len -= excess;
        }
        self.writers.retain(|_, keys| keys.len > 0);
        trimmed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dot(replica: u64, counter: u64) -> Dot {
        Dot::new(ReplicaId(replica), counter)
    }

    fn log(dots: &[(u64, u64)]) -> EventLog<u64> {
        let mut log = EventLog::default();
        for &(r, c) in dots {
            log.note(dot(r, c), 10 * r + c);
        }
        log
    }

    #[test]
    fn a_hole_is_not_named() {
        let log = log(&[(1, 1), (1, 2), (1, 4)]);
        let range = DotRange {
            replica: ReplicaId(1),
            first: 2,
            last: 4,
        };
        let named: Vec<_> = log
            .names(range)
            .map(|(d, k)| (d.counter, k.copied()))
            .collect();
        assert_eq!(named, [(2, Some(12)), (3, None), (4, Some(14))]);
        let unheard_of = DotRange {
            replica: ReplicaId(9),
            first: 1,
            last: 1,
        };
        assert!(log.names(unheard_of).all(|(_, key)| key.is_none()));
    }

    #[test]
    fn counters_in_any_order_and_far_apart_are_named_and_trimmed_in_order() {
        let far = [u64::MAX, 1, 32, 31, 70, 2, 1 << 40, 33, 2];
        let mut log = log(&far.map(|c| (0, c)));
        let mut sorted = far.to_vec();
        sorted.sort_unstable();
        sorted.dedup();
        let named = |log: &EventLog<u64>| log.iter().map(|(d, _)| d.counter).collect::<Vec<_>>();
        assert_eq!((named(&log), log.len()), (sorted.clone(), sorted.len()));
        assert!(sorted.iter().all(|c| log.key(dot(0, *c)) == Some(c)));
        let known = core::iter::once(DotRange {
            replica: ReplicaId(0),
            first: 2,
            last: 32,
        });
        let trimmed = log.trim(&known.collect());
        assert_eq!(trimmed, [2, 31, 32].map(|c| dot(0, c)));
        assert_eq!(named(&log), [1, 33, 70, 1 << 40, u64::MAX]);
        assert_eq!(log.trim_to(1), [1, 33, 70, 1 << 40].map(|c| dot(0, c)));
        assert_eq!((named(&log), log.len()), (vec![u64::MAX], 1));
    }

    #[test]
    fn an_event_that_is_noted_again_is_named_once() {
        let mut log = log(&[(1, 1), (1, 2), (1, 2)]);
        assert_eq!((log.len(), log.iter().count()), (2, 2));
        log.note(dot(1, 2), 7);
        assert_eq!((log.len(), log.key(dot(1, 2))), (2, Some(&7)));
    }

    #[test]
    fn no_more_is_forgotten_than_the_limit_asks_and_of_the_longest_list() {
        let all: Vec<_> = (1..=9).map(|c| (1, c)).chain([(2, 1), (2, 2)]).collect();
        let mut log = log(&all);
        assert!(!log.is_empty());
        assert_eq!(log.trim_to(10), [dot(1, 1)]);
        // Now the other list is the longest.
        log.trim(&(1..=8).map(|c| dot(1, c)).collect());
        assert_eq!(log.trim_to(2), [dot(2, 1)]);
        let all = [1, 2].map(|replica| DotRange {
            replica: ReplicaId(replica),
            first: 1,
            last: u64::MAX,
        });
        assert_eq!(log.trim(&all.into_iter().collect()).len(), 2);
        assert!(log.is_empty() && log.writers.is_empty());
    }

    #[test]
    fn a_writer_without_events_takes_no_room() {
        let mut log = log(&[(1, 1), (2, 1)]);
        assert_eq!(log.trim_to(0).len(), 2);
        assert!(log.writers.is_empty());
    }

    #[test]
    fn trimming_forgets_what_all_know_and_the_oldest() {
        let mut log = log(&[(1, 1), (1, 2), (1, 4), (2, 1)]);
        assert_eq!(
            log.trim(&[dot(1, 1), dot(2, 1), dot(2, 2)].into_iter().collect())
                .len(),
            2
        );
        assert_eq!(
            (log.len(), log.key(dot(1, 2)), log.key(dot(2, 1))),
            (2, Some(&12), None)
        );
        assert_eq!(log.trim_to(1), [dot(1, 2)]);
        assert_eq!(log.iter().count(), log.len());
        assert_eq!(log.trim_to(0).len(), 1);
        assert!(log.is_empty());
    }
}
