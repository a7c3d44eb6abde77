//! Evaluation of steps, apart from the cell that they will change.

use bytes::Bytes;

use super::cell::Change;
use super::{Condition, RegisterCell, Step, StepError, StepResult};
use crate::policies::integer::parse_integer;

/// The state of a key between the steps of one operation.
#[derive(Default)]
pub(super) struct Run {
    unix_ms: u64,
    value: Option<Bytes>,
    deadline_ms: Option<u64>,
    /// Whether a step has put or deleted a value.
    is_overwritten: bool,
    /// Whether a step has changed the deadline.
    is_amended: bool,
}

impl Run {
    pub(super) fn new(cell: &RegisterCell, unix_ms: u64) -> Self {
        let mut run = Self {
            unix_ms,
            ..Self::default()
        };
        run.set(cell.value().cloned(), cell.deadline_ms());
        run
    }

    pub(super) fn step(&mut self, step: &Step) -> StepResult {
        let mut result = StepResult::default();
        let exists = self.value.is_some();
        match step {
            Step::Get | Step::Exists => {
                result.applied = exists;
                result.value = self.value_if(*step == Step::Get);
                result.deadline_ms = self.deadline_ms;
                result.ttl_ms = self.deadline_ms.map(|at| at - self.unix_ms);
            }
            Step::Put {
                value,
                condition,
                expiry,
                returns_old,
            } => {
                result.applied = condition.holds(self.value.as_ref());
                result.value = self.value_if(*returns_old);
                if result.applied {
                    let deadline_ms = expiry.deadline_ms(self.deadline_ms, self.unix_ms);
                    self.overwrite(Some(value.clone()), deadline_ms);
                }
            }
            Step::Delete {
                condition,
                returns_old,
            } => {
                result.applied = exists && condition.holds(self.value.as_ref());
                result.value = self.value_if(*returns_old);
                // Another replica may have a value that the coordinator has not seen.
                if result.applied || *condition == Condition::Always {
                    self.overwrite(None, None);
                }
            }
            Step::SetDeadline { expiry, condition } => {
                let deadline_ms = expiry.deadline_ms(self.deadline_ms, self.unix_ms);
                result.applied = exists && condition.holds(self.deadline_ms, deadline_ms);
                if result.applied {
                    self.is_amended = true;
                    self.set(self.value.clone(), deadline_ms);
                }
            }
            Step::Increment { by, creates } if exists || *creates => {
                let sum = self.increment(*by);
                result.applied = sum.is_ok();
                result.integer = sum.ok();
                result.error = sum.err();
            }
            Step::Increment { .. } => {}
        }
        result
    }

    /// Returns the combined effect of the steps, if they had any.
    pub(super) fn into_change(self) -> Option<Change> {
        match (self.value, self.is_overwritten) {
            (Some(value), true) => Some(Change::Put(value, self.deadline_ms)),
            (None, true) => Some(Change::Delete),
            (Some(_), false) => self.is_amended.then_some(Change::Amend(self.deadline_ms)),
            (None, false) => self.is_amended.then_some(Change::Expire),
        }
    }

    fn value_if(&self, is_wanted: bool) -> Option<Bytes> {
        self.value.as_ref().filter(|_| is_wanted).cloned()
    }

    fn increment(&mut self, by: i64) -> Result<i64, StepError> {
        let held = self.value.as_deref().map_or(Some(0), parse_integer);
        let held = held.ok_or(StepError::NotAnInteger)?;
        let sum = held.checked_add(by).ok_or(StepError::Overflow)?;
        self.overwrite(Some(sum.to_string().into()), self.deadline_ms);
        Ok(sum)
    }

    fn overwrite(&mut self, value: Option<Bytes>, deadline_ms: Option<u64>) {
        self.is_overwritten = true;
        self.set(value, deadline_ms);
    }

    fn set(&mut self, value: Option<Bytes>, deadline_ms: Option<u64>) {
        (self.value, self.deadline_ms) = match deadline_ms {
            Some(at) if at <= self.unix_ms => (None, None),
            _ => (value, deadline_ms),
        };
    }
}
