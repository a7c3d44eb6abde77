//! Cluster bootstrap: how the nodes of a new cluster agree that it has never held data.
//!
//! An empty node may belong to a new cluster, or it may have lost its data. It must not guess. In a
//! new cluster it counts towards quorums at once, and after a loss it must recover first.
//!
//! One node, the proposer, makes an [`Offer`] and sends it to the others. A node without a cluster
//! accepts the offer and reports that. Each node makes the offer durable before it reports it. When
//! all nodes have accepted, the proposer starts the cluster. The other nodes start when they see a
//! cluster with the ID in their offer.
//!
//! **Safety.** A cluster exists only after every node has durably held nothing but the offer. A
//! node that still has the offer when it meets the cluster has never held any of its data, so it
//! may start empty at any time. A node that meets a cluster without having its offer has lost its
//! data, and recovers. It cannot get the offer again: it accepts an offer only from the proposer,
//! and the proposer stops sending it when the cluster starts.
//!
//! If there are several proposers, the one with the lowest node ID wins.

use replica::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use super::ClusterId;

/// A proposal to bootstrap a new cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The proposer: the node that received the bootstrap command.
    pub by: NodeId,
    /// The ID that the cluster will have.
    pub cluster: ClusterId,
}

/// The bootstrap state that a node reports to its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterStanding {
    /// The node has neither joined a cluster nor accepted a proposal to create one.
    Nothing,
    /// The node has durably accepted this proposal to create a cluster.
    Offered(Offer),
    /// The node belongs to a cluster.
    Member(ClusterId),
}

/// The bootstrap state machine of a node that does not belong to a cluster yet.
#[derive(Debug)]
pub(crate) struct Formation {
    node: NodeId,
    nodes: u32,
    offer: Option<Offer>,
    /// The peers that have accepted this node's own offer.
    agreed: BTreeSet<NodeId>,
}

/// The action that the node must take next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Do nothing.
    Wait,
    /// Make the offer durable, then report it.
    Keep(Offer),
    /// Start as an empty node of a new cluster.
    Begin(ClusterId),
    /// Start as a node that has lost its data.
    Recover(ClusterId),
}

impl Formation {
    /// Creates the state machine, with the offer that the node accepted before a restart, if any.
    pub(crate) const fn new(node: NodeId, nodes: u32, offer: Option<Offer>) -> Self {
        Self {
            node,
            nodes,
            offer,
            agreed: BTreeSet::new(),
        }
    }

    /// Handles an operator's bootstrap command. A node that already has an offer keeps it.
    pub(crate) fn bootstrap(&self, cluster: ClusterId) -> Step {
        match self.offer {
            Some(_) => self.begin_if_agreed(),
            None => Step::Keep(Offer {
                by: self.node,
                cluster,
            }),
        }
    }

    /// Records that the offer of a [`Step::Keep`] is durable.
    pub(crate) fn note_kept(&mut self, offer: Offer) {
        self.offer = Some(offer);
        self.agreed.clear();
    }

    /// Starts the cluster if all other nodes have accepted this node's offer. A cluster of one node
    /// has no others.
    pub(crate) fn begin_if_agreed(&self) -> Step {
        let has_agreed = |id: NodeId| id == self.node || self.agreed.contains(&id);
        let is_agreed = (1..=self.nodes).map(NodeId).all(has_agreed);
        match self.offer {
            Some(offer) if offer.by == self.node && is_agreed => Step::Begin(offer.cluster),
            _ => Step::Wait,
        }
    }

    /// Returns the state to report to peers.
    pub(crate) fn standing(&self) -> ClusterStanding {
        self.offer
            .map_or(ClusterStanding::Nothing, ClusterStanding::Offered)
    }

    /// Handles the state that a peer has reported.
    pub(crate) fn note(&mut self, from: NodeId, theirs: ClusterStanding) -> Step {
        match theirs {
            ClusterStanding::Nothing => {
                self.agreed.remove(&from);
                Step::Wait
            }
            ClusterStanding::Member(cluster) => {
                if self.offer.is_some_and(|offer| offer.cluster == cluster) {
                    Step::Begin(cluster)
                } else {
                    Step::Recover(cluster)
                }
            }
            ClusterStanding::Offered(theirs) => self.note_offer(from, theirs),
        }
    }

    fn note_offer(&mut self, from: NodeId, theirs: Offer) -> Step {
        if self.offer == Some(theirs) {
            if theirs.by == self.node {
                self.agreed.insert(from);
            }
            return self.begin_if_agreed();
        }
        self.agreed.remove(&from);
        let is_better = self.offer.is_none_or(|held| theirs.by <= held.by);
        if theirs.by == from && is_better {
            Step::Keep(theirs)
        } else {
            Step::Wait
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ClusterId = ClusterId(0xa);
    const B: ClusterId = ClusterId(0xb);

    struct World {
        nodes: Vec<Formation>,
        begun: Vec<Option<Step>>,
    }

    impl World {
        fn new() -> Self {
            let node = |id| Formation::new(NodeId(id), 3, None);
            Self {
                nodes: (1..=3).map(node).collect(),
                begun: vec![None; 3],
            }
        }

        fn follow(&mut self, i: usize, step: Step) {
            match step {
                Step::Wait => {}
                Step::Keep(offer) => self.nodes[i].note_kept(offer),
                step => self.begun[i] = Some(step),
            }
        }

        fn standing(&self, i: usize) -> ClusterStanding {
            match self.begun[i] {
                Some(Step::Begin(id) | Step::Recover(id)) => ClusterStanding::Member(id),
                _ => self.nodes[i].standing(),
            }
        }

        /// One node shows itself to another.
        fn show(&mut self, from: usize, to: usize) {
            if self.begun[to].is_none() {
                let theirs = self.standing(from);
                let step = self.nodes[to].note(NodeId(from as u32 + 1), theirs);
                self.follow(to, step);
            }
        }

        fn show_all(&mut self) {
            for _ in 0..4 {
                for (from, to) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
                    self.show(from, to);
                }
            }
        }

        fn bootstrap(&mut self, i: usize, id: ClusterId) {
            let step = self.nodes[i].bootstrap(id);
            self.follow(i, step);
        }
    }

    #[test]
    fn nothing_begins_without_the_word_or_without_a_node() {
        let mut world = World::new();
        world.show_all();
        assert_eq!(world.begun, [None; 3]);
        world.bootstrap(1, B);
        for (from, to) in [(1, 0), (0, 1), (1, 0), (0, 1)] {
            world.show(from, to);
        }
        assert_eq!(world.begun, [None; 3], "node 3 has not been heard");
        assert_eq!(world.nodes[1].agreed, BTreeSet::from([NodeId(1)]));
        world.show_all();
        assert_eq!(world.begun, [Some(Step::Begin(B)); 3]);
    }

    #[test]
    fn cluster_with_two_proposers_takes_the_offer_of_the_lowest_id() {
        let mut world = World::new();
        world.bootstrap(1, B);
        world.show(1, 2);
        world.bootstrap(0, A);
        world.show_all();
        assert_eq!(world.begun, [Some(Step::Begin(A)); 3]);
    }

    #[test]
    fn late_node_starts_empty_with_the_offer_and_recovers_without_it() {
        let mut world = World::new();
        world.bootstrap(0, A);
        for (from, to) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
            world.show(from, to);
        }
        assert_eq!(world.begun[0], Some(Step::Begin(A)));
        // Node 2 loses its disk before it hears of the cluster. Node 3 still shows the offer; that is no
        // word of its author.
        world.nodes[1] = Formation::new(NodeId(2), 3, None);
        world.show(2, 1);
        assert_eq!(world.nodes[1].standing(), ClusterStanding::Nothing);
        world.show_all();
        assert_eq!(world.begun[1], Some(Step::Recover(A)));
        assert_eq!(world.begun[2], Some(Step::Begin(A)));
        // A second word at a node whose disk is new does not begin a second cluster.
        let mut lost = Formation::new(NodeId(1), 3, None);
        let Step::Keep(offer) = lost.bootstrap(B) else {
            panic!("it has nothing else")
        };
        lost.note_kept(offer);
        let met = lost.note(NodeId(2), ClusterStanding::Member(A));
        assert_eq!(met, Step::Recover(A));
    }
}
