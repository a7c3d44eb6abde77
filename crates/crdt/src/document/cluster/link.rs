//! A device's end of the sync of one document.
//!
//! # Invariant
//!
//! **A node that has joined a change includes the whole state that the device had when it sent that
//! change.** The first change on a channel answers the node's digest, and each later one has all
//! local edits since. After a refusal, only a new channel carries changes again.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use bytes::Bytes;
use core::mem;

use super::outbox::Outbox;
use super::presence::{Entry, MAX_PRESENCE_BYTES};
use super::syncable::{Syncable, Version};
use super::wire::{Open, ToDevice, ToNode, check_name, object_id};
use super::{DocumentType, Status, SyncError};
use crate::causal::{Digest, ReplicaId};
use crate::document::{Document, DocumentError};

/// The most changes that wait for the node. Further edits are joined into one change.
const MAX_UNCONFIRMED: usize = 16;

/// The least time between two messages with presence, so that they cannot crowd out the edits.
const PRESENCE_INTERVAL_MS: u64 = 30;

/// A document together with the state of its sync with the cluster. After editing the document,
/// call `poll` on the `Device` that syncs it, so that the edits are sent.
#[derive(Debug)]
pub struct Synced<D: ?Sized> {
    pub(super) link: Link,
    /// The document, which must have the compact format.
    pub document: D,
}

#[derive(Debug)]
pub(super) struct Link {
    name: String,
    pub(super) stage: Stage,
    pub(super) channel: u64,
    /// The document's version when `edits` was last brought up to date.
    noticed: Version,
    /// Counts local edits. A change has this count as its number.
    edits: u64,
    stored: u64,
    /// The numbers of the changes that the node has neither confirmed nor refused.
    unconfirmed: VecDeque<u64>,
    /// Counts the messages and the changes of the stage that may concern the application.
    events: u64,
    is_loaded: bool,
    is_read_only: bool,
    error: Option<SyncError>,
    /// The error of a delta from the node. Later deltas would leave a gap, so they are dropped.
    unreadable: Option<SyncError>,
    /// Whether the copy takes changes, which a saved file does not.
    is_watching: bool,
    failures: u32,
    presence: Entry,
    is_presence_due: bool,
    /// The earliest time for the next presence.
    presence_ms: u64,
    others: BTreeMap<u64, Bytes>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Stage {
    /// Waits for a connection and a fresh token.
    Closed,
    /// Waits for its turn to open with this token.
    Queued(String),
    Opening,
    Open {
        /// The version and the count of edits that the sent changes cover.
        sent: (Version, u64),
    },
    /// Receives, but sends no changes until the cause of the error may be gone.
    Refused {
        /// The version and the count of edits that the error holds for.
        checked: (Version, u64),
        retry_ms: u64,
    },
    /// The node could not serve the document. The device tries again at this time.
    Failed {
        retry_ms: u64,
    },
    /// Stays closed on this connection, and needs no other one.
    Ended,
}

impl<D: Syncable> Synced<D> {
    /// Prepares `document` for syncing under `name`.
    ///
    /// Pass `None` as `is_stored` if this device has no earlier copy of the document. Otherwise
    /// pass whether the cluster has confirmed all local edits in that copy.
    pub fn new(name: &str, document: D, is_stored: Option<bool>) -> Result<Self, SyncError> {
        check_name(name)?;
        let noticed = document.version();
        let link = Link {
            name: name.into(),
            stage: Stage::Closed,
            channel: 0,
            noticed,
            edits: u64::from(is_stored == Some(false)),
            stored: 0,
            unconfirmed: VecDeque::new(),
            events: 0,
            is_loaded: is_stored.is_some(),
            is_read_only: false,
            error: None,
            unreadable: None,
            is_watching: false,
            failures: 0,
            presence: Entry {
                handle: noticed.0.0,
                ..Entry::default()
            },
            is_presence_due: false,
            presence_ms: 0,
            others: BTreeMap::new(),
        };
        Ok(Self { link, document })
    }
}

impl<T: DocumentType> Synced<Document<T>> {
    /// Calls `update`, which may edit the document or assign a different [`Document`] to it. An
    /// assigned document gets the synced document's ID and the compact format.
    pub fn update<R>(&mut self, update: impl FnOnce(&mut Document<T>) -> R) -> R {
        let guard = Rebind {
            handle: self.document.replica.id(),
            edits: self.edit_count(),
            synced: self,
        };
        update(&mut guard.synced.document)
    }
}

/// Gives a replaced document its name's ID and the compact format, even after a panic.
struct Rebind<'a, T: DocumentType> {
    handle: ReplicaId,
    edits: u64,
    synced: &'a mut Synced<Document<T>>,
}

impl<T: DocumentType> Drop for Rebind<'_, T> {
    fn drop(&mut self) {
        let Synced { link, document } = self.synced;
        document.rebind(object_id(&link.name));
        if document.replica.id() != self.handle {
            // The count must keep the edits of the previous handle that were not noticed.
            link.edits = self.edits;
        }
    }
}

impl<D: Syncable + ?Sized> Synced<D> {
    /// Returns the current status.
    pub fn status(&self) -> Status {
        let link = &self.link;
        Status {
            is_loaded: link.is_loaded,
            is_online: link.is_online(),
            is_stored: link.stored >= self.edit_count(),
            is_read_only: link.is_read_only,
            error: link.error.clone().or_else(|| link.unreadable.clone()),
        }
    }

    /// Returns a counter that grows with each local edit. Pass it to [`stored`](Self::stored) to
    /// learn whether the edits so far are stored.
    pub fn edit_count(&self) -> u64 {
        let ((handle, version), noticed) = (self.document.version(), self.link.noticed);
        match handle == noticed.0 {
            true => self.link.edits + (version - noticed.1),
            false => self.link.edits + version + 1,
        }
    }

    /// Returns a number that grows whenever the document's contents, its [`Status`] or the
    /// [presence of other copies](Self::others) may have changed.
    pub fn revision(&self) -> u64 {
        self.edit_count() + self.link.events
    }

    /// Returns whether sync can stop once the application has closed the document: either the
    /// cluster has stored all local edits, or the document has been deleted.
    pub fn is_finished(&self) -> bool {
        self.link.stored >= self.edit_count() || self.link.error == Some(SyncError::Deleted)
    }

    /// Returns whether the sync of this particular document has failed, for example because a node
    /// could not open it or refused its changes. A lost connection alone does not count.
    pub fn has_failed(&self) -> bool {
        self.link.failures > 0 || self.link.stage == Stage::Ended
    }

    /// Returns `Ok` if the cluster has stored the edits up to the [edit count](Self::edit_count)
    /// `count`, an error if they were refused, and `None` while the outcome is pending.
    pub fn stored(&self, count: u64) -> Option<Result<(), SyncError>> {
        match self.link.stage {
            _ if self.link.stored >= count => Some(Ok(())),
            Stage::Refused { checked, .. } if checked.1 < count => None,
            Stage::Refused { .. } if self.link.unconfirmed.back() >= Some(&count) => None,
            Stage::Refused { .. } => self.link.error.clone().map(Err),
            _ => self.link.rejection().map(Err),
        }
    }

    /// Returns `Ok` if the document has caught up with a node, an error if it cannot, and `None`
    /// while the outcome is pending.
    pub fn synced(&self) -> Option<Result<(), SyncError>> {
        let link = &self.link;
        match link.is_online() {
            true => Some(link.unreadable.clone().map_or(Ok(()), Err)),
            false => link.rejection().map(Err),
        }
    }

    /// Returns the presence (transient data, such as a cursor position) of the document's other
    /// open copies, keyed by each copy's random ID. The map is empty while this device is offline.
    pub const fn others(&self) -> &BTreeMap<u64, Bytes> {
        &self.link.others
    }

    /// Sets or removes the presence of this handle.
    pub fn set_presence(&mut self, value: Option<Bytes>) -> Result<(), SyncError> {
        let size = value.as_ref().map_or(0, Bytes::len);
        SyncError::check_limit("presence", size, MAX_PRESENCE_BYTES)?;
        self.link.is_presence_due |= self.link.presence.value != value;
        self.link.presence.value = value;
        Ok(())
    }

    /// Sets [`Status::is_loaded`] to `false`. Call this after restoring a saved copy that holds
    /// only local edits and has never received the document from the cluster.
    pub const fn set_loading(&mut self) {
        self.link.is_loaded = false;
    }

    /// Calls `merge` to add changes that another open copy of the document on this device, such as
    /// one in another browser tab, has received from the cluster.
    ///
    /// If this copy has write access, it treats the changes as local edits and sends them to its
    /// node, because its later edits depend on them. A read-only copy does not count them as local
    /// edits.
    pub fn merge_received<R>(&mut self, merge: impl FnOnce(&mut D) -> R) -> R {
        let edits = self.edit_count();
        let result = merge(&mut self.document);
        if self.link.is_read_only {
            (self.link.edits, self.link.noticed) = (edits, self.document.version());
            self.link.events += 1;
        }
        result
    }

    /// Increments the [edit count](Self::edit_count) without changing the document.
    /// [`Status::is_stored`] is then `false` until the cluster confirms the current contents.
    pub const fn count_edit(&mut self) {
        self.link.edits += 1;
    }

    /// Lets the device try again to open a document that was closed with a permanent error.
    pub fn retry(&mut self) {
        if self.link.stage == Stage::Ended {
            self.link.stage = Stage::Closed;
        }
    }

    pub(super) fn open(&mut self, token: String, outbox: &mut Outbox) {
        self.notice_edits(outbox);
        outbox.last_channel += 1;
        (self.link.channel, self.link.stage) = (outbox.last_channel, Stage::Opening);
        let open = Open {
            token,
            name: self.link.name.clone(),
            shape: self.document.shape(),
            digest: self.document.summary(),
        };
        self.link.is_watching = open.digest.is_some();
        if let Err(error) = open
            .check()
            .and_then(|()| self.send(&ToNode::Open(open.into()), outbox))
        {
            self.link.stop(Stage::Ended, error);
        }
    }

    /// Handles a message on the current channel. Returns whether it completes a sync.
    pub(super) fn receive(&mut self, message: ToDevice, outbox: &mut Outbox) -> bool {
        self.notice_edits(outbox);
        let link = &mut self.link;
        link.events += 1;
        match message {
            _ if !link.has_channel() => {}
            ToDevice::Opened {
                can_write,
                digest,
                delta,
            } => {
                (link.is_read_only, link.unreadable) = (!can_write, None);
                link.is_presence_due = link.presence.value.is_some();
                link.unconfirmed.clear();
                link.error.take_if(|it| it.is_transient());
                self.join(&delta, outbox);
                return self.link.has_channel() && self.send_missing(&digest, outbox);
            }
            ToDevice::Change(delta) => self.join(&delta, outbox),
            ToDevice::Stored(number) => {
                link.note_stored(number);
                return true;
            }
            ToDevice::Refused(number, error) => link.refuse(number, error, outbox),
            ToDevice::Presence(Entry { handle, value, .. }) => {
                match value.filter(|_| handle != link.presence.handle) {
                    Some(value) => link.others.insert(handle, value),
                    None => link.others.remove(&handle),
                };
            }
            ToDevice::Expired => link.close(outbox),
            ToDevice::Closed(error) if error.is_transient() => {
                let retry_ms = outbox.back_off(&mut link.failures);
                link.stop(Stage::Failed { retry_ms }, error);
            }
            ToDevice::Closed(error) => link.stop(Stage::Ended, error),
            ToDevice::Ping { .. } | ToDevice::Replicas(_) => {}
        }
        false
    }

    /// Sends what is due. Returns the time of the next call, if one is needed without an input.
    pub(super) fn advance(&mut self, outbox: &mut Outbox) -> Option<u64> {
        self.notice_edits(outbox);
        self.send_edits(outbox);
        let due = [self.link.send_presence(outbox), self.review_refusal(outbox)];
        due.into_iter().flatten().min()
    }

    fn notice_edits(&mut self, outbox: &mut Outbox) {
        let version = self.document.version();
        if version.0 != self.link.noticed.0 {
            // The application has replaced the handle, so the digests say nothing about it.
            self.link.close(outbox);
        }
        (self.link.edits, self.link.noticed) = (self.edit_count(), version);
    }

    fn join(&mut self, delta: &[u8], outbox: &mut Outbox) {
        if self.link.unreadable.is_some() {
            return;
        }
        match self.document.join_delta(delta) {
            Ok(()) => (self.link.noticed, self.link.is_loaded) = (self.document.version(), true),
            // The node would confirm this handle's next edits, and discard them.
            Err(error @ DocumentError::ReplicaIdReused { .. }) => {
                self.link.end(error.into(), outbox);
            }
            Err(error) => self.link.unreadable = Some(error.into()),
        }
    }

    /// Sends the first change of a channel. Returns `true` if none is needed.
    fn send_missing(&mut self, theirs: &Digest, outbox: &mut Outbox) -> bool {
        let (link, missing) = (&mut self.link, self.document.missing_from(theirs));
        // A writer passes on the edits of others that the node lacks. A reader only keeps them.
        let is_included = missing.as_ref().is_ok_and(|(_, is_empty)| *is_empty);
        link.edits += u64::from(!is_included && !link.is_read_only);
        link.stage = Stage::Open {
            sent: (link.noticed, link.edits),
        };
        // The node may have an unconfirmed edit from one replica only, so even nothing is sent.
        let is_stored = link.stored >= link.edits;
        match is_stored {
            true => link.note_stored(link.edits),
            false if link.is_read_only && is_included => self.send_change(Ok(Bytes::new()), outbox),
            false => self.send_change(missing.map(|(delta, _)| delta), outbox),
        }
        is_stored
    }

    fn send_edits(&mut self, outbox: &mut Outbox) {
        let Stage::Open { sent } = &mut self.link.stage else {
            return;
        };
        if self.link.unconfirmed.len() >= MAX_UNCONFIRMED {
            return;
        }
        let (version, edits) = mem::replace(sent, (self.link.noticed, self.link.edits));
        if edits < self.link.edits {
            match self.document.edits_since(version) {
                Some(delta) => self.send_change(delta, outbox),
                None => self.link.close(outbox),
            }
        }
    }

    fn send_change(&mut self, delta: Result<Bytes, DocumentError>, outbox: &mut Outbox) {
        let number = self.link.edits;
        let send = |delta| self.send(&ToNode::Change(number, delta), outbox);
        let sent = match delta {
            Ok(delta) if self.link.is_read_only && !delta.is_empty() => Err(SyncError::ReadOnly),
            delta => delta.map_err(SyncError::from).and_then(send),
        };
        match sent {
            Ok(()) => self.link.unconfirmed.push_back(number),
            Err(error) => self.link.refuse(number, error, outbox),
        }
    }

    fn send(&self, message: &ToNode, outbox: &mut Outbox) -> Result<(), SyncError> {
        let limit = outbox.max_document_bytes;
        match outbox.send(self.link.channel, message) {
            true => Ok(()),
            false => Err(SyncError::too_large(self.document.encoded_size(), limit)),
        }
    }

    /// Opens a new channel if the node may now take the changes. Returns when to look again.
    fn review_refusal(&mut self, outbox: &mut Outbox) -> Option<u64> {
        let link = &mut self.link;
        let Stage::Refused { checked, retry_ms } = &mut link.stage else {
            return None;
        };
        let current = (link.noticed, link.edits);
        if *checked == current {
            return None;
        }
        if outbox.now_ms < *retry_ms {
            return Some(*retry_ms);
        }
        let may_succeed = match link.error {
            Some(SyncError::TooLarge { size, .. }) => (self.document.encoded_size() as u64) < size,
            Some(SyncError::ReadOnly) => false,
            _ => checked.1 < link.edits,
        };
        // Measuring the document takes linear time, so it does not follow every keystroke.
        (*checked, *retry_ms) = (current, outbox.back_off(&mut 0));
        link.events += 1;
        if may_succeed {
            link.close(outbox);
        }
        None
    }
}

impl Link {
    pub(super) fn has_channel(&self) -> bool {
        self.is_online() || self.stage == Stage::Opening
    }

    /// Returns whether a document that has failed should make the device try another node. That
    /// interrupts the documents that are online, so it then happens ever more rarely.
    pub(super) fn wants_other_node(&self, is_any_online: bool) -> bool {
        let is_unavailable = matches!(self.error, Some(SyncError::Unavailable { .. }));
        is_unavailable && (!is_any_online || self.failures.is_power_of_two())
    }

    /// Closes the channel, if there is one. The document then asks for a new one.
    pub(super) fn close(&mut self, outbox: &mut Outbox) {
        if self.has_channel() {
            outbox.send(self.channel, &ToNode::Close);
            self.others.clear();
            self.events += 1;
            self.stage = Stage::Closed;
        }
    }

    /// Notes the end of the connection.
    pub(super) fn disconnect(&mut self, error: Option<&SyncError>) {
        if self.stage != Stage::Ended {
            self.error = error.cloned().or(self.error.take());
            self.stage = Stage::Closed;
            self.events += 1;
            self.others.clear();
        }
    }

    pub(super) const fn is_online(&self) -> bool {
        matches!(self.stage, Stage::Open { .. } | Stage::Refused { .. })
    }

    fn stop(&mut self, stage: Stage, error: SyncError) {
        (self.stage, self.error) = (stage, Some(error));
        self.events += 1;
        self.others.clear();
    }

    fn end(&mut self, error: SyncError, outbox: &mut Outbox) {
        self.close(outbox);
        self.stop(Stage::Ended, error);
    }

    fn refuse(&mut self, number: u64, error: SyncError, outbox: &mut Outbox) {
        if !self.is_watching {
            return self.end(error, outbox);
        }
        self.unconfirmed.retain(|sent| *sent < number);
        self.error = Some(error);
        self.events += 1;
        self.stage = Stage::Refused {
            checked: (self.noticed, number),
            retry_ms: outbox.back_off(&mut self.failures),
        };
    }

    /// Returns the error of a document that the cluster does not open.
    fn rejection(&self) -> Option<SyncError> {
        // The first refusals may only have overtaken the closing of another document.
        let is_full = matches!(self.error, Some(SyncError::TooManyDocuments { .. }));
        let is_rejected = self.stage == Stage::Ended || (is_full && self.failures > 1);
        self.error.clone().filter(|_| is_rejected)
    }

    /// Sends a changed presence, or returns when that is allowed.
    fn send_presence(&mut self, outbox: &mut Outbox) -> Option<u64> {
        if !self.is_online() || !self.is_presence_due {
            return None;
        }
        if outbox.now_ms < self.presence_ms {
            return Some(self.presence_ms);
        }
        (self.is_presence_due, self.presence_ms) = (false, outbox.now_ms + PRESENCE_INTERVAL_MS);
        self.presence.version += 1;
        outbox.send(self.channel, &ToNode::Presence(self.presence.clone()));
        None
    }

    fn note_stored(&mut self, number: u64) {
        self.stored = self.stored.max(number);
        self.unconfirmed.retain(|sent| *sent > number);
        if matches!(self.stage, Stage::Open { .. }) {
            (self.error, self.failures) = (None, 0);
        }
    }
}
