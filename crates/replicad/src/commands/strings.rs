//! Values: GET, SET, MGET, MSET, STRLEN.
//!
//! A command with several keys submits many of them before it awaits the first answer. Each key is an
//! operation of its own; only the order of submission is kept.

use bytes::Bytes;
use replica::{Floor, Level, RequestError};

use super::ask::{Ahead, Asked, Asker, KEYS_AT_A_TIME};
use super::errors::{Writes, although, request_error, siblings, wrong_type};
use super::table::{Keys, READ, Spec, Values, WRITE, command};
use super::types::DataType;
use super::{Session, Started, quoted, refused, wrong_arity};
use crate::model::store::{ConflictPolicy, Operation, Record, Space, StoreAnswer};
use crate::resp::reply::Reply;

pub(super) static TYPE: DataType = DataType {
    name: "string",
    noun: "a string",
    space: Space::Strings,
    is_in: |contents| contents.string,
    read_command: "GET",
    counts_removals: false,
    commands: COMMANDS,
};

static COMMANDS: &[Spec] = &[
    command(
        "GET key",
        2,
        READ,
        Keys::ONE,
        "string",
        "Returns the value of a key, read from a quorum of replicas by default.",
        get,
    ),
    command(
        "SET key value",
        -3,
        WRITE,
        Keys::ONE,
        "string",
        "Writes the value of a key, to a quorum of replicas by default. Takes no options.",
        set,
    )
    .of(&TYPE)
    .with_values(Values::Second),
    command(
        "MGET key [key ...]",
        -2,
        READ,
        Keys::ALL,
        "string",
        "Returns the values of several keys. Each key is read independently.",
        mget,
    ),
    command(
        "MSET key value [key value ...]",
        -3,
        WRITE,
        Keys::PAIRS,
        "string",
        "Writes several keys. Not atomic: each key is written independently.",
        mset,
    )
    .of(&TYPE)
    .with_values(Values::Rest),
    command(
        "STRLEN key",
        2,
        READ,
        Keys::ONE,
        "string",
        "Returns the length of a value in bytes.",
        strlen,
    ),
];

/// Values shorter than this are copied out of the receive buffer before they are stored, because a
/// slice of it would keep all of it in memory for as long as the value lives.
const COPIED_BELOW_BYTES: usize = 16 * 1024;

/// What a key holds for those who ask for a string.
enum Text {
    Absent,
    Value(Bytes),
    Siblings(usize),
    Other(&'static DataType),
}

impl Text {
    /// What is there if there is no string.
    fn of(record: &Record) -> Self {
        match record.counter {
            Some(sum) => Self::Value(sum.to_string().into()),
            None => DataType::of(record.contents()).map_or(Self::Absent, Self::Other),
        }
    }

    /// The reply to GET.
    fn bulk(self) -> Reply {
        match self {
            Self::Absent => Reply::Null,
            Self::Value(value) => Reply::Bulk(value),
            Self::Siblings(count) => siblings(count),
            Self::Other(other) => wrong_type(other.noun),
        }
    }
}

/// A read of a key as a string: a value, or the sum of a counter.
struct TextRead {
    asker: Asker,
    key: Bytes,
    strings: Asked,
    /// Asked at the same time if the local replica shows no string, so that commands behind this one
    /// are not seen.
    types: Option<Asked>,
}

impl TextRead {
    fn start(asker: &Asker, key: &Bytes) -> Self {
        let strings = asker.ask(key, Operation::Get);
        let has_string = asker.shared.backend.peek(Space::Strings, key);
        let types = (!has_string).then(|| look_beside(asker, key));
        Self {
            asker: asker.clone(),
            key: key.clone(),
            strings,
            types,
        }
    }

    async fn text(self) -> Result<Text, Reply> {
        let mut values = self.strings.values().await?;
        match values.len() {
            0 => {}
            1 => return Ok(Text::Value(values.remove(0))),
            more => return Ok(Text::Siblings(more)),
        }
        let types = match self.types {
            Some(asked) => asked,
            None => look_beside(&self.asker, &self.key),
        };
        let (record, _) = types.record().await?;
        match record.counter {
            Some(_) if self.asker.level == Level::Linearizable => {
                Err(request_error(&RequestError::WritesHaveNoOrder))
            }
            _ => Ok(Text::of(&record)),
        }
    }
}

fn look_beside(asker: &Asker, key: &Bytes) -> Asked {
    asker.ask_beside(key, Operation::Look, Floor::default())
}

/// The value of a key at level `One`, if it can be told at once.
fn look(session: &Session, key: &Bytes) -> Option<Text> {
    if session.level != Level::One || session.is_behind {
        return None;
    }
    let asker = session.asker();
    if let StoreAnswer::Values { mut values, .. } = asker.look(key, Operation::Get)? {
        match values.len() {
            0 => {}
            1 => return Some(Text::Value(values.remove(0))),
            more => return Some(Text::Siblings(more)),
        }
    }
    match asker.look(key, Operation::Look)? {
        StoreAnswer::Record { record, .. } => Some(Text::of(&record)),
        _ => None,
    }
}

fn get(session: &mut Session, arguments: &[Bytes]) -> Started {
    if let Some(text) = look(session, &arguments[0]) {
        return text.bulk().into();
    }
    let read = TextRead::start(&session.asker(), &arguments[0]);
    Started::waiting(async move {
        match read.text().await {
            Ok(text) => text.bulk(),
            Err(error) => error,
        }
    })
}

fn strlen(session: &mut Session, arguments: &[Bytes]) -> Started {
    let read = TextRead::start(&session.asker(), &arguments[0]);
    Started::waiting(async move {
        match read.text().await {
            Ok(Text::Absent) => Reply::count(0),
            Ok(Text::Value(value)) => Reply::count(value.len()),
            Ok(Text::Siblings(count)) => siblings(count),
            Ok(Text::Other(other)) => wrong_type(other.noun),
            Err(error) => error,
        }
    })
}

fn mget(session: &mut Session, arguments: &[Bytes]) -> Started {
    let limit = session.backend().limits().max_reply_bytes;
    let (asker, keys) = (session.asker(), arguments.to_vec());
    let mut values = Vec::with_capacity(keys.len());
    let reads = keys.into_iter();
    let reads = Ahead::new(reads.map(move |key| TextRead::start(&asker, &key)));
    let reply = Started::waiting(async move {
        let mut size = 0;
        for read in reads {
            let value = match read.text().await {
                // As in Redis, a key of another type has no value here.
                Ok(Text::Absent | Text::Other(_)) => {
                    values.push(Reply::Null);
                    continue;
                }
                Ok(Text::Value(value)) => value,
                Ok(Text::Siblings(count)) => return siblings(count),
                Err(error) => return error,
            };
            size += value.len();
            if size > limit {
                return Reply::error(format!(
                    "the values are over the limit of {limit} bytes for one reply; ask for fewer keys"
                ));
            }
            values.push(Reply::Bulk(value));
        }
        Reply::Array(values)
    });
    reply.of_keys(arguments.len())
}

fn set(session: &mut Session, arguments: &[Bytes]) -> Started {
    if let Some(option) = arguments.get(2) {
        let refusal = refused::part("SET", option);
        let unknown = || {
            Reply::error(format!(
                "syntax error: SET does not support the option {}",
                quoted(option)
            ))
        };
        return refusal.unwrap_or_else(unknown).into();
    }
    if let Err(refusal) = takes_values(session) {
        return refusal.into();
    }
    let put = write(&session.asker(), &arguments[0], &arguments[1]);
    let replaces = put.replaces();
    let reply = Started::waiting(async move {
        let error = put.written().await.err();
        error.unwrap_or(Reply::OK)
    });
    if replaces { reply.awaited() } else { reply }
}

fn mset(session: &mut Session, arguments: &[Bytes]) -> Started {
    let (pairs, rest) = arguments.as_chunks::<2>();
    if !rest.is_empty() {
        return wrong_arity("mset").into();
    }
    if let Err(refusal) = takes_values(session) {
        return refusal.into();
    }
    let (asker, pairs, total) = (session.asker(), pairs.to_vec(), pairs.len());
    let writes = pairs.into_iter();
    let mut writes = Ahead::new(writes.map(move |[key, value]| write(&asker, &key, &value)));
    // The commands behind it are to see all that it writes.
    let is_awaited = total > KEYS_AT_A_TIME || writes.asked().any(Put::replaces);
    let reply = Started::waiting(async move {
        let (mut done, mut results) = (0, Writes::default());
        while let Some(put) = writes.next() {
            match results.record(put.written().await) {
                true => done += 1,
                false => writes.ask_no_more(),
            }
        }
        results.error("written", done, total).unwrap_or(Reply::OK)
    });
    if is_awaited { reply.awaited() } else { reply }
}

/// A value that is being written, in place of a counter or a set that the local replica shows, or an owner where this node
/// is none. That goes once the value has taken effect: a value that is refused, or loses, replaces nothing. The commands
/// behind it wait for that.
pub(super) struct Put {
    asked: Asked,
    replaced: Replaced,
}

/// What a value takes the place of.
enum Replaced {
    Nothing,
    Shown(Asker, Bytes),
    /// An owner is asked.
    Elsewhere(Asker, Bytes, Asked),
}

impl Put {
    pub(super) fn new(asker: &Asker, asked: Asked, key: Bytes) -> Self {
        let backend = &asker.shared.backend;
        let replaced = if !backend.owns(&key) {
            let look = asker.ask_owner(&key, Operation::Look);
            Replaced::Elsewhere(asker.clone(), key, look)
        } else if backend.peek(Space::Types, &key) {
            Replaced::Shown(asker.clone(), key)
        } else {
            Replaced::Nothing
        };
        Self { asked, replaced }
    }

    /// Whether there is something to be replaced here. A node that forwards keeps commands of one key in order anyway.
    pub(super) const fn replaces(&self) -> bool {
        matches!(self.replaced, Replaced::Shown(..))
    }

    /// Whether the value has taken effect.
    pub(super) async fn written(self) -> Result<bool, Reply> {
        if !self.asked.written().await?.took_effect {
            return Ok(false);
        }
        let done = "the value was written, but a counter or set may remain under the same key";
        let removed = self.replaced.remove().await;
        removed
            .map(|()| true)
            .map_err(|error| although(error, done))
    }
}

impl Replaced {
    async fn remove(self) -> Result<(), Reply> {
        match self {
            Self::Nothing => {}
            Self::Shown(asker, key) => {
                let dropped = asker.ask_beside(&key, Operation::Drop, Floor::default());
                dropped.written().await?;
            }
            Self::Elsewhere(asker, key, look) => {
                let (record, seen) = look.record().await?;
                if !record.contents().is_empty() {
                    let dropped = asker.ask_beside(&key, Operation::Drop, seen);
                    dropped.written().await?;
                }
            }
        }
        Ok(())
    }
}

/// The refusal of values without a timestamp, where the store does not give them one.
fn takes_values(session: &Session) -> Result<(), Reply> {
    match session.backend().conflict() {
        ConflictPolicy::Caller => Err(Reply::error(
            "this store requires client-supplied timestamps; use R.PUT key value TIMESTAMP t",
        )),
        _ => Ok(()),
    }
}

fn write(asker: &Asker, key: &Bytes, value: &Bytes) -> Put {
    let key = Bytes::copy_from_slice(key);
    let asked = asker.ask(&key, Operation::put(stored(value)));
    Put::new(asker, asked, key)
}

/// A value of the receive buffer, fit to be kept.
pub(super) fn stored(value: &Bytes) -> Bytes {
    if value.len() < COPIED_BELOW_BYTES {
        Bytes::copy_from_slice(value)
    } else {
        value.clone()
    }
}
