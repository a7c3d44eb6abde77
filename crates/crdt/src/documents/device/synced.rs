//! A document and the state of its sync, as the application and its storage see them.

use alloc::collections::BTreeMap;
use bytes::Bytes;

use super::link::{NodeLink, Stage};
use super::presence::MAX_PRESENCE_BYTES;
use super::syncable::Syncable;
use super::wire::check_name;
use super::{Status, SyncError};

/// A document together with the state of its sync with the cluster. After any change, call `touch`
/// on the `Device` that syncs it.
#[derive(Debug)]
pub struct Synced<D: ?Sized> {
    pub(super) link: NodeLink,
    /// The local copy of the document.
    pub document: D,
}

/// The facts about a local copy that are saved with it. Storage must set a mark before it writes
/// the chunk that calls for it, and clear `is_loading` only after that chunk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Marks {
    /// The copy may have edits that the cluster has not confirmed.
    pub is_unconfirmed: bool,
    /// The copy has never had the cluster's contents.
    pub is_loading: bool,
    /// The device could only read the document when it last opened it.
    pub is_read_only: bool,
    /// The copy has edits that are uploaded only if the application asks.
    pub is_withheld: bool,
}

impl<D: Syncable> Synced<D> {
    /// Prepares `document` for syncing under `name`. `marks` is `None` if this device has no earlier
    /// copy of the document.
    pub fn new(name: &str, document: D, marks: Option<Marks>) -> Result<Self, SyncError> {
        check_name(name)?;
        let marks = marks.unwrap_or(Marks {
            is_loading: true,
            ..Marks::default()
        });
        let link = NodeLink::new(name, document.version(), marks);
        Ok(Self { link, document })
    }
}

impl<D: Syncable + ?Sized> Synced<D> {
    /// Returns the current status.
    pub fn status(&self) -> Status {
        let link = &self.link;
        Status {
            is_loaded: link.is_loaded,
            is_online: link.is_online(),
            is_stored: self.is_stored(),
            is_read_only: link.is_read_only,
            error: link.error.clone().or_else(|| link.unreadable.clone()),
        }
    }

    /// Returns the marks to save with the current contents.
    pub fn marks(&self) -> Marks {
        let is_unconfirmed = !self.is_stored();
        let is_unnoticed = self.edit_count() > self.link.edits;
        let is_withheld = self.link.is_withheld || (self.link.is_read_only && is_unnoticed);
        Marks {
            is_unconfirmed,
            is_loading: !self.link.is_loaded,
            is_read_only: self.link.is_read_only,
            is_withheld: is_withheld && is_unconfirmed,
        }
    }

    /// Returns a counter that grows with each local edit. Pass it to [`stored`](Self::stored) to
    /// learn whether the edits so far are stored.
    pub fn edit_count(&self) -> u64 {
        self.link.edits_at(self.document.version())
    }

    /// Returns a number that grows whenever the document's contents, its [`Status`] or the
    /// [presence of other copies](Self::others) may have changed.
    pub fn revision(&self) -> u64 {
        self.edit_count() + self.link.events
    }

    /// Returns whether sync can stop once the application has closed the document: either the
    /// cluster has stored all local edits, or the document has been deleted.
    pub fn is_finished(&self) -> bool {
        self.is_stored() || self.link.error == Some(SyncError::Deleted)
    }

    /// Returns `Ok` if the cluster has stored the edits up to the [edit count](Self::edit_count)
    /// `count`, an error if they were refused, and `None` while the outcome is pending.
    pub fn stored(&self, count: u64) -> Option<Result<(), SyncError>> {
        let link = &self.link;
        match link.stage {
            _ if link.stored >= count => Some(Ok(())),
            Stage::Refused { checked, .. } if checked.1 < count => None,
            Stage::Refused { .. } if link.unconfirmed.back() >= Some(&count) => None,
            Stage::Refused { .. } => link.error.clone().map(Err),
            _ => self.outcome(false),
        }
    }

    /// Returns `Ok` if the document has caught up with a node, an error if it cannot, and `None`
    /// while the outcome is pending.
    pub fn synced(&self) -> Option<Result<(), SyncError>> {
        self.outcome(self.link.is_online())
    }

    /// Asks for all changes that the cluster has stored so far. Returns a ticket for
    /// [`refreshed`](Self::refreshed).
    pub const fn refresh(&mut self) -> u64 {
        self.link.wanted_channel = self.link.channel + 1;
        self.link.wanted_channel
    }

    /// Returns the outcome of a [`refresh`](Self::refresh), or `None` while it is pending.
    pub fn refreshed(&self, ticket: u64) -> Option<Result<(), SyncError>> {
        self.outcome(self.link.opened_channel >= ticket)
    }

    /// Returns the presence (transient data, such as a cursor position) of the document's other
    /// open copies, keyed by each copy's random ID. The map is empty while this device is offline.
    pub const fn others(&self) -> &BTreeMap<u64, Bytes> {
        &self.link.company.others
    }

    /// Sets or removes the presence of this handle.
    pub fn set_presence(&mut self, value: Option<Bytes>) -> Result<(), SyncError> {
        let size = value.as_ref().map_or(0, Bytes::len);
        SyncError::check_limit("presence", size, MAX_PRESENCE_BYTES)?;
        self.link.company.set_own(value);
        Ok(())
    }

    /// Calls `merge` to add changes that another open copy of the document on this device, such as
    /// one in another browser tab, has received from the cluster.
    ///
    /// If this copy has write access, it treats the changes as local edits and sends them to its
    /// node, because its later edits depend on them. A read-only copy does not count them as local
    /// edits.
    pub fn merge_received<R>(&mut self, merge: impl FnOnce(&mut D) -> R) -> R {
        self.link.is_withheld = self.marks().is_withheld;
        let edits = self.edit_count();
        let result = merge(&mut self.document);
        if self.link.is_read_only {
            self.link.edits = edits;
            self.link.noticed = self.document.version();
            self.link.events += 1;
        }
        result
    }

    /// Increments the [edit count](Self::edit_count) without changing the document.
    /// [`Status::is_stored`] is then `false` until the cluster confirms the current contents.
    ///
    /// Set `is_withheld` if the contents now include withheld edits of another open copy.
    pub const fn count_edit(&mut self, is_withheld: bool) {
        self.link.edits += 1;
        self.link.is_withheld |= is_withheld;
    }

    /// Lets the device upload the edits so far, although they were made without write access. While
    /// the device can still only read, the node refuses them again.
    pub fn upload_withheld(&mut self) {
        self.link.notice(self.document.version());
        if self.link.is_withheld {
            self.link.is_withheld = false;
            self.link.refused = 0;
            self.link.renew();
        }
    }

    /// Lets the device try again to open a document that the cluster has refused.
    pub fn retry(&mut self) {
        if matches!(self.link.stage, Stage::Ended { .. }) {
            self.link.stage = Stage::Closed;
            self.link.denials = 0;
        }
    }

    /// Keeps the [count](Self::edit_count) of a handle that has been replaced, which includes the
    /// edits that the link has not noticed.
    #[cfg(feature = "json")]
    pub(crate) const fn keep_edits(&mut self, count: u64) {
        self.link.edits = count;
    }

    pub(super) fn is_stored(&self) -> bool {
        self.link.stored.max(self.link.waived) >= self.edit_count()
    }

    /// Returns whether the document needs a channel, even at the expense of an idle document.
    pub(super) fn has_work(&self) -> bool {
        let link = &self.link;
        let has_edits = self.edit_count() > link.stored.max(link.refused);
        has_edits || link.opened_channel < link.wanted_channel
    }

    /// Returns the outcome of opening a channel, or `None` while it is pending.
    fn outcome(&self, has_opened: bool) -> Option<Result<(), SyncError>> {
        if has_opened {
            return Some(self.link.unreadable.clone().map_or(Ok(()), Err));
        }
        let is_rejected = match self.link.stage {
            Stage::Ended { .. } => true,
            Stage::Parked => !self.has_work(),
            _ => false,
        };
        self.link.error.clone().filter(|_| is_rejected).map(Err)
    }
}
