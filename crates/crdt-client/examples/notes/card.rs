//! A type that nodes, Rust devices and browsers share. `web/tests/card` exports it.

use crdt::{Crdt, Merge, Merged, Register, Text, Unknown};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Crdt)]
pub(crate) struct Card {
    pub(crate) header: Header,
    pub(crate) body: Text,
    pub(crate) stars: Register<u8>,
    pub(crate) guests: Merged<Guests>,
    pub(crate) rest: Unknown,
}

#[derive(Crdt)]
pub(crate) struct Header {
    pub(crate) title: Text,
    pub(crate) rest: Unknown,
}

/// A two-phase set: a guest who was banned never returns.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Guests {
    pub(crate) invited: BTreeSet<String>,
    pub(crate) banned: BTreeSet<String>,
}

impl Merge for Guests {
    fn merge(&mut self, other: &Self) {
        self.invited.extend(other.invited.iter().cloned());
        self.banned.extend(other.banned.iter().cloned());
    }
}
