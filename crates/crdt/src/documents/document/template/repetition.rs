//! Notices a changed template that would add the content of an earlier one again.

use core::iter::zip;
use serde_json::Value;

use crate::causal::Causal;
use crate::lattice::Lattice as _;
use crate::traits::view::{View, ViewError};

const REPEATED: &str = "the template would repeat content that the document has; keep the released \
                        template unchanged or frozen, use no hash set in it, and put new keys in a \
                        second template";

/// Fails if `template` would add a text or an item to a place of `state` that already has it.
/// `fitted` is the template without the events that the edits in `state` outrank.
pub(super) fn check_repetition<T: View>(
    [template, fitted]: [&Causal<T>; 2],
    state: &Causal<T>,
) -> Result<(), ViewError> {
    if state.is_bottom() {
        return Ok(());
    }
    let joined = state.clone().joined(fitted);
    match [template, state, &joined].map(|it| it.store().to_json()) {
        [Ok(added), Ok(before), Ok(after)] => check(&added, &before, &after),
        // A value that JSON cannot hold skips the check, so that the document still opens.
        _ => Ok(()),
    }
}

fn check(added: &Value, before: &Value, after: &Value) -> Result<(), ViewError> {
    let is_repeated = match (added, before, after) {
        (Value::String(added), Value::String(before), Value::String(after)) => {
            !added.trim().is_empty()
                && after.len() == before.len() + added.len()
                && before.contains(added)
        }
        (Value::Array(added), Value::Array(before), Value::Array(after)) => {
            if after.len() == before.len() + added.len() {
                added.iter().any(|item| before.contains(item))
            } else {
                // A rich text merges adjacent runs of equal format, so the check compares the text
                // of each run.
                let mut runs = zip(added, zip(before, after));
                runs.any(|(added, (before, after))| {
                    check(&added["insert"], &before["insert"], &after["insert"]).is_err()
                })
            }
        }
        (Value::Object(added), ..) => {
            return added.iter().try_for_each(|(key, added)| {
                check(added, &before[key], &after[key]).map_err(|error| error.inside(key))
            });
        }
        _ => false,
    };
    if is_repeated {
        return Err(ViewError::new(REPEATED));
    }
    Ok(())
}
