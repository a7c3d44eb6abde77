//! Starts a node from its settings.

use crdt::clock::{HybridClock, SharedHybridClock};
use replica::api::{Gossip, MAX_NODES};
use replica::driver::liveness::{PhiAccrual, PhiConfig};
use replica::{ClockKind, Config, NodeId, Policy};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use twox_hash::XxHash3_128;

use super::presets::UNSET_QUORUM;
use super::{Builder, Join};
use crate::cluster::{ClusterId, ConflictPolicy, Invitation, JoinError, StoreTerms};
use crate::host::{BeginError, Home, Host, NodeState};
use crate::net::tcp::{self, TcpTransport, TransportLimits, TransportOptions};
use crate::net::{BoxFuture, Handler, listen};
use crate::node::collections::Collections;
use crate::node::defaults::{Defaults, timestamped_read_quorum};
use crate::node::engine::DRIFT_BOUND_MS;
use crate::node::identity::{Identity, without_paths};
use crate::node::notices::{Notices, Seeds};
use crate::node::place::{Opened, Place};
use crate::node::service::NodeService;
use crate::node::stopper::Stopper;
use crate::node::value::Kind;
use crate::node::writers::Writers;
use crate::node::{Engine, Node, StartError, Value, horizon};
use crate::system::milliseconds;

/// The time between checksum comparisons of the replicas, in milliseconds.
const AUDIT_INTERVAL_MS: u64 = 600_000;

/// The number of partitions per node in a sharded cluster.
const PARTITIONS_PER_NODE: u32 = 4;

/// The number of partitions of any other new cluster with quorums, so that it can grow.
const DEFAULT_PARTITIONS: u32 = 16;

/// A node whose settings are complete, and whose home belongs to it.
struct Prepared {
    config: Config,
    identity: Identity,
    home: Box<dyn Home>,
    peers: Vec<NodeId>,
}

impl Builder {
    /// Starts the node on the current tokio runtime, with values of type `V`.
    ///
    /// This loads the node's data, but does not wait for its peers. See [`Node::ready`]. Only a node
    /// that [joins](Self::join) for the first time waits for its seed, up to the request timeout.
    ///
    /// # Errors
    /// Fails if the settings are invalid or unsafe, the address or the storage cannot be used, the stored data
    /// has another value type or other settings, or the node cannot join.
    pub async fn start<V: Value>(self) -> Result<Node<V>, StartError> {
        let started = V::preset(self).start_engine(Kind::of::<V>());
        started.await.map(Node::new)
    }

    #[inline(never)] // See `compiling`.
    pub(in crate::node) fn start_engine<P: Policy>(
        self,
        kind: Kind,
    ) -> BoxFuture<'static, Result<Arc<Engine<P>>, StartError>> {
        Box::pin(self.assemble(kind))
    }

    async fn assemble<P: Policy>(mut self, kind: Kind) -> Result<Arc<Engine<P>>, StartError> {
        let Prepared {
            config,
            identity,
            home,
            peers,
        } = self.prepare(kind).await?;
        let is_member = home.cluster().is_some();
        let defaults = self.defaults(&config);
        let collections = Arc::new(Collections::new(config.clone(), identity.clone()));
        let service = NodeService::new(config.clone(), identity, defaults);
        let service = Arc::new(service.with(self.clock.clone(), Arc::clone(&collections)));
        if is_member {
            service.fix_terms();
        }
        // The detector relies on the heartbeats of the TCP transport.
        let detector = PhiAccrual::new(PhiConfig::default())
            .ok()
            .filter(|_| self.transport.is_none());
        let slot = (self.node.0 - 1) % MAX_NODES + 1;
        let clock = HybridClock::new(slot as u16, DRIFT_BOUND_MS)
            .map_err(|_| JoinError::InvalidId(self.node))?;
        let is_timestamped = config.clock == ClockKind::Caller;
        let tombstone_age = self.tombstone_age.filter(|_| is_timestamped);
        let host = Host::new(self.node, peers, detector, home, service.clone());
        let engine = Engine {
            clock: Arc::new(SharedHybridClock::new(clock)),
            stopper: Arc::new(Stopper::spawn(
                Arc::clone(&host),
                (Arc::clone(&service.changes), Arc::clone(&service.notices)),
                Arc::clone(&collections),
                &config,
            )),
            collections,
            host,
            writers: Arc::new(Writers::new(config.placement())),
            drops_unknown_fields: self.drops_unknown_fields,
            runtime: Handle::current(),
            snapshots: Arc::default(),
            start_error: Arc::default(),
            service,
            config,
        };
        let connected = self.connect(&engine.host, &engine.config, &engine.service.notices);
        let started = match connected.await {
            Ok(()) => start_host(&engine.host, is_member, &engine.start_error).await,
            error => error,
        };
        let engine = Arc::new(engine);
        if let Err(error) = started {
            // Releases the directory and the port before the caller tries again.
            let _has_no_new_writes = engine.stopper.stop().await;
            return Err(error);
        }
        if let Some(age) = tombstone_age {
            tokio::spawn(horizon::purge_periodically(Arc::downgrade(&engine), age));
        }
        Ok(engine)
    }

    /// Opens the node's home, and takes the cluster-wide settings from its invitation if it has one.
    async fn prepare(&mut self, kind: Kind) -> Result<Prepared, StartError> {
        self.check_seeds()?;
        self.derive_tls()?;
        self.check_addresses().await?;
        if self.seeds.is_some() {
            self.take_stored_id().await?;
        }
        let node = self.node;
        let by_time = kind.by_time;
        let mut config = self.config(by_time || kind.expires);
        // Only a place that exists can hold an invitation. Bad settings must not create one.
        if self.join.is_none() && !self.place.may_have_data() {
            self.check(&config, by_time, false)?;
        }
        self.check_storage()?;
        let place = std::mem::replace(&mut self.place, Place::Memory);
        let opened = blocking(move || place.open(node)).await?;
        if let Some(stored) = opened.terms() {
            let own = StoreTerms::new(stored.conflict, &config);
            let terms = self.defaults(&config).yield_to(own, &stored);
            terms.configure(&mut config);
        }
        let invitation = self.find_invitation(&opened, &config).await?;
        let mut peers: Vec<NodeId> = self.others().map(|(id, _)| id).collect();
        if let Some(invitation) = &invitation {
            invitation.configure(&mut config);
            peers = invitation.members.iter().map(|(id, _)| *id).collect();
            peers.retain(|id| *id != node);
            self.peers.retain(|(id, _)| *id == node);
            self.peers.extend(invitation.peers(node));
        }
        self.check(&config, by_time, invitation.is_some())?;
        let name = self.value_name.take();
        let name = name.unwrap_or_else(|| without_paths(kind.name));
        let identity = Identity {
            value_type: format!("{} {name}", kind.representation),
            terms: StoreTerms::new(conflict_policy(by_time, config.clock), &config),
        };
        if let Some(invitation) = &invitation {
            identity.check_invitation(invitation)?;
        }
        // Gossip promises nothing that depends on a node's earlier data, so it needs no bootstrap.
        let named = ClusterId(XxHash3_128::oneshot(self.cluster_name.as_bytes()));
        let cluster = config.gossip.as_ref().map(|_| named);
        let stored = config.clone();
        let own = identity.clone();
        let settings = self.store;
        let home = blocking(move || {
            let mut home = opened.into_home(stored, own, settings, invitation)?;
            if let Some(cluster) = cluster {
                home.join(cluster)?;
            }
            Ok(home)
        });
        Ok(Prepared {
            home: home.await?,
            config,
            identity,
            peers,
        })
    }

    fn check_seeds(&self) -> Result<(), StartError> {
        let Some(seeds) = &self.seeds else {
            return Ok(());
        };
        if let Some(setting) = self.needs_number {
            return Err(StartError::NeedsNumber(setting));
        }
        let is_valid = |seed: &str| {
            let (host, port) = seed.rsplit_once(':').unwrap_or_default();
            let is_host =
                !host.is_empty() && !host.contains(|c: char| c.is_whitespace() || "/,".contains(c));
            is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
        };
        match seeds.iter().find(|seed| !is_valid(seed)) {
            Some(seed) => Err(StartError::InvalidSeed(seed.clone())),
            None => Ok(()),
        }
    }

    /// Replaces the random ID with that of the stored data, if there is any.
    async fn take_stored_id(&mut self) -> Result<(), StartError> {
        let place = std::mem::replace(&mut self.place, Place::Memory);
        let (owner, place) = blocking(move || Ok((place.owner()?, place))).await?;
        self.place = place;
        self.node = owner.unwrap_or(self.node);
        Ok(())
    }

    /// Returns a new or the stored invitation, or `None` for a founding node that never needed one.
    fn find_invitation(
        &mut self,
        opened: &Opened,
        config: &Config,
    ) -> impl Future<Output = Result<Option<Invitation>, StartError>> + use<> {
        let join = self.join.take();
        let stored = opened.invitation().cloned();
        let is_gossip = config.gossip.is_some();
        let is_tcp = self.transport.is_none();
        let timeout = Duration::from_millis(config.request_timeout_ms);
        let options = TransportOptions {
            cluster: opened.cluster(),
            tls: self.tls.clone(),
            ..TransportOptions::new(self.node, &self.cluster_name, "", Vec::new())
        };
        async move {
            let invitation = match join {
                None => return Ok(stored),
                Some(_) if is_gossip => return Err(StartError::GossipCannotJoin),
                Some(Join::Given(invitation)) => invitation,
                Some(Join::Ask(seed)) if is_tcp => {
                    if let Some(tls) = &options.tls {
                        tls.check(options.node, &options.cluster_name)?;
                    }
                    tcp::join(&seed, &options, stored, timeout).await?
                }
                Some(Join::Ask(_)) => {
                    let cause =
                        "`join` needs TCP; pass the result of `Node::invite` to `invitation`";
                    return Err(StartError::Transport(io::Error::other(cause)));
                }
            };
            match (options.cluster, invitation.cluster) {
                (Some(ours), theirs) if ours != theirs => {
                    Err(JoinError::OtherCluster { ours, theirs }.into())
                }
                _ => Ok(Some(invitation)),
            }
        }
    }

    fn others(&self) -> impl Iterator<Item = (NodeId, String)> {
        self.peers
            .iter()
            .filter(|(id, _)| *id != self.node)
            .cloned()
    }

    /// Returns the IDs of this node and its peers, in ascending order.
    pub(super) fn ids(&self) -> Vec<NodeId> {
        let mut ids: Vec<NodeId> = self.others().map(|(id, _)| id).chain([self.node]).collect();
        ids.sort();
        ids
    }

    /// Returns the configuration of a founding node, which may be invalid.
    fn config(&mut self, uses_time: bool) -> Config {
        let ids = self.ids();
        let nodes = self.fanout.map_or(ids.len() as u32, |_| MAX_NODES);
        let mut config = Config::new(self.node, nodes);
        // The list includes this node, because an empty list would mean all nodes.
        config.gossip = self.fanout.map(|fanout| Gossip { fanout, peers: ids });
        config.audit_interval_ms = AUDIT_INTERVAL_MS;
        config.clock = default_clock(uses_time);
        config.tombstone_grace_ms = self
            .tombstone_age
            .map_or(config.tombstone_grace_ms, milliseconds);
        if let Some(replicas) = self.replication_factor.filter(|it| *it != nodes) {
            config = config.with_owners(replicas);
            config.partitions = nodes * PARTITIONS_PER_NODE;
        }
        if self.fanout.is_none() && (nodes < 3 || config.replication_factor == nodes) {
            config.partitions = DEFAULT_PARTITIONS;
        }
        config.partitions = self.partitions.unwrap_or(config.partitions);
        for change in self.configure.drain(..) {
            change(&mut config);
        }
        self.has_default_quorums &= config.read_quorum == UNSET_QUORUM;
        if self.has_default_quorums {
            let replicas = config.replication_factor;
            config.read_quorum = timestamped_read_quorum(replicas, config.write_quorum);
        }
        if config.gossip.is_some() && self.has_default_partitions(&config) {
            config.partitions = 1;
        }
        Config {
            node: self.node,
            nodes,
            durable: !matches!(self.place, Place::Memory),
            ..config
        }
    }

    /// Returns the configuration of a collection of type `V` on a gossip node with the configuration
    /// `node`, or `None` if `V` needs other nodes.
    pub(in crate::node) fn collection_config<V: Value>(node: &Config) -> Option<Config> {
        let preset = V::preset(Self::new(node.node));
        let mut config = node.clone();
        let uses_time = V::Policy::BY_TIME || V::Policy::EXPIRES;
        if !(uses_time && matches!(config.clock, ClockKind::Hybrid { .. })) {
            config.clock = default_clock(uses_time);
        }
        // The members that have the collection become its peers.
        config.gossip.as_mut()?.peers = vec![node.node];
        for change in preset.configure {
            change(&mut config);
        }
        let is_fit =
            V::GOSSIPS && preset.needs_number.is_none() && config.clock != ClockKind::Caller;
        is_fit.then_some(config)
    }

    /// Returns whether the number of partitions yields to that of an existing cluster.
    const fn has_default_partitions(&self, config: &Config) -> bool {
        self.partitions.is_none() && config.partitions == DEFAULT_PARTITIONS
    }

    const fn defaults(&self, config: &Config) -> Defaults {
        Defaults {
            partitions: self.has_default_partitions(config),
            quorums: self.has_default_quorums,
        }
    }

    fn check(&self, config: &Config, by_time: bool, is_invited: bool) -> Result<(), StartError> {
        let ids: Vec<u32> = self.ids().iter().map(|id| id.0).collect();
        if !is_invited && self.fanout.is_none() && !ids.iter().copied().eq(1..=config.nodes) {
            return Err(StartError::NodeIds { ids });
        }
        if is_invited && !(1..=MAX_NODES).contains(&self.node.0) {
            return Err(JoinError::InvalidId(self.node).into());
        }
        // The ID of a node that joins may be above those of layout 0.
        let node = if is_invited { NodeId(1) } else { self.node };
        Config {
            node,
            ..config.clone()
        }
        .validate()?;
        // A number that the caller has chosen must suit all releases and transports.
        let chosen = ids
            .iter()
            .filter(|id| self.seeds.is_none() || **id != self.node.0);
        if let Some(&id) = chosen.max().filter(|id| **id > MAX_NODES) {
            let (node, nodes) = (NodeId(id), MAX_NODES);
            return Err(replica::ConfigError::UnknownNode { node, nodes }.into());
        }
        if config.clock == ClockKind::Caller && !by_time {
            return Err(replica::ConfigError::TimestampsDecideNothing.into());
        }
        let purges_by_age = config.gossip.is_some() != (config.clock == ClockKind::Caller);
        if self.tombstone_age.is_some() && !purges_by_age {
            return Err(StartError::NoPurgeByAge);
        }
        Ok(())
    }

    async fn connect(
        mut self,
        host: &Arc<Host>,
        config: &Config,
        notices: &Notices,
    ) -> Result<(), StartError> {
        let handler = host.handler();
        let transport = match self.transport.take() {
            Some(start) => {
                let transport = start(handler).map_err(StartError::Transport)?;
                if !transport.is_secure() && !self.safety.accepts_strangers {
                    transport.stop().await;
                    return Err(StartError::InsecureTransport);
                }
                transport
            }
            None => {
                let seeds = self.seeds.take();
                let is_founder = self.is_founder;
                let tcp = self.start_tcp(handler, config).await?;
                if let Some(names) = seeds {
                    let finder = tcp.finder();
                    notices.set_seeds(Seeds {
                        names,
                        finder,
                        is_founder,
                    });
                }
                Arc::new(tcp)
            }
        };
        host.connect(transport);
        Ok(())
    }

    fn listed_address(&self) -> Option<String> {
        let own = self.peers.iter().find(|(id, _)| *id == self.node);
        own.map(|(_, address)| address.clone())
    }

    pub(super) fn listen_address(&self) -> Option<String> {
        self.listen.clone().or_else(|| self.listed_address())
    }

    async fn start_tcp(
        self,
        handler: Arc<dyn Handler>,
        config: &Config,
    ) -> Result<TcpTransport, StartError> {
        let listed = self.listed_address();
        let address = self.listen_address();
        let check_address = self.address_check();
        let mut options = TransportOptions::new(
            self.node,
            &self.cluster_name,
            address.clone().unwrap_or_default(),
            self.others().collect(),
        );
        let cannot_bind = |cause| options.cannot_bind(cause);
        let listener = match self.listener {
            Some(bound) => bound
                .set_nonblocking(true)
                .and_then(|()| TcpListener::from_std(bound)),
            None => listen(address.ok_or(StartError::NoAddress(self.node))?).await,
        };
        let listener = listener.map_err(cannot_bind)?;
        let local = listener.local_addr().map_err(cannot_bind)?;
        check_address(local)?;
        if let Some(tls) = &self.tls {
            tls.check(self.node, &self.cluster_name)?;
        }
        options.tls = self.tls;
        options.limits.max_frame_bytes = frame_bytes(config);
        let own = self.advertise.or(listed);
        let own = own.unwrap_or_else(|| local.to_string());
        Ok(match config.gossip {
            Some(_) => TcpTransport::start_gossip(listener, options, handler, own)?,
            None => TcpTransport::start_open(listener, options, handler, own)?,
        })
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| BeginError::Interrupted(error.to_string()))?
}

/// Loads a member of a cluster now. Any other node first waits for its peers, in the background.
async fn start_host(
    host: &Arc<Host>,
    is_member: bool,
    failure: &Arc<OnceLock<String>>,
) -> Result<(), StartError> {
    // A new cluster needs all nodes to be empty, so node 1 can always propose one.
    let started = Arc::clone(host).start(host.node() == NodeId(1));
    if is_member {
        return Ok(started.await?);
    }
    let host = Arc::clone(host);
    let failure = Arc::clone(failure);
    tokio::spawn(async move {
        if let Err(error) = started.await
            && host.state() != NodeState::Stopped
        {
            tracing::error!(node = host.node().0, %error, "the node cannot start");
            failure.get_or_init(|| error.to_string());
        }
    });
    Ok(())
}

/// A hybrid clock also makes a node reject writes while its clock is far ahead.
const fn default_clock(uses_time: bool) -> ClockKind {
    let drift_bound_ms = DRIFT_BOUND_MS;
    if uses_time {
        ClockKind::Hybrid { drift_bound_ms }
    } else {
        ClockKind::Lamport
    }
}

const fn conflict_policy(by_time: bool, clock: ClockKind) -> ConflictPolicy {
    match clock {
        _ if !by_time => ConflictPolicy::Siblings,
        ClockKind::Caller => ConflictPolicy::Caller,
        ClockKind::Lamport => ConflictPolicy::Lamport,
        _ => ConflictPolicy::Hybrid,
    }
}

/// Returns a frame limit that fits a key which every replica has grown to its limit concurrently.
fn frame_bytes(config: &Config) -> usize {
    let cell = config.max_cell_bytes.max(config.max_value_bytes);
    // A layout change can raise the replication factor.
    let merged = cell.saturating_mul(config.replication_factor.max(5) as usize);
    let parts = [
        merged,
        config.chunk_bytes,
        config.max_exception_bytes,
        config.max_key_bytes,
        64 << 10,
    ];
    let needed = parts.into_iter().fold(0, usize::saturating_add);
    needed.clamp(
        TransportLimits::default().max_frame_bytes,
        u32::MAX as usize,
    )
}
