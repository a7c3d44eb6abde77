//! The handle that changes, saves and synchronises a document.

#[cfg(feature = "json")]
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;
use core::ops::Deref;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::chunks::{Ancestry, load};
use super::format::{File, encode};
use super::fragments::replaceable;
use super::incoming::conflict;
use super::log::Log;
use super::sync::Links;
use super::{Crdt, DocumentError, Path, Paths};
use crate::causal::{Causal, CausalContext, CausalReplica, Edit, ObjectId, ReplicaId};
use crate::codec::budget::Budget;
use crate::codec::{Format, Shape};
use crate::lattice::Difference as _;

/// One device's copy of a replicated value of type `T`. It dereferences to `T` for reading. Each
/// `Document` value is called a *handle*. An application with a user interface wants a `Doc`
/// (feature `json`), which adds undo, patches and autosave.
///
/// | To | Call |
/// |---|---|
/// | create a document | `new` |
/// | get it on a second device | `open` with a saved file, or `with_id` and then sync |
/// | edit it | [`change`](Self::change), [`try_change`](Self::try_change) |
/// | store it | [`save`](Self::save) or [`changes_since`](Self::changes_since), `open` |
/// | follow it in a user interface | `view::Observer` (feature `json`) |
/// | undo and redo | `undo::History` (feature `json`) |
/// | sync through files | [`merge`](Self::merge) |
/// | sync over a network | [`sync_message`](Self::sync_message), [`receive`](Self::receive) |
///
/// `new`, `with_id` and `open` need the `getrandom` feature. Without it, use
/// [`new_with_random`](Self::new_with_random) and [`open_with_random`](Self::open_with_random). The
/// [module documentation](super) has an example.
///
/// **Restarts.** Each handle writes under its own random replica ID, which is never saved for
/// reuse. It is therefore safe to open an old backup, to copy a file to another device, and to open
/// one file twice. Sync brings back the changes that a peer has and the file lacks. A handle cannot
/// be cloned, because the clone would share its replica ID; open its saved bytes instead.
///
/// ```compile_fail,E0308
/// use crdt::{Document, MvCell};
/// fn twin(document: &Document<MvCell<u8>>) -> Document<MvCell<u8>> {
///     document.clone()
/// }
/// ```
///
/// **Cost.** A handle that only reads and syncs leaves nothing in the document. A handle that
/// writes adds 12 to 40 bytes to every copy, forever, so keep a handle open instead of opening one
/// per change. Among a million handles that write, two share an ID with a probability of 3 in 10^8.
///
/// For all peers together, a handle keeps at most 1,024 unacknowledged deltas with an encoded size
/// of at most 1 MiB. For each peer, it keeps the peer's name, a few integers, up to 128 recently
/// exchanged replica IDs and map keys, the reasons why changes were refused, and at most one
/// [`Digest`](crate::causal::Digest).
///
/// **Trust.** Checksums detect accidental damage. A peer can change or remove any data, so
/// authenticate the channel. Set a [memory limit](Self::with_memory_limit) for bytes from others.
///
/// **When not to use it.** A document is loaded in one piece, and a first sync sends it in one
/// message, of at most [`MAX_DOCUMENT_BYTES`](super::MAX_DOCUMENT_BYTES). Split larger data into
/// several documents, or use a [`MapReplica`](crate::store::MapReplica). A document does not
/// garbage-collect the tombstones of remove-wins types; a [`CausalReplica`] can.
#[derive(Debug)]
pub struct Document<T> {
    pub(crate) replica: CausalReplica<T>,
    pub(crate) log: Log<T>,
    pub(super) links: Links,
    memory_limit: usize,
    pub(super) ancestry: Ancestry,
    /// Counts the replacements of [fragments](super::fragments), which no delta shows.
    pub(super) replacements: u64,
    #[cfg(feature = "cluster")]
    pub(crate) templates: Templates,
    #[cfg(feature = "json")]
    pub(super) template_contents: Option<Box<super::template::Contents<T>>>,
}

/// The templates that were filled in through one handle.
#[cfg(feature = "cluster")]
#[derive(Debug, Default)]
pub(crate) struct Templates {
    pub(crate) digest: crate::causal::Digest,
    pub(crate) renamed: Vec<Renamed>,
}

/// The ID of a template, and another ID that version 0.1.2 gave to it.
#[cfg(feature = "cluster")]
#[derive(Debug, PartialEq)]
pub(crate) struct Renamed {
    pub(crate) current: ReplicaId,
    pub(crate) earlier: ReplicaId,
}

#[cfg(feature = "getrandom")]
impl<T: Crdt + Shape + Serialize + DeserializeOwned> Document<T> {
    /// Creates an empty document with a new random [ID](Self::id).
    ///
    /// Call this on one device only. Two calls create two documents, which refuse each other's
    /// data.
    ///
    /// # Errors
    /// [`DocumentError::NoRandomness`] if the operating system provides no random number.
    pub fn new() -> Result<Self, DocumentError> {
        Self::with_id(ObjectId(random()?))
    }

    /// Creates an empty copy of the document `id`. To get the contents, sync with another copy or
    /// [`merge`](Self::merge) a saved one.
    ///
    /// You can edit the copy before its first sync. Devices can also agree on a fixed ID and all
    /// call this function, so that none of them needs `new`.
    ///
    /// # Errors
    /// [`DocumentError::NoRandomness`] if the operating system provides no random number.
    pub fn with_id(id: ObjectId) -> Result<Self, DocumentError> {
        Ok(Self::new_with_random(id, random()?))
    }

    /// Opens the bytes that [`save`](Self::save) returned, on any device and at any earlier time.
    /// The bytes can also be concatenated [chunks](Self::changes_since).
    ///
    /// # Errors
    /// - [`DocumentError::Envelope`] or [`DocumentError::Invalid`] if `file` is not an intact saved
    ///   document of type `T`.
    /// - [`DocumentError::UnknownField`] or [`DocumentError::Incompatible`] if another version of
    ///   `T` wrote data that this version cannot hold.
    /// - [`DocumentError::DamagedChunk`] if only the start of `file` is intact.
    /// - [`DocumentError::NoRandomness`] if the operating system provides no random number.
    #[doc(alias = "load")]
    pub fn open(file: &[u8]) -> Result<Self, DocumentError> {
        Self::open_with_random(file, random()?)
    }

    /// Opens a file as [`open`](Self::open) does, unless its contents take more than `bytes` of
    /// memory. The handle keeps that [memory limit](Self::with_memory_limit).
    ///
    /// # Errors
    /// [`DocumentError::OverMemoryLimit`], and the errors of `open`.
    pub fn open_with_memory_limit(file: &[u8], bytes: usize) -> Result<Self, DocumentError> {
        Self::open_within(file, random()?, bytes)
    }
}

impl<T: Crdt + Shape + Serialize + DeserializeOwned> Document<T> {
    /// Creates an empty copy of the document `id`, with randomness from the caller.
    ///
    /// `random` becomes the replica ID. It must be a new, uniformly random number in every call,
    /// also after a reboot. Never pass a device ID or a stored number: a repeated number can lose
    /// data without an error.
    pub fn new_with_random(id: ObjectId, random: u64) -> Self {
        Self::from_replica(CausalReplica::new(id, ReplicaId(random)))
    }

    /// Opens the bytes that [`save`](Self::save) returned, with randomness from the caller.
    ///
    /// The rules of [`new_with_random`](Self::new_with_random) apply to `random`.
    ///
    /// # Errors
    /// - [`DocumentError::Envelope`] or [`DocumentError::Invalid`] if `file` is not an intact saved
    ///   document of type `T`.
    /// - [`DocumentError::UnknownField`] or [`DocumentError::Incompatible`] if another version of
    ///   `T` wrote data that this version cannot hold.
    /// - [`DocumentError::ReplicaIdReused`] if the file has changes that were made under `random`.
    pub fn open_with_random(file: &[u8], random: u64) -> Result<Self, DocumentError> {
        Self::open_within(file, random, usize::MAX)
    }

    fn open_within(file: &[u8], random: u64, memory_limit: usize) -> Result<Self, DocumentError> {
        let budget = &mut Budget::new(memory_limit);
        let (File { document, state }, ancestry) = load::<T>(file, None, budget)?;
        state.validate()?;
        let replica = ReplicaId(random);
        let reused = DocumentError::ReplicaIdReused { replica };
        if state.context().last_counter(replica) > 0 {
            return Err(reused);
        }
        let restored =
            CausalReplica::resume(document, replica, state, crate::causal::Frontier::default());
        let opened = Self::from_replica(restored.map_err(|_| reused)?);
        Ok(Self {
            memory_limit,
            ancestry,
            ..opened
        })
    }

    /// Returns the handle unchanged, because every handle writes [`Format::Compact`].
    #[must_use = "this returns the handle"]
    pub const fn with_format(self, _format: Format) -> Self {
        self
    }

    /// Limits the memory that one file or message may take when [`merge`](Self::merge) or
    /// [`receive`](Self::receive) decodes it. By default there is no limit, and a crafted input can
    /// take hundreds of times its size. `open_with_memory_limit` also limits the first file.
    ///
    /// Decoding estimates the heap memory of the values, and stops with
    /// [`DocumentError::OverMemoryLimit`] when the estimate exceeds `bytes`. The chunks of a file
    /// count together. While it runs, decoding can hold about four times the estimate. The estimate
    /// omits memory that your own `Deserialize` implementations add.
    ///
    /// The limit does not apply to the sum of several inputs, or to local edits.
    ///
    /// For each saved byte, pasted text takes about 1.3 bytes of heap, edited or rich text 7,
    /// structs and trees 14, and `OrJson` objects 20. These figures omit allocator overhead, and
    /// come from `cargo test -p crdt --test cases memory_limit -- --nocapture` on a 64-bit machine.
    ///
    /// ```
    /// use crdt::document::DocumentError;
    /// use crdt::{Document, Text};
    ///
    /// let mut large = Document::<Text>::new()?;
    /// large.change(|text| text.push_str(&"tea ".repeat(1_000)));
    /// let mut careful = Document::<Text>::with_id(large.id())?.with_memory_limit(1_000);
    /// let merged = careful.merge(&large.save()?);
    /// assert!(matches!(merged, Err(DocumentError::OverMemoryLimit { limit: 1_000, .. })));
    /// # Ok::<(), DocumentError>(())
    /// ```
    #[must_use = "this returns the handle"]
    pub const fn with_memory_limit(mut self, bytes: usize) -> Self {
        self.memory_limit = bytes;
        self
    }

    /// Returns the ID that all copies of this document share.
    pub const fn id(&self) -> ObjectId {
        self.replica.object()
    }

    /// Returns the document as bytes. Equal copies give equal bytes, unless they have
    /// [unknown fields](crate::causal::Unknown).
    ///
    /// To survive a crash, write the bytes to a temporary file, fsync it, and rename it.
    ///
    /// # Errors
    /// - [`DocumentError::Envelope`] if the document is too large or too deeply nested to be opened
    ///   again, or if a value with `#[derive(Value)]` would decode to a different value, as
    ///   `Some(None)` does.
    /// - [`DocumentError::UnsupportedValue`] if one of your values cannot be stored and read back.
    ///   To detect this, `save` decodes the bytes that it has just encoded. It skips the check if
    ///   `T` consists only of this crate's CRDTs, structs with `#[derive(Crdt)]`, types with
    ///   `#[derive(Value)]`, `Unknown`, scalars, `Float`, strings and `Option`s, with no recursive
    ///   or added field, `Merged`, `OneOf`, tuple or `Vec`. A derived value may hold the last two.
    pub fn save(&self) -> Result<Vec<u8>, DocumentError> {
        let file = File {
            document: self.id(),
            state: self.replica.state(),
        };
        encode::<File<Causal<T>>>(&file)
    }

    /// Edits the document, and returns the result of the closure.
    ///
    /// Peers see all edits of one call together. If the closure returns an error or panics, the
    /// edits that it has completed stay, and are saved and synced like any others. To discard them
    /// instead, use [`try_change`](Self::try_change).
    pub fn change<R>(&mut self, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        let mut delta = Causal::default();
        let is_logged = self.is_logged();
        let estimate = self.log.take_estimate();
        let guard = SkipOnPanic(&mut self.log);
        let (result, is_changed) = (self.replica).change_into(&mut delta, is_logged, change);
        mem::forget(guard);
        if is_changed && is_logged {
            self.log.push(None, delta, estimate);
        } else if is_changed {
            self.log.skip();
        }
        result
    }

    /// Edits the document as a transaction: if the closure returns an error or panics, the document
    /// is unchanged.
    ///
    /// The closure edits a clone, which takes up to linear time in the size of the document. A
    /// single edit that fails changes nothing, so it needs only [`change`](Self::change).
    ///
    /// # Errors
    /// The error of the closure.
    #[doc(alias = "transaction")]
    pub fn try_change<R, E>(
        &mut self,
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Result<R, E> {
        let estimate = self.log.take_estimate();
        let mut draft = self.replica.draft();
        let (result, delta) = draft.change_returning(change);
        if result.is_ok() {
            self.replica = draft;
            self.record(None, delta, estimate);
        }
        result
    }

    /// Edits like [`try_change`](Self::try_change), if possible in place. `before` must have the
    /// same events as the state.
    #[cfg(feature = "json")]
    pub(crate) fn try_change_from<R, E>(
        &mut self,
        before: &Causal<T>,
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Result<R, E> {
        // Equal events do not imply the same actor of a `Merged` field.
        if !T::ALWAYS_DECODES {
            return self.try_change(change);
        }
        let estimate = self.log.take_estimate();
        let (result, delta) = self.replica.transact(before, change)?;
        self.record(None, delta, estimate);
        Ok(result)
    }

    /// Merges another saved copy of this document, and returns the paths of the changed values as
    /// [`receive`](Self::receive) does. `file` can also hold incremental saves (*chunks*) from
    /// [`changes_since`](Self::changes_since), provided that this handle has already opened, merged
    /// or written all chunks that precede them.
    ///
    /// Merging decodes the whole file, except the leading chunks that this handle has opened or
    /// merged before. A file that has only grown since then costs little more than its new chunks.
    ///
    /// # Errors
    /// - [`DocumentError::Envelope`] or [`DocumentError::Invalid`] if `file` is not an intact saved
    ///   document of type `T`.
    /// - [`DocumentError::UnknownField`] or [`DocumentError::Incompatible`] if another version of
    ///   `T` wrote data that this version cannot hold.
    /// - [`DocumentError::WrongDocument`] if `file` is a copy of another document.
    /// - [`DocumentError::ReplicaIdReused`] if the copies reveal that two handles had one ID.
    /// - [`DocumentError::OverMemoryLimit`] if `file` exceeds the handle's memory limit.
    pub fn merge(&mut self, file: &[u8]) -> Result<Vec<Path>, DocumentError> {
        let held = (self.id(), self.known_chunks());
        let (File { document, state }, ancestry) = load::<T>(file, Some(held), &mut self.budget())?;
        self.check_document(document)?;
        if let Some(dot) = conflict(self.replica.state(), &state) {
            return Err(DocumentError::ReplicaIdReused {
                replica: dot.replica,
            });
        }
        let mut paths = Paths::in_whole_state();
        self.join(None, &state, Some(&mut paths))?;
        self.ancestry = ancestry;
        Ok(paths.into_vec())
    }

    /// Makes this handle a copy of the document `id`, with the same contents.
    #[cfg(all(feature = "cluster", feature = "json"))]
    pub(crate) const fn rebind(&mut self, id: ObjectId) {
        self.replica.set_object(id);
    }

    fn from_replica(replica: CausalReplica<T>) -> Self {
        Self {
            replica,
            log: Log::default(),
            links: Links::default(),
            memory_limit: usize::MAX,
            ancestry: Ancestry::default(),
            replacements: 0,
            #[cfg(feature = "cluster")]
            templates: Templates::default(),
            #[cfg(feature = "json")]
            template_contents: None,
        }
    }

    /// Returns the budget for one file or message.
    pub(super) const fn budget(&self) -> Budget {
        Budget::new(self.memory_limit)
    }

    pub(super) fn check_document(&self, found: ObjectId) -> Result<(), DocumentError> {
        let expected = self.id();
        if found == expected {
            Ok(())
        } else {
            Err(DocumentError::WrongDocument { expected, found })
        }
    }

    /// Joins a state, or a delta that leaves no gap, and adds the changed paths to `paths`.
    pub(crate) fn join(
        &mut self,
        origin: Option<ReplicaId>,
        other: &Causal<T>,
        paths: Option<&mut Paths>,
    ) -> Result<(), DocumentError> {
        other.validate()?;
        let news = other.difference(self.replica.state());
        self.join_news(&news, paths)?;
        self.record(origin, news, None);
        if !T::IS_PLAIN_DATA {
            let dots = replaceable::<T>(self, other);
            if !dots.is_empty() {
                self.replica.replace_events(other, &dots);
                self.replacements += 1;
            }
        }
        Ok(())
    }

    /// Joins like [`join`](Self::join) the delta of a message, which usually needs no difference.
    /// [`Log::push`] takes the `estimate`.
    pub(crate) fn join_message(
        &mut self,
        origin: ReplicaId,
        delta: Causal<T>,
        estimate: Option<usize>,
        paths: Option<&mut Paths>,
    ) -> Result<(), DocumentError> {
        // An acknowledgement has no events.
        if delta.context().is_empty() {
            return Ok(delta.validate()?);
        }
        if !delta.is_mostly_new(self.replica.state().context()) {
            return self.join(Some(origin), &delta, paths);
        }
        delta.validate()?;
        self.join_news(&delta, paths)?;
        self.record(Some(origin), delta, estimate);
        Ok(())
    }

    /// Joins a valid delta whose live events are all new.
    fn join_news(
        &mut self,
        news: &Causal<T>,
        mut paths: Option<&mut Paths>,
    ) -> Result<(), DocumentError> {
        let mut added = CausalContext::default();
        if let Some(paths) = &mut paths {
            let obsolete = news.context().intersection(self.replica.state().context());
            if !obsolete.is_empty() {
                self.replica.locate(&obsolete, paths);
            }
            added = news.context().difference(&obsolete);
        }
        let replica = self.replica.id();
        let joined = self.replica.join_new(news);
        joined.map_err(|_| DocumentError::ReplicaIdReused { replica })?;
        if let Some(paths) = paths.filter(|_| !news.is_bottom()) {
            self.replica.locate(&added, paths);
        }
        Ok(())
    }

    /// Starts a new version, unless `delta` is empty.
    #[inline]
    fn record(&mut self, origin: Option<ReplicaId>, delta: Causal<T>, estimate: Option<usize>) {
        if delta.context().is_empty() {
            return;
        }
        if self.is_logged() {
            self.log.push(origin, delta, estimate);
        } else {
            self.log.skip();
        }
    }

    /// Returns `true` if a peer, an observer or an incremental save needs the deltas.
    fn is_logged(&self) -> bool {
        !self.links.is_empty() || self.log.is_followed()
    }
}

/// A panic loses the delta. The log that is then left makes every peer compare digests.
struct SkipOnPanic<'a, T: Crdt + Serialize>(&'a mut Log<T>);

impl<T: Crdt + Serialize> Drop for SkipOnPanic<'_, T> {
    fn drop(&mut self) {
        self.0.skip();
    }
}

impl<T> Deref for Document<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.replica
    }
}

#[cfg(feature = "getrandom")]
fn random() -> Result<u64, DocumentError> {
    getrandom::u64().map_err(|error| DocumentError::NoRandomness {
        reason: alloc::format!("{error}"),
    })
}
