//! Coming back with data: the same incarnation, once others have confirmed that its disk is the latest.

use std::collections::{BTreeMap, BTreeSet};

use super::Recovery;
use crate::protocol::partition::asked::Asked;
use crate::protocol::partition::{Partition, Phase};
use crate::{NodeId, Policy};

/// A node that has come back with its data and waits for others to confirm it.
///
/// It knows what it had acknowledged, unless its disk was rolled back. Each such write is held by `W` owners, and
/// so by one of any `K - W + 1` others: once it knows what they showed, it knows them all; and if an event
/// of its own is among them that it does not know, it starts over. Those that have lost their data have nothing
/// to confirm, and it does not wait for them: otherwise the two would wait for each other.
#[derive(Debug)]
pub(super) struct Returning {
    /// When it stops waiting.
    until_ms: u64,
    /// The owners that have lost their data, and are not back yet.
    pub(super) without_data: BTreeSet<NodeId>,
}

impl Recovery {
    /// The return of a node that has its data.
    pub(in crate::protocol::partition) const fn returning() -> Self {
        Self {
            hellos: BTreeMap::new(),
            targets: BTreeMap::new(),
            transfer: None,
            asked_chunk: Asked::new(),
            loss_accepted: false,
            has_old_data: false,
            returning: Some(Returning {
                until_ms: u64::MAX,
                without_data: BTreeSet::new(),
            }),
        }
    }

    pub(in crate::protocol::partition) const fn is_returning(&self) -> bool {
        self.returning.is_some()
    }

    /// An operator lets a node serve that waits for confirmation.
    pub(in crate::protocol::partition) const fn stop_waiting(&mut self) {
        if let Some(returning) = &mut self.returning {
            returning.until_ms = 0;
        }
    }
}

impl<P: Policy> Partition<P> {
    pub(in crate::protocol::partition) const fn is_returning(&self) -> bool {
        matches!(&self.phase, Phase::Recovering(recovery) if recovery.is_returning())
    }

    /// Begins to wait for others to confirm what was restored. There is nobody to ask where there are no
    /// other owners, or where nobody knows who they are.
    pub(in crate::protocol::partition) fn ask_for_confirmation(&mut self) {
        let until_ms = (self.now.elapsed_ms).saturating_add(self.config.restart_patience_ms);
        let asks = self.config.gossip.is_none() && self.config.restart_patience_ms > 0;
        match &mut self.phase {
            Phase::Recovering(Recovery {
                returning: Some(returning),
                ..
            }) if asks => returning.until_ms = until_ms,
            Phase::Recovering(recovery) if recovery.is_returning() => self.phase = Phase::Ready,
            _ => {}
        }
        if self.is_returning() {
            self.recover_step();
            self.check_reconciled();
        }
    }

    /// Takes note whether another owner has its data.
    pub(in crate::protocol::partition) fn note_standing(&mut self, from: NodeId, has_data: bool) {
        if let Phase::Recovering(recovery) = &mut self.phase
            && let Some(returning) = &mut recovery.returning
        {
            match has_data {
                true => returning.without_data.remove(&from),
                false => returning.without_data.insert(from),
            };
        }
    }

    /// Lets a node that has come back serve once others have confirmed what it has, or its patience ends.
    pub(super) fn check_returned(&mut self) {
        let Phase::Recovering(recovery) = &self.phase else {
            return;
        };
        let Some(returning) = &recovery.returning else {
            return;
        };
        let is_confirmed = recovery.covered(self.replica.knowledge()) >= self.sources_needed();
        self.is_confirmed |= is_confirmed;
        match is_confirmed {
            true => self.counters.returns_confirmed += 1,
            false if self.now.elapsed_ms >= returning.until_ms => {
                self.counters.returns_unconfirmed += 1;
            }
            false => return,
        }
        self.serve();
    }
}
