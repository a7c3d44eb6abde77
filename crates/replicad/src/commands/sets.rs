//! Sets. If a member is added and removed concurrently, the addition wins.

use bytes::Bytes;

use super::plan::{Op, Plan};
use super::scans;
use super::strings::all_stored;
use super::table::{READ, READ_MUCH, Removal, Spec, Values, WRITE, planned};
use super::types::DataType;
use crate::model::policies::RecordStep;
use crate::resp::reply::Reply;

pub(super) static TYPE: DataType = DataType {
    name: "set",
    noun: "a set",
    is_in: |kinds| kinds.set,
    commands: COMMANDS,
};

static COMMANDS: &[Spec] = &[
    planned(
        "SADD key member [member ...]",
        -3,
        WRITE,
        "set",
        "Adds members to a set and returns how many were new.",
        |_, arguments| Ok(with_members(arguments, RecordStep::SetAdd)),
    )
    .with_values(Values::Rest),
    planned(
        "SREM key member [member ...]",
        -3,
        WRITE,
        "set",
        "Removes members from a set and returns how many were present.",
        |_, arguments| Ok(with_members(arguments, RecordStep::SetRemove)),
    )
    .with_values(Values::Rest)
    .removes(Removal::Steps),
    planned(
        "SMEMBERS key",
        2,
        READ_MUCH,
        "set",
        "Returns the members of a set, sorted bytewise.",
        |_, arguments| Ok(members(&arguments[0])),
    ),
    planned(
        "SISMEMBER key member",
        3,
        READ,
        "set",
        "Returns 1 if the member is in the set, otherwise 0.",
        |_, arguments| Ok(contains(arguments)),
    ),
    planned(
        "SMISMEMBER key member [member ...]",
        -3,
        READ,
        "set",
        "Returns 1 or 0 for each given member, depending on whether it is in the set.",
        |_, arguments| Ok(with_members(arguments, RecordStep::SetContains)),
    ),
    planned(
        "SCARD key",
        2,
        READ,
        "set",
        "Returns the number of members in a set.",
        |_, arguments| Ok(Plan::collection(&arguments[0], RecordStep::SetLen)),
    ),
    planned(
        "SSCAN key cursor [MATCH pattern] [COUNT n]",
        -3,
        READ_MUCH,
        "set",
        "Iterates over the members of a set, in bytewise order. A set of at most 512 members comes \
         in one page.",
        scans::sscan,
    ),
];

fn with_members(arguments: &[Bytes], step: fn(Vec<Bytes>) -> RecordStep) -> Plan {
    Plan::collection(&arguments[0], step(all_stored(&arguments[1..])))
}

fn members(key: &Bytes) -> Plan {
    let op = Op::Collection(RecordStep::SetMembers);
    Plan::new(key, [op], |found| Reply::Set(found.into_items()))
}

fn contains(arguments: &[Bytes]) -> Plan {
    let op = Op::Collection(RecordStep::SetContains(all_stored(&arguments[1..])));
    Plan::new(&arguments[0], [op], |found| {
        found.into_items().pop().unwrap_or(Reply::Integer(0))
    })
}
