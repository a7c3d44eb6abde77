//! The kinds of value that a key holds.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The kinds of value that a key holds. Concurrent writes can leave several.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Kinds {
    /// A string, or siblings.
    pub string: bool,
    /// A counter.
    pub counter: bool,
    /// A set.
    pub set: bool,
    /// A hash.
    pub hash: bool,
}

/// One page of the result of a key scan. The scan covers either one node's keys or those of the
/// whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyPage {
    /// The keys that hold a value, in ascending order.
    pub keys: Vec<(Bytes, Kinds)>,
    /// The key after which the next page starts, or `None` on the last page.
    pub next: Option<Bytes>,
}

impl KeyPage {
    /// Leaves the keys after the first `count` to the next page. Keeps at least one key.
    pub(crate) fn truncate(&mut self, count: usize) {
        if count.max(1) < self.keys.len() {
            self.keys.truncate(count.max(1));
            self.next = self.keys.last().map(|(key, _)| key.clone());
        }
    }
}

impl Kinds {
    /// Returns whether the key holds nothing.
    pub const fn is_empty(self) -> bool {
        !(self.string || self.has_record())
    }

    /// Returns whether the key holds a counter, a set or a hash.
    pub const fn has_record(self) -> bool {
        self.counter || self.set || self.hash
    }

    /// Returns the kinds that are in either.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self {
            string: self.string || other.string,
            counter: self.counter || other.counter,
            set: self.set || other.set,
            hash: self.hash || other.hash,
        }
    }
}
