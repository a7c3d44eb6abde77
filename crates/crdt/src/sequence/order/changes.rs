//! Compares the orders from before and after a join.

use core::iter;

use super::Order;
use crate::sequence::run::{first, last, plus, range};
use crate::{CausalContext, DotRange};

impl Order {
    /// Returns `true` if this order has all nodes of `old`, in the same sequence. Only the nodes
    /// `touched` may have lost an event.
    pub(in crate::sequence) fn extends(&self, old: &Self, touched: &CausalContext) -> bool {
        let declared: CausalContext = self.pieces(touched).map(|(nodes, _)| nodes).collect();
        let mut parents = old.missing.iter();
        declared == *touched && parents.all(|node| self.spans.find(*node).is_none())
    }

    /// Splits `nodes` into pieces that are adjacent in the order, and tells whether each is
    /// visible. Skips the nodes that are not declared.
    pub(in crate::sequence) fn pieces(
        &self,
        nodes: &CausalContext,
    ) -> impl Iterator<Item = (DotRange, bool)> {
        nodes.ranges().flat_map(move |nodes| {
            let mut next = first(nodes);
            iter::from_fn(move || {
                while next <= last(nodes) {
                    let most = u16::try_from(nodes.last - next.counter + 1).unwrap_or(u16::MAX);
                    let Some((at, offset)) = self.spans.find(next) else {
                        next = plus(next, self.spans.gap(next, most).max(1));
                        continue;
                    };
                    let span = self.spans.get(at);
                    let piece = range(next, most.min(span.len - offset));
                    next = plus(last(piece), 1);
                    return Some((piece, span.is_visible()));
                }
                None
            })
        })
    }
}
