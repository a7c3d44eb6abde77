//! The write of one value under each policy.

use bytes::Bytes;
use crdt::{Edit, MvCell, Timestamp};
use replica::api::SiblingWrite;
use replica::policies::expiring::{self, ExpiringValue};
use replica::policies::register::{Condition, Expiry, Register, RegisterWrite, Step};
use replica::policies::table::{self, Table};
use replica::{CausalValue, CausalWrite, Command, Lww, MultiValue, Policy};
use serde::{Deserialize, Serialize};

use crate::plan::Writer;

pub(crate) trait Stores: Policy {
    /// Returns the command that stores `value`. Only the timestamped store has a `time`.
    fn put(key: Bytes, value: Bytes, time: Option<Timestamp>) -> Command<Self::Write>;

    /// Returns the command of a writer that competes for `key`.
    fn compete(key: Bytes, value: Bytes, writer: Writer) -> Command<Self::Write> {
        assert_eq!(writer, Writer::Plain, "the policy has no other writes");
        Self::put(key, value, None)
    }
}

impl Stores for Lww {
    fn put(key: Bytes, value: Bytes, time: Option<Timestamp>) -> Command {
        let put = Command::put(key, value);
        match time {
            Some(time) => put.at(time),
            None => put,
        }
    }
}

impl Stores for Register {
    fn put(key: Bytes, value: Bytes, _: Option<Timestamp>) -> Command<Self::Write> {
        RegisterWrite::put(value).into_command(key)
    }

    fn compete(key: Bytes, value: Bytes, writer: Writer) -> Command<Self::Write> {
        let write = match writer {
            Writer::Plain => RegisterWrite::put(value),
            Writer::AfterRead => Step::expire(Expiry::After(600_000)).into(),
            Writer::Atomic => Step::put_if(Condition::Present, value, Expiry::Never).into(),
        };
        write.into_command(key)
    }
}

impl Stores for MultiValue {
    fn put(key: Bytes, value: Bytes, _: Option<Timestamp>) -> Command<Self::Write> {
        Command::write(key, SiblingWrite::Put(value))
    }
}

impl Stores for Table {
    fn put(key: Bytes, value: Bytes, _: Option<Timestamp>) -> Command<Self::Write> {
        table::Operation::from(table::Step::Put("field".into(), value)).into_command(key)
    }
}

/// Replaces the values of a register.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Assign(Bytes);

impl CausalWrite for Assign {
    type Store = MvCell<Bytes>;

    fn apply(&self, edit: &mut Edit<'_, Self::Store>) -> bool {
        edit.set(self.0.clone());
        true
    }

    fn size(&self) -> usize {
        self.0.len()
    }
}

impl Stores for CausalValue<Assign> {
    fn put(key: Bytes, value: Bytes, _: Option<Timestamp>) -> Command<Self::Write> {
        Command::write(key, Assign(value))
    }
}

impl Stores for ExpiringValue<Assign> {
    fn put(key: Bytes, value: Bytes, _: Option<Timestamp>) -> Command<Self::Write> {
        expiring::Operation::from_iter([expiring::Step::Apply(Assign(value))]).into_command(key)
    }
}
