//! The administrative commands of a cluster of processes.

use bytes::Bytes;
use crdt::Timestamp;
use replica::NodeId;
use replica::layout::{Change, Layout, Plan};
use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::StoreReader;
use replica_runtime::host::{LayoutError, Signal};
use std::sync::Arc;
use std::time::Duration;
use tokio::time;

use super::backend::{Admin, Cluster, PeerPage, other, refused};
use super::inbox::Inbox;
use super::layouts::admin_error;
use super::network::Network;
use super::questions::Reply;
use super::status::without_data;
use super::verifying::unsaid;
use crate::backend::verification::{NodeVerification, StoreVerdict};
use crate::backend::{AdminError, BoxFuture, HorizonReport, NodeState, NodeStatus};

/// How long a peer may take to report its status.
const STATUS_PATIENCE: Duration = Duration::from_secs(2);

/// How long a peer may take to compute its checksums.
const SUMS_PATIENCE: Duration = Duration::from_secs(60);

/// How long a peer may take if it also reads its whole store.
const STORES_PATIENCE: Duration = Duration::from_secs(60 * 60);

/// How often a waiting query checks that its peer is still reachable.
const REACHABLE_INTERVAL: Duration = Duration::from_millis(250);

/// How long an operator waits for a new cluster to begin.
const BOOTSTRAP_PATIENCE: Duration = Duration::from_secs(30);

/// How often the other nodes of a new cluster are asked whether they have begun.
const BEGIN_INTERVAL: Duration = Duration::from_millis(50);

impl Cluster for Network {
    fn id(&self) -> Option<ClusterId> {
        self.host.cluster()
    }

    fn inbox(&self, _: NodeId) -> Option<Arc<dyn Inbox>> {
        self.own_inbox().ok()
    }

    fn store(&self, _: NodeId) -> Option<StoreReader> {
        self.host.store()
    }

    fn layout(&self, _: NodeId) -> Option<Arc<Layout>> {
        self.host.layout()
    }

    fn page_of(self: Arc<Self>, node: NodeId, after: Option<Bytes>, limit: usize) -> PeerPage {
        let timeout = Duration::from_millis(self.options.configs.strings.request_timeout_ms);
        Box::pin(async move {
            // A peer that is still connecting would lose the query or its reply.
            if !self.host.is_reachable(node) {
                time::sleep(REACHABLE_INTERVAL).await;
                if !self.host.is_reachable(node) {
                    return None;
                }
            }
            let page = self.ask_keys(node, after, limit);
            while_reachable(&self, node, page, time::Instant::now() + timeout).await
        })
    }

    fn plan(&self, change: &Change) -> Result<Plan, AdminError> {
        self.host.plan(change).map_err(admin_error)
    }

    fn apply(self: Arc<Self>, plan: Plan) -> Admin<u32> {
        Box::pin(async move {
            let control = self.host.control().ok_or(LayoutError::NotRunning);
            let applied = control.map_err(admin_error)?.apply_plan(plan).await;
            applied.map_err(admin_error)
        })
    }

    fn verifications(self: Arc<Self>, stores: bool) -> Admin<Vec<NodeVerification>> {
        Box::pin(async move {
            let asked = self.ask_peers(|peer| self.ask_verification(peer, stores));
            let patience = if stores {
                STORES_PATIENCE
            } else {
                SUMS_PATIENCE
            };
            let deadline = time::Instant::now() + patience;
            let mut nodes = vec![self.own_verification(stores).await];
            for (peer, answer) in asked {
                let answered = while_reachable(&self, peer, answer, deadline).await;
                let silent = || unsaid(peer, NodeState::Unreachable, StoreVerdict::Unchecked);
                nodes.push(answered.unwrap_or_else(silent));
            }
            Ok(nodes)
        })
    }

    fn statuses(self: Arc<Self>) -> BoxFuture<Vec<NodeStatus>> {
        Box::pin(async move {
            let asked = self.ask_peers(|peer| self.ask_status(peer));
            let mut nodes = vec![self.own_status().await];
            let deadline = time::Instant::now() + STATUS_PATIENCE;
            for (peer, answer) in asked {
                let answered = time::timeout_at(deadline, answer).await;
                let silent = || {
                    let address = self.options.address_of(peer);
                    NodeStatus {
                        trouble: self.transport.get().and_then(|it| it.trouble(peer)),
                        ..without_data(peer, address, NodeState::Unreachable)
                    }
                };
                nodes.push(answered.ok().flatten().unwrap_or_else(silent));
            }
            nodes
        })
    }

    fn bootstrap(self: Arc<Self>) -> Admin<String> {
        Box::pin(async move {
            if let Some(cluster) = self.host.cluster() {
                let cluster = cluster.to_string();
                return Err(AdminError::HasCluster { cluster });
            }
            let busy = || other("the node is already starting; retry shortly");
            match time::timeout(BOOTSTRAP_PATIENCE, self.host.bootstrap()).await {
                Ok(Ok(cluster)) => {
                    // The other nodes start on their own, but the caller expects them to serve.
                    let _late = time::timeout(BOOTSTRAP_PATIENCE, until_all_up(&self)).await;
                    Ok(cluster.to_string())
                }
                Ok(Err(_)) => Err(busy()),
                Err(_) => {
                    let missing = self.peers().filter(|peer| !self.host.is_reachable(*peer));
                    let missing: Vec<u32> = missing.map(|peer| peer.0).collect();
                    Err(if missing.is_empty() {
                        busy()
                    } else {
                        AdminError::NodesMissing(missing)
                    })
                }
            }
        })
    }

    fn raise_horizon(self: Arc<Self>, horizon: Timestamp) -> Admin<HorizonReport> {
        Box::pin(async move {
            let asked = self.ask_peers(|peer| self.ask_for_horizon(peer, horizon));
            let mut raised = Vec::new();
            let mut silent = Vec::new();
            let mut note = |node, is_raised| {
                if is_raised {
                    raised.push(node);
                } else {
                    silent.push(node);
                }
            };
            let own = self.raise_own_horizon(horizon).await;
            note(self.host.node(), own);
            let deadline = time::Instant::now() + STATUS_PATIENCE;
            for (peer, answer) in asked {
                let answered = time::timeout_at(deadline, answer).await;
                note(peer, matches!(answered, Ok(Some(()))));
            }
            raised.sort();
            Ok(HorizonReport {
                horizon,
                raised,
                silent,
            })
        })
    }

    fn fail(self: Arc<Self>, _: NodeId) -> Admin<()> {
        let refusal = "each node of this cluster is a separate process; to take a node down, stop its \
             process";
        refused(other(refusal))
    }

    fn recover(self: Arc<Self>, node: NodeId, accept_loss: bool) -> Admin<()> {
        Box::pin(async move {
            let is_known = node == self.host.node() || self.peers().any(|peer| peer == node);
            let has_changed = self.host.layout().is_some_and(|it| it.version() > 0);
            let nodes = self.options.configs.strings.nodes as usize;
            match self.own_inbox().ok() {
                _ if !is_known && has_changed => Err(other(format!(
                    "{node} is not a member of the cluster; `replicad status` lists the members"
                ))),
                _ if !is_known => Err(AdminError::UnknownNode { node, nodes }),
                _ if node != self.host.node() => Err(other(format!(
                    "{node} is a separate process: start that process; to accept data loss, send \
                     this command to that node instead of {}",
                    self.host.node()
                ))),
                // A node that is up may still wait in a partition that has switched, or in the one
                // that stores the layout.
                Some(inbox) if accept_loss && inbox.state() != NodeState::Failed => {
                    inbox.control().send(Signal::AcceptLoss);
                    Ok(())
                }
                Some(inbox) if inbox.state() == NodeState::Recovering => Ok(()),
                Some(inbox) if inbox.state() == NodeState::Up => Err(AdminError::NotFailed(node)),
                Some(_) => Err(other(format!(
                    "{node} has failed; check its log and restart its process"
                ))),
                None => Err(other(format!(
                    "{node} has not started yet: it is still loading its store, or it has no \
                     store and has not heard from a node that has one"
                ))),
            }
        })
    }
}

/// Waits for the answer of a node until it cannot be reached any more.
async fn while_reachable<T>(
    network: &Network,
    node: NodeId,
    mut answer: Reply<T>,
    deadline: time::Instant,
) -> Option<T> {
    loop {
        match time::timeout(REACHABLE_INTERVAL, &mut answer).await {
            Ok(answered) => return answered,
            Err(_) if time::Instant::now() >= deadline || !network.host.is_reachable(node) => {
                return None;
            }
            Err(_) => {}
        }
    }
}

/// Waits until every other node serves.
async fn until_all_up(network: &Network) {
    for peer in network.peers() {
        loop {
            let asked = time::timeout(BEGIN_INTERVAL, network.ask_status(peer)).await;
            if matches!(asked, Ok(Some(status)) if status.state == NodeState::Up) {
                break;
            }
            time::sleep(BEGIN_INTERVAL).await;
        }
    }
}
