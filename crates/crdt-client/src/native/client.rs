//! The handle of a device's connection and directory.

use crdt::document::DocumentError;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::Device;
use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use tokio_util::sync::DropGuard;

use super::directory::{Directory, blocking};
use super::keeper::Keeper;
use super::socket::parse_url;
use super::{Error, SharedDocument, Token, lock};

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
/// The handle is cheap to clone. The client runs until [`close`](Self::close), or until its last
/// handle and document are dropped. Call `close` before the program ends, so that the last edits
/// are saved.
#[derive(Clone)]
pub struct Client {
    pub(super) keeper: Arc<Keeper>,
    _closes_on_drop: Arc<DropGuard>,
}

impl Client {
    /// Starts a client that saves to `directory`, which is created if necessary. It does not wait
    /// for a connection. Use one directory for each user and cluster.
    ///
    /// # Errors
    /// Fails if a URL is invalid, or if the directory cannot be used or is in use.
    pub async fn open(
        directory: impl Into<PathBuf>,
        urls: impl IntoIterator<Item = impl AsRef<str>>,
        token: impl Into<Token>,
    ) -> Result<Self, Error> {
        Self::start(Some(directory.into()), urls, token.into()).await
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
        Self::start(None, urls, token.into()).await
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
        let (slot, user) = self.keeper.open(name.as_ref()).await?;
        Ok(SharedDocument::new(self.clone(), slot, user))
    }

    /// Returns the names of the documents with local edits that the cluster has not confirmed as
    /// stored, whether or not the documents are open. Check this before [`erase`](Self::erase),
    /// which discards such edits.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub async fn unconfirmed(&self) -> Result<BTreeSet<String>, Error> {
        self.keeper.unconfirmed().await
    }

    /// Removes the local copy of a document, including edits that the cluster lacks. Use this for a
    /// copy that is damaged, has the wrong type, or has edits that the cluster refuses.
    ///
    /// # Errors
    /// Fails if the document is still open, if a file cannot be removed, or if the client is
    /// closed.
    pub async fn forget(&self, name: impl Into<String>) -> Result<(), Error> {
        // The task finishes even if this future is dropped.
        let task = Arc::clone(&self.keeper).forget(name.into());
        self.keeper
            .tasks
            .spawn(task)
            .await
            .unwrap_or(Err(Error::Closed))
    }

    /// Reconnects without a backoff delay, and tries again to sync the documents for which the
    /// cluster returned an error. Call this when the network has returned, or when the user has
    /// signed in again.
    pub fn reconnect(&self) {
        self.keeper.connection.input(Device::reconnect);
    }

    /// Saves all documents, disconnects and releases the directory. It does not wait for the
    /// cluster. Later edits are neither saved nor sent.
    ///
    /// # Errors
    /// Fails if a document could not be saved.
    pub async fn close(self) -> Result<(), Error> {
        self.stop().await;
        lock(&self.keeper.failure).clone().map_or(Ok(()), Err)
    }

    /// Closes the client and removes its local copies, including edits that the cluster lacks. Call
    /// this when the user signs out.
    ///
    /// # Errors
    /// Fails if a file cannot be removed, or if another client has taken the directory.
    pub async fn erase(self) -> Result<(), Error> {
        self.stop().await;
        blocking(move || self.keeper.directory.iter().try_for_each(Directory::erase)).await
    }

    async fn start(
        path: Option<PathBuf>,
        urls: impl IntoIterator<Item = impl AsRef<str>>,
        token: Token,
    ) -> Result<Self, Error> {
        let urls: Result<Vec<_>, _> = urls
            .into_iter()
            .map(|url| parse_url(url.as_ref()))
            .collect();
        let urls = Some(urls?)
            .filter(|urls| !urls.is_empty())
            .ok_or(Error::NoUrl)?;
        let random = getrandom::u64().map_err(|error| DocumentError::NoRandomness {
            reason: error.to_string(),
        })?;
        let (unsent, directory) = blocking(|| {
            let directory = path.map(Directory::open).transpose()?;
            Ok((
                directory.as_ref().map(Directory::unsent).transpose()?,
                directory,
            ))
        })
        .await?;
        let keeper = Keeper::new(directory, random);
        for name in unsent.unwrap_or_default() {
            keeper.tasks.spawn(Arc::clone(&keeper).upload(name));
        }
        let shared = Arc::clone(&keeper);
        keeper.tasks.spawn(async move {
            // After a panic in the token function, waiters get an error.
            let _closes_on_panic = shared.closing.drop_guard_ref();
            let running = shared.connection.run(urls, token);
            shared.closing.run_until_cancelled(running).await;
        });
        keeper.tasks.close();
        Ok(Self {
            _closes_on_drop: Arc::new(keeper.closing.clone().drop_guard()),
            keeper,
        })
    }

    async fn stop(&self) {
        self.keeper.closing.cancel();
        self.keeper.tasks.wait().await;
        self.keeper.directory.iter().for_each(Directory::unlock);
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}
