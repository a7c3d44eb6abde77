//! Sibling store nodes in one process that send their writes to each other.

use bytes::Bytes;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use super::{Node, Update, UpdateError};

/// A key has at most one version per node, so this many nodes never exceed the default
/// [`Limits::max_versions`](super::Limits::max_versions).
const MAX_NODES: usize = 1_024;

/// Creates a sibling store of `total_nodes` empty nodes that send their writes to each other.
///
/// A node's ID is its index in the result. All nodes have the default [`Limits`](super::Limits).
///
/// ```
/// let nodes = replica::siblings::connected(3)?;
/// nodes[0].put("cart".into(), b"tea".to_vec())?;
/// assert_eq!(nodes[2].get("cart"), [(b"tea".to_vec(), vec![1, 0, 0])]);
///
/// // Neither of these writes has seen the other, so both are kept.
/// nodes[1].disconnect();
/// nodes[0].put("cart".into(), b"milk".to_vec())?;
/// nodes[1].put("cart".into(), b"coffee".to_vec())?;
/// nodes[1].reconnect();
/// assert_eq!(nodes[2].get("cart").len(), 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// Fails if `total_nodes` is 0 or above 1,024.
#[doc(alias = "SiblingStore", alias = "cluster")]
pub fn connected(total_nodes: usize) -> Result<Vec<ConnectedNode>, InvalidNodeCount> {
    if !(1..=MAX_NODES).contains(&total_nodes) {
        return Err(InvalidNodeCount { total_nodes });
    }
    let ids = 0..total_nodes;
    let network = Arc::new(Network {
        nodes: ids.clone().map(|id| Node::new(id, total_nodes)).collect(),
        online: RwLock::new(ids.clone().collect()),
    });
    let handle = |id| ConnectedNode {
        network: Arc::clone(&network),
        id,
    };
    Ok(ids.map(handle).collect())
}

/// A handle to one node of a sibling store that was created by [`connected`].
///
/// A write reaches all other connected nodes before [`put`](Self::put) returns. Siblings therefore
/// arise only when threads write at the same time, or while a node is
/// [disconnected](Self::disconnect). Handles can be cloned and shared between threads. The nodes
/// share their values instead of copying them.
///
/// Use [`Node`] to delay, reorder or duplicate single messages, or to send them over a network.
#[derive(Clone)]
pub struct ConnectedNode {
    network: Arc<Network>,
    id: usize,
}

/// The error returned when [`connected`] is asked for no nodes or for too many.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the store has {total_nodes} nodes: it must have 1 to {MAX_NODES}")]
#[non_exhaustive]
pub struct InvalidNodeCount {
    /// The requested number of nodes.
    pub total_nodes: usize,
}

struct Network {
    nodes: Vec<Node>,
    /// The IDs of the connected nodes. A write holds the read lock until it has reached them all,
    /// so they have equal versions whenever the write lock is held.
    online: RwLock<BTreeSet<usize>>,
}

impl ConnectedNode {
    /// Writes `value` to `key`, replacing all versions of the key that this node has, and sends the
    /// write to the other connected nodes.
    ///
    /// # Errors
    /// Fails if the key or value exceeds its size limit. A failed write changes nothing.
    pub fn put(&self, key: String, value: Vec<u8>) -> Result<(), UpdateError> {
        let online = self.network.online.read();
        let online = online.unwrap_or_else(PoisonError::into_inner);
        let keep = |update: &Update, _: &mut _| Ok(update.clone());
        let update = self.node().write(key, value, keep)?;
        if online.contains(&self.id) {
            for peer in online.iter().filter(|peer| **peer != self.id) {
                apply(&self.network.nodes[*peer], &update);
            }
        }
        Ok(())
    }

    /// Returns all concurrent versions of `key` on this node, each with its vector clock. See
    /// [`Node::get`].
    pub fn get(&self, key: &str) -> Vec<(Vec<u8>, Vec<usize>)> {
        self.node().get(key)
    }

    /// Returns all concurrent versions of `key` on this node, without copying the values. See
    /// [`Node::versions`].
    pub fn versions(&self, key: &str) -> Vec<(Bytes, Vec<u64>)> {
        self.node().versions(key)
    }

    /// Returns this node's vector clock. See [`Node::clock`].
    pub fn clock(&self) -> Vec<u64> {
        self.node().clock()
    }

    /// Cuts this node off from all other nodes. The node keeps serving reads and writes.
    #[doc(alias = "partition")]
    pub fn disconnect(&self) {
        let online = self.network.online.write();
        let mut online = online.unwrap_or_else(PoisonError::into_inner);
        online.remove(&self.id);
    }

    /// Connects this node again, and merges its versions with those of the other connected nodes.
    /// Does nothing if the node is connected.
    ///
    /// The call takes time linear in the number of keys times the number of nodes. Writes on all
    /// nodes wait meanwhile.
    #[doc(alias = "heal")]
    pub fn reconnect(&self) {
        let online = self.network.online.write();
        let mut online = online.unwrap_or_else(PoisonError::into_inner);
        if online.contains(&self.id) {
            return;
        }
        let own = updates(self.node());
        let peers = || online.iter().map(|peer| &self.network.nodes[*peer]);
        for update in peers().take(1).flat_map(updates) {
            apply(self.node(), &update);
        }
        for update in &own {
            peers().for_each(|peer| apply(peer, update));
        }
        online.insert(self.id);
    }

    fn node(&self) -> &Node {
        &self.network.nodes[self.id]
    }
}

impl fmt::Debug for ConnectedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ConnectedNode({})", self.id)
    }
}

/// Returns one update for each version that `node` stores.
fn updates(node: &Node) -> Vec<Update> {
    let state = node.state();
    let registers = state.registers.after(None);
    let updates = registers.flat_map(|(key, register)| {
        register.versions().map(|version| Update {
            key: key.to_owned(),
            value: version.value().clone(),
            vector_clock: node.entries(version.clock()),
        })
    });
    updates.collect()
}

fn apply(node: &Node, update: &Update) {
    node.receive(update.clone())
        .expect("nodes with distinct IDs and equal limits accept each other's updates");
}
