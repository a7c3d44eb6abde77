//! The trait for querying which events a replica has seen.

use crate::causal::ranges::Ranges;
use crate::causal::{CausalContext, Dot, DotRange, ReplicaId};

/// A read-only set of events that a replica has seen.
///
/// Joins use this trait to query a causal context without depending on how it is stored. For
/// example, [`CausalContext`] implements it, and so does [`Known`](crate::store::Known), the causal
/// context of one map key.
pub trait Knows {
    /// Returns `true` if the event `dot` has been seen.
    fn knows(&self, dot: Dot) -> bool;

    /// Returns all seen events as one [`CausalContext`], if they are stored in that form.
    ///
    /// This is an optimisation. With a context, a large store can look up the few events of a small
    /// delta instead of testing each of its own events.
    fn as_context(&self) -> Option<&CausalContext> {
        None
    }

    /// Returns `true` if at least one event in `range` has been seen.
    fn knows_any(&self, range: DotRange) -> bool {
        if range.first == range.last {
            return self.knows(Dot::new(range.replica, range.first));
        }
        let events: CausalContext = core::iter::once(range).collect();
        self.unknown_of(&events) != events
    }

    /// Returns a bitmask of which of 64 consecutive events of `replica` have been seen.
    ///
    /// Bit `i`, counted from the least significant bit, stands for counter `first + i`. Bits for
    /// counters above `u64::MAX` are zero.
    fn mask(&self, replica: ReplicaId, first: u64) -> u64 {
        (0..64).fold(0, |mask, bit| {
            let counter = first.checked_add(bit);
            let known = counter.is_some_and(|c| self.knows(Dot::new(replica, c)));
            mask | (u64::from(known) << bit)
        })
    }

    /// Iterates over inclusive counter ranges that cover all seen events of `replica`.
    ///
    /// The ranges are ascending and disjoint. They may also cover events that have not been seen.
    fn spans(&self, replica: ReplicaId) -> impl Iterator<Item = (u64, u64)> {
        let context = self.as_context();
        let ranges = context.and_then(|c| c.of(replica)).map(Ranges::as_slice);
        let all = context.is_none().then_some((1, u64::MAX));
        let ranges = ranges.unwrap_or_default().iter();
        ranges.map(|r| (r.first, r.last)).chain(all)
    }

    /// Returns the subset of `events` that has not been seen.
    ///
    /// The default implementation works on whole ranges if [`as_context`](Self::as_context) returns
    /// a context, and tests each event otherwise.
    fn unknown_of(&self, events: &CausalContext) -> CausalContext {
        match self.as_context() {
            Some(seen) => events.difference(seen),
            None => events.dots().filter(|dot| !self.knows(*dot)).collect(),
        }
    }
}
