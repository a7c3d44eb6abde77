//! The replicas of the partition: their incarnations, their reachability and their progress.

mod peers;
mod retirement;
mod seating;

use crdt::Lattice as _;
use crdt::ReplicaId;
use crdt::causal::CausalContext;
use crdt::store::{Claim, Closed, Listing, OwnerView};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::api::identity::{node_at, position_of};
use crate::api::{ClockKind, Config, NodeId, incarnation_number};
use crate::protocol::message::StoreListing;
pub(super) use peers::{Copied, Peers};
pub(super) use retirement::{Retired, is_retired};
pub(super) use seating::Role;
use seating::{Seating, last_incarnation};

/// The highest incarnation number of a node that is accepted from a third party. A node must report
/// higher numbers itself. Otherwise one message could use up all of its replica IDs.
const MAX_SECOND_HAND_NUMBER: u16 = 0x7fff;

/// The most incarnations per replica, on average. Every message carries all of them.
const MAX_INCARNATIONS: usize = 1_024;

/// What this node knows about the other replicas.
#[derive(Debug)]
pub(super) struct Membership {
    node: NodeId,
    view: Arc<OwnerView>,
    /// A received view that `view` is known to include, so it needs no second comparison.
    included: Arc<OwnerView>,
    retired: Retired,
    /// The other replicas that count in quorums.
    pub(super) peers: Peers,
    seating: Option<Seating>,
    /// The nodes of the layout. Empty while the configuration determines them.
    cluster: Arc<[NodeId]>,
    /// Unreachable nodes that are not replicas. Tracked only in stores with sloppy quorums.
    unreachable_stand_ins: BTreeSet<NodeId>,
    /// The events that every replica has.
    stable: Arc<CausalContext>,
    /// Whether the view changed since [`take_newly_fenced`](Self::take_newly_fenced) last returned.
    has_newly_fenced: bool,
    /// Whether `view` or `retired` changed since the last batch.
    is_unsaved: bool,
}

/// The result of checking a part of a message header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub(super) enum Admission {
    /// The sender is fenced, or the header cannot be true.
    Rejected,
    Accepted,
    /// Accepted, and the view has gained an incarnation. Its predecessors no longer count.
    ViewChanged,
}

impl Membership {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            node: config.node,
            view: Arc::default(),
            included: Arc::default(),
            retired: BTreeMap::new(),
            peers: Peers::new(config.peers()),
            seating: None,
            cluster: Arc::default(),
            unreachable_stand_ins: BTreeSet::new(),
            stable: Arc::default(),
            has_newly_fenced: true,
            is_unsaved: false,
        }
    }

    pub(super) const fn view(&self) -> &Arc<OwnerView> {
        &self.view
    }

    pub(super) const fn stable(&self) -> &Arc<CausalContext> {
        &self.stable
    }

    /// Returns whether `node` is this node or a peer.
    pub(super) fn is_replica(&self, node: NodeId) -> bool {
        node == self.node || self.peers.contains(node)
    }

    /// Returns whether a later incarnation has replaced `writer`.
    pub(super) fn is_fenced(&self, writer: ReplicaId) -> bool {
        self.view.is_fenced(position_of(writer), writer)
    }

    /// Returns whether replicas of this partition issued all events in `listing`.
    ///
    /// No other node writes. Another writer would never be closed, so it would stay in every causal
    /// context and in every session token.
    pub(super) fn is_written_by_replicas<C: crdt::causal::Cell>(
        &self,
        listing: &StoreListing<C>,
    ) -> bool {
        let may_write = |writer| self.may_have_written(position_of(writer));
        let all_may = |known: &CausalContext| known.ranges().all(|run| may_write(run.replica));
        match listing {
            Listing::Interval(listing) => all_may(listing.known()),
            Listing::Key(listing) => match listing.claim() {
                Claim::Context(known) => all_may(known),
                Claim::Itself => {
                    let covered = listing.covered().iter().copied();
                    let mut dots = covered.chain(listing.cell().dots());
                    dots.all(|dot| may_write(dot.replica))
                }
            },
        }
    }

    /// Returns the reachable nodes that can stand in for a replica in a sloppy quorum.
    ///
    /// Only a store whose clients supply the timestamps has any.
    pub(super) fn stand_ins(&self, config: &Config) -> impl Iterator<Item = NodeId> + use<'_> {
        let all = self.non_replicas(config);
        all.filter(|node| !self.unreachable_stand_ins.contains(node))
    }

    /// Returns the [stand-ins](Self::stand_ins), including the unreachable ones.
    pub(super) fn non_replicas(&self, config: &Config) -> impl Iterator<Item = NodeId> + use<'_> {
        let nodes = match self.cluster.len() {
            0 => config.nodes,
            members => members as u32,
        };
        let candidates = match config.clock {
            ClockKind::Caller => 0..nodes,
            _ => 0..0,
        };
        // Each partition starts at another node, which spreads the hints.
        let first = config.partition.0 % nodes;
        let nth = |i: u32| {
            self.cluster
                .get(i as usize)
                .copied()
                .unwrap_or(NodeId(1 + i))
        };
        let all = candidates.map(move |i| nth((first + i) % nodes));
        all.filter(|node| !self.is_replica(*node))
    }

    /// Returns whether `node` may hold hints for this partition. After a layout change, a replica
    /// may still have hints from before it became one.
    pub(super) fn may_stand_in(&self, config: &Config, node: NodeId) -> bool {
        let is_member = (1..=config.nodes).contains(&node.0);
        !self.cluster.is_empty() || (is_member && !self.is_replica(node))
    }

    /// Sets the nodes of the layout, which may stand in for replicas.
    pub(super) fn set_cluster(&mut self, nodes: Arc<[NodeId]>) {
        self.cluster = nodes;
    }

    /// Records whether `node` is reachable. Returns `true` if it is a peer and its state changed.
    pub(super) fn set_reachable(&mut self, config: &Config, node: NodeId, reachable: bool) -> bool {
        if config.clock == ClockKind::Caller && !self.is_replica(node) {
            if reachable {
                self.unreachable_stand_ins.remove(&node);
            } else {
                self.unreachable_stand_ins.insert(node);
            }
        }
        self.peers.set_reachable(node, reachable)
    }

    /// Merges the view in the header of a message from `from`.
    ///
    /// The view is checked first, because a merged incarnation stays forever and spreads to all
    /// nodes. `is_confirmed` says whether this node knows its own latest incarnation for certain.
    pub(super) fn merge_view(
        &mut self,
        config: &Config,
        from: NodeId,
        view: &Arc<OwnerView>,
        is_confirmed: bool,
    ) -> Admission {
        if self.includes_view(view) {
            return Admission::Accepted;
        }
        let is_plausible = |(position, id): (u32, ReplicaId)| {
            let node = node_at(position);
            let is_first_hand = node == from || (node == self.node && !is_confirmed);
            position_of(id) == position
                && self.may_have_written(position)
                && (incarnation_number(id) <= MAX_SECOND_HAND_NUMBER
                    || (is_first_hand && (self.epoch() == 0 || id != last_incarnation(position)))
                    || self.is_end_of_seat(id)
                    || self.view.current(position) >= Some(id))
        };
        let limit = MAX_INCARNATIONS
            .saturating_mul(config.replication_factor as usize + self.epoch() as usize);
        if view.incarnations().count() > limit || !view.incarnations().all(is_plausible) {
            return Admission::Rejected;
        }
        Arc::make_mut(&mut self.view).join(view);
        self.end_unlisted_seats();
        self.view_changed()
    }

    /// Checks the replica ID in the header of a message from `from`, and records it in the view.
    pub(super) fn admit_sender(&mut self, from: NodeId, sender: ReplicaId) -> Admission {
        let position = self.position(from);
        if position_of(sender) != position || self.is_fenced(sender) {
            return Admission::Rejected;
        }
        if self.view.current(position) == Some(sender) {
            return Admission::Accepted;
        }
        Arc::make_mut(&mut self.view).record(position, sender);
        self.view_changed()
    }

    /// Records this node's new replica ID in the view.
    pub(super) fn record_own(&mut self, id: ReplicaId) {
        Arc::make_mut(&mut self.view).record(position_of(id), id);
        self.is_unsaved = true;
    }

    /// Forgets all conclusions that rest on the data of this node's previous replica ID.
    ///
    /// Complete anti-entropy replies prove nothing about the state that remains after a data loss.
    pub(super) fn forget_progress(&mut self) {
        self.retired.clear();
        self.peers.forget_complete();
        self.stable = Arc::default();
        self.is_unsaved = true;
    }

    /// Returns the events of `own` that are causally stable. See [`Peers::settled`].
    pub(super) fn settled(&self, own: &CausalContext) -> CausalContext {
        if self.may_hear_of_leavers() {
            CausalContext::default()
        } else {
            self.peers.settled(own)
        }
    }

    /// Updates the stable events from the events that every replica has reported.
    pub(super) fn update_stable(&mut self, known_to_all: &CausalContext, closed: &Closed) {
        // A leaver that has not sealed its epoch yet still answers sessions.
        if self.peers.ids().is_empty() || self.former().is_some() {
            return;
        }
        // Every possible event of a closed writer counts as known. A session that has seen a lost
        // event must be told of the loss, so its token has to keep that event.
        let stable = known_to_all.difference(&closed.lost_of(known_to_all));
        if stable != *self.stable {
            self.stable = Arc::new(stable);
        }
    }

    /// Returns whether an incarnation may have been fenced since the previous call.
    pub(super) fn take_newly_fenced(&mut self) -> bool {
        std::mem::take(&mut self.has_newly_fenced)
    }

    /// Returns whether the persistent fields changed since the previous call.
    pub(super) fn take_unsaved(&mut self) -> bool {
        std::mem::take(&mut self.is_unsaved)
    }

    pub(super) fn restore(&mut self, view: OwnerView, retired: Retired) {
        self.view = Arc::new(view);
        self.retired = retired;
    }

    /// Returns whether the local view already has every incarnation of `view`.
    ///
    /// Nodes in one process all keep the same one of two equal views, so their next comparison
    /// only compares pointers.
    fn includes_view(&mut self, view: &Arc<OwnerView>) -> bool {
        if Arc::ptr_eq(&self.view, view) || Arc::ptr_eq(&self.included, view) {
            return true;
        }
        let order = self.view.partial_cmp(view);
        if order == Some(Ordering::Equal) && Arc::as_ptr(view) < Arc::as_ptr(&self.view) {
            self.view = Arc::clone(view);
        }
        let includes = order.is_some_and(Ordering::is_ge);
        if includes {
            // Views only grow, so this stays true.
            self.included = Arc::clone(view);
        }
        includes
    }

    fn view_changed(&mut self) -> Admission {
        self.has_newly_fenced = true;
        self.is_unsaved = true;
        self.stable = Arc::default();
        self.peers.forget_fenced(&self.view);
        Admission::ViewChanged
    }
}
