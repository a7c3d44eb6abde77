//! The blocks of one writer, in groups of bounded size.

use core::iter::Flatten;
use core::slice;
use smallvec::SmallVec;

use super::Block;
use crate::memory_use::spilled_bytes;

/// The block numbers in one group. Inserting or removing a block moves at most this many others.
///
/// A set in a map that shares its dots with other keys can have a block for each element.
pub(super) const GROUP: u64 = 512;

/// Blocks in ascending order of their numbers.
///
/// **Invariants.** No group is empty. Two blocks are in one group exactly if their numbers have the
/// same quotient by [`GROUP`].
#[derive(Debug, Clone)]
pub(super) struct BlockList<V> {
    groups: SmallVec<[Group<V>; 1]>,
}

type Group<V> = SmallVec<[Block<V>; 1]>;

pub(super) type Iter<'a, V> = Flatten<slice::Iter<'a, Group<V>>>;

impl<V> BlockList<V> {
    pub(super) fn new() -> Self {
        let groups = SmallVec::new();
        Self { groups }
    }

    pub(super) fn of_one(block: Block<V>) -> Self {
        let groups = SmallVec::from_buf([SmallVec::from_buf([block])]);
        Self { groups }
    }

    pub(super) fn iter(&self) -> Iter<'_, V> {
        self.groups.iter().flatten()
    }

    /// Iterates over the blocks whose numbers are at least `number`.
    pub(super) fn iter_from(&self, number: u64) -> impl Iterator<Item = &Block<V>> {
        let (first, rest) = match self.find_group(number) {
            Ok(at) => {
                let group = &self.groups[at];
                let start = find_block(group, number).unwrap_or_else(|i| i);
                (&group[start..], &self.groups[at + 1..])
            }
            Err(at) => (&[][..], &self.groups[at..]),
        };
        first.iter().chain(rest.iter().flatten())
    }

    #[inline]
    pub(super) fn get(&self, number: u64) -> Option<&Block<V>> {
        let group = &self.groups[self.find_group(number).ok()?];
        Some(&group[find_block(group, number).ok()?])
    }

    /// Returns the heap memory of the list in bytes, without that of the blocks' values.
    pub(super) fn heap_bytes(&self) -> usize {
        spilled_bytes(&self.groups) + self.groups.iter().map(spilled_bytes).sum::<usize>()
    }

    /// Returns the block `number`. If the block is new, the caller must make a counter live in it.
    pub(super) fn get_or_insert(&mut self, number: u64) -> &mut Block<V> {
        let at = self.find_group(number).unwrap_or_else(|at| {
            self.groups.insert(at, SmallVec::new());
            at
        });
        let group = &mut self.groups[at];
        let i = find_block(group, number).unwrap_or_else(|i| {
            let block = Block {
                number,
                live: 0,
                values: SmallVec::new(),
            };
            group.insert(i, block);
            i
        });
        &mut group[i]
    }

    /// Applies `remove` to the block `number` if there is one, and drops the block if it is empty
    /// afterwards.
    pub(super) fn remove_from<R>(
        &mut self,
        number: u64,
        remove: impl FnOnce(&mut Block<V>) -> R,
    ) -> Option<R> {
        let at = self.find_group(number).ok()?;
        let group = &mut self.groups[at];
        let i = find_block(group, number).ok()?;
        let removed = remove(&mut group[i]);
        if group[i].live == 0 {
            group.remove(i);
        }
        if group.is_empty() {
            self.groups.remove(at);
        }
        Some(removed)
    }

    #[inline]
    fn find_group(&self, number: u64) -> Result<usize, usize> {
        find(&self.groups, number / GROUP, |g| g[0].number / GROUP)
    }
}

#[inline]
fn find_block<V>(group: &[Block<V>], number: u64) -> Result<usize, usize> {
    find(group, number, |block| block.number)
}

/// Searches items with ascending keys, like a binary search. Takes constant time for the last key,
/// and where no key is missing.
#[inline]
fn find<T>(items: &[T], key: u64, key_of: impl Fn(&T) -> u64) -> Result<usize, usize> {
    let Some(last) = items.last().map(&key_of) else {
        return Err(0);
    };
    if key >= last {
        return if key == last {
            Ok(items.len() - 1)
        } else {
            Err(items.len())
        };
    }
    let Some(offset) = key.checked_sub(key_of(&items[0])) else {
        return Err(0);
    };
    let guess = usize::try_from(offset).unwrap_or(usize::MAX);
    match items.get(guess) {
        Some(item) if key_of(item) == key => Ok(guess),
        _ => items.binary_search_by_key(&key, key_of),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use proptest::prelude::*;

    fn insert(list: &mut BlockList<()>, number: u64) {
        list.get_or_insert(number).live = 1;
    }

    #[test]
    fn removal_from_a_long_list_moves_at_most_one_group() {
        let mut list = BlockList::new();
        (0..20 * GROUP).for_each(|number| insert(&mut list, number));
        let address = |list: &BlockList<()>| list.get(GROUP).map(core::ptr::from_ref);
        let before = address(&list);
        list.remove_from(0, |block| block.live = 0);
        assert!(list.get(0).is_none() && before.is_some());
        assert_eq!(address(&list), before);
    }

    proptest! {
        #[test]
        fn list_behaves_like_an_ordered_set(
            steps in proptest::collection::vec((any::<bool>(), 0..6_u64, 0..4_u64), 0..60),
        ) {
            let mut list = BlockList::new();
            let mut model = BTreeSet::new();
            for (inserts, group, offset) in steps {
                let number = (group * GROUP + offset).saturating_sub(2);
                prop_assert_eq!(list.get(number).is_some(), model.contains(&number));
                if inserts {
                    insert(&mut list, number);
                    model.insert(number);
                } else {
                    let removed = list.remove_from(number, |block| block.live = 0);
                    prop_assert_eq!(removed.is_some(), model.remove(&number));
                }
                let rest = list.iter_from(number).map(|block| &block.number);
                prop_assert!(rest.eq(model.range(number..)));
                prop_assert!(list.iter().map(|block| &block.number).eq(&model));
            }
        }
    }
}
