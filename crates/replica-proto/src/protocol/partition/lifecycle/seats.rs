//! The phases that a layout change adds to the lifecycle: copying, entering and leaving.

use serde::{Deserialize, Serialize};

use super::{Context, Copying, Lifecycle, Phase, Recovery, Role, State, identity};
use crate::api::Policy;

/// The durable progress of a node at its seat.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tenure {
    /// Whether the node has adopted an epoch that it has not entered.
    pub(crate) awaits_entry: bool,
    /// The random ID of the data, from the start of a learner's copy until the node first serves.
    pub(crate) copy: Option<u64>,
}

/// A change of phase that other parts of the partition must follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transition {
    /// The node is whole, and now enters the epoch or leaves.
    Sealed,
    /// The node has entered a new epoch.
    Entered,
    /// The node must discard its copy before it can enter the epoch.
    StaleCopy,
    /// The node has become an owner with another copy than the layout names. It may have lost
    /// writes that it acknowledged.
    Unnamed,
}

impl Lifecycle {
    pub(crate) const fn tenure(&self) -> Tenure {
        self.tenure
    }

    /// Returns whether the data is a learner's copy that has never served.
    pub(crate) const fn has_copy(&self) -> bool {
        self.tenure.copy.is_some()
    }

    /// Returns whether the node has all that its seat acknowledged, as far as its storage can tell.
    pub(crate) const fn is_whole(&self) -> bool {
        use State::{Entering, Leaving, Returning, Up};
        matches!(self.state(), Up | Returning | Entering | Leaving)
    }

    /// Returns whether the node does not serve, but can confirm the data of a rejoining node.
    pub(crate) const fn has_data_without_serving(&self) -> bool {
        self.is_whole() && !self.is_ready() && !self.has_copy()
    }

    /// Returns whether other replicas may enter the epoch on the strength of this node's data.
    pub(crate) const fn is_sealed(&self) -> bool {
        self.has_data_without_serving() && !self.is_returning()
    }

    pub(crate) const fn copying(&self) -> Option<&Copying> {
        match &self.phase {
            Phase::Copying(copying) => Some(copying),
            _ => None,
        }
    }

    pub(crate) const fn copying_mut(&mut self) -> Option<&mut Copying> {
        match &mut self.phase {
            Phase::Copying(copying) => Some(copying),
            _ => None,
        }
    }

    /// Starts a learner's copy under a new ID, from whatever data the node has.
    pub(crate) fn start_copying<P: Policy>(&mut self, cx: &mut Context<P>) {
        // The view learns of the replica ID only when the node becomes an owner.
        let id = identity::of_learner(cx);
        cx.local.set_id(Some(id));
        self.is_confirmed = true;
        self.tenure.copy = Some(cx.random_number());
        self.enter(Phase::Copying(Copying::new(cx)), cx);
    }

    /// Fetches the data again after the node has discarded its copy. The node has acknowledged
    /// nothing, so it stays whole.
    pub(crate) fn copy_again<P: Policy>(&mut self, cx: &mut Context<P>) {
        let phase = if cx.members.has_role(Role::Learner) {
            Phase::Copying(Copying::new(cx))
        } else {
            self.phase_of_whole(cx)
        };
        self.enter(phase, cx);
        if let Some(recovery) = self.recovery_mut() {
            recovery.sources.starts_with_transfer = true;
        }
    }

    /// Stops serving, because the context has adopted a new epoch.
    #[must_use]
    pub(crate) fn seal<P: Policy>(&mut self, cx: &mut Context<P>) -> Option<Transition> {
        self.tenure.awaits_entry = true;
        self.is_unsaved = true;
        match &mut self.phase {
            Phase::Recovering(recovery) if !recovery.is_entering() => {
                recovery.forget_replies();
                cx.fetcher.abandon();
                return None;
            }
            Phase::Copying(_) => {
                let seat = cx.members.assignment()?.seat_of(cx.config.node)?;
                if !self.tenure.copy.is_some_and(|id| seat.copies.contains(&id)) {
                    return Some(Transition::Unnamed);
                }
                cx.members.record_own(cx.local.id());
                // A restarted learner may have served already, if its disk was rolled back.
                if !self.is_confirmed {
                    self.enter(Phase::Recovering(Recovery::after_restart()), cx);
                    self.start_waiting(cx);
                    return None;
                }
            }
            _ => {}
        }
        self.enter(self.phase_of_whole(cx), cx);
        Some(Transition::Sealed)
    }

    /// Returns the phase of a node that has all that it acknowledged.
    pub(super) fn phase_of_whole<P: Policy>(&self, cx: &Context<P>) -> Phase {
        if cx.members.has_role(Role::Leaver) {
            Phase::Leaving
        } else if self.tenure.awaits_entry {
            Phase::Recovering(Recovery::into_epoch(self.has_copy()))
        } else {
            Phase::Ready
        }
    }
}
