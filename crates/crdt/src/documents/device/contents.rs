//! The state of a document on a node, and all work that needs the document's type.
//!
//! A stored chunk is one byte for its kind, the [`Shape`] in four little-endian bytes, and a delta
//! in the compact format. These bytes are frozen.

use bytes::Bytes;
use core::any::Any;
use core::fmt::Debug;
use core::mem;

use super::error::DECODED;
use super::estimate::{Estimate, decoded_bytes};
use super::limits::{Limits, default_memory_limit};
use super::wire::encode_delta;
use super::{DocumentType, SyncError};
use crate::causal::inspect::{Inspection, find_unknown, inspect};
use crate::causal::{Causal, CausalReplica, Digest, Dot, Edit, ObjectId, ReplicaId};
use crate::codec::Shape;
use crate::codec::budget::Budget;
use crate::document::chunks::load;
use crate::document::error::unreadable;
use crate::document::format::decode_within;
use crate::document::incoming::{conflict, valid};
use crate::document::{DocumentError, Sizes};
use crate::lattice::{Difference as _, Lattice as _};

/// The kinds of chunk: new changes, and the join of other chunks.
const CHANGES: u8 = 0;
const COMPACTED: u8 = 1;

/// The bytes of a chunk before its delta.
const HEADER: usize = 5;

/// A generous bound on the memory that one encoded byte of a built-in type decodes to.
const MAX_EXPANSION: usize = 1 << 10;

/// An encoded delta, or `None` for an empty one. A join returns its effective delta.
type Encoded = Result<Option<Bytes>, SyncError>;

/// [`Contents`] without its type. An error of any method but `accept` calls for `clear`.
pub(super) trait AnyContents: Any + Debug + Send {
    /// Checks and joins a device's delta or saved file. An error changes nothing.
    fn accept(&mut self, bytes: &[u8], is_file: bool) -> Encoded;

    /// Joins stored chunks, and encodes the effect if `is_watched`.
    fn join_chunks(&mut self, chunks: &[Bytes], is_watched: bool) -> Encoded;

    fn digest(&self) -> Digest;

    /// Returns the changes that `theirs` lacks.
    fn catch_up(&self, theirs: &Digest) -> Result<Bytes, SyncError>;

    /// Returns a chunk with the changes that were accepted since the last call, if there are any.
    fn take_changes(&mut self) -> Encoded;

    /// Returns the join of `chunks` as one chunk, unless it is empty.
    fn compact(&mut self, chunks: &[Bytes]) -> Encoded;

    /// Takes a dot that has different values in two chunks.
    fn take_conflict(&mut self) -> Option<Dot>;

    /// See `Cache::memory_bytes`.
    fn memory_bytes(&self) -> usize;

    /// Returns the estimated sizes of the state alone.
    fn estimate(&self) -> Estimate;

    /// See `Cache::may_measure`.
    fn may_measure(&self, change_bytes: usize) -> bool;

    fn set_memory_limit(&mut self, bytes: usize);

    fn clear(&mut self);
}

/// A delta that has been decoded, and the memory that it takes.
struct Input<'a> {
    bytes: &'a [u8],
    memory: usize,
}

#[derive(Debug)]
pub(super) struct Contents<T> {
    id: ObjectId,
    limits: Limits,
    pub(super) state: Causal<T>,
    estimate: Estimate,
    /// The accepted changes that no request has carried yet.
    unstored: Causal<T>,
    /// The copy on which the application's code runs, so that a refused or failed edit leaves no
    /// trace.
    draft: Option<CausalReplica<T>>,
    conflict: Option<Dot>,
}

impl<T: DocumentType + Send> Contents<T> {
    pub(super) fn new(id: ObjectId, max_bytes: usize) -> Self {
        Self {
            id,
            limits: Limits {
                content_bytes: max_bytes,
                memory: default_memory_limit(max_bytes),
            },
            state: Causal::default(),
            estimate: Estimate::default(),
            unstored: Causal::default(),
            draft: None,
            conflict: None,
        }
    }

    /// Applies an edit of server code, unless it fails or panics. See `Cache::edit`.
    pub(super) fn edit<R, E>(
        &mut self,
        (last, random): (&mut Option<Dot>, u64),
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Result<(Result<R, E>, Option<Bytes>), SyncError> {
        let is_current = |dot: &Dot| self.state.context().last_counter(dot.replica) == dot.counter;
        let writer = last.filter(is_current);
        let writer = writer.map_or(ReplicaId(random), |dot| dot.replica);
        let mut draft = match self.draft.take().filter(|draft| draft.id() == writer) {
            Some(draft) => draft,
            None => self.new_draft(writer)?,
        };
        let (result, delta) = draft.change_returning(change);
        if result.is_err() {
            return Ok((result, None));
        }
        let news = self.accept_news(delta, None, usize::MAX)?;
        *last = Some(Dot::new(writer, self.state.context().last_counter(writer)));
        self.draft = Some(draft);
        Ok((result, news))
    }

    /// Reads each `Merged` field that `news` edits, in the draft, which it takes and returns. A
    /// merge that panics here would also panic for every reader.
    fn try_merges(&mut self, news: &Causal<T>) -> Result<Option<CausalReplica<T>>, SyncError> {
        if T::ALWAYS_DECODES || inspect(news.store(), news.context(), Inspection::Read).is_empty() {
            return Ok(None);
        }
        let mut draft = match self.draft.take() {
            Some(draft) => draft,
            // Nothing is written under this ID, which is as unlikely to be in use as a random one.
            None => self.new_draft(ReplicaId(self.id.0))?,
        };
        draft.join(news).map_err(SyncError::incompatible)?;
        inspect(draft.state().store(), news.context(), Inspection::Read);
        Ok(Some(draft))
    }

    fn new_draft(&self, writer: ReplicaId) -> Result<CausalReplica<T>, SyncError> {
        CausalReplica::resume(
            self.id,
            writer,
            self.state.clone(),
            crate::causal::Frontier::default(),
        )
        .map_err(SyncError::incompatible)
    }

    /// Joins `news`, unless it takes the document beyond a size limit or beyond `memory`.
    fn accept_news(&mut self, news: Causal<T>, input: Option<Input>, memory: usize) -> Encoded {
        if news.context().is_empty() {
            return Ok(None);
        }
        let limits = Limits {
            memory,
            ..self.limits
        };
        let (bytes, sizes) = Sizes::encode(&news)?;
        // A change is encoded less densely than a document, but not by this much.
        let most = limits.content_bytes.max(self.estimate.sizes.content_bytes);
        let is_too_large = |sizes: Sizes| sizes.content_bytes / 2 > most;
        if is_too_large(sizes) && is_too_large(sizes.with_largest_values(&news)) {
            return Err(SyncError::too_large(
                sizes.content_bytes,
                limits.content_bytes,
            ));
        }
        let mut budget = Budget::unlimited();
        if let Some(input) = input.filter(|it| it.bytes == bytes) {
            budget.spent = input.memory;
        } else {
            let _ = decode_within::<Causal<T>>(&bytes, &mut budget).map_err(unreadable)?;
        }
        let estimate = self.estimate.with_change(bytes.len(), budget.spent);
        if limits.hold(&estimate) {
            self.estimate = estimate;
        } else {
            self.estimate = self.measure_with(&news, limits)?;
        }
        self.join(&news);
        absorb(&mut self.unstored, news);
        Ok(Some(bytes.into()))
    }

    /// Measures the document with a change, and checks the limits.
    fn measure_with(&self, news: &Causal<T>, limits: Limits) -> Result<Estimate, SyncError> {
        let after = Estimate::measure(&self.state.clone().joined(news))?;
        if !limits.hold(&after) {
            let removed = self.state.live_of(news.context());
            let removes = removed.event_count() >= news.digest().live().event_count().max(1);
            limits.check(&Estimate::measure(&self.state)?, &after, removes)?;
        }
        Ok(after)
    }

    /// Decodes a device's delta or saved file.
    fn decode_input(
        &self,
        bytes: &[u8],
        is_file: bool,
        budget: &mut Budget,
    ) -> Result<Causal<T>, SyncError> {
        let decoded = if is_file {
            let held = (self.id, Default::default());
            load::<T>(bytes, Some(held), budget).map(|(file, _)| file.state)
        } else {
            decode_within(bytes, budget)
        };
        if let Err(DocumentError::OverMemoryLimit { size, limit }) = decoded {
            SyncError::check_limit(DECODED, size, limit)?;
        }
        Ok(valid(decoded?)?)
    }

    /// Joins a delta that the estimate already includes, and whose live events are new.
    fn join(&mut self, delta: &Causal<T>) {
        self.state.join_new(delta);
        if let Some(draft) = &mut self.draft
            && draft.join(delta).is_err()
        {
            self.draft = None;
        }
        if self.estimate.is_stale()
            && let Ok(estimate) = Estimate::measure(&self.state)
        {
            self.estimate = estimate;
        }
    }

    fn decode_chunks(
        &mut self,
        chunks: &[Bytes],
        budget: &mut Budget,
    ) -> Result<Causal<T>, SyncError> {
        let mut all = Causal::default();
        for chunk in chunks {
            let Some(([CHANGES | COMPACTED, shape @ ..], delta)) =
                chunk.split_first_chunk::<HEADER>()
            else {
                return Err(SyncError::incompatible("a chunk has a newer format"));
            };
            if u32::from_le_bytes(*shape) != Causal::<T>::SHAPE {
                return Err(SyncError::WrongType);
            }
            let delta = valid(decode_within(delta, budget)?)?;
            self.conflict = self.conflict.or_else(|| conflict(&all, &delta));
            absorb(&mut all, delta);
        }
        Ok(all)
    }
}

impl<T: DocumentType + Send> AnyContents for Contents<T> {
    fn accept(&mut self, bytes: &[u8], is_file: bool) -> Encoded {
        let mut budget = Budget::new(self.limits.memory);
        let (news, draft) = refusing_panics(|| {
            let mut news = self.decode_input(bytes, is_file, &mut budget)?;
            if !news.is_mostly_new(self.state.context()) {
                news = news.difference(&self.state);
            }
            // Nobody would have validated such a field, and newer nodes might fail to read it.
            if !T::IS_PLAIN_DATA
                && let Some(unknown) = find_unknown(news.store(), news.context())
            {
                return Err(SyncError::incompatible(format_args!(
                    "{unknown}; upgrade the node"
                )));
            }
            let draft = self.try_merges(&news)?;
            Ok((news, draft))
        })?;
        let memory = budget.spent;
        let input = (!is_file).then_some(Input { bytes, memory });
        let accepted = self.accept_news(news, input, self.limits.memory)?;
        if draft.is_some() {
            self.draft = draft;
        }
        Ok(accepted)
    }

    fn join_chunks(&mut self, chunks: &[Bytes], is_watched: bool) -> Encoded {
        if chunks.is_empty() {
            return Ok(None);
        }
        // One chunk may lack the changes that it builds on, but all together do not.
        let mut budget = Budget::unlimited();
        let all = self.decode_chunks(chunks, &mut budget)?;
        // A compacted chunk always repeats known dots, and its node has compared its parts.
        if chunks.iter().all(|chunk| chunk[0] == CHANGES) {
            self.conflict = self.conflict.or_else(|| conflict(&self.state, &all));
        }
        if !is_watched && self.draft.is_none() && self.state.context().is_empty() {
            self.estimate = Estimate::of_chunks(chunks.iter().map(Bytes::len).sum(), budget.spent);
            self.state = all;
            return Ok(None);
        }
        if all.is_mostly_new(self.state.context()) {
            let bytes = match chunks {
                [only] => only.slice(HEADER..),
                _ => encode_delta(&all)?,
            };
            self.estimate = self.estimate.with_change(bytes.len(), budget.spent);
            self.join(&all);
            return Ok(Some(bytes));
        }
        let news = all.difference(&self.state);
        if news.context().is_empty() {
            return Ok(None);
        }
        let bytes = encode_delta(&news)?;
        let memory = decoded_bytes::<T>(&bytes);
        self.estimate = self.estimate.with_change(bytes.len(), memory);
        self.join(&news);
        Ok(Some(bytes))
    }

    fn digest(&self) -> Digest {
        self.state.digest()
    }

    fn catch_up(&self, theirs: &Digest) -> Result<Bytes, SyncError> {
        Ok(encode_delta(&self.state.delta_since(theirs))?)
    }

    fn take_changes(&mut self) -> Encoded {
        encode_chunk(CHANGES, &mem::take(&mut self.unstored))
    }

    fn compact(&mut self, chunks: &[Bytes]) -> Encoded {
        encode_chunk(
            COMPACTED,
            &self.decode_chunks(chunks, &mut Budget::unlimited())?,
        )
    }

    fn take_conflict(&mut self) -> Option<Dot> {
        self.conflict.take()
    }

    fn memory_bytes(&self) -> usize {
        let copies = 1 + usize::from(self.draft.is_some());
        self.estimate.memory.saturating_mul(copies)
    }

    fn estimate(&self) -> Estimate {
        self.estimate
    }

    fn may_measure(&self, change_bytes: usize) -> bool {
        let memory = change_bytes.saturating_mul(MAX_EXPANSION);
        let worst = self.estimate.with_change(2 * change_bytes, memory);
        !self.limits.hold(&worst)
    }

    fn set_memory_limit(&mut self, bytes: usize) {
        self.limits.memory = bytes;
    }

    fn clear(&mut self) {
        *self = Self {
            limits: self.limits,
            ..Self::new(self.id, 0)
        };
    }
}

/// Returns whether two chunks belong to documents of one type.
pub fn is_same_type(chunk: &[u8], other: &[u8]) -> bool {
    chunk.get(1..HEADER) == other.get(1..HEADER)
}

fn encode_chunk<T: DocumentType>(kind: u8, delta: &Causal<T>) -> Encoded {
    if delta.context().is_empty() {
        return Ok(None);
    }
    let shape = Causal::<T>::SHAPE.to_le_bytes();
    let delta = encode_delta(delta)?;
    Ok(Some([&[kind][..], &shape, &delta].concat().into()))
}

/// Turns a panic of the application's decoder or merge into a refusal. `check` must not change the
/// state.
#[cfg(feature = "std")]
fn refusing_panics<R>(check: impl FnOnce() -> Result<R, SyncError>) -> Result<R, SyncError> {
    std::panic::catch_unwind(core::panic::AssertUnwindSafe(check)).unwrap_or_else(|_| {
        let reason = "the application's decoder or merge function panicked on the node";
        Err(SyncError::incompatible(reason))
    })
}

#[cfg(not(feature = "std"))]
fn refusing_panics<R>(check: impl FnOnce() -> Result<R, SyncError>) -> Result<R, SyncError> {
    check()
}

/// Joins `delta`, without copying it into an empty state.
fn absorb<T: DocumentType>(state: &mut Causal<T>, delta: Causal<T>) {
    if state.context().is_empty() {
        *state = delta;
    } else {
        state.join(&delta);
    }
}
