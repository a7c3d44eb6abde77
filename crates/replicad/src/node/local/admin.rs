//! The administrative commands of a cluster in this process.

use bytes::Bytes;
use crdt::Timestamp;
use replica::NodeId;
use replica::layout::{Change, Layout, Plan};
use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::StoreReader;
use replica_runtime::host::{Origin, Signal};
use std::sync::Arc;

use super::Shared;
use crate::backend::verification::NodeVerification;
use crate::backend::{
    AdminError, BOOTSTRAPS_ITSELF, BoxFuture, HorizonReport, NodeState, NodeStatus,
};
use crate::model::lock;
use crate::node::backend::{Admin, Cluster, PeerPage, other, refused};
use crate::node::inbox::Inbox;
use crate::node::overview::{Row, overview, report};
use crate::node::status::status;
use crate::node::verifying::verification;

const FIXED_LAYOUT: &str = "the layout of a cluster that runs in a single process cannot change; \
    run each node with `replicad start` to add or remove nodes";

impl Cluster for Shared {
    fn id(&self) -> Option<ClusterId> {
        Some(self.dir.cluster())
    }

    fn inbox(&self, node: NodeId) -> Option<Arc<dyn Inbox>> {
        Some(self.inboxes.get(node)?)
    }

    fn store(&self, node: NodeId) -> Option<StoreReader> {
        lock(&self.readers).get(&node).cloned()
    }

    fn layout(&self, node: NodeId) -> Option<Arc<Layout>> {
        self.inboxes.get(node)?.control().layout()
    }

    fn page_of(self: Arc<Self>, node: NodeId, after: Option<Bytes>, limit: usize) -> PeerPage {
        Box::pin(async move { self.inbox(node)?.node_page(after, limit).await })
    }

    fn plan(&self, _: &Change) -> Result<Plan, AdminError> {
        Err(other(FIXED_LAYOUT))
    }

    fn apply(self: Arc<Self>, _: Plan) -> Admin<u32> {
        refused(other(FIXED_LAYOUT))
    }

    fn statuses(self: Arc<Self>) -> BoxFuture<Vec<NodeStatus>> {
        Box::pin(async move {
            let mut nodes = Vec::new();
            for node in self.ids() {
                let inbox = self.inbox(node).ok_or(NodeState::Failed);
                nodes.push(status(node, self.address(node), inbox).await);
            }
            nodes
        })
    }

    fn verifications(self: Arc<Self>, stores: bool) -> Admin<Vec<NodeVerification>> {
        Box::pin(async move {
            let Ok(_permit) = self.verifying.try_acquire() else {
                return Err(other(
                    "another verification of these nodes is in progress; retry when it has finished",
                ));
            };
            let mut nodes = Vec::new();
            for node in self.ids() {
                let inbox = self.inbox(node).ok_or(NodeState::Failed);
                nodes.push(verification(node, inbox, self.store(node).filter(|_| stores)).await);
            }
            Ok(nodes)
        })
    }

    fn bootstrap(self: Arc<Self>) -> Admin<String> {
        refused(other(BOOTSTRAPS_ITSELF))
    }

    fn raise_horizon(self: Arc<Self>, _: Timestamp) -> Admin<HorizonReport> {
        refused(AdminError::NoHorizon)
    }

    fn fail(self: Arc<Self>, node: NodeId) -> Admin<()> {
        blocking(move || self.take_down(node))
    }

    fn recover(self: Arc<Self>, node: NodeId, accept_loss: bool) -> Admin<()> {
        blocking(move || self.bring_back(node, accept_loss))
    }
}

impl Shared {
    /// Returns the JSON of the status page.
    pub(super) async fn overview(self: Arc<Self>) -> String {
        let mut rows = Vec::new();
        for (&node, metrics) in &self.metrics {
            let inbox = self.inbox(node).ok_or(NodeState::Failed);
            let report = Ok(report(inbox, self.store(node), metrics, self.started).await);
            rows.push(Row {
                node,
                address: self.address(node),
                report,
            });
        }
        let running = self.ids().find(|node| self.inbox(*node).is_some());
        overview(&*self.backend(running.unwrap_or(NodeId(1))), rows, true).await
    }

    fn check_known(&self, node: NodeId) -> Result<(), AdminError> {
        if (1..=self.nodes).contains(&node.0) {
            Ok(())
        } else {
            Err(AdminError::UnknownNode {
                node,
                nodes: self.nodes as usize,
            })
        }
    }

    fn take_down(&self, node: NodeId) -> Result<(), AdminError> {
        self.check_known(node)?;
        let mut threads = lock(&self.threads);
        if self.dir.is_failed(node) {
            return Err(AdminError::AlreadyFailed(node));
        }
        self.dir.set_failed(node, true).map_err(other)?;
        self.stop_actor(&mut threads, node);
        self.announce(node, false);
        self.dir.remove_store(node).map_err(other)
    }

    fn bring_back(&self, node: NodeId, accept_loss: bool) -> Result<(), AdminError> {
        self.check_known(node)?;
        let mut threads = lock(&self.threads);
        if !self.dir.is_failed(node) {
            return self.accept_loss(node, accept_loss);
        }
        let running = self.ids().filter_map(|id| self.inbox(id));
        let reconciled = running.filter(|it| it.state() == NodeState::Up).count();
        // The only node of a cluster has no source, so it needs `accept_loss`.
        let needed = self.config(node).sources_needed().max(1);
        if reconciled < needed && !accept_loss {
            return Err(AdminError::TooFewReconciled {
                node,
                reconciled,
                needed,
            });
        }
        self.dir.remove_store(node).map_err(other)?;
        let prepared = self.prepare(node, Origin::Others).map_err(other)?;
        let control = prepared.1.control();
        for down in self
            .ids()
            .filter(|id| *id != node && self.inbox(*id).is_none())
        {
            control.send(Signal::Reachable(down, false));
        }
        if accept_loss {
            control.send(Signal::AcceptLoss);
        }
        self.dir.set_failed(node, false).map_err(other)?;
        self.launch(&mut threads, node, prepared).map_err(other)?;
        self.announce(node, true);
        Ok(())
    }

    /// Handles `recover` for a node that is already running.
    fn accept_loss(&self, node: NodeId, accept_loss: bool) -> Result<(), AdminError> {
        match self.inbox(node) {
            Some(mailbox) if accept_loss && mailbox.state() == NodeState::Recovering => {
                mailbox.control().send(Signal::AcceptLoss);
                Ok(())
            }
            // The node has already recovered from nodes at which the loss was accepted.
            Some(mailbox) if accept_loss && mailbox.state() == NodeState::Up => Ok(()),
            _ => Err(AdminError::NotFailed(node)),
        }
    }
}

/// Runs work that waits for threads and files, away from the threads that serve clients.
fn blocking(work: impl FnOnce() -> Result<(), AdminError> + Send + 'static) -> Admin<()> {
    Box::pin(async move { tokio::task::spawn_blocking(work).await.map_err(other)? })
}
