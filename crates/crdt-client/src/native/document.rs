//! The handle of a document that a client syncs.

use crdt::document::DocumentError;
use crdt::document::cluster::internal::{Bytes, Synced};
use crdt::document::cluster::{DocumentType, Status, SyncError};
use crdt::sequence::Unit;
use crdt::undo::Undo;
use crdt::view::{Patch, View, ViewError};
use crdt::{Doc, Document, Edit};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use tokio::sync::watch;

use super::shared::Request;
use super::slot::{Open, Slot};
use super::{Client, Error};

/// A document that its [`Client`] saves and syncs in the background.
///
/// | To wait until | Call |
/// |---|---|
/// | this device has the cluster's contents | [`synced`](Self::synced) |
/// | this device has all that the cluster has stored so far | [`refresh`](Self::refresh) |
/// | the edits so far are on this device's disk | [`saved_locally`](Self::saved_locally) |
/// | the edits so far are on a write quorum's disks | [`stored`](Self::stored) |
/// | the contents, the status or the presence change | [`changed`](Self::changed) |
///
/// The handle is cheap to clone. After the last one is dropped, the client still uploads the edits.
///
/// # Panics
/// A closure that you pass to a method runs while the document is locked. A call of the same
/// document from that closure panics.
#[derive(Clone)]
pub struct SharedDocument<T> {
    user: Arc<User<T>>,
    changes: watch::Receiver<()>,
}

/// Counts as one user of the document in the device.
struct User<T> {
    client: Client,
    open: Arc<Open<T>>,
}

/// Tells the device of a change even after a panic, because the edits before it stay.
struct TouchOnDrop<'a, T>(&'a User<T>);

impl<T: DocumentType> SharedDocument<T> {
    pub(super) fn new(client: Client, open: Arc<Open<T>>) -> Self {
        Self {
            changes: open.slot.changes.subscribe(),
            user: Arc::new(User { client, open }),
        }
    }

    /// Reads the local copy, and returns the result of the closure.
    pub fn read<R>(&self, read: impl FnOnce(&Document<T>) -> R) -> R {
        self.slot().with(|it| read(it.document.document()))
    }

    /// Edits the local copy, and returns the result of the closure. This works offline. After
    /// [`with_undo`](Self::with_undo), the edit is a new undo step.
    pub fn change<R>(&self, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        let Some(record) = self.user.open.record.get() else {
            return self.input(|it| it.document.document_mut().change(change));
        };
        let mut change = Some(change);
        let mut result = None;
        let mut once = |edit: &mut Edit<'_, T>| result = change.take().map(|it| it(edit));
        self.input(|it| record(&mut it.document, &mut once));
        result.expect("the closure runs once")
    }

    /// Calls `update` with mutable access to the local [`Document`], for example to call
    /// `Document::fill_template`. Its edits are no undo steps.
    ///
    /// To import a saved file, open it as a [`Document`] and assign that to the closure's argument.
    /// The imported contents merge with the local copy. To allow that, the first call makes the
    /// client keep a second copy of the document in memory, which undo and patches share. An import
    /// discards the undo steps.
    pub fn update<R>(&self, update: impl FnOnce(&mut Document<T>) -> R) -> R {
        self.input(|it| it.update(update))
    }

    /// Returns the current status of the sync.
    pub fn status(&self) -> Status {
        self.slot().with(|it| it.status())
    }

    /// Returns the reason why edits are not being saved on this device, if there is one.
    pub fn storage_error(&self) -> Option<Error> {
        match &self.user.client.shared {
            shared if shared.closing.is_cancelled() => Some(Error::Closed),
            shared if shared.directory.is_none() => Some(Error::InMemory),
            _ => self.slot().saved.borrow().1.clone().err(),
        }
    }

    /// Publishes this device's presence data, such as a user name and a cursor, to the other
    /// devices that have the document open. The data is never stored. An empty `value` clears it.
    ///
    /// # Errors
    /// [`SyncError::OverLimit`] if `value` is larger than 4 KiB.
    pub fn set_presence(&self, value: impl Into<Vec<u8>>) -> Result<(), Error> {
        let value = Some(Bytes::from(value.into())).filter(|value| !value.is_empty());
        Ok(self.input(|it| it.set_presence(value))?)
    }

    /// Returns the values that other devices have passed to [`set_presence`](Self::set_presence),
    /// each under a random ID. The result is empty while this device is offline.
    ///
    /// Any device with access can send any value under any ID, so treat it as untrusted input.
    pub fn presence(&self) -> BTreeMap<u64, Vec<u8>> {
        let copy = |(id, value): (&u64, &Bytes)| (*id, value.to_vec());
        self.slot()
            .with(|it| it.others().iter().map(copy).collect())
    }

    /// Waits until the document is online: connected to a node, with its initial sync complete. The
    /// local copy then has all changes that the cluster stored before the document was opened, and
    /// later ones arrive as they happen. While offline, this waits indefinitely.
    ///
    /// # Errors
    /// [`Error::Sync`] if the cluster refuses to sync the document or sends contents that cannot be
    /// read. [`Error::Closed`] if the client is closed.
    pub async fn synced(&self) -> Result<(), Error> {
        self.wait_for(Synced::synced).await
    }

    /// Waits until the local copy has all changes that the cluster stored before this call. Unlike
    /// [`synced`](Self::synced), this always asks a quorum. While offline, this waits indefinitely.
    ///
    /// # Errors
    /// The errors of `synced`.
    pub async fn refresh(&self) -> Result<(), Error> {
        let ticket = self.input(Synced::refresh);
        self.wait_for(|it| it.refreshed(ticket)).await
    }

    /// Lets the client upload the edits that it holds back with [`SyncError::Withheld`], because
    /// they were made or refused while this device could only read. Ask the user first: the edits
    /// may be stray keystrokes. [`Client::forget`] discards them instead.
    ///
    /// If the device can still only read, the edits go out once it may write, unless the user
    /// edits again before that.
    pub fn upload_withheld(&self) {
        self.input(Synced::upload_withheld);
    }

    /// Waits until a write quorum has stored the edits so far. While offline, this waits
    /// indefinitely.
    ///
    /// # Errors
    /// [`Error::Sync`] if the cluster refuses the edits. [`Error::Closed`] if the client is closed.
    pub async fn stored(&self) -> Result<(), Error> {
        let count = self.slot().with(|it| it.edit_count());
        self.wait_for(|it| it.stored(count)).await
    }

    /// Waits until the edits so far are on this device's disk.
    ///
    /// # Errors
    /// Fails if the client has no directory or is closed, or if its last attempt to save failed.
    /// The client retries a failed save every second.
    pub async fn saved_locally(&self) -> Result<(), Error> {
        let shared = &self.user.client.shared;
        shared.directory.as_ref().ok_or(Error::InMemory)?;
        let count = self.slot().with(|it| it.edit_count());
        let mut saved = self.slot().saved.subscribe();
        tokio::select! {
            biased;
            Ok(saved) = saved.wait_for(|(edits, _)| *edits >= count) => saved.1.clone(),
            () = shared.stopped.cancelled() => Err(Error::Closed),
        }
    }

    /// Waits until the document's contents, its sync [`status`](Self::status) or other devices'
    /// [`presence`](Self::presence) data may have changed since the previous call on this handle.
    /// To find out which contents changed, call [`patches`](Self::patches).
    ///
    /// # Errors
    /// [`Error::Closed`] if the client is closed.
    pub async fn changed(&mut self) -> Result<(), Error> {
        let closing = &self.user.client.shared.closing;
        let changed = closing.run_until_cancelled(self.changes.changed()).await;
        changed.map(drop).ok_or(Error::Closed)
    }

    fn slot(&self) -> &Slot<Doc<T>> {
        &self.user.open.slot
    }

    fn input<R>(&self, input: impl FnOnce(&mut Synced<Doc<T>>) -> R) -> R {
        let _touch = TouchOnDrop(&self.user);
        self.slot().with(input)
    }

    async fn wait_for(
        &self,
        check: impl Fn(&Synced<Doc<T>>) -> Option<Result<(), SyncError>>,
    ) -> Result<(), Error> {
        let mut changes = self.slot().changes.subscribe();
        loop {
            if let Some(result) = self.slot().with(|it| check(it)) {
                return Ok(result?);
            }
            tokio::select! {
                biased;
                _never_closed = changes.changed() => {}
                () = self.user.client.shared.closing.cancelled() => return Err(Error::Closed),
            }
        }
    }
}

/// All handles of one document share its undo steps and its patches.
impl<T: DocumentType + View + Undo> SharedDocument<T> {
    /// Makes each later [`change`](Self::change) an undo step. The client then keeps a second copy
    /// of the document in memory.
    #[must_use = "this returns the handle"]
    pub fn with_undo(self) -> Self {
        let record = &self.user.open.record;
        record.get_or_init(|| |doc, change| doc.change(change));
        self
    }

    /// Edits the local copy, and adds the change to the last undo step, like [`Doc::amend`].
    pub fn amend<R>(&self, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        self.input(|it| it.document.amend(change))
    }

    /// Edits the local copy as a new undo step, but only if the closure succeeds, like
    /// [`Doc::try_change`].
    ///
    /// # Errors
    /// The error of the closure.
    pub fn try_change<R, E>(
        &self,
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Result<R, E> {
        self.input(|it| it.document.try_change(change))
    }

    /// Edits the local copy as a plain serde value, in a new undo step, like [`Doc::change_plain`].
    ///
    /// # Errors
    /// The errors of `Doc::change_plain`.
    pub fn change_plain<P: serde::Serialize + serde::de::DeserializeOwned, R>(
        &self,
        change: impl FnOnce(&mut P) -> R,
    ) -> Result<R, ViewError> {
        self.input(|synced| synced.document.change_plain(change))
    }

    /// Restores a version as one undo step, like [`Doc::restore_version`]. To save a version, call
    /// `read(|it| it.save())`.
    ///
    /// # Errors
    /// The errors of `Doc::restore_version`.
    pub fn restore_version(&self, version: &[u8]) -> Result<(), DocumentError> {
        self.input(|it| it.document.restore_version(version))
    }

    /// Reverts this user's last step, like [`Doc::undo`]. Call [`with_undo`](Self::with_undo)
    /// first, or `change` records no steps.
    pub fn undo(&self) -> bool {
        self.input(|it| it.document.undo())
    }

    /// Reverts the last undo, like [`Doc::redo`].
    pub fn redo(&self) -> bool {
        self.input(|it| it.document.redo())
    }

    /// Returns whether there is a step to undo.
    pub fn can_undo(&self) -> bool {
        self.slot().with(|it| it.document.can_undo())
    }

    /// Returns whether there is an undo to revert.
    pub fn can_redo(&self) -> bool {
        self.slot().with(|it| it.document.can_redo())
    }

    /// Returns the changes to the view since the previous call, like [`Doc::patches`]. The first
    /// call sets the whole view.
    ///
    /// # Errors
    /// The errors of `Doc::patches`.
    pub fn patches(&self) -> Result<Vec<Patch>, ViewError> {
        self.patches_in(Unit::Char)
    }

    /// Returns the [`patches`](Self::patches) with positions in `unit`, like [`Doc::patches_in`].
    ///
    /// # Errors
    /// The errors of `Doc::patches`.
    pub fn patches_in(&self, unit: Unit) -> Result<Vec<Patch>, ViewError> {
        self.slot().with(|it| it.document.patches_in(unit))
    }
}

impl<T> Drop for TouchOnDrop<'_, T> {
    fn drop(&mut self) {
        let User { client, open } = self.0;
        client.shared.request(Request::Touch(open.name.clone()));
    }
}

impl<T> Drop for User<T> {
    fn drop(&mut self) {
        let release = Request::Release(self.open.name.clone());
        self.client.shared.request(release);
    }
}

impl<T: DocumentType> fmt::Debug for SharedDocument<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedDocument").finish_non_exhaustive()
    }
}
