//! The handle of a device's connection and directory.

use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{Handle as _, Syncable, Synced};
use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use tokio_util::sync::DropGuard;

use super::directory::{Directory, blocking};
use super::shared::{Request, Shared};
use super::{Error, SharedDocument, Token, lock, slot, storage};

/// A client that keeps local copies of documents, and syncs them over one connection to any node of
/// a cluster.
///
/// ```no_run
/// use crdt_client::{Client, crdt::Text};
///
/// # async fn run() -> Result<(), crdt_client::Error> {
/// let urls = ["wss://a.example.com/sync", "wss://b.example.com/sync"];
/// let client = Client::open("./notes", urls, "token").await?;
/// let note = client.document::<Text>("groceries").await?;
/// note.change(|text| text.push_str("milk")); // works offline
/// note.stored().await?; // on a majority's disks
/// client.close().await
/// # }
/// ```
///
/// The client starts at a random node, and moves to the next one after a failure. It also uploads
/// pending edits of documents that the program no longer has open, including edits that an earlier
/// run of the program saved in the client's directory.
///
/// The limit of the random pause between attempts doubles from 1 to 16 seconds. The client leaves a
/// node that is silent for about 3 seconds after a request, and waits twice as long for the next
/// one. An unfinished transfer adds a second for each 32 KB, up to three heartbeat intervals in
/// all. An interrupted transfer starts again from its beginning.
///
/// The handle is cheap to clone. The client runs until [`close`](Self::close), or until its last
/// handle and document are dropped. Call `close` before the program ends, so that the last edits
/// are saved.
#[derive(Clone)]
pub struct Client {
    pub(super) shared: Arc<Shared>,
    _closes_on_drop: Arc<DropGuard>,
}

impl Client {
    /// Starts a client that saves to `directory`, which is created if necessary. It does not wait
    /// for a connection. Use one directory for each user and cluster. If an earlier client of this
    /// program is still stopping there, the call waits for it. On Unix, only the owner can read the
    /// files and directories that the client creates.
    ///
    /// # Errors
    /// Fails if a URL is invalid, or if the directory cannot be used or is in use.
    pub async fn open(
        directory: impl Into<PathBuf>,
        urls: impl IntoIterator<Item = impl AsRef<str>>,
        token: impl Into<Token>,
    ) -> Result<Self, Error> {
        Self::builder(urls, token).directory(directory).open().await
    }

    /// Starts a client that keeps its documents only in memory. Edits are lost if the client stops
    /// before the cluster has stored them.
    ///
    /// # Errors
    /// Fails if a URL is invalid.
    pub async fn in_memory(
        urls: impl IntoIterator<Item = impl AsRef<str>>,
        token: impl Into<Token>,
    ) -> Result<Self, Error> {
        Self::builder(urls, token).open().await
    }

    /// Opens the local copy of a document, or an empty one, and starts to sync it. To wait for the
    /// cluster's contents, call [`SharedDocument::synced`].
    ///
    /// # Errors
    /// Fails if the name is longer than 1 KiB, or if the local copy cannot be read as a `T`.
    pub async fn document<T: DocumentType + Send>(
        &self,
        name: impl AsRef<str>,
    ) -> Result<SharedDocument<T>, Error> {
        if let Some(document) = self.acquire(name.as_ref())? {
            return Ok(document);
        }
        let client = self.clone();
        let name = name.as_ref().to_owned();
        self.on_disk(move |shared| match client.acquire(&name)? {
            Some(document) => Ok(document),
            None => Ok(SharedDocument::new(client, storage::open(shared, &name)?)),
        })
        .await
    }

    /// Returns the names of the documents of which this device has a copy, whether or not they are
    /// open. A copy from version 0.1.2 is listed, and uploaded after a restore of the cluster, only
    /// once it has been opened or has unconfirmed edits. A document that was neither synced nor
    /// edited has no copy.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub async fn local_documents(&self) -> Result<BTreeSet<String>, Error> {
        self.on_disk(storage::names).await
    }

    /// Returns the names of the documents with local edits that the cluster has not confirmed as
    /// stored, whether or not the documents are open. [`erase`](Self::erase) fails while there
    /// are any.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub async fn unconfirmed(&self) -> Result<BTreeSet<String>, Error> {
        self.on_disk(storage::unconfirmed).await
    }

    /// Removes the local copy of a document, including edits that the cluster lacks. Use this for a
    /// copy that is damaged, has the wrong type, or has edits that the cluster refuses.
    ///
    /// # Errors
    /// Fails if the document is still open, if a file cannot be removed, or if the client is
    /// closed.
    pub async fn forget(&self, name: impl Into<String>) -> Result<(), Error> {
        let name = name.into();
        self.on_disk(move |shared| {
            shared.check_running()?;
            storage::forget(shared, &name)
        })
        .await
    }

    /// Reconnects without a backoff delay, and tries again to sync the documents for which the
    /// cluster returned an error. Call this when the network has returned, or when the user has
    /// signed in again.
    pub fn reconnect(&self) {
        self.shared.request(Request::Reconnect);
        // A wait that follows must not see the old error. A closure cannot lock the device.
        if !slot::is_any_locked() {
            drop(self.shared.device());
        }
    }

    /// Saves all documents, disconnects and releases the directory. Later edits are neither saved
    /// nor sent. Only a client without a directory waits for the cluster, for at most 3 seconds.
    ///
    /// # Errors
    /// Fails if a document could not be saved. [`Error::Dropped`] if the client has no directory,
    /// and has unconfirmed edits that the cluster had not refused before this call.
    pub async fn close(self) -> Result<(), Error> {
        // The application could see these refusals, but sees no later one.
        let refused = self.names(|it| {
            matches!(it.stored(it.edit_count()), Some(Err(_))) || it.marks().is_withheld
        });
        self.stop().await;
        let dropped = &self.names(|it| !it.status().is_stored) - &refused;
        if self.shared.directory.is_none() && !dropped.is_empty() {
            return Err(Error::Dropped(dropped));
        }
        lock(&self.shared.failure).clone().map_or(Ok(()), Err)
    }

    /// Closes the client and removes its local copies. Call this when the user signs out.
    ///
    /// # Errors
    /// [`Error::Unconfirmed`] if the cluster lacks some edits. The copies then stay, and the client
    /// keeps running unless an edit was made during this call.
    /// The call can also fail with the errors of [`erase_with_edits`](Self::erase_with_edits).
    pub async fn erase(&self) -> Result<(), Error> {
        let check = async || match self.unconfirmed().await? {
            names if names.is_empty() => Ok(()),
            names => Err(Error::Unconfirmed(names)),
        };
        check().await?;
        self.stop().await;
        // Another task may have made an edit meanwhile.
        check().await?;
        self.clone().erase_with_edits().await
    }

    /// Closes the client and removes its local copies, including the edits that the cluster lacks.
    ///
    /// # Errors
    /// Fails if a file cannot be removed, or if another client has taken the directory.
    pub async fn erase_with_edits(self) -> Result<(), Error> {
        self.stop().await;
        blocking(move || self.shared.directory.iter().try_for_each(Directory::erase)).await
    }

    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            _closes_on_drop: Arc::new(shared.closing.clone().drop_guard()),
            shared,
        }
    }

    /// Returns a further handle of a document, if that is in memory.
    fn acquire<T: DocumentType + Send>(
        &self,
        name: &str,
    ) -> Result<Option<SharedDocument<T>>, Error> {
        self.shared.check_running()?;
        self.shared.input(|device| {
            let Some(open) = device.get(name).and_then(|it| it.open.clone()) else {
                return Ok(None);
            };
            let open = open.downcast();
            let open = open.map_err(|_| Error::OpenAsOtherType(name.into()))?;
            device.acquire(name);
            Ok(Some(SharedDocument::new(self.clone(), open)))
        })
    }

    /// Runs `work` while no other code uses the files. It finishes even if the future is dropped.
    async fn on_disk<R: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared) -> Result<R, Error> + Send + 'static,
    ) -> Result<R, Error> {
        let shared = Arc::clone(&self.shared);
        blocking(move || {
            let _disk = lock(&shared.disk);
            work(&shared)
        })
        .await
    }

    /// Returns the names of the documents in memory that meet a condition.
    fn names(&self, holds: fn(&Synced<dyn Syncable>) -> bool) -> BTreeSet<String> {
        let device = self.shared.device();
        let documents = device.documents().filter(|(_, it)| it.with(|it| holds(it)));
        documents.map(|(name, _)| name.to_string()).collect()
    }

    async fn stop(&self) {
        self.shared.closing.cancel();
        self.shared.stopped.cancelled().await;
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}
