//! Finds the edits between two plain copies of a list, whose items carry no identity.

mod evidence;
mod relocation;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::{String, ToString as _};
use alloc::vec;
use alloc::vec::Vec;
use core::iter::zip;
use serde_json::Value;

use super::diff::{Hunk, hunks, item_hunks, unique_pairs};
use crate::traits::view::{ViewError, changed_entries};
use evidence::{
    KEYS, extends, is_another_record, is_quantity, is_rearranged, is_shifted, key, likeness, name,
    omits, omits_except,
};
pub(crate) use relocation::Relocations;

const AMBIGUOUS: &str = "it is not clear which items were edited, added or removed; give records a \
                         field `id`, or edit items and add or remove their neighbours in \
                         separate calls";
const INDISTINCT: &str =
    "the plain type does not tell the items apart; include their `id` or title";
const PARTIAL: &str =
    "a record with another ID needs all fields, but the plain type leaves some out";
const REARRANGED: &str = "the plain type has dropped or reordered items; read a list into a `Vec`";

/// One edit of a list. Its indices refer to the list after the earlier edits.
pub(crate) enum ItemChange<'a> {
    Update {
        index: usize,
        old: &'a Value,
        new: &'a Value,
    },
    Remove {
        index: usize,
    },
    Insert {
        index: usize,
        value: &'a Value,
    },
    Move {
        from: usize,
        to: usize,
    },
}

/// Returns the edits that take a list with this `view` from its plain form `old` to `new`.
///
/// Fails instead of guessing, if it may be replacing an item that `has_parts` with an edited copy.
pub(crate) fn item_changes<'a>(
    view: &Value,
    [old, new]: [&'a Value; 2],
    has_parts: &dyn Fn(usize) -> bool,
) -> Result<Vec<ItemChange<'a>>, ViewError> {
    let old = items(old)?;
    let new = items(new)?;
    let view = items(view)?;
    if is_rearranged(old, view) {
        return set_changes(view, old, new);
    }
    Ok(Matching::of(view, old, new, has_parts)?.changes())
}

/// Returns the indices of the `old` items that lie in a run of equal items, if `changes` remove
/// some but not all items of that run.
pub(crate) fn interchangeable(old: &[Value], changes: &[ItemChange<'_>]) -> Vec<usize> {
    let mut is_removed = vec![false; old.len()];
    for change in changes {
        // A list that is read as a set can have more items than `old`.
        if let ItemChange::Remove { index } = *change
            && index < old.len()
        {
            is_removed[index] = true;
        }
    }
    let indices = Vec::from_iter(0..old.len());
    let runs = indices.chunk_by(|a, b| old[*a] == old[*b]);
    let is_mixed = |run: &&[usize]| run.iter().any(|it| is_removed[*it] != is_removed[run[0]]);
    runs.filter(is_mixed).flatten().copied().collect()
}

/// Returns `view` with the changes from `old` to `new`, which may lack some of its fields.
pub(crate) fn patched(view: &Value, old: &Value, new: &Value) -> Result<Value, ViewError> {
    match (view, old, new) {
        (Value::Object(fields), Value::Object(_), Value::Object(_))
            if !is_replaced(view, old, new)? =>
        {
            let mut fields = fields.clone();
            changed_entries(old, new, |key, old, new| {
                match new {
                    Some(new) => fields.insert(key.into(), patched(&view[key], old, new)?),
                    None => fields.remove(key),
                };
                Ok(())
            })?;
            Ok(fields.into())
        }
        (Value::Array(items), _, Value::Array(_)) if omits_except(view, old, Value::is_null) => {
            let mut items = items.clone();
            for change in item_changes(view, [old, new], &|_| true)? {
                match change {
                    ItemChange::Update { index, old, new } => {
                        items[index] = patched(&items[index], old, new)?;
                    }
                    ItemChange::Remove { index } => drop(items.remove(index)),
                    ItemChange::Insert { index, value } => items.insert(index, value.clone()),
                    ItemChange::Move { from, to } => move_within(&mut items, from, to),
                }
            }
            Ok(items.into())
        }
        _ => Ok(new.clone()),
    }
}

/// Returns whether `new` is another record than `old`, rather than the same one under a new key.
pub(crate) fn is_replaced(view: &Value, old: &Value, new: &Value) -> Result<bool, ViewError> {
    let mut fields = [old, new]
        .into_iter()
        .filter_map(Value::as_object)
        .flatten();
    let is_other = is_another_record(old, new)
        && fields.any(|(name, _)| !KEYS.contains(&name.as_str()) && old[name] != new[name]);
    if is_other && omits(view, old) {
        return Err(ViewError::new(PARTIAL));
    }
    Ok(is_other)
}

/// Serde can leave out an empty list.
pub(crate) fn items(list: &Value) -> Result<&[Value], ViewError> {
    match list {
        Value::Null => Ok(&[]),
        Value::Array(items) => Ok(items),
        _ => Err(ViewError::new("expected an array")),
    }
}

struct Matching<'a> {
    old: &'a [Value],
    new: &'a [Value],
    /// The old item that each new item continues.
    sources: Vec<Option<usize>>,
    is_taken: Vec<bool>,
}

impl<'a> Matching<'a> {
    /// Pairs the items of `new` with those of `old`, which was read from `view` in the same order.
    fn of(
        view: &[Value],
        old: &'a [Value],
        new: &'a [Value],
        has_parts: &dyn Fn(usize) -> bool,
    ) -> Result<Self, ViewError> {
        let has_hidden = zip(view, old).any(|(view, old)| omits(view, old));
        let mut matching = Self {
            old,
            new,
            sources: vec![None; new.len()],
            is_taken: vec![false; old.len()],
        };
        let is_in_place = old.len() == new.len() && !has_hidden && old.iter().all(is_quantity);
        if is_in_place && !is_shifted(old, new) {
            // A number or flag that reappears at another index counts as moved only if it is part
            // of a permutation. All other items count as edited in place.
            matching.pair_permuted();
            (0..old.len()).for_each(|index| matching.pair(index, index));
        }
        matching.pair_unique(key);
        matching.pair_unique(|item| Some(item.to_string()));
        matching.pair_unique(name);
        matching.pair_by_position(has_parts)?;
        if has_hidden && !matching.is_certain() {
            return Err(ViewError::new(INDISTINCT));
        }
        Ok(matching)
    }

    fn pair(&mut self, from: usize, to: usize) {
        let is_free = !self.is_taken[from] && self.sources[to].is_none();
        if is_free && !is_another_record(&self.old[from], &self.new[to]) {
            self.sources[to] = Some(from);
            self.is_taken[from] = true;
        }
    }

    /// Pairs the items whose `label` occurs once in each list.
    fn pair_unique(&mut self, label: fn(&Value) -> Option<String>) {
        let labels = [self.old, self.new].map(|items| {
            items
                .iter()
                .map(label)
                .enumerate()
                .filter(|(_, label)| label.is_some())
        });
        for (from, to) in unique_pairs(labels) {
            self.pair(from, to);
        }
    }

    /// Pairs the distinct items that only exchange their places among themselves.
    fn pair_permuted(&mut self) {
        let labels =
            [self.old, self.new].map(|items| items.iter().map(Value::to_string).enumerate());
        let mut targets = BTreeMap::from_iter(unique_pairs(labels));
        while let Some((start, mut to)) = targets.pop_first() {
            let mut chain = vec![(start, to)];
            while let Some(next) = targets.remove(&to) {
                chain.push((to, next));
                to = next;
            }
            if to == start {
                chain.into_iter().for_each(|(from, to)| self.pair(from, to));
            }
        }
    }

    /// Pairs the items that occur several times, and those that have changed in their place.
    fn pair_by_position(&mut self, has_parts: &dyn Fn(usize) -> bool) -> Result<(), ViewError> {
        let label = |source: Option<usize>, item: &Value| source.ok_or_else(|| item.to_string());
        let old = self.old.iter().enumerate();
        let old = Vec::from_iter(
            old.map(|(from, item)| label(self.is_taken[from].then_some(from), item)),
        );
        let new =
            Vec::from_iter(zip(&self.sources, self.new).map(|(from, item)| label(*from, item)));
        let differences = item_hunks(&old, &new);

        let mut start = (0, 0);
        let end = (old.len(), new.len());
        for hunk in differences.iter().rev().chain([&Hunk::between(end, end)]) {
            zip(start.0..hunk.old.start, start.1..).for_each(|(from, to)| self.pair(from, to));
            start = (hunk.old.end, hunk.new.end);
        }
        self.pair_moved_duplicates([&old, &new]);

        for run in differences.chunk_by(|later, earlier| later.old.start == earlier.old.end) {
            let [last, first] = [&run[0], &run[run.len() - 1]];
            let hunk = Hunk::between(
                (first.old.start, first.new.start),
                (last.old.end, last.new.end),
            );
            let gone = Vec::from_iter(hunk.old.filter(|from| !self.is_taken[*from]));
            let come = Vec::from_iter(hunk.new.filter(|to| self.sources[*to].is_none()));
            if let [from] = gone[..] {
                let item = &self.old[from];
                let is_alike = |new| extends(item, new) || likeness(item, new).is_some();
                let mut alike = come.iter().filter(|to| is_alike(&self.new[**to]));
                if let (Some(&to), None) = (alike.next(), alike.next())
                    && extends(item, &self.new[to])
                {
                    self.pair(from, to);
                    continue;
                }
            }

            let may_be_edited = |from: &usize| has_parts(*from) && key(&self.old[*from]).is_none();
            let is_aligned = gone.len() == come.len() && !self.looks_shifted(&gone, &come);
            if !is_aligned && !come.is_empty() && gone.iter().any(may_be_edited) {
                return Err(ViewError::new(AMBIGUOUS));
            }
            zip(gone, come).for_each(|(from, to)| self.pair(from, to));
        }
        Ok(())
    }

    /// Returns whether an item resembles a neighbour of its counterpart more than the counterpart.
    fn looks_shifted(&self, gone: &[usize], come: &[usize]) -> bool {
        zip(gone.windows(2), come.windows(2)).any(|(from, to)| {
            let likeness =
                |old: usize, new: usize| likeness(&self.old[from[old]], &self.new[to[new]]);
            likeness(1, 0) > likeness(1, 1).max(likeness(0, 0))
                || likeness(0, 1) > likeness(0, 0).max(likeness(1, 1))
        })
    }

    /// Returns `false` if an item without a unique [`name`] has left or changed places, so that the
    /// user may have meant another one.
    fn is_certain(&self) -> bool {
        let names = Vec::from_iter(self.old.iter().map(name));
        let mut is_named = vec![false; names.len()];
        for (index, _) in unique_pairs([(); 2].map(|()| names.iter().enumerate())) {
            is_named[index] = names[index].is_some() || names.len() == 1;
        }
        let unnamed = (0..names.len()).filter(|index| !is_named[*index]);
        let kept = self
            .sources
            .iter()
            .flatten()
            .copied()
            .filter(|index| !is_named[*index]);
        self.new.is_empty() || unnamed.eq(kept)
    }

    fn pair_moved_duplicates<L: Ord>(&mut self, [old, new]: [&[L]; 2]) {
        let mut free = BTreeMap::<&L, VecDeque<usize>>::new();
        for (from, label) in old
            .iter()
            .enumerate()
            .filter(|(from, _)| !self.is_taken[*from])
        {
            free.entry(label).or_default().push_back(from);
        }
        for (to, label) in new.iter().enumerate() {
            let equal = free.get_mut(label).filter(|_| self.sources[to].is_none());
            if let Some(from) = equal.and_then(VecDeque::pop_front) {
                self.pair(from, to);
            }
        }
    }

    /// Returns the updates, then the removals, and then the insertions and moves from the start.
    fn changes(&self) -> Vec<ItemChange<'a>> {
        let mut changes = Vec::new();
        for (source, new) in zip(&self.sources, self.new) {
            if let Some(index) = source.filter(|index| self.old[*index] != *new) {
                changes.push(ItemChange::Update {
                    index,
                    old: &self.old[index],
                    new,
                });
            }
        }
        let (kept, removed): (Vec<_>, _) =
            (0..self.old.len()).partition(|from| self.is_taken[*from]);
        changes.extend(
            removed
                .into_iter()
                .rev()
                .map(|index| ItemChange::Remove { index }),
        );

        let mut order = Vec::from_iter(kept.into_iter().map(Some));
        let mut is_moved = vec![false; self.new.len()];
        for hunk in hunks(&order, &self.sources, |_| true) {
            is_moved[hunk.new].fill(true);
        }

        // The index after the last item that is in its place. Items before it may have yet to move.
        let mut next = 0;
        for ((source, value), is_moved) in zip(&self.sources, self.new).zip(is_moved) {
            let mut indices = (next..order.len()).chain(0..next);
            match source.and_then(|_| indices.find(|index| order[*index] == *source)) {
                None => {
                    changes.push(ItemChange::Insert { index: next, value });
                    order.insert(next, None);
                    next += 1;
                }
                Some(from) if is_moved => {
                    next += usize::from(from >= next);
                    changes.push(ItemChange::Move { from, to: next - 1 });
                    move_within(&mut order, from, next - 1);
                }
                Some(from) => next = from + 1,
            }
        }
        changes
    }
}

fn move_within<T>(items: &mut Vec<T>, from: usize, to: usize) {
    let item = items.remove(from);
    items.insert(to, item);
}

/// Returns the edits of a list that the plain type reads as a set, in an order of its own.
fn set_changes<'a>(
    view: &[Value],
    old: &[Value],
    new: &'a [Value],
) -> Result<Vec<ItemChange<'a>>, ViewError> {
    let [held, before, after] =
        [view, old, new].map(|items| BTreeSet::from_iter(items.iter().map(Value::to_string)));
    if held != before || before.len() < old.len() || after.len() < new.len() {
        return Err(ViewError::new(REARRANGED));
    }
    let added = new
        .iter()
        .filter(|item| !before.contains(&item.to_string()));
    let removed = (0..view.len())
        .rev()
        .filter(|index| !after.contains(&view[*index].to_string()));
    let insertions =
        zip(view.len().., added).map(|(index, value)| ItemChange::Insert { index, value });
    Ok(insertions
        .chain(removed.map(|index| ItemChange::Remove { index }))
        .collect())
}
