//! Follows the members of the layout, plans changes of it, and invites new nodes.

use replica::NodeId;
use replica::api::MAX_NODES;
use replica::layout::{ApplyError, Change, Layout, Plan, PlanError};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Control, Host, NodeState};
use crate::cluster::{ClusterId, Invitation, JoinError, StoreTerms};
use crate::system::lock;

/// The reason why a layout could not be read, planned or changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LayoutError {
    /// The change is impossible or unsafe. Nothing was changed.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// The plan was not applied, or may not have been.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// The change adds a node that the members could not dial. Nothing was changed.
    #[error(
        "{0} has not connected, so its address is unknown; start it and let it join, or give its \
         address in the change"
    )]
    NoAddress(NodeId),
    /// The node is starting, has failed or has stopped. Nothing was changed.
    #[error("the node is starting, has failed or has stopped, so it has no current layout")]
    NotRunning,
    /// The node failed or stopped while it applied the plan, which may still take effect.
    #[error(
        "the node failed or stopped while it applied the plan; the plan may still take effect, so \
         check the layout's status on another node"
    )]
    Interrupted,
}

impl Host {
    /// Returns the node's layout.
    ///
    /// Returns `None` if the node does not support layout changes, as in gossip mode, or if the
    /// node has not started yet. A joining node also returns `None` until its layout is at least as
    /// new as the one under which it was [invited](Self::invite).
    pub fn layout(&self) -> Option<Arc<Layout>> {
        let layout = self.control()?.layout()?;
        (layout.version() >= self.invited_at).then_some(layout)
    }

    /// Returns the other members of the current layout, or the [initial peers](Self::peers) while
    /// the node has no layout.
    pub fn current_peers(&self) -> Arc<[NodeId]> {
        Arc::clone(&lock(&self.links).peers)
    }

    /// Returns the address at which the transport reaches `node`. For this node's own ID, returns
    /// the address that its peers use.
    pub fn address_of(&self, node: NodeId) -> Option<String> {
        self.transport.get()?.address_of(node)
    }

    /// Returns whether the node has a [layout](Self::layout), and reaches enough members for the
    /// largest read or write quorum of any partition. The node counts itself if it is a member.
    pub fn reaches_quorum(&self) -> bool {
        self.reaches_quorum_of(&|peer| self.is_reachable(peer))
    }

    /// Returns whether this node and the members that pass `is_usable` are as many as the largest
    /// quorum.
    pub(crate) fn reaches_quorum_of(&self, is_usable: &dyn Fn(NodeId) -> bool) -> bool {
        self.layout().is_some_and(|layout| {
            let quorums = layout.partitions().filter_map(|id| layout.quorums_of(id));
            let needed = quorums.map(|it| it.write.max(it.read)).max().unwrap_or(1);
            let is_up = |(node, _): &(NodeId, _)| *node == self.node || is_usable(*node);
            layout.members().filter(is_up).count() >= needed as usize
        })
    }

    /// Returns a plan that applies `change` to the node's current layout. Changes nothing.
    ///
    /// If a member has no address in the layout and this node knows one, the plan records that
    /// address. The plan omits an address that another member has. It adds no addresses if they
    /// would change which partitions move.
    ///
    /// # Errors
    /// Fails if the node has no current layout, if the change is impossible or unsafe, or if the
    /// transport needs an address for a new node and knows none.
    pub fn plan(&self, change: &Change) -> Result<Plan, LayoutError> {
        let layout = self.current_layout()?;
        let plan = layout.plan(change)?;
        let filled = layout.plan(&self.with_addresses(change, &layout, plan.layout())?)?;
        // Addresses alone would turn a change that evens out the partitions into an amendment.
        Ok(if filled.moves() == plan.moves() {
            filled
        } else {
            plan
        })
    }

    /// Returns `change`, which leads from `layout` to `next`, with the addresses that `next` lacks.
    fn with_addresses(
        &self,
        change: &Change,
        layout: &Layout,
        next: &Layout,
    ) -> Result<Change, LayoutError> {
        let uses_addresses = layout
            .members()
            .any(|(id, _)| self.address_of(id).is_some());
        let given = next.members().filter_map(|(_, it)| it.address.clone());
        let mut taken: BTreeSet<String> = given.collect();
        let lacking = next.members().filter(|(_, it)| it.address.is_none());
        let (added, old): (Vec<_>, Vec<_>) = lacking
            .map(|(node, _)| node)
            .partition(|node| layout.member(*node).is_none());
        let mut change = change.clone();
        for node in added.into_iter().filter(|_| uses_addresses) {
            let address = self.address_of(node).ok_or(LayoutError::NoAddress(node))?;
            taken.insert(address.clone());
            change = change.address(node, address);
        }
        for node in old {
            // A new node may have taken over the address of the member that it replaces.
            if let Some(address) = self.address_of(node)
                && taken.insert(address.clone())
            {
                change = change.address(node, address);
            }
        }
        Ok(change)
    }

    /// Returns the invitation that `node` needs to join this cluster. If `node` already has stored
    /// data, `cluster` is the ID of the cluster that the data belongs to. Changes nothing.
    ///
    /// # Errors
    /// Fails if this node is not running, if `cluster` is not this cluster, or if the ID `node` is
    /// invalid, was removed or belongs to a running node.
    pub fn invite(
        &self,
        node: NodeId,
        cluster: Option<ClusterId>,
    ) -> Result<Invitation, JoinError> {
        let (ours, _) = self.running.get().ok_or(JoinError::NotReady)?;
        if let Some(other) = cluster.filter(|other| other != ours) {
            return Err(JoinError::OtherCluster {
                ours: other,
                theirs: *ours,
            });
        }
        let layout = self.current_layout().map_err(|error| match error {
            LayoutError::NotRunning => JoinError::NotReady,
            _ => JoinError::Fixed,
        })?;
        if !(1..=MAX_NODES).contains(&node.0) {
            return Err(JoinError::InvalidId(node));
        }
        if layout.is_dead(node) || layout.removed().any(|removed| removed == node) {
            return Err(JoinError::Removed(node));
        }
        if node == self.node || self.is_reachable(node) {
            return Err(JoinError::InUse(node));
        }
        let members = layout
            .members()
            .map(|(id, member)| (id, self.address_of(id).or_else(|| member.address.clone())));
        Ok(Invitation {
            cluster: *ours,
            terms: StoreTerms {
                // The node may have taken the number from its peers when it joined.
                partitions: layout.partitions().count() as u32,
                ..self.terms.ok_or(JoinError::Fixed)?
            },
            value_type: self.value_type.clone(),
            layout_version: layout.version(),
            members: members.collect(),
        })
    }

    /// Returns whether the node has yet to learn the layout of its invitation.
    pub(super) fn is_joining(&self) -> bool {
        self.invited_at > 0 && self.layout().is_none()
    }

    /// Returns the layout, or the reason why the node has none.
    pub(crate) fn current_layout(&self) -> Result<Arc<Layout>, LayoutError> {
        let is_running = matches!(self.state(), NodeState::Up | NodeState::Recovering);
        let control = self.control().filter(|_| is_running);
        let control = control.ok_or(LayoutError::NotRunning)?;
        Ok(control.layout().ok_or(ApplyError::Fixed)?)
    }

    /// Passes the members of the current layout, and of each later one, to the transport.
    pub(super) fn follow_layouts(self: &Arc<Self>, control: Control) {
        let mut followed = self.layout();
        if let Some(layout) = &followed {
            self.follow(layout);
        }
        let host = Arc::downgrade(self);
        let invited_at = self.invited_at;
        tokio::spawn(async move {
            while let Ok(layout) = control
                .layout_when(|it| it.version() >= invited_at && followed.as_deref() != Some(it))
                .await
                && let Some(host) = host.upgrade()
            {
                host.follow(&layout);
                followed = Some(layout);
            }
        });
    }

    fn follow(&self, layout: &Layout) {
        let others = layout.members().filter(|(node, _)| *node != self.node);
        let peers: Vec<_> = others
            .map(|(node, member)| (node, member.address.clone()))
            .collect();
        lock(&self.links).set_peers(peers.iter().map(|(node, _)| *node).collect());
        if let Some(transport) = self.transport.get() {
            transport.set_peers(&peers);
        }
        if layout.version() > 0 {
            tracing::info!(
                node = self.node.0,
                version = layout.version(),
                members = layout.members().count(),
                is_member = layout.member(self.node).is_some(),
                is_changing = layout.is_changing(),
                "adopted a layout"
            );
        }
    }
}
