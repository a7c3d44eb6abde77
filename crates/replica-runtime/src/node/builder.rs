//! The settings of a node.

mod presets;
mod safety;
mod starting;

use replica::storage::Storage;
use replica::{Config, NodeId};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use self::safety::Safety;
use super::notices::random_id;
use super::place::Place;
use crate::cluster::Invitation;
use crate::disk::StoreSettings;
use crate::net::tls::PeerTls;
use crate::net::{Handler, Transport};
use crate::system::Clock;

type Configure = Box<dyn FnOnce(&mut Config) + Send>;
type StartTransport = Box<dyn FnOnce(Arc<dyn Handler>) -> io::Result<Arc<dyn Transport>> + Send>;

/// Configures and starts a [`Node`](super::Node). Created by
/// [`Node::builder`](super::Node::builder), or by [`Node::gossip`](super::Node::gossip) for a node
/// without a number.
///
/// By default every node stores every key, and requests use majority quorums. All nodes of a
/// cluster need the same value type, cluster name and clock.
///
/// A node with quorums needs a [`data_dir`](Self::data_dir). A node that listens beyond loopback
/// needs a [`cluster_name`](Self::cluster_name), and a `secret` or [`tls`](Self::tls).
///
/// The *founding nodes* of a cluster list each other as [`peers`](Self::peers), and need the same
/// replication settings. The cluster forms by itself once all of them are connected. After that, a
/// node that starts without data recovers it from the others. Further nodes [`join`](Self::join).
#[must_use = "a builder does nothing until `start` is called"]
pub struct Builder {
    node: NodeId,
    peers: Vec<(NodeId, String)>,
    /// The seeds of a node from `Node::gossip`, which has a random ID.
    seeds: Option<Vec<String>>,
    /// The name of a chosen setting that a node with a random ID cannot have.
    needs_number: Option<&'static str>,
    join: Option<Join>,
    advertise: Option<String>,
    listen: Option<String>,
    listener: Option<std::net::TcpListener>,
    cluster_name: String,
    tls: Option<PeerTls>,
    safety: Safety,
    transport: Option<StartTransport>,
    place: Place,
    store: StoreSettings,
    replication_factor: Option<u32>,
    partitions: Option<u32>,
    /// Whether this is a timestamped store whose read quorum the application has not set.
    has_default_quorums: bool,
    fanout: Option<u32>,
    configure: Vec<Configure>,
    value_name: Option<String>,
    drops_unknown_fields: bool,
    tombstone_age: Option<Duration>,
    pub(crate) clock: Clock,
    /// Whether a test knows that this gossip node is the first of its cluster.
    pub(crate) is_founder: bool,
}

/// Where a node gets its invitation to a running cluster.
enum Join {
    Ask(String),
    Given(Invitation),
}

impl Builder {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            peers: Vec::new(),
            seeds: None,
            needs_number: None,
            join: None,
            advertise: None,
            listen: None,
            listener: None,
            cluster_name: "replica".into(),
            tls: None,
            safety: Safety::default(),
            transport: None,
            place: Place::Memory,
            store: StoreSettings::DEFAULT,
            replication_factor: None,
            partitions: None,
            has_default_quorums: false,
            fanout: None,
            configure: Vec::new(),
            value_name: None,
            drops_unknown_fields: false,
            tombstone_age: None,
            clock: Clock::default(),
            is_founder: false,
        }
    }

    pub(super) fn with_seeds(seeds: Vec<String>) -> Self {
        Self {
            seeds: Some(seeds),
            fanout: Some(presets::GOSSIP_FANOUT),
            ..Self::new(random_id())
        }
    }

    /// Sets the IDs and the `host:port` addresses of the other founding nodes. Without peers, node 1
    /// founds a cluster alone.
    ///
    /// The list may include this node, so that all nodes can use the same list. The list describes
    /// the cluster as it was founded, so keep the same IDs in it even after nodes are added or
    /// removed.
    pub fn peers(mut self, peers: impl IntoIterator<Item = (u32, impl ToString)>) -> Self {
        self.peers = peers
            .into_iter()
            .map(|(id, address)| (NodeId(id), address.to_string()))
            .collect();
        self
    }

    /// Joins the running cluster that has a member at the `host:port` address `seed`.
    ///
    /// The node learns the members and the replication settings from that member, and ignores its
    /// own [`peers`](Self::peers) and replication settings. It forwards all requests to the members
    /// until a [layout change](super::Node::plan) makes it a member. A member that has lost its
    /// data joins in the same way under its old ID, and recovers without a layout change.
    ///
    /// A new node can take any unused ID up to 1,023.
    ///
    /// The node stores what it has learned with its data, so it restarts even if `seed` is gone.
    ///
    /// `start` tries to join for up to the request timeout, and then fails with `StartError::Join`.
    /// Each member accepts connections from up to 64 nodes that have not been added to the layout
    /// or were removed from it.
    pub fn join(mut self, seed: impl fmt::Display) -> Self {
        self.join = Some(Join::Ask(seed.to_string()));
        self
    }

    /// Joins a running cluster like [`join`](Self::join), with an invitation from
    /// [`Node::invite`](super::Node::invite). This works over any [transport](Self::transport).
    pub fn invitation(mut self, invitation: Invitation) -> Self {
        self.join = Some(Join::Given(invitation));
        self
    }

    /// Sets the `host:port` address at which the other nodes can reach this one.
    ///
    /// The default is this node's address in [`peers`](Self::peers), or else the address that it
    /// listens on. If the host is `0.0.0.0`, the other nodes use the IP address that this node's
    /// connections come from.
    ///
    /// A node tries a peer's address in the layout, its address in `peers` and its advertised
    /// address, until one works.
    pub fn advertise(mut self, address: impl fmt::Display) -> Self {
        self.advertise = Some(address.to_string());
        self
    }

    /// Sets the `host:port` address to listen on. The default is this node's address in
    /// [`peers`](Self::peers).
    pub fn listen(mut self, address: impl fmt::Display) -> Self {
        self.listen = Some(address.to_string());
        self
    }

    /// Accepts peers on a socket that is already bound.
    pub fn listener(mut self, listener: std::net::TcpListener) -> Self {
        self.listener = Some(listener);
        self
    }

    /// Keeps the node's data in a directory, which is created if needed. Every write is then synced to
    /// disk before it is acknowledged.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.place = Place::Directory(path.into());
        self
    }

    /// Keeps the node's data in memory only, as a gossip node does by default. A restarted node
    /// recovers from the others, and the data is lost once all nodes have stopped.
    pub fn in_memory(mut self) -> Self {
        self.place = Place::Memory;
        self.safety.accepts_memory = true;
        self
    }

    /// Sets the sync policy, the cache size and the disk reserve of the [data directory](Self::data_dir).
    pub const fn store_settings(mut self, settings: StoreSettings) -> Self {
        self.store = settings;
        self
    }

    /// Keeps the node's data in your own storage backend instead of a directory.
    ///
    /// The backend must be empty, or have been written by this node. Test it with
    /// `replica::storage::conformance`.
    ///
    /// The node reads the whole backend at start-up, and briefly holds the data twice in memory. It
    /// cannot tell whether the backend was restored from a backup, in which case its old replica ID
    /// could give two writes the same ID. The node therefore takes a new replica ID at each start.
    /// Replicas can record only a limited number of previous IDs, so a node that has had 512
    /// replica IDs keeps the last one across restarts, unless it uses gossip.
    pub fn storage(mut self, storage: impl Storage + 'static) -> Self {
        self.place = Place::Storage(Box::new(storage));
        self
    }

    /// Lets only the nodes that know `secret` connect, and encrypts their connections.
    ///
    /// The secret needs at least 32 random bytes, such as the output of `openssl rand -hex 32`.
    /// Anyone who reaches the port can test guesses offline, so do not use a password. Whitespace
    /// around text is ignored. The nodes use mutual TLS, with certificates that they derive from
    /// the secret.
    #[cfg(feature = "certificates")]
    pub fn secret(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.safety.secret = Some(secret.as_ref().to_vec());
        self
    }

    /// Also accepts the peers whose [`secret`](Self::secret) is this one.
    ///
    /// To change the secret while the cluster serves, restart the nodes one at a time, in three
    /// rounds: accept the new secret; then use the new one and accept the old; then drop the old
    /// one.
    #[cfg(feature = "certificates")]
    pub fn accept_secret(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.safety.accepted_secrets.push(secret.as_ref().to_vec());
        self
    }

    /// Lets the node start although anyone who can reach it can read and change the data.
    pub const fn insecure(mut self) -> Self {
        self.safety.accepts_strangers = true;
        self
    }

    /// Authenticates and encrypts the connections between nodes with mutual TLS and your own
    /// certificates. Unlike with a `secret`, you can lock out a single node.
    ///
    /// TLS uses the process's default rustls provider if one is installed, and otherwise `ring`.
    pub fn tls(mut self, tls: PeerTls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Sets the cluster's name. Over TCP, a node rejects peers with another name, and the name is
    /// part of each node's certificate. Only a node on loopback may do without, and then uses
    /// `replica`.
    pub fn cluster_name(mut self, name: impl Into<String>) -> Self {
        self.cluster_name = name.into();
        self.safety.is_named = true;
        self
    }

    /// Uses your own transport instead of TCP, to reach the nodes with the IDs in `peers`.
    ///
    /// `start` gets the handler to which the transport passes its events. The addresses of this
    /// builder are not used. The transport must be [secure](Transport::is_secure) by itself, so it
    /// cannot be combined with a `secret` or `tls`.
    pub fn transport<T: Transport>(
        mut self,
        peers: impl IntoIterator<Item = u32>,
        start: impl FnOnce(Arc<dyn Handler>) -> io::Result<T> + Send + 'static,
    ) -> Self {
        self.needs_number = Some("a custom transport");
        self.transport = Some(Box::new(|handler| Ok(Arc::new(start(handler)?))));
        self.peers(peers.into_iter().map(|id| (id, "")))
    }

    /// Shards the data, and stores each key on this many nodes. The read and write quorums are
    /// majorities of a key's replicas.
    pub const fn replication_factor(mut self, replicas: u32) -> Self {
        self.replication_factor = Some(replicas);
        self
    }

    /// Splits the keys into this many partitions, for the life of the cluster. A partition is the
    /// unit that moves between nodes, so choose a few for each node that the cluster may grow to.
    ///
    /// The default is 4 partitions per founding node if the data is
    /// [sharded](Self::replication_factor) and there are at least three founding nodes. Otherwise a
    /// new cluster gets 16 partitions, and an existing cluster keeps the number that it has. With
    /// gossip, the default is one partition.
    pub const fn partitions(mut self, partitions: u32) -> Self {
        self.partitions = Some(partitions);
        self
    }

    /// Replicates by gossip, with `fanout` random peers in each round. Requests then complete
    /// locally.
    ///
    /// A node serves as soon as it starts, and [`peers`](Self::peers) needs to list only some
    /// nodes. It keeps links to those, and to about eight other [members](super::Node::members).
    /// The IDs can be any distinct numbers from 1 to [`MAX_NODES`](replica::api::MAX_NODES). A node
    /// from [`Node::gossip`](super::Node::gossip) needs none, and has a fanout of 5 by default.
    pub const fn gossip(mut self, fanout: u32) -> Self {
        self.fanout = Some(fanout);
        self
    }

    /// Changes protocol settings such as quorums, the clock, timeouts and size limits.
    ///
    /// `change` gets the configuration that the other methods have produced. The builder sets `node`,
    /// `nodes` and `durable` itself. Last-writer-wins values and values that can expire use a
    /// hybrid logical clock by default.
    pub fn configure(mut self, change: impl FnOnce(&mut Config) + Send + 'static) -> Self {
        self.configure.push(Box::new(change));
        self
    }

    /// Sets the age from which tombstones are purged. Set it on every node.
    ///
    /// **Under gossip,** this is the grace period after which a node removes deleted keys and
    /// expired values, in all its collections. The default is an hour. A write that reaches no
    /// other node for that long survives a concurrent delete.
    ///
    /// **With quorums,** only a store with caller-supplied timestamps takes this setting, and keeps
    /// its tombstones without it. `start` refuses it for any other store, which purges as soon as
    /// that is safe, and for caller-supplied timestamps under gossip. The rest of this text
    /// concerns quorums.
    ///
    /// The timestamps must come from [`Node::timestamp`](super::Node::timestamp) or another
    /// [`HybridClock`](crdt::HybridClock). Smaller ones, such as Unix times, count as old at once.
    ///
    /// Deleted data never reappears, because a node first [rejects](super::Node::raise_horizon) all
    /// writes up to the tombstone's timestamp, on any key. Choose an `age` above the longest delay
    /// of a write plus the clock skew. That delay includes the time that a stand-in takes to hand
    /// its hints to a reachable replica. The purge pauses while any member is unreachable, and then
    /// for `age` or a minute, whichever is shorter. In a cluster of more than nine nodes, idle
    /// links send fewer heartbeats, so also allow for the seconds that a node takes to notice an
    /// unreachable member.
    ///
    /// A tombstone with a node's own timestamp counts as old only once the key's other replicas
    /// agree. With at least two replicas, one clock that is far ahead therefore cannot make a node
    /// reject future writes.
    #[doc(alias = "gc", alias = "retention")]
    pub const fn purge_tombstones_after(mut self, age: Duration) -> Self {
        self.tombstone_age = Some(age);
        self
    }

    /// Lets updates and `replace` discard the fields of a stored value that the node's
    /// value type does not preserve, that is, fields that are lost when the value is deserialised
    /// and serialised again. Call this if you have removed a field, or made serde skip it.
    ///
    /// By default, an update that would discard a field fails with
    /// [`Error::Decode`](crate::Error::Decode), because the field may come from a newer version of
    /// the type.
    pub const fn drop_unknown_fields(mut self) -> Self {
        self.drops_unknown_fields = true;
        self
    }

    /// Sets the name under which the value type is stored and compared with the peers.
    ///
    /// The default is the Rust name of the type without module paths, such as `Cart`. Set a name in
    /// production, because renaming the type or changing the compiler can change the default.
    pub fn value_name(mut self, name: impl Into<String>) -> Self {
        self.value_name = Some(name.into());
        self
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("node", &self.node)
            .field("peers", &self.peers)
            .finish_non_exhaustive()
    }
}
