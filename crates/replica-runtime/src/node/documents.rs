//! The documents that are open on a node, and the services that the node gives them.

mod registry;
mod room;

use bytes::Bytes;
use crdt::document::cluster::internal::Announcement;
use replica::Policy;

pub(crate) use registry::Registry;
pub(crate) use room::{Applicant, Membership};

use super::notices::Notice;
use super::{Engine, Subscription};

impl<P: Policy> Engine<P> {
    pub(crate) fn documents(&self) -> &Registry {
        &self.service.documents
    }

    pub(crate) fn subscribe_to_key(&self, key: Bytes) -> Subscription {
        self.service.changes.cluster.add_matching(key, true)
    }

    /// Sends presence to all reachable nodes. Every node that holds documents understands it.
    pub(crate) fn announce(&self, name: &str, announcement: Announcement) {
        let notice = Notice::Presence(name.into(), announcement);
        if let Some(frame) = self.service.encode_notice(&notice) {
            for node in self.host.reachable_nodes() {
                self.host.send(node, frame.clone());
            }
        }
    }
}
