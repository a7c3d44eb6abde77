//! Steps on the strings of a store that keeps siblings or takes its timestamps from clients.
//!
//! Such a store has only plain reads and writes. The router therefore passes only reads, and
//! unconditional puts and deletes without a deadline. They become at most one read and one write.

use bytes::Bytes;
use replica::policies::register::{Step, StepResult};

use crate::backend::BoxFuture;
use crate::commands::ask::Asker;
use crate::commands::ask::steps::Executed;
use crate::commands::errors;
use crate::model::store::{Operation, StoreAnswer};
use crate::resp::reply::Reply;

/// Starts the steps. The first request is submitted before this function returns.
pub(super) fn start(
    asker: &Asker,
    key: &Bytes,
    steps: Vec<Step>,
) -> BoxFuture<Result<Executed<StepResult>, Reply>> {
    let read = asker.ask(key, Operation::Get);
    let (asker, key) = (asker.clone(), key.clone());
    Box::pin(async move {
        let StoreAnswer::Values {
            mut values,
            mut seen,
            ..
        } = read.answer().await?
        else {
            return Err(errors::mismatch());
        };
        let (mut results, mut write) = (Vec::new(), None);
        for step in steps {
            let mut result = StepResult::default();
            result.applied = !values.is_empty();
            match step {
                Step::Get if values.len() > 1 => return Err(errors::siblings(values.len())),
                Step::Get => result.value = values.first().cloned(),
                Step::Put { value, .. } => {
                    (result.applied, values) = (true, vec![value.clone()]);
                    write = Some(Operation::put(value));
                }
                Step::Delete { .. } => (values, write) = (Vec::new(), Some(Operation::delete())),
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
