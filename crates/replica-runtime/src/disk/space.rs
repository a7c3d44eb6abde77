//! The keyspaces of a store.

use serde::{Deserialize, Serialize};
use std::fmt;

/// One of the two keyspaces of a store. The keyspaces are independent: a key can have a separate
/// entry in each.
///
/// The store treats both alike, and commits changes of both in one transaction. The keyspaces'
/// names are part of the file format. A node that replicates only one value type uses only
/// [`Strings`](Self::Strings), whatever that type is.
#[doc(alias = "keyspace")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Space {
    /// The first keyspace. The Redis server keeps its strings here.
    Strings,
    /// The second keyspace. The Redis server keeps its counters, sets and hashes here.
    Types,
}

impl Space {
    /// Both keyspaces.
    pub const ALL: [Self; 2] = [Self::Strings, Self::Types];

    /// Returns the keyspace's name on disk.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Strings => "strings",
            Self::Types => "types",
        }
    }
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
