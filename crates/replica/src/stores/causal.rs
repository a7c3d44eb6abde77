//! The causal store: a sharded, highly available store with session guarantees.

use bytes::Bytes;

use super::bytes_of;
use crate::driver::{Cluster, ClusterError, NodeHandle};
use crdt::causal::CausalContext;
use replica_proto::api::{
    ClockKind, Command, Floor, Guarantees, Level, NodeId, Outcome, PartitionId, Request,
    RequestError, Session, Token, TokenTooLarge,
};
use std::time::Duration;

/// The drift bound of the hybrid clocks, in milliseconds.
const DRIFT_BOUND_MS: u64 = 60_000;

/// An in-process, sharded key-value store with session guarantees.
///
/// Values are bytes, and each key is stored on a few of the nodes. Clients read and write through a
/// [`CausalSession`]. A single replica completes each request, as soon as that replica has every
/// write that the session depends on.
///
/// Conflicts are resolved by last-writer-wins on hybrid logical clocks. A write made after a read
/// in the same session gets a higher timestamp than the value that was read.
///
/// The store wraps a partitioned [`Cluster`]. Use [`cluster`](Self::cluster) to inject faults.
///
/// ```
/// use replica::CausalStore;
///
/// let store = CausalStore::new(10, 3)?;
/// let mut ann = store.session();
/// ann.put(&store.node(1), "photo", "beach")?;
/// // Bob resumes from Ann's token, so he sees her write through any node.
/// let mut bob = store.resume(ann.token().clone());
/// assert_eq!(bob.get(&store.node(7), "photo")?.as_deref(), Some(&b"beach"[..]));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "causal consistency")]
#[derive(Debug, Clone)]
pub struct CausalStore {
    cluster: Cluster,
}

/// A client session on a [`CausalStore`]. Each operation may go through a different node.
///
/// The session guarantees hold at every [consistency level](Self::at). At the default level, `One`,
/// the reply comes from a single replica that has every write the session depends on. To run some
/// operations at a stronger level, change the level and keep the same token.
#[derive(Debug, Clone)]
pub struct CausalSession {
    session: Session,
    level: Level,
    timeout_ms: Option<u64>,
}

/// An error from a [`CausalSession`] operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SessionError {
    /// The request failed. The cause is [`RequestError::SessionUnmet`] if no reachable replica has
    /// the writes that the session depends on.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The session token is over its size limit, and cannot be pruned enough because some of its
    /// writes have not reached every replica yet. The request was not sent, so nothing was changed.
    #[error(transparent)]
    Token(#[from] TokenTooLarge),
}

impl SessionError {
    /// Returns `true` if a write that failed with this error may still take effect.
    pub const fn may_take_effect(&self) -> bool {
        match self {
            Self::Request(error) => error.may_take_effect(),
            Self::Token(_) => false,
        }
    }
}

impl CausalStore {
    /// Starts a store of `nodes` nodes that keeps each key on `replication_factor` of them. Values
    /// may be up to 1 MiB.
    ///
    /// # Errors
    /// Fails if `nodes` is 0 or above [`MAX_NODES`](crate::api::MAX_NODES), or if `replication_factor`
    /// is 0 or greater than `nodes`.
    pub fn new(nodes: u32, replication_factor: u32) -> Result<Self, ClusterError> {
        let builder = Cluster::builder(nodes).configure(|config| {
            config.clock = ClockKind::Hybrid {
                drift_bound_ms: DRIFT_BOUND_MS,
            };
            config.partitions = nodes.saturating_mul(4);
            *config = config.clone().with_owners(replication_factor);
        });
        let cluster = builder.build()?;
        Ok(Self { cluster })
    }

    /// Returns the underlying cluster, for fault injection, recovery and status.
    pub const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns a handle to the given node, to pass to the methods of a [`CausalSession`].
    ///
    /// # Panics
    /// Panics if the store has no such node. Nodes are numbered from 1.
    pub fn node(&self, node: u32) -> NodeHandle {
        self.cluster.node(NodeId(node))
    }

    /// Starts a new session with all four session [`Guarantees`].
    pub fn session(&self) -> CausalSession {
        self.session_with(Guarantees::default())
    }

    /// Starts a new session with the given session guarantees.
    pub fn session_with(&self, guarantees: Guarantees) -> CausalSession {
        self.resume_with(Token::default(), guarantees)
    }

    /// Resumes a session from `token`, with all four session [`Guarantees`].
    pub fn resume(&self, token: Token) -> CausalSession {
        self.resume_with(token, Guarantees::default())
    }

    /// Resumes a session from `token`, with the given session guarantees.
    pub fn resume_with(&self, token: Token, guarantees: Guarantees) -> CausalSession {
        let placement = self.cluster.placement();
        CausalSession {
            session: Session::resume(placement, guarantees, token),
            level: Level::One,
            timeout_ms: None,
        }
    }
}

impl From<Cluster> for CausalStore {
    fn from(cluster: Cluster) -> Self {
        Self { cluster }
    }
}

impl CausalSession {
    /// Sets the consistency level of this session's subsequent operations.
    #[doc(alias = "consistency level")]
    #[must_use]
    pub const fn at(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// Sets the timeout of this session's subsequent operations.
    ///
    /// The timeout is rounded up to whole milliseconds and capped at
    /// [`Config::request_timeout_ms`](crate::Config::request_timeout_ms).
    #[doc(alias = "timeout")]
    #[must_use]
    pub fn within(mut self, timeout: Duration) -> Self {
        let ms = timeout.as_nanos().div_ceil(1_000_000);
        self.timeout_ms = Some(u64::try_from(ms).unwrap_or(u64::MAX));
        self
    }

    /// Sets the size limit of the session token, counted in ranges of dots (runs of consecutive
    /// write IDs). An operation fails if the token is still over the limit after pruning. The
    /// default is [`Session::MAX_RANGES`].
    #[must_use]
    pub fn with_max_ranges(mut self, max_ranges: usize) -> Self {
        self.session = self.session.with_max_ranges(max_ranges);
        self
    }

    /// Reads `key` through `node`. Returns `None` if the key is absent or deleted.
    ///
    /// # Errors
    /// Fails if no replica that has the writes this session depends on replies before the timeout,
    /// or if the session token is over its size limit.
    pub fn get(&mut self, node: &NodeHandle, key: &str) -> Result<Option<Bytes>, SessionError> {
        if self.level == Level::One
            && let Some(value) = node.get_in_session(key.as_bytes(), &mut self.session)
        {
            return Ok(Some(value));
        }
        let outcome = self.execute(node, Command::get(bytes_of(key)))?;
        Ok(outcome.value().cloned())
    }

    /// Writes `value` to `key` through `node`.
    ///
    /// # Errors
    /// Fails if no replica replies, the value is too large, or the session token is over its size
    /// limit.
    pub fn put(
        &mut self,
        node: &NodeHandle,
        key: &str,
        value: impl Into<Bytes>,
    ) -> Result<(), SessionError> {
        let put = Command::put(bytes_of(key), value.into());
        self.execute(node, put).map(|_| ())
    }

    /// Deletes `key` through `node`.
    ///
    /// # Errors
    /// Fails if no replica replies, or the session token is over its size limit.
    pub fn delete(&mut self, node: &NodeHandle, key: &str) -> Result<(), SessionError> {
        self.execute(node, Command::delete(bytes_of(key)))
            .map(|_| ())
    }

    /// Returns the session token, which records what this session has read and written.
    ///
    /// Save the token to resume the session later, or pass it to another client.
    pub const fn token(&self) -> &Token {
        self.session.token()
    }

    /// Merges another session's token into this session, so that the session guarantees also cover
    /// what the other session has read and written.
    pub fn join(&mut self, token: &Token) {
        self.session.token_mut().join(token);
    }

    /// Removes the session's dependency on the given writes. See [`Token::prune`].
    ///
    /// Call this to continue a session after [`RequestError::SessionLost`] has reported that writes
    /// it depends on are permanently lost:
    ///
    /// ```
    /// use replica::stores::{CausalSession, SessionError};
    /// use replica::RequestError;
    ///
    /// fn go_on(session: &mut CausalSession, error: &SessionError) {
    ///     if let SessionError::Request(RequestError::SessionLost { partition, lost }) = error {
    ///         session.prune(*partition, lost);
    ///     }
    /// }
    /// ```
    pub fn prune(&mut self, partition: PartitionId, events: &CausalContext) {
        self.session.token_mut().prune(partition, events);
    }

    /// Runs a command in this session. The token's size is checked first, so that a command that
    /// has succeeded is never reported as failed.
    fn execute(&mut self, node: &NodeHandle, command: Command) -> Result<Outcome, SessionError> {
        if self.session.check_size().is_err() {
            node.prune(self.session.token_mut());
            self.session.check_size()?;
        }
        let key = command.key().clone();
        let mut request = if command.is_write() && self.level != Level::Linearizable {
            // Without a query phase, its timestamp alone orders a last-writer-wins write.
            let floor = Floor {
                time: self.session.time_of_writes(),
                ..Floor::default()
            };
            Request::new(command, self.level).after(floor)
        } else {
            self.session.request(command, self.level)
        };
        request.timeout_ms = self.timeout_ms;
        let outcome = node.execute(request)?;
        let _checked_before_the_next_request = self.session.note_per_key(&key, &outcome);
        Ok(outcome)
    }
}
