//! The async handle of a node that replicates one value type.

mod builder;
mod call;
mod changes;
mod defaults;
#[cfg(feature = "documents")]
pub(crate) mod documents;
mod engine;
mod error;
mod horizon;
mod identity;
mod layouts;
mod machine;
mod members;
mod mismatches;
mod notices;
mod outdated;
mod place;
mod read;
mod service;
mod snapshot;
mod status;
mod steps;
mod stopper;
mod storage;
mod subscription;
pub(crate) mod updates;
mod value;
mod writers;

use bytes::Bytes;
use crdt::Timestamp;
use crdt::store::{Cut, Interval};
use replica::{Guarantees, Lww, NodeId, Policy, RequestError, Session};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{self, Instant};

pub use builder::Builder;
pub use call::{Call, IdempotencyKey};
pub(crate) use call::{Context, timed_out};
pub(crate) use engine::Engine;
pub use error::{Error, StartError};
pub use identity::Mismatch;
pub use members::{Member, MemberEvent, MemberEvents};
pub use snapshot::SnapshotError;
pub use status::{PeerStatus, Status, SyncStatus};
pub use stopper::ShutdownError;
pub use subscription::Subscription;
pub use value::{Raw, Value};
#[cfg(test)]
pub(crate) use {changes::Changes, machine::Single};

use crate::host::Signal;
use crate::system::unix_ms;
use read::Reader;

/// A handle to one running node of a cluster whose keys hold values of type `V`.
///
/// The handle is cheap to clone and can be shared between tasks. Any node accepts requests for any
/// key. Keys are byte strings.
///
/// Every request is a [`Call`], which runs when it is awaited. Dropping the future cancels the wait,
/// but a write may still take effect.
///
/// Call [`shutdown`](Self::shutdown) to stop the node. Dropping the last handle stops it in the
/// background.
///
/// The node also stops when its tokio runtime ends, even if handles remain. Dropping the runtime
/// then releases the data directory. On a multi-threaded runtime, a store with a
/// [sync interval](crate::disk::SyncPolicy::Interval) loses its unsynced writes as in a crash.
pub struct Node<V: Value = Raw<Lww>> {
    pub(crate) engine: Arc<Engine<V::Policy>>,
    reader: Arc<Reader<V::Policy>>,
    value: PhantomData<fn() -> V>,
}

impl Node {
    /// Returns a builder for the node with the given ID. The nodes of a cluster are numbered from 1.
    pub fn builder(id: u32) -> Builder {
        Builder::new(NodeId(id))
    }

    /// Returns a builder for a gossip node that needs no number. All nodes of the cluster can be
    /// identical copies, which only need an address to [listen](Builder::listen) on.
    ///
    /// A *seed* is a `host:port` address at which the node looks for the cluster. The host may be a
    /// name with many addresses, and is resolved again for each attempt. A seed may start later, be
    /// this node itself, or go away: the members keep in touch without it.
    ///
    /// ```
    /// use replica_runtime::{Node, stores::Gossip};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    /// # let seed = listener.local_addr()?;
    /// # let first = Node::gossip([seed]).listener(listener).start::<Gossip>().await?;
    /// # first.put("sky", "blue").await?;
    /// let node = Node::gossip([seed]).listen("127.0.0.1:0").start::<Gossip>().await?;
    /// node.synced().await?;
    /// assert_eq!(node.get("sky").await?.as_deref(), Some(&b"blue"[..]));
    /// assert_eq!(node.members().len(), 2);
    /// # Ok(()) }
    /// ```
    ///
    /// The node takes a random [ID](Self::id), or the one in its data directory or storage. It
    /// needs TCP. With [TLS](Builder::tls), its certificate must name all nodes of the cluster, as
    /// one from `Authority::make_shared` does.
    pub fn gossip(seeds: impl IntoIterator<Item = impl fmt::Display>) -> Builder {
        Builder::with_seeds(seeds.into_iter().map(|it| it.to_string()).collect())
    }
}

impl<V: Value> Node<V> {
    fn new(engine: Arc<Engine<V::Policy>>) -> Self {
        Self {
            reader: Arc::new(Reader(Arc::clone(&engine))),
            engine,
            value: PhantomData,
        }
    }

    /// Returns this node's ID.
    ///
    /// It changes only if a node from [`Node::gossip`] finds another process with the same ID, for
    /// example because their data directories are copies.
    pub fn id(&self) -> NodeId {
        self.engine.id()
    }

    /// Waits until this node serves requests and reaches a quorum of nodes.
    ///
    /// A request waits for the same conditions, but only until its timeout. Use this method where
    /// the other nodes may start much later.
    ///
    /// # Errors
    /// Fails if the node has stopped or failed, or cannot join its peers because of a [`Mismatch`].
    /// Also fails if the node has to recover its data, but [cannot decode](Error::Outdated) what
    /// its peers send.
    pub async fn ready(&self) -> Result<(), Error> {
        self.engine.ready().await
    }

    /// Waits until this gossip node has once caught up with its cluster. It then has all writes
    /// that an established member had at some time after this node started. Without gossip, this
    /// is [`ready`](Self::ready).
    ///
    /// The call waits for as long as no seed or listed peer replies. If no member has synced either,
    /// as in a new cluster, the call takes 5 s, in which an established member could still appear.
    ///
    /// # Errors
    /// Fails in the same cases as `ready`, and if the node has no peer because a seed refuses it,
    /// has a [`Mismatch`], or has replied for 15 s while [no link opens](Error::NoLink).
    pub async fn synced(&self) -> Result<(), Error> {
        self.engine.synced().await
    }

    /// Returns the members of the cluster in the order of their IDs, without contacting any.
    ///
    /// Under gossip, these are this node and all others that have neither left nor failed, as far as
    /// it knows. Otherwise they are the members of the [layout](Self::layout), running or not, and
    /// none until the cluster has formed.
    pub fn members(&self) -> Vec<Member> {
        let roster = Arc::clone(&self.engine.service.notices.rosters.borrow());
        roster.members().collect()
    }

    /// Returns a stream of the changes of the [members](Self::members). It starts with a
    /// [`Joined`](MemberEvent::Joined) for each current member.
    pub fn member_events(&self) -> MemberEvents {
        MemberEvents::new(self.engine.service.notices.rosters.clone())
    }

    /// Returns a snapshot of this node's state, without contacting its peers.
    ///
    /// While any key is set to expire, and with documents, this takes time linear in the number of
    /// keys.
    pub fn status(&self) -> Status {
        Status::of(&self.engine)
    }

    /// Starts a session with read-your-writes, monotonic reads, monotonic writes and
    /// writes-follow-reads. Pass it to [`Call::session`], on any node of the cluster.
    ///
    /// To continue a session in another process, send its [token](Session::token) there and
    /// [join](replica::Token::join) it into a new session.
    pub fn session(&self) -> Session {
        Session::new(self.engine.service.placement(), Guarantees::default())
    }

    /// Returns a stream of the keys with the given prefix that change anywhere in the cluster.
    pub fn subscribe(&self, prefix: impl AsRef<[u8]>) -> Subscription {
        self.engine.service.changes.cluster.add(key(prefix))
    }

    /// Returns a stream of the changed keys with the given prefix that this node replicates. Unlike
    /// [`subscribe`](Self::subscribe), it causes no traffic.
    pub fn subscribe_local(&self, prefix: impl AsRef<[u8]>) -> Subscription {
        self.engine.service.changes.local.add(key(prefix))
    }

    /// Returns the keys with the given prefix that hold a value on this node, in ascending order.
    ///
    /// The node does not contact its peers, so the list can lack recent keys. In a sharded cluster it
    /// has only the keys that this node replicates. The node is blocked while it collects the keys.
    ///
    /// # Errors
    /// Fails if the node is not serving.
    pub async fn local_keys(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<Bytes>, Error> {
        let timeout = Duration::from_millis(self.engine.config.request_timeout_ms);
        let prefix = key(prefix);
        let started = Instant::now();
        loop {
            match self.collect_keys(prefix.clone()).await {
                Err(Error::Request(RequestError::Moving { .. })) if started.elapsed() < timeout => {
                    time::sleep(engine::FIRST_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    async fn collect_keys(&self, prefix: Bytes) -> Result<Vec<Bytes>, Error> {
        let keys = self.engine.mailbox()?.inspect(move |machine| {
            let mut keys = Vec::new();
            let unix_ms = unix_ms();
            let rest = Interval::new(Cut::Before(prefix.clone()), Cut::AboveAll);
            for (_, partition) in machine.node.partitions() {
                partition.check_listing()?;
                let entries = rest
                    .iter()
                    .flat_map(|rest| partition.replica().map().within(rest));
                let entries = entries.take_while(|(key, _)| key.starts_with(&prefix));
                keys.extend(
                    entries
                        .filter(|(_, cell)| has_value::<V::Policy>(cell, unix_ms))
                        .map(|(key, _)| key.clone()),
                );
            }
            keys.sort_unstable();
            Ok(keys)
        });
        let stall = || self.engine.host.control()?.disk_stall();
        keys.await
            .ok_or_else(|| stall().map_or(Error::Stopped, Error::from))?
    }

    /// Lets a recovering node finish with the data of the replicas that it can reach, although
    /// they are too few to guarantee that it has every write. Acknowledged writes that only the
    /// missing replicas held are lost.
    ///
    /// A node that has lost its data recovers by itself. This method is needed only if a majority
    /// of the nodes have lost their data at once, or were restored from
    /// [snapshots](Self::snapshot). Call it on those nodes, and only on an operator's decision.
    ///
    /// # Errors
    /// Fails if the node is not running.
    pub async fn accept_data_loss(&self) -> Result<(), Error> {
        self.signal(Signal::AcceptLoss).await
    }

    /// Makes this node reject writes with a timestamp at or below `horizon`, in a cluster with
    /// [caller-supplied timestamps](replica::ClockKind::Caller). Once all replicas have done so, they
    /// remove the tombstones up to it. [`Builder::purge_tombstones_after`] does this periodically.
    ///
    /// # Errors
    /// Fails if the node is not running.
    pub async fn raise_horizon(&self, horizon: u64) -> Result<(), Error> {
        self.signal(Signal::RaiseHorizon(Timestamp(horizon))).await
    }

    /// Stops the node, for all of its handles.
    ///
    /// The node takes no further writes, and waits until a replica that stays has all of its data, for as
    /// long as that replica makes progress. Any number of nodes may therefore stop at once. The node then
    /// syncs and closes its store, and releases its directory and its port. Its own requests that still
    /// wait for peers fail. A gossip node also tells the other [members](Self::members) that it leaves.
    ///
    /// The call waits for the disk and for running [snapshots](Self::snapshot) as long as they make
    /// progress. If no disk operation completes for 5 s, or for the request timeout if that is
    /// longer, it logs an error, releases the port and returns. The hung thread could still write,
    /// so **the directory stays locked** until that thread has finished and closed the store. A
    /// process that exits before then has the effect of a crash.
    ///
    /// The call works on any runtime, also after the node's own runtime has ended.
    ///
    /// # Errors
    /// Fails if the node may have kept the only copy of a write. It has stopped all the same. If no
    /// replica stays, that is an error only for a node without a disk that once had a peer, or
    /// whose seeds do not reply.
    pub async fn shutdown(&self) -> Result<(), ShutdownError> {
        self.engine.stopper.stop().await
    }

    /// Returns a handle that takes the commands of the value type's policy.
    ///
    /// Only for this crate's tests. Any release may remove it.
    #[doc(hidden)]
    pub fn to_raw(&self) -> Node<Raw<V::Policy>> {
        Node::new(Arc::clone(&self.engine))
    }

    /// Reads the state machine once its pending messages are sent.
    ///
    /// Only for this crate's tests. Any release may remove it.
    #[doc(hidden)]
    pub async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&replica::protocol::Node<V::Policy>) -> T + Send + 'static,
    ) -> Option<T> {
        let mailbox = self.engine.mailbox().ok()?;
        mailbox.inspect(|machine| read(&machine.node)).await
    }

    /// Returns a call that reads a key, and converts its state with `convert`.
    pub(crate) fn read_cell<'a, T: 'a>(
        &self,
        key: impl AsRef<[u8]>,
        convert: impl FnOnce(<V::Policy as Policy>::Cell) -> Result<T, Error> + Send + 'a,
    ) -> Call<'a, T> {
        self.read_cell_with(key, |cell, _| convert(cell))
    }

    /// Reads a key like [`read_cell`](Self::read_cell), and also passes the engine to `convert`.
    pub(crate) fn read_cell_with<'a, T: 'a>(
        &self,
        key: impl AsRef<[u8]>,
        convert: impl FnOnce(<V::Policy as Policy>::Cell, &Engine<V::Policy>) -> Result<T, Error>
        + Send
        + 'a,
    ) -> Call<'a, T> {
        read::call(&self.reader, key.as_ref(), convert)
    }

    async fn signal(&self, signal: Signal) -> Result<(), Error> {
        let is_applied = self.engine.mailbox()?.control().apply(signal).await;
        is_applied.then_some(()).ok_or(Error::Stopped)
    }
}

impl<V: Value> Clone for Node<V> {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.engine))
    }
}

impl<V: Value> fmt::Debug for Node<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id())
            .finish_non_exhaustive()
    }
}

/// Returns whether a read at the time `unix_ms` finds a value in `cell`.
fn has_value<P: Policy>(cell: &P::Cell, unix_ms: u64) -> bool {
    match P::deadline(cell) {
        Some(deadline) if deadline <= unix_ms => !P::is_deleted(&P::as_of(cell, unix_ms)),
        _ => !P::is_deleted(cell),
    }
}

pub(crate) fn key(key: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(key.as_ref())
}
