//! Deadlines of keys of any type: the EXPIRE and TTL families, and PERSIST.

use bytes::Bytes;
use replica::policies::register::{DeadlineCondition, Expiry, Step};

use super::plan::{Op, Outcome, Plan};
use super::table::{READ, Removal, Spec, WRITE, planned};
use super::{integer, is, quoted};
use crate::model::now_ms;
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    planned(
        "EXPIRE key seconds [NX|XX|GT|LT]",
        -3,
        WRITE,
        "generic",
        "Makes a key expire after a number of seconds.",
        |_, arguments| expire(arguments, Unit::Seconds, "expire"),
    )
    .removes(Removal::Steps),
    planned(
        "PEXPIRE key milliseconds [NX|XX|GT|LT]",
        -3,
        WRITE,
        "generic",
        "Makes a key expire after a number of milliseconds.",
        |_, arguments| expire(arguments, Unit::Milliseconds, "pexpire"),
    )
    .removes(Removal::Steps),
    planned(
        "EXPIREAT key unix-seconds [NX|XX|GT|LT]",
        -3,
        WRITE,
        "generic",
        "Makes a key expire at a Unix time in seconds.",
        |_, arguments| expire(arguments, Unit::UnixSeconds, "expireat"),
    )
    .removes(Removal::Steps),
    planned(
        "PEXPIREAT key unix-milliseconds [NX|XX|GT|LT]",
        -3,
        WRITE,
        "generic",
        "Makes a key expire at a Unix time in milliseconds.",
        |_, arguments| expire(arguments, Unit::UnixMilliseconds, "pexpireat"),
    )
    .removes(Removal::Steps),
    planned(
        "PERSIST key",
        2,
        WRITE,
        "generic",
        "Removes the deadline of a key.",
        |_, arguments| Ok(change(&arguments[0], Step::persist())),
    )
    .removes(Removal::Steps),
    planned(
        "TTL key",
        2,
        READ,
        "generic",
        "Returns the seconds until a key expires.",
        |_, arguments| Ok(report(&arguments[0], Unit::Seconds)),
    ),
    planned(
        "PTTL key",
        2,
        READ,
        "generic",
        "Returns the milliseconds until a key expires.",
        |_, arguments| Ok(report(&arguments[0], Unit::Milliseconds)),
    ),
    planned(
        "EXPIRETIME key",
        2,
        READ,
        "generic",
        "Returns the deadline of a key as a Unix time in seconds.",
        |_, arguments| Ok(report(&arguments[0], Unit::UnixSeconds)),
    ),
    planned(
        "PEXPIRETIME key",
        2,
        READ,
        "generic",
        "Returns the deadline of a key as a Unix time in milliseconds.",
        |_, arguments| Ok(report(&arguments[0], Unit::UnixMilliseconds)),
    ),
];

/// How a command expresses a deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Seconds,
    Milliseconds,
    UnixSeconds,
    UnixMilliseconds,
}

impl Unit {
    /// Returns the unit of an option of SET or GETEX.
    pub(super) fn of_option(option: &[u8]) -> Option<Self> {
        let options = [
            ("EX", Self::Seconds),
            ("PX", Self::Milliseconds),
            ("EXAT", Self::UnixSeconds),
            ("PXAT", Self::UnixMilliseconds),
        ];
        let found = options.into_iter().find(|(name, _)| is(option, name));
        found.map(|(_, unit)| unit)
    }

    /// Parses a time that must be positive. `command` is the name for the error.
    pub(super) fn positive(self, word: &[u8], command: &str) -> Result<Expiry, Reply> {
        match integer(word)? {
            ..=0 => Err(invalid_time(command)),
            amount => self.expiry(amount, command),
        }
    }

    /// Converts a time whose deadline fits into an `i64` of milliseconds, as Redis requires.
    fn expiry(self, amount: i64, command: &str) -> Result<Expiry, Reply> {
        let invalid = || invalid_time(command);
        let ms = amount.checked_mul(self.milliseconds().into());
        let ms = ms.ok_or_else(invalid)?.max(0).unsigned_abs();
        if !self.is_relative() {
            Ok(Expiry::At(ms))
        } else if i64::try_from(ms.saturating_add(now_ms())).is_ok() {
            Ok(Expiry::After(ms))
        } else {
            Err(invalid())
        }
    }

    const fn milliseconds(self) -> u32 {
        match self {
            Self::Seconds | Self::UnixSeconds => 1_000,
            Self::Milliseconds | Self::UnixMilliseconds => 1,
        }
    }

    const fn is_relative(self) -> bool {
        matches!(self, Self::Seconds | Self::Milliseconds)
    }
}

fn invalid_time(command: &str) -> Reply {
    Reply::error(format!("invalid expire time in '{command}' command"))
}

fn expire(arguments: &[Bytes], unit: Unit, command: &str) -> Result<Plan, Reply> {
    let condition = condition(&arguments[2..])?;
    let expiry = unit.expiry(integer(&arguments[1])?, command)?;
    let step = Step::SetDeadline { expiry, condition };
    Ok(change(&arguments[0], step))
}

fn condition(options: &[Bytes]) -> Result<DeadlineCondition, Reply> {
    const NAMES: [&str; 4] = ["NX", "XX", "GT", "LT"];
    let is_unknown = |option: &&Bytes| !NAMES.iter().any(|name| is(option, name));
    if let Some(option) = options.iter().find(is_unknown) {
        let option = quoted(option);
        return Err(Reply::error(format!("Unsupported option {option}")));
    }
    match NAMES.map(|name| options.iter().any(|option| is(option, name))) {
        [false, false, false, false] => Ok(DeadlineCondition::Always),
        [true, false, false, false] => Ok(DeadlineCondition::Absent),
        [false, true, false, false] => Ok(DeadlineCondition::Present),
        [false, _, true, false] => Ok(DeadlineCondition::Later),
        [false, false, false, true] => Ok(DeadlineCondition::Earlier),
        [false, true, false, true] => Ok(DeadlineCondition::PresentAndEarlier),
        [true, ..] => Err(Reply::error(
            "NX and XX, GT or LT options at the same time are not compatible",
        )),
        [_, _, true, true] => Err(Reply::error(
            "GT and LT options at the same time are not compatible",
        )),
    }
}

fn change(key: &Bytes, step: Step) -> Plan {
    Plan::new(key, [Op::Key(step)], Outcome::into_flag)
}

fn report(key: &Bytes, unit: Unit) -> Plan {
    Plan::new(key, [Op::Key(Step::Exists)], move |found| {
        let ms = if unit.is_relative() {
            found.ttl_ms
        } else {
            found.deadline_ms
        };
        let per_unit = u64::from(unit.milliseconds());
        let rounded = ms.map(|ms| ms.saturating_add(per_unit / 2) / per_unit);
        Reply::Integer(match rounded {
            Some(amount) => i64::try_from(amount).unwrap_or(i64::MAX),
            None if found.applied => -1,
            None => -2,
        })
    })
}
