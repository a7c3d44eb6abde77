//! Finds the stored fields that an older version of a value type would drop.
//!
//! Serde skips unknown fields silently, and hides them from the deserializer in tagged enums and
//! flattened structs. This module therefore compares the stored encoding with a new one.

use bytes::Bytes;
use ciborium::Value as Cbor;
use std::collections::BTreeMap;
use twox_hash::XxHash3_128;

use super::{decode, encode};
use crate::node::Error;

/// For each depth and name of a field, and each [`fingerprint`] of its value: how many more such
/// fields the stored encoding has than the new one. Positions would not do, because sets reorder.
type Surplus<'v> = BTreeMap<(usize, &'v str), BTreeMap<u128, i64>>;

/// Checks that `kept`, the result of decoding and encoding `stored`, has lost no non-empty field.
///
/// A lost field counts as renamed if a gained field has its value.
pub(super) fn check_kept(stored: &Bytes, kept: &Bytes) -> Result<(), Error> {
    if kept == stored {
        return Ok(());
    }
    let stored = decode(stored)?;
    let kept = decode(kept)?;
    let mut surplus = Surplus::new();
    count_fields(&stored, 0, 1, &mut surplus);
    count_fields(&kept, 0, -1, &mut surplus);
    let total = |values: &BTreeMap<u128, i64>| values.values().sum::<i64>();
    let mut gained = BTreeMap::<u128, i64>::new();
    for (value, count) in surplus.values().filter(|it| total(it) < 0).flatten() {
        *gained.entry(*value).or_default() -= count;
    }
    for ((_, name), values) in &surplus {
        let mut lost = total(values);
        for (value, count) in values {
            let available = gained.entry(*value).or_default();
            let renamed = lost.min(*count).min(*available).max(0);
            *available -= renamed;
            lost -= renamed;
        }
        if lost > 0 {
            return Err(Error::Decode(format!(
                "the write would drop the field `{name:.100}` (if you have removed the field on \
                 purpose, call `Builder::drop_unknown_fields`)"
            )));
        }
    }
    Ok(())
}

/// Adds `step` to the count of each non-empty field in `value`.
fn count_fields<'v>(value: &'v Cbor, depth: usize, step: i64, counts: &mut Surplus<'v>) {
    match value {
        Cbor::Tag(_, inner) => count_fields(inner, depth, step, counts),
        Cbor::Array(items) => {
            for item in items {
                count_fields(item, depth, step, counts);
            }
        }
        Cbor::Map(fields) => {
            for (key, field) in fields {
                if let Some(name) = key.as_text().filter(|_| !is_empty(field)) {
                    let values = counts.entry((depth, name)).or_default();
                    *values.entry(fingerprint(field)).or_default() += step;
                }
                count_fields(key, depth + 1, step, counts);
                count_fields(field, depth + 1, step, counts);
            }
        }
        _ => {}
    }
}

/// Hashes the non-empty scalars in `value`, regardless of their order and names.
fn fingerprint(value: &Cbor) -> u128 {
    match value {
        Cbor::Array(items) => items.iter().map(fingerprint).fold(0, u128::wrapping_add),
        Cbor::Map(fields) => fields
            .iter()
            .map(|(_, field)| fingerprint(field))
            .fold(0, u128::wrapping_add),
        _ if is_empty(value) => 0,
        _ => XxHash3_128::oneshot(&encode(value).unwrap_or_default()),
    }
}

fn is_empty(value: &Cbor) -> bool {
    match value {
        Cbor::Array(items) => items.is_empty(),
        Cbor::Map(fields) => fields.is_empty(),
        _ => value.is_null(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_lost_field_with_contents_is_an_error() -> Result<(), Error> {
        let empty = json!({"e": [], "f": {}, "i": null});
        let stored = encode(&json!([{"a": [1, 4], "b": {"c": 2, "d": 3}}, empty]))?;
        for kept in [
            json!([{"z": [4, 1], "b": {"c": 2, "d": 3}}]),
            json!([{"a": [1, 4], "z": {"c": 2, "y": 3, "x": null}}]),
            json!([{"a": [1, 4], "b": {"c": 2.0, "d": 3}, "z": 7}]),
        ] {
            assert_eq!(check_kept(&stored, &encode(&kept)?), Ok(()), "{kept}");
        }
        for lost in [
            json!([{"a": [1, 4], "b": {"c": 2}}]),
            json!([{"a": [1, 4], "b": {"c": 2, "z": 0}}]),
            json!([{"a": [1, 4], "b": {"c": 2, "z": 7}}]),
            json!([{"a": [1, 4], "b": {"c": 2}, "d": 7}]),
        ] {
            let result = check_kept(&stored, &encode(&lost)?);
            assert!(
                result.is_err_and(|it| it.to_string().contains("`d`")),
                "{lost}"
            );
        }
        Ok(())
    }
}
