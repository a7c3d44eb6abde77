//! One node of a cluster whose nodes are processes: its parts, from start to stop.

use replica::NodeId;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time;

use super::forming::{BeginError, bring_up};
use super::network::{Arrivals, Network, NetworkOptions};
use super::network_node::NetworkNode;
use super::scrape::scrape;
use super::suspects::LOOK_INTERVAL;
use crate::backend::{Backend, BoxFuture, NodeState};
use crate::logs::shown;
use crate::metrics::Watched;
use crate::policies::StringPolicy;
use crate::storage::{NodeDir, NodeDirError};
use crate::terms::StoreTerms;
use crate::transport::{Transport, TransportError, TransportOptions};

/// How often the actor is told again who can be reached.
const HINT_INTERVAL: Duration = Duration::from_secs(1);

/// A node could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessStartError {
    /// The connections to other nodes cannot be made.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The data directory cannot be used.
    #[error(transparent)]
    NodeDir(#[from] NodeDirError),
}

/// One node of a cluster whose nodes are processes.
pub struct ProcessNode<S: StringPolicy> {
    network: Arc<Network<S>>,
}

impl<S: StringPolicy> ProcessNode<S> {
    /// Connects to the other nodes. The future beside it brings the node into its cluster and completes when
    /// the node has begun; until then it refuses what clients ask. `bootstrap` is an operator's word that
    /// the cluster is new.
    ///
    /// # Errors
    /// If the address for the other nodes cannot be listened on, the options contradict themselves, or the data was
    /// written under others.
    pub async fn start(
        options: NetworkOptions,
        mut transport: TransportOptions,
        mut dir: NodeDir,
        bootstrap: bool,
    ) -> Result<
        (
            Self,
            impl Future<Output = Result<(), BeginError>> + Send + use<S>,
        ),
        ProcessStartError,
    > {
        let terms = StoreTerms::new(options.conflict, &options.configs.strings);
        dir.keep_terms(terms)?;
        transport.terms = Some(terms);
        let frame_bytes = transport.limits.max_frame_bytes;
        let (network, inbox) = Network::new(options);
        let handler = Arc::new(Arrivals(Arc::clone(&network)));
        network.connect(Transport::start(transport, handler).await?);
        let hinted = Arc::clone(&network);
        tokio::spawn(async move {
            while hinted.repeat_hints() {
                time::sleep(HINT_INTERVAL).await;
            }
        });
        let watched = Arc::clone(&network);
        tokio::spawn(async move {
            while watched.look_for_suspects() {
                time::sleep(LOOK_INTERVAL).await;
            }
        });
        let begun = Arc::clone(&network);
        let begins = async move {
            bring_up(Arc::clone(&begun), dir, inbox, bootstrap).await?;
            tokio::spawn(async move { tell_of_key_beyond(&begun, frame_bytes).await });
            Ok(())
        };
        Ok((Self { network }, begins))
    }

    /// The node.
    pub fn id(&self) -> NodeId {
        self.network.node
    }

    /// Its data directory.
    pub fn data_dir(&self) -> &Path {
        &self.network.options.data_dir
    }

    /// Whether it serves.
    pub fn state(&self) -> NodeState {
        self.network.state()
    }

    /// Completes once the node does not run: it has ended, or not begun.
    pub async fn ended(&self) {
        if let Some(mailbox) = self.network.mailbox() {
            mailbox.ended().await;
        }
    }

    /// Whether as many nodes can be reached as a write or a read needs.
    pub fn reaches_quorum(&self) -> bool {
        let config = &self.network.options.configs.strings;
        let needed = config.write_quorum.max(config.read_quorum) as usize;
        self.network.reachable_count() + 1 >= needed
    }

    /// Whether another node is connected and has been silent for longer than is likely, so that requests go around
    /// it.
    pub fn suspects(&self, node: NodeId) -> bool {
        self.network.suspects(node)
    }

    /// The node as its front end sees it.
    pub fn backend(&self) -> Arc<dyn Backend> {
        Arc::new(NetworkNode(Arc::clone(&self.network)))
    }

    /// Says that the node is about to stop: it is not ready any more, and serves as before.
    pub fn drain(&self) {
        self.network.drain();
    }

    /// Frames from other nodes that were no messages.
    pub fn invalid_messages(&self) -> u64 {
        self.network.invalid_messages()
    }

    /// Stops the node: what other nodes have forwarded to it is answered, what it has taken is made durable, the store is
    /// closed, and what is to be sent is sent as far as the others take it.
    pub async fn stop(&self) {
        let transport = self.network.transport();
        if let (Some(mailbox), Some(transport)) = (self.network.mailbox(), transport) {
            let left = time::timeout(transport.stop_timeout(), mailbox.leave());
            if left.await.is_err() {
                tracing::warn!("the outcome of some requests forwarded by other nodes is unknown");
            }
        }
        self.network.end().await;
        if let Some(transport) = transport {
            transport.stop().await;
        }
    }
}

/// Says in the log if a key is stored that no message can hold, as after the limit was lowered. All is well with it until a node
/// has to fetch it, and waits for ever.
async fn tell_of_key_beyond<S: StringPolicy>(network: &Network<S>, limit: usize) {
    let Some(mailbox) = network.mailbox() else {
        return;
    };
    let found = mailbox
        .inspect(move |spaces| spaces.key_beyond(limit))
        .await;
    if let Some((key, bytes)) = found.flatten() {
        tracing::error!(
            key = %shown(&key),
            bytes,
            limit,
            "a stored key is too large for a peer message, so a node that lacks it cannot catch \
             up: raise limits.peer_frame_bytes on all nodes, or delete the key"
        );
    }
}

impl<S: StringPolicy> Watched for ProcessNode<S> {
    fn figures(&self) -> BoxFuture<String> {
        let network = Arc::clone(&self.network);
        Box::pin(async move { scrape(&network).await })
    }

    fn health(&self) -> Result<(), String> {
        match self.state() {
            NodeState::Failed if !self.network.is_draining() => {
                Err("the node has failed and serves no requests until it is restarted".into())
            }
            _ => Ok(()),
        }
    }

    fn readiness(&self) -> Result<(), String> {
        let state = self.state();
        match state {
            _ if self.network.is_draining() => Err("the node is stopping".into()),
            NodeState::Up if self.reaches_quorum() => match self.backend().impairments().first() {
                Some(impairment) => Err(format!("the node is rejecting writes: {impairment}")),
                None => Ok(()),
            },
            NodeState::Up => Err("too few nodes are reachable for a quorum".into()),
            _ => Err(format!("the node is {}", state.as_str())),
        }
    }
}

impl<S: StringPolicy> Clone for ProcessNode<S> {
    fn clone(&self) -> Self {
        let network = Arc::clone(&self.network);
        Self { network }
    }
}

impl<S: StringPolicy> std::fmt::Debug for ProcessNode<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProcessNode")
            .field("node", &self.network.node)
            .finish_non_exhaustive()
    }
}
