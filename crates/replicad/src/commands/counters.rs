//! Increments: INCR, DECR, INCRBY, DECRBY.
//!
//! An increment of an absent key creates a counter, which also sums the increments that take no
//! lock. An increment of a string is a compare-and-set.

use bytes::Bytes;
use replica::policies::register::Step;

use super::plan::{Op, Plan};
use super::table::{Spec, WRITE, planned};
use super::types::DataType;
use super::{errors, integer};
use crate::resp::reply::Reply;

pub(super) static TYPE: DataType = DataType {
    name: "string",
    noun: "a counter",
    is_in: |kinds| kinds.counter,
    commands: COMMANDS,
};

static COMMANDS: &[Spec] = &[
    planned(
        "INCR key",
        2,
        WRITE,
        "string",
        "Increments a counter or an integer string by one and returns the new value.",
        |_, arguments| Ok(plan(&arguments[0], 1)),
    ),
    planned(
        "DECR key",
        2,
        WRITE,
        "string",
        "Decrements a counter or an integer string by one and returns the new value.",
        |_, arguments| Ok(plan(&arguments[0], -1)),
    ),
    planned(
        "INCRBY key increment",
        3,
        WRITE,
        "string",
        "Increments a counter or an integer string by an integer and returns the new value.",
        |_, arguments| Ok(plan(&arguments[0], integer(&arguments[1])?)),
    ),
    planned(
        "DECRBY key decrement",
        3,
        WRITE,
        "string",
        "Decrements a counter or an integer string by an integer and returns the new value.",
        |_, arguments| Ok(plan(&arguments[0], negated(&arguments[1])?)),
    ),
];

fn negated(word: &[u8]) -> Result<i64, Reply> {
    let negated = integer(word)?.checked_neg();
    negated.ok_or_else(|| Reply::error("decrement would overflow"))
}

fn plan(key: &Bytes, by: i64) -> Plan {
    Plan::new(key, [Op::String(Step::increment(by))], |outcome| {
        outcome
            .integer
            .map_or_else(errors::mismatch, Reply::Integer)
    })
}
