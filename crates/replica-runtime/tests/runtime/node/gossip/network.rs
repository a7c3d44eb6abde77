//! A transport in memory that links the nodes which list each other, unless they are apart.

use replica_runtime::NodeId;
use replica_runtime::net::{Frame, Handler, Transport};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

#[derive(Clone, Default)]
pub(super) struct Network(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    ends: BTreeMap<NodeId, End>,
    links: BTreeSet<(NodeId, NodeId)>,
    /// Whether the nodes with even IDs cannot reach those with odd ones.
    is_split: bool,
}

struct End {
    handler: Arc<dyn Handler>,
    listed: Vec<NodeId>,
    learned: Vec<NodeId>,
}

pub(super) struct Socket(Network, NodeId);

impl Network {
    pub(super) fn attach(&self, node: u32, listed: &[u32], handler: Arc<dyn Handler>) -> Socket {
        let end = End {
            handler,
            listed: listed.iter().copied().map(NodeId).collect(),
            learned: Vec::new(),
        };
        self.change(|state| drop(state.ends.insert(NodeId(node), end)));
        Socket(self.clone(), NodeId(node))
    }

    pub(super) fn split(&self, is_split: bool) {
        self.change(|state| state.is_split = is_split);
    }

    /// Applies `change`, and tells both ends of each link that has opened or closed.
    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.lock().expect("no test has panicked");
        change(&mut state);
        let mut links = BTreeSet::new();
        for (&node, end) in &state.ends {
            for &peer in end.listed.iter().chain(&end.learned) {
                let is_apart = state.is_split && node.0 % 2 != peer.0 % 2;
                if peer != node && state.ends.contains_key(&peer) && !is_apart {
                    links.extend([(node, peer), (peer, node)]);
                }
            }
        }
        for link @ (node, peer) in links.symmetric_difference(&state.links) {
            if let Some(end) = state.ends.get(node) {
                end.handler.reachable(*peer, links.contains(link));
            }
        }
        state.links = links;
    }
}

impl Transport for Socket {
    fn is_secure(&self) -> bool {
        true
    }

    fn send(&self, to: NodeId, frame: Frame) {
        let state = self.0.0.lock().expect("no test has panicked");
        let end = state.ends.get(&to);
        let linked = end.filter(|_| state.links.contains(&(self.1, to)));
        let handler = linked.map(|end| Arc::clone(&end.handler));
        drop(state);
        if let Some(handler) = handler {
            handler.message(self.1, frame.into_bytes());
        }
    }

    fn set_learned_peers(&self, peers: &[(NodeId, Option<String>)]) {
        self.0.change(|state| {
            if let Some(end) = state.ends.get_mut(&self.1) {
                end.learned = peers.iter().map(|(node, _)| *node).collect();
            }
        });
    }

    fn stop(&self) -> replica_runtime::net::BoxFuture<'_, ()> {
        self.0.change(|state| drop(state.ends.remove(&self.1)));
        Box::pin(async {})
    }
}
