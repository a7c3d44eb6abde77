//! The numbers and strings that are written by index.

use core::hash::{BuildHasher as _, Hasher as _};
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use smallvec::SmallVec;

/// Up to this number of entries, comparing is faster than hashing.
pub(super) const FEW: usize = 4;

/// A list that needs no allocation for the IDs of a sync message.
pub(super) type Entries<K> = SmallVec<[K; FEW]>;

/// The large numbers and short strings of earlier payloads.
///
/// A payload must be decoded with the tables that it was encoded with. Encoding and decoding it
/// change the tables in the same way. A failure leaves them half changed, so pass a clone if you
/// need them afterwards.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tables {
    pub(super) numbers: Table<[u8; 8]>,
    /// For each large number, the last small number that followed it.
    pub(super) followers: Entries<u64>,
    pub(super) strings: Table<SmallVec<[u8; 24]>>,
    pub(super) capacity: usize,
}

impl Tables {
    /// Creates empty tables that keep at most `capacity` numbers and as many strings between
    /// payloads, at up to about 100 bytes each. Both ends must use the same capacity.
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            ..Self::default()
        }
    }

    /// Ends a payload. An overfull table is emptied, so that it refills with the entries in use.
    pub(super) fn trim(&mut self) {
        if self.numbers.entries.len() > self.capacity {
            self.numbers = Table::default();
            self.followers = Entries::new();
        }
        if self.strings.entries.len() > self.capacity {
            self.strings = Table::default();
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Table<K> {
    pub(super) entries: Entries<K>,
    /// The hashes and positions of a prefix of `entries`. A decoder never extends it.
    index: HashTable<(u64, usize)>,
}

impl<K: AsRef<[u8]>> Table<K> {
    /// Returns the position of `bytes`. If they are absent, appends the entry that `new` returns.
    #[inline]
    pub(super) fn find_or_add(&mut self, bytes: &[u8], new: impl FnOnce() -> K) -> Option<usize> {
        let entries = self.entries.as_slice();
        if entries.len() <= FEW {
            if let Some(at) = entries.iter().position(|it| it.as_ref() == bytes) {
                return Some(at);
            }
        } else {
            while let Some(entry) = entries.get(self.index.len()) {
                extend_index(&mut self.index, hash(entry.as_ref()));
            }
            let hash = hash(bytes);
            if let Some(found) = self.index.find(hash, |it| entries[it.1].as_ref() == bytes) {
                return Some(found.1);
            }
            extend_index(&mut self.index, hash);
        }
        self.entries.push(new());
        None
    }
}

#[inline(never)]
fn extend_index(index: &mut HashTable<(u64, usize)>, hash: u64) {
    index.insert_unique(hash, (hash, index.len()), |it| it.0);
}

#[inline]
fn hash(bytes: &[u8]) -> u64 {
    // `hash_one` would hash the length in a round of its own.
    let mut hasher = FixedState::default().build_hasher();
    hasher.write(bytes);
    hasher.finish()
}
