//! Checks linearizability with `porcupine-rs`, which shares no code with our own checker.
//!
//! Porcupine has no unknown outcomes: it linearizes every operation. The usual encoding gives such
//! a write an infinite return time, which doubles the search for each one, and a fault causes
//! hundreds. This module uses that encoding only for a value that some read returned. The other
//! unknown puts are interchangeable, and so are the unknown deletes. The model counts them from
//! their invocation on, and applies one when a reply has no other explanation.

pub(crate) mod tests;

use bytes::Bytes;
use porcupine_rs::{CheckResult, Model};
use replica::check::{Call, History, Operation};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use crate::cluster::PATIENCE;
use crate::history::DelCounts;

/// A key that Porcupine did not accept, with the text of its history.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    NotLinearizable(String),
    Undecided(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLinearizable(history) => {
                write!(f, "porcupine finds no linearization of:\n{history}")
            }
            Self::Undecided(history) => {
                write!(f, "porcupine timed out without a verdict on:\n{history}")
            }
        }
    }
}

#[derive(Debug, Clone)]
enum Step {
    Read(Option<Bytes>),
    Write(Option<Bytes>),
    /// A `DEL`, with its reply.
    Del(i64),
    /// The invocation of a put with an unknown outcome, whose value no read returned.
    UnknownPut,
    /// The invocation of a delete with an unknown outcome.
    UnknownDelete,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
enum Content {
    #[default]
    Absent,
    Value(Bytes),
    /// The value of a [`Step::UnknownPut`].
    Unread,
}

/// The sequential specification of one key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Register {
    content: Content,
    unknown_puts: usize,
    unknown_deletes: usize,
}

impl Register {
    /// Applies a step. Returns `None` if the step's reply is impossible in this state.
    fn apply(&mut self, step: &Step) -> Option<()> {
        match step {
            Step::Read(None) => self.observe_count(0)?,
            Step::Read(Some(value)) => {
                (self.content == Content::Value(value.clone())).then_some(())?;
            }
            Step::Write(value) => {
                self.content = value.clone().map_or(Content::Absent, Content::Value);
            }
            Step::Del(count) => {
                self.observe_count(*count)?;
                self.content = Content::Absent;
            }
            Step::UnknownPut => self.unknown_puts += 1,
            Step::UnknownDelete => self.unknown_deletes += 1,
        }
        Some(())
    }

    /// Requires the key to be absent (0) or present (1), if necessary by an unknown write.
    fn observe_count(&mut self, count: i64) -> Option<()> {
        let exists = self.content != Content::Absent;
        match (count, exists) {
            (0, false) | (1, true) => {}
            (0, true) => {
                self.unknown_deletes = self.unknown_deletes.checked_sub(1)?;
                self.content = Content::Absent;
            }
            (1, false) => {
                self.unknown_puts = self.unknown_puts.checked_sub(1)?;
                self.content = Content::Unread;
            }
            _ => return None,
        }
        Some(())
    }
}

impl Model for Register {
    type State = Self;
    type Op = Step;
    type Metadata = ();

    fn init() -> Self {
        Self::default()
    }

    fn step(state: &Self, step: &Step) -> (bool, Self) {
        let mut next = state.clone();
        (next.apply(step).is_some(), next)
    }
}

/// Checks that every key is linearizable. A search that times out is a failure too.
pub(crate) fn check(history: &History, counts: &DelCounts) -> Result<(), Failure> {
    check_within(history, counts, PATIENCE)
}

fn check_within(history: &History, counts: &DelCounts, timeout: Duration) -> Result<(), Failure> {
    let mut keys: BTreeMap<&Bytes, Vec<Counted<'_>>> = BTreeMap::new();
    for (_, operation) in history.operations() {
        let count = counts.get(&(operation.session, operation.invoked)).copied();
        keys.entry(&operation.key)
            .or_default()
            .push((operation, count));
    }
    keys.into_values().try_for_each(|operations| {
        // The variants with diagnostics report a timeout as `Illegal`.
        match porcupine_rs::check_operations_timeout(&steps(&operations), timeout) {
            CheckResult::Ok => Ok(()),
            CheckResult::Illegal => Err(Failure::NotLinearizable(text(operations))),
            CheckResult::Unknown => Err(Failure::Undecided(text(operations))),
        }
    })
}

/// An operation, with its reply if it is a `DEL`.
type Counted<'a> = (&'a Operation, Option<i64>);

/// Translates the operations on one key.
fn steps(operations: &[Counted<'_>]) -> Vec<porcupine_rs::Operation<Register>> {
    let read = operations.iter().filter_map(|(it, _)| match &it.call {
        Call::Read { value, .. } => value.as_ref(),
        _ => None,
    });
    let read: BTreeSet<&Bytes> = read.collect();
    let time = |ns: u64| i64::try_from(ns).expect("a time within the test");
    let mut steps = Vec::new();
    for &(operation, count) in operations {
        let call_time = time(operation.invoked);
        let mut push = |op, return_time| {
            steps.push(porcupine_rs::Operation {
                client_id: None,
                call_time,
                return_time,
                op,
                metadata: None,
            });
        };
        match (&operation.call, operation.completed.map(time)) {
            (Call::Read { .. }, None) => {}
            (Call::Read { value, .. }, Some(end)) => push(Step::Read(value.clone()), end),
            (Call::Write { value, .. }, Some(end)) => match count {
                None => push(Step::Write(value.clone()), end),
                Some(count) => push(Step::Del(count), end),
            },
            (Call::Write { value, .. }, None) => match value {
                Some(put) if read.contains(put) => push(Step::Write(value.clone()), i64::MAX),
                Some(_) => push(Step::UnknownPut, call_time),
                None => push(Step::UnknownDelete, call_time),
            },
            _ => panic!("the model has no step for: {operation}"),
        }
    }
    steps
}

fn text(mut operations: Vec<Counted<'_>>) -> String {
    operations.sort_by_key(|(operation, _)| operation.invoked);
    let lines = operations.iter().map(|(operation, count)| match count {
        Some(count) => format!("  {operation}, and DEL returned {count}\n"),
        None => format!("  {operation}\n"),
    });
    lines.collect()
}
