//! Choosing replica IDs.

use crdt::ReplicaId;

use crate::api::identity::{incarnation_at, since_at};
use crate::api::{Policy, incarnation_number};
use crate::protocol::partition::context::Context;

/// Returns the ID of a replica of a new cluster, which has the incarnation number 0.
///
/// A node that has lost its data takes at least number 1. It therefore replaces this incarnation
/// even if none of its sources has heard of this one.
pub(super) fn first<P: Policy>(cx: &mut Context<P>) -> ReplicaId {
    crate::api::incarnation(cx.config.node, 0, cx.random_bits())
}

/// Returns the ID of a learner, which has the incarnation number 1.
///
/// A number above 0 makes every replica retire the previous incarnations again. The learner's copy
/// may bring more of their events.
pub(super) fn of_learner<P: Policy>(cx: &mut Context<P>) -> ReplicaId {
    unused(cx, 1)
}

/// Returns an ID whose number is one above the highest that this node's seat may have had.
pub(super) fn next<P: Policy>(cx: &mut Context<P>) -> ReplicaId {
    let position = cx.members.position(cx.config.node);
    let current = cx.members.view().current(position);
    let first = u16::from(since_at(position) > 0);
    let highest = current.map_or(first, incarnation_number);
    // After 65,535 losses of data, only the random bits distinguish incarnations.
    unused(cx, highest.saturating_add(1))
}

/// Returns an ID with a random number, for a gossip node. The number is never 0.
pub(super) fn random<P: Policy>(cx: &mut Context<P>) -> ReplicaId {
    let number = cx.random_bits() | 1;
    unused(cx, number)
}

/// Returns an ID with at least the given number that has no events in the local causal context.
///
/// Only a faulty peer can report events of an ID that is not in use yet. It could have used up all
/// counters of that ID, so such an ID is skipped.
fn unused<P: Policy>(cx: &mut Context<P>, number: u16) -> ReplicaId {
    let position = cx.members.position(cx.config.node);
    let random = cx.random_bits();
    let mut candidates = (number..=u16::MAX).flat_map(|number| {
        let bits = (0..=u16::MAX).map(move |step| random.wrapping_add(step));
        bits.map(move |bits| incarnation_at(position, number, bits))
    });
    let unused = candidates.find(|id| cx.local.knowledge().last_counter(*id) == 0);
    unused.unwrap_or(incarnation_at(position, number, random))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Config, Lww, NodeId};
    use crate::protocol::Now;
    use crdt::causal::{CausalContext, Dot};

    /// A faulty peer claims that all IDs with the next number have used up their counters.
    #[test]
    fn new_id_skips_the_ids_that_a_peer_has_reported_events_of() {
        let mut cx = Context::<Lww>::new(Config::new(NodeId(1), 3), 7, Now::default());
        let ids = (0..=u16::MAX).map(|random| crate::api::incarnation(NodeId(1), 1, random));
        let spent: CausalContext = ids.map(|id| Dot::new(id, u64::MAX)).collect();
        let listing = crdt::store::IntervalListing::new(
            crdt::store::Interval::all(),
            Vec::new(),
            spent.into(),
        );
        let listing = crdt::store::Listing::Interval(listing.expect("it is valid"));
        assert!(cx.local.join(&listing, cx.now, &mut cx.counters, |_| ()));
        assert_eq!(incarnation_number(unused(&mut cx, 1)), 2);
    }
}
