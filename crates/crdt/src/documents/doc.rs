//! The handle for applications.

#[cfg(feature = "cluster")]
mod cluster;

use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::causal::{Crdt, Edit, ObjectId};
use crate::codec::Shape;
use crate::document::{Chunk, Document, DocumentError, Path, SavePoint, Sizes};
use crate::sequence::Unit;
use crate::traits::undo::Undo;
use crate::traits::view::{Patch, View, ViewError};
use crate::undo::History;
use crate::view::plain_change::PlainChange;

/// One device's copy of a replicated value of type `T`, with undo, patches and autosave. It
/// dereferences to `T` for reading.
///
/// | To | Call |
/// |---|---|
/// | create a document | `new` |
/// | get it on a second device | `open` with a saved file, or `with_id` and then sync |
/// | add initial content once | [`fill_template`](Self::fill_template), [`freeze_template`](Self::freeze_template) |
/// | edit it | [`change`](Self::change), [`amend`](Self::amend), [`try_change`](Self::try_change), [`change_plain`](Self::change_plain) |
/// | revert this user's edits | [`undo`](Self::undo), [`redo`](Self::redo) |
/// | follow it in a user interface | [`patches`](Self::patches) |
/// | store it | [`save`](Self::save), or [`autosave`](Self::autosave) after each change |
/// | compare and restore saved versions | [`patches_to`](Self::patches_to), [`restore_version`](Self::restore_version) |
/// | sync through files | [`merge`](Self::merge) |
/// | sync over a network | [`sync_message`](Self::sync_message), [`receive`](Self::receive) |
///
/// Positions in a text count Unicode scalar values (`char`s), in edits, cursors and patches alike.
/// Only Quill deltas, and the methods that take a [`Unit`], count otherwise.
///
/// ```
/// use crdt::{Doc, Text};
///
/// let mut ada = Doc::<Text>::new()?;
/// ada.fill_template(&"buy")?;
/// let mut ben = Doc::<Text>::open(&ada.save()?)?;
/// ada.change(|text| text.push_str(" tea"));
/// ben.change(|text| text.insert(0, "Please "))?;
/// ada.merge(&ben.save()?)?;
/// assert_eq!(ada.to_string(), "Please buy tea");
/// ada.undo();
/// assert_eq!(ada.to_string(), "Please buy");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// A `Doc` wraps a [`Document`], whose rules on restarts and trust apply.
/// `new`, `with_id` and `open` need the `getrandom` feature. Without it, or to set a memory limit,
/// convert a `Document` with `Doc::from`.
///
/// **Cost.** From its first edit or patch on, a handle keeps a second copy of the state, which
/// shares the unedited parts of lists and maps. It also keeps the content that its last 1,000 undo
/// steps have removed. Undo steps are not saved.
pub struct Doc<T> {
    document: Document<T>,
    history: Option<History<T>>,
    saved: SavePoint,
}

#[cfg(feature = "getrandom")]
impl<T: Crdt + Shape + Serialize + DeserializeOwned> Doc<T> {
    /// Creates an empty document with a new random [ID](Self::id).
    ///
    /// Call this on one device only. Two calls create two documents, which refuse each other's
    /// data.
    ///
    /// # Errors
    /// [`DocumentError::NoRandomness`] if the operating system provides no random number.
    pub fn new() -> Result<Self, DocumentError> {
        Document::new().map(Self::from)
    }

    /// Creates an empty copy of the document `id`, which you can edit before its first sync.
    ///
    /// # Errors
    /// [`DocumentError::NoRandomness`] if the operating system provides no random number.
    pub fn with_id(id: ObjectId) -> Result<Self, DocumentError> {
        Document::with_id(id).map(Self::from)
    }

    /// Opens the bytes from [`save`](Self::save) or [`autosave`](Self::autosave), on any device and
    /// at any later time.
    ///
    /// # Errors
    /// The errors of [`Document::open`].
    #[doc(alias = "load")]
    pub fn open(file: &[u8]) -> Result<Self, DocumentError> {
        Document::open(file).map(Self::from)
    }
}

impl<T: Crdt + Shape + Serialize + DeserializeOwned> Doc<T> {
    /// Returns the ID that all copies of this document share.
    pub const fn id(&self) -> ObjectId {
        self.document.id()
    }

    /// Returns the underlying document.
    pub const fn document(&self) -> &Document<T> {
        &self.document
    }

    /// Returns the underlying document. Its changes appear in the patches, but are no undo steps,
    /// so use it for imports and other edits that the user did not make.
    pub const fn document_mut(&mut self) -> &mut Document<T> {
        &mut self.document
    }

    /// Returns the whole document as bytes, which also serve as a version to restore later.
    ///
    /// # Errors
    /// The errors of [`Document::save`].
    pub fn save(&self) -> Result<Vec<u8>, DocumentError> {
        self.document.save()
    }

    /// Measures the content and the history, which a sync server limits.
    ///
    /// # Errors
    /// The errors of [`Document::encoded_sizes`].
    pub fn encoded_sizes(&self) -> Result<Sizes, DocumentError> {
        self.document.encoded_sizes()
    }

    /// Brings a file up to date, usually by appending under 100 bytes for a keystroke.
    ///
    /// - `file_len` is the current size of the file, or 0 if there is none.
    /// - `read` returns the file's bytes. It is called only for a file that is not empty.
    /// - `write` appends a chunk, or replaces the file atomically if [`Chunk::is_whole`] is set.
    ///
    /// Several handles can share a file, if each locks it for the whole call. A handle merges the
    /// edits of the others when the file's size has changed, and before it replaces the file.
    ///
    /// ```
    /// use crdt::document::DocumentError;
    /// use crdt::{Doc, Text};
    ///
    /// let mut note = Doc::<Text>::new()?;
    /// let mut file = Vec::new();
    /// for word in ["buy", " tea"] {
    ///     note.change(|text| text.push_str(word));
    ///     let stored = file.clone();
    ///     note.autosave(stored.len() as u64, || Ok(stored), |chunk| {
    ///         if chunk.is_whole {
    ///             file.clear();
    ///         }
    ///         file.extend(&chunk.bytes);
    ///         Ok::<_, DocumentError>(())
    ///     })?;
    /// }
    /// assert_eq!(Doc::<Text>::open(&file)?.to_string(), "buy tea");
    /// # Ok::<(), DocumentError>(())
    /// ```
    ///
    /// # Errors
    /// The errors of the closures, of [`save`](Self::save), and of [`merge`](Self::merge) if the
    /// file is damaged or holds another document. The next call tries again. To replace a damaged
    /// file with this handle's contents, move it away first.
    pub fn autosave<E: From<DocumentError>>(
        &mut self,
        file_len: u64,
        read: impl FnOnce() -> Result<Vec<u8>, E>,
        write: impl FnOnce(&Chunk) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut saved = core::mem::take(&mut self.saved);
        if file_len > 0 && self.document.needs_whole_chunk(saved, file_len) {
            saved = self.document.resume_saving(&read()?)?;
        }
        if let Some(chunk) = self.document.changes_since(saved, file_len)? {
            write(&chunk)?;
            saved = chunk.saved;
        }
        self.saved = saved;
        Ok(())
    }

    /// Merges another saved copy of this document, and returns the paths of the changed values.
    ///
    /// # Errors
    /// The errors of [`Document::merge`].
    pub fn merge(&mut self, file: &[u8]) -> Result<Vec<Path>, DocumentError> {
        self.document.merge(file)
    }

    /// Returns the next message for `peer`, or `None` if that peer needs none. Call this on a timer.
    /// [`Document::sync_message`] explains the protocol.
    ///
    /// # Errors
    /// The errors of `Document::sync_message`.
    pub fn sync_message(&mut self, peer: &str) -> Result<Option<Vec<u8>>, DocumentError> {
        self.document.sync_message(peer)
    }

    /// Handles a message from `peer`, and returns the paths of the changed values.
    ///
    /// # Errors
    /// The errors of [`Document::receive`].
    pub fn receive(&mut self, peer: &str, message: &[u8]) -> Result<Vec<Path>, DocumentError> {
        self.document.receive(peer, message)
    }

    /// Handles one or more messages from `peer`. This is faster than [`receive`](Self::receive),
    /// because it finds no paths.
    ///
    /// # Errors
    /// The errors of [`Document::receive_all`].
    pub fn receive_all(
        &mut self,
        peer: &str,
        messages: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), DocumentError> {
        self.document.receive_all(peer, messages)
    }
}

impl<T: View + Undo + Shape + Serialize + DeserializeOwned> Doc<T> {
    /// Adds initial content from plain data, but only once, however many devices call this with
    /// the same data. It is no undo step.
    ///
    /// Never change a template that is in use, because a different template is added again. To add
    /// content in a later release, keep the first call, and make a second one with only the new
    /// keys or fields. A change of `T` can also make it a different template, unless it is
    /// [frozen](Self::freeze_template). A renamed field must keep its stored name in `plain`.
    ///
    /// # Errors
    /// The errors of [`Document::fill_template`].
    pub fn fill_template(&mut self, plain: &impl Serialize) -> Result<(), DocumentError> {
        self.document.fill_template(plain)
    }

    /// Returns a template as bytes, to keep in the application's source.
    ///
    /// The bytes have the events and the ID that [`fill_template`](Self::fill_template) gives to
    /// `plain` under this version of `T`. Later versions of `T` read them like any saved document,
    /// so the template stays the same one.
    ///
    /// ```
    /// use crdt::{Doc, Text};
    ///
    /// let frozen = Doc::<Text>::freeze_template(&"Groceries")?;
    /// let mut note = Doc::<Text>::new()?;
    /// note.fill_template(&"Groceries")?;
    /// note.fill_frozen_template(&frozen)?;
    /// assert_eq!(note.to_string(), "Groceries");
    /// # Ok::<(), crdt::document::DocumentError>(())
    /// ```
    ///
    /// # Errors
    /// The errors of `fill_template`.
    pub fn freeze_template(plain: &impl Serialize) -> Result<Vec<u8>, DocumentError> {
        Document::<T>::freeze_template(plain)
    }

    /// Adds the result of [`freeze_template`](Self::freeze_template) once. It is no undo step.
    ///
    /// # Errors
    /// The errors of [`Document::fill_frozen_template`].
    pub fn fill_frozen_template(&mut self, frozen: &[u8]) -> Result<(), DocumentError> {
        self.document.fill_frozen_template(frozen)
    }

    /// Edits the document as a new undo step, and returns the result of the closure.
    ///
    /// Peers see all edits of one call together. If the closure returns an error, the edits that it
    /// has completed stay. To discard them instead, use [`try_change`](Self::try_change).
    pub fn change<R>(&mut self, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        let (history, document) = self.parts();
        history.change(document, change)
    }

    /// Edits the document, and adds the change to the last undo step, for example so that one undo
    /// reverts all keystrokes of a word. [`History::amend`] lists what ends a step.
    pub fn amend<R>(&mut self, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        let (history, document) = self.parts();
        history.amend(document, change)
    }

    /// Edits the document as a new undo step. If the closure fails or panics, the document is
    /// unchanged.
    ///
    /// **Cost.** A call that succeeds costs as much as a [`change`](Self::change) if `T` has only
    /// built-in and derived values, and no recursive or added field, `Merged` or `OneOf`;
    /// [`Document::save`] has the exact rule. With other types, and to discard edits, the call
    /// clones the state. That can take linear time, also in the next call that needs the clone's
    /// indices.
    ///
    /// # Errors
    /// The error of the closure.
    #[doc(alias = "transaction")]
    pub fn try_change<R, E>(
        &mut self,
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Result<R, E> {
        let (history, document) = self.parts();
        history.try_change(document, change)
    }

    /// Lets `change` edit the document as the plain serde type `P`, and writes only what has
    /// changed, as a new undo step. `P` may leave out fields.
    ///
    /// | Field | A change becomes |
    /// |---|---|
    /// | text | insertions and deletions of the differing characters |
    /// | counter | an increment by the difference |
    /// | set, map, struct, JSON object | edits of the differing elements and fields |
    /// | list, JSON array | edits, moves, insertions and removals of items |
    /// | `Merged` | an `update`, unless the merge would revert a part of it |
    /// | `Tree` | edits of the nodes' values; any other change is refused |
    /// | `RichText`, your own `View` | an error |
    ///
    /// An item is recognised by its field `id`, `_id` or `uuid`. Without one, it is recognised by
    /// its contents, else by its string fields, and else by its place. Such an item counts as a new
    /// one if one call both moves it and changes a string in it. So does any record that moves to
    /// another list, key or field, and it loses its concurrent edits. The call refuses such a move
    /// if the record has fields that `P` or this version of `T` lacks. Items that look alike in `P`
    /// cannot be told apart, so include the field that names them. Distinct numbers that only
    /// change places are moves.
    ///
    /// Without an ID, an edited record that takes the place of another counts as an edit of that
    /// one, and gets the fields that `P` leaves out. A clone has only the fields of `P`. In JSON, a
    /// struct that exists only through `#[serde(default)]` is first written whole, so create it in
    /// a template.
    ///
    /// In JSON, a new string is a text if its field is one in the other items of its array. An enum
    /// with `#[serde(tag)]` merges field by field, so give its fields defaults. Any other enum with
    /// fields needs a `RecordJson`, because an `OrJson` keeps both of two concurrent variants.
    ///
    /// ```
    /// use crdt::{Crdt, Doc, RecordList, Register, Text};
    ///
    /// #[derive(Crdt)]
    /// struct Task { title: Text, done: Register<bool> }
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Plain { title: String, done: bool }
    ///
    /// let mut ada = Doc::<RecordList<Task>>::new()?;
    /// let tea = Plain { title: "tea".into(), done: false };
    /// ada.change_plain(|tasks: &mut Vec<Plain>| tasks.push(tea))?;
    /// let mut ben = Doc::<RecordList<Task>>::open(&ada.save()?)?;
    /// ada.change_plain(|tasks: &mut Vec<Plain>| tasks[0].done = true)?;
    /// ben.change_plain(|tasks: &mut Vec<Plain>| tasks[0].title.insert_str(0, "green "))?;
    /// ada.merge(&ben.save()?)?;
    /// assert_eq!(ada[0].title.to_string(), "green tea");
    /// assert_eq!(ada[0].done.get(), Some(&true));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Each call converts the whole document, so use [`change`](Self::change) for keystrokes.
    ///
    /// # Errors
    /// If the view does not fit `P`, if the changed value does not fit `T`, or if it is not clear
    /// which items were edited. The error names the field, and the document is then unchanged.
    #[doc(alias("reconcile", "hydrate", "write back"))]
    pub fn change_plain<P: Serialize + DeserializeOwned, R>(
        &mut self,
        change: impl FnOnce(&mut P) -> R,
    ) -> Result<R, ViewError> {
        let (result, change) = PlainChange::<P>::of::<T, R>(self, change)?;
        if !change.is_empty() {
            self.try_change(|edit| change.write(edit))?;
        }
        Ok(result)
    }

    /// Restores the contents of `version`, the bytes of an earlier [`save`](Self::save) on any
    /// device, as one undo step.
    ///
    /// A restore is an ordinary change. It reverts the changes of all users that this copy has, and
    /// merges with those that arrive later. Characters and items keep their IDs, so cursors resolve
    /// again, and content that two devices restore appears once. If `version` has changes that this
    /// copy lacks, they are merged first. A [`Merged`](crate::Merged) field returns only if it was
    /// removed. The templates that this handle has filled in stay, even if `version` is older. The
    /// [limits of undo](crate::undo#limits) apply.
    ///
    /// ```
    /// use crdt::{Doc, Text};
    ///
    /// let mut note = Doc::<Text>::new()?;
    /// note.change(|text| text.push_str("hello"));
    /// let version = note.save()?;
    /// note.change(|text| text.set("bye"));
    /// assert!(!Doc::<Text>::open(&version)?.patches_to(&note)?.is_empty());
    /// note.restore_version(&version)?;
    /// assert_eq!(note.to_string(), "hello");
    /// note.undo();
    /// assert_eq!(note.to_string(), "bye");
    /// # Ok::<(), crdt::document::DocumentError>(())
    /// ```
    ///
    /// # Errors
    /// The errors of [`merge`](Self::merge). The document is then unchanged.
    #[doc(alias("revert", "checkout", "snapshot"))]
    pub fn restore_version(&mut self, version: &[u8]) -> Result<(), DocumentError> {
        let (history, document) = self.parts();
        history.restore_version(document, version)
    }

    /// Returns the patches that turn this view into that of `other`, an earlier or later copy.
    ///
    /// # Errors
    /// The errors of [`Document::patches_to`].
    #[doc(alias("diff", "compare"))]
    pub fn patches_to(&self, other: &Self) -> Result<Vec<Patch>, DocumentError> {
        self.document.patches_to(&other.document, Unit::Char)
    }

    /// Reverts this user's last step that still has a visible effect. Returns `false` if there is
    /// none. The [`undo`](crate::undo) module has the rules for each type.
    pub fn undo(&mut self) -> bool {
        let (history, document) = self.parts();
        history.undo(document)
    }

    /// Reverts the last undo. Returns `false` if there is none.
    pub fn redo(&mut self) -> bool {
        let (history, document) = self.parts();
        history.redo(document)
    }

    /// Returns the ID of the latest new undo step. Only for `crdt-client`.
    #[doc(hidden)]
    pub fn __last_step(&self) -> u32 {
        self.history.as_ref().map_or(0, |it| it.last_id)
    }

    /// Undoes or redoes the last of the steps that `chooses` accepts, and returns its ID. Only for
    /// `crdt-client`.
    #[doc(hidden)]
    pub fn __travel(&mut self, is_redo: bool, chooses: &dyn Fn(u32) -> bool) -> Option<u32> {
        let (history, document) = self.parts();
        history.travel(document, is_redo, chooses)
    }

    /// Returns whether there is a step to undo. Other users may have removed its whole effect.
    pub fn can_undo(&self) -> bool {
        self.history.as_ref().is_some_and(|it| it.undo_len() > 0)
    }

    /// Returns whether there is an undo to revert.
    pub fn can_redo(&self) -> bool {
        self.history.as_ref().is_some_and(|it| it.redo_len() > 0)
    }

    /// Returns the changes to the [view](crate::view) since the previous call, local ones included,
    /// as patches to apply in order.
    ///
    /// The first call returns one patch that sets the whole view. So does a call after more than
    /// 10,000 patches have piled up. An editor that has already shown its own edit takes the
    /// patches before that edit, and discards those after it.
    ///
    /// ```
    /// use crdt::{Doc, Text};
    ///
    /// let mut note = Doc::<Text>::new()?;
    /// let mut view = serde_json::Value::Null;
    /// for word in ["buy", " tea"] {
    ///     note.change(|text| text.push_str(word));
    ///     for patch in note.patches()? {
    ///         patch.apply(&mut view)?;
    ///     }
    /// }
    /// assert_eq!(view, "buy tea");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// The error of [`View::to_json`]. The next call sets the whole view.
    pub fn patches(&mut self) -> Result<Vec<Patch>, ViewError> {
        self.patches_in(Unit::Char)
    }

    /// Returns the [`patches`](Self::patches) with positions in `unit`. A call with another unit
    /// than the previous one sets the whole view.
    ///
    /// # Errors
    /// The errors of `patches`.
    pub fn patches_in(&mut self, unit: Unit) -> Result<Vec<Patch>, ViewError> {
        if let Some(history) = &mut self.history {
            return history.take_patches(&self.document, unit);
        }

        let (history, whole) = History::with_first_patches(&self.document, unit)?;
        self.history = Some(history);
        Ok(whole)
    }

    fn parts(&mut self) -> (&mut History<T>, &mut Document<T>) {
        let document = &mut self.document;
        let history = self.history.get_or_insert_with(|| History::of(document));
        history.watch();
        (history, document)
    }
}

impl<T: Crdt + Shape + Serialize + DeserializeOwned> From<Document<T>> for Doc<T> {
    fn from(document: Document<T>) -> Self {
        Self {
            document,
            history: None,
            saved: SavePoint::default(),
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Doc<T> {
    /// Formats the contents as a reader sees them. For the dots, format
    /// [`document`](Self::document).
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let contents: &T = self;
        if f.alternate() {
            write!(f, "Doc({contents:-#?})")
        } else {
            write!(f, "Doc({contents:-?})")
        }
    }
}

impl<T> Deref for Doc<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.document
    }
}
