//! Values: GET, SET, MGET, MSET, STRLEN.
//!
//! A command with several keys submits many requests before it awaits the first answer. Outside a
//! transaction, MGET and MSET do not use their plans, which would hold a result for every key and
//! continue after an error.

use bytes::Bytes;
use replica::policies::register::{Expiry, Step};
use replica::{Level, RequestError};

use super::ask::absence::Repeats;
use super::ask::records::{Age, RecordRead};
use super::ask::{Ahead, Asked, Asker, KEYS_AT_A_TIME};
use super::errors::{Writes, check_put, reply_too_large, request_error, siblings, wrong_type};
use super::plan::{Op, OpResult, Outcome, Plan};
use super::table::{Keys, READ, Spec, Values, WRITE, command, planned};
use super::types::DataType;
use super::{Session, Started, conditional, wrong_arity};
use crate::model::store::{Kinds, Operation, Space, StoreAnswer, StoreRequest};
use crate::resp::reply::Reply;

pub(super) static TYPE: DataType = DataType {
    name: "string",
    noun: "a string",
    is_in: |kinds| kinds.string,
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
    )
    .in_transaction(|_, arguments| Ok(Plan::new(&arguments[0], [GET], Outcome::into_value))),
    command(
        "SET key value [NX|XX|IFEQ value|IFNE value] [GET] \
         [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT unix-milliseconds|KEEPTTL]",
        -3,
        WRITE,
        Keys::ONE,
        "string",
        "Writes the value of a key, to a quorum of replicas by default, optionally with a \
         condition or a deadline.",
        set,
    )
    .with_options(|_, arguments| conditional::set(arguments))
    .of(&TYPE)
    .with_values(Values::Second),
    command(
        "MGET key [key ...]",
        -2,
        READ,
        Keys::ALL,
        "string",
        "Returns the values of several keys. Each key is read independently, and the command fails \
         if any read fails.",
        mget,
    )
    .in_transaction(|_, keys| Ok(mget_plan(keys))),
    command(
        "MSET key value [key value ...]",
        -3,
        WRITE,
        Keys::PAIRS,
        "string",
        "Writes several keys. A reader or a failure can find only some of them written. After a \
         failure, the remaining keys are skipped and the error gives the number written.",
        mset,
    )
    .in_transaction(|_, arguments| mset_plan(arguments))
    .of(&TYPE)
    .with_values(Values::Rest),
    planned(
        "STRLEN key",
        2,
        READ,
        "string",
        "Returns the length of a value in bytes.",
        |_, arguments| Ok(Plan::new(&arguments[0], [GET], length)),
    )
    .plain_outside_transactions(),
];

const GET: Op = Op::String(Step::Get);

/// Values shorter than this are copied out of the receive buffer before they are stored, because a
/// slice of it would keep all of it in memory for as long as the value lives.
const COPIED_BELOW_BYTES: usize = 16 * 1024;

/// The result of reading a key as a string.
pub(super) enum Text {
    Absent,
    Value(Bytes),
    Siblings(usize),
    Other(&'static DataType),
}

impl Text {
    /// Returns the result for a key without a string.
    fn of(kinds: Kinds, counter: Option<i64>) -> Self {
        match counter {
            Some(sum) => Self::Value(sum.to_string().into()),
            None => DataType::of(kinds).map_or(Self::Absent, Self::Other),
        }
    }

    /// Returns the text of a string's concurrent values, or `None` if there is no string.
    fn of_values(mut values: Vec<Bytes>) -> Option<Self> {
        match values.len() {
            0 | 1 => values.pop().map(Self::Value),
            more => Some(Self::Siblings(more)),
        }
    }

    /// Returns the value, if any. Fails for siblings and for other types.
    pub(super) fn into_value(self) -> Result<Option<Bytes>, Reply> {
        match self {
            Self::Absent => Ok(None),
            Self::Value(value) => Ok(Some(value)),
            Self::Siblings(count) => Err(siblings(count)),
            Self::Other(other) => Err(wrong_type(other.noun)),
        }
    }

    /// Returns the reply to GET.
    fn bulk(self) -> Reply {
        let bulk = |value: Option<Bytes>| value.map_or(Reply::Null, Reply::Bulk);
        self.into_value().map_or_else(|error| error, bulk)
    }
}

/// A read of a key as a string: a value, or the sum of a counter.
pub(super) struct TextRead {
    asker: Asker,
    key: Bytes,
    strings: Asked,
    /// Prepared at the same time if the local replica shows no string.
    record: Option<RecordRead>,
}

impl TextRead {
    pub(super) fn start(asker: &Asker, key: &Bytes) -> Self {
        let (strings, record) = if asker.shared.backend.peek(Space::Strings, key) {
            (asker.get(key, None), None)
        } else {
            let get = |probe| asker.get(key, probe);
            let (strings, record) = RecordRead::beside(asker, key, get);
            (strings, Some(record))
        };
        Self {
            asker: asker.clone(),
            key: key.clone(),
            strings,
            record,
        }
    }

    pub(super) async fn text(mut self) -> Result<Text, Reply> {
        let mut repeats = Repeats::default();
        loop {
            let (values, seen) = self.strings.values_and_seen().await?;
            if let Some(text) = Text::of_values(values) {
                return Ok(text);
            }
            let asker = &self.asker;
            let key = &self.key;
            let record = self.record.unwrap_or_else(|| RecordRead::start(asker, key));
            let is_ruled_out = record.is_ruled_out();
            let (record, _) = record.summary(asker, key).await?;
            if record.counter.is_some() && asker.level == Level::Linearizable {
                return Err(request_error(&RequestError::WritesHaveNoOrder));
            }
            let must_repeat = record.kinds.is_empty()
                && repeats
                    .is_needed(asker, key, seen.time, is_ruled_out)
                    .await?;
            if !must_repeat {
                return Ok(Text::of(record.kinds, record.counter));
            }
            self = Self::start(asker, key);
        }
    }
}

/// Reads a key at level `One` from the local replica, if that needs no waiting.
fn look(session: &Session, key: &Bytes) -> Option<Text> {
    if session.level != Level::One || session.is_behind {
        return None;
    }
    let asker = session.asker();
    if let StoreAnswer::Values { values, .. } = asker.look(key, Operation::Get)?
        && let Some(text) = Text::of_values(values)
    {
        return Some(text);
    }
    match asker.look(key, Operation::Look)? {
        StoreAnswer::Record { record, .. } => {
            // A `Record` does not show a hash.
            let hash = session.backend().kinds(key).hash;
            let kinds = Kinds {
                hash,
                ..record.kinds()
            };
            Some(Text::of(kinds, record.counter))
        }
        _ => None,
    }
}

fn get(session: &mut Session, arguments: &[Bytes]) -> Started {
    if let Some(text) = look(session, &arguments[0]) {
        return text.bulk().into();
    }
    let read = TextRead::start(&session.asker(), &arguments[0]);
    Started::waiting(async move { read.text().await.map_or_else(|error| error, Text::bulk) })
}

fn length(found: Outcome) -> Reply {
    Reply::count(found.value.map_or(0, |value| value.len()))
}

fn mget(session: &mut Session, arguments: &[Bytes]) -> Started {
    let limit = session.backend().limits().max_reply_bytes;
    let asker = session.asker();
    let keys = arguments.to_vec();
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
                return reply_too_large(limit);
            }
            values.push(Reply::Bulk(value));
        }
        Reply::Array(values)
    });
    reply.of_keys(arguments.len())
}

fn mget_plan(keys: &[Bytes]) -> Plan {
    Plan::many(keys.iter().map(|key| (key, GET)), |results| {
        let value = |result: OpResult| match result {
            Err(Reply::Error(error)) if error.starts_with("WRONGTYPE") => Ok(Reply::Null),
            other => other.map(Outcome::into_value),
        };
        let values: Result<_, _> = results.into_iter().map(value).collect();
        values.map_or_else(|error| error, Reply::Array)
    })
}

fn mset_plan(arguments: &[Bytes]) -> Result<Plan, Reply> {
    let (pairs, []) = arguments.as_chunks::<2>() else {
        return Err(wrong_arity("mset"));
    };
    let put = |value| Op::String(Step::put(stored(value), Expiry::Never));
    let puts = pairs.iter().map(|[key, value]| (key, put(value)));
    Ok(Plan::many(puts, |results| {
        Writes::first_error(results, "written").unwrap_or(Reply::OK)
    }))
}

fn set(session: &mut Session, arguments: &[Bytes]) -> Started {
    if let Err(refusal) = check_put(session.backend().conflict()) {
        return refusal.into();
    }
    write(&session.asker(), &arguments[0], &arguments[1]).reply(|_| Reply::OK)
}

fn mset(session: &mut Session, arguments: &[Bytes]) -> Started {
    let (pairs, []) = arguments.as_chunks::<2>() else {
        return wrong_arity("mset").into();
    };
    if let Err(refusal) = check_put(session.backend().conflict()) {
        return refusal.into();
    }
    let asker = session.asker();
    let pairs = pairs.to_vec();
    let total = pairs.len();
    let writes = pairs.into_iter();
    let mut writes = Ahead::new(writes.map(move |[key, value]| write(&asker, &key, &value)));
    // The commands behind it are to see all that it writes.
    let is_awaited = total > KEYS_AT_A_TIME || writes.asked().any(Put::replaces);
    let reply = Started::waiting(async move {
        let mut done = 0;
        let mut results = Writes::default();
        while let Some(put) = writes.next() {
            if results.record(put.written().await) {
                done += 1;
            } else {
                writes.ask_no_more();
            }
        }
        results.error("written", done, total).unwrap_or(Reply::OK)
    });
    if is_awaited { reply.awaited() } else { reply }
}

/// A write of a string that replaces the key's counter, set or hash.
///
/// The record is deleted once the string has taken effect, so a write that is rejected or loses
/// replaces nothing. Later commands on the key wait for the deletion.
pub(super) struct Put {
    asked: Asked,
    replaced: Option<Box<Replaced>>,
}

/// The read of a record that a value may replace.
struct Replaced {
    asker: Asker,
    key: Bytes,
    read: RecordRead,
    /// `Older` if the local replica has the record, which was read before the string was written.
    age: Age,
}

impl Put {
    /// Submits `request`, which writes a string.
    pub(super) fn start(asker: &Asker, request: StoreRequest) -> Self {
        let backend = &asker.shared.backend;
        let key = request.key.clone();
        let replaced = |key, read, age| {
            Box::new(Replaced {
                asker: asker.clone(),
                key,
                read,
                age,
            })
        };
        if !backend.owns(&key) {
            let replica = asker.of_one_replica();
            let send = |probe| asker.send_probing(request, probe);
            let (asked, read) = RecordRead::beside(&replica, &key, send);
            let replaced = Some(replaced(key, read, Age::Unknown));
            return Self { asked, replaced };
        }
        let replaced = if backend.peek(Space::Types, &key) {
            let read = RecordRead::start(&asker.of_one_replica(), &key);
            Some(replaced(key, read, Age::Older))
        } else {
            None
        };
        let asked = asker.send(request);
        Self { asked, replaced }
    }

    /// Replies with `reply`, which gets whether the value took effect. Holds the next command if
    /// the write replaces a record.
    pub(super) fn reply(self, reply: impl FnOnce(bool) -> Reply + Send + 'static) -> Started {
        let replaces = self.replaces();
        let reply =
            Started::waiting(async { self.written().await.map_or_else(|error| error, reply) });
        if replaces { reply.awaited() } else { reply }
    }

    /// Returns whether the write replaces a record of the local replica. A forwarding node keeps
    /// the commands on one key in order anyway.
    fn replaces(&self) -> bool {
        self.replaced
            .as_ref()
            .is_some_and(|it| it.age == Age::Older)
    }

    /// Whether the value has taken effect.
    async fn written(self) -> Result<bool, Reply> {
        if !self.asked.written().await?.took_effect {
            return Ok(false);
        }
        if let Some(it) = self.replaced {
            // This rare step would make the future of every write several times larger.
            Box::pin(async move { it.read.remove(&it.asker, &it.key, it.age).await }).await?;
        }
        Ok(true)
    }
}

fn write(asker: &Asker, key: &Bytes, value: &Bytes) -> Put {
    let request = StoreRequest::new(Bytes::copy_from_slice(key), Operation::put(stored(value)));
    Put::start(asker, request.at(asker.level))
}

/// A value of the receive buffer, fit to be kept.
pub(super) fn stored(value: &Bytes) -> Bytes {
    if value.len() < COPIED_BELOW_BYTES {
        Bytes::copy_from_slice(value)
    } else {
        value.clone()
    }
}

/// Returns words of the receive buffer in a form that is fit to be kept.
pub(super) fn all_stored(words: &[Bytes]) -> Vec<Bytes> {
    words.iter().map(stored).collect()
}
