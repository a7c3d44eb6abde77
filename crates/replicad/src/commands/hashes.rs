//! Hashes: maps from fields to values. Concurrent writes to different fields are all kept.

use bytes::Bytes;

use super::plan::{Op, Plan};
use super::strings::{all_stored, stored};
use super::table::{READ, READ_MUCH, Removal, Spec, Values, WRITE, planned};
use super::types::DataType;
use super::{integer, scans, wrong_arity};
use crate::model::policies::RecordStep;
use crate::resp::reply::Reply;

pub(super) static TYPE: DataType = DataType {
    name: "hash",
    noun: "a hash",
    is_in: |kinds| kinds.hash,
    commands: COMMANDS,
};

static COMMANDS: &[Spec] = &[
    planned(
        "HSET key field value [field value ...]",
        -4,
        WRITE,
        "hash",
        "Writes fields of a hash and returns how many were new.",
        |_, arguments| on_key(arguments, set(arguments, "hset")?),
    )
    .with_values(Values::Rest),
    planned(
        "HMSET key field value [field value ...]",
        -4,
        WRITE,
        "hash",
        "Writes fields of a hash.",
        |_, arguments| {
            let op = Op::Collection(set(arguments, "hmset")?);
            Ok(Plan::new(&arguments[0], [op], |_| Reply::OK))
        },
    )
    .with_values(Values::Rest),
    planned(
        "HSETNX key field value",
        4,
        WRITE,
        "hash",
        "Writes a field that does not exist. At level ONE, concurrent calls may all succeed.",
        |_, arguments| {
            let field = stored(&arguments[1]);
            let value = stored(&arguments[2]);
            on_key(arguments, RecordStep::HashSetIfAbsent { field, value })
        },
    )
    .with_values(Values::Rest),
    planned(
        "HGET key field",
        3,
        READ,
        "hash",
        "Returns the value of a field.",
        |_, arguments| {
            let op = Op::Collection(RecordStep::HashGet(all_stored(&arguments[1..])));
            Ok(Plan::new(&arguments[0], [op], |found| {
                found.into_items().pop().unwrap_or(Reply::Null)
            }))
        },
    ),
    planned(
        "HMGET key field [field ...]",
        -3,
        READ,
        "hash",
        "Returns the values of several fields.",
        |_, arguments| on_key(arguments, RecordStep::HashGet(all_stored(&arguments[1..]))),
    ),
    planned(
        "HGETALL key",
        2,
        READ_MUCH,
        "hash",
        "Returns all fields and values of a hash, sorted bytewise by field.",
        |_, arguments| Ok(entries(&arguments[0])),
    ),
    planned(
        "HDEL key field [field ...]",
        -3,
        WRITE,
        "hash",
        "Removes fields from a hash and returns how many existed.",
        |_, arguments| {
            on_key(
                arguments,
                RecordStep::HashDelete(all_stored(&arguments[1..])),
            )
        },
    )
    .removes(Removal::Steps),
    planned(
        "HEXISTS key field",
        3,
        READ,
        "hash",
        "Returns 1 if the field exists, otherwise 0.",
        |_, arguments| on_key(arguments, RecordStep::HashExists(stored(&arguments[1]))),
    ),
    planned(
        "HINCRBY key field increment",
        4,
        WRITE,
        "hash",
        "Increments the integer in a field and returns the new value.",
        |_, arguments| {
            let field = stored(&arguments[1]);
            let by = integer(&arguments[2])?;
            on_key(arguments, RecordStep::HashAdd { field, by })
        },
    )
    .with_values(Values::Second),
    planned(
        "HKEYS key",
        2,
        READ_MUCH,
        "hash",
        "Returns the fields of a hash, sorted bytewise.",
        |_, arguments| on_key(arguments, RecordStep::HashFields),
    ),
    planned(
        "HVALS key",
        2,
        READ_MUCH,
        "hash",
        "Returns the values of a hash, in the order of their fields.",
        |_, arguments| on_key(arguments, RecordStep::HashValues),
    ),
    planned(
        "HLEN key",
        2,
        READ,
        "hash",
        "Returns the number of fields in a hash.",
        |_, arguments| on_key(arguments, RecordStep::HashLen),
    ),
    planned(
        "HSCAN key cursor [MATCH pattern] [COUNT n] [NOVALUES]",
        -3,
        READ_MUCH,
        "hash",
        "Iterates over the fields and values of a hash, in field order. A hash of at most 512 \
         fields comes in one page.",
        scans::hscan,
    ),
];

fn on_key(arguments: &[Bytes], step: RecordStep) -> Result<Plan, Reply> {
    Ok(Plan::collection(&arguments[0], step))
}

fn set(arguments: &[Bytes], command: &str) -> Result<RecordStep, Reply> {
    let (pairs, []) = arguments[1..].as_chunks::<2>() else {
        return Err(wrong_arity(command));
    };
    let pair = |[field, value]: &[Bytes; 2]| (stored(field), stored(value));
    Ok(RecordStep::HashSet(pairs.iter().map(pair).collect()))
}

fn entries(key: &Bytes) -> Plan {
    Plan::new(key, [Op::Collection(RecordStep::HashEntries)], |found| {
        let mut items = found.into_items().into_iter();
        Reply::Map(std::iter::from_fn(|| items.next().zip(items.next())).collect())
    })
}
