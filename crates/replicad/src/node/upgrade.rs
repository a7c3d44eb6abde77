//! Decides when the rolling upgrade from version 0.1.0 is complete.
//!
//! A node completes the upgrade when any of these holds:
//!
//! - All other nodes are connected at once, and each supports [`VERSION`]. A node that is not
//!   connected does not count, because it may have been downgraded since.
//! - A peer no longer offers an earlier version in its handshake.
//! - The node's own store says so.
//! - The node has joined through a member, which admits nodes only after the upgrade.
//! - The cluster was created with one node, which version 0.1.0 cannot do.
//!
//! The node then stops offering earlier versions, which tells its peers and keeps old nodes out.

use replica_runtime::host::Signal;
use replica_runtime::net::tcp::Versions;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::network::Network;
use crate::model::store::NotUpgraded;

/// The first wire version that version 0.1.0 lacks.
pub(super) const VERSION: u16 = 6;

/// Whether the upgrade is complete. Clones share the flag, which is never cleared.
#[derive(Debug, Clone, Default)]
pub(super) struct Upgraded(Arc<AtomicBool>);

impl Upgraded {
    /// Returns a flag that is set, for a cluster whose nodes all run in this process.
    pub(super) fn always() -> Self {
        Self(Arc::new(AtomicBool::new(true)))
    }

    pub(super) fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Sets the flag, and returns whether it was clear.
    pub(super) fn set(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }
}

impl Network {
    /// Completes the upgrade if a peer's handshake allows that.
    pub(super) fn handle_greeting(&self, versions: Versions) {
        if versions.min >= VERSION {
            self.complete_upgrade();
        } else {
            self.try_upgrade();
        }
    }

    /// Completes the upgrade if no node holds it back.
    pub(super) fn try_upgrade(&self) {
        if self.upgraded.is_set() || self.holding_back() == NotUpgraded::default() {
            self.complete_upgrade();
        }
    }

    /// Switches to the new formats for good.
    pub(super) fn complete_upgrade(&self) {
        // The transport must exclude old nodes before the keyspaces send a new kind of message.
        if let Some(transport) = self.transport.get() {
            transport.require_version(VERSION);
        }
        if self.upgraded.set() {
            tracing::info!("all nodes are upgraded; nodes of version 0.1.0 can no longer join");
            if let Some(inbox) = self.inbox.get() {
                inbox.control().send(Signal::Upgraded);
            }
        }
    }

    /// Checks that the upgrade is complete.
    pub(super) fn check_upgraded(&self) -> Result<(), NotUpgraded> {
        if self.upgraded.is_set() {
            Ok(())
        } else {
            Err(self.holding_back())
        }
    }

    /// Returns the nodes, including this one, that are not known to support [`VERSION`].
    fn holding_back(&self) -> NotUpgraded {
        let transport = self.transport.get();
        let own = self.host.node();
        let mut reason = NotUpgraded::default();
        for node in self.host.peers().iter().copied().chain([own]) {
            let offered = transport.and_then(|transport| {
                if node == own {
                    Some(transport.versions())
                } else {
                    transport.offered_versions(node)
                }
            });
            match offered {
                Some(versions) if versions.max >= VERSION => {}
                Some(_) => reason.old.push(node),
                None => reason.unseen.push(node),
            }
        }
        reason
    }
}
