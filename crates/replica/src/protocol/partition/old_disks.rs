//! Disks and machines that come back after others have taken their place.
//!
//! What they alone hold may have been given up for lost, and the tombstones above it forgotten. So it must not spread: who brings data
//! from under an earlier name shows no entry until its sources have said whom they have retired, and who holds what is lost gives up
//! everything.

use crdt::{Closed, Dot, DotStore as _, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

use super::Partition;
use crate::Policy;
use crate::protocol::message::SyncAnswer;

impl<P: Policy> Partition<P> {
    /// Compares what a node in quarantine has brought with what a peer has of the writers that it has retired. On the word of that peer
    /// another may have closed them; and one that nobody has heard of is never closed by name.
    ///
    /// A peer that has not retired a writer has given no such word, and now will not before it has all that is here.
    pub(super) fn check_old_data(&mut self, answer: &SyncAnswer<P::Cell>) {
        if !self.is_in_quarantine() {
            return;
        }
        let retired = self.writers().filter(|id| is_among(&answer.retired, *id));
        let mut as_if_closed = Closed::default();
        for writer in retired.collect::<BTreeSet<_>>() {
            as_if_closed.record(writer, answer.knowledge.base());
        }
        self.give_up_if_lost(&as_if_closed);
    }

    /// Gives up everything if there is more here than these writers have left.
    pub(super) fn give_up_if_lost(&mut self, closed: &Closed) {
        if self.holds_what_is_lost(closed) {
            self.counters.old_disks_given_up += 1;
            self.give_up_everything();
        }
    }

    /// Whether this node has seen an event that was given up for lost: its disk is from before its writer was closed, and
    /// of a node that has lost its data since. What it holds may have been changed by that event, and by no other
    /// sign would anybody know, as all events of the writer count as known from now on.
    ///
    /// Who has retired the writer knows no more of it than everybody.
    fn holds_what_is_lost(&self, closed: &Closed) -> bool {
        let news = closed.writers().filter(|writer| {
            !self.replica.closed().contains(*writer) && !is_among(&self.retired, *writer)
        });
        let news: BTreeSet<ReplicaId> = news.collect();
        if news.is_empty() {
            return false;
        }
        let knowledge = self.replica.knowledge();
        let base = knowledge.base().ranges();
        let known = base.filter(|range| news.contains(&range.replica)).collect();
        // An exception may name an event of another key, which nobody needs to have held.
        let is_lost = |dot: Dot| news.contains(&dot.replica) && !closed.left().contains(dot);
        !closed.lost_of(&known).is_empty()
            || knowledge.exceptions().any(|(keys, _)| {
                let mut cells = self.replica.map().within(&keys);
                cells.any(|(_, cell)| cell.dots().any(is_lost))
            })
    }
}

/// Whether a writer is retired, given the first of each position that is not.
fn is_among(retired: &BTreeMap<u32, ReplicaId>, writer: ReplicaId) -> bool {
    let first = retired.get(&crate::node_of(writer).0);
    first.is_some_and(|first| writer < *first)
}
