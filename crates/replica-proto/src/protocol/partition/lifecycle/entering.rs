//! What a replica must know before it serves a new epoch.
//!
//! A replica is *whole* if it has everything that its seat has ever acknowledged. It has *sealed*
//! an epoch once it has adopted a later one. A whole replica enters the new epoch when it has the
//! events, idempotency keys and fences of enough whole, sealed replicas of the previous epoch, or
//! of one replica that has entered. A replica that is not whole recovers as after any loss of data.
//!
//! `K - W + 1` whole replicas have every write. Any further seals only keep the previous epoch from
//! serving again, so a replica that has lost its data can provide one. See [`whole_seals`].

use crdt::causal::CausalContext;
use crdt::{Lattice as _, Timestamp};
use litemap::LiteMap;
use std::collections::BTreeSet;

use super::old_disks;
use crate::api::{Config, NodeId, Policy};
use crate::layout::Quorums;
use crate::protocol::message::{Extent, SyncAnswer};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::Retired;

/// The number of ticks for which a node relies on event logs alone. One source's log often covers
/// what another's does not, and a full state transfer would keep requests waiting.
const LOG_TICKS: u32 = 4;

/// The additional state of a whole replica that catches up with a new epoch.
#[derive(Debug, Default)]
pub(super) struct Entering {
    /// Whether the data is a learner's copy. The node then was no replica of the previous epoch.
    is_newcomer: bool,
    /// For each source, whether it has entered the epoch, and the incarnations that it has retired.
    sources: LiteMap<NodeId, (bool, Retired)>,
    /// The events that any source has reported.
    reported: CausalContext,
    /// The nodes that have reported in this epoch, and under the current view, that they have no
    /// data. One that recovers in the previous epoch afterwards changes the view.
    pub(super) empty: BTreeSet<NodeId>,
    ticks: u32,
}

impl Entering {
    pub(super) fn new(is_newcomer: bool) -> Self {
        Self {
            is_newcomer,
            ..Self::default()
        }
    }

    pub(super) const fn has_waited(&self) -> bool {
        self.ticks > LOG_TICKS
    }

    pub(super) fn has_entered(&self, source: NodeId) -> bool {
        self.sources
            .get(&source)
            .is_some_and(|(entered, _)| *entered)
    }

    /// Returns whether the data is a learner's copy that holds events which the sources lack.
    pub(super) fn has_stale_copy<P: Policy>(&self, cx: &Context<P>) -> bool {
        self.is_newcomer && !self.sources.is_empty() && old_disks::is_stale_copy(cx, &self.reported)
    }

    /// Lets a newcomer take over the incarnations that the sources in `covered` have drained.
    pub(super) fn inherit_retired<P: Policy>(&self, cx: &mut Context<P>, covered: &[NodeId]) {
        let covered = covered.iter().filter(|_| self.is_newcomer);
        for (_, retired) in covered.filter_map(|source| self.sources.get(source)) {
            cx.members.inherit_retired(retired);
        }
    }

    /// Returns how many sealed replicas count with the sources in `covered`, and how many must.
    pub(super) fn progress<P: Policy>(
        &self,
        cx: &Context<P>,
        covered: &[NodeId],
    ) -> (usize, usize) {
        let has_entered = covered.iter().any(|source| self.has_entered(*source));
        let Some((former, seals)) = cx.members.former().filter(|_| !has_entered) else {
            return (usize::from(has_entered), 1);
        };
        let own = (!self.is_newcomer).then_some(&cx.config.node);
        let is_former = |node: &&NodeId| former.contains(**node);
        let mut sealed: BTreeSet<_> = covered.iter().chain(own).filter(is_former).collect();
        if sealed.len() >= whole_seals(former.quorums()) {
            sealed.extend(self.empty.iter().filter(is_former));
        }
        (sealed.len(), seals)
    }

    pub(super) const fn tick(&mut self) -> u32 {
        self.ticks = self.ticks.saturating_add(1);
        self.ticks
    }

    /// Records a reply to a node that enters an epoch. Returns whether the sender is a new source,
    /// or has entered the epoch since its last reply.
    pub(super) fn note_source<P: Policy>(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        answer: &SyncAnswer<P::Cell>,
        (clock, is_sealed): (Timestamp, bool),
    ) -> bool {
        let is_known = self.sources.contains_key(&from);
        let is_former = cx
            .members
            .former()
            .is_some_and(|(set, _)| set.contains(from));
        let is_new = answer.extent == Extent::KnowledgeOnly
            && if answer.reconciled {
                !self.has_entered(from)
            } else {
                is_sealed && is_former && !is_known
            };
        if is_new || is_known {
            self.reported.join(answer.knowledge.base());
        }
        if is_new {
            self.sources
                .insert(from, (answer.reconciled, answer.retired.clone()));
            if self.is_newcomer {
                cx.local.resume_clock(clock);
            }
        }
        is_new
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&NodeId) -> bool) {
        self.sources.retain(|source, _| is_kept(source));
    }
}

/// Returns how many seals must come from whole replicas. These have every write, and the other
/// replicas are too few to recover from each other.
fn whole_seals(quorums: Quorums) -> usize {
    let config = Config {
        replication_factor: quorums.replication_factor,
        write_quorum: quorums.write,
        ..Config::new(NodeId(1), quorums.replication_factor)
    };
    let meeting_recoveries = quorums.replication_factor as usize - config.sources_needed();
    quorums.meeting_writes().max(meeting_recoveries)
}
