//! Documents as the values of a cluster, and their use by server code.

use crdt::document::DocumentError;
use crdt::document::cluster::internal::{
    Operation, ToDevice, check_name, copy_file, open_state, template_file,
};
use crdt::document::cluster::{DocumentType, SyncError};
use crdt::encoding::Shape as _;
use crdt::undo::Undo;
use crdt::view::View;
use crdt::{Causal, Document, Edit};
use replica::Command;
use replica::api::{Floor, Mode};
use replica::policies::chunks::Chunks;
use serde::Serialize;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::mpsc;

use crate::node::documents::{Budget, Membership, Recipient, Registry};
use crate::node::{Builder, Call, Error, Node, Value, key};
use crate::system::random;

/// A document with its history can be 33 times its size limit, and its key three times as large
/// before it is compacted.
const CELL_FACTOR: usize = 128;
const MIN_CELL_BYTES: usize = 256 << 10;

/// A value type that stores a CRDT [`Document`] under each key. Use it to replicate a struct with
/// `#[derive(Crdt)]`. It needs the feature `documents`.
///
/// The cost of a write depends on the size of the change, a later version of a struct can add
/// fields, and documents can have different types. With the feature `websocket`,
/// `Node::sync_server` lets devices, such as browsers, edit the documents too, also offline.
///
/// ```
/// use crdt::{TotalWinsCounter, Crdt, Text}; // with the feature `derive`
/// use replica_runtime::{Documents, testing::Cluster};
///
/// #[derive(Crdt)]
/// struct Note {
///     body: Text,
///     likes: TotalWinsCounter,
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), replica_runtime::Error> {
///     let cluster = Cluster::<Documents>::start(3).await;
///     let note = cluster.node(1).document::<Note>("groceries");
///     note.change(|note| note.body().push_str("milk")).await?; // now on a majority
///     let same = cluster.node(2).document::<Note>("groceries");
///     assert_eq!(same.read(|note| note.body.to_string()).await?, "milk");
///     Ok(())
/// }
/// ```
///
/// A document's key is its name, so [`Node::subscribe`] and [`Node::local_keys`] report names.
/// [`max_value_bytes`](replica::Config::max_value_bytes) limits the encoded size of a document's
/// [content](crdt::document::Sizes), and its history may be 16 times as large. A document is stored
/// as a series of changes, which can be larger than the document until they are compacted. The node
/// therefore raises the size limit of a key's state, `max_cell_bytes`, to at least 128 times
/// `max_value_bytes`. Reads and writes use [`Level::Quorum`](crate::Level::Quorum),
/// so a gossip cluster refuses them.
#[derive(Debug)]
#[non_exhaustive]
pub struct Documents;

/// A handle through which code in the node's own process reads and edits one document. See
/// [`Documents`].
///
/// The node caches the decoded document for 10 to 20 seconds after each call on the handle. The
/// closures that you pass to this handle's methods run while the document is locked, so keep them
/// short.
#[derive(Debug, Clone)]
pub struct DocumentHandle<T> {
    node: Node<Documents>,
    name: String,
    templates: Arc<Mutex<Templates<T>>>,
}

/// The templates that a handle and its clones have filled in.
#[derive(Debug, Clone)]
struct Templates<T> {
    frozen: Vec<Vec<u8>>,
    /// Adds one of them. A restore does not require the trait `View`, which that takes.
    fill: fn(&mut Document<T>, &[u8]) -> Result<(), DocumentError>,
}

/// A call of server code that has the document open.
struct Visit {
    membership: Membership,
    replies: mpsc::UnboundedReceiver<ToDevice>,
}

#[expect(dead_code, reason = "its presence compiles the engine")]
static ENGINE: fn() = crate::node::compile_engine::<Chunks>;

impl Value for Documents {
    type Policy = Chunks;
    const KIND: &'static str = "documents";
    const GOSSIPS: bool = false;

    fn name() -> &'static str {
        "Documents"
    }

    fn preset(builder: Builder) -> Builder {
        builder.configure(|config| {
            let needed = config.max_value_bytes.saturating_mul(CELL_FACTOR);
            config.max_cell_bytes = config.max_cell_bytes.max(needed).max(MIN_CELL_BYTES);
        })
    }
}

impl Node<Documents> {
    /// Returns a handle to the document with this name. A document is empty until it is changed.
    pub fn document<T: DocumentType + Send>(&self, name: impl Into<String>) -> DocumentHandle<T> {
        DocumentHandle {
            node: self.clone(),
            name: name.into(),
            templates: Arc::new(Mutex::new(Templates {
                frozen: Vec::new(),
                fill: |_, _| Ok(()),
            })),
        }
    }

    /// Returns the number of documents that this node currently keeps decoded in memory, for
    /// WebSocket clients (devices) or for calls on a [`DocumentHandle`].
    pub fn open_documents(&self) -> usize {
        self.engine.documents().len()
    }

    /// Deletes a document for ever, together with all concurrent and later changes to it.
    ///
    /// A small tombstone stays under the name, and later reads and changes fail with
    /// [`SyncError::Deleted`]. WebSocket clients (devices) keep their local copies. Repeating the
    /// call is safe, and it takes no idempotency key.
    pub fn delete<'a>(&self, name: impl AsRef<str>) -> Call<'a, ()> {
        let operation = Operation {
            deletes: true,
            ..Operation::default()
        };
        let command = Command::execute(key(name.as_ref()), operation, Mode::AfterRead);
        Call::new(&self.engine, true, |mut call| async move {
            call.execute(command, &Floor::default()).await.map(drop)
        })
    }
}

impl<T: DocumentType + Send> DocumentHandle<T> {
    /// Reads the document, and returns the result of the closure.
    ///
    /// The closure sees every change that was confirmed before the call, and possibly others.
    ///
    /// # Errors
    /// [`Error::Document`] if the document was deleted, has another type, or has a field that `T`
    /// cannot keep. A document that is still empty has the type with which a sync server of this node
    /// serves its name. Also fails if no quorum replies.
    pub async fn read<R>(&self, read: impl FnOnce(&T) -> R) -> Result<R, Error> {
        let visit = self.visit().await?;
        visit.membership.read::<T, R>(|state| read(state)).await
    }

    /// Reads and edits the document, and returns once a write quorum has stored the result.
    ///
    /// Other nodes and devices can edit at the same time; the changes merge. If the closure panics,
    /// nothing changes.
    ///
    /// # Errors
    /// The errors of [`read`](Self::read), and [`SyncError::TooLarge`] or
    /// [`SyncError::OverLimit`] beyond the limit on content or on history. After
    /// [`Error::Unconfirmed`], or if the future is dropped, the change may still take effect.
    pub async fn change<R>(&self, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> Result<R, Error> {
        let change = |edit: &mut Edit<'_, T>| Ok::<_, Infallible>(change(edit));
        let Ok(result) = self.try_change(change).await?;
        Ok(result)
    }

    /// Edits the document like [`change`](Self::change), but changes nothing if the closure fails.
    ///
    /// # Errors
    /// The outer error is that of `change`, and the inner one is that of the closure.
    pub async fn try_change<R, E>(
        &self,
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Result<Result<R, E>, Error> {
        let mut visit = self.visit().await?;
        let result = visit.membership.edit(change).await?;
        if result.is_ok() {
            visit.stored().await?;
        }
        Ok(result)
    }

    /// Adds the plain data `plain` to the document as its initial content (a *template*), and
    /// returns once it is stored. However many nodes and WebSocket clients add the same template,
    /// the document gets one copy of it. See [`Document::fill_template`]. Fill in all templates of
    /// a document through one handle, in the order of their releases.
    ///
    /// # Errors
    /// The errors of [`change`](Self::change), and [`SyncError::Incompatible`] if `plain` does not
    /// fit `T`. Repeating the call is safe.
    pub async fn fill_template(&self, plain: &impl Serialize) -> Result<(), Error>
    where
        T: View,
    {
        let frozen = Document::<T>::freeze_template(plain).map_err(SyncError::from)?;
        self.fill_frozen_template(&frozen).await
    }

    /// Adds the result of [`crdt::Doc::freeze_template`] like
    /// [`fill_template`](Self::fill_template).
    ///
    /// # Errors
    /// The errors of `fill_template`.
    pub async fn fill_frozen_template(&self, frozen: &[u8]) -> Result<(), Error>
    where
        T: View,
    {
        let mut visit = self.visit().await?;
        let fit =
            |state: &Causal<T>| template_file(state, &self.name, &self.templates().frozen, frozen);
        let file = visit.membership.read(fit).await?;
        visit.upload(file.map_err(SyncError::from)?).await?;

        let mut templates = self.templates();
        templates.fill = Document::fill_frozen_template;
        if templates.frozen.iter().all(|earlier| earlier != frozen) {
            templates.frozen.push(frozen.to_vec());
        }
        Ok(())
    }

    /// Returns the whole document as bytes, to keep as a version. [`crdt::Doc::open`] reads them.
    ///
    /// # Errors
    /// The errors of [`read`](Self::read).
    pub async fn save(&self) -> Result<Vec<u8>, Error> {
        let visit = self.visit().await?;
        let name = self.name.clone();
        let save = move |state: Causal<T>| open_state(&state, &name, random())?.save();
        let file = visit.membership.on_copy(save).await?;
        Ok(file.map_err(SyncError::from)?)
    }

    /// Restores the contents of `version`, which a device or [`save`](Self::save) has saved, and
    /// returns once the change is stored. [`crdt::Doc::restore_version`] has the rules. Decoding
    /// `version` has no memory limit, and each call adds a writer ID to the document.
    ///
    /// Fill in the templates through this handle first, or the restore removes those that are
    /// newer than `version`.
    ///
    /// # Errors
    /// The errors of [`change`](Self::change), and [`SyncError::Incompatible`] if `version` is not a
    /// saved copy of this document.
    pub async fn restore_version(&self, version: &[u8]) -> Result<(), Error>
    where
        T: Undo,
    {
        let mut visit = self.visit().await?;
        let name = self.name.clone();
        let version = version.to_vec();
        let templates = self.templates().clone();
        let restore = move |state: Causal<T>| {
            let mut copy = open_state(&state, &name, random())?;
            for frozen in &templates.frozen {
                (templates.fill)(&mut copy, frozen)?;
            }
            copy.restore_version(&version)?;
            copy.save()
        };
        let file = visit.membership.on_copy(restore).await?;
        visit.upload(file.map_err(SyncError::from)?).await
    }

    /// Copies the content to the new document `name`, without the history, and returns the handle of
    /// the copy once it is stored. Use this for a document that has reached its history limit.
    ///
    /// The original stays, and its later edits do not reach the copy. A template that the original
    /// has is not added to the copy again. Items and nodes get new IDs, so stored IDs and cursors do
    /// not refer to the copy. An `OrMap` loses a key whose counter, flag or map is empty. Do not
    /// copy to one name in two concurrent calls.
    ///
    /// # Errors
    /// The errors of [`change`](Self::change), and [`SyncError::Incompatible`] if the document
    /// `name` exists, if an `MvCell` has several values, if `T` lacks an added field, or if JSON
    /// cannot hold a value.
    pub async fn copy_to(&self, name: impl Into<String>) -> Result<Self, Error>
    where
        T: View,
    {
        let copy = self.node.document::<T>(name);
        let original = self.visit().await?;
        let write = |state: &Causal<T>| copy_file(state, &copy.name, random());
        let file = original.membership.read(write).await?;
        let mut visit = copy.visit().await?;
        if visit.membership.exists().await {
            return Err(SyncError::incompatible("the target of the copy exists already").into());
        }
        visit.upload(file.map_err(SyncError::from)?).await?;
        Ok(copy)
    }

    fn templates(&self) -> MutexGuard<'_, Templates<T>> {
        self.templates
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn visit(&self) -> Result<Visit, Error> {
        check_name(&self.name)?;
        let (sender, mut replies) = mpsc::unbounded_channel();
        let engine = &self.node.engine;
        let membership = Registry::join::<T>(engine, &self.name, Arc::new(sender), None);
        if !matches!(replies.recv().await, Some(ToDevice::Opened { .. })) {
            return Err(membership.error().await);
        }
        // A document that was stored before its prefix was served must still open.
        let registry = engine.documents();
        if registry.serves_other_type(&self.name, Causal::<T>::SHAPE) && !membership.exists().await
        {
            return Err(SyncError::WrongType.into());
        }
        Ok(Visit {
            membership,
            replies,
        })
    }
}

impl Recipient for mpsc::UnboundedSender<ToDevice> {
    fn deliver(&self, message: ToDevice) {
        let _ended = self.send(message);
    }
}

impl Visit {
    /// Merges a saved file, and waits until it is stored.
    async fn upload(&mut self, file: Vec<u8>) -> Result<(), Error> {
        let unlimited = Budget {
            document_bytes: usize::MAX,
            total_bytes: usize::MAX,
        };
        self.membership.change(unlimited, 0, file.into()).await;
        self.stored().await
    }

    /// Waits for the reply to a change.
    async fn stored(&mut self) -> Result<(), Error> {
        match self.replies.recv().await {
            Some(ToDevice::Stored(_)) => Ok(()),
            Some(ToDevice::Refused(_, error) | ToDevice::Closed(error @ SyncError::Deleted)) => {
                Err(error.into())
            }
            _ => Err(Error::Unconfirmed(self.membership.error().await.into())),
        }
    }
}
