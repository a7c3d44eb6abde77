//! The messages between a test and a node process. Each is one line of JSON.
//!
//! The upgrade test also exchanges them with the node program of the latest release.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The number of a request. The value of a put is generated from it, and is reported by it.
pub(crate) type Id = usize;

/// The values of each key on one node, in ascending order.
pub(crate) type Contents = BTreeMap<String, Vec<Id>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Store {
    Majority,
    Timestamped,
    Causal,
    Sibling,
    Gossip,
    /// The sibling store, replicated by gossip.
    GossipSibling,
}

/// The program's only argument.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) store: Store,
    pub(crate) node: u32,
    pub(crate) peers: Vec<(u32, String)>,
    pub(crate) disk: Disk,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Disk {
    Directory(PathBuf),
    /// A backend that obeys [`Command::DelayCommits`]. It does not survive a restart.
    Adjustable,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Command {
    Request(Request),
    /// Replies once the node serves requests.
    AwaitReady,
    CountKeys,
    /// Generates a timestamp. Only the timestamped store can.
    Timestamp,
    /// Reads the node's own copy of every key.
    Dump,
    /// Sets the duration of each commit, including a commit that has begun.
    DelayCommits {
        ms: u64,
    },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) key: String,
    pub(crate) action: Action,
    pub(crate) consistency: Consistency,
    /// The timestamp of a write. Only the timestamped store uses it.
    pub(crate) timestamp: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    Get,
    Put { bytes: usize },
    Delete,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Consistency {
    /// The store's default level.
    Default,
    Linearizable,
    /// The default level in a session, with its token unless the session is new.
    Session(Option<Vec<u8>>),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done {
        /// The values that a get has found.
        values: Vec<Id>,
        token: Option<Vec<u8>>,
    },
    Failed {
        error: String,
        may_take_effect: bool,
    },
    Keys(usize),
    Timestamp(u64),
    Contents(Contents),
}
