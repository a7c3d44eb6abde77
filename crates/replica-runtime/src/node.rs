//! The async handle of a node that replicates one value type.

mod builder;
mod call;
mod changes;
mod collections;
mod compiling;
mod defaults;
#[cfg(feature = "documents")]
pub(crate) mod documents;
pub(crate) mod encoding;
mod engine;
mod entries;
mod error;
mod horizon;
mod identity;
mod layouts;
mod machine;
mod member_state;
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
mod watch;
mod writers;

use bytes::Bytes;
use crdt::Timestamp;
use replica::{Guarantees, Lww, NodeId, Policy, Session};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

pub use builder::Builder;
pub use call::{Call, IdempotencyKey};
pub(crate) use call::{Context, timed_out};
pub use collections::CollectionError;
pub(crate) use compiling::compile_engine;
pub(crate) use engine::Engine;
pub use entries::{Entries, Readable};
pub use error::{Error, StartError};
pub use identity::Mismatch;
pub use member_state::MemberState;
pub use members::{Member, MemberEvent, MemberEvents};
pub use snapshot::SnapshotError;
pub use status::{CollectionStatus, PeerStatus, Status, SyncStatus};
pub use stopper::ShutdownError;
pub use subscription::Subscription;
pub use value::{Raw, Value};
pub use watch::Watch;
#[cfg(test)]
pub(crate) use {changes::Changes, machine::Single};

use crate::host::Signal;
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
/// If the disk of such a store hangs, only `Runtime::shutdown_timeout` can end the runtime.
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
    /// that an established member had at some time after this node started, in each open
    /// [collection](Self::collection). Without gossip, this is [`ready`](Self::ready).
    ///
    /// The call waits for as long as no seed or listed peer replies. If no member has synced either,
    /// as in a new cluster, the call takes 5 s, in which an established member could still appear.
    ///
    /// # Errors
    /// Fails in the same cases as `ready`, and if the node has no peer because a seed refuses it,
    /// has a [`Mismatch`], or has replied for 15 s while [no link opens](Error::NoLink). Also fails if
    /// the other members have one of its collections with another type.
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
    /// This takes time linear in the number of expired keys that are still stored. With documents, and
    /// with `Edits` or tables that can expire, it is linear in the number of all keys.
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

    /// Drops the messages of exactly these `nodes`, and treats them as unreachable.
    pub(crate) fn cut_off(&self, nodes: &[NodeId]) {
        self.engine.host.cut_off(nodes);
    }

    /// Stops the node without handing its data over, and without telling the members.
    pub(crate) async fn crash(&self) {
        let timeout = std::time::Duration::from_millis(self.engine.config.request_timeout_ms);
        self.engine.host.stop_within(None, timeout).await;
    }

    /// Waits until each event loop of the node has run its due timers.
    pub(crate) async fn run_timers(&self) {
        for control in self.engine.host.controls() {
            control.apply(Signal::Save).await;
        }
    }

    /// Returns the causal context of each collection, and the members' profiles.
    pub(crate) fn shared_state(
        &self,
    ) -> (
        Vec<(String, crdt::store::Knowledge<Bytes>)>,
        notices::Profiles,
    ) {
        let all = self.engine.collections.all();
        let contexts = all.iter().map(|it| (it.name.clone(), it.keys.knowledge()));
        (
            contexts.collect(),
            Arc::clone(&self.engine.service.notices.profiles.borrow()),
        )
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

pub(crate) fn key(key: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(key.as_ref())
}
