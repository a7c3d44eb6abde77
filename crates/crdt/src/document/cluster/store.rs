//! The requests of a cache to the key that holds its document. Their bytes are frozen.
//!
//! The key holds *chunks*, each under one dot of its coordinator. The document is their join.

use alloc::vec::Vec;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::causal::Dot;

/// The kind of request in which an [`Operation`] is sent, which decides how many replicas take
/// part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// Reads from one replica.
    Fetch,
    /// Reads from a quorum.
    Read,
    /// Writes to a quorum, even if the operation changes nothing.
    Write,
}

/// A request from a node's cache to the key that stores the document as *chunks* (encoded deltas).
/// It reads the chunks that the cache lacks, and then changes the key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Operation {
    /// The [frontier](Reply::frontier) of the previous reply. The request must fail unless its
    /// coordinator has seen these dots.
    pub known: Vec<Dot>,
    /// A chunk to add, unless the key holds a document of another type.
    pub changes: Option<Bytes>,
    /// The dots of chunks to replace, and the join of those chunks, which replaces them. Ignored if
    /// another cache has already replaced one of them.
    pub compaction: Option<(Vec<Dot>, Bytes)>,
    /// Whether to delete the document for ever.
    pub deletes: bool,
}

/// The result of an [`Operation`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The chunks that the cache lacked.
    pub chunks: Vec<Bytes>,
    /// The dot of each coordinator's last chunk, after the operation.
    pub frontier: Vec<Dot>,
    /// The chunks that the cache should replace with their join.
    pub to_compact: Vec<(Dot, Bytes)>,
    /// Whether the key has a deletion marker.
    pub is_deleted: bool,
}
