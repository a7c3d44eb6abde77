//! Serialisation of a `DotMap`, and validation when decoding.

use super::DotMap;
use crate::causal::DotStore;
use crate::codec::InvalidBytes;
use crate::codec::wire::History;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use serde::de::Error as _;
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

impl<K: Serialize, T: Serialize> Serialize for DotMap<K, T> {
    /// Serialises a list of `(key, value)` pairs in key order.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.with_history(|_, _| false).serialize(serializer)
    }
}

impl<K: Serialize, T: Serialize> DotMap<K, T> {
    /// Returns the map for serialising. The entries that `is_hidden` accepts count as history.
    pub(crate) fn with_history(&self, is_hidden: impl Fn(&K, &T) -> bool) -> impl Serialize {
        Entries(self, is_hidden)
    }
}

struct Entries<'a, K, T, F>(&'a DotMap<K, T>, F);

impl<K: Serialize, T: Serialize, F: Fn(&K, &T) -> bool> Serialize for Entries<'_, K, T, F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(map, is_hidden) = self;
        // Not `collect_seq`: some formats need the length first.
        let mut list = serializer.serialize_seq(Some(map.entries.len()))?;
        for (key, value) in map.entries.iter() {
            list.serialize_element(&History::when(is_hidden(key, value), (key, value)))?;
        }
        list.end()
    }
}

impl<'de, K, T> Deserialize<'de> for DotMap<K, T>
where
    K: Ord + Clone + Debug + Hash + Deserialize<'de>,
    T: DotStore + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let is_text = deserializer.is_human_readable();
        let mut entries: Vec<(K, T)> = Deserialize::deserialize(deserializer)?;
        let by_key = |a: &(K, T), b: &(K, T)| a.0.cmp(&b.0);
        crate::codec::wire::put_in_order(&mut entries, is_text, "keys of a map", by_key)
            .map_err(D::Error::custom)?;
        if entries.iter().any(|(_, value)| value.is_bottom()) {
            return Err(D::Error::custom(InvalidBytes::Empty("a value of a map")));
        }
        Ok(Self::from_ascending(entries))
    }
}
