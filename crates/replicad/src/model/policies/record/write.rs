//! The operations on a record, and their encoding.

use bytes::Bytes;
use crdt::Edit;
use replica::Command;
use replica::api::{Execution, Mode};
use replica::policies::expiring::Expiring;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

use super::cell::{State, Values, kinds};
use super::read::{Budget, read};
use super::run::run;
use super::{RecordResult, RecordStep};
use crate::backpressure::Aside;
use crate::model::policies::{Told, TypedWrite, counter};
use crate::model::store::Effect;

/// What each step after the first [`FREE_STEPS`] counts towards the size of its operation. This
/// limits the number of steps.
const STEP_BYTES: usize = 32;

/// The steps that count only with their data, so that a short list can write the largest value.
const FREE_STEPS: usize = 16;

/// An operation under the [`Records`](super::Records) policy: a [`TypedWrite`] or a list of
/// [`RecordStep`]s.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RecordWrite {
    form: Form,
    /// Where a [`TypedWrite`] reports its effect, if its client is on this node.
    #[serde(skip)]
    told: Aside<Option<Told>>,
}

/// The first four variants have the encoding of a [`TypedWrite`], and its behaviour in version 0.1.0.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Form {
    Increment(i64),
    Add(Vec<Bytes>),
    Remove(Vec<Bytes>),
    Drop,
    /// A write in an upgraded cluster. It ignores [`MAX_SET_BYTES`], and records its time so that
    /// an earlier deadline does not remove it.
    Upgraded(TypedWrite),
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
        Command::execute(
            key,
            Self {
                form,
                told: Aside(None),
            },
            mode,
        )
    }

    /// Gives a [`TypedWrite`] the behaviour that needs an upgraded cluster.
    pub(crate) fn upgrade(&mut self) {
        if let Some(write) = self.typed() {
            self.form = Form::Upgraded(write);
        }
    }

    /// Returns a new slot in which a [`TypedWrite`] reports its effect.
    pub(crate) fn tell(&mut self) -> Told {
        self.told.0.insert(Aside(Arc::default())).clone()
    }

    pub(super) fn execute(&self, state: &mut Edit<'_, State>, execution: &mut Execution) -> bool {
        let unix_ms = execution.unix_ms;
        if let Some(write) = self.typed() {
            return self.execute_typed(&write, state, unix_ms);
        }
        let mut changed = false;
        let mut counter_reads = 0;
        execution.reply = self.reply(|step, budget| {
            let needs_counter = counter_reads >= RecordStep::IF_COUNTER.len();
            counter_reads = if *step == RecordStep::CounterGet {
                counter_reads + 1
            } else {
                0
            };
            if step.mode() == Mode::Read {
                return read(state, step, unix_ms, budget);
            }
            if needs_counter {
                RecordStep::CounterGet.check_kind(kinds(&state.as_of(unix_ms).store))?;
            }
            run(state, step, unix_ms, &mut changed)
        });
        changed
    }

    pub(super) fn query(&self, state: &State, unix_ms: u64) -> Bytes {
        self.reply(|step, budget| read(state, step, unix_ms, budget))
    }

    pub(super) fn is_removal(&self) -> bool {
        match &self.form {
            Form::Increment(_) | Form::Add(_) => false,
            Form::Remove(_) | Form::Drop => true,
            Form::Upgraded(write) => write.is_removal(),
            Form::Steps { steps, .. } => !steps.iter().any(RecordStep::adds_data),
        }
    }

    pub(super) fn size(&self) -> usize {
        match &self.form {
            Form::Increment(_) | Form::Drop => 0,
            Form::Add(members) | Form::Remove(members) => members.iter().map(Bytes::len).sum(),
            Form::Upgraded(write) => write.size(),
            Form::Steps { steps, .. } => {
                let data: usize = steps.iter().map(RecordStep::size).sum();
                data + steps.len().saturating_sub(FREE_STEPS) * STEP_BYTES
            }
        }
    }

    fn typed(&self) -> Option<TypedWrite> {
        Some(match &self.form {
            Form::Increment(by) => TypedWrite::Increment(*by),
            Form::Add(members) => TypedWrite::Add(members.clone()),
            Form::Remove(members) => TypedWrite::Remove(members.clone()),
            Form::Drop => TypedWrite::Drop,
            Form::Upgraded(write) => write.clone(),
            Form::Steps { .. } => return None,
        })
    }

    fn execute_typed(&self, write: &TypedWrite, state: &mut Edit<'_, State>, unix_ms: u64) -> bool {
        let is_upgraded = matches!(self.form, Form::Upgraded(_));
        let mut effect = Effect::default();
        let change = |values: &mut Edit<'_, Values>| {
            write.make(&mut values.first(), is_upgraded, &mut effect)
        };
        let changed = match write {
            TypedWrite::Drop => Expiring::delete(state, unix_ms),
            _ if is_upgraded => Expiring::write(state, unix_ms, change),
            _ => Expiring::write_unstamped(state, unix_ms, change),
        };
        if let Some(told) = &self.told.0 {
            effect.counter = counter::value(&state.as_of(unix_ms).store.0.0);
            let _first = told.0.set(effect);
        }
        changed
    }

    /// Executes each step with `execute`, and encodes the results.
    fn reply(&self, mut execute: impl FnMut(&RecordStep, &mut Budget) -> RecordResult) -> Bytes {
        let Form::Steps {
            steps,
            max_reply_bytes,
        } = &self.form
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
        let form = match write {
            TypedWrite::Increment(by) => Form::Increment(by),
            TypedWrite::Add(members) => Form::Add(members),
            TypedWrite::Remove(members) => Form::Remove(members),
            TypedWrite::Drop => Form::Drop,
        };
        Self {
            form,
            told: Aside(None),
        }
    }
}
