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

/// A request from a node's in-memory copy of a document (its *cache*) to the document's replicas.
///
/// The replicas store the document under one key, as a set of *chunks* (encoded deltas). The
/// operation reads the chunks that the cache lacks, and then applies any changes in its fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Operation {
    /// The dots that tell which chunks (encoded deltas) the sender already has, copied from
    /// [`Reply::frontier`] of the previous reply. A coordinator that has not seen all of these dots
    /// must fail the request.
    pub known: Vec<Dot>,
    /// An encoded delta to add to the stored document. It is not added if the stored document has a
    /// different type.
    pub changes: Option<Bytes>,
    /// A request to replace several stored chunks (encoded deltas) with one: the dots of the old
    /// chunks, and the new chunk, which is their join. Ignored if another node's compaction has
    /// already replaced one of the old chunks.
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
