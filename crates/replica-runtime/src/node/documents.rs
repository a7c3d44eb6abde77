//! The documents that are open on a node, and the services that the node gives them.

#![cfg_attr(
    not(feature = "websocket"),
    expect(dead_code, unused_imports, reason = "only devices need some items")
)]

mod cost;
mod registry;
mod resources;
mod room;
mod state;
mod task;

use bytes::Bytes;
use crdt::document::cluster::internal::{Announcement, Operation, Reply};
use replica::Policy;
use replica::policies::chunks::Chunks;
use twox_hash::XxHash3_64;

pub(crate) use registry::{Registry, Served, Types};
pub(crate) use resources::{Budget, Resources, Share};
pub(crate) use room::Membership;
pub(crate) use state::{Application, Recipient};

use super::Engine;
use super::notices::Notice;
use crate::host::NodeState;

/// The number of partitions whose replicas a node lists for its devices.
const LISTED_PARTITIONS: usize = 4;

impl Engine<Chunks> {
    /// Executes a fetch on this node's replica, if that is possible without waiting.
    fn fetch_locally(&self, key: &Bytes, operation: &Operation) -> Option<Reply> {
        Chunks::fetch(operation, |floor| {
            let machine = self.mailbox().ok()?.try_read()?;
            machine.node.partition_for(key)?.read_one(key, floor).ok()?
        })
    }
}

impl<P: Policy> Engine<P> {
    pub(crate) fn documents(&self) -> &Registry {
        &self.service.documents
    }

    /// Lists some replicas for `ToDevice::Replicas`. Devices store the pairs, and nodes of all
    /// versions must agree on them, so the hashes must never change.
    pub(crate) fn replicas(&self) -> Vec<(u64, u64)> {
        let mut replicas = Vec::new();
        let (Some(mailbox), Some(cluster)) = (self.service.mailbox(), self.host.cluster()) else {
            return replicas;
        };
        // A restored node takes its new ID only just before it serves.
        if self.host.state() != NodeState::Up {
            return replicas;
        }
        let machine = mailbox.read();
        for (id, partition) in machine.node.partitions().take(LISTED_PARTITIONS) {
            for (position, incarnation) in partition.view().currents() {
                let key = XxHash3_64::oneshot_with_seed(id.0.into(), &position.to_le_bytes());
                let value = XxHash3_64::oneshot_with_seed(incarnation.0, &cluster.0.to_le_bytes());
                replicas.push((key, value));
            }
        }
        replicas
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
