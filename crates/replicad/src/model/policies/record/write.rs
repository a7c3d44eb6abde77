//! The operations on a record, and their encoding.

use bytes::Bytes;
use crdt::Edit;
use replica::Command;
use replica::api::{Execution, Mode};
use replica::policies::expiring::Expiring;
use serde::{Deserialize, Serialize};
use std::mem::replace;

use super::cell::{State, Values, kinds};
use super::read::{Budget, read};
use super::run::run;
use super::{RecordResult, RecordStep};
use crate::model::policies::TypedWrite;

/// What each step after the first [`FREE_STEPS`] counts towards the size of its operation. This
/// limits the number of steps.
const STEP_BYTES: usize = 32;

/// The steps that count only with their data, so that a short list can write the largest value.
const FREE_STEPS: usize = 16;

/// An operation under the [`Records`](super::Records) policy: a [`TypedWrite`] or a list of
/// [`RecordStep`]s.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecordWrite(Form);

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Form {
    Typed(TypedWrite),
    Steps {
        steps: Vec<RecordStep>,
        max_reply_bytes: u64,
    },
}

impl RecordWrite {
    /// Returns the command that executes `steps` on `key`. The reply is a list of
    /// [`RecordResult`]s in postcard, with at most `max_reply_bytes` of members, fields and values.
    pub fn command(key: Bytes, steps: Vec<RecordStep>, max_reply_bytes: usize) -> Command<Self> {
        let mode = RecordStep::mode_of(&steps);
        let form = Form::Steps {
            steps,
            max_reply_bytes: max_reply_bytes as u64,
        };
        Command::execute(key, Self(form), mode)
    }

    pub(super) fn execute(&self, state: &mut Edit<'_, State>, execution: &mut Execution) -> bool {
        let unix_ms = execution.unix_ms;
        match &self.0 {
            Form::Typed(TypedWrite::Drop) => return Expiring::delete(state, unix_ms),
            Form::Typed(write) => {
                let change = |values: &mut Edit<'_, Values>| write.make(&mut values.first());
                return Expiring::write(state, unix_ms, change);
            }
            Form::Steps { .. } => {}
        }
        let mut changed = false;
        let mut is_guarded = false;
        execution.reply = self.reply(|step, budget| {
            let needs_counter = replace(&mut is_guarded, *step == RecordStep::IfCounter);
            if step.mode() == Mode::Read {
                return read(state, step, unix_ms, budget);
            }
            if needs_counter {
                RecordStep::IfCounter.check_kind(kinds(&state.as_of(unix_ms).store))?;
            }
            run(state, step, unix_ms, &mut changed)
        });
        changed
    }

    pub(super) fn query(&self, state: &State, unix_ms: u64) -> Bytes {
        self.reply(|step, budget| read(state, step, unix_ms, budget))
    }

    pub(super) fn is_removal(&self) -> bool {
        match &self.0 {
            Form::Typed(write) => write.is_removal(),
            Form::Steps { steps, .. } => !steps.iter().any(RecordStep::adds_data),
        }
    }

    pub(super) fn size(&self) -> usize {
        match &self.0 {
            Form::Typed(write) => write.size(),
            Form::Steps { steps, .. } => {
                let data: usize = steps.iter().map(RecordStep::size).sum();
                data + steps.len().saturating_sub(FREE_STEPS) * STEP_BYTES
            }
        }
    }

    /// Executes each step with `execute`, and encodes the results.
    fn reply(&self, mut execute: impl FnMut(&RecordStep, &mut Budget) -> RecordResult) -> Bytes {
        let Form::Steps {
            steps,
            max_reply_bytes,
        } = &self.0
        else {
            return Bytes::new();
        };
        let mut budget = Budget::new(usize::try_from(*max_reply_bytes).unwrap_or(usize::MAX));
        let results: Vec<_> = steps.iter().map(|it| execute(it, &mut budget)).collect();
        let encoded = postcard::to_stdvec(&results);
        encoded.expect("results serialise into memory").into()
    }
}

impl From<TypedWrite> for RecordWrite {
    fn from(write: TypedWrite) -> Self {
        Self(Form::Typed(write))
    }
}
