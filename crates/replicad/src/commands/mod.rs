//! Checks and starts client commands. Each group of commands has its own file.

mod admin;
mod ask;
mod auth;
mod conditional;
mod connection;
mod counters;
mod cursors;
mod errors;
mod expiry;
mod extensions;
mod glob;
mod hashes;
mod keys;
mod keyspace;
mod locking;
mod options;
mod order;
mod pipeline;
mod plan;
mod refused;
mod scans;
mod server;
mod session;
mod sets;
mod started;
mod strings;
mod syntax;
mod table;
mod transactions;
mod types;

use bytes::Bytes;

use crate::backend::Backend;
use crate::limits::Limits;
use crate::model::parse_integer;
use crate::resp::admit::Refusal;
use crate::resp::reply::Reply;

pub(crate) use options::context_text;
pub(crate) use pipeline::start_together;
pub(crate) use session::{Session, Shared};
pub(crate) use started::Started;
pub(crate) use table::{Reach, reach, watch};
use table::{Removal, Spec};

/// Starts a command: its name and arguments.
pub(crate) fn start(session: &mut Session, words: &[Bytes]) -> Started {
    match check(session, words) {
        Ok(spec) => match transactions::queue(session, spec, words) {
            Some(reply) => reply.into(),
            None => run(session, spec, words),
        },
        Err(error) => {
            session.note_rejected(words.first().map_or(b"", |name| name));
            error.into()
        }
    }
}

/// Looks a command up, and checks that the connection may send it.
fn check(session: &Session, words: &[Bytes]) -> Result<&'static Spec, Reply> {
    let Some((name, arguments)) = words.split_first() else {
        return Err(Reply::error("empty command"));
    };
    let spec = table::find(name);
    if session.is_stranger && !spec.is_some_and(Spec::is_open) {
        return Err(auth::required());
    }
    let spec = spec.ok_or_else(|| unknown_command(name, arguments))?;
    if !spec.accepts(words.len()) {
        return Err(wrong_arity(spec.name));
    }
    if let Some(refused) = over_limit(session.backend(), spec, words) {
        return Err(refused);
    }
    check_state(session, spec).map(|()| spec)
}

/// Checks that the state of the connection and of the node allows a command.
fn check_state(session: &Session, spec: &Spec) -> Result<(), Reply> {
    let backend = session.backend();
    if session.has_failed_select && spec.is_about_data() {
        return Err(connection::no_database());
    }
    if spec.is_about_data() && !backend.has_cluster() {
        return Err(errors::no_cluster(backend.info().node));
    }
    if spec.adds_data()
        && let Err(error) = session.shared.memory.check(|| backend.info().keys)
    {
        return Err(Reply::Error(format!("OOM {error}")));
    }
    Ok(())
}

/// Runs a command that has passed its checks.
fn run(session: &mut Session, spec: &'static Spec, words: &[Bytes]) -> Started {
    if spec.uses_steps(words.len(), session) {
        run_plan(session, spec, &words[1..]).unwrap_or_else(Started::from)
    } else {
        order::start_plain(session, spec, words)
    }
}

fn run_plan(session: &mut Session, spec: &Spec, arguments: &[Bytes]) -> Result<Started, Reply> {
    let plan = spec.parse(session, arguments)?;
    let only = |mut replies: Vec<Reply>| replies.pop().unwrap_or_else(errors::mismatch);
    let budget = plan::Budget::of(session.backend().limits().max_reply_bytes);
    Ok(plan::start(session, vec![plan], budget, only))
}

/// Returns roughly how many bytes of memory a command takes.
pub(crate) fn size_of_command(words: &[Bytes]) -> usize {
    const WORD_OVERHEAD_BYTES: usize = 64;
    let sizes = words.iter().map(|word| word.len() + WORD_OVERHEAD_BYTES);
    sizes.sum()
}

/// Returns how many keys a multi-key command has in flight at a time. Returns 0 for other commands,
/// and for those with at most two arguments.
pub(crate) fn many_keys(words: &[Bytes]) -> usize {
    // Most commands are told from these without a look-up.
    let spec = words
        .first()
        .filter(|_| words.len() > 3)
        .and_then(|name| table::find(name));
    let keys = spec
        .filter(|spec| spec.keys.last < 0)
        .map(|spec| (words.len() - 1) / spec.keys.step);
    keys.unwrap_or(0).min(ask::KEYS_AT_A_TIME)
}

/// Rejects a command that was not admitted.
pub(crate) fn not_admitted(session: &mut Session, refusal: &Refusal) -> Reply {
    session.note_rejected(match refusal {
        Refusal::Argument { name, .. } => name,
        Refusal::Frame | Refusal::Crowded => b"",
    });
    if session.is_stranger {
        return auth::required();
    }
    let limits = session.backend().limits();
    match refusal {
        Refusal::Frame => Reply::error(format!(
            "command is over the limit of {} bytes and {} arguments",
            limits.max_frame_bytes, limits.max_arguments
        )),
        Refusal::Crowded => errors::crowded(limits),
        Refusal::Argument {
            name,
            index: 0,
            size,
        } => {
            debug_assert!(name.is_empty());
            Reply::error(format!("unknown command with a name of {size} bytes"))
        }
        Refusal::Argument { name, index, size } => match table::find(name) {
            None => unknown_command(name, &[]),
            Some(spec) => over(limit_of(limits, spec, *index), *size),
        },
    }
}

/// Returns the name of an argument's role, and its size limit.
fn limit_of(limits: &Limits, spec: &Spec, index: usize) -> (&'static str, usize) {
    if spec.is_key(index) {
        ("key", limits.max_key_bytes)
    } else if spec.is_value(index) {
        ("value", limits.max_value_bytes)
    } else {
        ("argument", limits.max_argument_bytes())
    }
}

/// The error for a word that is over its limit, if there is one.
fn over_limit(backend: &dyn Backend, spec: &Spec, words: &[Bytes]) -> Option<Reply> {
    let limits = backend.limits();
    words.iter().enumerate().find_map(|(index, word)| {
        let (what, limit) = limit_of(limits, spec, index);
        let is_over = word.len() > limit && !is_stored_key(backend, spec, index, word);
        is_over.then(|| over((what, limit), word.len()))
    })
}

/// Returns whether an argument is a key that the command only reads or deletes. Such a key may be
/// over the limit, because it may have been stored under a higher limit.
pub(crate) fn may_be_stored_key(name: &[u8], index: usize) -> bool {
    table::find(name).is_some_and(|spec| spec.is_key(index) && !spec.adds_data())
}

/// Returns whether an argument is a key that the command only reads or deletes, and that exists as
/// far as this node can tell.
fn is_stored_key(backend: &dyn Backend, spec: &Spec, index: usize, word: &Bytes) -> bool {
    may_be_stored_key(spec.name.as_bytes(), index)
        && if backend.owns(word) {
            !backend.kinds(word).is_empty()
        } else {
            // A blind removal would store a tombstone for a key of any size.
            spec.removal != Some(Removal::Blind)
        }
}

fn over((what, limit): (&str, usize), size: usize) -> Reply {
    Reply::error(format!(
        "{what} of {size} bytes is over the limit of {limit}"
    ))
}

fn wrong_arity(name: &str) -> Reply {
    let name = name.to_lowercase();
    Reply::error(format!("wrong number of arguments for '{name}' command"))
}

fn unknown_command(name: &[u8], arguments: &[Bytes]) -> Reply {
    if let Some(refusal) = refused::command(name) {
        return refusal;
    }
    let mut message = format!(
        "unknown command '{}', with args beginning with: ",
        quoted(name)
    );
    for argument in arguments.iter().take(3) {
        message.push_str(&format!("'{}' ", quoted(argument)));
    }
    Reply::error(message.trim_end())
}

/// Returns the reply to an unknown or unsupported subcommand, or to `HELP`.
fn unknown_subcommand(family: &str, name: &[u8]) -> Reply {
    if let Some(refusal) = refused::part(family, name) {
        return refusal;
    }
    if is(name, "help")
        && let Some(spec) = table::find(family.as_bytes())
    {
        return Reply::Array([spec.syntax, spec.summary].map(Reply::Simple).to_vec());
    }
    Reply::error(format!(
        "unknown or unsupported subcommand '{}' of {family}",
        quoted(name)
    ))
}

/// The start of what a client sent, fit for an error message.
fn quoted(bytes: &[u8]) -> String {
    const SHOWN_BYTES: usize = 64;
    bytes[..bytes.len().min(SHOWN_BYTES)]
        .escape_ascii()
        .to_string()
}

/// A decimal number and nothing else.
fn number(bytes: &[u8]) -> Option<u64> {
    if !bytes.first()?.is_ascii_digit() {
        return None;
    }
    std::str::from_utf8(bytes).ok()?.parse().ok()
}

/// Parses an integer as Redis does: no plus sign, leading zeros or spaces.
fn integer(word: &[u8]) -> Result<i64, Reply> {
    parse_integer(word).ok_or_else(errors::not_an_integer)
}

fn syntax_error() -> Reply {
    Reply::error("syntax error")
}

fn is(word: &[u8], expected: &str) -> bool {
    word.eq_ignore_ascii_case(expected.as_bytes())
}

/// The names of all commands, for tests that make some up.
#[cfg(test)]
pub(crate) fn names() -> Vec<&'static str> {
    let refused = refused::REFUSED.iter().flat_map(|refused| refused.names);
    let known = table::all().map(|spec| spec.name);
    known.chain(refused.copied()).collect()
}

#[cfg(test)]
mod tests;
