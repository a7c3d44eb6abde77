//! The replica's side of sloppy quorums. [`StandIn`](crate::StandIn) is the other side.
//!
//! A replica never joins a hint. It applies the hinted write as if a client had sent it again: with a
//! dot of its own, and only above its horizon. The caller's timestamp makes that idempotent. So a
//! late hint cannot bring back a deleted value, and a hint outlives its coordinator's incarnation.

use bytes::Bytes;
use crdt::{Dot, Listing};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::Partition;
use crate::{ClockKind, HintMessage, Level, Message, NodeId, Policy, StoreListing};

/// After this many retransmissions, a sloppy read returns what it has.
const MAX_RESENDS: u8 = 3;

/// What a sloppy read waits for besides replicas.
#[derive(Debug, Default)]
pub(super) struct SloppyRead {
    /// The stand-ins that have yet to reply; `None` until they have been asked.
    stand_ins: Option<BTreeSet<NodeId>>,
    resends: u8,
}

impl SloppyRead {
    pub(super) fn is_waiting(&self) -> bool {
        self.stand_ins.as_ref().is_some_and(|all| !all.is_empty())
    }
}

impl<P: Policy> Partition<P> {
    /// Returns the reachable nodes that are not replicas of this partition.
    pub(super) fn stand_ins(&self) -> impl Iterator<Item = NodeId> + '_ {
        let nodes = self.config.nodes;
        // Each partition starts at another node, which spreads the hints.
        let first = self.config.partition.0 % nodes;
        let all = (0..nodes).map(move |i| NodeId(1 + (first + i) % nodes));
        all.filter(|node| !self.is_owner(*node) && !self.unreachable_stand_ins.contains(node))
    }

    /// Returns how many stand-ins may count towards a write at `level`.
    pub(super) fn stand_ins_for(&self, level: Level) -> usize {
        match level {
            Level::Sloppy => self.stand_ins().count(),
            _ => 0,
        }
    }

    pub(super) fn note_stand_in_reachable(&mut self, node: NodeId, reachable: bool) {
        if self.config.clock != ClockKind::Caller || self.is_owner(node) {
            return;
        }
        match reachable {
            true => self.unreachable_stand_ins.remove(&node),
            false => self.unreachable_stand_ins.insert(node),
        };
    }

    /// Asks up to `count` stand-ins to keep a write.
    pub(super) fn send_hints(
        &mut self,
        dot: Dot,
        listing: &Arc<StoreListing<P::Cell>>,
        count: usize,
    ) {
        // A hint that no replica could apply must not count.
        if count == 0 || hinted_write::<P>(listing).is_none() {
            return;
        }
        for node in self.stand_ins().take(count).collect::<Vec<_>>() {
            let listing = Arc::clone(listing);
            self.send(node, Message::Hint(HintMessage::Keep { dot, listing }));
        }
    }

    /// Asks the stand-ins for their hints, and makes the read wait for their replies.
    pub(super) fn ask_stand_ins(&mut self, read: u64) {
        let nodes: BTreeSet<NodeId> = self.stand_ins().collect();
        let Some(pending) = self.reads.reads.get_mut(&read) else {
            return;
        };
        let key = pending.key.clone();
        pending.sloppy.stand_ins = Some(nodes.clone());
        for node in nodes {
            let key = key.clone();
            self.send(node, Message::Hint(HintMessage::Read { read, key }));
        }
    }

    /// Makes a sloppy read wait for fewer nodes, because some have not replied in time.
    ///
    /// The first timeout asks the stand-ins, as a replica may be down. Later timeouts settle for a read
    /// quorum, and finally for the replies that have arrived.
    pub(super) fn relax_read(&mut self, read: u64, is_last_chance: bool) {
        let Some(pending) = self.reads.reads.get_mut(&read) else {
            return;
        };
        pending.sloppy.resends = pending.sloppy.resends.saturating_add(1);
        pending.needed = match is_last_chance || pending.sloppy.resends >= MAX_RESENDS {
            true => 1,
            false => pending.needed.min(self.config.read_quorum as usize),
        };
        match &mut pending.sloppy.stand_ins {
            Some(silent) => silent.clear(),
            None if !is_last_chance => self.ask_stand_ins(read),
            None => {}
        }
        self.finish_read(read);
    }

    pub(super) fn handle_hint(&mut self, from: NodeId, message: HintMessage<P::Cell>) {
        let is_stand_in = (1..=self.config.nodes).contains(&from.0) && !self.is_owner(from);
        if self.config.clock != ClockKind::Caller || !is_stand_in || !self.is_ready() {
            return;
        }
        match message {
            HintMessage::Kept { dot } => self.note_kept(from, dot),
            HintMessage::HandOff { number, listing } => {
                if let Some(key) = self.apply_hint(&listing) {
                    self.send(from, Message::Hint(HintMessage::HandedOff { key, number }));
                }
            }
            HintMessage::ReadAnswer { read, listing } => {
                if let Some(listing) = listing {
                    self.apply_hint(&listing);
                }
                let pending = self.reads.reads.get_mut(&read);
                let awaited = pending.and_then(|p| p.sloppy.stand_ins.as_mut());
                if awaited.is_some_and(|nodes| nodes.remove(&from)) {
                    self.finish_read(read);
                }
            }
            _ => {}
        }
    }

    /// Returns the hint's key, unless the hint is not a write to this partition.
    fn apply_hint(&mut self, listing: &StoreListing<P::Cell>) -> Option<Bytes> {
        let (key, write) = hinted_write::<P>(listing)?;
        if self.config.placement().partition_of(key) != self.config.partition {
            return None;
        }
        let held = self.replica.map().get(key).and_then(P::write_of);
        if held.as_ref() != Some(&write) {
            self.write_unawaited(key.clone(), write);
        }
        Some(key.clone())
    }
}

fn hinted_write<P: Policy>(listing: &StoreListing<P::Cell>) -> Option<(&Bytes, P::Write)> {
    match listing {
        Listing::Key(listing) => Some((listing.key(), P::write_of(listing.cell())?)),
        Listing::Interval(_) => None,
    }
}
