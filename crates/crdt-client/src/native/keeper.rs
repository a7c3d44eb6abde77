//! Keeps each document until its edits are safe: loads it, saves it, and uploads closed ones.

use crdt::Document;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{SavedCopy, Synced, object_id};
use crdt::document::{DocumentError, Format, SavePoint};
use futures_util::future::OptionFuture;
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connection::Connection;
use super::directory::{Directory, Files, blocking};
use super::slot::{AnySlot, Slot};
use super::{Error, lock};

/// The most closed documents that are uploaded at once.
const MAX_UPLOADS: usize = 4;

/// The pause after a failed save.
const RETRY: Duration = Duration::from_secs(1);

/// The state that a client's handles and tasks share.
pub(super) struct Keeper {
    pub(super) connection: Connection,
    pub(super) directory: Option<Directory>,
    pub(super) tasks: TaskTracker,
    pub(super) closing: CancellationToken,
    /// The error of a save during closing.
    pub(super) failure: Mutex<Option<Error>>,
    /// A document's files belong to its task while it is listed, and otherwise to this lock.
    open: tokio::sync::Mutex<BTreeMap<String, Listed>>,
    uploads: Semaphore,
}

struct Listed {
    slot: Arc<dyn Any + Send + Sync>,
    users: watch::Sender<()>,
}

/// Keeps a document open.
pub(super) type User = watch::Receiver<()>;

type Open<T> = Arc<Slot<Document<T>>>;

impl Keeper {
    pub(super) fn new(directory: Option<Directory>, random: u64) -> Arc<Self> {
        Arc::new(Self {
            connection: Connection::new(random),
            directory,
            tasks: TaskTracker::new(),
            closing: CancellationToken::new(),
            failure: Mutex::default(),
            open: tokio::sync::Mutex::default(),
            uploads: Semaphore::new(MAX_UPLOADS),
        })
    }

    pub(super) async fn open<T: DocumentType + Send>(
        self: &Arc<Self>,
        name: &str,
    ) -> Result<(Open<T>, User), Error> {
        let _delays_closing = self.tasks.token();
        let mut open = self.open.lock().await;
        if self.closing.is_cancelled() {
            return Err(Error::Closed);
        }
        if let Some(listed) = open.get(name) {
            let slot: Result<Open<T>, _> = Arc::clone(&listed.slot).downcast();
            let slot = slot.map_err(|_| Error::OpenAsOtherType(name.into()))?;
            self.connection.input(|_| slot.with(Synced::retry));
            let user = listed.users.subscribe();
            // The document's task must watch its users again.
            slot.revision.send_modify(|_| ());
            return Ok((slot, user));
        }
        let (files, owned) = (self.files(name), name.to_owned());
        let (slot, saved) = blocking(move || load::<T>(&owned, files.as_ref())).await?;
        let (users, user) = watch::channel(());
        let listed = Listed {
            slot: slot.clone(),
            users: users.clone(),
        };
        open.insert(name.into(), listed);
        self.connection
            .input(|device| device.insert(name, AnySlot(slot.clone())));
        self.tasks
            .spawn(Arc::clone(self).keep(name.into(), Arc::clone(&slot), saved, users));
        Ok((slot, user))
    }

    pub(super) async fn unconfirmed(self: &Arc<Self>) -> Result<BTreeSet<String>, Error> {
        let (_no_document_closes, keeper) = (self.open.lock().await, Arc::clone(self));
        let marked = blocking(move || keeper.directory.as_ref().map(Directory::unsent).transpose());
        let mut names = BTreeSet::from_iter(marked.await?.unwrap_or_default());
        // The markers lag behind the documents that are being synced.
        self.connection.input(|device| {
            for (name, slot) in device.documents() {
                match slot.0.with(|it| it.status().is_stored) {
                    true => names.remove(name),
                    false => names.insert(name.clone()),
                };
            }
        });
        Ok(names)
    }

    pub(super) async fn forget(self: Arc<Self>, name: String) -> Result<(), Error> {
        let mut open = self.open.lock().await;
        if self.closing.is_cancelled() {
            return Err(Error::Closed);
        }
        if open.get(&name).is_some_and(|it| !it.users.is_closed()) {
            return Err(Error::InUse(name));
        }
        open.remove(&name);
        let slot = self.connection.input(|device| {
            let slot = Arc::clone(&device.documents().get(&name)?.0);
            device.remove(&name);
            Some(slot)
        });
        if let Some(slot) = slot {
            drop(slot.saving.lock().await);
        }
        let files = self.files(&name);
        blocking(move || files.iter().try_for_each(Files::remove)).await
    }

    /// Uploads a document that an earlier client left unconfirmed, until the application opens it.
    pub(super) async fn upload(self: Arc<Self>, name: String) -> Option<()> {
        let turn = self
            .closing
            .run_until_cancelled(self.uploads.acquire())
            .await?;
        let open = Some(self.open.lock().await).filter(|open| !open.contains_key(&name))?;
        let files = self.files(&name)?;
        // Opening the document reports an unreadable file.
        let copy = blocking(move || Ok(SavedCopy::new(files.read()?)?))
            .await
            .ok()?;
        let slot = Slot::new(Synced::new(&name, copy, Some(false)).ok()?);
        self.connection
            .input(|device| device.insert(&name, AnySlot(slot.clone())));
        drop(open);
        let uploading = async {
            slot.wait_for(|it| (it.is_finished() || it.has_failed()).then_some(()))
                .await;
            // An upload that has failed keeps trying, and lets the others go first.
            drop(turn);
            slot.wait_for(|it| it.is_finished().then_some(())).await;
        };
        let uploading = slot.removed.run_until_cancelled(uploading);
        self.closing.run_until_cancelled(uploading).await??;
        let _open = Some(self.open.lock().await).filter(|_| !slot.removed.is_cancelled())?;
        self.connection.input(|device| device.remove(&name));
        let (files, is_stored) = (self.files(&name)?, slot.with(|it| it.status().is_stored));
        blocking(move || files.set_unsent(!is_stored)).await.ok()
    }

    /// Saves a document after each change. Closes it once it has no user and no unconfirmed edit.
    async fn keep<T: DocumentType + Send>(
        self: Arc<Self>,
        name: String,
        slot: Open<T>,
        mut saved: SavePoint,
        users: watch::Sender<()>,
    ) {
        let mut revision = slot.revision.subscribe();
        loop {
            let (is_closing, is_unused) = (self.closing.is_cancelled(), users.is_closed());
            // No user can return during the last save.
            let open = OptionFuture::from(is_unused.then(|| self.open.lock())).await;
            let open = open.filter(|_| users.is_closed());
            let saving = slot.saving.lock().await;
            if slot.removed.is_cancelled() {
                return;
            }
            if open.is_some() {
                self.connection
                    .input(|_| drop(slot.with(|it| it.set_presence(None))));
            }
            let is_in_use = open.is_none();
            let open = open.filter(|_| slot.with(|it| it.is_finished()));
            if is_closing && !slot.with(|it| it.is_finished()) {
                // The next run uploads the file, so it must not carry deleted content.
                saved = SavePoint::default();
            }
            let result = self.save(&name, &slot, &mut saved).await;
            if is_closing || (open.is_some() && result.is_ok()) {
                self.connection.input(|device| device.remove(&name));
                open.map(|mut open| open.remove(&name));
                return result.unwrap_or_else(|error| *lock(&self.failure) = Some(error));
            }
            drop((open, saving));
            tokio::select! {
                () = slot.removed.cancelled() => return,
                _ = revision.changed() => {}
                () = users.closed(), if is_in_use => {}
                () = time::sleep(RETRY), if result.is_err() => {}
                () = self.closing.cancelled() => {}
            }
        }
    }

    async fn save<T: DocumentType + Send>(
        &self,
        name: &str,
        slot: &Open<T>,
        saved: &mut SavePoint,
    ) -> Result<(), Error> {
        let Some(files) = self.files(name) else {
            return Ok(());
        };
        let (shared, before) = (Arc::clone(slot), *saved);
        let edits = slot.with(|it| it.edit_count());
        let result = blocking(move || save(&shared, &files, before)).await;
        // After a failed fsync, only a new file is sure to reach the disk.
        *saved = result.clone().unwrap_or_default();
        let result = result.map(drop);
        let (_, previous) = slot.saved.send_replace((edits, result.clone()));
        if previous.is_ok() != result.is_ok() {
            slot.revision.send_modify(|_| ());
        }
        result
    }

    fn files(&self, name: &str) -> Option<Files> {
        Some(self.directory.as_ref()?.files(name))
    }
}

fn load<T: DocumentType>(name: &str, files: Option<&Files>) -> Result<(Open<T>, SavePoint), Error> {
    let (id, stored) = (
        object_id(name),
        files.map(Files::read).transpose()?.unwrap_or_default(),
    );
    let Some(files) = files.filter(|_| !stored.is_empty()) else {
        let document = Document::<T>::with_id(id)?.with_format(Format::Compact);
        return Ok((
            Slot::new(Synced::new(name, document, None)?),
            SavePoint::default(),
        ));
    };
    let unreadable = |cause| Error::LocalCopy {
        path: files.chunks.clone(),
        cause,
    };
    let mut document = Document::<T>::open(&stored)
        .map_err(unreadable)?
        .with_format(Format::Compact);
    let (expected, found) = (id, document.id());
    if found != expected {
        return Err(unreadable(DocumentError::WrongDocument { expected, found }));
    }
    let saved = document.resume_saving(&stored).map_err(unreadable)?;
    let mut synced = Synced::new(name, document, Some(!files.is_unsent()))?;
    if files.is_loading() {
        synced.set_loading();
    }
    Ok((Slot::new(synced), saved))
}

fn save<T: DocumentType>(
    slot: &Open<T>,
    files: &Files,
    saved: SavePoint,
) -> Result<SavePoint, Error> {
    let len = files.len();
    let (status, chunk) = slot.with(|it| (it.status(), it.document.changes_since(saved, len)));
    // A document that was only asked for needs no file.
    let chunk = chunk?.filter(|_| status.is_loaded || slot.with(|it| it.edit_count()) > 0);
    files.write(chunk.as_ref(), &status)?;
    Ok(chunk.map_or(saved, |chunk| chunk.saved))
}
