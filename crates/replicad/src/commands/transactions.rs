//! MULTI, EXEC and DISCARD, which exist so that a transaction fails without changing anything.
//!
//! Clients send a whole transaction before they read a reply, so rejecting MULTI alone would let
//! the commands after it run. A transaction fails the way it does in Redis when a command cannot be
//! queued: MULTI succeeds, the commands are rejected, and EXEC replies with `EXECABORT`.

use bytes::Bytes;

use super::table::{Keys, Spec, TALK, command};
use super::{Session, Started};
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "MULTI",
        1,
        TALK,
        Keys::NONE,
        "transactions",
        "Starts a transaction that always fails: every command is rejected until EXEC or DISCARD.",
        multi,
    ),
    command(
        "EXEC",
        1,
        TALK,
        Keys::NONE,
        "transactions",
        "Ends a transaction with the error EXECABORT. Transactions are not supported.",
        |session, _| end(session, "EXEC", Reply::Error(format!("EXECABORT {REASON}"))),
    ),
    command(
        "DISCARD",
        1,
        TALK,
        Keys::NONE,
        "transactions",
        "Ends a transaction.",
        |session, _| end(session, "DISCARD", Reply::OK),
    ),
];

const REASON: &str = "MULTI is not supported: each key is replicated independently; no command \
                      between MULTI and EXEC or DISCARD is executed; use a pipeline without a \
                      transaction";

/// Returns the error for a command inside a transaction, unless the command ends the transaction.
pub(super) fn rejection(session: &Session, spec: &Spec) -> Option<Reply> {
    let ends_it = || ["EXEC", "DISCARD", "RESET", "QUIT"].contains(&spec.name);
    (session.is_in_transaction && !ends_it()).then(|| Reply::error(REASON))
}

fn multi(session: &mut Session, _: &[Bytes]) -> Started {
    session.is_in_transaction = true;
    Reply::OK.into()
}

fn end(session: &mut Session, name: &str, reply: Reply) -> Started {
    match std::mem::take(&mut session.is_in_transaction) {
        true => reply.into(),
        false => Reply::error(format!("{name} without MULTI")).into(),
    }
}
