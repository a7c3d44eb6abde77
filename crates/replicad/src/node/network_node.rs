//! A node of a network as its front end sees it.

use bytes::Bytes;
use crdt::Timestamp;
use replica::{NodeId, Placement, RequestError};
use std::future::ready;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time;

use super::mailbox::{Input, Mailbox};
use super::network::Network;
use super::snapshots::snapshot;
use super::status::without_data;
use super::verifying::{compare, unsaid};
use crate::backend::{
    AdminError, Backend, BoxFuture, ClusterStatus, HorizonReport, Impairment, NodeInfo, NodeState,
};
use crate::explanation::KeyExplanation;
use crate::limits::Limits;
use crate::metrics::RequestMetrics;
use crate::policies::StringPolicy;
use crate::storage::{ClusterId, SnapshotReport};
use crate::store::{
    ConflictPolicy, Contents, PendingAnswer, ScannedPage, Space, StoreAnswer, StoreRequest,
};
use crate::verification::{ClusterVerification, StoreVerdict};

/// How long another node may take to say how it is.
const STATUS_PATIENCE: Duration = Duration::from_secs(2);

/// How long another node may take to sum up what it holds.
const SUMS_PATIENCE: Duration = Duration::from_secs(60);

/// How long it may take with its store.
const STORES_PATIENCE: Duration = Duration::from_secs(60 * 60);

/// How often it is looked at whether a node that is waited for can still be reached.
const REACHABLE_INTERVAL: Duration = Duration::from_millis(250);

/// How long an operator waits for a new cluster to begin.
const BOOTSTRAP_PATIENCE: Duration = Duration::from_secs(30);

/// How often the other nodes of a new cluster are asked whether they have begun.
const BEGIN_INTERVAL: Duration = Duration::from_millis(50);

/// A node of a network as its front end sees it.
pub(super) struct NetworkNode<S: StringPolicy>(pub(super) Arc<Network<S>>);

impl<S: StringPolicy> NetworkNode<S> {
    /// The node while it has no cluster: it refuses as one that holds nothing yet.
    fn not_begun(&self) -> RequestError {
        RequestError::Recovering {
            node: self.0.node,
            reconciled: 0,
            needed: self.0.options.configs.strings.sources_needed(),
        }
    }

    fn mailbox(&self) -> Result<&Mailbox<S>, RequestError> {
        self.0.mailbox().ok_or_else(|| self.not_begun())
    }
}

impl<S: StringPolicy> Backend for NetworkNode<S> {
    fn submit(&self, request: StoreRequest) -> PendingAnswer {
        match self.mailbox() {
            Ok(mailbox) => mailbox.submit(request),
            Err(refusal) => {
                let (reply, answer) = oneshot::channel();
                let _gone = reply.send(Err(refusal));
                answer
            }
        }
    }

    fn read_here(&self, request: &StoreRequest) -> Option<StoreAnswer> {
        self.0.mailbox()?.read_here(request)
    }

    fn placement(&self, space: Space) -> Placement {
        let configs = &self.0.options.configs;
        match space {
            Space::Strings => configs.strings.placement(),
            Space::Types => configs.types.placement(),
        }
    }

    fn owns_everything(&self) -> bool {
        let configs = &self.0.options.configs;
        [&configs.strings, &configs.types]
            .iter()
            .all(|config| config.replication_factor == config.nodes)
    }

    fn owns(&self, key: &Bytes) -> bool {
        // Both spaces are placed alike.
        let placement = self.placement(Space::Strings);
        let is_owner = || {
            placement
                .owners(placement.partition_of(key))
                .contains(&self.0.node)
        };
        self.owns_everything() || is_owner()
    }

    fn has_cluster(&self) -> bool {
        self.0.mailbox().is_some()
    }

    fn cluster(&self) -> Option<ClusterId> {
        *self.0.cluster().borrow()
    }

    fn conflict(&self) -> ConflictPolicy {
        self.0.options.conflict
    }

    fn peek(&self, space: Space, key: &Bytes) -> bool {
        let mailbox = self.0.mailbox();
        mailbox.is_some_and(|mailbox| mailbox.peek(space, key))
    }

    fn contents(&self, key: &Bytes) -> Contents {
        let mailbox = self.0.mailbox();
        mailbox.map_or_else(Contents::default, |mailbox| mailbox.contents(key))
    }

    fn explain(&self, key: Bytes) -> BoxFuture<Result<Vec<KeyExplanation>, RequestError>> {
        match self.mailbox() {
            Ok(mailbox) => Box::pin(mailbox.clone().explain(key)),
            Err(refusal) => Box::pin(ready(Err(refusal))),
        }
    }

    fn scan(
        &self,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<Result<ScannedPage, RequestError>> {
        match self.mailbox() {
            Ok(mailbox) => Box::pin(mailbox.clone().scan(after, limit)),
            Err(refusal) => Box::pin(ready(Err(refusal))),
        }
    }

    fn key_count(&self) -> Result<usize, RequestError> {
        let needed = self.0.options.configs.strings.sources_needed();
        self.mailbox()?.key_count(needed)
    }

    fn info(&self) -> NodeInfo {
        let config = &self.0.options.configs.strings;
        NodeInfo {
            node: self.0.node,
            port: self.0.options.port,
            state: self.0.state(),
            keys: self.0.mailbox().map_or(0, |mailbox| mailbox.keys()),
            nodes: config.nodes as usize,
            write_quorum: config.write_quorum as usize,
            read_quorum: config.read_quorum as usize,
            uptime: self.0.started.elapsed(),
        }
    }

    fn has_failed(&self) -> bool {
        self.0.state() == NodeState::Failed
    }

    fn impairments(&self) -> Vec<Impairment> {
        self.0.mailbox().map_or_else(Vec::new, Mailbox::impairments)
    }

    fn limits(&self) -> &Limits {
        &self.0.options.limits
    }

    fn metrics(&self) -> Arc<RequestMetrics> {
        Arc::clone(&self.0.metrics)
    }

    fn verify(&self, stores: bool) -> BoxFuture<Result<ClusterVerification, AdminError>> {
        let network = Arc::clone(&self.0);
        Box::pin(async move {
            let asked: Vec<_> = network
                .peers()
                .map(|peer| (peer, network.ask_verification(peer, stores)))
                .collect();
            let patience = match stores {
                true => STORES_PATIENCE,
                false => SUMS_PATIENCE,
            };
            let deadline = time::Instant::now() + patience;
            let mut nodes = vec![network.own_verification(stores).await];
            for (peer, answer) in asked {
                let answered = while_reachable(&network, peer, answer, deadline).await;
                let silent = || unsaid(peer, NodeState::Unreachable, StoreVerdict::Unchecked);
                nodes.push(answered.unwrap_or_else(silent));
            }
            Ok(compare(nodes, &network.options.configs))
        })
    }

    fn snapshot(&self, to: PathBuf) -> BoxFuture<Result<SnapshotReport, AdminError>> {
        let network = Arc::clone(&self.0);
        Box::pin(async move {
            let (node, store) = (network.node, network.store());
            let allowed = network.options.snapshot_dir.as_deref();
            let saved = network.mailbox().map(|mailbox| mailbox.clone().save());
            snapshot(node, store, saved, &network.snapshotting, allowed, &to).await
        })
    }

    fn status(&self) -> BoxFuture<Result<ClusterStatus, AdminError>> {
        let network = Arc::clone(&self.0);
        Box::pin(async move {
            let asked: Vec<_> = network
                .peers()
                .map(|peer| (peer, network.ask_status(peer)))
                .collect();
            let mut nodes = vec![network.own_status().await];
            let deadline = time::Instant::now() + STATUS_PATIENCE;
            for (peer, answer) in asked {
                let answered = time::timeout_at(deadline, answer).await;
                let silent = || {
                    let address = network.address_of(peer);
                    without_data(peer, address, NodeState::Unreachable)
                };
                nodes.push(answered.ok().and_then(Result::ok).unwrap_or_else(silent));
            }
            nodes.sort_by_key(|status| status.node);
            let config = &network.options.configs.strings;
            Ok(ClusterStatus {
                version: env!("CARGO_PKG_VERSION").into(),
                data_dir: network.options.data_dir.display().to_string(),
                write_quorum: config.write_quorum as usize,
                read_quorum: config.read_quorum as usize,
                replication_factor: config.replication_factor,
                partitions: config.partitions,
                nodes,
            })
        })
    }

    fn bootstrap(&self) -> BoxFuture<Result<String, AdminError>> {
        let network = Arc::clone(&self.0);
        Box::pin(async move {
            if let Some(cluster) = *network.cluster().borrow() {
                let cluster = cluster.to_string();
                return Err(AdminError::HasCluster { cluster });
            }
            let (done, begun) = oneshot::channel();
            let busy = || AdminError::Other("the node is already starting; retry shortly".into());
            if !network.ask_to_bootstrap(done) {
                return Err(busy());
            }
            match time::timeout(BOOTSTRAP_PATIENCE, begun).await {
                Ok(Ok(cluster)) => {
                    // The others begin by themselves; who asks for a cluster wants one that serves.
                    let _late = time::timeout(BOOTSTRAP_PATIENCE, until_all_up(&network)).await;
                    Ok(cluster.to_string())
                }
                Ok(Err(_)) => Err(busy()),
                Err(_) => {
                    let missing = network.peers().filter(|peer| !network.reaches(*peer));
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

    fn raise_horizon(&self, horizon: Timestamp) -> BoxFuture<Result<HorizonReport, AdminError>> {
        let network = Arc::clone(&self.0);
        Box::pin(async move {
            if network.options.conflict != ConflictPolicy::Caller {
                return Err(AdminError::NoHorizon);
            }
            let asked: Vec<_> = network
                .peers()
                .map(|peer| (peer, network.ask_for_horizon(peer, horizon)))
                .collect();
            let (mut raised, mut silent) = (Vec::new(), Vec::new());
            let mut note = |node, is_raised| match is_raised {
                true => raised.push(node),
                false => silent.push(node),
            };
            let own = network.raise_own_horizon(horizon).await;
            note(network.node, own.is_some());
            let deadline = time::Instant::now() + STATUS_PATIENCE;
            for (peer, answer) in asked {
                let answered = time::timeout_at(deadline, answer).await;
                note(peer, matches!(answered, Ok(Ok(()))));
            }
            raised.sort();
            Ok(HorizonReport {
                horizon,
                raised,
                silent,
            })
        })
    }

    fn fail(&self, _: NodeId) -> BoxFuture<Result<(), AdminError>> {
        let refusal = "each node of this cluster is a separate process; to take a node down, stop its \
             process";
        Box::pin(ready(Err(AdminError::Other(refusal.into()))))
    }

    fn recover(&self, node: NodeId, accept_loss: bool) -> BoxFuture<Result<(), AdminError>> {
        let network = Arc::clone(&self.0);
        Box::pin(async move {
            let nodes = network.options.configs.strings.nodes as usize;
            match network.mailbox() {
                _ if node.0 == 0 || node.0 as usize > nodes => {
                    Err(AdminError::UnknownNode { node, nodes })
                }
                _ if node != network.node => Err(AdminError::Other(format!(
                    "{node} is a separate process: start that process; to accept data loss, send \
                     this command to that node instead of {}",
                    network.node
                ))),
                Some(mailbox) if mailbox.state() == NodeState::Recovering => {
                    if accept_loss {
                        mailbox.insist_here(Input::AcceptLoss).await;
                    }
                    Ok(())
                }
                // It has recovered from those at which the loss was accepted before.
                Some(mailbox) if mailbox.state() == NodeState::Up && accept_loss => Ok(()),
                Some(mailbox) if mailbox.state() == NodeState::Up => {
                    Err(AdminError::NotFailed(node))
                }
                Some(_) => Err(AdminError::Other(format!(
                    "{node} has failed; check its log and restart its process"
                ))),
                None => Err(AdminError::Other(format!(
                    "{node} has not started yet: it is still loading its store, or it has no \
                     store and has not heard from a node that has one"
                ))),
            }
        })
    }
}

/// Waits for the answer of a node until it cannot be reached any more.
async fn while_reachable<S: StringPolicy, T>(
    network: &Network<S>,
    node: NodeId,
    mut answer: oneshot::Receiver<T>,
    deadline: time::Instant,
) -> Option<T> {
    loop {
        match time::timeout(REACHABLE_INTERVAL, &mut answer).await {
            Ok(answered) => return answered.ok(),
            Err(_) if time::Instant::now() >= deadline || !network.reaches(node) => return None,
            Err(_) => {}
        }
    }
}

/// Waits until every other node serves.
async fn until_all_up<S: StringPolicy>(network: &Network<S>) {
    for peer in network.peers() {
        loop {
            let asked = time::timeout(BEGIN_INTERVAL, network.ask_status(peer)).await;
            if matches!(asked, Ok(Ok(status)) if status.state == NodeState::Up) {
                break;
            }
            time::sleep(BEGIN_INTERVAL).await;
        }
    }
}
