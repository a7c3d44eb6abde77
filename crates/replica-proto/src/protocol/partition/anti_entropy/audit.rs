//! Audits: periodic checksum comparisons that detect a corrupt replica.
//!
//! Anti-entropy compares causal contexts, never content. An entry that is corrupted on disk or in
//! memory is therefore never fetched again. So each replica periodically sends a checksum of its
//! visible entries with a digest of its causal context. Equal digests imply equal checksums (I3).
//!
//! A replica that disagrees with a majority of all replicas is corrupt. It discards its data and
//! recovers from the others. Without such a majority, each replica reports the peers that it
//! disagrees with, and an operator decides.
//!
//! Each audit hashes all entries, because a running checksum would make every write hash the old
//! value. A busy partition rarely has equal contexts to compare. An entry that the disk has lost
//! looks deleted, and read repair can spread that, so a storage backend must detect missing rows.

use crdt::ReplicaId;
use litemap::LiteMap;

use crate::api::{NodeId, Policy, node_of};
use crate::protocol::checksum;
use crate::protocol::message::Message;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::Membership;

/// A majority of the replicas agree on a checksum that differs from this node's.
#[derive(Debug)]
pub(crate) struct Corrupt;

#[derive(Debug, Default)]
pub(crate) struct Audits {
    /// When the next audit is due. `None` until the first tick.
    next_ms: Option<u64>,
    /// The local digest and checksum, as last computed.
    own: Option<(u128, u128)>,
    /// The incarnation, digest and checksum that each peer reported last.
    reported: LiteMap<NodeId, (ReplicaId, u128, u128)>,
}

impl Audits {
    /// Returns the peers that have the same causal context as this node but different data.
    pub(crate) fn disagreeing(&self, members: &Membership) -> Vec<NodeId> {
        let Some((digest, own)) = self.own else {
            return Vec::new();
        };
        let others = self.reported_for(members, digest);
        let others = others.filter(|(_, sum)| *sum != own);
        others.map(|(node, _)| node).collect()
    }

    /// Sends the local checksum to all peers if an audit is due.
    ///
    /// The checksum takes time linear in the number of entries, so the audits of a node's
    /// partitions are spread over the interval.
    pub(super) fn send_if_due<P: Policy>(&mut self, cx: &mut Context<P>) {
        let interval_ms = cx.config.audit_interval_ms;
        let now_ms = cx.now.elapsed_ms;
        if interval_ms == 0 {
            return;
        }
        let due_ms = *self.next_ms.get_or_insert_with(|| {
            let index = u64::from(cx.config.partition.0);
            now_ms + interval_ms.saturating_mul(index) / u64::from(cx.config.partitions)
        });
        if now_ms < due_ms {
            return;
        }
        self.next_ms = Some(now_ms + interval_ms);
        self.own = None;
        let digest = cx.local.digest();
        let checksum = self.own_checksum(cx, digest);
        cx.send_to_peers(&Message::Audit { digest, checksum });
    }

    /// Compares a peer's checksum with the local one.
    pub(crate) fn compare<P: Policy>(
        &mut self,
        cx: &mut Context<P>,
        sender: ReplicaId,
        digest: u128,
        checksum: u128,
    ) -> Result<(), Corrupt> {
        if cx.config.audit_interval_ms == 0 {
            return Ok(());
        }
        self.reported
            .insert(node_of(sender), (sender, digest, checksum));
        if digest != cx.local.digest() {
            return Ok(());
        }
        if self.own_checksum(cx, digest) == checksum {
            cx.counters.audits_passed += 1;
            return Ok(());
        }
        cx.counters.audits_failed += 1;
        let reported = self.reported_for(&cx.members, digest);
        let agreeing = reported.filter(|(_, sum)| *sum == checksum).count();
        if 2 * agreeing > cx.config.replication_factor as usize {
            Err(Corrupt)
        } else {
            Ok(())
        }
    }

    /// Returns the checksums that current incarnations have reported with `digest`.
    fn reported_for(
        &self,
        members: &Membership,
        digest: u128,
    ) -> impl Iterator<Item = (NodeId, u128)> {
        let all = self.reported.iter();
        all.filter(move |(_, (id, theirs, _))| *theirs == digest && !members.is_fenced(*id))
            .map(|(node, (_, _, checksum))| (*node, *checksum))
    }

    fn own_checksum<P: Policy>(&mut self, cx: &Context<P>, digest: u128) -> u128 {
        match self.own {
            Some((of, checksum)) if of == digest => checksum,
            _ => {
                let checksum = checksum(cx.local.replica().map());
                self.own = Some((digest, checksum));
                checksum
            }
        }
    }
}
