//! The requests in a node's inbox, and the way back to their clients.

use bytes::Bytes;
use replica::policies::register::Step;
use replica::{NodeId, Outcome, RequestError};
use std::mem::take;
use tokio::sync::oneshot;

use crate::backpressure::share::{Allowance, Share};
use crate::model::policies::StorePolicy;
use crate::model::store::{
    Executed, PendingAnswer, PendingSteps, RecordProbe, Space, StepRequest, Steps, StoreAnswer,
    StoreRequest, overwrites,
};

/// A client's request.
#[derive(Debug)]
pub(super) enum Job {
    Operation(StoreRequest, Option<RecordProbe>),
    Steps(StepRequest),
}

/// The result of a [`Job`] that succeeded.
#[derive(Debug)]
pub(super) enum Done {
    Operation(StoreAnswer),
    Steps(Executed),
}

/// The destination of a reply, and the budgets of its request.
pub(super) struct Client {
    reply: ReplyTo,
    share: Share,
    allowance: Allowance,
}

enum ReplyTo {
    Operation(oneshot::Sender<Result<StoreAnswer, RequestError>>),
    Steps(oneshot::Sender<Result<Executed, RequestError>>),
}

impl Job {
    /// Returns whether this write replaces a string without reading it. Its connection submits the
    /// next write without waiting for the reply.
    pub(super) fn overwrites_string(&self) -> bool {
        match self {
            Self::Operation(request, _) => request.operation.space() == Space::Strings,
            Self::Steps(request) => match &request.steps {
                Steps::String(steps) => {
                    steps.first().is_some_and(overwrites) || steps[..] == [Step::delete()]
                }
                Steps::Record(_) => false,
            },
        }
    }

    pub(super) fn connection(&self) -> Option<usize> {
        match self {
            Self::Operation(request, _) => request.allowance.connection(),
            Self::Steps(request) => request.allowance.connection(),
        }
    }

    /// Takes `ms` off the timeout that the client has given, if any.
    pub(super) fn shorten_timeout(&mut self, ms: u64) {
        let timeout_ms = match self {
            Self::Operation(request, _) => &mut request.timeout_ms,
            Self::Steps(request) => &mut request.timeout_ms,
        };
        *timeout_ms = timeout_ms.map(|left_ms| left_ms.saturating_sub(ms));
    }

    /// Returns the connection and the key of a write.
    pub(super) fn writer(&self) -> Option<(usize, Bytes)> {
        let (is_write, allowance, key) = match self {
            Self::Operation(it, _) => (it.operation.is_write(), &it.allowance, &it.key),
            Self::Steps(it) => (it.steps.is_write(), &it.allowance, &it.key),
        };
        Some((allowance.connection().filter(|_| is_write)?, key.clone()))
    }
}

impl Done {
    pub(super) fn of<P: StorePolicy>(outcome: Outcome<P::Cell>) -> Self {
        match outcome.reply() {
            Some(_) => Self::Steps(Executed::of(&outcome)),
            None => Self::Operation(P::answer(outcome)),
        }
    }
}

impl Client {
    /// Takes the memory permit out of `request`, and returns both ends of the way back.
    pub(super) fn of_operation(request: &mut StoreRequest) -> (Self, PendingAnswer) {
        let (reply, answer) = oneshot::channel();
        let client = Self {
            reply: ReplyTo::Operation(reply),
            share: take(&mut request.share),
            allowance: request.allowance.clone(),
        };
        (client, answer)
    }

    /// Takes the memory permit out of a `request` to `node`, and returns both ends of the way back.
    pub(super) fn of_steps(request: &mut StepRequest, node: NodeId) -> (Self, PendingSteps) {
        let (reply, executed) = oneshot::channel();
        let client = Self {
            reply: ReplyTo::Steps(reply),
            share: take(&mut request.share),
            allowance: request.allowance.clone(),
        };
        let shape = request.steps.shape();
        let stopped = if request.steps.is_write() {
            RequestError::NodeFailedUnderWrite(node)
        } else {
            RequestError::NodeFailed(node)
        };
        let answer = async move { executed.await.unwrap_or(Err(stopped))?.decode(shape) };
        (client, Box::pin(answer))
    }

    /// Sends the result to the client, and returns the request's memory permit.
    pub(super) fn send(self, result: Result<Done, RequestError>) -> Share {
        let allowance = &self.allowance;
        // The client may have disconnected.
        match (self.reply, result) {
            (ReplyTo::Operation(to), Ok(Done::Operation(answer))) => {
                let _disconnected = to.send(Ok(answer.within(allowance)));
            }
            (ReplyTo::Steps(to), Ok(Done::Steps(executed))) => {
                let _disconnected = to.send(Ok(executed.within(allowance)));
            }
            (ReplyTo::Operation(to), Err(error)) => {
                let _disconnected = to.send(Err(error));
            }
            (ReplyTo::Steps(to), Err(error)) => {
                let _disconnected = to.send(Err(error));
            }
            // A faulty peer has answered another kind of request. The closed channel tells the
            // client that the outcome is unknown.
            (_, Ok(_)) => {}
        }
        self.share
    }
}
