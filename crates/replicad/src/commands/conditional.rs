//! Writes of strings with a condition, a deadline or the old value as the reply: the options of
//! SET, and SETEX, PSETEX, SETNX, GETSET, GETEX, GETDEL and DELEX.

use bytes::Bytes;
use replica::policies::register::{Condition, Expiry, Step};

use super::expiry::Unit;
use super::plan::{Op, Outcome, Plan};
use super::strings::stored;
use super::table::{Removal, Spec, Values, WRITE, planned};
use super::{is, quoted, refused, syntax_error, wrong_arity};
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    planned(
        "SETEX key seconds value",
        4,
        WRITE,
        "string",
        "Writes a value that expires after a number of seconds.",
        |_, arguments| set_expiring(arguments, Unit::Seconds, "setex"),
    )
    .with_values(Values::Third),
    planned(
        "PSETEX key milliseconds value",
        4,
        WRITE,
        "string",
        "Writes a value that expires after a number of milliseconds.",
        |_, arguments| set_expiring(arguments, Unit::Milliseconds, "psetex"),
    )
    .with_values(Values::Third),
    planned(
        "SETNX key value",
        3,
        WRITE,
        "string",
        "Writes a value if the key does not exist, as a compare-and-set.",
        |_, arguments| {
            let put = Step::put_if(Condition::Absent, stored(&arguments[1]), Expiry::Never);
            Ok(one(&arguments[0], put, Outcome::into_flag))
        },
    )
    .with_values(Values::Second),
    planned(
        "GETSET key value",
        3,
        WRITE,
        "string",
        "Writes a value and returns the previous one, as a compare-and-set.",
        |_, arguments| {
            let put = Step::put(stored(&arguments[1]), Expiry::Never).returning_old();
            Ok(one(&arguments[0], put, Outcome::into_value))
        },
    )
    .with_values(Values::Second),
    planned(
        "GETEX key [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT unix-milliseconds|PERSIST]",
        -2,
        WRITE,
        "string",
        "Returns a value, and changes its deadline.",
        |_, arguments| getex(arguments),
    )
    .removes(Removal::Steps),
    planned(
        "GETDEL key",
        2,
        WRITE,
        "string",
        "Deletes a value and returns it, as a compare-and-set.",
        |_, arguments| Ok(get_then(&arguments[0], Step::delete_if(Condition::Present))),
    )
    .removes(Removal::Steps),
    planned(
        "DELEX key [IFEQ value|IFNE value]",
        -2,
        WRITE,
        "string",
        "Deletes a key if its value meets a condition, as a compare-and-set. IFEQ requires the \
         given string, and IFNE any other. Without a condition, deletes any type.",
        |_, arguments| delex(arguments),
    )
    .removes(Removal::Steps),
];

/// The option of SET or GETEX that determines the deadline.
#[derive(Clone, Copy)]
enum Deadline<'w> {
    /// `KEEPTTL` or `PERSIST`.
    Fixed(Expiry),
    /// A time, which is parsed after all options have been checked.
    Timed(Unit, &'w Bytes),
}

impl<'w> Deadline<'w> {
    /// Makes this the command's deadline. As in Redis, an option may be repeated.
    fn choose(self, chosen: &mut Option<Self>) -> Result<(), Reply> {
        match (chosen.replace(self), self) {
            (None, _) | (Some(Self::Fixed(_)), Self::Fixed(_)) => Ok(()),
            (Some(Self::Timed(old, _)), Self::Timed(new, _)) if old == new => Ok(()),
            _ => Err(syntax_error()),
        }
    }

    fn timed(unit: Unit, time: Option<&'w Bytes>) -> Result<Self, Reply> {
        Ok(Self::Timed(unit, time.ok_or_else(syntax_error)?))
    }

    fn expiry(self, command: &str) -> Result<Expiry, Reply> {
        match self {
            Self::Fixed(expiry) => Ok(expiry),
            Self::Timed(unit, time) => unit.positive(time, command),
        }
    }
}

/// Parses SET with any options.
pub(super) fn set(arguments: &[Bytes]) -> Result<Plan, Reply> {
    let mut condition = Condition::Always;
    let mut deadline = None;
    let mut returns_old = false;
    let mut options = arguments[2..].iter();
    while let Some(option) = options.next() {
        if let Some(unit) = Unit::of_option(option) {
            Deadline::timed(unit, options.next())?.choose(&mut deadline)?;
        } else if is(option, "KEEPTTL") {
            Deadline::Fixed(Expiry::Keep).choose(&mut deadline)?;
        } else if is(option, "GET") {
            returns_old = true;
        } else {
            let new = match option {
                _ if is(option, "NX") => Condition::Absent,
                _ if is(option, "XX") => Condition::Present,
                _ => comparison("SET", option, options.next())?,
            };
            let is_repeated = std::mem::discriminant(&condition) == std::mem::discriminant(&new);
            if condition != Condition::Always && !is_repeated {
                return Err(syntax_error());
            }
            condition = new;
        }
    }
    let put = Step::Put {
        value: stored(&arguments[1]),
        condition,
        expiry: deadline.map_or(Ok(Expiry::Never), |it| it.expiry("set"))?,
        returns_old,
    };
    Ok(one(&arguments[0], put, move |outcome| match outcome {
        _ if returns_old => outcome.into_value(),
        _ if outcome.applied => Reply::OK,
        _ => Reply::Null,
    }))
}

/// Parses `IFEQ value` or `IFNE value`.
fn comparison(command: &str, option: &[u8], value: Option<&Bytes>) -> Result<Condition, Reply> {
    let value = || value.map(stored).ok_or_else(syntax_error);
    if is(option, "IFEQ") {
        return value().map(Condition::Equals);
    }
    if is(option, "IFNE") {
        return value().map(Condition::NotEquals);
    }
    Err(refused::part(command, option).unwrap_or_else(|| {
        let option = quoted(option);
        Reply::error(format!(
            "syntax error: {command} does not support the option {option}"
        ))
    }))
}

fn set_expiring(arguments: &[Bytes], unit: Unit, command: &str) -> Result<Plan, Reply> {
    let expiry = unit.positive(&arguments[1], command)?;
    let put = Step::put(stored(&arguments[2]), expiry);
    Ok(one(&arguments[0], put, |_| Reply::OK))
}

fn getex(arguments: &[Bytes]) -> Result<Plan, Reply> {
    let mut deadline = None;
    let mut options = arguments[1..].iter();
    while let Some(option) = options.next() {
        let new = match Unit::of_option(option) {
            Some(unit) => Deadline::timed(unit, options.next())?,
            None if is(option, "PERSIST") => Deadline::Fixed(Expiry::Never),
            None => return Err(syntax_error()),
        };
        new.choose(&mut deadline)?;
    }
    let key = &arguments[0];
    Ok(match deadline.map(|it| it.expiry("getex")).transpose()? {
        None => one(key, Step::Get, Outcome::into_value),
        Some(Expiry::Never) => get_then(key, Step::persist()),
        Some(expiry) => get_then(key, Step::expire(expiry)),
    })
}

fn delex(arguments: &[Bytes]) -> Result<Plan, Reply> {
    let op = match &arguments[1..] {
        [] => Op::Key(Step::delete()),
        [option, value] => Op::String(Step::delete_if(comparison("DELEX", option, Some(value))?)),
        _ => return Err(wrong_arity("delex")),
    };
    Ok(Plan::new(&arguments[0], [op], Outcome::into_flag))
}

fn one(key: &Bytes, step: Step, reply: impl FnOnce(Outcome) -> Reply + Send + 'static) -> Plan {
    Plan::new(key, [Op::String(step)], reply)
}

/// Returns the value, and then executes `step`.
fn get_then(key: &Bytes, step: Step) -> Plan {
    Plan::new(key, [Step::Get, step].map(Op::String), Outcome::into_value)
}
