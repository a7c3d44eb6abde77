//! Replacing a replica ID that came with a copy of the storage.
//!
//! The original may have generated further dots under that ID, and only a client or an unreachable
//! peer may hold them. The node keeps the ID while its peers check its data, because their events
//! of that ID reveal a rollback. It takes a new ID just before it serves.

use bytes::Bytes;
use crdt::{Dot, Knowledge};

use super::{Context, Lifecycle, identity};
use crate::{Policy, incarnation_number};

/// The incarnation number from which a node keeps a copied ID. A view holds twice as many
/// incarnations per replica, and recoveries need the others.
const MAX_NUMBER: u16 = 512;

/// Tracks a replica ID that came with a copy of the storage.
#[derive(Debug, Default)]
pub(crate) struct CopiedId {
    /// Whether the current ID is such an ID. This is durable, because the node may restart first.
    is_current: bool,
    is_stored: bool,
    /// The last event of the copied ID, if the node replaced it before peers confirmed the data.
    unconfirmed: Option<Dot>,
}

impl CopiedId {
    /// Returns whether a peer's causal context has an event of the replaced ID that the copy lacked.
    pub(crate) fn lacks_events_of(&self, remote: &Knowledge<Bytes>) -> bool {
        // A context has every possible event of a sealed incarnation.
        self.unconfirmed.is_some_and(|last| {
            let theirs = remote.last_counter(last.replica);
            last.counter < theirs && theirs < u64::MAX
        })
    }

    /// Returns whether the view has an incarnation between the replaced ID and the current one.
    pub(crate) fn was_fenced<P: Policy>(&self, cx: &Context<P>) -> bool {
        self.unconfirmed.is_some_and(|last| {
            let mut incarnations = cx.members.view().incarnations();
            incarnations.any(|(_, id)| last.replica < id && id < cx.local.id())
        })
    }

    /// Records whether the current ID came with a copy, and forgets any replaced ID.
    pub(crate) const fn set(&mut self, is_copied: bool) {
        (self.is_current, self.unconfirmed) = (is_copied, None);
    }

    /// Installs the value that was read from storage.
    pub(crate) const fn restore(&mut self, is_copied: bool) {
        (self.is_current, self.is_stored) = (is_copied, is_copied);
    }

    /// Returns whether the current ID came with a copy, if that changed since the previous call.
    pub(crate) fn take_unsaved(&mut self) -> Option<bool> {
        let stored = std::mem::replace(&mut self.is_stored, self.is_current);
        (stored != self.is_current).then_some(self.is_current)
    }
}

impl Lifecycle {
    pub(crate) const fn copied_id(&self) -> &CopiedId {
        &self.copied_id
    }

    pub(crate) const fn copied_id_mut(&mut self) -> &mut CopiedId {
        &mut self.copied_id
    }

    /// Takes a new replica ID if the node is about to serve under a copied one.
    pub(super) fn replace_copied_id<P: Policy>(&mut self, cx: &mut Context<P>) {
        if !self.is_ready() || !std::mem::take(&mut self.copied_id.is_current) {
            return;
        }
        let (replica, counter) = (cx.local.id(), cx.local.replica().own_counter());
        if incarnation_number(replica) < MAX_NUMBER {
            let (id, is_confirmed) = (identity::next(cx), self.is_confirmed);
            self.adopt(cx, id);
            self.is_confirmed = is_confirmed;
            self.copied_id.unconfirmed = (!is_confirmed).then_some(Dot { replica, counter });
        }
    }
}
