//! The search for a linearization of a key with compare-and-set or increments.
//!
//! Any operation with an unknown outcome may explain a failed compare-and-set, so none can be left
//! out in advance. These rules keep the search small, and none of them loses a linearization:
//!
//! - A completed operation that changes nothing is linearized as soon as it fits.
//! - An operation with an unknown outcome must change the value, and no plain write follows it.
//! - Equal operations with unknown outcomes take effect in the order of their invocations.
//! - A configuration is skipped if an earlier one differs only in having used fewer of them.
//! - A value is not overwritten while an operation needs it and none can write it again.

use bytes::Bytes;
use std::collections::BTreeMap;

use super::{Failure, Taken};
use crate::check::{Call, Operation, OperationId};

type Value = Option<Bytes>;

/// The linearized operations, and the value that they leave.
#[derive(Debug)]
struct Configuration {
    /// The linearized operations that have completed, and those with unknown outcomes.
    taken: Taken,
    used: Taken,
    value: Value,
    /// Whether the last operation has an unknown outcome.
    is_unobserved: bool,
    /// The number of leading completed operations that are all linearized.
    done: usize,
}

struct Search<'a> {
    operations: &'a [(OperationId, &'a Operation)],
    /// The completed operations, in the order of their invocations.
    completed: Vec<usize>,
    /// The writes with unknown outcomes in that order, each with the previous equal one.
    unknown: Vec<(usize, Option<usize>)>,
    /// The completed operations that need each value, and the operations that may write it.
    needing: BTreeMap<Value, Vec<usize>>,
    writing: BTreeMap<Value, Vec<usize>>,
}

/// Searches for a linearization. Returns `None` if the key has only plain reads and writes.
pub(super) fn judge(
    operations: &[(OperationId, &Operation)],
    max_configurations: usize,
) -> Option<Result<(), Failure>> {
    let mut calls = operations.iter().map(|(_, operation)| &operation.call);
    calls
        .any(|call| matches!(call, Call::CompareAndSet { .. } | Call::Increment { .. }))
        .then(|| Search::new(operations).run(max_configurations))
}

impl<'a> Search<'a> {
    fn new(operations: &'a [(OperationId, &'a Operation)]) -> Self {
        let mut order: Vec<usize> = (0..operations.len()).collect();
        order.sort_by_key(|i| operations[*i].1.invoked);
        let mut completed = Vec::new();
        let mut unknown = Vec::<(usize, _)>::new();
        for i in order {
            match (&operations[i].1.call, operations[i].1.completed) {
                (Call::WriteSibling { .. } | Call::ReadSiblings { .. }, _)
                | (Call::Read { .. }, None) => {}
                (_, Some(_)) => completed.push(i),
                (call, None) => {
                    let mut earlier = unknown.iter().map(|(other, _)| *other);
                    let equal = earlier.rfind(|other| operations[*other].1.call == *call);
                    unknown.push((i, equal));
                }
            }
        }
        let mut needing = BTreeMap::<_, Vec<_>>::new();
        let mut writing = BTreeMap::<_, Vec<_>>::new();
        for (i, (_, operation)) in operations.iter().enumerate() {
            let (needed, written) = values_of(operation);
            if let Some(needed) = needed.filter(|_| operation.completed.is_some()) {
                needing.entry(needed).or_default().push(i);
            }
            if let Some(written) = written {
                writing.entry(written).or_default().push(i);
            }
        }
        Self {
            operations,
            completed,
            unknown,
            needing,
            writing,
        }
    }

    fn run(&self, max_configurations: usize) -> Result<(), Failure> {
        let start = Configuration {
            taken: Taken::new(self.operations.len()),
            used: Taken::new(self.operations.len()),
            value: None,
            is_unobserved: false,
            done: 0,
        };
        let mut visited = BTreeMap::new();
        let mut configurations = 0;
        let mut order = Vec::new();
        let mut prefix = Vec::new();
        let mut stuck = 0;
        let mut most_done = None;
        let mut stack = vec![(start, 0, None)];
        while let Some((configuration, depth, last)) = stack.pop() {
            order.truncate(depth);
            order.extend(last);
            let Some(next) = self.completed.get(configuration.done) else {
                return Ok(());
            };
            if most_done < Some(configuration.done) {
                stuck = *next;
                most_done = Some(configuration.done);
                prefix.clone_from(&order);
            }
            for (step, value) in self.choices(&configuration).into_iter().rev() {
                let after = self.after(&configuration, step, value);
                if self.loses(&configuration.value, &after) {
                    continue;
                }
                let state = (
                    after.taken.clone(),
                    after.value.clone(),
                    after.is_unobserved,
                );
                let earlier: &mut Vec<Taken> = visited.entry(state).or_default();
                if !earlier.iter().any(|used| used.is_subset(&after.used)) {
                    earlier.push(after.used.clone());
                    configurations += 1;
                    stack.push((after, order.len(), Some(step)));
                }
            }
            if configurations > max_configurations {
                return Err(Failure::TooHard { configurations });
            }
        }
        Err(Failure::DeadEnd { prefix, stuck })
    }

    /// Returns the operations that can come next, each with the value that it leaves.
    fn choices(&self, from: &Configuration) -> Vec<(usize, Value)> {
        let applied = |step: usize| {
            let operation = self.operations[step].1;
            let overwrites = from.is_unobserved && matches!(operation.call, Call::Write { .. });
            apply(operation, &from.value).filter(|_| !overwrites)
        };
        let mut choices = Vec::new();
        let mut first_end = u64::MAX;
        let open = self.completed[from.done..].iter().copied();
        for step in open.filter(|step| !from.taken.contains(*step)) {
            let operation = self.operations[step].1;
            if operation.invoked > first_end {
                break;
            }
            first_end = first_end.min(operation.completed.unwrap_or(u64::MAX));
            match (applied(step), &operation.call) {
                (Some(value), Call::Read { .. } | Call::CompareAndSet { applied: false, .. }) => {
                    return vec![(step, value)];
                }
                (value, _) => choices.extend(value.map(|value| (step, value))),
            }
        }
        choices.sort_by_key(|(step, _)| self.operations[*step].1.completed);
        for (step, equal) in self.unknown.iter().copied() {
            let is_next = !from.used.contains(step) && equal.is_none_or(|e| from.used.contains(e));
            if is_next && self.operations[step].1.invoked <= first_end {
                let value = applied(step).filter(|value| *value != from.value);
                choices.extend(value.map(|value| (step, value)));
            }
        }
        choices
    }

    /// Returns whether an operation still needs `value`, which the key can never have again.
    fn loses(&self, value: &Value, after: &Configuration) -> bool {
        let is_open = |step: &usize| !after.taken.contains(*step) && !after.used.contains(*step);
        let is_possible = |value: &Value| {
            *value == after.value
                || self
                    .writing
                    .get(value)
                    .is_some_and(|w| w.iter().any(is_open))
        };
        let is_needed = self
            .needing
            .get(value)
            .is_some_and(|n| n.iter().any(is_open));
        if !is_needed || is_possible(value) {
            return false;
        }
        // Increments with unknown outcomes can add any amount within these bounds.
        let mut least = 0;
        let mut most = 0;
        for (step, _) in self.unknown.iter().filter(|(step, _)| is_open(step)) {
            if let Call::Increment { by, .. } = self.operations[*step].1.call {
                least += i128::from(by.min(0));
                most += i128::from(by.max(0));
            }
        }
        let Some(number) = number_of(value).filter(|_| least < most && value.is_some()) else {
            return true;
        };
        let sources = self.writing.keys().chain([&after.value]);
        let mut sources = sources.filter(|v| is_possible(v)).filter_map(number_of);
        !sources.any(|source| (least..=most).contains(&(i128::from(number) - i128::from(source))))
    }

    fn after(&self, from: &Configuration, step: usize, value: Value) -> Configuration {
        let is_unobserved = self.operations[step].1.completed.is_none();
        let (taken, used) = if is_unobserved {
            (from.taken.clone(), from.used.with(step))
        } else {
            (from.taken.with(step), from.used.clone())
        };
        let open = self.completed[from.done..].iter();
        Configuration {
            done: from.done + open.take_while(|step| taken.contains(**step)).count(),
            taken,
            used,
            value,
            is_unobserved,
        }
    }
}

/// Returns the value after `operation`, or `None` if its result contradicts the value `held`.
fn apply(operation: &Operation, held: &Value) -> Option<Value> {
    let is_unknown = operation.completed.is_none();
    match &operation.call {
        Call::Write { value, .. } => Some(value.clone()),
        Call::Read { value, .. } => (value == held).then(|| held.clone()),
        Call::CompareAndSet {
            expected,
            value,
            applied,
        } => {
            if *applied || is_unknown {
                (expected == held).then(|| value.clone())
            } else {
                (expected != held).then(|| held.clone())
            }
        }
        Call::Increment { by, sum } => {
            let after = number_of(held)?.checked_add(*by)?;
            (is_unknown || after == *sum).then(|| Some(after.to_string().into()))
        }
        Call::WriteSibling { .. } | Call::ReadSiblings { .. } => None,
    }
}

/// Returns the only value that `operation` can find and the value that it writes, if they are known.
fn values_of(operation: &Operation) -> (Option<Value>, Option<Value>) {
    let is_unknown = operation.completed.is_none();
    let text = |number: i64| Some(number.to_string().into());
    match &operation.call {
        Call::Write { value, .. } => (None, Some(value.clone())),
        Call::Read { value, .. } => (Some(value.clone()), None),
        Call::CompareAndSet {
            expected,
            value,
            applied,
        } if *applied || is_unknown => (Some(expected.clone()), Some(value.clone())),
        // Both an absent key and "0" count as zero.
        Call::Increment { by, sum } if !is_unknown => {
            let before = sum.checked_sub(*by).filter(|before| *before != 0);
            (before.map(text), Some(text(*sum)))
        }
        _ => (None, None),
    }
}

/// Parses an integer in canonical form. An absent key counts as zero.
fn number_of(value: &Value) -> Option<i64> {
    let text = std::str::from_utf8(value.as_deref().unwrap_or(b"0")).ok()?;
    text.parse().ok().filter(|n: &i64| n.to_string() == text)
}

#[cfg(test)]
mod tests;
