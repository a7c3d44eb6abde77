//! Increments of counters. A string cannot be incremented.

use bytes::Bytes;
use replica::Level;

use crate::commands::ask::Asker;
use crate::commands::counters::TYPE;
use crate::commands::errors::{although, overflow, wrong_type};
use crate::commands::keys::KeyRead;
use crate::commands::{Session, Started};
use crate::model::store::{Kinds, Operation, Space, StoreRequest};
use crate::resp::reply::Reply;

pub(in crate::commands) fn add(session: &Session, key: &Bytes, by: Result<i64, Reply>) -> Started {
    let by = match by {
        Ok(by) => by,
        Err(error) => return error.into(),
    };
    let (asker, key) = (session.asker(), Bytes::copy_from_slice(key));
    if session.backend().owns(&key) {
        let kinds = session.backend().kinds(&key);
        return not_a_counter(kinds).map_or_else(|| increment(asker, key, by), Started::from);
    }
    let read = KeyRead::of_owner(&asker, &key);
    Started::held(async move {
        match read.found(&asker).await {
            Ok(found) => {
                not_a_counter(found.kinds).map_or_else(|| increment(asker, key, by), Started::from)
            }
            Err(error) => error.into(),
        }
    })
}

/// The refusal of a key that holds something else.
fn not_a_counter(kinds: Kinds) -> Option<Reply> {
    let other = TYPE.conflict(kinds)?;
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
                return Err(overflow());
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
