//! Compares the orders from before and after a join.

use super::{Chain, Order};
use crate::causal::{CausalContext, DotRange};
use crate::sequence::run::{plus, range};

impl Order {
    /// Returns `true` if this order has all nodes of `old` in the same sequence, and no node has
    /// exchanged its character. Only the nodes `touched` may have gained or lost an event.
    pub(in crate::documents::sequence) fn extends(
        &self,
        old: &Self,
        touched: &CausalContext,
    ) -> bool {
        let mut chains = touched.ranges().flat_map(|nodes| old.chains(nodes));
        chains.all(|chain| self.keeps(old, chain))
            && old.missing.iter().all(|node| self.find(*node).is_none())
    }

    /// Returns `true` if a node lacks its parent.
    pub(in crate::documents::sequence) fn has_orphans(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Returns `true` if none of `nodes` is declared, and no node lacks its parent.
    pub(in crate::documents::sequence) fn is_complete_without(&self, nodes: DotRange) -> bool {
        self.missing.is_empty() && self.chains(nodes).next().is_none()
    }

    /// Splits `nodes` into pieces that are adjacent in the order, and tells whether each is
    /// visible. Skips the nodes that are not declared.
    pub(in crate::documents::sequence) fn pieces(
        &self,
        nodes: &CausalContext,
    ) -> impl Iterator<Item = (DotRange, bool)> {
        let chains = nodes.ranges().flat_map(|nodes| self.chains(nodes));
        chains.map(|chain| (range(chain.node, chain.len), chain.is_visible))
    }

    /// Returns `true` if this order has the chain `rest` of `old`, and agrees on it.
    fn keeps(&self, old: &Self, mut rest: Chain) -> bool {
        while rest.len > 0 {
            let Ok(chain @ Chain { len, .. }) = self.locate(rest.node, rest.len) else {
                return false;
            };
            if !self.agrees(chain, old.anchor(rest), old.text_of(Chain { len, ..rest })) {
                return false;
            }
            rest.node = plus(rest.node, len);
            rest.offset += len;
            rest.len -= len;
        }
        true
    }
}
