//! How failures of the node are spelled in the protocol.

use replica::{NodeId, RequestError};
use tokio::sync::oneshot::error::RecvError;

use crate::backend::{Backend, Impairment};
use crate::model::store::StoreAnswer;
use crate::resp::reply::Reply;

/// The code of every error after which data has changed or may still change. No client library
/// retries it. Every other code means that the command changed nothing.
const UNCERTAIN: &str = "UNCERTAIN";

/// Returns the error reply to a request that changed nothing. `docs/commands.md` lists the codes.
pub(super) fn request_error(error: &RequestError) -> Reply {
    let code = match error {
        RequestError::NoMajority { .. } | RequestError::Unreachable { .. } => "NOREPLICAS",
        RequestError::Deadline { .. } => "DEADLINE",
        RequestError::NodeFailed(_) | RequestError::NodeFailedUnderWrite(_) => "NODEFAILED",
        RequestError::Recovering { .. } => "LOADING",
        RequestError::StorageFailed { .. } => "STORAGEFAILED",
        RequestError::NoRoom { .. } => "NOROOM",
        RequestError::Overloaded { .. }
        | RequestError::TooMuchWaiting { .. }
        | RequestError::SessionUnmet { .. } => "TRYAGAIN",
        RequestError::SessionLost { .. } => "SESSIONLOST",
        RequestError::ClockAhead { .. }
        | RequestError::TimestampAhead { .. }
        | RequestError::ClockExhausted { .. } => "CLOCKAHEAD",
        RequestError::CellTooLarge { .. } => "SIBLINGS",
        _ => "ERR",
    };
    Reply::Error(format!("{code} {error}"))
}

/// The reply to a request for data at a node that waits for its cluster to begin.
pub(super) fn no_cluster(node: NodeId) -> Reply {
    Reply::Error(format!(
        "LOADING {node} does not belong to a cluster yet; to create a new cluster, start all \
         nodes and run `replicad bootstrap`"
    ))
}

/// Returns the reply to a health check of a node that has failed or rejects writes.
pub(super) fn unhealthy(backend: &dyn Backend) -> Option<Reply> {
    let node = || backend.info().node;
    if backend.has_failed() {
        return Some(request_error(&RequestError::NodeFailed(node())));
    }
    let impairment = *backend.impairments().first()?;
    let code = match impairment {
        Impairment::DiskFull => "NOROOM",
        Impairment::ClockAhead => "CLOCKAHEAD",
    };
    let message = format!("{code} {} is rejecting writes: {impairment}", node());
    Some(Reply::Error(message))
}

/// Returns the node's answer, or the error reply. `may_write` is false if the request cannot have
/// changed anything.
pub(super) fn answer(
    arrived: Result<Result<StoreAnswer, RequestError>, RecvError>,
    may_write: bool,
) -> Result<StoreAnswer, Reply> {
    const STOPPED: &str = "the node stopped before replying";
    match arrived {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) if may_write && error.may_take_effect() => {
            Err(Reply::Error(format!("{UNCERTAIN} {error}")))
        }
        Ok(Err(error)) => Err(request_error(&error)),
        Err(_) if may_write => Err(Reply::Error(format!(
            "{UNCERTAIN} {STOPPED}; the write may still take effect"
        ))),
        Err(_) => Err(Reply::Error(format!("NODEFAILED {STOPPED}"))),
    }
}

/// The reply to a command that does not work on what the key holds.
pub(super) fn wrong_type(what: &str) -> Reply {
    Reply::Error(format!(
        "WRONGTYPE Operation against a key holding the wrong kind of value: it is {what}"
    ))
}

/// The reply to a command that answers one value, of a key that has several.
pub(super) fn siblings(count: usize) -> Reply {
    Reply::Error(format!(
        "SIBLINGS the key holds {count} concurrent values; read them with R.GET, then replace \
         them with R.SET and the returned context"
    ))
}

/// Returns the reply to a command that failed after it had changed data. `done` describes the
/// change.
pub(super) fn although(error: Reply, done: &str) -> Reply {
    let Reply::Error(message) = &error else {
        return error;
    };
    let cause = message.split_once(' ').map_or("", |(_code, cause)| cause);
    Reply::Error(format!("{UNCERTAIN} {cause} ({done})"))
}

/// The combined result of the writes of one command.
#[derive(Debug, Default)]
pub(super) struct Writes {
    first_error: Option<Reply>,
    may_have_changed: bool,
}

impl Writes {
    /// Records the result of one write, and returns whether the write succeeded.
    pub(super) fn record<T>(&mut self, result: Result<T, Reply>) -> bool {
        let Err(error) = result else {
            self.may_have_changed = true;
            return true;
        };
        self.may_have_changed |= matches!(&error, Reply::Error(e) if e.starts_with(UNCERTAIN));
        self.first_error.get_or_insert(error);
        false
    }

    /// Returns the first error, if any write failed, with the number of keys that were completed.
    pub(super) fn error(self, verb: &str, done: usize, total: usize) -> Option<Reply> {
        let progress = format!("{done} of {total} keys {verb}");
        Some(match self.first_error? {
            Reply::Error(error) if !self.may_have_changed => {
                Reply::Error(format!("{error} ({progress})"))
            }
            error => although(error, &progress),
        })
    }
}
