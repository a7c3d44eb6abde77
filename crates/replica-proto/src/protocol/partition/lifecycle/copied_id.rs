//! Replacing a replica ID that came with a copy of the storage.
//!
//! The original may have generated further dots under that ID, and only a client or an unreachable
//! peer may hold them. The node keeps the ID while its peers check its data, because their events
//! of that ID reveal a rollback. It takes a new ID just before it serves.
//!
//! If the peers have not confirmed its data by then, the node durably remembers the old ID. An
//! unknown event or a later incarnation of that ID is then an identity conflict.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::store::Knowledge;
use serde::{Deserialize, Serialize};

use super::{Context, Lifecycle, identity};
use crate::api::{Policy, incarnation_number};
use crate::protocol::Start;

/// The incarnation number from which a node keeps a copied ID. A view holds twice as many
/// incarnations per replica, and recoveries need the others.
const MAX_NUMBER: u16 = 512;

/// Tracks the replica IDs that came with a copy of the storage. This state is durable.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct CopiedId {
    /// Whether the current ID is such an ID.
    is_current: bool,
    /// The last event of each ID that the node replaced before peers confirmed the data, oldest
    /// first.
    unconfirmed: Vec<Dot>,
    /// Whether the driver can tell a copy from the original.
    #[serde(skip)]
    is_reliable: bool,
    #[serde(skip)]
    is_unsaved: bool,
}

impl CopiedId {
    /// Returns whether a peer's causal context has an event of a replaced ID that the copy lacked.
    pub(crate) fn lacks_events_of(&self, remote: &Knowledge<Bytes>) -> bool {
        // A context has every possible event of a sealed incarnation.
        self.unconfirmed.iter().any(|last| {
            let theirs = remote.last_counter(last.replica);
            last.counter < theirs && theirs < u64::MAX
        })
    }

    /// Returns whether the view has a successor of a replaced ID that this copy did not choose.
    pub(crate) fn was_fenced<P: Policy>(&self, cx: &Context<P>) -> bool {
        let is_foreign = |id| self.unconfirmed.iter().all(|last| last.replica != id);
        self.unconfirmed.first().is_some_and(|oldest| {
            let mut incarnations = cx.members.view().incarnations();
            incarnations.any(|(_, id)| oldest.replica < id && id < cx.local.id() && is_foreign(id))
        })
    }

    pub(crate) const fn is_empty(&self) -> bool {
        !self.is_current && self.unconfirmed.is_empty()
    }

    pub(crate) fn note_start(&mut self, start: Start) {
        self.is_reliable = start != Start::Copied;
        if matches!(start, Start::Copied | Start::KnownCopy) {
            self.set(true);
        }
    }

    /// Returns whether the storage is a copy from which the node has not served yet.
    pub(super) const fn is_known_copy(&self) -> bool {
        self.is_current && self.is_reliable
    }

    /// Records whether the current ID came with a copy. If not, also forgets the replaced IDs.
    pub(crate) fn set(&mut self, is_copied: bool) {
        self.is_unsaved |= self.is_current != is_copied;
        self.is_current = is_copied;
        if !is_copied {
            self.forget_replaced();
        }
    }

    pub(super) fn forget_replaced(&mut self) {
        self.is_unsaved |= !self.unconfirmed.is_empty();
        self.unconfirmed.clear();
    }

    /// Returns the state if it changed since the previous call.
    pub(crate) fn take_unsaved(&mut self) -> Option<&Self> {
        std::mem::take(&mut self.is_unsaved).then_some(self)
    }
}

impl Lifecycle {
    /// Takes a new replica ID if the node is about to serve under a copied one.
    pub(super) fn replace_copied_id<P: Policy>(&mut self, cx: &mut Context<P>) {
        if !self.is_ready() || !std::mem::take(&mut self.copied_id.is_current) {
            return;
        }
        self.copied_id.is_unsaved = true;
        let replica = cx.local.id();
        let counter = cx.local.replica().own_counter();
        if incarnation_number(replica) < MAX_NUMBER {
            let id = identity::next(cx);
            let is_confirmed = self.is_confirmed;
            self.adopt(cx, id);
            self.is_confirmed = is_confirmed;
            if !is_confirmed {
                self.copied_id.unconfirmed.push(Dot { replica, counter });
            }
        }
    }
}
