//! Checks that each key behaves as a linearizable register: every operation appears to take effect
//! at one instant between its invocation and its completion.
//!
//! The checker examines each key separately, because linearizability is a local property (Herlihy
//! and Wing, 1990). It considers the values in [`Call::Write`], [`Call::Read`],
//! [`Call::CompareAndSet`] and [`Call::Increment`], and ignores versions. A key is absent initially
//! and after a delete. An operation with an unknown outcome may take effect at any time after its
//! invocation, or never. A read that never completed is ignored. Events with equal times are
//! concurrent.
//!
//! # Algorithms
//!
//! If no value is written to a key twice (deletes may repeat), the checker orders each write
//! together with the reads of its value as one block. This takes nearly linear time.
//!
//! Otherwise the checker uses the search of Wing and Gong, *Testing and verifying concurrent
//! objects* (1993), with the memoisation of Lowe, *Testing for linearizability* (2017). The search
//! visits each *configuration* once. A configuration is a set of linearized operations together
//! with the resulting value. A read that matches the current value is linearized immediately,
//! because it changes nothing. The search takes time exponential in the number of overlapping
//! writes, and linear in the length of the history.
//!
//! A key with a compare-and-set or an increment always needs a search. That search tries an
//! operation with an unknown outcome only directly before an operation that depends on the value.

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{Call, History, Operation, OperationId, Violations, Witness, joined};

mod blocks;
mod conditional;

/// The maximum number of search states (configurations) that [`check`] explores for one key. Each
/// state takes a few hundred bytes of memory.
pub const MAX_CONFIGURATIONS: usize = 1_000_000;

/// How many of the operations before the dead end are printed.
const SHOWN: usize = 8;

/// The reason why a key is not linearizable, or why the checker could not decide.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Violation {
    /// A read returned a value that matches no write invoked before the read completed.
    NeverWritten {
        /// The offending read.
        read: Witness,
    },
    /// No valid order of the key's operations explains the results of its reads.
    NotLinearizable {
        /// The key whose history is not linearizable.
        key: Bytes,
        /// One of the longest sequences of operations that the checker could linearize.
        linearized: Vec<Witness>,
        /// The operation that had to come after `linearized` but is inconsistent with it.
        stuck: Witness,
    },
    /// The search reached its limit without a result. The key may or may not be linearizable.
    TooHard {
        /// The key that the checker could not decide.
        key: Bytes,
        /// The number of search states that the checker explored.
        configurations: usize,
    },
}

/// Checks that the history of every key is linearizable.
///
/// # Errors
/// Returns one violation for each key that is not linearizable or cannot be decided within
/// [`MAX_CONFIGURATIONS`] search states. If a key has reads of values that were never written,
/// returns one violation for each such read instead.
pub fn check(history: &History) -> Result<(), Violations<Violation>> {
    check_within(history, MAX_CONFIGURATIONS)
}

/// Checks that the history of every key is linearizable, exploring at most `max_configurations`
/// search states for each key.
///
/// # Errors
/// Returns the same kinds of violations as [`check`].
pub fn check_within(
    history: &History,
    max_configurations: usize,
) -> Result<(), Violations<Violation>> {
    let mut keys: BTreeMap<&Bytes, Vec<(OperationId, &Operation)>> = BTreeMap::new();
    for (id, operation) in history.operations() {
        keys.entry(&operation.key)
            .or_default()
            .push((id, operation));
    }
    let mut found = Vec::new();
    for (key, operations) in keys {
        if let Some(judged) = conditional::judge(&operations, max_configurations) {
            if let Err(failure) = judged {
                found.push(failure.into_violation(key, |i| operations[i]));
            }
            continue;
        }
        let from_nowhere: Vec<Violation> = reads_from_nowhere(&operations).collect();
        if !from_nowhere.is_empty() {
            found.extend(from_nowhere);
            continue;
        }
        let (steps, sources) = steps(&operations);
        let judged = blocks::judge(&steps, max_configurations)
            .unwrap_or_else(|| Search::new(&steps).run(max_configurations));
        if let Err(failure) = judged {
            found.push(failure.into_violation(key, |step| operations[sources[step]]));
        }
    }
    Violations::none_in(found)
}

fn reads_from_nowhere<'a>(
    operations: &'a [(OperationId, &Operation)],
) -> impl Iterator<Item = Violation> + 'a {
    operations.iter().filter_map(|(id, read)| {
        let (Call::Read { value, .. }, Some(completed)) = (&read.call, read.completed) else {
            return None;
        };
        let is_source = |write: &Operation| {
            matches!(&write.call, Call::Write { value: written, .. } if written == value)
                && write.invoked <= completed
        };
        let is_known = value.is_none() || operations.iter().any(|(_, write)| is_source(write));
        (!is_known).then(|| Violation::NeverWritten {
            read: Witness::new(*id, read),
        })
    })
}

/// An operation as the search sees it.
#[derive(Debug, Clone, Copy)]
struct Step {
    invoked: u64,
    /// `None`: it may take effect at any time, or never.
    completed: Option<u64>,
    is_write: bool,
    /// The number of the value; 0 is absent.
    value: u32,
}

/// The operations that count, and where each comes from. A write of unknown outcome whose value nobody read
/// is left out: it may never have taken effect.
fn steps(operations: &[(OperationId, &Operation)]) -> (Vec<Step>, Vec<usize>) {
    let mut numbers: BTreeMap<Option<&Bytes>, u32> = BTreeMap::from([(None, 0)]);
    let read: BTreeSet<Option<&Bytes>> = operations
        .iter()
        .filter_map(
            |(_, operation)| match (&operation.call, operation.completed) {
                (Call::Read { value, .. }, Some(_)) => Some(value.as_ref()),
                _ => None,
            },
        )
        .collect();
    let counts = operations.iter().enumerate();
    let counts = counts.filter_map(|(source, (_, operation))| {
        let (is_write, value) = match &operation.call {
            Call::Write { value, .. } => (true, value.as_ref()),
            Call::Read { value, .. } => (false, value.as_ref()),
            _ => return None,
        };
        if operation.completed.is_none() && !(is_write && read.contains(&value)) {
            return None;
        }
        let next = numbers.len() as u32;
        let step = Step {
            invoked: operation.invoked,
            completed: operation.completed,
            is_write,
            value: *numbers.entry(value).or_insert(next),
        };
        Some((step, source))
    });
    counts.unzip()
}

/// Why there is no order.
#[derive(Debug)]
enum Failure {
    /// One of the longest orders, and the step that had to be in it and is not.
    DeadEnd {
        prefix: Vec<usize>,
        stuck: usize,
    },
    TooHard {
        configurations: usize,
    },
}

impl Failure {
    fn into_violation<'a>(
        self,
        key: &Bytes,
        operation_of: impl Fn(usize) -> (OperationId, &'a Operation),
    ) -> Violation {
        let witness_of = |step| {
            let (id, operation) = operation_of(step);
            Witness::new(id, operation)
        };
        match self {
            Self::DeadEnd { prefix, stuck } => Violation::NotLinearizable {
                key: key.clone(),
                linearized: prefix.into_iter().map(witness_of).collect(),
                stuck: witness_of(stuck),
            },
            Self::TooHard { configurations } => Violation::TooHard {
                key: key.clone(),
                configurations,
            },
        }
    }
}

/// The events of the history as a doubly linked list, from which the steps that have taken effect are
/// lifted. Place 0 is the end of the list, and what comes before its first event.
#[derive(Debug)]
struct Search<'a> {
    steps: &'a [Step],
    /// The step of each place, and whether the place is its completion.
    events: Vec<(usize, bool)>,
    next: Vec<usize>,
    previous: Vec<usize>,
    invocation: Vec<usize>,
    completion: Vec<Option<usize>>,
}

impl<'a> Search<'a> {
    fn new(steps: &'a [Step]) -> Self {
        // At equal moments invocations come first: what touches is concurrent.
        let mut events: Vec<(u64, bool, usize)> = Vec::with_capacity(2 * steps.len());
        for (i, step) in steps.iter().enumerate() {
            events.push((step.invoked, false, i));
            events.extend(step.completed.map(|at| (at, true, i)));
        }
        events.sort_unstable();
        let mut invocation = vec![0; steps.len()];
        let mut completion = vec![None; steps.len()];
        for (place, (_, is_completion, step)) in (1..).zip(&events) {
            if *is_completion {
                completion[*step] = Some(place);
            } else {
                invocation[*step] = place;
            }
        }
        let places = events.len() + 1;
        let end = std::iter::once((usize::MAX, true));
        Self {
            steps,
            events: end
                .chain(events.into_iter().map(|(_, completed, i)| (i, completed)))
                .collect(),
            next: (0..places).map(|place| (place + 1) % places).collect(),
            previous: (0..places)
                .map(|place| (place + places - 1) % places)
                .collect(),
            invocation,
            completion,
        }
    }

    fn run(mut self, max_configurations: usize) -> Result<(), Failure> {
        let mut open = self.completion.iter().flatten().count();
        let mut taken = Taken::new(self.steps.len());
        let mut order: Vec<(usize, u32)> = Vec::new();
        let mut looked_at = BTreeSet::new();
        let mut best = (Vec::new(), usize::MAX);
        let mut value = 0;
        let mut place = self.next[0];
        while open > 0 {
            let (step, is_completion) = self.events[place];
            if !is_completion {
                if let Some(after) = self.steps[step].applied_to(value)
                    && looked_at.insert((taken.with(step), after))
                {
                    if looked_at.len() > max_configurations {
                        return Err(Failure::TooHard {
                            configurations: looked_at.len(),
                        });
                    }
                    order.push((step, value));
                    taken.toggle(step);
                    self.lift(step);
                    open -= usize::from(self.completion[step].is_some());
                    value = after;
                    place = self.next[0];
                } else {
                    place = self.next[place];
                }
                continue;
            }
            // This step had to take effect before: what was taken last was wrong.
            if order.len() > best.0.len() || best.1 == usize::MAX {
                best = (order.iter().map(|(step, _)| *step).collect(), step);
            }
            place = loop {
                let Some((step, before)) = order.pop() else {
                    let (prefix, stuck) = best;
                    return Err(Failure::DeadEnd { prefix, stuck });
                };
                value = before;
                taken.toggle(step);
                self.put_back(step);
                open += usize::from(self.completion[step].is_some());
                // Taking a read that fits is never wrong.
                if self.steps[step].is_write {
                    break self.next[self.invocation[step]];
                }
            };
        }
        Ok(())
    }

    fn lift(&mut self, step: usize) {
        for place in self.places(step) {
            self.next[self.previous[place]] = self.next[place];
            self.previous[self.next[place]] = self.previous[place];
        }
    }

    /// Undoes the last [`lift`](Self::lift) that was not undone.
    fn put_back(&mut self, step: usize) {
        for place in self.places(step).rev() {
            self.next[self.previous[place]] = place;
            self.previous[self.next[place]] = place;
        }
    }

    fn places(&self, step: usize) -> impl DoubleEndedIterator<Item = usize> + use<> {
        std::iter::once(self.invocation[step]).chain(self.completion[step])
    }
}

impl Step {
    /// The value after this step; `None` if it does not fit.
    fn applied_to(&self, value: u32) -> Option<u32> {
        (self.is_write || self.value == value).then_some(self.value)
    }
}

/// Which steps have taken effect, a bit for each.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Taken(Box<[u64]>);

impl Taken {
    fn new(steps: usize) -> Self {
        Self(vec![0; steps.div_ceil(64)].into())
    }

    fn contains(&self, step: usize) -> bool {
        self.0[step / 64] & (1 << (step % 64)) != 0
    }

    fn is_subset(&self, other: &Self) -> bool {
        self.0
            .iter()
            .zip(&other.0)
            .all(|(own, other)| own & !other == 0)
    }

    fn toggle(&mut self, step: usize) {
        self.0[step / 64] ^= 1 << (step % 64);
    }

    fn with(&self, step: usize) -> Self {
        let mut with = self.clone();
        with.toggle(step);
        with
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeverWritten { read } => {
                write!(f, "not linearizable: {read}: no write matches this read")
            }
            Self::NotLinearizable {
                key,
                linearized,
                stuck,
            } => {
                let key = key.escape_ascii();
                write!(f, "{key} is not linearizable: {stuck} cannot be ordered")?;
                let left_out = linearized.len().saturating_sub(SHOWN);
                let last = joined(&linearized[left_out..], ", ");
                match (left_out, linearized.len()) {
                    (_, 0) => write!(f, " first"),
                    (0, _) => write!(f, " after {last}"),
                    _ => write!(f, " after {left_out} operations and {last}"),
                }
            }
            Self::TooHard {
                key,
                configurations,
            } => {
                let key = key.escape_ascii();
                write!(
                    f,
                    "cannot decide whether {key} is linearizable: the search stopped after \
                     {configurations} states; raise the limit with `check_within`"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests;
