//! All settings: key, kind, range, default, and meaning, in the order of the file that is printed.

use toml::Value;

/// One setting.
pub(super) struct Setting {
    /// Section and name, with dots between.
    pub(super) key: &'static str,
    pub(super) kind: Kind,
    /// In TOML; an example if there is no default.
    pub(super) value: &'static str,
    pub(super) has_default: bool,
    /// In sentences, a line each.
    pub(super) meaning: &'static str,
}

/// What values a setting takes.
pub(super) enum Kind {
    /// A whole number of a unit.
    Integer(i64, i64, &'static str),
    Boolean,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A label of a domain name.
    Name,
    /// Host and port.
    Address,
    Path,
    /// A hash of a password, which is never shown.
    Hash,
    /// The list of nodes.
    Nodes,
}

use Kind::{Address, Boolean, Choice, Hash, Integer, Name, Nodes, Path};

/// The keys of an entry of `cluster.nodes`.
pub(super) const NODE_KEYS: [&str; 3] = ["id", "address", "client"];
/// The most nodes that a store can have.
pub(super) const MAX_NODES: i64 = replica::MAX_NODES as i64;
const MAX_QUORUM: Kind = Integer(1, MAX_NODES, "nodes");
const MIB: i64 = 1 << 20;
const GIB: i64 = 1 << 30;
const HOUR_MS: i64 = 3_600_000;

const fn setting(
    key: &'static str,
    kind: Kind,
    value: &'static str,
    meaning: &'static str,
) -> Setting {
    Setting {
        key,
        kind,
        value,
        has_default: true,
        meaning,
    }
}

const fn unset(
    key: &'static str,
    kind: Kind,
    value: &'static str,
    meaning: &'static str,
) -> Setting {
    Setting {
        key,
        kind,
        value,
        has_default: false,
        meaning,
    }
}

/// What stands at the head of each section.
pub(super) const SECTIONS: [(&str, &str); 11] = [
    ("node", "Identity and resources of this node."),
    (
        "cluster",
        "The name and the first nodes of the cluster. Use the same values on every node.",
    ),
    (
        "store",
        "Replication and consistency. Use the same values on every node, and choose them before the first start.\n# Afterwards, change the replication factor and the quorums with `replicad layout`, and leave these values as they are.",
    ),
    ("listen", "Addresses that this node listens on."),
    (
        "tls",
        "TLS certificates and private keys, as PEM files. Create them with `replicad cert`. SIGHUP reloads this section.",
    ),
    ("auth", "Client authentication."),
    ("storage", "Durability and disk usage."),
    ("limits", "Limits on sizes, queues and memory."),
    (
        "timeouts",
        "Timeouts and intervals. Use the same heartbeat_ms and dead_ms on every node.",
    ),
    ("log", "Logging to standard error."),
    (
        "metrics",
        "The status page, Prometheus metrics and health checks.",
    ),
];

/// All settings, section by section.
#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = &[
    unset("node.id", Integer(1, MAX_NODES, ""), "1", "ID of this node. Must match an entry of cluster.nodes, unless the node is started with --join. Required,\nunless the node is started with --ordinal."),
    setting("node.data_dir", Path, "\"./replicad-node\"", "Directory for this node's data. Created if missing."),
    setting("node.paths_relative_to", Choice(&["working-directory", "file"]), "\"working-directory\"", "The directory against which the relative paths in the configuration file are resolved. With \"file\", it is the\ndirectory of that file, so the directory can be moved as a whole. This setting has an effect only in the file."),
    setting("node.threads", Integer(0, 1024, "threads"), "0", "Number of worker threads for client connections, peer connections and data operations. Data operations run on one\nthread at a time, so more threads help only with many connections or with TLS. 0 means half the number of CPUs, but\nat least one."),

    setting("cluster.name", Name, "\"replicad\"", "Name of the cluster. A node rejects peers that have a different cluster name. The name also appears in each node's\ncertificate, as in node-1.NAME.replicad."),
    unset("cluster.nodes", Nodes, "[\n  { id = 1, address = \"10.0.0.1:7101\", client = \"10.0.0.1:7001\" },\n  { id = 2, address = \"10.0.0.2:7101\", client = \"10.0.0.2:7001\" },\n  { id = 3, address = \"10.0.0.3:7101\", client = \"10.0.0.3:7001\" },\n]", "The nodes with which the cluster is created, including this one. Each entry has the node's ID, the address that peers\nconnect to, and optionally the address to advertise to clients. Leave the list as it is when `replicad layout` adds or\nremoves nodes. Not needed with `replicad start --join`, or with `--bootstrap` for a cluster of one node."),

    setting("store.conflict", Choice(&["hybrid", "lamport", "caller", "siblings"]), "\"hybrid\"", "How concurrent writes to a string key are resolved.\n  hybrid:   last writer wins, by hybrid logical clocks that follow physical time\n  lamport:  last writer wins, by Lamport clocks\n  caller:   last writer wins, by timestamps that clients supply\n  siblings: all concurrent values are kept"),
    unset("store.replication_factor", MAX_QUORUM, "3", "K, the number of replicas of each key. If unset, every node replicates every key."),
    unset("store.write_quorum", MAX_QUORUM, "2", "W, the number of replicas that must acknowledge a write at level QUORUM. If unset, a majority of the replicas."),
    unset("store.read_quorum", MAX_QUORUM, "2", "R, the number of replicas that must reply to a read at level QUORUM. If unset, K - W + 1, so that every read quorum\noverlaps every write quorum."),
    setting("store.read_optimised", Boolean, "false", "Write to all replicas and read from one (W = K, R = 1). A replica of a key can then serve reads without contacting\nother nodes, but writes to a key fail while any of its replicas is down."),
    setting("store.partitions", Integer(1, replica::MAX_PARTITIONS as i64, "partitions"), "16", "Number of partitions of the keyspace. Each partition is synchronised, checked and recovered independently. If the\nreplication factor is below the number of nodes, use at least 20 partitions per node to spread the keys evenly. If a\nnode holds more than 1,000 partitions, raise timeouts.sync_interval_ms proportionally."),
    setting("store.drift_bound_ms", Integer(1, 24 * HOUR_MS, "milliseconds"), "60000", "How far a node's clock may be ahead of the clocks of most other nodes. A node whose clock is further ahead rejects\nstring writes. Applies only if store.conflict is \"hybrid\"."),

    setting("listen.clients", Address, "\"127.0.0.1:7001\"", "Address to listen on for clients."),
    setting("listen.peers", Address, "\"127.0.0.1:7101\"", "Address to listen on for other nodes."),
    setting("listen.default_level", Choice(&["one", "quorum", "all", "linearizable"]), "\"quorum\"", "Consistency level of a new client connection, until the client sends R.LEVEL. Use the same value on all nodes.\nCounters, sets and hashes are rejected at level \"linearizable\"."),
    setting("listen.insecure", Boolean, "false", "Allow listening on non-loopback addresses without TLS. Anyone who can reach an unencrypted peer port can read and\nmodify all data."),

    unset("tls.peers.ca", Path, "\"ca.pem\"", "Certificate of the cluster's private certificate authority (CA), used to verify peers. To enable TLS between nodes,\nset peers.ca, peers.cert and peers.key together."),
    unset("tls.peers.cert", Path, "\"node-1.pem\"", "Certificate that this node presents to its peers."),
    unset("tls.peers.key", Path, "\"node-1-key.pem\"", "Private key for peers.cert."),
    unset("tls.peers.revoked", Path, "\"revoked.pem\"", "Revocation list for peer certificates, written by `replicad cert revoke`. Optional; requires peers.ca."),
    unset("tls.clients.cert", Path, "\"node-1.pem\"", "Certificate that this node presents to clients. May be the same file as peers.cert. To enable TLS for clients, set\nclients.cert and clients.key together."),
    unset("tls.clients.key", Path, "\"node-1-key.pem\"", "Private key for clients.cert."),
    unset("tls.clients.ca", Path, "\"ca.pem\"", "If set, each client must present a certificate signed by this CA. Optional; requires clients.cert."),
    unset("tls.clients.revoked", Path, "\"revoked.pem\"", "Revocation list for client certificates. Optional; requires clients.ca."),

    unset("auth.password_hash", Hash, "\"$argon2id$...\"", "Hash of the password that clients must send with AUTH. Generate the hash with `replicad password`. If this\nsetting and password_file are unset, clients need no password."),
    unset("auth.password_file", Path, "\"password\"", "File whose first line is the password. Subcommands that are given this configuration with --config send that\npassword. The node requires it of clients, unless password_hash is set."),

    setting("storage.sync", Choice(&["always", "interval", "none"]), "\"always\"", "When writes are flushed to disk (fsync).\n  always:   before each write is acknowledged\n  interval: every interval_ms\n  none:     whenever the operating system decides\nWith \"interval\" or \"none\", a machine failure loses the node's unflushed writes. The node then restarts as a new\nincarnation and recovers from the other replicas. If a majority of the replicas fail at once, acknowledged writes\nmay be lost."),
    setting("storage.interval_ms", Integer(1, HOUR_MS, "milliseconds"), "100", "Time between flushes to disk when storage.sync is \"interval\"."),
    setting("storage.reserve_bytes", Integer(0, 1 << 50, "bytes"), "268435456", "Minimum free disk space. With less free space, the node rejects writes but still serves reads. The node preallocates\na quarter of this amount in the file store.reserve."),
    unset("storage.snapshot_dir", Path, "\"/var/backups/replicad\"", "If set, `replicad snapshot` can create snapshots only inside this directory. If unset, a client can create a\nsnapshot wherever the process has write access."),
    setting("storage.cache_bytes", Integer(MIB, 1 << 50, "bytes"), "4194304", "Size of the storage engine's page cache. Requests are served from memory, so only checkpoints and snapshots use it."),
    setting("storage.waiting_bytes", Integer(MIB, 1 << 50, "bytes"), "67108864", "Size of the write-ahead log, up to 8 GiB. A larger log needs fewer checkpoints, but each takes more memory, and a restart after a crash takes longer. Under storage.sync = \"interval\", it also limits the writes that wait in memory."),

    setting("limits.allow_flush", Boolean, "true", "Allow clients to delete all keys with FLUSHDB and FLUSHALL. Use the same value on all nodes."),
    setting("limits.allow_multi_key_transactions", Boolean, "true", "Allow the commands between MULTI and EXEC to use more than one key. A transaction is atomic for each key, but not\nacross keys. Set this to false to reject transactions that might rely on atomicity across keys."),
    setting("limits.max_memory_bytes", Integer(0, 1 << 50, "bytes"), "0", "Resident memory of the process above which commands that add data fail with OOM. Reads, deletes and replication\ncontinue, so set it to about 70 % of the memory that the process may use, and to the same value on all nodes. Writes\nthat replace deleted keys may exceed the limit by 20 %. 0 means no limit."),
    setting("limits.max_key_bytes", Integer(1, 32 * MIB, "bytes"), "65536", "Maximum size of a key. If you lower the limit, stored keys above it can still be read and deleted, but not written."),
    setting("limits.max_value_bytes", Integer(1, 32 * MIB, "bytes"), "1048576", "Maximum size of a value. Command arguments other than keys and values are limited to the larger of max_key_bytes and\nmax_value_bytes."),
    setting("limits.max_arguments", Integer(16, 10_000_000, "arguments"), "100000", "Maximum number of arguments in one command, including the command name. Also the maximum number of commands in one\ntransaction."),
    setting("limits.max_frame_bytes", Integer(1024, 4 * GIB, "bytes"), "67108864", "Maximum size of one command, and of all commands of one transaction. Larger commands are rejected."),
    setting("limits.max_skipped_bytes", Integer(1024, 64 * GIB, "bytes"), "536870912", "Maximum number of bytes of a rejected command that the node reads and discards to keep the connection usable. If the\ncommand is larger, the node closes the connection."),
    setting("limits.max_reply_bytes", Integer(1024, 4 * GIB, "bytes"), "268435456", "Maximum size of a reply that holds several values, such as a reply to MGET, SMEMBERS, HGETALL, KEYS or EXEC."),
    setting("limits.max_connections", Integer(1, 1_000_000, "connections"), "10000", "Maximum number of client connections."),
    setting("limits.max_connections_per_address", Integer(1, 1_000_000, "connections"), "10000", "Maximum number of client connections from one IP address."),
    setting("limits.max_guesses_per_address", Integer(1, 1_000_000, "passwords"), "16", "Maximum number of wrong passwords from one IP address that may be queued for verification. At the limit, clients\nfrom that address have to wait even if their password is correct."),
    setting("limits.max_pipeline", Integer(1, 1_000_000, "commands"), "4096", "Maximum number of commands in flight on one connection. The same limit applies to the keys of multi-key commands in\nflight. At the limit, the node pauses reading from the connection."),
    setting("limits.max_pipeline_bytes", Integer(1024, 4 * GIB, "bytes"), "16777216", "Maximum total size of the commands in flight on one connection. Replies that are queued behind earlier, unread\nreplies have a separate budget of the same size."),
    setting("limits.max_long_bytes", Integer(1024, 4 * GIB - 1, "bytes"), "16777216", "Maximum total size of the large commands (64 KiB or more) in flight, across all connections. Further large commands\nwait."),
    setting("limits.max_long_pause_ms", Integer(0, 1000, "milliseconds"), "50", "Maximum pause between large commands or replies (64 KiB or more). The node inserts pauses only while small requests\nare competing with large ones for the CPU. 0 disables the pauses, which lets large values use all CPU time."),
    setting("limits.max_unfinished_bytes", Integer(1024, 4 * GIB - 1, "bytes"), "2147483648", "Maximum memory for large commands (64 KiB or more) that are partially received or waiting to start, across all\nconnections. Further large commands are rejected. The default allows 2,000 clients to send 1 MiB each at once."),
    setting("limits.max_unread_bytes", Integer(1024, 64 * GIB, "bytes"), "268435456", "Maximum total size of the replies that clients have not read yet, across all connections. The first 64 KiB of each\nconnection do not count. Above the limit, the node disconnects clients that have read nothing for 2 s. Clients that\nkeep reading are not delayed."),
    setting("limits.output_buffer_bytes", Integer(1024, GIB, "bytes"), "1048576", "Size of each connection's output buffer. When the buffer is full, the node stops encoding replies until the client\nreads."),
    setting("limits.scan_cursors", Integer(1, 1_000_000, "cursors"), "4096", "Maximum number of unfinished SCAN, HSCAN and SSCAN cursors that the node remembers. The oldest cursor is evicted first."),
    setting("limits.inbox_inputs", Integer(1, 1 << 24, "requests and messages"), "65536", "Maximum number of client requests and peer messages in the node's input queue. When the queue is full, the node\nrejects requests with an overload error and drops peer messages. Peers retransmit dropped messages."),
    setting("limits.inbox_bytes", Integer(1024, 64 * GIB, "bytes"), "268435456", "Maximum total size of the values and decoded peer messages in the node's input queue. A single value always fits.\nAt the limit, the node rejects requests and drops peer messages. A quarter of limits.max_memory_bytes applies\nif that is less, but at least 64 MiB."),
    setting("limits.max_pending", Integer(1, 10_000_000, "requests"), "65536", "Maximum number of requests in flight on this node. Further requests are rejected."),
    setting("limits.max_token_lead", Integer(1, 1 << 62, "ticks"), "1099511627776", "How far the timestamp in a client's session token may be ahead of this node's Lamport clock. The node rejects tokens\nthat are further ahead."),
    setting("limits.max_kept_answers", Integer(0, 10_000_000, "answers"), "4096", "Number of replies to forwarded writes that the node caches per keyspace, in case the forwarding node retries. Each\nreply takes about 200 bytes. If a retry arrives after its reply was evicted, the write is not executed again, and\nthe client does not learn the outcome."),
    setting("limits.chunk_keys", Integer(1, 1_000_000, "keys"), "8192", "Maximum number of keys or events in one anti-entropy or state-transfer message."),
    setting("limits.chunk_bytes", Integer(1024, GIB, "bytes"), "1048576", "Maximum total size of the values in one anti-entropy or state-transfer message. A single value always fits."),
    setting("limits.max_log_events", Integer(1, 1 << 32, "events"), "1048576", "Maximum number of events (writes) in each partition's replication log. A peer that is missing older events needs a\nfull state transfer of the partition."),
    setting("limits.max_exceptions", Integer(1, 1 << 24, "intervals"), "4096", "Maximum number of exceptions per partition. An exception is a key range for which this node tracks additional causal\ncontext, because it has seen writes there ahead of the rest of the partition. Above the limit, the node runs a state\ntransfer to catch up on the rest."),
    setting("limits.max_exception_bytes", Integer(1024, GIB, "bytes"), "4194304", "Maximum total size of a partition's exceptions (see max_exceptions), which consist mostly of the keys that bound\neach range. Above the limit, the node runs a state transfer."),
    setting("limits.peer_frame_bytes", Integer(65_536, 4 * GIB - 1, "bytes"), "67108864", "Maximum size of a message between nodes. Use the same value on all nodes. A set, a hash, or all siblings of a key\nmust fit in one message, so their size is limited to\n  (peer_frame_bytes - max_key_bytes - chunk_bytes - max_exception_bytes - 64 KiB) / store.replication_factor."),
    setting("limits.peer_large_bytes", Integer(1024, GIB, "bytes"), "65536", "Messages of at least this size use a separate connection to the peer, so that they do not delay small messages."),
    setting("limits.peer_queue_frames", Integer(1, 10_000_000, "messages"), "65536", "Maximum number of messages in the send queue of one peer connection. Further messages are dropped and retransmitted\nlater."),
    setting("limits.peer_queue_bytes", Integer(1024, 64 * GIB, "bytes"), "67108864", "Maximum total size of the messages in the send queue of one peer connection."),
    setting("limits.peer_handshakes", Integer(1, 100_000, "connections"), "64", "Maximum number of incoming connections on the peer port that have not completed the handshake. The node always\nallows at least two per peer."),

    setting("timeouts.request_ms", Integer(1, HOUR_MS, "milliseconds"), "2000", "Timeout for a client request, unless the request specifies a shorter one. Keep it below half of the clients' socket\ntimeout (5 s in redis-py and go-redis): a client that times out resends the command, which may then run twice."),
    setting("timeouts.resend_ms", Integer(1, HOUR_MS, "milliseconds"), "200", "How long the node waits for a peer's reply before it retransmits a message. The wait doubles with each\nretransmission, and is longer while replies are slow."),
    setting("timeouts.sync_interval_ms", Integer(1, HOUR_MS, "milliseconds"), "500", "Interval between anti-entropy rounds, in which the node checks whether a peer has writes that it lacks."),
    setting("timeouts.audit_interval_ms", Integer(0, 24 * HOUR_MS, "milliseconds"), "600000", "Interval between audits. In an audit, replicas that have seen the same writes compare checksums of their data to\ndetect corruption. 0 disables audits."),
    setting("timeouts.restart_patience_ms", Integer(0, 24 * HOUR_MS, "milliseconds"), "5000", "How long a restarted node waits for enough replicas to confirm that its data on disk is not an older copy. After\nthis time, the node serves without confirmation. 0 disables the wait."),
    setting("timeouts.client_handshake_ms", Integer(1, HOUR_MS, "milliseconds"), "10000", "Time allowed for a client to complete the TLS handshake. If a password is required, the client then has the same\ntime again to authenticate."),
    setting("timeouts.client_stall_ms", Integer(1, 24 * HOUR_MS, "milliseconds"), "60000", "The node disconnects a client that has stalled for this long in the middle of sending a command, or without reading\nits replies."),
    setting("timeouts.client_idle_ms", Integer(0, 1000 * HOUR_MS, "milliseconds"), "0", "The node disconnects a client that has been idle for this long. 0 disables the timeout, which suits connection pools\nthat keep idle connections open."),
    setting("timeouts.connect_ms", Integer(1, HOUR_MS, "milliseconds"), "2000", "Timeout for opening a connection to a peer. Applies separately to each IP address of the peer. The DNS lookup has its own timeout of 30 s."),
    setting("timeouts.handshake_ms", Integer(1, HOUR_MS, "milliseconds"), "3000", "Timeout for the handshake on a new peer connection, including TLS."),
    setting("timeouts.heartbeat_ms", Integer(1, HOUR_MS, "milliseconds"), "250", "Interval between heartbeats to each peer."),
    setting("timeouts.dead_ms", Integer(2, HOUR_MS, "milliseconds"), "1500", "A peer that has been silent for this long is considered unreachable. Must be greater than heartbeat_ms."),
    setting("timeouts.suspect_level", Integer(0, 100, "powers of ten"), "8", "Threshold of the phi accrual failure detector. The node routes requests around a connected peer that has been silent\nfor improbably long: 8 means a probability of 1 in 10^8, estimated from the peer's past message intervals. A false\nsuspicion only causes a detour. 0 disables the detector."),
    setting("timeouts.suspect_pause_ms", Integer(0, HOUR_MS, "milliseconds"), "250", "Silence that the failure detector always tolerates, in addition to one heartbeat interval."),
    setting("timeouts.reconnect_min_ms", Integer(1, HOUR_MS, "milliseconds"), "50", "Minimum delay before the node reconnects to a peer."),
    setting("timeouts.reconnect_max_ms", Integer(1, HOUR_MS, "milliseconds"), "2000", "Maximum delay before the node reconnects to a peer. The delay doubles after each failed attempt, and half of it is\nrandom jitter."),
    setting("timeouts.drain_ms", Integer(0, HOUR_MS, "milliseconds"), "0", "How long the node keeps serving after SIGTERM. /ready returns 503 during this time, so that a load balancer can take\nthe node out of rotation."),
    setting("timeouts.stop_ms", Integer(0, HOUR_MS, "milliseconds"), "2000", "Timeout for each of two shutdown steps: completing the requests that peers have forwarded to this node, and sending\nthe messages that are still queued for peers."),

    setting("log.format", Choice(&["text", "json"]), "\"text\"", "Log format: human-readable text, or one JSON object per line."),
    setting("log.level", Choice(&["error", "warn", "info", "debug", "trace"]), "\"info\"", "Minimum severity of the events to log."),
    setting("log.buffer_bytes", Integer(4096, GIB, "bytes"), "4194304", "Size of the buffer for log lines that have not been written yet. When the buffer is full, the node drops and counts\nfurther lines, so logging never blocks."),

    unset("metrics.listen", Address, "\"127.0.0.1:7201\"", "Address of the status page and of the HTTP endpoints /metrics, /health and /ready. They have no encryption and no\nauthentication. If unset, they are disabled."),
];

impl Kind {
    /// What a value must be, to stand after "it must be".
    pub(super) fn allowed(&self) -> String {
        match self {
            Integer(min, max, "") => format!("a whole number from {min} to {max}"),
            Integer(min, max, unit) => format!("a whole number of {unit} from {min} to {max}"),
            Boolean => "true or false".into(),
            Choice(words) => {
                let quoted: Vec<String> = words.iter().map(|word| format!("\"{word}\"")).collect();
                format!("one of {}", quoted.join(", "))
            }
            Name => "1 to 32 characters from a-z, 0-9 and -, not starting or ending with -".into(),
            Address => "a host and a port, as in \"127.0.0.1:7001\"".into(),
            Path => "the path of a file or directory".into(),
            Hash => "a password hash in PHC format, which starts with $".into(),
            Nodes => format!(
                "a list of 1 to {MAX_NODES} entries {{ id = 1, address = \"host:port\", client = \"host:port\" }}, where client is optional"
            ),
        }
    }

    /// Whether a value is allowed. The entries of a list of nodes are checked one by one elsewhere.
    pub(super) fn accepts(&self, value: &Value) -> bool {
        match (self, value) {
            (Integer(min, max, _), Value::Integer(value)) => (min..=max).contains(&value),
            (Boolean, Value::Boolean(_)) => true,
            (Choice(words), Value::String(text)) => words.contains(&text.as_str()),
            (Name, Value::String(text)) => is_label(text),
            (Address, Value::String(text)) => is_address(text),
            (Path, Value::String(text)) => !text.is_empty(),
            (Hash, Value::String(text)) => {
                text.starts_with('$')
                    && text.len() <= 512
                    && text.bytes().all(|b| b.is_ascii_graphic())
            }
            (Nodes, Value::Array(entries)) => (1..=MAX_NODES as usize).contains(&entries.len()),
            _ => false,
        }
    }

    /// The value that the text of a flag or an environment variable means.
    pub(super) fn parse(&self, text: &str) -> Value {
        let string = || Value::String(text.to_owned());
        match self {
            Integer(..) => text.parse().map_or_else(|_| string(), Value::Integer),
            Boolean => text.parse().map_or_else(|_| string(), Value::Boolean),
            Nodes => {
                let table: Option<toml::Table> = format!("nodes = {text}").parse().ok();
                let nodes = table.and_then(|mut table| table.remove("nodes"));
                nodes.unwrap_or_else(string)
            }
            Choice(_) | Name | Address | Path | Hash => string(),
        }
    }
}

/// The setting of this key.
pub(super) fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

/// The key that looks most like one that does not exist, if any looks like it at all.
pub(super) fn nearest<'a>(key: &str, keys: impl Iterator<Item = &'a str>) -> Option<String> {
    let likeness = |other: &&str| strsim::normalized_damerau_levenshtein(key, other);
    let best = keys.max_by(|a, b| likeness(a).total_cmp(&likeness(b)))?;
    (likeness(&best) > 0.6).then(|| best.to_owned())
}

/// Whether a text is a host and a port.
pub(crate) fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        let host = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'))
            .unwrap_or(host);
        !host.is_empty() && !host.contains(char::is_whitespace) && port.parse::<u16>().is_ok()
    })
}

/// Whether a text may stand in a domain name.
pub(crate) fn is_label(text: &str) -> bool {
    let allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
    (1..=32).contains(&text.len())
        && text.bytes().all(allowed)
        && !text.starts_with('-')
        && !text.ends_with('-')
}
