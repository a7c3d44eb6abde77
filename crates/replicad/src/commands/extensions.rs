//! The `R.` commands: consistency levels, sessions, causal contexts and client timestamps.

use bytes::Bytes;
use std::sync::Arc;

use super::ask::{Asked, Seen};
use super::errors::{mismatch, request_error};
use super::options::{self, Kind, Options};
use super::strings::{self, Put, stored};
use super::table::{Keys, READ, READ_MUCH, Removal, Spec, TALK, Values, WRITE, command};
use super::{Session, Started, is, quoted, wrong_arity};
use crate::model::levels::level_name;
use crate::model::lock;
use crate::model::store::{
    ConflictPolicy, Operation, Space, StoreAnswer, StoreRequest, StoreSession,
};
use crate::resp::reply::Reply;

const GROUP: &str = "replicad";

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "R.GET key [LEVEL level] [TIMEOUT ms]",
        -2,
        READ,
        Keys::ONE,
        GROUP,
        "Returns all concurrent values of a string, its timestamp and the causal context of the \
         read.",
        |session, arguments| get(session, arguments).unwrap_or_else(Started::from),
    ),
    command(
        "R.PUT key value [TIMESTAMP t] [LEVEL level] [TIMEOUT ms]",
        -3,
        WRITE,
        Keys::ONE,
        GROUP,
        "Writes a string, with a client timestamp if the store uses them. Returns 1 if the write \
         took effect.",
        |session, arguments| put(session, arguments).unwrap_or_else(Started::from),
    )
    .of(&strings::TYPE)
    .with_values(Values::Second),
    command(
        "R.SET key value CONTEXT context [LEVEL level] [TIMEOUT ms]",
        -5,
        WRITE,
        Keys::ONE,
        GROUP,
        "Writes a string that replaces the values an earlier R.GET returned. Concurrent values \
         are kept.",
        |session, arguments| set(session, arguments).unwrap_or_else(Started::from),
    )
    .of(&strings::TYPE)
    .with_values(Values::Second),
    command(
        "R.DEL key [TIMESTAMP t] [CONTEXT context] [LEVEL level] [TIMEOUT ms]",
        -2,
        WRITE,
        Keys::ONE,
        GROUP,
        "Deletes a string, optionally at a client timestamp or with a causal context. Returns 1 \
         if the delete took effect.",
        |session, arguments| del(session, arguments).unwrap_or_else(Started::from),
    )
    .of(&strings::TYPE)
    .removes(Removal::Blind),
    command(
        "R.LEVEL [ONE|QUORUM|ALL|LINEARIZABLE]",
        -1,
        TALK,
        Keys::NONE,
        GROUP,
        "Gets or sets the consistency level of this connection.",
        level,
    ),
    command(
        "R.SESSION [ON|OFF|TOKEN [token]]",
        -1,
        TALK,
        Keys::NONE,
        GROUP,
        "Turns session guarantees on or off for this connection, or exports or imports a session \
         token.",
        session_command,
    ),
    command(
        "R.EXPLAIN key",
        2,
        READ_MUCH,
        Keys::ONE,
        GROUP,
        "Returns this node's replication metadata for a key as human-readable text.",
        explain,
    ),
];

/// A request for the connection, with the options of its command.
fn request(
    session: &Session,
    key: &Bytes,
    operation: Operation,
    options: &Options,
) -> StoreRequest {
    let mut request = StoreRequest::new(key.clone(), operation);
    request = request.at(options.level.unwrap_or(session.level));
    request.timeout_ms = options.timeout_ms;
    if let Some(seen) = &options.context {
        request.context = Some(seen.context.clone());
        request.floor.time = seen.time;
        if session.backend().conflict() == ConflictPolicy::Siblings {
            // The coordinator replaces what it holds: it has to have all of what was read.
            request.floor.context = seen.context.clone();
        }
    }
    request
}

/// `R.GET key [LEVEL level] [TIMEOUT ms]`
fn get(session: &Session, arguments: &[Bytes]) -> Result<Started, Reply> {
    let kinds = [Kind::Level, Kind::Timeout];
    let options = Options::parse(&arguments[0], &arguments[1..], &kinds)?;
    let get = request(session, &arguments[0], Operation::Get, &options);
    let asked = session.asker().send(get);
    let key = arguments[0].clone();
    let reply = async move { values(&key, asked).await.unwrap_or_else(|error| error) };
    Ok(Started::waiting(reply))
}

async fn values(key: &[u8], asked: Asked) -> Result<Reply, Reply> {
    let StoreAnswer::Values {
        values,
        timestamp,
        seen,
        ..
    } = asked.answer().await?
    else {
        return Err(mismatch());
    };
    let values = values.into_iter().map(Reply::Bulk).collect();
    let timestamp = timestamp.map_or(Reply::Null, |time| Reply::text(time.0.to_string()));
    Ok(Reply::fields([
        ("values", Reply::Array(values)),
        ("timestamp", timestamp),
        ("context", Reply::text(options::context_text(key, &seen))),
    ]))
}

/// `R.PUT key value [TIMESTAMP t] [LEVEL level] [TIMEOUT ms]`
fn put(session: &Session, arguments: &[Bytes]) -> Result<Started, Reply> {
    let kinds = [Kind::Timestamp, Kind::Level, Kind::Timeout];
    let options = Options::parse(&arguments[0], &arguments[2..], &kinds)?;
    Ok(write(session, &arguments[0], Some(&arguments[1]), &options))
}

/// `R.SET key value CONTEXT context [LEVEL level] [TIMEOUT ms]`
fn set(session: &Session, arguments: &[Bytes]) -> Result<Started, Reply> {
    let kinds = [Kind::Context, Kind::Level, Kind::Timeout];
    let options = Options::parse(&arguments[0], &arguments[2..], &kinds)?;
    if options.context.is_none() {
        return Err(Reply::error(
            "R.SET requires the CONTEXT returned by R.GET; use R.PUT to write without a context",
        ));
    }
    Ok(write(session, &arguments[0], Some(&arguments[1]), &options))
}

/// `R.DEL key [TIMESTAMP t] [CONTEXT context] [LEVEL level] [TIMEOUT ms]`
fn del(session: &Session, arguments: &[Bytes]) -> Result<Started, Reply> {
    let kinds = [Kind::Timestamp, Kind::Context, Kind::Level, Kind::Timeout];
    let options = Options::parse(&arguments[0], &arguments[1..], &kinds)?;
    Ok(write(session, &arguments[0], None, &options))
}

/// Writes a value or deletes it, and answers whether that took effect. A value replaces a counter or a set
/// that the local replica shows, as with SET.
fn write(session: &Session, key: &Bytes, value: Option<&Bytes>, options: &Options) -> Started {
    let timestamp = options.timestamp;
    match (session.backend().conflict(), timestamp) {
        (ConflictPolicy::Caller, None) => {
            return request_error(&replica::RequestError::TimestampNeeded).into();
        }
        (ConflictPolicy::Caller, Some(_)) | (_, None) => {}
        (_, Some(_)) => return request_error(&replica::RequestError::TimestampNotTaken).into(),
    }
    let key = Bytes::copy_from_slice(key);
    let operation = match value {
        Some(value) => Operation::Put {
            value: stored(value),
            timestamp,
        },
        None => Operation::Delete { timestamp },
    };
    let asker = session.asker();
    let request = request(session, &key, operation, options);
    let flag = |took_effect: bool| Reply::Integer(took_effect.into());
    if value.is_some() {
        return Put::start(&asker, request).reply(flag);
    }
    let asked = asker.send(request);
    Started::waiting(async move {
        let written = asked.written().await;
        written.map_or_else(|error| error, |it| flag(it.took_effect))
    })
}

/// `R.LEVEL [level]`
fn level(session: &mut Session, arguments: &[Bytes]) -> Started {
    let reply = match arguments {
        [] => Reply::Simple(level_name(session.level)),
        [name] => match options::level(name) {
            Ok(level) => {
                session.level = level;
                Reply::OK
            }
            Err(refusal) => refusal,
        },
        _ => wrong_arity("r.level"),
    };
    reply.into()
}

/// `R.SESSION [ON | OFF | TOKEN [token]]`
fn session_command(session: &mut Session, arguments: &[Bytes]) -> Started {
    match arguments {
        [] if session.guarantees.is_some() => Reply::Simple("ON").into(),
        [] => Reply::Simple("OFF").into(),
        [word] if is(word, "on") => {
            session.guarantees = Some(Seen::new(new_session(session)));
            Reply::OK.into()
        }
        [word] if is(word, "off") => {
            session.guarantees = None;
            Reply::OK.into()
        }
        [word] if is(word, "token") => token(session),
        [word, text] if is(word, "token") => match resume(session, text) {
            Ok(()) => Reply::OK.into(),
            Err(refusal) => refusal.into(),
        },
        [word, ..] => Reply::error(format!(
            "syntax error at '{}': R.SESSION [ON|OFF|TOKEN [token]]",
            quoted(word)
        ))
        .into(),
    }
}

fn new_session(session: &Session) -> StoreSession {
    let backend = session.backend();
    StoreSession::new(
        backend.placement(Space::Strings),
        backend.placement(Space::Types),
    )
}

/// The token of the session. Replies go out in order, so when this one is awaited, all commands before it
/// have been taken note of.
fn token(session: &Session) -> Started {
    let Some(guarantees) = &session.guarantees else {
        return Reply::error("this connection has no session; start one with R.SESSION ON").into();
    };
    let guarantees = Arc::clone(guarantees);
    let mark = cluster_mark(session).unwrap_or_default();
    Started::waiting(async move { Reply::text(lock(&guarantees).session.to_text() + &mark) })
}

/// Returns the suffix of this cluster's tokens: a dot and the last digits of the cluster ID. With a
/// token of another cluster, every request would wait for writes that never arrive.
fn cluster_mark(session: &Session) -> Option<String> {
    let cluster = session.backend().cluster()?;
    Some(format!(".{:08x}", cluster.0 as u32))
}

/// Checks and removes a token's cluster suffix, which starts at the second dot if there is one.
fn unmarked<'t>(session: &Session, token: &'t [u8]) -> Result<&'t [u8], Reply> {
    let second = (0..token.len()).filter(|at| token[*at] == b'.').nth(1);
    let (text, mark) = token.split_at(second.unwrap_or(token.len()));
    match cluster_mark(session) {
        Some(ours) if !mark.is_empty() && mark != ours.as_bytes() => Err(Reply::error(
            "the session token belongs to another cluster; start a new session with R.SESSION ON",
        )),
        _ => Ok(text),
    }
}

/// Takes over what another session has seen, and starts one if there is none.
fn resume(session: &mut Session, text: &[u8]) -> Result<(), Reply> {
    let backend = session.backend();
    let text = unmarked(session, text)?;
    let strings = backend.placement(Space::Strings);
    let types = backend.placement(Space::Types);
    let mut theirs = StoreSession::resume(strings, types, text).map_err(Reply::error)?;
    if let Some(guarantees) = &session.guarantees {
        theirs.join(&lock(guarantees).session);
    }
    theirs.check_size().map_err(Reply::error)?;
    match &session.guarantees {
        Some(guarantees) => lock(guarantees).session.join(&theirs),
        None => session.guarantees = Some(Seen::new(theirs)),
    }
    Ok(())
}

/// `R.EXPLAIN key`
fn explain(session: &mut Session, arguments: &[Bytes]) -> Started {
    let told = session.backend().explain(arguments[0].clone());
    Started::waiting(async move {
        match told.await {
            Ok(spaces) => Reply::text(String::from_iter(spaces.into_iter().map(|it| it.text))),
            Err(error) => request_error(&error),
        }
    })
}
