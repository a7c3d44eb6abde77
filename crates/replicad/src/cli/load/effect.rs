//! What a command does to its key, as far as repeating or reordering it is concerned.

use crate::cli::rows::Words;
use crate::model::parse_integer;

/// A class of commands that behave alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Replaces the key's value and deadline, with the caller's timestamp if there is one.
    SetString(Option<i64>),
    SetFields,
    RemoveFields,
    IncrementField,
    AddMembers,
    RemoveMembers,
    Increment,
    /// Sets or removes a deadline without a condition.
    SetDeadline,
    /// Replaces several strings.
    SetStrings,
    Delete,
    /// Any other command, such as a conditional write.
    Other,
}

impl Effect {
    pub(super) fn of(words: &Words) -> Self {
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        let is_expiry = |word: &[u8]| ["EX", "PX", "EXAT", "PXAT"].iter().any(|it| is(word, it));
        match (&words[0].to_ascii_uppercase()[..], &words[1..]) {
            (b"SET" | b"R.PUT", [_, _]) | (b"SETEX" | b"PSETEX", [_, _, _]) => {
                Self::SetString(None)
            }
            (b"SET", [_, _, option, _]) if is_expiry(option) => Self::SetString(None),
            (b"R.PUT", [_, _, option, time]) if is(option, "TIMESTAMP") => {
                parse_integer(time).map_or(Self::Other, |time| Self::SetString(Some(time)))
            }
            (b"HSET" | b"HMSET", [_, pairs @ ..]) if pairs.len() % 2 == 0 => Self::SetFields,
            (b"HDEL", _) => Self::RemoveFields,
            (b"HINCRBY", _) => Self::IncrementField,
            (b"SADD", _) => Self::AddMembers,
            (b"SREM", _) => Self::RemoveMembers,
            (b"INCR" | b"DECR" | b"INCRBY" | b"DECRBY", _) => Self::Increment,
            (b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT", [_, _]) | (b"PERSIST", _) => {
                Self::SetDeadline
            }
            (b"MSET", _) => Self::SetStrings,
            (b"DEL" | b"UNLINK", _) => Self::Delete,
            _ => Self::Other,
        }
    }

    /// Returns whether two executions leave the same state as one of them alone.
    pub(super) const fn is_idempotent(self) -> bool {
        !matches!(self, Self::Increment | Self::IncrementField | Self::Other)
    }

    /// Returns whether commands with this effect give the same result in any order.
    pub(super) const fn commutes(self) -> bool {
        matches!(
            self,
            Self::RemoveFields
                | Self::IncrementField
                | Self::AddMembers
                | Self::RemoveMembers
                | Self::Increment
        )
    }

    /// Returns whether a command replaces what an earlier one with this effect wrote to the same
    /// string or field.
    pub(super) const fn overwrites(self) -> bool {
        matches!(self, Self::SetString(_) | Self::SetFields)
    }

    /// Returns whether a command with this effect leaves the key's deadline as it is.
    pub(super) const fn keeps_deadline(self) -> bool {
        self.commutes() || matches!(self, Self::SetFields)
    }
}

/// Returns the fields that an `HSET` writes.
pub(super) fn fields(words: &Words) -> impl Iterator<Item = &[u8]> {
    words.iter().skip(2).step_by(2).map(Vec::as_slice)
}
