//! How failures of the node are spelled in the protocol.

use replica::{NodeId, RequestError};
use tokio::sync::oneshot::error::RecvError;

use crate::backend::{Backend, Impairment};
use crate::limits::Limits;
use crate::model::store::{ConflictPolicy, StepError, StoreAnswer};
use crate::resp::reply::Reply;

/// The code of every error after which data has changed or may still change. No client library
/// retries it. Every other code means that the command changed nothing.
const UNCERTAIN: &str = "UNCERTAIN";

/// Returns the error reply to a request that changed nothing. `docs/server/commands.md` lists the
/// codes.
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
        | RequestError::Moving { .. }
        | RequestError::Preempted
        | RequestError::SessionUnmet { .. } => "TRYAGAIN",
        RequestError::SessionLost { partition, lost } => {
            // The library's text advises pruning the token, which no command offers.
            return Reply::Error(format!(
                "SESSIONLOST the session has seen writes in {partition} that are permanently \
                 lost: {lost}; start a new session with R.SESSION ON, or, if the command has a \
                 CONTEXT, get a new one with R.GET"
            ));
        }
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
        Impairment::DiskStalled => "DEADLINE",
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

/// Returns the error reply to a list of steps. `may_write` is false if the steps cannot have changed
/// anything.
pub(super) fn step_error(error: &StepError, may_write: bool) -> Reply {
    match error {
        StepError::Request(cause) if may_write && cause.may_take_effect() => {
            Reply::Error(format!("{UNCERTAIN} {error}"))
        }
        StepError::InvalidReply if may_write => Reply::Error(format!("{UNCERTAIN} {error}")),
        // Strings that support steps have no siblings, so the cell is a collection.
        StepError::Request(RequestError::CellTooLarge { size, limit }) => Reply::error(format!(
            "the set or hash would grow to {size} bytes, over the limit of {limit}; nothing was \
             changed; split it across several keys, or raise limits.peer_frame_bytes"
        )),
        StepError::Request(cause) => request_error(cause),
        _ => Reply::error(error),
    }
}

/// Checks that the store accepts a string without a timestamp.
pub(super) fn check_put(conflict: ConflictPolicy) -> Result<(), Reply> {
    check_timestamp(conflict, "R.PUT key value")
}

/// Checks that the store deletes a string without a timestamp.
pub(super) fn check_delete(conflict: ConflictPolicy) -> Result<(), Reply> {
    check_timestamp(conflict, "R.DEL key")
}

fn check_timestamp(conflict: ConflictPolicy, alternative: &str) -> Result<(), Reply> {
    match conflict {
        ConflictPolicy::Caller => Err(Reply::error(format!(
            "this store requires client-supplied timestamps; use {alternative} TIMESTAMP t"
        ))),
        _ => Ok(()),
    }
}

/// Returns the error for a command whose key another command may have written at the same time.
pub(super) fn lock_lost(has_changed: bool) -> Reply {
    const CAUSE: &str = "the lock on a key ran out before the command ended";
    Reply::Error(if has_changed {
        format!("{UNCERTAIN} {CAUSE}; the write was stored, but others may have overlapped it")
    } else {
        format!("TRYAGAIN {CAUSE}; nothing was changed")
    })
}

/// Returns the error for a command that goes on without its client.
pub(super) fn too_slow(limit_ms: u64) -> Reply {
    Reply::Error(format!(
        "{UNCERTAIN} the command has not ended within {limit_ms} ms, and may still take effect"
    ))
}

/// Returns the error for a key that needs another lock than its transaction has taken.
pub(super) fn changed_type() -> Reply {
    Reply::Error(
        "TRYAGAIN the key's type changed during the transaction; it was not written".into(),
    )
}

/// Returns whether a command that has failed with `error` changed nothing and has time left.
pub(super) fn is_refusal(error: &Reply) -> bool {
    matches!(error, Reply::Error(it) if !it.starts_with(UNCERTAIN) && !it.starts_with("DEADLINE"))
}

/// Returns the error for a reply of the node that does not belong to its request.
pub(super) fn mismatch() -> Reply {
    Reply::error("internal error: the node's reply does not match the request")
}

pub(super) fn not_an_integer() -> Reply {
    Reply::error("value is not an integer or out of range")
}

pub(super) fn overflow() -> Reply {
    Reply::error("increment or decrement would overflow")
}

pub(super) fn reply_too_large(limit: usize) -> Reply {
    Reply::error(format!(
        "the values are over the limit of {limit} bytes for one reply; ask for fewer keys"
    ))
}

/// Returns the error for a large command or transaction that the node has no memory for.
pub(super) fn crowded(limits: &Limits) -> Reply {
    Reply::Error(format!(
        "TRYAGAIN partially received and queued commands of all clients exceed the limit of {} \
         bytes; retry later",
        limits.max_unfinished_bytes
    ))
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

    /// Returns the error of a command that has made one write for each key, if any write failed.
    pub(super) fn first_error<T>(results: Vec<Result<T, Reply>>, verb: &str) -> Option<Reply> {
        let mut writes = Self::default();
        let total = results.len();
        let mut done = 0;
        for result in results {
            if writes.record(result) {
                done += 1;
            }
        }
        writes.error(verb, done, total)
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
