//! Atomic changes to one partition key.

use replica::policies::expiring::{Condition, KeyStep};
use replica::policies::table::{KeyRange, Step};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;
use std::time::Duration;

use super::SortKey;
use super::scan::key_range;
use crate::node::{Error, key as to_key};
use crate::value::{encode_checked, expire_after};

/// Changes to one partition key of a [`Table`](super::Table), which
/// [`write`](crate::Node::write) applies in order and atomically.
///
/// The keys and encoded values of a batch, with a small overhead for each change, must fit
/// [`max_value_bytes`](replica::Config::max_value_bytes). If a value cannot be encoded, the write
/// fails and changes nothing.
#[must_use = "a batch does nothing until it is written"]
pub struct Batch<K, T> {
    steps: Vec<Result<Step, Error>>,
    types: PhantomData<fn() -> (K, T)>,
}

impl<K: SortKey, T: Serialize + DeserializeOwned> Batch<K, T> {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Writes an entry.
    pub fn put(&mut self, sort_key: impl AsRef<K::Borrowed>, value: &T) -> &mut Self {
        let put = |(value, _)| Step::Put(to_key(sort_key.as_ref()), value);
        self.steps.push(encode_checked(value).map(put));
        self
    }

    /// Deletes an entry.
    pub fn delete(&mut self, sort_key: impl AsRef<K::Borrowed>) -> &mut Self {
        self.push(Step::Delete(to_key(sort_key.as_ref())))
    }

    /// Deletes the entries in a range of sort keys, such as `"a".."c"`.
    pub fn delete_range<'k, B>(&mut self, range: impl RangeBounds<&'k B>) -> &mut Self
    where
        B: AsRef<[u8]> + ?Sized + 'k,
    {
        self.push(Step::DeleteRange(key_range(&range)))
    }

    /// Deletes the entries whose sort keys start with `prefix`.
    pub fn delete_prefix(&mut self, prefix: impl AsRef<[u8]>) -> &mut Self {
        self.push(Step::DeleteRange(KeyRange::prefix(to_key(prefix))))
    }

    /// Deletes all entries, and the deadline.
    pub fn clear(&mut self) -> &mut Self {
        self.push(Step::Key(KeyStep::Delete))
    }

    /// Makes the partition key expire after `ttl`. Add this change after the puts, because it has
    /// no effect on a partition key that has no entries yet.
    pub fn expire(&mut self, ttl: Duration) -> &mut Self {
        self.push(Step::Key(expire_after(ttl, Condition::Always)))
    }

    pub(super) fn steps(&self) -> Result<Vec<Step>, Error> {
        self.steps.iter().cloned().collect()
    }

    fn push(&mut self, step: Step) -> &mut Self {
        self.steps.push(Ok(step));
        self
    }
}

impl<K, T> Default for Batch<K, T> {
    fn default() -> Self {
        Self {
            steps: Vec::new(),
            types: PhantomData,
        }
    }
}

impl<K, T> fmt::Debug for Batch<K, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.steps).finish()
    }
}
