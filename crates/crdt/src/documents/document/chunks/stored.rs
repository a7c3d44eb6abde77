//! The stored form of chunks, and the check that none is missing. The fields are frozen.
//!
//! A causal context shows no gap if a lost chunk only removed data, so chunks name each other.
//!
//! **Invariant.** A chunk's ID is a handle and one of its versions. A whole chunk has the state of
//! that version. So has a delta, together with the chunks that it follows.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::hash::BuildHasher as _;
use foldhash::fast::FixedState;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::causal::{Causal, Crdt, ObjectId, ReplicaId};
use crate::codec::budget::Budget;
use crate::codec::compact::{self, Tables};
use crate::codec::envelope::DOCUMENT_CHUNK;
use crate::codec::{Enveloped, Shape};
use crate::collections::sort::collect_tree;
use crate::document::DocumentError;
use crate::document::error::refused;
use crate::document::format::{File, decode};
use crate::document::frame::{self, Damage};
use crate::document::incoming::valid;
use crate::lattice::Lattice as _;

/// The smallest unit that a disk writes.
const SECTOR: usize = 512;

/// The most digests that an ancestry keeps. Each file takes two.
const MOST_DIGESTS: usize = 128;

type ChunkId = (ReplicaId, u64);

/// The payload of a chunk's frame. `S` is a [`Causal`] state or a reference to one.
#[derive(Serialize, Deserialize)]
pub(super) struct Contents<S> {
    pub(super) header: Header,
    pub(super) state: S,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) id: ChunkId,
    /// Only a whole chunk names its document.
    pub(super) document: Option<ObjectId>,
    /// The chunks that a whole chunk includes, or that a delta follows.
    pub(super) others: Vec<ChunkId>,
}

impl<S: Shape> Shape for Contents<S> {
    const SHAPE: u32 = S::SHAPE;
    const ALWAYS_DECODES: bool = S::ALWAYS_DECODES;
    const IS_PLAIN_DATA: bool = S::IS_PLAIN_DATA;
}

impl<S: Shape> Enveloped for Contents<S> {
    const KIND: u16 = DOCUMENT_CHUNK;
}

/// The chunks that a state includes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ancestry {
    /// The latest included version of each handle.
    versions: BTreeMap<ReplicaId, u64>,
    /// The chunks that stand for all that the handle was opened from.
    pub(in crate::documents::document) opened_from: Vec<ChunkId>,
    /// The [digests](Stored::digests) of the chunks that the handle has recently loaded, oldest
    /// first. An ID alone would not do, because two copies of one process can use the same IDs.
    loaded: Vec<u64>,
}

impl Ancestry {
    pub(super) fn version_of(&self, handle: ReplicaId) -> Option<u64> {
        self.versions.get(&handle).copied()
    }

    pub(super) fn includes(&self, (handle, version): ChunkId) -> bool {
        self.version_of(handle) >= Some(version)
    }

    pub(super) fn included(&self) -> Vec<ChunkId> {
        self.versions
            .iter()
            .map(|(handle, version)| (*handle, *version))
            .collect()
    }

    pub(super) fn include(&mut self, (handle, version): ChunkId) {
        let latest = self.versions.entry(handle).or_default();
        *latest = version.max(*latest);
    }

    /// Records that the state includes the chunks with these digests. Returns how many of them it
    /// had loaded before.
    fn note_loaded(&mut self, digests: &[u64]) -> usize {
        let known = digests.iter().rposition(|it| self.loaded.contains(it));
        // The same file may return with more chunks, and other files may start with its first.
        for digest in digests.first().into_iter().chain(digests.last()) {
            self.loaded.retain(|it| it != digest);
            self.loaded.push(*digest);
        }
        self.loaded
            .drain(..self.loaded.len().saturating_sub(MOST_DIGESTS));
        known.map_or(0, |last| last + 1)
    }
}

/// The intact chunks of a store, each with its bytes.
pub(super) struct Stored<'a>(Vec<(Header, &'a [u8])>);

impl<'a> Stored<'a> {
    /// Splits `bytes` into chunks, and drops a torn last one. Returns `None` if the bytes do not
    /// start with an intact chunk.
    pub(crate) fn read(
        mut bytes: &'a [u8],
        budget: &mut Budget,
    ) -> Result<Option<Self>, DocumentError> {
        let mut chunks = Vec::new();
        while frame::kind_of(bytes) == Some(DOCUMENT_CHUNK as u8)
            && let Ok(frame) = frame::read(bytes)
        {
            let (header, _) =
                compact::decode(frame.payload, &mut Tables::new(0), budget).map_err(refused)?;
            chunks.push((header, &bytes[..bytes.len() - frame.rest.len()]));
            bytes = frame.rest;
        }
        if chunks.is_empty() {
            return Ok(None);
        }
        if !is_torn(bytes) {
            return Err(DocumentError::DamagedChunk {
                intact_len: Self(chunks).bytes(),
            });
        }
        Ok(Some(Self(chunks)))
    }

    /// Returns `true` if `known` includes these chunks and all that they name.
    pub(super) fn is_within(&self, known: &Ancestry) -> bool {
        let named = self.0.iter().flat_map(|(header, _)| &header.others);
        self.ids()
            .chain(named.copied())
            .all(|id| known.includes(id))
    }

    fn ids(&self) -> impl Iterator<Item = ChunkId> {
        self.0.iter().map(|(header, _)| header.id)
    }

    /// Returns for each chunk a digest of it and of those before it.
    fn digests(&self) -> Vec<u64> {
        let mut digest = 0;
        let extend = |(header, bytes): &(Header, &[u8])| {
            let checksum = bytes.last_chunk::<4>();
            digest = FixedState::default().hash_one((digest, header.id, bytes.len(), checksum));
            digest
        };
        self.0.iter().map(extend).collect()
    }

    /// Returns the size of all chunks.
    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|(_, bytes)| bytes.len()).sum()
    }

    /// Returns the size of the largest whole chunk.
    pub(super) fn whole_bytes(&self) -> usize {
        let wholes = self.0.iter().filter(|(it, _)| it.document.is_some());
        wholes.map(|(_, bytes)| bytes.len()).max().unwrap_or(0)
    }

    /// Adds these chunks to `known`, unless a delta follows a chunk that is in neither.
    pub(super) fn extend(&self, mut known: Ancestry) -> Result<Ancestry, DocumentError> {
        for (header, _) in &self.0 {
            if header.document.is_some() {
                known.include(header.id);
                for id in &header.others {
                    known.include(*id);
                }
            }
        }
        // Each delta with its unchecked predecessors. It waits under the first that is unknown.
        let mut ready: Vec<_> = self.deltas().map(|it| (it.id, &it.others[..])).collect();
        let mut waiting = BTreeMap::<ChunkId, Vec<_>>::new();
        while let Some((id, after)) = ready.pop() {
            if let Some(at) = after.iter().position(|it| !known.includes(*it)) {
                waiting
                    .entry(after[at])
                    .or_default()
                    .push((id, &after[at..]));
                continue;
            }
            known.include(id);
            while let Some((&reached, _)) = waiting.range((id.0, 0)..=id).next() {
                ready.extend(waiting.remove(&reached).unwrap_or_default());
            }
        }
        if waiting.is_empty() {
            Ok(known)
        } else {
            Err(DocumentError::MissingChunk)
        }
    }

    /// Returns the chunks that no delta follows.
    fn latest(&self) -> Vec<ChunkId> {
        let followed: BTreeSet<_> = collect_tree(self.deltas().flat_map(|it| &it.others));
        self.ids().filter(|id| !followed.contains(id)).collect()
    }

    fn deltas(&self) -> impl Iterator<Item = &Header> {
        self.0
            .iter()
            .map(|(it, _)| it)
            .filter(|it| it.document.is_none())
    }
}

/// Returns `true` if `tail` can be what a crash has left of one append. The file may have its new
/// size, and zeros in place of any sectors.
fn is_torn(tail: &[u8]) -> bool {
    let written = tail
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1);
    let has_hole =
        tail.first() == Some(&0) || tail.split(|byte| *byte != 0).any(|it| it.len() >= SECTOR);
    let is_last = !(tail.windows(frame::START.len()).skip(1)).any(|it| it == frame::START);
    let is_one_frame = frame::size_of(tail).is_none_or(|size| size >= written);
    frame::read(tail).is_err()
        && (frame::read(&tail[..written]) == Err(Damage::Torn)
            || has_hole && is_last && is_one_frame)
}

/// Decodes a saved file or concatenated chunks, for a new handle or for merging into the handle
/// with the document and the chunks `held`. Also returns the ancestry that the handle has then.
///
/// The result lacks the leading chunks that the handle has loaded before.
pub(crate) fn load<T: Crdt + Shape + DeserializeOwned>(
    bytes: &[u8],
    held: Option<(ObjectId, Ancestry)>,
    budget: &mut Budget,
) -> Result<(File<Causal<T>>, Ancestry), DocumentError> {
    let (mut document, known) = held.unzip();
    let Some(chunks) = Stored::read(bytes, budget)? else {
        return Ok((decode(bytes, budget)?, known.unwrap_or_default()));
    };
    for found in chunks.0.iter().filter_map(|(header, _)| header.document) {
        let expected = *document.get_or_insert(found);
        if found != expected {
            return Err(DocumentError::WrongDocument { expected, found });
        }
    }
    let document = document.ok_or(DocumentError::MissingChunk)?;
    let mut ancestry = chunks.extend(known.unwrap_or_else(|| Ancestry {
        opened_from: chunks.latest(),
        ..Ancestry::default()
    }))?;
    let new = &chunks.0[ancestry.note_loaded(&chunks.digests())..];
    // The first chunk is usually the large one.
    let Some((first, rest)) = new.split_at_checked(1) else {
        let state = Causal::default();
        return Ok((File { document, state }, ancestry));
    };
    let mut state = join_all::<T>(first, budget)?;
    if !rest.is_empty() {
        state.join(&join_all(rest, budget)?);
    }
    Ok((File { document, state }, ancestry))
}

/// Joins one or more chunks in halves. One by one, crafted chunks could take quadratic time.
fn join_all<T: Crdt + Shape + DeserializeOwned>(
    chunks: &[(Header, &[u8])],
    budget: &mut Budget,
) -> Result<Causal<T>, DocumentError> {
    match chunks.split_at(chunks.len() / 2) {
        ([], [(_, bytes)]) => valid(decode::<Contents<Causal<T>>>(bytes, budget)?.state),
        (first, second) => Ok(join_all::<T>(first, budget)?.joined(&join_all(second, budget)?)),
    }
}
