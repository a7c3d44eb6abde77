//! Consistency checkers for recorded histories of client operations. They work with any store.
//!
//! A [`History`] lists operations with their invocation and completion times. It can come from a
//! simulation, from an in-process cluster, or from several processes that each write their part as
//! JSON lines. All times in a history must come from one clock, or be positions in one total order.
//!
//! | checker | property | evidence |
//! |---|---|---|
//! | [`sessions`] | the four session guarantees; causality across keys | last-writer-wins versions |
//! | [`linearizability`] | each key is a linearizable register | values only |
//! | [`siblings`] | no sibling is lost, revived or invented; replicas converge | dots and contexts |
//!
//! An operation without a completion time has an unknown outcome: it may take effect at any later
//! time, or never. Do not record an operation that is known to have had no effect.
//!
//! The checkers report only what the history proves, so a reported violation is real. Give each
//! write to a key a unique value, or the checkers will miss some violations.
//!
//! ```
//! use replica::check::{Call, History, SessionId, linearizability};
//!
//! let mut history = History::default();
//! let read = |value: &'static str| Call::Read { value: Some(value.into()), version: None };
//! let write = Call::Write { value: Some("blue".into()), version: None };
//! let id = history.invoke(SessionId(1), None, "sky", write.clone(), 1);
//! history.complete(id, 4, write);
//! for (session, value, at) in [(2, "blue", 2), (3, "grey", 5)] {
//!     let id = history.invoke(SessionId(session), None, "sky", read(value), at);
//!     history.complete(id, at + 1, read(value));
//! }
//! let error = linearizability::check(&history).expect_err("grey was never written");
//! assert!(error.to_string().contains("session 3 read sky = \"grey\" at 5..6"));
//! ```

#![doc(alias = "consistency checker")]

mod history;
pub mod linearizability;
pub mod sessions;
pub mod siblings;

pub use history::{
    Call, FinalState, HandOver, History, HistoryError, Operation, OperationId, SessionId, Sibling,
    Version, Witness,
};

use bytes::Bytes;
use std::fmt;

/// All violations that a checker found in a history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violations<V>(pub Vec<V>);

impl<V> Violations<V> {
    fn none_in(found: Vec<V>) -> Result<(), Self> {
        if found.is_empty() {
            Ok(())
        } else {
            Err(Self(found))
        }
    }
}

impl<V: fmt::Display> fmt::Display for Violations<V> {
    /// Writes one line for each violation.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&joined(&self.0, "\n"))
    }
}

impl<V: fmt::Debug + fmt::Display> std::error::Error for Violations<V> {}

/// Formats `items` with `separator` between them.
fn joined(items: &[impl ToString], separator: &str) -> String {
    let items: Vec<_> = items.iter().map(ToString::to_string).collect();
    items.join(separator)
}

/// A value, or that there is none, readable.
fn shown(value: Option<&Bytes>) -> String {
    match value {
        Some(value) => format!("\"{}\"", value.escape_ascii()),
        None => "absent".to_owned(),
    }
}
