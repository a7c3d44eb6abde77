//! Parsing of IDs from the text that `Display` prints.

use core::str::FromStr;

use crate::causal::{Dot, ObjectId, ReplicaId};

/// The error returned when text is not an [`ObjectId`], a [`ReplicaId`] or a [`Dot`].
///
/// Each of those types parses from the text that its `Display` prints.
///
/// ```
/// use crdt::causal::Dot;
/// use crdt::{ObjectId, ReplicaId};
///
/// assert_eq!("3.7".parse(), Ok(Dot::new(ReplicaId(3), 7)));
/// assert!("3.7".parse::<ObjectId>().is_err());
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid ID: expected {0}")]
pub struct ParseIdError(&'static str);

impl FromStr for ObjectId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let invalid = ParseIdError("a decimal number below 2^64");
        text.parse().map(Self).or(Err(invalid))
    }
}

impl FromStr for ReplicaId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let invalid = ParseIdError("a 64-bit replica ID such as `3` or `2~0001beef`");
        let Some((high, low)) = text.split_once('~') else {
            return text.parse().map(Self).or(Err(invalid));
        };
        match (high.parse::<u32>(), u64::from_str_radix(low, 16), low.len()) {
            (Ok(high), Ok(low), 8) => Ok(Self(u64::from(high) << 32 | low)),
            _ => Err(invalid),
        }
    }
}

impl FromStr for Dot {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let invalid = ParseIdError("a replica ID, `.` and a counter below 2^64, such as `3.7`");
        let (replica, counter) = text.split_once('.').ok_or(invalid)?;
        let counter = counter.parse().or(Err(invalid))?;
        Ok(Self::new(replica.parse()?, counter))
    }
}
