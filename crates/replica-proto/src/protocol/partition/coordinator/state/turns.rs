//! Taking turns on a contended key.
//!
//! The rules here only delay the start of a ballot or of a request, and each delay ends by itself.
//! They decide who makes progress, and safety depends on none of them.
//!
//! - After its round, a coordinator lets each competitor have one. If the next has no more work,
//!   the others wait about two round trips.
//! - A slow node's ballots and writes would always arrive below a busy coordinator's fence. A
//!   replica that refuses a node twice therefore starts no ballot until that node succeeds, or half
//!   a request timeout has passed.
//! - A stream of plain writes would abort every round. After such an abort, new ones wait for the
//!   coordinator's next write-back, for at most a quarter of their timeout. A request at level
//!   `One` or a pipelined write to another key ends that wait, and can so make atomic operations
//!   time out. A `Partition` without a `Node` never waits.

use bytes::Bytes;
use smallvec::SmallVec;
use std::collections::BTreeMap;

use crate::api::{Config, NodeId};

/// The most keys on which a partition waits for a slower node's write, and for its ballot.
pub(super) const MAX_CONTENDED_KEYS: usize = 1 << 10;

/// A wait for a slower node, whose ballots or writes keep arriving too late.
///
/// The time since the first attempt shows how long that node's rounds take, whether its link or its
/// disk is slow. Each further attempt therefore makes this node wait for twice that time.
#[derive(Debug, Clone, Copy)]
struct Debt {
    since_ms: u64,
    /// Until when this node waits.
    until_ms: u64,
    /// When this node stops waiting for good, because the other node may have stopped trying or can
    /// never succeed.
    end_ms: u64,
}

impl Debt {
    const fn new(config: &Config, now_ms: u64) -> Self {
        Self {
            since_ms: now_ms,
            until_ms: 0,
            end_ms: now_ms + config.request_timeout_ms / 2,
        }
    }

    /// Records a further attempt, and waits for at least `least_ms`.
    fn renew(&mut self, least_ms: u64, now_ms: u64) {
        let wait_ms = least_ms.max(2 * (now_ms - self.since_ms));
        self.until_ms = self.end_ms.min(now_ms + wait_ms);
    }
}

/// What a replica has refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attempted {
    Ballot,
    Write,
}

/// A node whose ballot or write this replica has refused.
#[derive(Debug)]
struct Refused {
    node: NodeId,
    debt: Debt,
    /// Whether this node has completed a round since the refusal. It waits for a ballot only then,
    /// so no two coordinators wait for each other.
    is_passed: bool,
}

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
    refused: Vec<Refused>,
}

impl Turns {
    /// Records that a ballot or a write of `node` has come too late.
    pub(crate) fn note_refusal(
        &mut self,
        (node, attempted): (NodeId, Attempted),
        config: &Config,
        now_ms: u64,
    ) {
        self.refused.retain(|it| now_ms < it.debt.end_ms);
        match self.refused.iter_mut().find(|it| it.node == node) {
            Some(refused) if refused.is_passed || attempted == Attempted::Write => {
                refused.debt.renew(0, now_ms);
            }
            Some(_) => {}
            None => self.refused.push(Refused {
                node,
                debt: Debt::new(config, now_ms),
                is_passed: false,
            }),
        }
    }

    /// Records that `node` has had its turn. Returns whether it had been refused.
    pub(crate) fn note_success(&mut self, node: NodeId) -> bool {
        let before = self.refused.len();
        self.refused.retain(|it| it.node != node);
        self.refused.len() < before
    }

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
        for refused in &mut self.refused {
            refused.is_passed = true;
        }
    }

    /// Records that `node` has written the event of its round back.
    pub(crate) fn end_other(&mut self, node: NodeId, now_ms: u64, turn_ms: u64) {
        self.note_rival(node);
        self.note_success(node);
        if let Some(position) = self.ahead.iter().position(|it| *it == node) {
            self.ahead.remove(position);
            self.until_ms = now_ms + turn_ms * self.ahead.len().max(1) as u64;
        }
    }

    /// Returns the time before which this node starts no ballot.
    pub(crate) fn waits_until_ms(&self) -> u64 {
        let debts = self.refused.iter().map(|it| it.debt.until_ms);
        let turns = (!self.ahead.is_empty()).then_some(self.until_ms);
        debts.chain(turns).max().unwrap_or(0)
    }

    /// Returns the time until which the order matters, even if no operation waits here.
    pub(crate) fn kept_until_ms(&self) -> u64 {
        let debts = self.refused.iter().map(|it| it.debt.end_ms);
        debts.fold(self.until_ms, u64::max)
    }
}

/// The keys on which a write has overtaken a ballot. New plain writes of such a key wait for the
/// write-back of that ballot's coordinator, because a stream of them would overtake every ballot.
#[derive(Debug, Default)]
pub(crate) struct Yielding {
    debts: BTreeMap<Bytes, (Debt, SmallVec<[NodeId; 4]>)>,
    has_released: bool,
}

impl Yielding {
    /// Makes the writes of `key` wait for `node`: for `least_ms`, or longer if an earlier wait was
    /// too short.
    pub(crate) fn begin(
        &mut self,
        (key, node): (&Bytes, NodeId),
        least_ms: u64,
        config: &Config,
        now_ms: u64,
    ) {
        if self
            .debts
            .get(key)
            .is_none_or(|(debt, _)| now_ms >= debt.end_ms)
            && self.debts.len() < MAX_CONTENDED_KEYS
        {
            self.debts
                .insert(key.clone(), (Debt::new(config, now_ms), SmallVec::new()));
        }
        if let Some((debt, nodes)) = self.debts.get_mut(key) {
            debt.renew(least_ms, now_ms);
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
    }

    /// Records a write-back of `node`. A faster coordinator's does not end the wait for a slower one.
    pub(crate) fn end(&mut self, key: &Bytes, node: NodeId) {
        if let Some((_, nodes)) = self.debts.get_mut(key) {
            nodes.retain(|it| *it != node);
            if nodes.is_empty() {
                self.debts.remove(key);
                self.has_released = true;
            }
        }
    }

    pub(crate) fn until_ms(&self, key: &Bytes) -> Option<u64> {
        self.debts.get(key).map(|(debt, _)| debt.until_ms)
    }

    pub(crate) fn forget_old(&mut self, now_ms: u64) {
        self.debts.retain(|_, (debt, _)| now_ms < debt.end_ms);
    }

    /// Returns whether a wait has ended early since the previous call.
    pub(crate) fn take_released(&mut self) -> bool {
        std::mem::take(&mut self.has_released)
    }
}
