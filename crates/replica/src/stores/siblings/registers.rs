//! The versions of each key, found by hash and listed in key order.

use bytes::Bytes;
use crdt::register::MvRegister;
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Registers {
    /// The register of each key. The map is never iterated, so its random order affects no result.
    by_key: HashMap<Arc<str>, MvRegister<Bytes>>,
    keys: BTreeSet<Arc<str>>,
}

impl Registers {
    pub(super) fn get(&self, key: &str) -> Option<&MvRegister<Bytes>> {
        self.by_key.get(key)
    }

    /// Returns the register of `key`, which is empty if the key is new.
    pub(super) fn entry(&mut self, key: &str) -> &mut MvRegister<Bytes> {
        if !self.by_key.contains_key(key) {
            let key = Arc::<str>::from(key);
            self.keys.insert(Arc::clone(&key));
            return self.by_key.entry(key).or_default();
        }
        self.by_key.get_mut(key).expect("the key is there")
    }

    /// Iterates in key order, starting after `key`, or at the first key.
    pub(super) fn after(
        &self,
        key: Option<&str>,
    ) -> impl Iterator<Item = (&str, &MvRegister<Bytes>)> {
        let start = key.map_or(Bound::Unbounded, Bound::Excluded);
        let keys = self.keys.range::<str, _>((start, Bound::Unbounded));
        keys.map(|key| (&**key, &self.by_key[key]))
    }
}

impl fmt::Debug for Registers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.after(None)).finish()
    }
}
