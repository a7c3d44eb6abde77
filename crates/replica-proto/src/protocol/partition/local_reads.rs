//! Reads that send no message and change nothing, so that a driver can run them under a shared lock.
//!
//! Each is a shortcut with the result that [`handle_request`](Partition::handle_request) would have.
//! Where that is not certain, it returns `None`, and the driver makes the request.
//!
//! Such a read can overtake a write that its caller has started but not awaited. Readers still
//! update the lock's counter, so they scale less well than those of a lock-free map.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell as _};

use super::Partition;
use super::coordinator::{replicas_needed, sessions};
use crate::api::session::epochs;
use crate::api::{ClockKind, Level, Met, NodeId, Outcome, Policy, Session};

/// Which changes of a partition its driver has committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Committed {
    /// All changes.
    All,
    /// The changes of the key that is read. A crash may lose others, so a session must not rely on
    /// those.
    Key,
}

impl<P: Policy> Partition<P> {
    /// Returns how many replicas, including this one, must have the same state of `key` to complete
    /// a read at `level`. Returns `None` if the read has further steps, or would fail.
    #[doc(hidden)]
    pub fn replicas_for_read(&self, key: &[u8], level: Level) -> Option<usize> {
        let config = &self.cx.config;
        if !self.counts_in_reads() || key.len() > config.max_key_bytes {
            return None;
        }
        match level {
            Level::One => Some(1),
            _ if self.cx.is_gossip() => None,
            Level::Quorum | Level::All => Some(replicas_needed(config, level, config.read_quorum)),
            // If all replicas reply, the read asks no stand-in.
            Level::Sloppy if config.clock == ClockKind::Caller => {
                Some(config.replication_factor as usize)
            }
            Level::Sloppy | Level::Linearizable => None,
        }
    }

    /// Returns the other replicas.
    #[doc(hidden)]
    pub fn peer_ids(&self) -> &[NodeId] {
        self.cx.peers().ids()
    }

    /// Returns whether this replica would reply to a read of `coordinator`, and neither would learn
    /// of a new incarnation from that.
    #[doc(hidden)]
    pub fn would_reply_to(&self, coordinator: &Self) -> bool {
        self.counts_in_reads()
            && self.epoch() == coordinator.epoch()
            && self.view() == coordinator.view()
    }

    /// Returns the outcome of a read at `level`, for which `replicas` replicas have the local state
    /// of `key`. Returns `None` if the key may have expired.
    #[doc(hidden)]
    pub fn agreed_outcome(
        &self,
        key: &Bytes,
        level: Level,
        replicas: usize,
    ) -> Option<Outcome<P::Cell>> {
        let may_have_expired =
            P::EXPIRES && self.cx.local.cell(key).and_then(P::deadline).is_some();
        let met = Met {
            level,
            session: false,
        };
        (!may_have_expired).then(|| sessions::read_outcome(&self.cx, key, None, (replicas, met), 0))
    }

    /// Completes a read that needs only this replica, and records it in `session` as
    /// [`Session::note_per_key`] would.
    ///
    /// Returns `None` and changes nothing unless the key has a last-writer-wins value without a
    /// deadline, and this replica has all that the session has seen of the partition.
    #[doc(hidden)]
    pub fn read_in_session(
        &self,
        key: &[u8],
        session: &mut Session,
        committed: Committed,
    ) -> Option<&P::Cell> {
        let cx = &self.cx;
        let partition = cx.config.partition;
        let cell = cx.local.cell(key)?;
        if !P::Cell::PROVES_ITSELF || !cell.is_visible() || P::deadline(cell).is_some() {
            return None;
        }
        let is_here = |seen: &CausalContext| {
            let events = epochs::without(seen, cx.members.epoch());
            let base = cx.local.knowledge().base();
            base.includes(events.as_ref().unwrap_or(seen)) && sessions::lost(cx, seen).is_none()
        };
        // The first read in a new epoch is a normal request, which adds the epoch to the session
        // after the commit.
        let epoch = cx.members.assignment().map_or(0, |it| it.session_epoch);
        let token = session.token();
        if !token.seen_in(partition).all(is_here)
            || !token.has_read_epoch(partition, epoch)
            || !session.has_room_for_dots()
        {
            return None;
        }

        let stable = cx.members.stable();
        let time = P::time_of(cell).unwrap_or_default();
        session.note_value(partition, key, cell, time, stable);
        // `stable` counts this replica's own events, which are only safe once they are committed.
        if committed == Committed::All {
            session.token_mut().prune_if_stable(partition, stable);
        }
        Some(cell)
    }

    /// Iterates over the keys whose changes [`take_batch`](Self::take_batch) would encode.
    pub(crate) fn changed_unsaved_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.cx.local.changed_unsaved_keys()
    }

    fn counts_in_reads(&self) -> bool {
        self.lifecycle.is_ready() && self.is_owner()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Command, Config, Request, RequestId};
    use crate::protocol::{Now, Output};

    fn deliver(sender: &mut Partition, receiver: &mut Partition) {
        for output in sender.take_ready().outputs {
            if let Output::Send { to, envelope } = output
                && to == receiver.config().node
            {
                receiver.handle_message(sender.config().node, envelope, Now::default());
            }
        }
    }

    #[test]
    fn replica_that_has_lost_its_data_takes_no_part_in_a_read() {
        let config = |node| Config::new(NodeId(node), 3);
        let serving = |node| Partition::bootstrap(config(node), 1, Now::default());
        let mut coordinator: Partition = serving(1).expect("a valid configuration");
        let mut peer = serving(2).expect("a valid configuration");
        assert_eq!(coordinator.replicas_for_read(b"k", Level::Quorum), Some(2));
        assert!(!peer.would_reply_to(&coordinator), "they have not met");
        let get = Request::new(Command::get("k".into()), Level::Quorum);
        coordinator.handle_request(RequestId(1), get, Now::default());
        deliver(&mut coordinator, &mut peer);
        deliver(&mut peer, &mut coordinator);
        assert!(peer.would_reply_to(&coordinator));

        let empty =
            Partition::recover(config(2), 1, Now::default()).expect("a valid configuration");
        assert_eq!(empty.replicas_for_read(b"k", Level::One), None);
        assert!(!empty.would_reply_to(&coordinator));
    }
}
