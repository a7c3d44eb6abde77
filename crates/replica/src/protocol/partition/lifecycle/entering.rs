//! What a replica must know before it serves a new epoch.
//!
//! A replica is *whole* if it has everything that its seat has ever acknowledged. It has *sealed* an
//! epoch once it has adopted a later one. A whole replica enters the new epoch when it has the
//! events, idempotency keys and fences of enough whole, sealed replicas of the previous epoch, or
//! of one replica that has entered. A replica that is not whole recovers as after any loss of data.
//!
//! `K - W + 1` whole replicas have every write. Any further seals only keep the previous epoch from
//! serving again, so a replica that has lost its data can provide one. See [`whole_seals`].

use crdt::{CausalContext, Lattice as _};
use std::collections::{BTreeMap, BTreeSet};

use crate::layout::Quorums;
use crate::protocol::message::SyncAnswer;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::Retired;
use crate::{Config, NodeId, Policy};

/// The number of ticks for which a node relies on event logs alone. One source's log often covers
/// what another's does not, and a full state transfer would keep requests waiting.
const LOG_TICKS: u32 = 4;

/// The additional state of a whole replica that catches up with a new epoch.
#[derive(Debug, Default)]
pub(super) struct Entering {
    /// Whether the data is a learner's copy. The node then was no replica of the previous epoch.
    pub(super) is_newcomer: bool,
    /// For each source, whether it has entered the epoch, and the incarnations that it has retired.
    sources: BTreeMap<NodeId, (bool, Retired)>,
    /// The events that any source has reported.
    pub(super) reported: CausalContext,
    /// The nodes that have reported in this epoch, and under the current view, that they have no data.
    /// One that recovers in the previous epoch afterwards changes the view.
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

    pub(super) fn retired_by(&self, source: NodeId) -> Option<&Retired> {
        self.sources.get(&source).map(|(_, retired)| retired)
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

    pub(super) fn note_source<C>(&mut self, from: NodeId, answer: &SyncAnswer<C>) {
        let source = (answer.reconciled, answer.retired.clone());
        self.sources.insert(from, source);
    }

    pub(super) fn note_events(&mut self, base: &CausalContext) {
        self.reported.join(base);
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
