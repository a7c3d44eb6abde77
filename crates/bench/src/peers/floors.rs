//! Floors: plain structures that do the same work without encapsulation, deltas or checks.

use std::cmp::Ordering;

use crate::data::{Element, Written};

/// (timestamp, value) by key.
pub type Stamped = (u64, u64);

/// A map of stamped values as a sorted vector.
#[derive(Debug, Clone, Default)]
pub struct Sorted<K>(Vec<(K, Stamped)>);

impl<K: Ord + Clone> Sorted<K> {
    pub fn of(entries: impl Iterator<Item = (K, Stamped)>) -> Self {
        let mut sorted: Vec<_> = entries.collect();
        sorted.sort_unstable();
        Self(sorted)
    }

    pub fn join(&mut self, other: &Self) {
        self.merge(other.0.iter().cloned());
    }

    /// Joins a map that is given away: entries are moved.
    #[cfg(feature = "documents")]
    pub fn join_owned(&mut self, other: Self) {
        self.merge(other.0.into_iter());
    }

    fn merge(&mut self, theirs: impl ExactSizeIterator<Item = (K, Stamped)>) {
        let mut merged = Vec::with_capacity(self.0.len() + theirs.len());
        let mut mine = std::mem::take(&mut self.0).into_iter().peekable();
        let mut theirs = theirs.peekable();
        while let (Some(a), Some(b)) = (mine.peek(), theirs.peek()) {
            match a.0.cmp(&b.0) {
                Ordering::Equal => merged.extend(mine.next().max(theirs.next())),
                Ordering::Less => merged.extend(mine.next()),
                Ordering::Greater => merged.extend(theirs.next()),
            }
        }
        merged.extend(mine);
        merged.extend(theirs);
        self.0 = merged;
    }

    #[cfg(feature = "documents")]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, u64)> {
        self.0.iter().map(|(key, (_, value))| (key, *value))
    }
}

/// Returns each entry as a key with its timestamp and value.
pub fn pairs<K: Element>(entries: &[Written]) -> impl Iterator<Item = (K, Stamped)> + '_ {
    let pair = |e: &Written| (K::of(e.key), (e.timestamp, e.value()));
    entries.iter().map(pair)
}
