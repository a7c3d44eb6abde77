//! How a cluster is configured.

use std::collections::BTreeMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use super::engine::Engine;
use super::latency::{Latency, MAX_LATENCY};
use super::{Cluster, Inner, background};
use replica_proto::api::{Config, ConfigError, Lww, NodeId, Policy};

/// Configures and starts a [`Cluster`]. Created by [`Cluster::builder`].
#[derive(Debug, Clone)]
#[must_use = "nothing is started before `build`"]
pub struct ClusterBuilder {
    config: Config,
    peers: BTreeMap<NodeId, Vec<NodeId>>,
    seed: Option<u64>,
    latency: Option<(RangeInclusive<Duration>, u64)>,
}

/// The reason why a [`Cluster`] could not be started, or rejected a setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// [`Config::durable`] is set, but the nodes of an in-process cluster have no storage.
    #[error("the nodes of an in-process cluster have no storage: `durable` must be off")]
    Durable,
    /// The operating system could not start the background thread.
    #[error("the background thread could not be started: {0}")]
    Thread(String),
    /// The range passed to [`ClusterBuilder::latency`] is empty, or its maximum exceeds one hour.
    #[error(
        "invalid latency range {shortest:?} to {longest:?}: the minimum must not exceed the \
         maximum, and the maximum must not exceed {MAX_LATENCY:?}"
    )]
    Latency {
        /// The requested minimum latency.
        shortest: Duration,
        /// The requested maximum latency.
        longest: Duration,
    },
    /// The rate passed to [`Cluster::set_loss`] is not a number from 0 to 1.
    #[error("invalid loss rate {rate}: it must be 0 to 1, for example 0.1 for 10 %")]
    Loss {
        /// The requested rate, as text.
        rate: String,
    },
}

impl ClusterBuilder {
    pub(super) const fn new(nodes: u32) -> Self {
        Self {
            config: Config::new(NodeId(1), nodes),
            peers: BTreeMap::new(),
            seed: None,
            latency: None,
        }
    }

    /// Modifies the configuration that all nodes share. The cluster sets [`Config::node`] for each
    /// node itself.
    pub fn configure(mut self, change: impl FnOnce(&mut Config)) -> Self {
        change(&mut self.config);
        self
    }

    /// Sets the initial gossip peers of one node, overriding the shared
    /// [`Gossip::peers`](crate::api::Gossip::peers) list. Has no effect unless the cluster uses gossip.
    pub fn peers(mut self, node: NodeId, peers: impl IntoIterator<Item = NodeId>) -> Self {
        self.peers.insert(node, peers.into_iter().collect());
        self
    }

    /// Sets the seed for the random bits in replica IDs and for
    /// [message loss](Cluster::set_loss). By default the operating system provides the seed.
    pub const fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Simulates network latency by delaying each message between nodes by a random duration from
    /// `range`.
    ///
    /// Each delay is drawn independently, so messages may be reordered. `seed` fixes the sequence
    /// of delays, but thread scheduling determines which message gets which delay. One background
    /// thread delivers all delayed messages. Without this setting, messages are delivered by direct
    /// calls.
    ///
    /// Forwarding a request to a replica of its key remains a direct call with no delay. A latency
    /// close to [`Config::request_timeout_ms`] makes requests time out.
    ///
    /// ```
    /// use replica::{Cluster, Command, Level, NodeId, Request};
    /// use std::time::Duration;
    ///
    /// let range = Duration::from_millis(2)..=Duration::from_millis(5);
    /// let cluster = Cluster::builder(3).latency(range, 7).build()?;
    /// let put = Command::put("k".into(), "v".into());
    /// cluster.node(NodeId(1)).execute(Request::new(put, Level::Quorum))?;
    /// cluster.wait_until_settled(Duration::from_secs(10))?;
    /// assert_eq!(cluster.node(NodeId(3)).read_local(b"k")?, Some("v".into()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub const fn latency(mut self, range: RangeInclusive<Duration>, seed: u64) -> Self {
        self.latency = Some((range, seed));
        self
    }

    /// Starts a last-writer-wins cluster. Every node serves requests at once and holds no data.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or the background thread cannot be started.
    pub fn build(self) -> Result<Cluster, ClusterError> {
        self.build_for::<Lww>()
    }

    /// Starts a cluster that resolves conflicts with the policy `P`. Every node serves requests at
    /// once and holds no data.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or the background thread cannot be started.
    pub fn build_for<P: Policy>(self) -> Result<Cluster<P>, ClusterError> {
        if self.config.durable {
            return Err(ClusterError::Durable);
        }
        // Also bounds the numbers of nodes and partitions before anything is allocated for each of them.
        self.config.validate()?;
        let seed = self.seed.unwrap_or_else(|| RandomState::new().hash_one(()));
        let latency = self.latency.map(|(range, seed)| Latency::new(range, seed));
        let engine = Arc::new(Engine::new(
            &self.config,
            &self.peers,
            seed,
            latency.transpose()?,
        )?);
        let background = Some(background::spawn(&engine)?);
        Ok(Cluster {
            inner: Arc::new(Inner { engine, background }),
        })
    }
}
