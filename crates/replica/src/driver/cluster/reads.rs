//! Completes a read under shared locks, by looking at the replicas instead of sending messages.
//!
//! This is the usual case of a quorum read, in which every reply has the coordinator's digest. Such
//! a read changes nothing. Any other read becomes a request, which also repairs the replicas.

use crdt::causal::live_digest;

use super::engine::Engine;
use super::shard::Shard;
use super::writes::has_same_writes;
use replica_proto::api::{Level, Policy};
use replica_proto::protocol::Partition;

impl<P: Policy> Engine<P> {
    /// Calls `see` with the partition of `shard` and the number of replicas that `level` needs, if
    /// that many replicas have the same state of `key`. Returns `None` if the read must run as an
    /// ordinary request.
    pub(super) fn see_agreed<T>(
        &self,
        shard: &Shard<P>,
        key: &[u8],
        level: Level,
        see: impl FnOnce(&Partition<P>, usize) -> Option<T>,
    ) -> Option<T> {
        let state = shard.look();
        let own = state.partition.as_ref()?;
        let needed = own.replicas_for_read(key, level)?;
        if needed > 1 && self.agreeing_replicas(shard, own, key)? < needed {
            return None;
        }
        see(own, needed)
    }

    /// Counts the replicas that have the same state of `key` as `own`, including `own`. A busy one
    /// does not count. Returns `None` if one differs, or if messages would not arrive at once.
    fn agreeing_replicas(&self, shard: &Shard<P>, own: &Partition<P>, key: &[u8]) -> Option<usize> {
        if !self.delivers_at_once() {
            return None;
        }
        let peers =
            || (own.peer_ids().iter()).map(|peer| self.shard(*peer, own.config().partition));
        let changes: Option<u64> = peers().map(|it| Some(it?.agreement.changes())).sum();
        let changes = changes?;
        if shard.agreement.holds(changes) {
            return Some(own.peer_ids().len() + 1);
        }

        let digest_at = |it: &Partition<P>| it.replica().map().get(key).map_or(0, live_digest);
        let mut agreeing = 1;
        let mut equal = 0;
        for peer in peers() {
            if let Some(state) = peer?.try_look()
                && let Some(other) = state.partition.as_ref()
                && other.would_reply_to(own)
            {
                if has_same_writes(other, own) {
                    equal += 1;
                } else if digest_at(other) != digest_at(own) {
                    return None;
                }
                agreeing += 1;
            }
        }
        // If a peer has changed since `changes` was read, the record is harmless: it will never match.
        if equal == own.peer_ids().len() {
            shard.agreement.note_agreed(changes);
        }
        Some(agreeing)
    }
}
