//! Serialises and validates causal maps.

use super::CausalMap;
use crate::causal::Cell;
use crate::codec::wire::put_in_order;
use crate::store::knowledge::Knowledge;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Deserialize)]
#[serde(bound(deserialize = "K: Ord + Clone + Deserialize<'de>, C: Deserialize<'de>"))]
struct Wire<K, C> {
    entries: Vec<(K, C)>,
    knowledge: Knowledge<K>,
}

impl<K: Ord + Clone + Serialize, C: Clone + Serialize> Serialize for CausalMap<K, C> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeStruct as _;
        let entries: Vec<(&K, &C)> = self.entries.iter().collect();
        let mut map = serializer.serialize_struct("CausalMap", 2)?;
        map.serialize_field("entries", &entries)?;
        map.serialize_field("knowledge", &self.knowledge)?;
        map.end()
    }
}

impl<'de, K, C> Deserialize<'de> for CausalMap<K, C>
where
    K: Ord + Clone + Debug + Hash + Deserialize<'de>,
    C: Cell + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let is_text = deserializer.is_human_readable();
        let mut wire = Wire::<K, C>::deserialize(deserializer)?;
        put_in_order(&mut wire.entries, is_text, "keys of a map", |a, b| {
            a.0.cmp(&b.0)
        })
        .map_err(D::Error::custom)?;
        let map = Self::restore(wire.entries, wire.knowledge);
        map.validate().map_err(D::Error::custom)?;
        Ok(map)
    }
}
