//! Taking turns on a contended key.
//!
//! The rules here only delay the start of a ballot or of a request, and each delay ends by itself.
//! They decide who makes progress, and safety depends on none of them.

use bytes::Bytes;
use smallvec::SmallVec;
use std::collections::BTreeMap;

use crate::api::NodeId;

/// The most keys whose plain writes wait at one time.
const MAX_YIELDING_KEYS: usize = 1 << 10;

/// The order of the coordinators that run ballots on one key.
///
/// After its round, a coordinator lets each rival have one. Busy coordinators thus form a cycle, in
/// which one write-back starts the next ballot.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    /// The coordinators that have wanted the key since this node's last round.
    rivals: SmallVec<[NodeId; 4]>,
    /// The rivals whose rounds precede this node's next one.
    ahead: SmallVec<[NodeId; 4]>,
    /// When this node stops waiting for those rounds. A rival may have nothing more to do.
    until_ms: u64,
}

impl Turns {
    pub(crate) fn note_rival(&mut self, node: NodeId) {
        if !self.rivals.contains(&node) {
            self.rivals.push(node);
        }
    }

    /// Iterates over the rivals, including those that have missed their turn.
    pub(crate) fn rivals(&self) -> impl Iterator<Item = NodeId> {
        let missed = self.ahead.iter().filter(|node| !self.rivals.contains(node));
        self.rivals.iter().chain(missed).copied()
    }

    /// Records that this node has completed a round. A rival's round takes up to `turn_ms`.
    pub(crate) fn end_own(&mut self, now_ms: u64, turn_ms: u64) {
        self.ahead = std::mem::take(&mut self.rivals);
        self.until_ms = now_ms + turn_ms * self.ahead.len() as u64;
    }

    /// Records that `node` has written the event of its round back.
    pub(crate) fn end_other(&mut self, node: NodeId, now_ms: u64, turn_ms: u64) {
        self.note_rival(node);
        if let Some(position) = self.ahead.iter().position(|it| *it == node) {
            self.ahead.remove(position);
            self.until_ms = now_ms + turn_ms * self.ahead.len().max(1) as u64;
        }
    }

    /// Returns the time before which this node starts no ballot.
    pub(crate) fn waits_until_ms(&self) -> u64 {
        if self.ahead.is_empty() {
            0
        } else {
            self.until_ms
        }
    }

    /// Returns the time until which the order matters, even if no operation waits here.
    pub(crate) const fn kept_until_ms(&self) -> u64 {
        self.until_ms
    }
}

/// The keys on which a write has overtaken a ballot. New plain writes of such a key wait for the
/// next write-back, because a stream of them would overtake every ballot.
#[derive(Debug, Default)]
pub(crate) struct Yielding {
    until_ms: BTreeMap<Bytes, u64>,
    has_released: bool,
}

impl Yielding {
    /// Makes the writes of `key` wait, at most until `until_ms`.
    pub(crate) fn begin(&mut self, key: &Bytes, until_ms: u64) {
        if self.until_ms.len() < MAX_YIELDING_KEYS {
            self.until_ms.insert(key.clone(), until_ms);
        }
    }

    pub(crate) fn end(&mut self, key: &Bytes) {
        self.has_released |= self.until_ms.remove(key).is_some();
    }

    pub(crate) fn until_ms(&self, key: &Bytes) -> Option<u64> {
        self.until_ms.get(key).copied()
    }

    pub(crate) fn forget_old(&mut self, now_ms: u64) {
        self.until_ms.retain(|_, until_ms| *until_ms > now_ms);
    }

    /// Returns whether a wait has ended early since the previous call.
    pub(crate) fn take_released(&mut self) -> bool {
        std::mem::take(&mut self.has_released)
    }
}
