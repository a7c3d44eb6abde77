//! Decides what each key needs, and writes it to the cluster.
//!
//! Every write sets the key's deadline in the same transaction, so an interrupted import leaves no
//! key without its deadline. Only a collection that needs several writes can be left incomplete.

use bytes::Bytes;

use super::entry::{Entry, Found, Kind, Limits};
use super::server::{Server, ServerError};
use crate::cli::load::shaping::pieces;
use crate::client::Value;

/// What became of a key.
#[derive(Debug)]
pub(super) enum Outcome {
    Copied,
    /// The cluster already had the same contents.
    Present,
    Skipped(String),
    /// The key needs a batch of its own.
    Large,
    /// The key has expired or was deleted since the source listed it.
    Gone,
}

/// Brings the keys from their `old` contents in the cluster to the `new` ones of the source.
pub(super) async fn write(
    cluster: &mut Server,
    keys: &[Bytes],
    new: &[Found],
    old: &[Found],
    limits: Limits,
    replaces: bool,
) -> Result<Vec<Outcome>, ServerError> {
    let mut outcomes = Vec::new();
    let mut written = Vec::new();
    for (at, key) in keys.iter().enumerate() {
        outcomes.push(match decide(key, &new[at], &old[at], limits, replaces) {
            Err(outcome) => outcome,
            Ok((entry, clears)) => {
                let commands = queue(cluster, key, entry, clears, limits);
                written.extend(std::iter::repeat_n(at, commands));
                Outcome::Copied
            }
        });
    }
    for (at, reply) in written.into_iter().zip(cluster.replies().await?) {
        if let Some(reason) = refusal(cluster, &reply)?
            && matches!(outcomes[at], Outcome::Copied)
        {
            let reason = format!("the key may be incomplete, because a write failed: {reason}");
            outcomes[at] = Outcome::Skipped(reason);
        }
    }
    Ok(outcomes)
}

/// Returns the entry to write and whether the key must be deleted first, or why nothing is written.
fn decide<'a>(
    key: &[u8],
    new: &'a Found,
    old: &Found,
    limits: Limits,
    replaces: bool,
) -> Result<(&'a Entry, bool), Outcome> {
    let differs = "the cluster has other contents or another deadline; --replace overwrites them";
    let (entry, clears) = match (new, old) {
        (Found::Absent, _) => Err(Outcome::Gone),
        (Found::Unfit(reason), _) => Err(Outcome::Skipped(reason.clone())),
        (Found::Large, _) | (_, Found::Large) => Err(Outcome::Large),
        (_, Found::Unfit(reason)) => Err(Outcome::Skipped(format!("in the cluster, {reason}"))),
        (Found::Entry(new), Found::Absent) => Ok((new, false)),
        (Found::Entry(new), Found::Entry(old)) => {
            let is_part = old.is_part_of(new);
            if is_part && old.items.len() == new.items.len() {
                Err(Outcome::Present)
            } else if is_part && has_whole_pieces(old, &commands(key, new, limits)) {
                Ok((new, false))
            } else if replaces {
                Ok((new, true))
            } else {
                Err(Outcome::Skipped(differs.into()))
            }
        }
    }?;
    // The cluster would refuse the collection only after it has stored the first pieces.
    let limit = limits.collection_bytes;
    match entry.collection_bytes().filter(|bytes| *bytes > limit) {
        Some(bytes) => Err(Outcome::Skipped(format!(
            "the set or hash needs {bytes} bytes, over the limit of {limit}; split it across \
             several keys, or raise limits.peer_frame_bytes"
        ))),
        None => Ok((entry, clears)),
    }
}

/// Returns whether `old` has all or none of the items of each command, as after an interrupted
/// import. The commands are pipelined, so any of them may have failed.
fn has_whole_pieces(old: &Entry, commands: &[Vec<&[u8]>]) -> bool {
    let words_per_item = 1 + usize::from(old.kind == Kind::Hash);
    commands.iter().all(|command| {
        let fields = command[2..].iter().step_by(words_per_item);
        let found = fields.clone().filter(|it| old.items.contains_key(**it));
        [0, fields.len()].contains(&found.count())
    })
}

/// Queues the writes of an entry, and returns the number of commands.
fn queue(
    cluster: &mut Server,
    key: &[u8],
    entry: &Entry,
    mut clears: bool,
    limits: Limits,
) -> usize {
    let deadline = entry.deadline.map(|time| time.to_string());
    let deadline = deadline.as_ref().map(String::as_bytes);
    let mut count = 0;
    for mut command in commands(key, entry, limits) {
        let mut block: Vec<Vec<&[u8]>> = Vec::new();
        if entry.kind == Kind::String {
            command.extend(deadline.into_iter().flat_map(|time| [&b"PXAT"[..], time]));
            block.push(command);
        } else {
            if clears {
                block.push(vec![&b"DEL"[..], key]);
                clears = false;
            }
            block.push(command);
            block.extend(deadline.map(|time| vec![&b"PEXPIREAT"[..], key, time]));
        }
        if block.len() > 1 {
            block.insert(0, vec![b"MULTI"]);
            block.push(vec![b"EXEC"]);
        }
        block.iter().for_each(|words| cluster.queue(words));
        count += block.len();
    }
    count
}

/// Returns the commands that add the items of an entry. Each is within the cluster's limits.
fn commands<'a>(key: &'a [u8], entry: &'a Entry, limits: Limits) -> Vec<Vec<&'a [u8]>> {
    let mut words = vec![[&b"SET"[..], b"HSET", b"SADD"][entry.kind as usize], key];
    for (field, value) in &entry.items {
        match entry.kind {
            Kind::String => words.push(value),
            Kind::Hash => words.extend([&field[..], value]),
            Kind::Set => words.push(field),
        }
    }
    pieces(words, limits.value_bytes)
}

/// Returns why the cluster has refused one key. An error with a code of its own concerns all keys,
/// and stops the batch.
fn refusal(cluster: &Server, reply: &Value) -> Result<Option<String>, ServerError> {
    match reply {
        Value::Array(replies) => {
            let mut refusals = replies.iter().map(|reply| refusal(cluster, reply));
            refusals.find_map(Result::transpose).transpose()
        }
        Value::Error(why) => match why.split(' ').next().unwrap_or_default() {
            "EXECABORT" | "WRONGTYPE" => Ok(Some(why.clone())),
            code if code.bytes().all(|byte| byte.is_ascii_uppercase()) => {
                Err(cluster.unexpected(reply))
            }
            _ => Ok(Some(why.clone())),
        },
        _ => Ok(None),
    }
}
