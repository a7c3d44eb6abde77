//! Counters: INCR, DECR, INCRBY, DECRBY.
//!
//! A counter merges: increments through different nodes at the same time all count. What a command answers
//! is the sum as the node that made the increment has it.

use bytes::Bytes;
use replica::Level;

use super::ask::Asker;
use super::errors::{although, wrong_type};
use super::keys::KeyRead;
use super::table::{Keys, Spec, WRITE, command};
use super::types::DataType;
use super::{Session, Started};
use crate::model::store::{Contents, Operation, Space, StoreRequest};
use crate::resp::reply::Reply;

pub(super) static TYPE: DataType = DataType {
    name: "string",
    noun: "a counter",
    space: Space::Types,
    is_in: |contents| contents.counter,
    read_command: "GET",
    counts_removals: false,
    commands: COMMANDS,
};

static COMMANDS: &[Spec] = &[
    command(
        "INCR key",
        2,
        WRITE,
        Keys::ONE,
        "string",
        "Increments a counter by one and returns the new value.",
        |session, arguments| add(session, &arguments[0], Some(1)),
    )
    .of(&TYPE),
    command(
        "DECR key",
        2,
        WRITE,
        Keys::ONE,
        "string",
        "Decrements a counter by one and returns the new value.",
        |session, arguments| add(session, &arguments[0], Some(-1)),
    )
    .of(&TYPE),
    command(
        "INCRBY key increment",
        3,
        WRITE,
        Keys::ONE,
        "string",
        "Increments a counter by an integer and returns the new value.",
        |session, arguments| add(session, &arguments[0], integer(&arguments[1])),
    )
    .of(&TYPE),
    command(
        "DECRBY key decrement",
        3,
        WRITE,
        Keys::ONE,
        "string",
        "Decrements a counter by an integer and returns the new value.",
        decrby,
    )
    .of(&TYPE),
];

fn decrby(session: &mut Session, arguments: &[Bytes]) -> Started {
    match integer(&arguments[1]) {
        Some(i64::MIN) => Reply::error("decrement would overflow").into(),
        by => add(session, &arguments[0], by.map(|by| -by)),
    }
}

/// An integer as Redis reads them: no sign `+`, no leading zeros, no spaces.
fn integer(word: &[u8]) -> Option<i64> {
    let number: i64 = std::str::from_utf8(word).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == word).then_some(number)
}

fn add(session: &Session, key: &Bytes, by: Option<i64>) -> Started {
    let Some(by) = by else {
        return Reply::error("value is not an integer or out of range").into();
    };
    let (asker, key) = (session.asker(), Bytes::copy_from_slice(key));
    if session.backend().owns(&key) {
        let contents = session.backend().contents(&key);
        return not_a_counter(contents).map_or_else(|| increment(asker, key, by), Started::from);
    }
    let read = KeyRead::of_owner(&asker, &key);
    Started::held(async move {
        match read.found().await {
            Ok(found) => not_a_counter(found.contents)
                .map_or_else(|| increment(asker, key, by), Started::from),
            Err(error) => error.into(),
        }
    })
}

/// The refusal of a key that holds something else.
fn not_a_counter(contents: Contents) -> Option<Reply> {
    let other = TYPE.conflict(contents)?;
    Some(wrong_type(match other.space {
        Space::Strings => {
            "a string; only keys created by INCR, DECR, INCRBY or DECRBY are counters"
        }
        Space::Types => other.noun,
    }))
}

fn increment(asker: Asker, key: Bytes, by: i64) -> Started {
    let asked = asker.ask(&key, Operation::Increment { by });
    Started::waiting(async move {
        let sum = async {
            let written = asked.written().await?;
            if by != 0 && !written.took_effect {
                return Err(Reply::error("increment or decrement would overflow"));
            }
            if let Some(effect) = written.effect {
                return Ok(effect.counter);
            }
            // Another node has made it. Any owner that has it can tell the sum.
            let look = StoreRequest::new(key, Operation::Look).at(Level::One);
            match asker.send(look.after(written.seen)).record().await {
                Ok((record, _)) => Ok(record.counter),
                Err(error) => Err(although(
                    error,
                    "the increment was applied, but the new value could not be read",
                )),
            }
        };
        match sum.await {
            Ok(sum) => Reply::Integer(sum.unwrap_or(0)),
            Err(error) => error,
        }
    })
}
