//! Per-peer state: hints for routing requests, and each peer's latest reports.

use crdt::ReplicaId;
use crdt::causal::CausalContext;
use crdt::store::OwnerView;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::Retired;
use crate::api::NodeId;
use crate::api::identity::position_of;
use crate::protocol::partition::clock_skew::PeerClock;

/// The other replicas, in the order of their IDs.
#[derive(Debug)]
pub(crate) struct Peers {
    peers: BTreeMap<NodeId, Peer>,
    ids: Arc<[NodeId]>,
    /// The latest choice of [`next_round_robin`](Self::next_round_robin).
    last_chosen: Option<NodeId>,
}

/// One peer.
#[derive(Debug, Clone, Default)]
struct Peer {
    is_reachable: bool,
    /// Whether the peer is connected but does not reply.
    is_suspected: bool,
    /// Under gossip, the events in the peer's latest request that this node lacked and has not fetched.
    lag: u32,
    /// Allocated with the first report. A gossip node has a thousand peers and needs few reports.
    reports: Option<Box<Reports>>,
    clock: Option<Box<PeerClock>>,
}

/// A peer's latest reports, each with the incarnation that sent it.
#[derive(Debug, Clone, Default)]
struct Reports {
    /// The causal context that is common to all of the peer's keys.
    base: Option<(ReplicaId, CausalContext)>,
    /// The peer's view when it last sent a complete anti-entropy reply.
    complete: Option<(ReplicaId, Arc<OwnerView>)>,
    /// What that reply covered. Recorded only if the policy has expiry.
    copied: Option<(ReplicaId, Copied)>,
    retired: Option<(ReplicaId, Retired)>,
}

impl Peer {
    fn reports(&self) -> &Reports {
        static NONE: Reports = Reports {
            base: None,
            complete: None,
            copied: None,
            retired: None,
        };
        self.reports.as_deref().unwrap_or(&NONE)
    }
}

/// A past state of a peer that this node has merged completely.
#[derive(Debug, Clone)]
pub(crate) struct Copied {
    /// The peer's base causal context.
    pub(crate) base: CausalContext,
    /// The wall-clock time of the state. Zero if it is unknown.
    pub(crate) unix_ms: u64,
}

impl Peers {
    pub(super) fn new(nodes: impl Iterator<Item = NodeId>) -> Self {
        let peer = Peer {
            is_reachable: true,
            ..Peer::default()
        };
        let peers: BTreeMap<NodeId, Peer> = nodes.map(|node| (node, peer.clone())).collect();
        Self {
            ids: peers.keys().copied().collect(),
            peers,
            last_chosen: None,
        }
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.peers.contains_key(&node)
    }

    /// Returns all peers. The iterator does not borrow `self`, so the caller can send to each.
    pub(crate) fn all(&self) -> impl Iterator<Item = NodeId> + use<> {
        let ids = Arc::clone(&self.ids);
        (0..ids.len()).map(move |i| ids[i])
    }

    /// Returns all peers as a slice, which is faster to copy: there may be thousands.
    pub(crate) fn ids(&self) -> &[NodeId] {
        &self.ids
    }

    /// Returns the peers that the driver has not reported as unreachable.
    pub(crate) fn reachable(&self) -> impl Iterator<Item = NodeId> + '_ {
        let reachable = self.peers.iter().filter(|(_, peer)| peer.is_reachable);
        reachable.map(|(node, _)| *node)
    }

    pub(crate) fn is_reachable(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.is_reachable)
    }

    /// Returns whether `node` is a reachable peer that no failure detector suspects.
    pub(crate) fn is_responsive(&self, node: NodeId) -> bool {
        let peer = self.peers.get(&node);
        peer.is_some_and(|peer| peer.is_reachable && !peer.is_suspected)
    }

    /// Returns whether `node` is a peer that the driver has reported as unreachable.
    pub(crate) fn is_unreachable(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| !peer.is_reachable)
    }

    pub(crate) fn clocks(&self) -> impl Iterator<Item = (NodeId, &PeerClock)> {
        self.peers
            .iter()
            .filter_map(|(node, peer)| Some((*node, peer.clock.as_deref()?)))
    }

    /// Returns the base causal context that each peer reported last.
    pub(crate) fn bases(&self) -> impl Iterator<Item = (NodeId, &CausalContext)> {
        let peers = self.peers.iter();
        peers.filter_map(|(node, peer)| Some((*node, &peer.reports().base.as_ref()?.1)))
    }

    /// Returns the events of `own` that every peer has reported. Empty until all have reported.
    pub(crate) fn known_to_all(&self, own: &CausalContext) -> CausalContext {
        let peers = self.peers.values();
        peers.fold(own.clone(), |all, peer| match &peer.reports().base {
            Some((_, base)) => all.intersection(base),
            None => CausalContext::default(),
        })
    }

    /// Returns the events of `own` that are causally stable: every peer has seen them, and this
    /// node has every event that a peer issued without having seen them.
    pub(crate) fn settled(&self, own: &CausalContext) -> CausalContext {
        let peers = self.peers.values();
        peers.fold(own.clone(), |all, peer| match &peer.reports().copied {
            Some((_, copied)) => all.intersection(&copied.base),
            None => CausalContext::default(),
        })
    }

    /// Returns the latest wall-clock time up to which this node has all writes of `count` peers.
    pub(crate) fn copied_until_ms(&self, count: usize) -> u64 {
        let Some(index) = count.checked_sub(1) else {
            return u64::MAX;
        };
        let copied = self
            .peers
            .values()
            .filter_map(|peer| peer.reports().copied.as_ref());
        let mut times: Vec<u64> = copied.map(|(_, copied)| copied.unix_ms).collect();
        times.sort_unstable_by(|a, b| b.cmp(a));
        times.get(index).copied().unwrap_or(0)
    }

    /// Returns whether every peer has sent a complete reply while its view included `view`.
    pub(super) fn all_complete_since(&self, view: &OwnerView) -> bool {
        let mut complete = self.peers.values().map(|peer| &peer.reports().complete);
        complete.all(|given| given.as_ref().is_some_and(|(_, then)| **then >= *view))
    }

    /// Returns whether every peer has retired the incarnations before `first` at `position`.
    pub(super) fn all_retired(&self, position: u32, first: ReplicaId) -> bool {
        self.peers.values().all(|peer| {
            let retired = peer.reports().retired.as_ref();
            let theirs = retired.and_then(|(_, all)| all.get(&position));
            theirs.is_some_and(|theirs| *theirs >= first)
        })
    }

    /// Records whether a peer is reachable, and returns whether that changed.
    pub(super) fn set_reachable(&mut self, node: NodeId, reachable: bool) -> bool {
        let peer = self.peers.get_mut(&node);
        peer.is_some_and(|peer| std::mem::replace(&mut peer.is_reachable, reachable) != reachable)
    }

    /// Adds a reachable peer, or removes a peer.
    pub(crate) fn set_peer(&mut self, node: NodeId, is_peer: bool) {
        if is_peer {
            self.peers.entry(node).or_default().is_reachable = true;
        } else {
            self.peers.remove(&node);
        }
        self.ids = self.peers.keys().copied().collect();
    }

    pub(crate) fn set_suspected(&mut self, node: NodeId, suspected: bool) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.is_suspected = suspected;
        }
    }

    /// Chooses the next peer in rotation. Prefers reachable peers, and among those the ones that
    /// are not suspected.
    pub(crate) fn next_round_robin(&mut self) -> Option<NodeId> {
        let rank = |peer: &Peer| (peer.is_reachable, peer.is_reachable && !peer.is_suspected);
        let best = self.peers.values().map(rank).max();
        let usable = |(node, peer): (&NodeId, &Peer)| (Some(rank(peer)) == best).then_some(*node);
        let after = self.last_chosen.and_then(|last| {
            let mut later = self.peers.range((Bound::Excluded(last), Bound::Unbounded));
            later.find_map(usable)
        });
        self.last_chosen = after.or_else(|| self.peers.iter().find_map(usable));
        self.last_chosen
    }

    pub(crate) fn clock_mut(&mut self, node: NodeId) -> Option<&mut PeerClock> {
        Some(self.peers.get_mut(&node)?.clock.get_or_insert_default())
    }

    pub(crate) fn note_lag(&mut self, node: NodeId, events: u64) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.lag = u32::try_from(events).unwrap_or(u32::MAX);
        }
    }

    /// Returns the gossip peers that have reported events which this node lacks, with their numbers.
    pub(crate) fn lags(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let ahead = self.peers.iter().filter(|(_, peer)| peer.lag > 0);
        ahead.map(|(node, peer)| (*node, peer.lag.into()))
    }

    pub(crate) fn note_base(&mut self, node: NodeId, id: ReplicaId, base: &CausalContext) {
        self.update(node, |peer| peer.base = Some((id, base.clone())));
    }

    /// Records a complete anti-entropy reply, with the view in its header.
    pub(crate) fn note_complete(&mut self, node: NodeId, id: ReplicaId, view: &Arc<OwnerView>) {
        self.update(node, |peer| peer.complete = Some((id, Arc::clone(view))));
    }

    pub(crate) fn note_copied(&mut self, node: NodeId, id: ReplicaId, copied: Copied) {
        self.update(node, |peer| peer.copied = Some((id, copied)));
    }

    pub(crate) fn note_retired(&mut self, node: NodeId, id: ReplicaId, retired: &Retired) {
        self.update(node, |peer| peer.retired = Some((id, retired.clone())));
    }

    /// Forgets all complete replies, because their recipient has lost events since.
    pub(super) fn forget_complete(&mut self) {
        for peer in self.reports_mut() {
            peer.complete = None;
            peer.copied = None;
        }
    }

    /// Forgets the reports of fenced incarnations, because their nodes may have lost that data.
    pub(super) fn forget_fenced(&mut self, view: &OwnerView) {
        let is_fenced = |id: ReplicaId| view.is_fenced(position_of(id), id);
        for peer in self.reports_mut() {
            peer.base.take_if(|(id, _)| is_fenced(*id));
            peer.complete.take_if(|(id, _)| is_fenced(*id));
            peer.copied.take_if(|(id, _)| is_fenced(*id));
            peer.retired.take_if(|(id, _)| is_fenced(*id));
        }
    }

    fn update(&mut self, node: NodeId, change: impl FnOnce(&mut Reports)) {
        if let Some(peer) = self.peers.get_mut(&node) {
            change(peer.reports.get_or_insert_default());
        }
    }

    fn reports_mut(&mut self) -> impl Iterator<Item = &mut Reports> {
        self.peers
            .values_mut()
            .filter_map(|peer| peer.reports.as_deref_mut())
    }
}
