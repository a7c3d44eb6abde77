//! Finds the stored fields that an older version of a value type would drop.
//!
//! Serde skips unknown fields silently, and hides them from the deserializer in tagged enums and
//! flattened structs. This module therefore compares the stored encoding with a new one.

use bytes::Bytes;
use ciborium::Value as Cbor;
use serde::Serialize;
use std::collections::BTreeMap;

use super::{decode, encode};
use crate::Error;

/// Checks that `value`, which was decoded from `stored`, has kept all stored fields.
pub(super) fn check_kept(stored: &Bytes, value: &impl Serialize) -> Result<(), Error> {
    let kept = encode(value)?;
    if kept == stored {
        return Ok(());
    }
    let (stored, kept) = (decode(stored)?, decode(&kept)?);
    let mut surplus = BTreeMap::new();
    count_fields(&stored, 1, &mut surplus);
    count_fields(&kept, -1, &mut surplus);
    // A renamed field leaves the total unchanged.
    let has_lost = surplus.values().sum::<i64>() > 0;
    match surplus
        .into_iter()
        .find(|(_, count)| has_lost && *count > 0)
    {
        Some((name, _)) => Err(Error::Decode(format!(
            "the write would drop the field `{name:.100}`"
        ))),
        None => Ok(()),
    }
}

/// Adds `step` to the count of a name for each non-empty field with that name, at any depth.
fn count_fields<'v>(value: &'v Cbor, step: i64, counts: &mut BTreeMap<&'v str, i64>) {
    match value {
        Cbor::Tag(_, inner) => count_fields(inner, step, counts),
        Cbor::Array(items) => items
            .iter()
            .for_each(|item| count_fields(item, step, counts)),
        Cbor::Map(fields) => {
            for (key, field) in fields {
                if let Some(name) = key.as_text().filter(|_| !is_empty(field)) {
                    *counts.entry(name).or_default() += step;
                }
                count_fields(key, step, counts);
                count_fields(field, step, counts);
            }
        }
        _ => {}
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
    fn only_a_lost_field_with_contents_is_an_error() {
        let stored =
            encode(&json!([{"a": 1, "b": {"c": 2, "d": 3}, "e": []}])).expect("it encodes");
        let renamed = json!([{"z": 1, "b": {"c": 2, "d": 3}}]);
        let added = json!([{"a": 1, "b": {"c": 2, "d": 3}, "f": 0}]);
        assert_eq!(check_kept(&stored, &renamed), Ok(()));
        assert_eq!(check_kept(&stored, &added), Ok(()));
        let lost = check_kept(&stored, &json!([{"a": 1, "b": {"c": 2}}]));
        assert!(lost.is_err_and(|error| error.to_string().contains("`d`")));
    }
}
