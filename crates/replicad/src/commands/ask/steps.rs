//! Submits lists of steps on behalf of a connection.

use bytes::Bytes;
use replica::Level;
use replica::api::Floor;
use replica::policies::register::{Step, StepResult};
use std::future::ready;

use super::{Asker, session_full};
use crate::backend::BoxFuture;
use crate::commands::errors;
use crate::model::lock;
use crate::model::policies::{RecordResult, RecordStep};
use crate::model::store::{RecordProbe, StepRequest, StepResults, Steps};
use crate::resp::reply::Reply;

/// The results of a list of steps.
pub(in crate::commands) struct Executed<T> {
    pub(in crate::commands) results: Vec<T>,
    pub(in crate::commands) took_effect: bool,
    pub(in crate::commands) seen: Floor,
}

/// The future results of a submitted list of steps.
pub(in crate::commands) type Pending<T> = BoxFuture<Result<Executed<T>, Reply>>;

impl Asker {
    /// Submits steps on a key's string. An empty list needs no request.
    pub(in crate::commands) fn string_steps(
        &self,
        key: &Bytes,
        steps: Vec<Step>,
        floor: Floor,
        probe: Option<RecordProbe>,
    ) -> Pending<StepResult> {
        if steps.is_empty() {
            return no_results();
        }
        let mut request = StepRequest::new(key.clone(), Steps::String(steps));
        request.probe = probe;
        self.send_steps(request.at(self.level).after(floor), |all| match all {
            StepResults::String(results) => Some(results),
            _ => None,
        })
    }

    /// Submits steps on a key's record. An empty list needs no request.
    pub(in crate::commands) fn record_steps(
        &self,
        key: &Bytes,
        steps: Vec<RecordStep>,
        floor: Floor,
    ) -> Pending<RecordResult> {
        if steps.is_empty() {
            return no_results();
        }
        let request = StepRequest::new(key.clone(), Steps::Record(steps));
        let request = request.at(self.record_level()).after(floor);
        self.send_steps(request, |all| match all {
            StepResults::Record(results) => Some(results),
            _ => None,
        })
    }

    fn send_steps<T: Send + 'static>(
        &self,
        mut request: StepRequest,
        select: fn(StepResults) -> Option<Vec<T>>,
    ) -> Pending<T> {
        let space = request.steps.space();
        let is_write = request.steps.is_write();
        if let Some(guarantees) = &self.guarantees {
            let seen = lock(guarantees);
            if let Some(error) = &seen.full {
                return Box::pin(ready(Err(session_full(error))));
            }
            let floor = seen.session.floor(space, &request.key, is_write);
            request.floor.join(&floor);
        }
        let backend = &self.shared.backend;
        request.max_reply_bytes = self.max_reply_bytes;
        request.has_read = self.has_read;
        request.coordinator = self.coordinator.filter(|_| is_write);
        // The reply to a description is small, and so is never worth dropping.
        let is_small = matches!(&request.steps, Steps::Record(all) if all[..] == [RecordStep::Describe])
            || matches!(&request.steps, Steps::String(all) if all[..] == [Step::Exists]);
        let again = (!is_write && !is_small).then(|| request.clone());
        if !is_small {
            request.allowance = self.allowance.clone();
        }
        request.share = self.share.upgrade();
        // A failed node reports its storage error, although it does not start the write.
        let may_write = is_write && !backend.has_failed();
        let asker = self.clone();
        let key = request.key.clone();
        let pending = backend.submit_steps(request);
        Box::pin(async move {
            let failed = |error| errors::step_error(&error, may_write);
            let mut answer = pending.await.map_err(failed)?;
            if let (StepResults::Later(_), Some(again)) = (&answer.results, again) {
                // The first answer holds the refusal until the second has arrived.
                let level = repeated_level(again.level);
                let again = again.at(level).after(answer.seen.clone());
                let repeated = asker.shared.backend.submit_steps(again);
                answer = repeated.await.map_err(failed)?;
            }
            asker.note(space, &key, is_write, &answer.seen, &answer.stable);
            Ok(Executed {
                results: select(answer.results).ok_or_else(errors::mismatch)?,
                took_effect: answer.took_effect,
                seen: answer.seen,
            })
        })
    }
}

/// Returns the level of a read that is repeated with the first read's causal context as its floor.
///
/// The coordinator has already merged the replies of the other replicas. Only a linearizable read
/// must query them again.
pub(super) const fn repeated_level(level: Level) -> Level {
    match level {
        Level::Linearizable => Level::Linearizable,
        _ => Level::One,
    }
}

fn no_results<T: Send + 'static>() -> Pending<T> {
    Box::pin(ready(Ok(Executed {
        results: Vec::new(),
        took_effect: false,
        seen: Floor::default(),
    })))
}
