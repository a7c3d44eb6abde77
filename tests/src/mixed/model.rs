//! The commands of the workload, and what one server replies to them.

use std::collections::{BTreeMap, BTreeSet};

/// Every string that the workload writes is a multiple of this number, and no counter reaches it.
pub(super) const STRING_UNIT: i64 = 1_000_000;

/// A Redis command without its key. Values, members and fields are numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command {
    /// `GET`
    Get,
    /// `SMEMBERS`
    Members,
    /// `HGETALL`
    Fields,
    /// `PEXPIRETIME`
    Deadline,
    /// `SET value`
    Set(i64),
    /// `SET value PX milliseconds`
    SetPx(i64, u64),
    /// `SET value NX`
    SetNx(i64),
    /// `SET value IFEQ expected`
    SetIfEq(i64, i64),
    /// `GETSET value`
    GetSet(i64),
    /// `GETDEL`
    GetDel,
    /// `DELEX IFEQ expected`
    DelIfEq(i64),
    /// `DEL`
    Del,
    /// `PEXPIRE milliseconds`
    Expire(u64),
    /// `PERSIST`
    Persist,
    /// `INCRBY increment`
    IncrBy(i64),
    /// `SADD member`
    SAdd(i64),
    /// `SREM member`
    SRem(i64),
    /// `HSET field value`
    HSet(i64, i64),
    /// `HDEL field`
    HDel(i64),
    /// `HINCRBY field increment`
    HIncrBy(i64, i64),
}

/// The reply to a command that was executed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// `OK`
    Ok,
    /// The key is absent, or the condition of a `SET` does not hold.
    Null,
    /// An integer, or the value of a string.
    Number(i64),
    /// The members of a set, or the fields and values of a hash in turn.
    List(Vec<i64>),
    /// `WRONGTYPE`
    WrongType,
}

/// The type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    String,
    Counter,
    Set,
    Hash,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Value {
    #[default]
    Absent,
    Number(i64),
    Set(BTreeSet<i64>),
    Hash(BTreeMap<i64, i64>),
}

/// An interval of virtual time in milliseconds, with both ends.
pub(super) type Span = (u64, u64);

/// A key on one server.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct State {
    pub(super) value: Value,
    /// The bounds of the deadline. A client does not know when a node added the time to live.
    pub(super) deadline: Option<Span>,
}

impl Command {
    /// Returns the command as a client would type it.
    pub fn line(self, key: &str) -> String {
        match self {
            Self::Get => format!("GET {key}"),
            Self::Members => format!("SMEMBERS {key}"),
            Self::Fields => format!("HGETALL {key}"),
            Self::Deadline => format!("PEXPIRETIME {key}"),
            Self::Set(value) => format!("SET {key} {value}"),
            Self::SetPx(value, ms) => format!("SET {key} {value} PX {ms}"),
            Self::SetNx(value) => format!("SET {key} {value} NX"),
            Self::SetIfEq(value, expected) => format!("SET {key} {value} IFEQ {expected}"),
            Self::GetSet(value) => format!("GETSET {key} {value}"),
            Self::GetDel => format!("GETDEL {key}"),
            Self::DelIfEq(expected) => format!("DELEX {key} IFEQ {expected}"),
            Self::Del => format!("DEL {key}"),
            Self::Expire(ms) => format!("PEXPIRE {key} {ms}"),
            Self::Persist => format!("PERSIST {key}"),
            Self::IncrBy(by) => format!("INCRBY {key} {by}"),
            Self::SAdd(member) => format!("SADD {key} {member}"),
            Self::SRem(member) => format!("SREM {key} {member}"),
            Self::HSet(field, value) => format!("HSET {key} {field} {value}"),
            Self::HDel(field) => format!("HDEL {key} {field}"),
            Self::HIncrBy(field, by) => format!("HINCRBY {key} {field} {by}"),
        }
    }

    pub(super) const fn is_read(self) -> bool {
        matches!(
            self,
            Self::Get | Self::Members | Self::Fields | Self::Deadline
        )
    }

    /// Returns whether the command is a compare-and-set when it runs on a string.
    pub(super) const fn is_conditional(self) -> bool {
        matches!(
            self,
            Self::SetNx(_)
                | Self::SetIfEq(..)
                | Self::GetSet(_)
                | Self::GetDel
                | Self::DelIfEq(_)
                | Self::IncrBy(_)
        )
    }

    pub(super) const fn deletes(self) -> bool {
        matches!(self, Self::Del | Self::GetDel | Self::DelIfEq(_))
    }

    pub(super) const fn changes_deadline(self) -> bool {
        matches!(self, Self::Expire(_) | Self::Persist)
    }

    /// Returns the type of the value that the command can create.
    pub(super) const fn creates(self) -> Option<Kind> {
        match self {
            Self::Set(_)
            | Self::SetPx(..)
            | Self::SetNx(_)
            | Self::SetIfEq(..)
            | Self::GetSet(_) => Some(Kind::String),
            Self::IncrBy(_) => Some(Kind::Counter),
            Self::SAdd(_) => Some(Kind::Set),
            Self::HSet(..) | Self::HIncrBy(..) => Some(Kind::Hash),
            _ => None,
        }
    }
}

impl State {
    /// Returns the state that the replies to a read of every type and of the deadline show, or
    /// `None` if no single state has those replies.
    pub(super) fn inspected(reads: &[Command], replies: &[Reply]) -> Option<Self> {
        let mut state = Self::default();
        for pair in reads.iter().zip(replies) {
            match pair {
                (Command::Get, Reply::Number(number)) => state.value = Value::Number(*number),
                (Command::Members, Reply::List(members)) if !members.is_empty() => {
                    state.value = Value::Set(members.iter().copied().collect());
                }
                (Command::Fields, Reply::List(list)) if !list.is_empty() => {
                    let fields = list.chunks_exact(2).map(|pair| (pair[0], pair[1]));
                    state.value = Value::Hash(fields.collect());
                }
                (Command::Deadline, Reply::Number(at)) => {
                    state.deadline = u64::try_from(*at).ok().map(|at| (at, at));
                }
                _ => {}
            }
        }
        let mut pairs = reads.iter().zip(replies);
        let agrees = pairs.all(|(read, reply)| state.execute(*read, (0, 0)) == *reply);
        agrees.then_some(state)
    }

    pub(super) const fn kind(&self) -> Option<Kind> {
        match self.value {
            Value::Absent => None,
            Value::Number(STRING_UNIT..) => Some(Kind::String),
            Value::Number(_) => Some(Kind::Counter),
            Value::Set(_) => Some(Kind::Set),
            Value::Hash(_) => Some(Kind::Hash),
        }
    }

    /// Narrows the deadline to the time that a node has reported, if that is within its bounds.
    pub(super) fn learn_deadline(&mut self, at: i64) {
        if let (Some((first, last)), Ok(at)) = (self.deadline, u64::try_from(at))
            && (first..=last).contains(&at)
        {
            self.deadline = Some((at, at));
        }
    }

    /// Executes a command at some time within `span`.
    pub(super) fn execute(&mut self, command: Command, span: Span) -> Reply {
        let after = |ms: u64| Some((span.0 + ms, span.1.saturating_add(ms)));
        let exists = self.value != Value::Absent;
        let reply = match command {
            Command::Deadline if !exists => Reply::Number(-2),
            Command::Deadline => Reply::Number(self.deadline.map_or(-1, |at| at.0.cast_signed())),
            Command::SetNx(_) if exists => Reply::Null,
            Command::Set(value) | Command::SetNx(value) => self.put(value, None),
            Command::SetPx(value, ms) => self.put(value, after(ms)),
            Command::Del => flag(std::mem::take(&mut self.value) != Value::Absent),
            Command::Expire(ms) => {
                self.deadline = after(ms);
                flag(exists)
            }
            Command::Persist => flag(self.deadline.take().is_some()),
            Command::Members | Command::SAdd(_) | Command::SRem(_) => self.on_set(command),
            Command::Fields | Command::HSet(..) | Command::HDel(_) | Command::HIncrBy(..) => {
                self.on_hash(command)
            }
            _ => self.on_string(command),
        };
        let is_empty = match &self.value {
            Value::Absent => true,
            Value::Number(_) => false,
            Value::Set(members) => members.is_empty(),
            Value::Hash(fields) => fields.is_empty(),
        };
        if is_empty {
            *self = Self::default();
        }
        reply
    }

    fn put(&mut self, value: i64, deadline: Option<Span>) -> Reply {
        self.value = Value::Number(value);
        self.deadline = deadline;
        Reply::Ok
    }

    fn on_string(&mut self, command: Command) -> Reply {
        let old = match self.value {
            Value::Absent => None,
            Value::Number(number) => Some(number),
            Value::Set(_) | Value::Hash(_) => return Reply::WrongType,
        };
        let old_reply = old.map_or(Reply::Null, Reply::Number);
        match command {
            Command::SetIfEq(value, expected) if old == Some(expected) => self.put(value, None),
            Command::SetIfEq(..) => Reply::Null,
            Command::DelIfEq(expected) if old == Some(expected) => {
                self.value = Value::Absent;
                flag(true)
            }
            Command::DelIfEq(_) => flag(false),
            Command::IncrBy(by) => {
                let sum = old.unwrap_or(0) + by;
                self.value = Value::Number(sum);
                Reply::Number(sum)
            }
            Command::GetSet(value) => {
                self.put(value, None);
                old_reply
            }
            Command::GetDel => {
                self.value = Value::Absent;
                old_reply
            }
            _ => old_reply,
        }
    }

    fn on_set(&mut self, command: Command) -> Reply {
        if self.value == Value::Absent {
            self.value = Value::Set(BTreeSet::new());
        }
        let Value::Set(members) = &mut self.value else {
            return Reply::WrongType;
        };
        match command {
            Command::SAdd(member) => flag(members.insert(member)),
            Command::SRem(member) => flag(members.remove(&member)),
            _ => Reply::List(members.iter().copied().collect()),
        }
    }

    fn on_hash(&mut self, command: Command) -> Reply {
        if self.value == Value::Absent {
            self.value = Value::Hash(BTreeMap::new());
        }
        let Value::Hash(fields) = &mut self.value else {
            return Reply::WrongType;
        };
        match command {
            Command::HSet(field, value) => flag(fields.insert(field, value).is_none()),
            Command::HDel(field) => flag(fields.remove(&field).is_some()),
            Command::HIncrBy(field, by) => {
                let value = fields.entry(field).or_default();
                *value += by;
                Reply::Number(*value)
            }
            _ => Reply::List(
                fields
                    .iter()
                    .flat_map(|(field, value)| [*field, *value])
                    .collect(),
            ),
        }
    }
}

fn flag(is_set: bool) -> Reply {
    Reply::Number(is_set.into())
}
