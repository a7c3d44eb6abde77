//! The forms in which this version and earlier ones write the numbers of a template.

use alloc::format;
use alloc::string::{String, ToString as _};
use serde_json::Value;

use crate::codec::cbor::tree::JSON_NUMBER;
use crate::collections::sort::collect_tree;

/// Returns the form in which versions up to 0.1.3 stored the numbers of a rich text, if
/// `serde_json` has its feature `arbitrary_precision`.
pub(super) fn with_wrapped_numbers(json: &Value, is_in_operation: bool) -> Value {
    match json {
        Value::Number(number) if is_in_operation => Value::Object(collect_tree([(
            JSON_NUMBER.into(),
            number.to_string().into(),
        )])),
        Value::Array(items) => {
            let wrap = |item: &Value| {
                with_wrapped_numbers(item, is_in_operation || item.get("insert").is_some())
            };
            items.iter().map(wrap).collect()
        }
        Value::Object(fields) => {
            let wrap = |(key, field): (&String, _)| {
                (key.clone(), with_wrapped_numbers(field, is_in_operation))
            };
            Value::Object(collect_tree(fields.iter().map(wrap)))
        }
        _ => json.clone(),
    }
}

/// Writes a number as JavaScript does.
pub(super) fn whole_as_integer(number: f64) -> Value {
    // Beyond 2^53, both languages pad the shortest digits with zeros.
    let text = format!("{number}");
    if let Ok(whole) = text.parse::<i64>() {
        return whole.into();
    }
    if let Ok(whole) = text.parse::<u64>() {
        return whole.into();
    }
    number.into()
}

/// Reads a number's digits as `serde_json` does without its feature `float_roundtrip`: it rounds
/// them to a float, and then scales that by a power of ten.
pub(super) fn misread(number: f64) -> Value {
    let read = || {
        let text = format!("{number:e}");
        let (digits, exponent) = text.split_once('e')?;
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let exponent = exponent.parse::<i32>().ok()? - fraction.len() as i32;
        let digits = format!("{whole}{fraction}").parse::<i64>().ok()? as f64;
        // `f64::from_str` would add a second parser, of 13 KB, to a WebAssembly module.
        let scale: Value = format!("1e{}", exponent.abs()).parse().ok()?;
        let scale = scale.as_f64()?;
        let scaled = if exponent < 0 {
            digits / scale
        } else {
            digits * scale
        };
        scaled.is_normal().then_some(scaled)
    };
    read().unwrap_or(number).into()
}
