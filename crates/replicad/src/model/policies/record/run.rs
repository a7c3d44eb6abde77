//! Executes the steps that may change a record.

use crdt::Edit;
use crdt::causal::{CausalContext, remove_observed};
use replica::policies::expiring::{Condition, Expiring};
use replica::policies::register::{DeadlineCondition, Expiry};

use super::cell::{State, Values, kinds};
use super::{RecordError, RecordReply, RecordResult, RecordStep, hash};
use crate::model::policies::{Count, Members, counter};

/// Executes a step that is not a read at the time `unix_ms`. Sets `changed` if the cell changes.
pub(super) fn run(
    state: &mut Edit<'_, State>,
    step: &RecordStep,
    unix_ms: u64,
    changed: &mut bool,
) -> RecordResult {
    step.check_kind(kinds(&state.as_of(unix_ms).store))?;
    let applied = match step {
        RecordStep::Delete => Expiring::delete(state, unix_ms),
        RecordStep::SetDeadline { expiry, condition } => {
            let Some(deadline) = new_deadline(state, *expiry, *condition, unix_ms) else {
                return Ok(RecordReply::Flag(false));
            };
            *changed |= match deadline {
                Some(at) => Expiring::set_deadline(state, unix_ms, at, Condition::Always),
                None => Expiring::persist(state, unix_ms),
            };
            return Ok(RecordReply::Flag(true));
        }
        _ => {
            let mut result = Err(RecordError::ReadOnly);
            *changed |= Expiring::write(state, unix_ms, |values| {
                let held = kinds(values);
                let outcome = change(values, step, unix_ms);
                let has_changed = matches!(outcome, Ok((_, true)));
                // A hidden hash would reappear once the set is empty.
                if has_changed && held.set && held.hash && !kinds(values).set {
                    remove_observed(&mut values.second(), &CausalContext::default());
                }
                result = outcome.map(|(reply, _)| reply);
                has_changed
            });
            // Removing the last element deletes the key, so a concurrent write gets no deadline.
            if matches!(result, Ok(RecordReply::Count(1..))) && kinds(&state.store).is_empty() {
                let (cell, delta, events) = state.parts();
                let mut lifetime = Edit::new(&mut cell.lifetime, &mut delta.lifetime, events);
                remove_observed(&mut lifetime, &CausalContext::default());
            }
            return result;
        }
    };
    *changed |= applied;
    Ok(RecordReply::Flag(applied))
}

/// Returns the deadline that a record gets, or `None` if it is absent or `condition` does not hold.
#[expect(clippy::option_option, reason = "the inner option is a deadline")]
fn new_deadline(
    state: &State,
    expiry: Expiry,
    condition: DeadlineCondition,
    unix_ms: u64,
) -> Option<Option<u64>> {
    let state = state.as_of(unix_ms);
    let current = state.deadline();
    let new = match expiry {
        Expiry::Never => None,
        Expiry::At(at) => Some(at),
        Expiry::After(ttl_ms) => Some(unix_ms.saturating_add(ttl_ms)),
        _ => current,
    };
    // No deadline is later than every deadline.
    let order = (new.is_none(), new).cmp(&(current.is_none(), current));
    let holds = match condition {
        DeadlineCondition::Always => true,
        DeadlineCondition::Absent => current.is_none(),
        DeadlineCondition::Present => current.is_some(),
        DeadlineCondition::Later => order.is_gt(),
        DeadlineCondition::Earlier => order.is_lt(),
        DeadlineCondition::PresentAndEarlier => current.is_some() && order.is_lt(),
        _ => false,
    };
    (holds && !kinds(&state.store).is_empty()).then_some(new)
}

/// Applies a step to the values, and returns its reply and whether they changed.
fn change(
    values: &mut Edit<'_, Values>,
    step: &RecordStep,
    unix_ms: u64,
) -> Result<(RecordReply, bool), RecordError> {
    Ok(match step {
        RecordStep::CounterAdd(by) => {
            let current = counter::value(&values.0.0);
            let sum = current.unwrap_or(0).checked_add(*by);
            let sum = sum.ok_or(RecordError::Overflow)?;
            // A counter exists only once it has counted something.
            let creates_zero = current.is_none() && *by == 0;
            let amounts = if creates_zero { [1, -1] } else { [*by, 0] };
            for amount in amounts {
                // The sum stays right if a deleted counter is forgotten concurrently.
                Count::add_restarting(&mut values.first().first(), amount);
            }
            (RecordReply::Integer(sum), creates_zero || *by != 0)
        }
        RecordStep::SetAdd(members) => {
            let added = Members::add_all(&mut values.first().second(), members);
            (RecordReply::Count(added), !members.is_empty())
        }
        RecordStep::SetRemove(members) => {
            let removed = Members::remove_all(&mut values.first().second(), members);
            (RecordReply::Count(removed), removed > 0)
        }
        RecordStep::HashSet(pairs) => {
            let mut added = 0;
            for (name, value) in pairs {
                if hash::set(&mut values.second(), name, value, unix_ms) {
                    added += 1;
                }
            }
            (RecordReply::Count(added), !pairs.is_empty())
        }
        RecordStep::HashSetIfAbsent { field, value } => {
            let is_set = !values.1.contains_key(field)
                && hash::set(&mut values.second(), field, value, unix_ms);
            (RecordReply::Flag(is_set), is_set)
        }
        RecordStep::HashDelete(names) => {
            let before = values.1.len();
            for name in names {
                values.second().remove(name);
            }
            let removed = before - values.1.len();
            (RecordReply::Count(removed), removed > 0)
        }
        RecordStep::HashAdd { field, by } => {
            let sum = hash::sum(&values.1, field, *by)?;
            hash::add(&mut values.second(), field, *by);
            (RecordReply::Integer(sum), true)
        }
        _ => return Err(RecordError::ReadOnly),
    })
}
