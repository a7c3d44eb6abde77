//! Executes the steps that only read a record.

use bytes::Bytes;
use std::ops::Bound;

use super::cell::{State, Values, kinds};
use super::hash::{self, Hash};
use super::{RecordError, RecordReply, RecordResult, RecordStep, RecordSummary, ScanRange};
use crate::model::policies::counter;

/// The memory that a member, field or value takes on its way to the client, besides its bytes.
pub(crate) const REPLY_ITEM_BYTES: usize = 128;

/// The items that count only with their bytes, so that a small limit still allows several steps.
const FREE_ITEMS: usize = 1024;

/// The bytes that the results of one list of steps may still take.
///
/// [`REPLY_ITEM_BYTES`] counts from the next step on. One step can therefore read any collection
/// whose bytes fit, but many steps cannot multiply its memory.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    limit: usize,
    left: usize,
    /// The items that the steps have visited. Failed steps count too, which bounds their time.
    items: usize,
}

impl Budget {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            limit,
            left: limit,
            items: 0,
        }
    }

    /// Executes one step, and charges its bytes if it succeeds.
    fn step(&mut self, read: impl FnOnce(&mut Self) -> RecordResult) -> RecordResult {
        let overhead = self
            .items
            .saturating_sub(FREE_ITEMS)
            .saturating_mul(REPLY_ITEM_BYTES);
        let left = self.left.saturating_sub(overhead);
        let mut rest = Self { left, ..*self };
        let result = read(&mut rest);
        self.items = rest.items;
        if result.is_ok() {
            self.left -= left - rest.left;
        }
        result
    }

    /// Charges an item, and one byte for its length.
    fn take(&mut self, item: Bytes) -> Result<Bytes, RecordError> {
        self.items += 1;
        let left = self.left.checked_sub(item.len() + 1);
        self.left = left.ok_or(RecordError::ReplyTooLarge { limit: self.limit })?;
        Ok(item)
    }

    fn take_all(&mut self, items: impl Iterator<Item = Bytes>) -> Result<Vec<Bytes>, RecordError> {
        items.map(|item| self.take(item)).collect()
    }
}

/// Executes a step on the record as it is at the time `unix_ms`.
pub(super) fn read(
    state: &State,
    step: &RecordStep,
    unix_ms: u64,
    budget: &mut Budget,
) -> RecordResult {
    let state = state.as_of(unix_ms);
    step.check_kind(kinds(&state.store))?;
    if *step == RecordStep::Describe {
        let ((counter, _), _) = &state.store;
        let deadline_ms = state.deadline();
        return Ok(RecordReply::Summary(RecordSummary {
            kinds: kinds(&state.store),
            counter: counter::value(counter),
            deadline_ms,
            ttl_ms: deadline_ms.map(|at| at.saturating_sub(unix_ms)),
        }));
    }
    budget.step(|budget| read_values(&state.store, step, budget))
}

fn read_values(
    ((counter, set), hash): &Values,
    step: &RecordStep,
    budget: &mut Budget,
) -> RecordResult {
    Ok(match step {
        RecordStep::CounterGet | RecordStep::IfCounter => {
            RecordReply::Counter(counter::value(counter))
        }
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
    let mut items = Vec::new();
    let mut last = None::<Bytes>;
    for entry in entries {
        let mut rest = *budget;
        match rest.take_all(entry.into_iter()) {
            Err(error) if last.is_none() => return Err(error),
            Ok(entry) if items.len() / N < range.count.max(1) => {
                last = entry.first().cloned();
                *budget = rest;
                items.extend(entry);
            }
            _ => return Ok(RecordReply::Page { items, next: last }),
        }
    }
    Ok(RecordReply::Page { items, next: None })
}
