//! Serde helpers that several types share.

#[cfg(feature = "derive")]
mod allowance;
pub(super) mod charge;
mod few;
pub(super) mod history;
mod marked;
pub(crate) mod number;

#[cfg(feature = "derive")]
pub(crate) use allowance::Allowance;
pub(crate) use charge::{charged, refunded};
pub(crate) use few::Few;
pub(crate) use history::History;
pub(crate) use marked::{MaybeCompact, Null, compact};
pub(crate) use number::Number;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;
use core::marker::PhantomData;
use serde::de::value::UnitDeserializer;
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::codec::InvalidBytes;

/// Returns `true` if `E` is the error type of the format of compact documents, which writes a
/// repeated replica ID as an index into a table.
#[cfg(feature = "postcard")]
pub(crate) fn has_tables<E>() -> bool {
    typeid::of::<E>() == typeid::of::<super::compact::Error>()
}

#[cfg(not(feature = "postcard"))]
pub(crate) fn has_tables<E>() -> bool {
    let _ = PhantomData::<E>;
    false
}

/// Decodes a list without duplicates, and returns it in ascending order.
pub(crate) fn ascending<'de, D, T>(deserializer: D, what: &'static str) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Ord + Deserialize<'de>,
{
    ascending_by(deserializer, what, T::cmp)
}

/// Checks that a decoded list is strictly ascending. The list of a human-readable format is sorted
/// first, because other languages order their keys differently.
pub(crate) fn put_in_order<T>(
    list: &mut [T],
    is_text: bool,
    what: &'static str,
    order: impl Fn(&T, &T) -> Ordering,
) -> Result<(), InvalidBytes> {
    if list.is_sorted_by(|a, b| order(a, b).is_lt()) {
        return Ok(());
    }
    if !is_text {
        return Err(InvalidBytes::Unsorted(what));
    }
    list.sort_unstable_by(&order);
    let is_distinct = list.is_sorted_by(|a, b| order(a, b).is_lt());
    is_distinct
        .then_some(())
        .ok_or(InvalidBytes::Unsorted(what))
}

/// Decodes a list, and [puts it in order](put_in_order). It fails at once if an item repeats the
/// previous one, which ends a huge list of zero-sized items. The announced length is not trusted, so
/// no memory is reserved for it.
fn ascending_by<'de, D, T>(
    deserializer: D,
    what: &'static str,
    order: fn(&T, &T) -> Ordering,
) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    struct List<T> {
        is_text: bool,
        what: &'static str,
        order: fn(&T, &T) -> Ordering,
    }

    impl<'de, T: Deserialize<'de>> Visitor<'de> for List<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "a list: {}", self.what)
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
            let mut list: Vec<T> = Vec::new();
            let mut is_sorted = true;
            while let Some(item) = access.next_element()? {
                match list.last().map(|last| (self.order)(last, &item)) {
                    None | Some(Ordering::Less) => {}
                    Some(Ordering::Greater) if self.is_text => is_sorted = false,
                    Some(_) => return Err(A::Error::custom(InvalidBytes::Unsorted(self.what))),
                }
                list.push(item);
            }
            if !is_sorted {
                put_in_order(&mut list, true, self.what, self.order).map_err(A::Error::custom)?;
            }
            Ok(list)
        }
    }

    let is_text = deserializer.is_human_readable();
    deserializer.deserialize_seq(List {
        is_text,
        what,
        order,
    })
}

/// Decodes a map without duplicate keys. Binary formats must have the keys in ascending order.
/// Human-readable formats may have any order, because people and tools reorder entries.
pub(crate) fn ascending_map<'de, D, K, V>(
    deserializer: D,
    what: &'static str,
) -> Result<BTreeMap<K, V>, D::Error>
where
    D: Deserializer<'de>,
    K: Ord + Deserialize<'de>,
    V: Deserialize<'de>,
{
    struct Entries<K, V> {
        is_text: bool,
        what: &'static str,
        of: PhantomData<(K, V)>,
    }

    impl<'de, K: Ord + Deserialize<'de>, V: Deserialize<'de>> Visitor<'de> for Entries<K, V> {
        type Value = BTreeMap<K, V>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "a map: {}", self.what)
        }

        fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
            let mut map = BTreeMap::new();
            while let Some((key, value)) = access.next_entry()? {
                let last = map.last_key_value().map(|(last, _)| last);
                let is_behind = self.is_text || last.is_none_or(|last| *last < key);
                if !is_behind || map.insert(key, value).is_some() {
                    return Err(A::Error::custom(InvalidBytes::Unsorted(self.what)));
                }
            }
            Ok(map)
        }
    }

    let is_text = deserializer.is_human_readable();
    deserializer.deserialize_map(Entries {
        is_text,
        what,
        of: PhantomData,
    })
}

/// Decodes a list of pairs without duplicate keys, and returns it in ascending order.
pub(crate) fn ascending_keys<'de, D, K, V>(
    deserializer: D,
    what: &'static str,
) -> Result<Vec<(K, V)>, D::Error>
where
    D: Deserializer<'de>,
    K: Ord + Deserialize<'de>,
    V: Deserialize<'de>,
{
    ascending_by(deserializer, what, |a: &(K, V), b| a.0.cmp(&b.0))
}

/// Serialises an `Option` with an explicit tag, because JSON writes both `None` and `Some(())` as
/// `null`. In postcard, the bytes are those of a plain `Option`.
pub(crate) mod option {
    use super::{Null, from_null};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Tagged<T> {
        None,
        Some(T),
    }

    pub(crate) fn serialize<S, T>(option: &Option<T>, serializer: S) -> Result<S::Ok, S::Error>
    where
        S: Serializer,
        T: Serialize,
    {
        match option {
            None => Tagged::None,
            Some(value) => Tagged::Some(value),
        }
        .serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
    where
        D: Deserializer<'de>,
        T: Deserialize<'de>,
    {
        Ok(match Tagged::deserialize(deserializer)? {
            Tagged::None => None,
            Tagged::Some(Content(value)) => Some(value),
        })
    }

    /// Decodes a `T`, and a `()` as [`Null`] does: [`LwwSet`](crate::set::LwwSet) stores `()`
    /// values.
    struct Content<T>(T);

    impl<'de, T: Deserialize<'de>> Deserialize<'de> for Content<T> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let may_be_unit = size_of::<T>() == 0 && deserializer.is_human_readable();
            match may_be_unit.then(from_null::<T, D::Error>).flatten() {
                Some(unit) => Null::deserialize(deserializer).map(|Null| Self(unit)),
                None => T::deserialize(deserializer).map(Self),
            }
        }
    }
}

/// Returns the `T` that is written as `null`, if there is one.
pub(crate) fn from_null<'de, T: Deserialize<'de>, E: serde::de::Error>() -> Option<T> {
    T::deserialize(UnitDeserializer::<E>::new()).ok()
}
