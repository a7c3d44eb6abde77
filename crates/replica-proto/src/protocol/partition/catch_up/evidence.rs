//! What a reply carries besides entries, and what it proves to its receiver.
//!
//! Recoveries, the purging of tombstones and layout changes all wait for such proofs. A
//! [complete](Extent::Complete) reply proves that its receiver has everything that the source had.

use bytes::Bytes;
use crdt::store::{Claim, Knowledge, Listing, MapReplica};
use std::sync::Arc;

use crate::api::Policy;
use crate::protocol::message::{Extent, Message, StoreListing, SyncAnswer};
use crate::protocol::partition::dispatch::Origin;
use crate::protocol::partition::membership::Copied;
use crate::protocol::partition::{Partition, State};

impl<P: Policy> Partition<P> {
    /// Builds the reply to a request from the peer with the boot ID `life`.
    pub(super) fn answer_with(
        &mut self,
        origin: &Origin<'_>,
        life: u64,
        listings: Vec<StoreListing<P::Cell>>,
        extent: Extent,
        is_continued: bool,
    ) -> Message<P::Cell> {
        if extent == Extent::Complete && listings.is_empty() && self.state() == State::Leaving {
            let last_write = self.cx.local.replica().own_counter();
            self.switch.note_handed_over(origin.from, last_write);
        }
        let cx = &mut self.cx;
        let is_ready = self.lifecycle.is_ready();
        let mut promises = None;
        if extent == Extent::Complete && is_ready && !cx.is_gossip() {
            promises = Some(self.gc.promise(cx));
        }
        let operations = &self.coordinator.writes.operations;
        let answer = SyncAnswer {
            to: origin.sender,
            life,
            reconciled: is_ready,
            returning: self.lifecycle.has_data_without_serving(),
            knowledge: if cx.is_gossip() {
                Arc::new(gossip_context::<P>(cx.local.replica(), &listings))
            } else {
                Arc::new(cx.local.knowledge().clone())
            },
            listings,
            extent,
            is_continued,
            promises,
            retired: cx.members.retired().clone(),
            closed: Arc::clone(cx.local.replica().closed()),
            operations: if extent == Extent::KnowledgeOnly {
                operations.latest(cx.config.operation_memory)
            } else {
                Vec::new()
            },
            unix_ms: cx.local.clock().unix_ms(cx.now).unwrap_or_default(),
            wall_clock_ms: 0,
            fence: cx.fences.highest(),
        };
        self.message_for(answer)
    }

    /// Adds what the requester needs besides `answer`.
    fn message_for(&self, mut answer: SyncAnswer<P::Cell>) -> Message<P::Cell> {
        let cx = &self.cx;
        if cx.members.epoch() > 0 && answer.extent == Extent::KnowledgeOnly {
            let (fence, fences) = cx.fences.hand_over();
            answer.fence = fence;
            return Message::Handover {
                answer: Box::new(answer),
                is_sealed: self.lifecycle.is_sealed(),
                fences,
            };
        }
        if P::EXPIRES || P::OFFERS_ATOMIC {
            answer.wall_clock_ms = cx.now.unix_ms;
        }
        Message::SyncAnswer(answer)
    }

    /// Records what a merged reply proves.
    pub(super) fn note_merged(&mut self, origin: &Origin<'_>, answer: &SyncAnswer<P::Cell>) {
        let is_rebuilt = self
            .lifecycle
            .recovery()
            .is_some_and(|recovery| recovery.has_only_fetched_data(&self.cx));
        if is_rebuilt || matches!(self.state(), State::Copying | State::Entering) {
            self.close_writers_that_others_closed();
        }
        let cx = &mut self.cx;
        let Origin { from, sender, .. } = *origin;
        if let Some(promises) = &answer.promises {
            self.gc.merge(promises);
        }
        // A rejoining peer may know less than it did before its restart.
        if answer.extent == Extent::Complete && !answer.returning && !cx.is_gossip() {
            cx.members.peers.note_complete(from, sender, origin.view);
        }
        if answer.extent == Extent::Complete && cx.is_gossip() {
            cx.members.peers.note_lag(from, 0);
        } else if P::EXPIRES && answer.extent == Extent::Complete && answer.reconciled {
            let copied = Copied {
                base: answer.knowledge.base().clone(),
                unix_ms: answer.wall_clock_ms.min(cx.now.unix_ms),
            };
            cx.members.peers.note_copied(from, sender, copied);
        }
    }

    /// Lets a running recovery take the sender as a source. The first source of a node that has
    /// lost its data is asked for a full state transfer at once.
    pub(super) fn add_recovery_source(
        &mut self,
        origin: &Origin<'_>,
        answer: &SyncAnswer<P::Cell>,
    ) {
        let cx = &mut self.cx;
        let Origin { from, sender, .. } = *origin;
        if let Some(recovery) = self.lifecycle.recovery_mut() {
            recovery.note_peer_state(from, answer.reconciled || answer.returning);
            if recovery.note_source(cx, sender, answer, (origin.clock, origin.is_sealed)) {
                self.coordinator
                    .writes
                    .operations
                    .import_all(cx, &answer.operations);
            }
        }
    }
}

/// Returns the causal context with which a gossip peer completes the `listings`. It is empty unless a
/// last-writer-wins delta has a context.
fn gossip_context<P: Policy>(
    replica: &MapReplica<Bytes, P::Cell>,
    listings: &[StoreListing<P::Cell>],
) -> Knowledge<Bytes> {
    let has_context = |listing: &StoreListing<P::Cell>| matches!(listing, Listing::Key(entry) if *entry.claim() != Claim::Itself);
    if replica.forgets() && listings.iter().any(has_context) {
        Knowledge::default().with_events(replica.knowledge().base())
    } else {
        Knowledge::default()
    }
}
