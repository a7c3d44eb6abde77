//! The cluster ID, which keeps the nodes and stores of different clusters apart.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

use crate::system::random;

/// The unique ID of a cluster: random bits that are generated at bootstrap.
///
/// Its text form has 32 hexadecimal digits. Messages and stores encode it as a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u128);

/// The error for text that is not a valid cluster ID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a cluster id must be 32 hexadecimal digits, but got {0:?}")]
pub struct ParseClusterIdError(String);

impl ClusterId {
    /// Returns a random ID for a new cluster.
    pub fn random() -> Self {
        Self(u128::from(random()) << 64 | u128::from(random()))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for ClusterId {
    type Err = ParseClusterIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_hex = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        match u128::from_str_radix(text, 16) {
            Ok(id) if is_hex => Ok(Self(id)),
            _ => Err(ParseClusterIdError(text.chars().take(64).collect())),
        }
    }
}

impl Serialize for ClusterId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u128(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for ClusterId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return u128::deserialize(deserializer).map(Self);
        }
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_id_is_read_as_it_is_written_and_nothing_else_is() {
        for id in [0, 1, u128::MAX, 0x0123_4567_89ab_cdef] {
            let id = ClusterId(id);
            assert_eq!(id.to_string().parse(), Ok(id));
            let json = serde_json::to_string(&id).expect("text");
            assert_eq!(json, format!("\"{id}\""));
            assert_eq!(serde_json::from_str::<ClusterId>(&json).ok(), Some(id));
            let bytes = postcard::to_stdvec(&id).expect("bytes");
            assert_eq!(postcard::from_bytes(&bytes), Ok(id));
        }
        let long = "0".repeat(33);
        for text in ["", "0", "+1234567890123456789012345678901", &long, "é"] {
            assert!(text.parse::<ClusterId>().is_err(), "{text:?}");
        }
    }
}
