//! Atomic operations that race with plain ones. Each key must be linearizable.

use bytes::Bytes;
use rand::RngExt as _;

use super::Operation;
use super::clients::{CommandOf, Draw, Model, Record};
use crate::check::linearizability::{Violation, check_within};
use crate::check::{self, Call, History, SessionId};
use replica_proto::api::{Command, Level, Outcome, RequestError};
use replica_proto::policies::register::{
    Condition, Expiry, Register, RegisterCell, RegisterWrite, Step, StepResult,
};

/// The number of search states after which a key counts as undecided.
const MAX_CONFIGURATIONS: usize = 30_000;

/// The distance between written values. Increments never bridge it, so values are unique.
const VALUE_STEP: u64 = 1_000;

/// How often a put at level `Quorum` may take effect again because it is reissued.
const MAX_REISSUES: usize = 4;

#[derive(Debug)]
pub(in crate::sim) struct Atomic {
    written: u64,
    /// The level of plain puts. Reads and deletes are always linearizable.
    put_level: Level,
}

impl Atomic {
    pub(in crate::sim) const fn new(seed: u64) -> Self {
        let put_level = match seed % 4 {
            0 => Level::Quorum,
            _ => Level::Linearizable,
        };
        Self {
            written: 0,
            put_level,
        }
    }
}

impl Model for Atomic {
    type Policy = Register;
    type Action = Call;
    const LEVELS: &'static [Level] = &[Level::Linearizable];

    fn draw(&mut self, draw: &mut Draw<'_, RegisterCell>) -> (CommandOf<Self>, Call) {
        self.written += VALUE_STEP;
        let new = Bytes::from(self.written.to_string());
        let held = draw.held.value();
        let version = None;
        let returns_old = draw.rng.random_bool(0.8);
        let write = |value| Call::Write { value, version };
        let swap = |expected, value| compare_and_set(expected, value, returns_old);
        let choice = draw
            .rng
            .random_range(if draw.is_trial { 3..10 } else { 0..10 });
        let (request, call) = match (&draw.operation, choice) {
            (Operation::Get, _) => {
                let value = None;
                (Step::Get.into(), Call::Read { value, version })
            }
            (Operation::Delete, 0..3) => (RegisterWrite::delete(), write(None)),
            (Operation::Delete, 3..5) => (Step::delete().into(), write(None)),
            (Operation::Delete, _) => swap(held.cloned(), None),
            (Operation::Put(_), 0..2) => (RegisterWrite::put(new.clone()), write(Some(new))),
            (Operation::Put(_), 2) => {
                let put = Step::put(new.clone(), Expiry::Never);
                (put.into(), write(Some(new)))
            }
            (Operation::Put(_), 3) => swap(None, Some(new)),
            (Operation::Put(_), 4..7) => swap(held.cloned(), Some(new)),
            (Operation::Put(_), _) => {
                let call = Call::Increment { by: 1, sum: 0 };
                (Step::increment(1).into(), call)
            }
        };
        draw.level = match &call {
            Call::Write { value: Some(_), .. } => self.put_level,
            Call::Write { .. } | Call::Read { .. } => Level::Linearizable,
            _ => draw.level,
        };
        match call {
            Call::Read { .. } if choice < 7 => (Command::get(draw.key.clone()), call),
            _ => (request.into_command(draw.key.clone()), call),
        }
    }

    fn note(call: &mut Call, outcome: &Outcome<RegisterCell>) -> Option<CommandOf<Self>> {
        let result = first_result(outcome);
        match call {
            Call::Read { value, .. } => *value = result.value,
            // The value that a failed comparison returns says more than the failure.
            Call::CompareAndSet { .. } if !result.applied && result.value.is_some() => {
                *call = Call::Read {
                    value: result.value,
                    version: None,
                };
            }
            Call::CompareAndSet { applied, .. } => *applied = result.applied,
            Call::Increment { sum, .. } => *sum = result.integer.unwrap_or(-1),
            _ => {}
        }
        None
    }

    fn judge(&self, records: &[&Record<Call>]) -> Option<Vec<String>> {
        let mut history = History::default();
        for record in records {
            let mut operation = check::Operation {
                session: SessionId(record.invoked),
                node: Some(record.node),
                key: record.key.clone(),
                invoked: record.invoked,
                completed: record.completed,
                call: record.action.clone(),
            };
            if record.completed.is_some() || record.may_take_effect {
                history.push(operation.clone());
            }
            let is_put = matches!(record.action, Call::Write { .. });
            if is_put && record.level == Level::Quorum && record.may_take_effect {
                operation.completed = None;
                for _ in 0..MAX_REISSUES {
                    history.push(operation.clone());
                }
            }
        }
        let found = check_within(&history, MAX_CONFIGURATIONS).err();
        let found = found.into_iter().flat_map(|violations| violations.0);
        found
            .map(|found| (!matches!(found, Violation::TooHard { .. })).then(|| found.to_string()))
            .collect()
    }

    /// A plain linearizable write cannot be reissued, so a ballot can interrupt it.
    fn may_fail(record: &Record<Call>) -> bool {
        record.is_plain_write
            && record.level == Level::Linearizable
            && record.error == Some(RequestError::Preempted)
    }

    fn removal(key: Bytes) -> CommandOf<Self> {
        RegisterWrite::from(Step::delete_if(Condition::Present)).into_command(key)
    }
}

/// Returns the result of the first step. A plain read counts as [`Step::Get`].
pub(super) fn first_result(outcome: &Outcome<RegisterCell>) -> StepResult {
    if let Outcome::Read { cell, .. } = outcome {
        let mut result = StepResult::default();
        result.value = cell.value().cloned();
        return result;
    }
    let results = outcome.results();
    let results = results.expect("a register replies with step results");
    results.into_iter().next().unwrap_or_default()
}

fn compare_and_set(
    mut expected: Option<Bytes>,
    value: Option<Bytes>,
    returns_old: bool,
) -> (RegisterWrite, Call) {
    let step = match value.clone() {
        Some(value) => {
            let condition = expected
                .clone()
                .map_or(Condition::Absent, Condition::Equals);
            Step::put_if(condition, value, Expiry::Never)
        }
        // A delete of an absent key never applies, so it compares with a value that no key has.
        None => Step::delete_if(Condition::Equals(expected.get_or_insert_default().clone())),
    };
    let step = if returns_old {
        step.returning_old()
    } else {
        step
    };
    let call = Call::CompareAndSet {
        expected,
        value,
        applied: false,
    };
    (step.into(), call)
}
