//! Runs operations with plain reads and writes, where steps are not available or would cost more.

use bytes::Bytes;
use replica::policies::register::{Step, StepResult};

use super::{Finish, Op, OpResult, Outcome, Plan};
use crate::commands::Started;
use crate::commands::ask::Asker;
use crate::commands::ask::steps::{Executed, Pending};
use crate::commands::errors;
use crate::commands::keys::KeyRead;
use crate::commands::strings::TextRead;
use crate::commands::types::DataType;
use crate::model::store::{Operation, StoreAnswer};
use crate::resp::reply::Reply;

/// Starts a plan with one read, which is submitted before this function returns.
///
/// A `Get` reports only the value, and an `Exists` only the type.
pub(in crate::commands) fn start(asker: Asker, plan: Plan) -> Result<Started, Reply> {
    let Plan { ops, finish } = plan;
    let [(key, op)] = <[_; 1]>::try_from(ops).map_err(|_| errors::mismatch())?;
    let mut outcome = Outcome::default();
    match op {
        Op::String(Step::Get) => {
            let read = TextRead::start(&asker, &key);
            Ok(reply(finish, async move {
                outcome.value = read.text().await?.into_value()?;
                Ok(outcome)
            }))
        }
        Op::Key(Step::Exists) => {
            let read = KeyRead::start(&asker, &key);
            Ok(reply(finish, async move {
                outcome.data_type = DataType::of(read.found(&asker).await?.kinds);
                Ok(outcome)
            }))
        }
        _ => Err(errors::mismatch()),
    }
}

/// Replies to a plan once its only operation has a result.
fn reply(finish: Finish, result: impl Future<Output = OpResult> + Send + 'static) -> Started {
    Started::waiting(async { finish(vec![result.await]).await })
}

/// Runs steps on a string as one read and at most one write. The read is submitted at once.
///
/// Strings lack steps in a store that keeps siblings or takes its timestamps from clients. The
/// router passes only reads, and unconditional puts and deletes without a deadline.
pub(super) fn string_steps(asker: &Asker, key: &Bytes, steps: Vec<Step>) -> Pending<StepResult> {
    let read = asker.ask(key, Operation::Get);
    let asker = asker.clone();
    let key = key.clone();
    Box::pin(async move {
        let StoreAnswer::Values {
            mut values,
            mut seen,
            ..
        } = read.answer().await?
        else {
            return Err(errors::mismatch());
        };
        let mut results = Vec::new();
        let mut write = None;
        for step in steps {
            let mut result = StepResult::default();
            result.applied = !values.is_empty();
            match step {
                Step::Get if values.len() > 1 => return Err(errors::siblings(values.len())),
                Step::Get => result.value = values.first().cloned(),
                Step::Put { value, .. } => {
                    result.applied = true;
                    values = vec![value.clone()];
                    write = Some(Operation::put(value));
                }
                Step::Delete { .. } => {
                    values = Vec::new();
                    write = Some(Operation::delete());
                }
                _ => {}
            }
            results.push(result);
        }
        let took_effect = write.is_some();
        if let Some(write) = write {
            seen = asker.ask_after(&key, write, seen).written().await?.seen;
        }
        Ok(Executed {
            results,
            took_effect,
            seen,
        })
    })
}
