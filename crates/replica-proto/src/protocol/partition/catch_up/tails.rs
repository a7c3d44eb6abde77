//! Letting a peer ask for its next reply while the end of the previous one is still on its way.
//!
//! A distant link would otherwise be idle for a round trip after each reply. TCP then sends its whole
//! window at once, which overflows the queue at the bottleneck.
//!
//! The source therefore declares a reply ended before its last messages, the *tail*, and leaves the tail
//! out of its next reply to that peer. If the tail is lost, the reply after that one repeats it.

use bytes::Bytes;
use crdt::causal::CausalContext;
use crdt::store::Cut;
use litemap::LiteMap;
use std::ops::Range;

use crate::api::NodeId;

/// What the tail of a reply holds.
#[derive(Debug)]
pub(super) enum Tail {
    Events(CausalContext),
    Keys(Range<Cut<Bytes>>),
}

/// The tail of the latest reply to each peer. It has no time limit, because a slow link can take any time.
#[derive(Debug, Default)]
pub(crate) struct Tails(LiteMap<NodeId, Tail>);

/// Returns the position of the message that ends a reply of `count` messages. If the peer `lacks_more`,
/// about a third of them follow as the tail.
pub(super) const fn end_of(count: usize, lacks_more: bool) -> usize {
    let tail = if lacks_more { (count + 1) / 3 } else { 0 };
    count - tail - 1
}

impl Tails {
    pub(super) fn insert(&mut self, peer: NodeId, tail: Tail) {
        self.0.insert(peer, tail);
    }

    /// Takes the events that are on their way to `peer`.
    pub(super) fn take_events(&mut self, peer: NodeId) -> CausalContext {
        match self.0.remove(&peer) {
            Some(Tail::Events(events)) => events,
            _ => CausalContext::default(),
        }
    }

    /// Returns where the chunks for `peer` go on, now that it asks for those from `start`.
    pub(super) fn take_start(&mut self, peer: NodeId, start: &Cut<Bytes>) -> Cut<Bytes> {
        match self.0.remove(&peer) {
            Some(Tail::Keys(keys)) if keys.contains(start) => keys.end,
            _ => start.clone(),
        }
    }

    /// Forgets the tail for `peer`, which a change of the connection may have lost.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.0.remove(&peer);
    }
}
