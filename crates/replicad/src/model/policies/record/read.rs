//! Executes the steps that only read a record.

use bytes::Bytes;
use std::ops::Bound;

use super::cell::{State, Values, kinds};
use super::hash::{self, Hash};
use super::{RecordError, RecordReply, RecordResult, RecordStep, RecordSummary, ScanRange};
use crate::model::policies::counter;

/// The bytes that the results of one list of steps may still take.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    limit: usize,
    left: usize,
}

impl Budget {
    pub(super) const fn new(limit: usize) -> Self {
        Self { limit, left: limit }
    }

    /// Charges an item, and one byte for its length.
    fn take(&mut self, item: Bytes) -> Result<Bytes, RecordError> {
        let left = self.left.checked_sub(item.len() + 1);
        self.left = left.ok_or(RecordError::ReplyTooLarge { limit: self.limit })?;
        Ok(item)
    }

    fn take_all(&mut self, items: impl Iterator<Item = Bytes>) -> Result<Vec<Bytes>, RecordError> {
        items.map(|item| self.take(item)).collect()
    }
}

/// Executes a step on the record as it is at the time `unix_ms`. A step that fails is not charged.
pub(super) fn read(
    state: &State,
    step: &RecordStep,
    unix_ms: u64,
    budget: &mut Budget,
) -> RecordResult {
    let state = state.as_of(unix_ms);
    step.check_kind(kinds(&state.store))?;
    if *step == RecordStep::Describe {
        let (((counter, _), _), deadline_ms) = (&state.store, state.deadline());
        return Ok(RecordReply::Summary(RecordSummary {
            kinds: kinds(&state.store),
            counter: counter::value(counter),
            deadline_ms,
            ttl_ms: deadline_ms.map(|at| at.saturating_sub(unix_ms)),
        }));
    }
    let mut rest = *budget;
    let reply = read_values(&state.store, step, &mut rest)?;
    *budget = rest;
    Ok(reply)
}

fn read_values(
    ((counter, set), hash): &Values,
    step: &RecordStep,
    budget: &mut Budget,
) -> RecordResult {
    Ok(match step {
        RecordStep::CounterGet => RecordReply::Counter(counter::value(counter)),
        RecordStep::SetContains(members) => {
            RecordReply::Flags(members.iter().map(|it| set.contains(it)).collect())
        }
        RecordStep::SetMembers => {
            let mut members = budget.take_all(set.iter().cloned())?;
            members.sort_unstable();
            RecordReply::Items(members)
        }
        RecordStep::SetLen => RecordReply::Count(set.len()),
        RecordStep::SetScan(range) => {
            let members = set.ascending_after(range.after.as_ref());
            page(members.map(|member| [member.clone()]), range, budget)?
        }
        RecordStep::HashGet(names) => {
            let values = names.iter().map(|name| hash.get(name).map(hash::value));
            let values = values.map(|value| value.map(|it| budget.take(it)).transpose());
            RecordReply::Values(values.collect::<Result<_, _>>()?)
        }
        RecordStep::HashExists(name) => RecordReply::Flag(hash.contains_key(name)),
        RecordStep::HashEntries => {
            RecordReply::Items(budget.take_all(entries(hash, None).flatten())?)
        }
        RecordStep::HashFields => RecordReply::Items(budget.take_all(hash.keys().cloned())?),
        RecordStep::HashValues => {
            RecordReply::Items(budget.take_all(hash.values().map(hash::value))?)
        }
        RecordStep::HashLen => RecordReply::Count(hash.len()),
        RecordStep::HashScan(range) => page(entries(hash, range.after.as_ref()), range, budget)?,
        _ => return Err(RecordError::ReadOnly),
    })
}

/// Iterates over the fields that follow `after`, with their values.
fn entries(hash: &Hash, after: Option<&Bytes>) -> impl Iterator<Item = [Bytes; 2]> {
    let start = after.map_or(Bound::Unbounded, Bound::Excluded);
    let fields = hash.range::<Bytes, _>((start, Bound::Unbounded));
    fields.map(|(name, field)| [name.clone(), hash::value(field)])
}

/// Collects one page of entries. The first item of an entry is its member or field.
fn page<const N: usize>(
    entries: impl Iterator<Item = [Bytes; N]>,
    range: &ScanRange,
    budget: &mut Budget,
) -> RecordResult {
    let (mut items, mut last) = (Vec::new(), None::<Bytes>);
    for entry in entries {
        let mut rest = *budget;
        match rest.take_all(entry.into_iter()) {
            Err(error) if last.is_none() => return Err(error),
            Ok(entry) if items.len() / N < range.count.max(1) => {
                (last, *budget) = (entry.first().cloned(), rest);
                items.extend(entry);
            }
            _ => return Ok(RecordReply::Page { items, next: last }),
        }
    }
    Ok(RecordReply::Page { items, next: None })
}
