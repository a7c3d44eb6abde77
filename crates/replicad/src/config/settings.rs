//! Declares every setting once: its field, allowed values, default and meaning.
//!
//! `replicad config` prints the doc comments line by line. It keeps the order of the fields.

use replica::Level;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::fmt;
use std::path::PathBuf;
use std::sync::LazyLock;

use super::table::Initial::{Example, Preset};
use super::table::Kind::{self, Address, Boolean, Choice, Hash, Integer, Name, Nodes, Path};
use super::table::{MAX_NODES, Setting, settings};
use crate::model::levels::level_named;

const MAX_QUORUM: Kind = Integer(1, MAX_NODES, "nodes");
const MIB: i64 = 1 << 20;
const GIB: i64 = 1 << 30;
const HOUR_MS: i64 = 3_600_000;
const UP_TO_AN_HOUR: Kind = Integer(1, HOUR_MS, "milliseconds");

const EXAMPLE_NODES: &str = r#"[
  { id = 1, address = "10.0.0.1:7101", client = "10.0.0.1:7001" },
  { id = 2, address = "10.0.0.2:7101", client = "10.0.0.2:7001" },
  { id = 3, address = "10.0.0.3:7101", client = "10.0.0.3:7001" },
]"#;

/// The settings of a node, with one field for each section of the configuration file.
///
/// [`ConfigArgs::load`](super::ConfigArgs::load) reads the settings and validates each value.
/// [`check`](Self::check) validates their combination.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The identity and resources of this node.
    pub node: Node,
    /// The name and the first nodes of the cluster.
    pub cluster: Cluster,
    /// Replication and consistency. All nodes need the same values.
    pub store: Store,
    /// The addresses that this node listens on.
    pub listen: Listen,
    /// TLS certificates and private keys.
    pub tls: Tls,
    /// Client authentication.
    pub auth: Auth,
    /// Durability and disk usage.
    pub storage: Storage,
    /// Limits on sizes, queues and memory.
    pub limits: SizeLimits,
    /// Timeouts and intervals.
    pub timeouts: Timeouts,
    /// Logging to standard error.
    pub log: Log,
    /// The status page, Prometheus metrics and health checks.
    pub metrics: Metrics,
}

/// One entry of the setting `cluster.nodes`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeEntry {
    /// The ID of the node.
    pub id: u32,
    /// The `host:port` address to which other nodes connect.
    pub address: String,
    /// The `host:port` address that is advertised to clients.
    #[serde(default)]
    pub client: Option<String>,
}

/// How concurrent writes of a string are resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Conflict {
    /// The last writer wins, by hybrid logical clocks that follow physical time.
    Hybrid,
    /// The last writer wins, by Lamport clocks.
    Lamport,
    /// The last writer wins, by timestamps that clients supply.
    Caller,
    /// All concurrent values are kept.
    Siblings,
}

/// The section `[tls]`: certificates and private keys.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// The files for connections between nodes.
    #[serde(default)]
    pub peers: PeerTlsFiles,
    /// The files for client connections.
    #[serde(default)]
    pub clients: ClientTlsFiles,
}

/// When writes are flushed to disk (fsync).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SyncMode {
    /// Before each write is acknowledged.
    Always,
    /// Every [`Storage::interval_ms`] milliseconds.
    Interval,
    /// Whenever the operating system decides.
    None,
}

/// The directory against which the relative paths in a configuration file are resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PathBase {
    /// The working directory of the process.
    WorkingDirectory,
    /// The directory of the file.
    File,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// The minimum severity of the events that are logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "the usual levels")]
pub enum LogLevel {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

settings! {
    /// The section `[node]`: the identity and resources of this node.
    #[derive(Debug)]
    pub struct Node in "node" {
        /// ID of this node. Must match an entry of cluster.nodes, unless the node is started with --join. Required,
        /// unless the node is started with --ordinal.
        id: #[serde(default)] Option<u32> = Integer(1, MAX_NODES, ""), Example("1");
        /// Directory for this node's data. Created if missing.
        data_dir: PathBuf = Path, Preset("\"./replicad-node\"");
        /// The directory against which the relative paths in the configuration file are resolved. With "file", it is the
        /// directory of that file, so the directory can be moved as a whole. This setting has an effect only in the file.
        paths_relative_to: PathBase =
            Choice(&["working-directory", "file"]), Preset("\"working-directory\"");
        /// Number of worker threads for client connections, peer connections and data operations. Data operations run on one
        /// thread at a time, so more threads help only with many connections or with TLS. 0 means half the number of CPUs, but
        /// at least one.
        threads: usize = Integer(0, 1024, "threads"), Preset("0");
    }

    /// The section `[cluster]`: the name and the first nodes of the cluster.
    #[derive(Debug)]
    pub struct Cluster in "cluster" {
        /// Name of the cluster. A node rejects peers that have a different cluster name. The name also appears in each node's
        /// certificate, as in node-1.NAME.replicad.
        name: String = Name, Preset("\"replicad\"");
        /// The nodes with which the cluster is created, including this one. Each entry has the node's ID, the address that peers
        /// connect to, and optionally the address to advertise to clients. Leave the list as it is when `replicad layout` adds or
        /// removes nodes. Not needed with `replicad start --join`, or with `--bootstrap` for a cluster of one node.
        nodes: #[serde(default)] Vec<NodeEntry> = Nodes, Example(EXAMPLE_NODES);
    }

    /// The section `[store]`: replication and consistency. All nodes need the same values.
    #[derive(Debug)]
    pub struct Store in "store" {
        /// How concurrent writes to a string key are resolved.
        ///   hybrid:   last writer wins, by hybrid logical clocks that follow physical time
        ///   lamport:  last writer wins, by Lamport clocks
        ///   caller:   last writer wins, by timestamps that clients supply
        ///   siblings: all concurrent values are kept
        conflict: Conflict =
            Choice(&["hybrid", "lamport", "caller", "siblings"]), Preset("\"hybrid\"");
        /// K, the number of replicas of each key. If unset, every node replicates every key.
        replication_factor: #[serde(default)] Option<u32> = MAX_QUORUM, Example("3");
        /// W, the number of replicas that must acknowledge a write at level QUORUM. If unset, a majority of the replicas.
        write_quorum: #[serde(default)] Option<u32> = MAX_QUORUM, Example("2");
        /// R, the number of replicas that must reply to a read at level QUORUM. If unset, K - W + 1, so that every read quorum
        /// overlaps every write quorum.
        read_quorum: #[serde(default)] Option<u32> = MAX_QUORUM, Example("2");
        /// Write to all replicas and read from one (W = K, R = 1). A replica of a key can then serve reads without contacting
        /// other nodes, but writes to a key fail while any of its replicas is down.
        read_optimised: bool = Boolean, Preset("false");
        /// Number of partitions of the keyspace. Each partition is synchronised, checked and recovered independently. If the
        /// replication factor is below the number of nodes, use at least 20 partitions per node to spread the keys evenly. If a
        /// node holds more than 1,000 partitions, raise timeouts.sync_interval_ms proportionally.
        partitions: u32 = Integer(1, replica::api::MAX_PARTITIONS as i64, "partitions"), Preset("16");
        /// How far a node's clock may be ahead of the clocks of most other nodes. A node whose clock is further ahead rejects
        /// string writes. Applies only if store.conflict is "hybrid".
        drift_bound_ms: u64 = Integer(1, 24 * HOUR_MS, "milliseconds"), Preset("60000");
    }

    /// The section `[listen]`: the addresses that this node listens on.
    #[derive(Debug)]
    pub struct Listen in "listen" {
        /// Address to listen on for clients.
        clients: String = Address, Preset("\"127.0.0.1:7001\"");
        /// Address to listen on for other nodes.
        peers: String = Address, Preset("\"127.0.0.1:7101\"");
        /// Consistency level of a new client connection, until the client sends R.LEVEL. Use the same value on all nodes.
        /// Counters, sets and hashes are rejected at level "linearizable".
        default_level: #[serde(deserialize_with = "level")] Level =
            Choice(&["one", "quorum", "all", "linearizable"]), Preset("\"quorum\"");
        /// Allow listening on non-loopback addresses without TLS, and without a password or client certificates. Anyone who
        /// can reach such a port can read and modify all data.
        insecure: bool = Boolean, Preset("false");
    }

    /// The section `[tls.peers]`: the PEM files for TLS between nodes.
    #[derive(Debug, Default)]
    pub struct PeerTlsFiles in "tls.peers" {
        /// Certificate of the cluster's private certificate authority (CA), used to verify peers. To enable TLS between nodes,
        /// set peers.ca, peers.cert and peers.key together.
        ca: #[serde(default)] Option<PathBuf> = Path, Example("\"ca.pem\"");
        /// Certificate that this node presents to its peers.
        cert: #[serde(default)] Option<PathBuf> = Path, Example("\"node-1.pem\"");
        /// Private key for peers.cert.
        key: #[serde(default)] Option<PathBuf> = Path, Example("\"node-1-key.pem\"");
        /// Revocation list for peer certificates, written by `replicad cert revoke`. Optional; requires peers.ca.
        revoked: #[serde(default)] Option<PathBuf> = Path, Example("\"revoked.pem\"");
    }

    /// The section `[tls.clients]`: the PEM files for TLS with clients.
    #[derive(Debug, Default)]
    pub struct ClientTlsFiles in "tls.clients" {
        /// Certificate that this node presents to clients. May be the same file as peers.cert. To enable TLS for clients, set
        /// clients.cert and clients.key together.
        cert: #[serde(default)] Option<PathBuf> = Path, Example("\"node-1.pem\"");
        /// Private key for clients.cert.
        key: #[serde(default)] Option<PathBuf> = Path, Example("\"node-1-key.pem\"");
        /// If set, each client must present a certificate signed by this CA. Optional; requires clients.cert.
        ca: #[serde(default)] Option<PathBuf> = Path, Example("\"ca.pem\"");
        /// Revocation list for client certificates. Optional; requires clients.ca.
        revoked: #[serde(default)] Option<PathBuf> = Path, Example("\"revoked.pem\"");
    }

    /// The section `[auth]`: client authentication.
    pub struct Auth in "auth" {
        /// Hash of the password that clients must send with AUTH. Generate the hash with `replicad password`. If this
        /// setting and password_file are unset, clients need no password. That requires a loopback address, tls.clients.ca
        /// or listen.insecure.
        password_hash: #[serde(default)] Option<String> = Hash, Example("\"$argon2id$...\"");
        /// File whose first line is the password. Subcommands that are given this configuration with --config send that
        /// password. The node requires it of clients, unless password_hash is set.
        password_file: #[serde(default)] Option<PathBuf> = Path, Example("\"password\"");
    }

    /// The section `[storage]`: durability and disk usage.
    #[derive(Debug)]
    pub struct Storage in "storage" {
        /// When writes are flushed to disk (fsync).
        ///   always:   before each write is acknowledged
        ///   interval: every interval_ms
        ///   none:     whenever the operating system decides
        /// With "interval", a process crash or a machine failure loses the node's unflushed writes.
        /// With "none", only a machine failure does. In both modes, a node restarts as a new
        /// incarnation after any crash, and recovers from the other replicas. If a majority of the
        /// replicas fail at once, acknowledged writes may be lost.
        /// With "none", a machine failure can lose all of the node's data. With "interval", clients
        /// wait for the disk only once storage.waiting_bytes are buffered, or once a flush has
        /// taken 10 s.
        sync: SyncMode = Choice(&["always", "interval", "none"]), Preset("\"always\"");
        /// Time between flushes to disk when storage.sync is "interval".
        interval_ms: u64 = UP_TO_AN_HOUR, Preset("100");
        /// Minimum free disk space. With less free space, the node rejects writes but still serves reads. The node preallocates
        /// a quarter of this amount in the file store.reserve.
        /// A node that rejects writes may still fetch 1/32 of this amount per run from its peers,
        /// because it must catch up before it can remove expired keys.
        reserve_bytes: u64 = Integer(0, 1 << 50, "bytes"), Preset("268435456");
        /// The only directory in which `replicad snapshot` can create snapshots. It must exist, preferably on a separate disk.
        /// The default is the directory "snapshots" in node.data_dir.
        snapshot_dir: #[serde(default)] Option<PathBuf> =
            Path, Example("\"/var/backups/replicad\"");
        /// Size of the storage engine's page cache. Requests are served from memory, so only checkpoints and snapshots use it.
        cache_bytes: usize = Integer(MIB, 1 << 50, "bytes"), Preset("4194304");
        #[doc = " Size of the write-ahead log, up to 8 GiB. A larger log needs fewer checkpoints, \
            but each takes more memory, and a restart after a crash takes longer. A log of \
            64 MiB or more grows with the store, up to half of storage.reserve_bytes. Under \
            storage.sync = \"interval\", this setting also limits the writes that wait in memory."]
        waiting_bytes: usize = Integer(MIB, 1 << 50, "bytes"), Preset("67108864");
    }

    /// The section `[limits]`: limits on sizes, queues and memory.
    #[derive(Debug)]
    pub struct SizeLimits in "limits" {
        /// Allow clients to delete all keys with FLUSHDB and FLUSHALL. Use the same value on all nodes.
        allow_flush: bool = Boolean, Preset("true");
        /// Allow the commands between MULTI and EXEC to use more than one key. A transaction is atomic for each key, but not
        /// across keys. Set this to false to reject transactions that might rely on atomicity across keys.
        allow_multi_key_transactions: bool = Boolean, Preset("true");
        /// Resident memory of the process above which commands that add data fail with OOM. Reads, deletes and replication
        /// continue, so set it to about 70 % of the memory that the process may use, and to the same value on all nodes. Writes
        /// that replace deleted keys may exceed the limit by 20 %. 0 means no limit.
        max_memory_bytes: u64 = Integer(0, 1 << 50, "bytes"), Preset("0");
        /// Maximum size of a key. If you lower the limit, stored keys above it can still be read and deleted, but not written.
        /// Send R.DEL of such a key to a node that stores it.
        max_key_bytes: usize = Integer(1, 32 * MIB, "bytes"), Preset("65536");
        /// Maximum size of a value. Command arguments other than keys and values are limited to the larger of max_key_bytes and
        /// max_value_bytes.
        /// All that one command or transaction sends to one set or hash counts as one value.
        max_value_bytes: usize = Integer(1, 32 * MIB, "bytes"), Preset("1048576");
        /// Maximum number of arguments in one command, including the command name. Also the maximum number of commands in one
        /// transaction.
        max_arguments: usize = Integer(16, 10_000_000, "arguments"), Preset("100000");
        /// Maximum size of one command, and of all commands of one transaction. Larger commands are rejected.
        /// A transaction counts 64 bytes of overhead per argument and, under a memory limit, 448
        /// bytes for each key of a command after the first.
        max_frame_bytes: usize = Integer(1024, 4 * GIB, "bytes"), Preset("67108864");
        /// Maximum number of bytes of a rejected command that the node reads and discards to keep the connection usable. If the
        /// command is larger, the node closes the connection.
        max_skipped_bytes: usize = Integer(1024, 64 * GIB, "bytes"), Preset("536870912");
        /// Maximum size of a reply that holds several values, such as a reply to MGET, SMEMBERS, HGETALL, KEYS or EXEC.
        /// A reply to EXEC counts up to 128 bytes of overhead per element of a collection. It may
        /// take at most a quarter of limits.max_memory_bytes, or 64 MiB if that is more.
        max_reply_bytes: usize = Integer(1024, 4 * GIB, "bytes"), Preset("268435456");
        /// Maximum number of client connections.
        max_connections: usize = Integer(1, 1_000_000, "connections"), Preset("10000");
        /// Maximum number of client connections from one IP address.
        max_connections_per_address: usize = Integer(1, 1_000_000, "connections"), Preset("10000");
        /// Maximum number of wrong passwords from one IP address that may be queued for verification. At the limit, clients
        /// from that address have to wait even if their password is correct.
        /// The node checks one password at a time against the hash, and addresses take turns. Below
        /// the limit, it recognises the correct password immediately once any client has sent it.
        max_guesses_per_address: usize = Integer(1, 1_000_000, "passwords"), Preset("16");
        /// Maximum number of commands in flight on one connection. The same limit applies to the keys of multi-key commands in
        /// flight. At the limit, the node pauses reading from the connection.
        max_pipeline: usize = Integer(1, 1_000_000, "commands"), Preset("4096");
        /// Maximum total size of the commands in flight on one connection. Replies that are queued behind earlier, unread
        /// replies have a separate budget of the same size.
        max_pipeline_bytes: usize = Integer(1024, 4 * GIB, "bytes"), Preset("16777216");
        /// Maximum total size of the large commands (64 KiB or more) in flight, across all connections. Further large commands
        /// wait.
        max_long_bytes: usize = Integer(1024, 4 * GIB - 1, "bytes"), Preset("16777216");
        /// Maximum pause between large commands or replies (64 KiB or more). The node inserts pauses only while small requests
        /// are competing with large ones for the CPU. 0 disables the pauses, which lets large values use all CPU time.
        max_long_pause_ms: u64 = Integer(0, 1000, "milliseconds"), Preset("50");
        /// Maximum memory for large commands (64 KiB or more) that are partially received or waiting to start, across all
        /// connections. Further large commands are rejected. The default allows 2,000 clients to send 1 MiB each at once.
        max_unfinished_bytes: usize = Integer(1024, 4 * GIB - 1, "bytes"), Preset("2147483648");
        /// Maximum total size of the replies that clients have not read yet, across all connections. The first 64 KiB of each
        /// connection do not count. Above the limit, the node disconnects clients that have read nothing for 2 s. Clients that
        /// keep reading are not delayed.
        max_unread_bytes: usize = Integer(1024, 64 * GIB, "bytes"), Preset("268435456");
        /// Size of each connection's output buffer. When the buffer is full, the node stops encoding replies until the client
        /// reads.
        output_buffer_bytes: usize = Integer(1024, GIB, "bytes"), Preset("1048576");
        /// Maximum number of unfinished SCAN, HSCAN and SSCAN cursors that the node remembers. The oldest cursor is evicted first.
        /// All cursors together take at most 256 MiB.
        scan_cursors: usize = Integer(1, 1_000_000, "cursors"), Preset("4096");
        /// Maximum number of client requests and peer messages in the node's input queue. When the queue is full, the node
        /// rejects requests with an overload error and drops peer messages. Peers retransmit dropped messages.
        inbox_inputs: usize = Integer(1, 1 << 24, "requests and messages"), Preset("65536");
        /// Maximum total size of the values and decoded peer messages in the node's input queue. A single value always fits.
        /// At the limit, the node rejects requests and drops peer messages. A quarter of limits.max_memory_bytes applies
        /// if that is less, but at least 64 MiB.
        inbox_bytes: usize = Integer(1024, 64 * GIB, "bytes"), Preset("268435456");
        /// Maximum number of requests in flight on this node. Further requests are rejected.
        max_pending: usize = Integer(1, 10_000_000, "requests"), Preset("65536");
        /// How far the timestamp in a client's session token may be ahead of this node's Lamport clock. The node rejects tokens
        /// that are further ahead.
        max_token_lead: u64 = Integer(1, 1 << 62, "ticks"), Preset("1099511627776");
        /// Number of replies to forwarded writes that the node caches per keyspace, in case the forwarding node retries. Each
        /// reply takes about 200 bytes. If a retry arrives after its reply was evicted, the write is not executed again, and
        /// the client does not learn the outcome.
        max_kept_answers: usize = Integer(0, 10_000_000, "answers"), Preset("4096");
        /// Maximum number of keys or events in one anti-entropy or state-transfer message.
        chunk_keys: usize = Integer(1, 1_000_000, "keys"), Preset("8192");
        /// Maximum total size of the values in one anti-entropy or state-transfer message. A single value always fits.
        chunk_bytes: usize = Integer(1024, GIB, "bytes"), Preset("1048576");
        /// Maximum number of events (writes) in each partition's replication log. A peer that is missing older events needs a
        /// full state transfer of the partition.
        max_log_events: usize = Integer(1, 1 << 32, "events"), Preset("1048576");
        /// Maximum number of exceptions per partition. An exception is a key range for which this node tracks additional causal
        /// context, because it has seen writes there ahead of the rest of the partition. Above the limit, the node runs a state
        /// transfer to catch up on the rest.
        max_exceptions: usize = Integer(1, 1 << 24, "intervals"), Preset("4096");
        /// Maximum total size of a partition's exceptions (see max_exceptions), which consist mostly of the keys that bound
        /// each range. Above the limit, the node runs a state transfer.
        max_exception_bytes: usize = Integer(1024, GIB, "bytes"), Preset("4194304");
        /// Maximum size of a message between nodes. Use the same value on all nodes. A set, a hash, or all siblings of a key
        /// must fit in one message. A member counts 16 bytes of overhead, and a field 32. A key
        /// above the limit can still be read and made smaller. The limit is
        ///   (peer_frame_bytes - max_key_bytes - chunk_bytes - max_exception_bytes - 64 KiB) / store.replication_factor.
        peer_frame_bytes: usize = Integer(65_536, 4 * GIB - 1, "bytes"), Preset("67108864");
        /// Messages of at least this size use a separate connection to the peer, so that they do not delay small messages.
        peer_large_bytes: usize = Integer(1024, GIB, "bytes"), Preset("16384");
        /// Maximum number of messages in the send queue of one peer connection. Further messages are dropped and retransmitted
        /// later.
        peer_queue_frames: usize = Integer(1, 10_000_000, "messages"), Preset("65536");
        /// Maximum total size of the messages in the send queue of one peer connection.
        peer_queue_bytes: usize = Integer(1024, 64 * GIB, "bytes"), Preset("67108864");
        /// Maximum number of incoming connections on the peer port that have not completed the handshake. The node always
        /// allows at least two per peer.
        peer_handshakes: usize = Integer(1, 100_000, "connections"), Preset("64");
    }

    /// The section `[timeouts]`: timeouts and intervals.
    #[derive(Debug)]
    pub struct Timeouts in "timeouts" {
        /// Timeout for a client request, unless the request specifies a shorter one. It includes
        /// the time in the node's input queue, but normally not the wait for the connection's
        /// earlier commands. A command on one key gets `UNCERTAIN` if its lock, its read and its
        /// write take over 2.25 times this long. Keep that below the client's socket timeout (5 s
        /// in redis-py and go-redis), after which the client resends the command.
        request_ms: u64 = UP_TO_AN_HOUR, Preset("2000");
        /// How long the node waits for a peer's reply before it retransmits a message. The wait doubles with each
        /// retransmission, and is longer while replies are slow.
        resend_ms: u64 = UP_TO_AN_HOUR, Preset("200");
        /// Interval between anti-entropy rounds, in which the node checks whether a peer has writes that it lacks.
        sync_interval_ms: u64 = UP_TO_AN_HOUR, Preset("500");
        /// Interval between audits. In an audit, replicas that have seen the same writes compare checksums of their data to
        /// detect corruption. 0 disables audits.
        audit_interval_ms: u64 = Integer(0, 24 * HOUR_MS, "milliseconds"), Preset("600000");
        /// How long a restarted node waits for enough replicas to confirm that its data on disk is not an older copy. After
        /// this time, the node serves without confirmation, unless its files show that they are a copy. 0 disables the wait.
        restart_patience_ms: u64 = Integer(0, 24 * HOUR_MS, "milliseconds"), Preset("5000");
        /// Time allowed for a client to complete the TLS handshake. If a password is required, the client then has the same
        /// time again to authenticate.
        client_handshake_ms: u64 = UP_TO_AN_HOUR, Preset("10000");
        /// The node disconnects a client that has stalled for this long in the middle of sending a command, or without reading
        /// its replies.
        client_stall_ms: u64 = Integer(1, 24 * HOUR_MS, "milliseconds"), Preset("60000");
        /// The node disconnects a client that has been idle for this long. 0 disables the timeout, which suits connection pools
        /// that keep idle connections open.
        /// TCP keepalive still disconnects a client whose machine has been silent for 600 s.
        client_idle_ms: u64 = Integer(0, 1000 * HOUR_MS, "milliseconds"), Preset("0");
        #[doc = " Timeout for opening a connection to a peer. Applies separately to each IP \
            address of the peer. The DNS lookup has its own timeout of 30 s."]
        /// Each attempt resolves the name again, and uses the last working address if that fails.
        connect_ms: u64 = UP_TO_AN_HOUR, Preset("2000");
        /// Timeout for the handshake on a new peer connection, including TLS.
        handshake_ms: u64 = UP_TO_AN_HOUR, Preset("3000");
        /// Interval between heartbeats to each peer.
        heartbeat_ms: u64 = UP_TO_AN_HOUR, Preset("250");
        /// A peer that has been silent for this long is considered unreachable. Must be greater than heartbeat_ms.
        /// On an idle connection, detection takes one heartbeat_ms longer for every eight peers
        /// beyond the first eight.
        dead_ms: u64 = Integer(2, HOUR_MS, "milliseconds"), Preset("1500");
        /// Threshold of the phi accrual failure detector. The node routes requests around a connected peer that has been silent
        /// for improbably long: 8 means a probability of 1 in 10^8, estimated from the peer's past message intervals. A false
        /// suspicion only causes a detour. 0 disables the detector.
        suspect_level: u32 = Integer(0, 100, "powers of ten"), Preset("8");
        /// Silence that the failure detector always tolerates, in addition to one heartbeat interval.
        suspect_pause_ms: u64 = Integer(0, HOUR_MS, "milliseconds"), Preset("250");
        /// Minimum delay before the node reconnects to a peer.
        reconnect_min_ms: u64 = UP_TO_AN_HOUR, Preset("50");
        /// Maximum delay before the node reconnects to a peer. The delay doubles after each failed attempt, and half of it is
        /// random jitter.
        reconnect_max_ms: u64 = UP_TO_AN_HOUR, Preset("2000");
        /// How long the node keeps serving after SIGTERM. /ready returns 503 during this time, so that a load balancer can take
        /// the node out of rotation.
        drain_ms: u64 = Integer(0, HOUR_MS, "milliseconds"), Preset("0");
        /// Timeout for each of two shutdown steps: completing the requests that peers have forwarded to this node, and sending
        /// the messages that are still queued for peers.
        /// The node exits without closing its store if the disk completes no operation for 20 s, or
        /// for this time if it is longer. Loading the store is one operation, so raise this setting
        /// for a very large store.
        stop_ms: u64 = Integer(0, HOUR_MS, "milliseconds"), Preset("2000");
    }

    /// The section `[log]`: logging to standard error.
    #[derive(Debug)]
    pub struct Log in "log" {
        /// Log format: human-readable text, or one JSON object per line.
        format: LogFormat = Choice(&["text", "json"]), Preset("\"text\"");
        /// Minimum severity of the events to log.
        level: LogLevel = Choice(&["error", "warn", "info", "debug", "trace"]), Preset("\"info\"");
        /// Size of the buffer for log lines that have not been written yet. When the buffer is full, the node drops and counts
        /// further lines, so logging never blocks.
        buffer_bytes: usize = Integer(4096, GIB, "bytes"), Preset("4194304");
    }

    /// The section `[metrics]`: the status page, Prometheus metrics and health checks.
    #[derive(Debug)]
    pub struct Metrics in "metrics" {
        /// Address of the status page and of the HTTP endpoints /metrics, /health and /ready. They have no encryption and no
        /// authentication. If unset, they are disabled.
        /// On loopback, a browser must use localhost, an IP address or the host given here, which
        /// prevents DNS rebinding. The port keeps at most 16 connections open, and closes each
        /// after 30 s.
        listen: #[serde(default)] Option<String> = Address, Example("\"127.0.0.1:7201\"");
    }
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.password_hash.as_ref().map(|_| "not shown");
        f.debug_struct("Auth")
            .field("password_hash", &shown)
            .field("password_file", &self.password_file)
            .finish()
    }
}

fn level<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Level, D::Error> {
    let name = String::deserialize(deserializer)?;
    level_named(name.as_bytes()).ok_or_else(|| D::Error::custom("unknown consistency level"))
}

/// All settings, in the order in which `replicad config` prints them.
pub(super) static SETTINGS: LazyLock<Vec<Setting>> = LazyLock::new(declared);

/// Returns the setting that has this key.
pub(super) fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}
