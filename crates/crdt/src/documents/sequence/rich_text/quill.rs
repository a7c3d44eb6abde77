//! Checks a Quill delta, and translates it into steps.

use alloc::vec::Vec;
use core::ops::Range;
use serde_json::Value;

use super::mark::{Expand, Style};
use super::plan::End;
use super::steps::Step;
use super::{EMBED, RichTextError};
use crate::sequence::{Text, Unit};
use crate::traits::view::{ViewError, each_entry, each_item};

const OPERATION: &str = "expected optional `attributes` and exactly one of `insert` (a string or \
                         an object), `retain` (a length) and `delete` (a length)";

pub(super) fn steps(
    text: &Text,
    delta: &Value,
    expand: &dyn Fn(&str) -> Expand,
    end: End,
) -> Result<Vec<(Range<usize>, Step)>, RichTextError> {
    let mut parsed = Vec::new();
    let mut parse_all = |ops| {
        each_item(ops, |op| {
            parsed.push(parse(op, expand, end)?);
            Ok(())
        })
    };
    match delta.get("ops") {
        Some(ops) => parse_all(ops).map_err(|error| error.inside("ops"))?,
        None => parse_all(delta)?,
    }
    let mut steps = Vec::new();
    let mut start = 0;
    let mut units = 0_usize;
    for (len, step) in parsed {
        units = units.saturating_add(len);
        let end = text.convert(units, Unit::Utf16, Unit::Char)?;
        if !matches!(&step, Step::Format(styles) if styles.is_empty()) {
            steps.push((start..end, step));
        }
        start = end;
    }
    Ok(steps)
}

/// Returns the length of the existing text that `op` passes, and its step.
fn parse(
    op: &Value,
    expand: &dyn Fn(&str) -> Expand,
    end: End,
) -> Result<(usize, Step), ViewError> {
    let malformed = || ViewError::new(OPERATION);
    let mut styles = Vec::new();
    if !op["attributes"].is_null() {
        each_entry(&op["attributes"], |key, value| {
            styles.push(Style::new(Some(key), value, expand(key))?);
            Ok(())
        })
        .map_err(|error| error.inside("attributes"))?;
    }
    let fields = op.as_object().ok_or_else(malformed)?;
    let mut verbs = fields.iter().filter(|(name, _)| *name != "attributes");
    let (Some((verb, value)), None) = (verbs.next(), verbs.next()) else {
        return Err(malformed());
    };
    let len = value.as_u64().and_then(|len| len.try_into().ok());
    match (verb.as_str(), value, len) {
        ("insert", Value::String(text), _) => Ok((0, Step::Insert(text.clone(), styles, end))),
        ("insert", Value::Object(embed), _) if !embed.is_empty() => {
            styles.push(Style::new(None, value, Expand::Never)?);
            Ok((0, Step::Insert(EMBED.into(), styles, end)))
        }
        ("retain", _, Some(len)) => Ok((len, Step::Format(styles))),
        ("delete", _, Some(len)) => Ok((len, Step::Replace("".into()))),
        _ => Err(malformed()),
    }
}
