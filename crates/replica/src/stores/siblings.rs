//! The sibling store: a key-value store that uses vector clocks to keep all concurrent versions
//! (siblings) of a key.
//!
//! There are two ways to run the store:
//!
//! - [`connected`] creates nodes in this process that send their writes to each other.
//! - A [`Node`] produces messages, and your code delivers them to the other nodes.
//!
//! A message contains a key, a value and a vector clock. It contains no dot, so nodes order
//! versions by comparing whole vector clocks.
//!
//! If you do not need this message format, consider a [`Cluster`](crate::Cluster) with the
//! [`MultiValue`](crate::MultiValue) policy. It tracks writes by dots, which costs less, and it
//! repairs message loss automatically.

#![expect(
    clippy::disallowed_types,
    reason = "a driver: nodes are shared between threads, and hold their own lock"
)]

mod limits;
mod network;
mod queue;
mod registers;

use bytes::Bytes;
use crdt::causal::{Dot, VersionVector};
use crdt::register::MvRegister;
use crdt::{Lattice as _, ReplicaId};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::marker::PhantomData;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::driver::codec::{Codec, Postcard};
pub use limits::{Limits, UnknownNode, UpdateError};
pub use network::{ConnectedNode, InvalidNodeCount, connected};
use queue::Queue;
use registers::Registers;

/// One write, as it is sent to the other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Update {
    /// The key that was written.
    pub key: String,
    /// The value that was written.
    pub value: Bytes,
    /// The vector clock of this version. Entry `i` is the counter of the latest write to this key
    /// by node `i` that the writer had seen, including this write itself.
    pub vector_clock: Vec<u64>,
}

/// The result of one call to [`Node::process_messages`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Processed {
    /// The number of updates that added a new version.
    pub applied: usize,
    /// The number of updates that were ignored because the node already had that version or a newer
    /// one.
    pub superfluous: usize,
    /// One error for each rejected message.
    pub refused: Vec<UpdateError>,
}

/// One page of a node's stored versions, returned by [`Node::messages_after`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// One encoded [`Update`] for each version in the page, in key order.
    pub messages: Vec<Vec<u8>>,
    /// The cursor to pass to [`Node::messages_after`] for the next page: the last key of this page.
    /// `None` if this is the last page.
    pub last_key: Option<String>,
}

/// One node of the sibling store. The codec `C` encodes its messages.
///
/// A node can be shared between threads without an external lock, and reads run in parallel. No
/// method waits for another node.
///
/// **Clocks.** The node's own entry in [`clock`](Self::clock) counts its writes to all keys. A new
/// version's vector clock is the join of the clocks of the versions it replaces, with the node's
/// own entry set to that count. The version's clock leaves out other nodes' writes to other keys.
/// Including them would make the version appear to replace writes that the node has never seen.
///
/// **Cost.** A local write or received update compares the vector clocks of the key's versions.
/// Each clock has one entry per node. Values are reference-counted and are copied only when a
/// message is encoded.
///
/// **Limits.** [`Limits`] bounds the size of keys, values, messages and the incoming and outgoing
/// queues. The node rejects input over a limit with an [`UpdateError`]. It never drops a queued
/// message to make space.
///
/// ```
/// use replica::siblings::Node;
///
/// let a = Node::try_new(0, 2)?;
/// let b = Node::try_new(1, 2)?;
/// a.put("cart".into(), b"tea".to_vec())?;
/// b.put("cart".into(), b"coffee".to_vec())?;
/// for message in a.take_messages() {
///     b.deliver(message)?;
/// }
/// assert_eq!(b.process_messages().applied, 1);
/// let both = b.get("cart");
/// assert_eq!(both, [(b"tea".to_vec(), vec![1, 0]), (b"coffee".to_vec(), vec![0, 1])]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "vector clock store")]
pub struct Node<C = Postcard> {
    id: usize,
    nodes: usize,
    limits: Limits,
    state: RwLock<State>,
    codec: PhantomData<fn() -> C>,
}

#[derive(Debug, Default)]
struct State {
    clock: VersionVector,
    registers: Registers,
    /// As they came.
    incoming: Queue,
    /// Encoded when they were written, so that what cannot be sent is not written.
    outgoing: Queue,
    /// An encoded newer version, for a peer that has sent an outdated one and may have lost its
    /// data.
    correction: Option<Vec<u8>>,
    /// The highest counter for this node in any update that was rejected with `OwnFuture`.
    claimed: u64,
    conflicts: u64,
}

impl Node {
    /// Creates an empty node with the [`Postcard`] codec and the default [`Limits`]. The store's
    /// node IDs are `0..total_nodes`.
    ///
    /// # Errors
    /// Fails if `node_id >= total_nodes`.
    pub fn try_new(node_id: usize, total_nodes: usize) -> Result<Self, UnknownNode> {
        Self::with_limits(node_id, total_nodes, Limits::default())
    }
}

impl<C: Codec<Update>> Node<C> {
    /// Creates an empty node with the codec `C` and the default [`Limits`]. The store's node IDs
    /// are `0..total_nodes`.
    ///
    /// Name the codec, as in `Node::<Json>::new(0, 3)`, or use [`try_new`](Node::try_new) for the
    /// default codec.
    ///
    /// # Panics
    /// Panics if `node_id >= total_nodes`. [`with_limits`](Self::with_limits) returns an error
    /// instead.
    pub fn new(node_id: usize, total_nodes: usize) -> Self {
        match Self::with_limits(node_id, total_nodes, Limits::default()) {
            Ok(node) => node,
            Err(error) => panic!("{error}"),
        }
    }

    /// Creates an empty node with the given limits. The store's node IDs are `0..total_nodes`.
    ///
    /// # Errors
    /// Fails if `node_id >= total_nodes`.
    pub fn with_limits(
        node_id: usize,
        total_nodes: usize,
        limits: Limits,
    ) -> Result<Self, UnknownNode> {
        if node_id >= total_nodes {
            return Err(UnknownNode {
                node_id,
                total_nodes,
            });
        }
        Ok(Self {
            id: node_id,
            nodes: total_nodes,
            limits,
            state: RwLock::default(),
            codec: PhantomData,
        })
    }

    /// Restores a newly created node from the output of [`all_messages`](Self::all_messages), saved
    /// before a restart.
    ///
    /// A restarted node that is not restored counts its writes from 1 again, and the other nodes
    /// discard those writes as outdated. If their reply counts more writes than the node has made,
    /// the node rejects the reply with [`UpdateError::OwnFuture`]. Each [`put`](Self::put) then
    /// fails with that error until the node is restored.
    ///
    /// `messages` MUST contain every update that this node has sent, or a later update that
    /// replaced it. So persist each update before you send it. If the saved messages are lost, wait
    /// until no message from this node is still in flight, then restore from the messages of *all*
    /// other nodes.
    ///
    /// # Errors
    /// Fails at the first message that is not a valid update for this store or exceeds a limit.
    pub fn restored(
        self,
        messages: impl IntoIterator<Item = Vec<u8>>,
    ) -> Result<Self, UpdateError> {
        for message in messages {
            self.limits.check_message(&message)?;
            let update: Update = C::decode(&message)?;
            if let Some(&made @ 1..) = update.vector_clock.get(self.id) {
                self.state_mut()
                    .clock
                    .raise(Dot::new(self.replica(self.id), made));
            }
            self.receive(update)?;
        }
        Ok(self)
    }

    /// Writes `value` to `key`, replacing all versions of the key that this node has.
    ///
    /// The node queues a message for the other nodes. Collect it with
    /// [`take_messages`](Self::take_messages).
    ///
    /// # Errors
    /// Fails if the key, value or message exceeds its size limit, the outgoing queue is full, the
    /// codec cannot encode the update, or the node must be [`restored`](Self::restored). A failed
    /// write changes nothing.
    pub fn put(&self, key: String, value: Vec<u8>) -> Result<(), UpdateError> {
        self.write(key, value, |update, outgoing| {
            let message = C::encode(update)?;
            self.limits.check_message(&message)?;
            outgoing.check_room(message.len(), &self.limits, "taken")?;
            outgoing.push(message);
            Ok(())
        })
    }

    /// Passes a new write's update to `send`, and stores the write unless `send` fails.
    fn write<T>(
        &self,
        key: String,
        value: Vec<u8>,
        send: impl FnOnce(&Update, &mut Queue) -> Result<T, UpdateError>,
    ) -> Result<T, UpdateError> {
        self.limits.check_content(&key, &value)?;
        let mut state = self.state_mut();
        let held = state.registers.get(&key).map(MvRegister::clock);
        let mut clock = held.unwrap_or_default();
        let own = self.replica(self.id);
        let claimed = state.claimed;
        let made = state.clock.counter(own);
        if claimed > made {
            return Err(UpdateError::OwnFuture { claimed, made });
        }
        let next = made.checked_add(1);
        let event = Dot::new(own, next.ok_or(UpdateError::CounterExhausted)?);
        clock.raise(event);
        let update = Update {
            key,
            value: Bytes::from(value),
            vector_clock: self.entries(&clock),
        };
        let sent = send(&update, &mut state.outgoing)?;
        state.clock.raise(event);
        let register = state.registers.entry(&update.key);
        let _delta = register.write_at(clock, update.value);
        Ok(sent)
    }

    /// Returns all concurrent versions of `key`, each with its vector clock. The result is empty if
    /// the key was never written.
    ///
    /// This method copies the values. [`versions`](Self::versions) avoids the copy.
    pub fn get(&self, key: &str) -> Vec<(Vec<u8>, Vec<usize>)> {
        let narrow = |entry: u64| usize::try_from(entry).unwrap_or(usize::MAX);
        self.map_versions(key, |value, clock| {
            (value.to_vec(), self.counters(clock).map(narrow).collect())
        })
    }

    /// Returns all concurrent versions of `key`, each with its vector clock, without copying the
    /// values.
    pub fn versions(&self, key: &str) -> Vec<(Bytes, Vec<u64>)> {
        self.map_versions(key, |value, clock| (value.clone(), self.entries(clock)))
    }

    fn map_versions<T>(&self, key: &str, map: impl Fn(&Bytes, &VersionVector) -> T) -> Vec<T> {
        let state = self.state();
        let Some(register) = state.registers.get(key) else {
            return Vec::new();
        };
        let versions = register.versions();
        versions.map(|it| map(it.value(), it.clock())).collect()
    }

    /// Applies an update from another node. Returns `true` if the update added a new version.
    ///
    /// The update is ignored if the clock of a stored version dominates `vector_clock`. Otherwise
    /// the update replaces the versions that it dominates, and is stored alongside the concurrent
    /// ones.
    ///
    /// # Errors
    /// Fails if the update exceeds a limit, or if `vector_clock` is invalid: it does not have one
    /// entry per node, is all zeros, or counts more writes by this node than this node has made.
    pub fn receive_update(
        &self,
        key: String,
        value: Vec<u8>,
        vector_clock: Vec<usize>,
    ) -> Result<bool, UpdateError> {
        self.receive(Update {
            key,
            value: value.into(),
            vector_clock: vector_clock.into_iter().map(|entry| entry as u64).collect(),
        })
    }

    /// Applies an [`Update`] from another node without copying its value. Returns `true` if the
    /// update added a new version.
    ///
    /// Versions are merged as in [`receive_update`](Self::receive_update).
    ///
    /// # Errors
    /// Fails if the update exceeds a limit, or if its vector clock is invalid: it does not have one
    /// entry per node, is all zeros, or counts more writes by this node than this node has made.
    pub fn receive(&self, update: Update) -> Result<bool, UpdateError> {
        self.limits.check_content(&update.key, &update.value)?;
        let entries = update.vector_clock.len();
        let nodes = self.nodes;
        if entries != nodes {
            return Err(UpdateError::Entries { entries, nodes });
        }
        let mut clock = VersionVector::default();
        for (node, counter) in (0..).zip(&update.vector_clock) {
            if *counter > 0 {
                clock.raise(Dot::new(self.replica(node), *counter));
            }
        }
        if clock.is_empty() {
            return Err(UpdateError::Empty);
        }
        let mut state = self.state_mut();
        let own = self.replica(self.id);
        let claimed = clock.counter(own);
        let made = state.clock.counter(own);
        if claimed > made {
            state.claimed = state.claimed.max(claimed);
            return Err(UpdateError::OwnFuture { claimed, made });
        }
        if let Some(register) = state.registers.get(&update.key) {
            self.check_versions(register, &clock, &update.value)?;
        }
        let register = state.registers.entry(&update.key);
        let conflicts = register.conflicting_clocks().count();
        let is_new = !register.write_at(clock.clone(), update.value).is_empty();
        // An update that replaces both values of a conflict leaves fewer.
        let conflicts = register
            .conflicting_clocks()
            .count()
            .saturating_sub(conflicts);
        state.conflicts += conflicts as u64;
        state.clock.join(&clock);
        Ok(is_new)
    }

    /// Whether the key has room for a version beside those that it does not replace.
    fn check_versions(
        &self,
        register: &MvRegister<Bytes>,
        clock: &VersionVector,
        value: &Bytes,
    ) -> Result<(), UpdateError> {
        let limit = self.limits.max_versions;
        if register.versions().len() < limit {
            return Ok(());
        }
        let mut held = register.versions();
        let is_held = held.any(|v| v.clock() > clock || (v.clock() == clock && v.value() == value));
        let replaced = register.versions().filter(|v| v.clock() < clock).count();
        match register.versions().len() - replaced {
            versions if versions >= limit && !is_held => {
                Err(UpdateError::TooManyVersions { versions, limit })
            }
            _ => Ok(()),
        }
    }

    /// Adds an encoded message from another node to the incoming queue.
    ///
    /// The message is not decoded or applied until you call
    /// [`process_messages`](Self::process_messages).
    ///
    /// # Errors
    /// Fails if the message exceeds the size limit or the incoming queue is full. The message is
    /// then not queued, and the caller may deliver it again later.
    pub fn deliver(&self, message: Vec<u8>) -> Result<(), UpdateError> {
        self.limits.check_message(&message)?;
        let mut state = self.state_mut();
        let size = message.len();
        state.incoming.check_room(size, &self.limits, "processed")?;
        state.incoming.push(message);
        Ok(())
    }

    /// Decodes and applies all messages that were [delivered](Self::deliver) before this call. A
    /// rejected message changes no data.
    pub fn process_messages(&self) -> Processed {
        let mut processed = Processed::default();
        // Those that are delivered meanwhile wait for the next call, or this one may never end.
        let waiting = self.state().incoming.len();
        for _ in 0..waiting {
            let Some(message) = self.state_mut().incoming.pop() else {
                break;
            };
            let received =
                C::decode(&message)
                    .map_err(UpdateError::from)
                    .and_then(|update: Update| {
                        let is_new = self.receive(update.clone())?;
                        if !is_new {
                            self.correct(update);
                        }
                        Ok(is_new)
                    });
            match received {
                Ok(true) => processed.applied += 1,
                Ok(false) => processed.superfluous += 1,
                Err(error) => processed.refused.push(error),
            }
        }
        processed
    }

    /// Replies to an `ignored` update with a version that has replaced it. If a restarted node has
    /// written the update, that node learns that its writes are being ignored.
    fn correct(&self, ignored: Update) {
        let mut versions = self.versions(&ignored.key).into_iter();
        let Some((value, vector_clock)) = versions.find(|(_, clock)| {
            let mut entries = clock.iter().zip(&ignored.vector_clock);
            *clock != ignored.vector_clock && entries.all(|(held, sent)| held >= sent)
        }) else {
            return;
        };
        let newer = Update {
            value,
            vector_clock,
            ..ignored
        };
        self.state_mut().correction = C::encode(&newer).ok();
    }

    /// Removes and returns the messages in the outgoing queue. After an outdated update, they
    /// include the version that has replaced it.
    ///
    /// The caller must deliver each message to every other node. Messages may be reordered and
    /// duplicated.
    pub fn take_messages(&self) -> Vec<Vec<u8>> {
        let mut state = self.state_mut();
        let mut messages = state.outgoing.take();
        messages.extend(state.correction.take());
        messages
    }

    /// Encodes every stored version as a message, for example to update a node that has missed
    /// messages.
    ///
    /// The result needs as much memory as all of the node's data. Use
    /// [`messages_after`](Self::messages_after) to get the messages page by page.
    ///
    /// # Errors
    /// Fails if the codec cannot encode a version that was added with [`receive`](Self::receive).
    pub fn all_messages(&self) -> Result<Vec<Vec<u8>>, UpdateError> {
        Ok(self.messages_after(None, usize::MAX)?.messages)
    }

    /// Encodes one page of stored versions as messages, starting after `key`, or at the first key
    /// if `key` is `None`.
    ///
    /// The page ends with the key at which the messages reach `max_bytes` in total. The versions of
    /// a key are never split across pages, so a page can exceed `max_bytes`. A page contains at
    /// least one key if any remain.
    ///
    /// # Errors
    /// Fails if the codec cannot encode a version that was added with [`receive`](Self::receive).
    pub fn messages_after(&self, key: Option<&str>, max_bytes: usize) -> Result<Page, UpdateError> {
        let state = self.state();
        let mut rest = state.registers.after(key);
        let mut messages = Vec::new();
        let mut bytes = 0_usize;
        while let Some((key, register)) = rest.next() {
            for version in register.versions() {
                let message = C::encode(&Update {
                    key: key.to_owned(),
                    value: version.value().clone(),
                    vector_clock: self.entries(version.clock()),
                })?;
                bytes = bytes.saturating_add(message.len());
                messages.push(message);
            }
            if bytes >= max_bytes {
                let last_key = rest.next().map(|_| key.to_owned());
                return Ok(Page { messages, last_key });
            }
        }
        Ok(Page {
            messages,
            last_key: None,
        })
    }

    /// Returns this node's vector clock. Entry `i` is the highest write counter of node `i` that
    /// this node has seen. The node's own entry is the number of writes it has made.
    pub fn clock(&self) -> Vec<u64> {
        self.entries(&self.state().clock)
    }

    /// Returns how many times this node has received different values with the same key and vector
    /// clock.
    ///
    /// A nonzero count indicates that two nodes use the same ID. The node keeps both values.
    pub fn conflict_count(&self) -> u64 {
        self.state().conflicts
    }

    const fn replica(&self, node: usize) -> ReplicaId {
        ReplicaId(node as u64 + 1)
    }

    fn entries(&self, clock: &VersionVector) -> Vec<u64> {
        self.counters(clock).collect()
    }

    fn counters(&self, clock: &VersionVector) -> impl Iterator<Item = u64> {
        (0..self.nodes).map(|node| clock.counter(self.replica(node)))
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<C> fmt::Debug for Node<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id)
            .field("nodes", &self.nodes)
            .field("limits", &self.limits)
            .field("state", &self.state)
            .finish()
    }
}

#[cfg(test)]
mod tests;
