//! Assigns the operations on one key to the keyspace of strings or to that of records.
//!
//! Each keyspace executes a list of steps atomically. The router tracks which keyspace holds the
//! key after each operation, and so builds at most one list for each.

use bytes::Bytes;
use replica::policies::register::{self, Condition, DeadlineCondition, Expiry, Step, StepResult};
use replica::{Level, RequestError};

use super::{Op, OpResult, Outcome};
use crate::commands::errors::{self, request_error, wrong_type};
use crate::commands::types::DataType;
use crate::commands::{counters, strings};
use crate::model::now_ms;
use crate::model::policies::{RecordError, RecordReply, RecordResult, RecordStep, RecordSummary};
use crate::model::store::{ConflictPolicy, Kinds, has_string_steps, overwrites};
use crate::resp::reply::Reply;

/// A deadline this close to the local clock may already have passed at the coordinator.
const CLOCK_MARGIN_MS: u64 = 1_000;

/// What the store and the connection's level allow.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    pub(super) level: Level,
    pub(super) conflict: ConflictPolicy,
    /// Whether an increment that finds its string gone may be [repeated](Round::must_repeat).
    pub(super) may_repeat: bool,
}

/// The steps for a prefix of a key's operations.
#[derive(Default)]
pub(super) struct Round {
    pub(super) strings: Vec<Step>,
    pub(super) records: Vec<RecordStep>,
    /// Whether the key starts as a counter, a set or a hash.
    pub(super) starts_as_record: bool,
    starts_as_string: bool,
    /// Where the result of each operation comes from.
    slots: Vec<Slot>,
}

enum Slot {
    Known(OpResult),
    /// The position of a step in [`Round::strings`].
    String(usize),
    /// The position of a step in [`Round::records`].
    Record(usize),
}

/// The keyspace that holds the key, if any does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Home {
    Absent,
    String,
    Record,
}

/// What a key holds after the operations that have been routed.
pub(super) struct Router {
    rules: Rules,
    home: Home,
    /// False if an operation may have removed the key from its home.
    is_certain: bool,
    /// The type of the record, and the value if it is a counter.
    record: (&'static DataType, Option<i64>),
    /// The deadline of the record, unless it depends on the result of a step.
    expiry: Option<Expiry>,
    /// Whether the operations on an absent key go to the keyspace of strings.
    prefers_string: bool,
    /// Whether an increment creates a string if the string that it expected is gone.
    increment_creates: bool,
    round: Round,
}

impl Rules {
    pub(super) const fn has_string_steps(self) -> bool {
        has_string_steps(self.conflict)
    }

    fn is_linearizable(self) -> bool {
        self.level == Level::Linearizable
    }

    /// Returns the error for a step that the strings of this store do not support.
    fn string_refusal(self, step: &Step) -> Option<Reply> {
        if self.has_string_steps() || step.is_read() {
            return None;
        }
        let reason = format!(
            "conditions, expiry and increments on strings need store.conflict to be hybrid or \
             lamport, but it is {}",
            self.conflict.as_str()
        );
        match step {
            Step::Put {
                expiry: Expiry::Never,
                ..
            } if overwrites(step) => errors::check_put(self.conflict).err(),
            _ if *step == Step::delete() => errors::check_delete(self.conflict).err(),
            Step::Increment { .. } => Some(wrong_type(&format!("a string; {reason}"))),
            _ => Some(Reply::error(reason)),
        }
    }

    /// Returns the error for an operation that fails whatever the key holds.
    pub(super) fn refusal(self, op: &Op) -> Option<Reply> {
        match op {
            Op::Collection(_) if self.is_linearizable() => Some(no_order()),
            _ if op.suits_any_record() => None,
            _ => self.string_refusal(op.step()?),
        }
    }
}

impl Router {
    /// Starts from what a read of both keyspaces has found.
    pub(super) fn new(rules: Rules, has_string: bool, record: &RecordSummary) -> Self {
        let data_type = DataType::of(record.kinds);
        Self {
            rules,
            home: match (has_string, data_type) {
                (true, _) => Home::String,
                (false, Some(_)) => Home::Record,
                (false, None) => Home::Absent,
            },
            is_certain: true,
            record: (data_type.unwrap_or(&counters::TYPE), record.counter),
            expiry: Some(record.deadline_ms.map_or(Expiry::Never, Expiry::At)),
            prefers_string: false,
            increment_creates: false,
            round: Round {
                starts_as_record: !has_string && data_type.is_some(),
                starts_as_string: has_string,
                ..Round::default()
            },
        }
    }

    /// Starts from a key that has no string, and may have any record.
    pub(super) fn without_string(rules: Rules) -> Self {
        Self {
            home: Home::Record,
            is_certain: false,
            ..Self::new(rules, false, &RecordSummary::default())
        }
    }

    /// Routes operations up to the first one whose keyspace depends on the result of an earlier
    /// one. After [`new`](Self::new), that is never the first operation.
    pub(super) fn route(mut self, ops: &[Op]) -> Round {
        let rules = self.rules;
        let needs_string = rules.is_linearizable() || !ops.iter().all(Op::suits_any_record);
        let deletes = |op: &Op| match op.step() {
            Some(Step::SetDeadline { expiry, .. }) => may_have_passed(*expiry),
            step => matches!(step, Some(Step::Delete { .. })),
        };
        self.prefers_string =
            rules.has_string_steps() && (needs_string || !ops.iter().any(Op::is_for_record));
        self.increment_creates = needs_string || !rules.may_repeat || ops.iter().any(deletes);
        self.round.slots = ops.iter().map_while(|op| self.add(op)).collect();
        self.round
    }

    fn add(&mut self, op: &Op) -> Option<Slot> {
        if let Some(refusal) = self.rules.refusal(op) {
            return Some(Slot::Known(Err(refusal)));
        }
        let goes_to_record = !self.prefers_string && op.suits_any_record();
        match (self.home, op) {
            (Home::String, Op::Collection(_)) => self
                .is_certain
                .then(|| Slot::Known(Err(wrong_type(strings::TYPE.noun)))),
            (_, Op::Collection(step)) => Some(self.on_record(step.clone())),
            (Home::Record, Op::String(step)) => self.on_record_as_string(step),
            (Home::Record, Op::Key(step)) => Some(self.on_record(record_step(step))),
            (Home::Absent, Op::Key(step) | Op::String(step)) if goes_to_record => {
                Some(self.on_record(record_step(step)))
            }
            (_, Op::Key(step) | Op::String(step)) => Some(self.on_string(step.clone())),
        }
    }

    fn on_string(&mut self, mut step: Step) -> Slot {
        if let Some(refusal) = self.rules.string_refusal(&step) {
            return Slot::Known(Err(refusal));
        }
        match &mut step {
            Step::Put {
                condition, expiry, ..
            } => {
                if !matches!(condition, Condition::Present | Condition::Equals(_)) {
                    self.settle(Home::String);
                }
                self.is_certain &= !may_have_passed(*expiry);
            }
            Step::Delete { condition, .. } => match condition {
                Condition::Always | Condition::Present => self.settle(Home::Absent),
                _ => self.is_certain = false,
            },
            Step::SetDeadline { expiry, .. } => self.is_certain &= !may_have_passed(*expiry),
            Step::Increment { creates, .. } => {
                *creates = self.increment_creates || !self.is_certain;
                self.settle(Home::String);
            }
            _ => {}
        }
        self.round.strings.push(step);
        Slot::String(self.round.strings.len() - 1)
    }

    fn on_record(&mut self, step: RecordStep) -> Slot {
        if self.home == Home::Absent
            && let Some(data_type) = DataType::created_by(&step)
        {
            let zero = std::ptr::eq(data_type, &counters::TYPE).then_some(0);
            self.record = (data_type, zero);
            self.expiry = Some(Expiry::Never);
            self.settle(Home::Record);
        }
        match &step {
            RecordStep::Delete => self.settle(Home::Absent),
            RecordStep::SetRemove(_) | RecordStep::HashDelete(_) => self.is_certain = false,
            RecordStep::SetDeadline { expiry, condition } => {
                self.is_certain &= !may_have_passed(*expiry);
                let always_holds =
                    *condition == DeadlineCondition::Always || *expiry == Expiry::Never;
                self.expiry = always_holds.then_some(*expiry);
            }
            RecordStep::CounterAdd(by) => {
                let sum = |value: i64| value.checked_add(*by).unwrap_or(value);
                self.record.1 = self.record.1.map(sum);
            }
            _ => {}
        }
        self.round.records.push(step);
        Slot::Record(self.round.records.len() - 1)
    }

    /// Routes a step for strings on a key that holds a counter, a set or a hash.
    fn on_record_as_string(&mut self, step: &Step) -> Option<Slot> {
        let is_increment = matches!(step, Step::Increment { .. });
        if *step == Step::Get || is_increment && !self.rules.is_linearizable() {
            return Some(self.on_record(record_step(step)));
        }
        if overwrites(step) {
            return Some(self.replace_record(step));
        }
        if !self.is_certain {
            return None;
        }
        let (data_type, counter) = self.record;
        let value = Bytes::from(counter.map(|sum| sum.to_string()).unwrap_or_default());
        let reads_value = !matches!(
            step,
            Step::Put {
                condition: Condition::Always | Condition::Absent | Condition::Present,
                returns_old: false,
                ..
            }
        );
        match step {
            _ if reads_value && counter.is_none() => {
                Some(Slot::Known(Err(wrong_type(data_type.noun))))
            }
            _ if reads_value && self.rules.is_linearizable() => Some(Slot::Known(Err(no_order()))),
            Step::Put { condition, .. } | Step::Delete { condition, .. }
                if !holds(condition, &value) =>
            {
                Some(Slot::Known(Ok(Outcome {
                    value: counter.map(|_| value),
                    ..Outcome::default()
                })))
            }
            Step::SetDeadline { .. }
            | Step::Delete {
                condition: Condition::Present,
                ..
            } => {
                // Another client may have replaced the counter since it was read.
                self.round.records.push(RecordStep::IfCounter);
                let slot = self.on_record(record_step(step));
                if self.home == Home::Absent {
                    self.home = Home::Record;
                    self.is_certain = false;
                }
                Some(slot)
            }
            _ => {
                // The step runs on a copy of the record as a string. Of two racing conditional
                // writes, the second then finds the string that the first has written.
                let copy = Step::put_if(Condition::Absent, value, self.expiry?);
                self.round.strings.push(copy);
                if matches!(step, Step::Delete { .. }) {
                    self.round.records.push(RecordStep::IfCounter);
                }
                Some(self.replace_record(step))
            }
        }
    }

    fn replace_record(&mut self, step: &Step) -> Slot {
        self.round.records.push(RecordStep::Delete);
        self.settle(Home::String);
        self.on_string(step.clone())
    }

    const fn settle(&mut self, home: Home) {
        self.home = home;
        self.is_certain = true;
    }
}

impl Round {
    /// Returns the number of operations that this round covers.
    pub(super) const fn op_count(&self) -> usize {
        self.slots.len()
    }

    /// Returns the results of the steps if they only describe the `record` that the round was routed
    /// by. A second read could contradict the results that the router has taken from the first.
    pub(super) fn known_results(&self, record: RecordSummary) -> Option<Vec<RecordResult>> {
        let is_known = self.starts_as_record
            && self.strings.is_empty()
            && self.records.iter().all(|it| *it == RecordStep::Describe);
        is_known.then(|| vec![Ok(RecordReply::Summary(record)); self.records.len()])
    }

    /// Returns whether a record may replace the key's string.
    pub(super) fn replaces_string(&self) -> bool {
        let is_write = |step: &RecordStep| step.mode() != replica::api::Mode::Read;
        self.starts_as_string && self.records.iter().any(is_write)
    }

    /// Returns whether an increment found its string gone, so that the round changed no string.
    ///
    /// The operations must then be routed again. A new string would hide the counter that a
    /// concurrent increment creates.
    pub(super) fn must_repeat(&self, results: &[StepResult]) -> bool {
        self.strings.iter().zip(results).any(|(step, result)| {
            matches!(step, Step::Increment { .. }) && !result.applied && result.error.is_none()
        })
    }

    /// Returns the result of each operation, given the results of the two lists of steps.
    pub(super) fn results(
        self,
        ops: &[Op],
        rules: Rules,
        mut strings: Vec<StepResult>,
        records: Vec<RecordResult>,
    ) -> Vec<OpResult> {
        let mut records: Vec<_> = records.into_iter().map(Some).collect();
        let result = |(slot, op)| match slot {
            Slot::Known(result) => Some(result),
            Slot::String(at) => Some(of_string(std::mem::take(strings.get_mut(at)?))),
            Slot::Record(at) => Some(of_record(op, rules, records.get_mut(at)?.take()?)),
        };
        let results = self.slots.into_iter().zip(ops).map(result);
        results
            .map(|result| result.unwrap_or_else(|| Err(errors::mismatch())))
            .collect()
    }
}

/// Returns the step that does to a record what `step` does to a string. Puts have no such step.
fn record_step(step: &Step) -> RecordStep {
    match *step {
        Step::Delete { .. } => RecordStep::Delete,
        Step::SetDeadline { expiry, condition } => RecordStep::SetDeadline { expiry, condition },
        Step::Increment { by, .. } => RecordStep::CounterAdd(by),
        _ => RecordStep::Describe,
    }
}

fn holds(condition: &Condition, value: &Bytes) -> bool {
    match condition {
        Condition::Absent => false,
        Condition::Equals(expected) => expected == value,
        Condition::NotEquals(expected) => expected != value,
        _ => true,
    }
}

pub(in crate::commands) fn may_have_passed(expiry: Expiry) -> bool {
    match expiry {
        Expiry::After(ttl_ms) => ttl_ms == 0,
        Expiry::At(deadline_ms) => deadline_ms.saturating_sub(CLOCK_MARGIN_MS) <= now_ms(),
        _ => false,
    }
}

fn no_order() -> Reply {
    request_error(&RequestError::WritesHaveNoOrder)
}

pub(super) fn of_string(result: StepResult) -> OpResult {
    match result.error {
        Some(register::StepError::Overflow) => Err(errors::overflow()),
        Some(_) => Err(errors::not_an_integer()),
        None => Ok(Outcome {
            applied: result.applied,
            value: result.value,
            deadline_ms: result.deadline_ms,
            ttl_ms: result.ttl_ms,
            integer: result.integer,
            data_type: result.applied.then_some(&strings::TYPE),
            collection: None,
        }),
    }
}

fn of_record(op: &Op, rules: Rules, result: RecordResult) -> OpResult {
    let wrong_kind = |kinds: Kinds| wrong_type(DataType::of(kinds).map_or("empty", |it| it.noun));
    let reply = result.map_err(|error| match error {
        RecordError::WrongKind(kinds) => wrong_kind(kinds),
        other => Reply::error(other),
    })?;
    let mut outcome = Outcome::default();
    match (op, reply) {
        (Op::Collection(_), reply) => outcome.collection = Some(reply),
        (_, RecordReply::Flag(applied)) => outcome.applied = applied,
        (_, RecordReply::Integer(sum)) => {
            outcome.applied = true;
            outcome.integer = Some(sum);
        }
        (_, RecordReply::Summary(record)) => {
            if matches!(op, Op::String(_)) && !record.kinds.is_empty() {
                let sum = record.counter.ok_or_else(|| wrong_kind(record.kinds))?;
                if rules.is_linearizable() {
                    return Err(no_order());
                }
                outcome.value = Some(sum.to_string().into());
            }
            outcome.data_type = DataType::of(record.kinds);
            outcome.applied = outcome.data_type.is_some();
            outcome.deadline_ms = record.deadline_ms;
            outcome.ttl_ms = record.ttl_ms;
        }
        _ => return Err(errors::mismatch()),
    }
    Ok(outcome)
}
