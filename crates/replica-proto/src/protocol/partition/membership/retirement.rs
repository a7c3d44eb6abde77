//! Retiring and closing previous incarnations.
//!
//! A node has *retired* (drained) an incarnation once it holds all surviving writes of that
//! incarnation. An incarnation is *closed* (sealed) once every replica has retired it. Any event of
//! a closed incarnation that no replica has is permanently lost.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell};
use crdt::store::{Knowledge, MapReplica};
use crdt::{Lattice as _, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

use super::Membership;
use crate::api::identity::position_of;

/// For each seat, the first incarnation that is not retired. All earlier ones are.
pub(crate) type Retired = BTreeMap<u32, ReplicaId>;

pub(crate) fn is_retired(retired: &Retired, writer: ReplicaId) -> bool {
    let first = retired.get(&position_of(writer));
    first.is_some_and(|first| writer < *first)
}

impl Membership {
    /// Returns the incarnations that this node has retired.
    pub(crate) const fn retired(&self) -> &Retired {
        &self.retired
    }

    /// Returns the incarnations that every replica has retired.
    pub(crate) fn retired_by_all(&self) -> Retired {
        let retired = self.retired.iter().map(|(position, id)| (*position, *id));
        let by_all = retired.filter(|(position, first)| self.have_all_retired(*position, *first));
        by_all.collect()
    }

    /// Returns every incarnation in `knowledge` or in the view, some more than once.
    pub(crate) fn writers(&self, knowledge: &Knowledge<Bytes>) -> impl Iterator<Item = ReplicaId> {
        let exceptions = knowledge.exceptions();
        let beyond = exceptions.flat_map(|(_, beyond)| beyond.ranges());
        let known = knowledge.base().ranges().chain(beyond);
        let writers = known.map(|range| range.replica);
        writers.chain(self.view.incarnations().map(|(_, id)| id))
    }

    /// Returns the writers that every replica has retired, or `None` if this node has retired none.
    ///
    /// Retirement at this node alone is not enough. Another replica may still lack an event that
    /// this node has, and a replica that has just rejoined may even have new events of the writer.
    /// A replica's report holds only for the incarnation that sent it.
    pub(crate) fn closable(&self, knowledge: &Knowledge<Bytes>) -> Option<BTreeSet<ReplicaId>> {
        if self.retired.is_empty() {
            return None;
        }
        let writers = self.writers(knowledge);
        Some(writers.filter(|id| self.is_retired_by_all(*id)).collect())
    }

    /// Returns the events of `context` that belong to closed writers and that no replica has.
    ///
    /// Every replica may have retired a writer, by its position, without ever having heard of it.
    /// Such a writer has no surviving events.
    pub(crate) fn lost_of<C: Cell>(
        &self,
        replica: &MapReplica<Bytes, C>,
        context: &CausalContext,
    ) -> CausalContext {
        let closed = replica.closed();
        let of_unknown = context
            .ranges()
            .filter(|r| !closed.contains(r.replica) && self.is_retired_by_all(r.replica));
        let of_unknown: CausalContext = of_unknown.collect();
        let mut lost = of_unknown.difference(replica.knowledge().base());
        lost.join(&closed.lost_of(context));
        lost
    }

    /// Retires all previous incarnations if that is safe, so that they no longer hold tombstones
    /// back. Returns whether it did.
    ///
    /// A replica rejects messages of an incarnation as soon as its view has a later one. So a
    /// missing event of that incarnation can only come from a replica that had it by then. Once
    /// every replica has sent a complete reply under a view that includes this node's view, this
    /// node has all those events. No replica can receive another, because it would have to come
    /// from a fenced incarnation.
    pub(crate) fn retire_previous_incarnations(&mut self) -> bool {
        if self.has_retired_all() || !self.peers.all_complete_since(&self.view) {
            return false;
        }
        self.retired = self.successors().collect();
        self.is_unsaved = true;
        true
    }

    /// Takes over the retirements of a replica whose events this node has.
    pub(crate) fn inherit_retired(&mut self, retired: &Retired) {
        for (position, first) in retired {
            if self.view.current(*position) >= Some(*first) {
                let own = self.retired.entry(*position).or_insert(*first);
                *own = (*own).max(*first);
            }
        }
        self.is_unsaved = true;
    }

    /// Returns the current incarnations that have a predecessor, by position.
    fn successors(&self) -> impl Iterator<Item = (u32, ReplicaId)> + '_ {
        let currents = self.view.currents();
        currents.filter(|(_, id)| crate::api::incarnation_number(*id) > 0)
    }

    /// Returns whether no incarnation has appeared since the last retirement.
    ///
    /// A new incarnation may have brought more events of the retired ones on its disk.
    fn has_retired_all(&self) -> bool {
        let retired = self.retired.iter().map(|(position, id)| (*position, *id));
        retired.eq(self.successors())
    }

    /// Returns whether every replica has retired the incarnations before `first` at `position`.
    fn have_all_retired(&self, position: u32, first: ReplicaId) -> bool {
        self.has_retired_all() && self.peers.all_retired(position, first)
    }

    fn is_retired_by_all(&self, writer: ReplicaId) -> bool {
        let position = position_of(writer);
        let first = self.retired.get(&position);
        first.is_some_and(|first| writer < *first && self.have_all_retired(position, *first))
    }
}
