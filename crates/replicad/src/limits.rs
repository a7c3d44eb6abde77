//! The limits on client connections, commands and buffers.

use replica::Level;
use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// The limits on the clients of one node. They bound every queue, buffer and table of the Redis
/// front end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// The maximum size of a key, in bytes. Keys stay in memory, even those of tombstones.
    pub max_key_bytes: usize,
    /// The maximum size of a value, in bytes. A value must fit into one message between nodes and
    /// one entry on disk.
    pub max_value_bytes: usize,
    /// The maximum number of arguments of a command, including its name. Even an empty argument
    /// takes tens of bytes of memory.
    pub max_arguments: usize,
    /// The maximum size of a command, in bytes. The node rejects a larger command and discards its
    /// bytes as they arrive.
    pub max_frame_bytes: usize,
    /// The most bytes of a rejected command that the node discards to keep the connection usable.
    /// The node disconnects a client that announces a larger command.
    pub max_skipped_bytes: usize,
    /// The maximum size in bytes of a reply with several values, such as a reply to `MGET` or
    /// `HGETALL`. The client gets an error instead of a larger reply.
    pub max_reply_bytes: usize,
    /// The maximum number of client connections. Each holds two buffers and one task.
    pub max_connections: usize,
    /// The maximum number of client connections from one IP address. The default is the same as
    /// that of `max_connections`.
    pub max_connections_per_address: usize,
    /// The number of password attempts from one IP address that may be in progress together.
    ///
    /// After the first successful login, the node accepts the right password immediately, and only
    /// wrong passwords go through the slow Argon2 hash. A delayed reply therefore tells an attacker
    /// that a guess is wrong before the hash has finished. This setting limits how many guesses can
    /// be tested that way at a time. At the limit, further attempts from the same address wait,
    /// even those with the right password.
    pub max_guesses_per_address: usize,
    /// The timeout for the TLS handshake. A client then has the same time to authenticate.
    pub handshake_timeout: Duration,
    /// How long a client may pause in the middle of a command, or leave a reply unread. The node
    /// then disconnects the client to free its buffers.
    pub stall_timeout: Duration,
    /// How long a connection may be idle, with no partial command and no outstanding reply, before
    /// the node closes it. The default is no timeout, as in Redis, because connection pools keep
    /// idle connections.
    pub idle_timeout: Option<Duration>,
    /// The maximum number of commands in flight on one connection. At the limit, the node stops
    /// reading from the connection. For commands with several keys, this number also limits how
    /// many of their keys are in flight.
    pub max_pipeline: usize,
    /// The most bytes of commands in flight on one connection. Replies that need no access to the
    /// store, such as that of `ECHO`, count towards this limit too. At the limit, the node stops
    /// reading from the connection.
    ///
    /// Replies are sent in order, so the result of a read may have to wait for earlier replies.
    /// Such results have a separate budget of the same size. The node drops a result that does not
    /// fit, and repeats the read once the earlier replies have been sent. A single command or
    /// result may exceed the limit.
    pub max_pipeline_bytes: usize,
    /// The most bytes of large commands (64 KiB or more) in flight on all connections together.
    /// Further large commands wait, so that they do not queue up in front of small ones. The node
    /// does not read from their connections meanwhile.
    pub max_long_bytes: usize,
    /// The longest pause that the node inserts between two large commands or replies (64 KiB or
    /// more), across all connections. The pauses leave CPU time for small requests, and occur only
    /// while such requests wait for the CPU. Zero disables the pauses.
    pub max_long_pause: Duration,
    /// The most bytes of large commands (64 KiB or more) that are partially received or waiting to
    /// start, on all connections together. The node rejects a command that does not fit, because
    /// partial commands that waited for each other's memory could deadlock.
    pub max_unfinished_bytes: usize,
    /// The most bytes of unread replies on all connections together.
    ///
    /// Above the limit, the node stops buffering read results for each connection that has at least
    /// 64 KiB of unread replies. It drops such a result, and repeats the read once the earlier
    /// replies have been sent. The node closes such a connection if its client reads nothing for
    /// two seconds. No client waits for another client to read.
    pub max_unread_bytes: usize,
    /// The size of a connection's output buffer, in bytes. The node encodes no more replies while
    /// the buffer is full.
    pub output_buffer_bytes: usize,
    /// The number of scan cursors that the node remembers. The oldest cursor expires first.
    pub scan_cursors: usize,
    /// The resident memory of the process above which commands that add data fail with `OOM`. 0
    /// means no limit.
    pub max_memory_bytes: u64,
    /// Whether clients may delete all keys with `FLUSHDB` and `FLUSHALL`.
    pub allow_flush: bool,
    /// Whether the commands between `MULTI` and `EXEC` may use more than one key.
    pub allow_multi_key_transactions: bool,
    /// The consistency level of a new connection.
    pub default_level: Level,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_key_bytes: 64 * KIB,
            max_value_bytes: MIB,
            max_arguments: 100_000,
            max_frame_bytes: 64 * MIB,
            max_skipped_bytes: 512 * MIB,
            max_reply_bytes: 256 * MIB,
            max_connections: 10_000,
            max_connections_per_address: 10_000,
            max_guesses_per_address: 16,
            handshake_timeout: Duration::from_secs(10),
            stall_timeout: Duration::from_secs(60),
            idle_timeout: None,
            max_pipeline: 4096,
            max_pipeline_bytes: 16 * MIB,
            max_long_bytes: 16 * MIB,
            max_long_pause: Duration::from_millis(50),
            max_unfinished_bytes: 2048 * MIB,
            max_unread_bytes: 256 * MIB,
            output_buffer_bytes: MIB,
            scan_cursors: 4096,
            max_memory_bytes: 0,
            allow_flush: true,
            allow_multi_key_transactions: true,
            default_level: Level::default(),
        }
    }
}

impl Limits {
    /// The longest argument that any command takes, in bytes.
    pub(crate) fn max_argument_bytes(&self) -> usize {
        self.max_key_bytes.max(self.max_value_bytes)
    }
}

/// The default timeout of a request, in milliseconds.
///
/// redis-py and go-redis resend a command that has no reply after 5 s. The [`reply_timeout_ms`]
/// must be shorter.
pub(crate) const REQUEST_TIMEOUT_MS: u64 = 2_000;
const _: () = assert!(reply_timeout_ms(REQUEST_TIMEOUT_MS) < 5_000);

/// Returns how long a client waits for the lock, the read and the write of one key together. A read
/// and a write that both time out still report their own errors.
pub(crate) const fn reply_timeout_ms(request_timeout_ms: u64) -> u64 {
    request_timeout_ms * 9 / 4
}

/// The largest limit that can be configured for keys, and so the size of the largest stored key.
///
/// Replicas accept requests for keys up to this size. The front end enforces the configured limit,
/// which must not make older, larger keys inaccessible.
pub(crate) const MAX_STORED_KEY_BYTES: usize = 32 * MIB;

/// The size of a set that is accepted under all settings. Every store may hold such a set.
pub(crate) const MIN_SET_BYTES: usize = 1 << 20;
