//! Catching up: how a replica gets the writes that it lacks from a *source*.
//!
//! ```text
//! lagging replica                                           source
//! 1. request_entries     -- SyncRequest: own knowledge -->  2. handle_sync_request
//! 3. handle_sync_answer  <-- SyncAnswer: missing entries --
//! 4. follow_up, if the source's log is too short:
//!                        -- TransferRequest: first key -->  5. send_chunks
//! 6. handle_chunk        <-- TransferAnswer: keys, next --
//! ```
//!
//! A replica's *knowledge* is its causal context: the set of all events that it has seen. The
//! source subtracts the requester's knowledge from its own, and finds the keys of the remaining
//! events in its event log. The reply's [`Extent`] says how far that went:
//!
//! - `Complete`: the requester now has everything that the source had.
//! - `Part`: the message is full, or leaves out writes that are already on their way. If it has
//!   brought anything new, the requester asks again with its new knowledge.
//! - `Truncated`: the log does not reach back far enough. The requester copies all keys in
//!   *chunks*, a *full state transfer*, and then asks for the writes that have happened meanwhile.
//!   A node that serves tries the other peers' logs first.
//! - `KnowledgeOnly`: the request wanted no entries, only the source's knowledge.
//!
//! A request says how many bytes its sender has room for. The source fills them with up to
//! [`MOST_PARTS`] messages, whose [tail](tails) keeps a distant link busy until the next request.
//!
//! Joining is idempotent and each request says where to go on, so any message may be lost or
//! repeated.
//!
//! Step 1 is in [`fetch`](super::fetch), which sends one request at a time. It has these callers:
//!
//! | Occasion | Caller | Ends when |
//! |---|---|---|
//! | each sync interval | [`anti_entropy`] | the reply is complete |
//! | a peer becomes reachable | `Partition::greet` | the reply is complete |
//! | a restart, lost data or a new epoch | `lifecycle::Recovery` | the node has what enough sources first reported, and then serves |
//! | a layout change gives the node the partition | `lifecycle::Copying` | the layout switches |
//!
//! A node that has lost its data has further steps before and after these, and starts with a
//! transfer. `lifecycle/recovery.rs` tells that path.
//!
//! [`missing`] chooses the entries of a reply. [`evidence`] and [`incarnations`] handle what a
//! reply carries besides entries, none of which a plain exchange needs.

mod evidence;
mod incarnations;
pub(super) mod missing;
mod tails;

use bytes::Bytes;
use crdt::causal::{CausalContext, DotStore as _, Knows as _};
use crdt::store::{Closed, Cut, Knowledge, Listing};
use std::sync::Arc;

use crate::api::{NodeId, Policy};
use crate::protocol::message::{Extent, Message, StoreListing, SyncAnswer};
use crate::protocol::partition::dispatch::Origin;
use crate::protocol::partition::fetch::Received;
use crate::protocol::partition::membership::Role;
use crate::protocol::partition::{Partition, anti_entropy};
pub(crate) use missing::MOST_PARTS;
use missing::{Part, budgets, weight};
use tails::Tail;
pub(super) use tails::Tails;

/// What each copied key counts against a learner's rate limit besides its key and value, in bytes.
/// Small keys cost more to store than their size suggests.
const BYTES_PER_KEY: usize = 128;

impl<P: Policy> Partition<P> {
    /// Step 2, at the source: sends a peer what it lacks, given its causal context `remote`. A peer
    /// without `room` wants no entries.
    ///
    /// The reply repeats the peer's boot ID `life`, so that the peer can recognise a reply from
    /// before a restart.
    pub(super) fn handle_sync_request(
        &mut self,
        origin: &Origin<'_>,
        life: u64,
        remote: &Knowledge<Bytes>,
        room: Option<usize>,
    ) {
        let want_entries = room.is_some();
        let Origin { from, sender, .. } = *origin;
        if self.lacks_own_events_of(remote) {
            self.give_up_identity();
        }
        anti_entropy::note_base(&mut self.cx, sender, remote.base());
        // Data from a previous replica ID must not spread before the peers have checked it.
        let withholds_entries = want_entries && self.lifecycle.is_quarantined(&self.cx);
        if self.incarnation().is_none() || withholds_entries {
            return;
        }

        let is_learner = self.cx.members.role_of(from) == Some(Role::Learner);
        let parts = match room {
            Some(room) => self.parts_for(from, remote, room, is_learner),
            None => vec![Part::empty(Extent::KnowledgeOnly)],
        };
        let end = tails::end_of(parts.len(), parts.last().is_some_and(|it| it.is_full));
        if end + 1 < parts.len() {
            let events = parts[end + 1..].iter().flat_map(Part::events);
            self.anti_entropy
                .tails
                .insert(from, Tail::Events(events.collect()));
        }
        for (index, part) in parts.into_iter().enumerate() {
            let reply = self.answer_with(origin, life, part.listings, part.extent, index != end);
            self.cx.send(from, reply);
        }

        // The request also shows whether this node lacks something. It then asks in turn.
        let cx = &mut self.cx;
        let may_ask = self.lifecycle.is_ready() && (want_entries || cx.is_gossip()) && !is_learner;
        if may_ask && !cx.local.knowledge().includes(remote) {
            if cx.is_gossip() {
                let lag = cx.local.replica().lacking(remote.base()).event_count();
                cx.members.peers.note_lag(from, lag);
            }
            cx.request_entries_of(from, remote);
        }
    }

    /// Step 3: joins the entries of a reply, and asks for the rest.
    ///
    /// Any reply can reveal that this node has lost data. The node then takes a new replica ID or
    /// discards its state, and is no longer the reply's addressee. Hence the repeated checks.
    pub(super) fn handle_sync_answer(&mut self, origin: &Origin<'_>, answer: &SyncAnswer<P::Cell>) {
        let from = origin.from;
        if !self.cx.is_addressee(answer) {
            return;
        }
        let gossip_ms = self.cx.is_gossip().then_some(self.cx.now.elapsed_ms);
        if let Some(clock) = self.cx.clock_of(from) {
            gossip_ms.inspect(|now_ms| clock.forget_old_request(*now_ms));
            clock.note_reply(answer.unix_ms, answer.wall_clock_ms);
            super::clock_skew::review(&mut self.cx, from);
        }
        if !self.check_history(origin, answer) {
            return;
        }
        let needs_transfer = self.anti_entropy.note_extent(&self.cx, from, answer);
        if !self.cx.is_addressee(answer) {
            return;
        }

        let received = self.join_fetched(&answer.listings, answer.knowledge.base());
        if !self.cx.is_addressee(answer) {
            return;
        }
        let mut asks_for_next_part = answer.is_continued;
        if answer.is_continued {
            self.cx.note_part(from, received);
        } else if answer.extent != Extent::KnowledgeOnly {
            asks_for_next_part = self.cx.queue_next_part(from, answer.extent, received);
        }
        self.note_merged(origin, answer);
        self.add_recovery_source(origin, answer);
        if !asks_for_next_part {
            self.follow_up(from, answer, needs_transfer);
        }
        self.fetch_next();
    }

    /// Step 4: decides what follows the last reply of a source, which may be a full state transfer.
    ///
    /// A recovery and a learner have goals of their own. The last two branches are for a serving
    /// node.
    fn follow_up(&mut self, from: NodeId, answer: &SyncAnswer<P::Cell>, needs_transfer: bool) {
        let cx = &mut self.cx;
        if let Some(recovery) = self.lifecycle.recovery() {
            recovery.follow_up(cx, from, answer.extent);
        } else if let Some(copying) = self.lifecycle.copying_mut() {
            match answer.extent {
                Extent::Complete if answer.reconciled => {
                    copying.note_complete(cx);
                    self.anti_entropy.hurry(&cx.config, cx.now, 0);
                }
                _ if needs_transfer => copying.note_truncated(cx),
                _ => {}
            }
        } else if needs_transfer {
            cx.transfer_from(&[from]);
        } else if !cx.fetcher.is_behind() && cx.local.knowledge().exception_count() == 0 {
            // An unfinished transfer leaves exceptions: the copied keys are ahead of the base. None
            // remains, so the logs have supplied the rest of a transfer that lost its source.
            cx.fetcher.end_transfer();
        }
    }

    /// Step 5, at the source: sends the chunks of a full state transfer that start at `start`.
    pub(super) fn send_chunks(&mut self, to: NodeId, start: &Cut<Bytes>, room: usize) {
        let mut chunks = Vec::new();
        let mut next = Some(self.anti_entropy.tails.take_start(to, start));
        for budget in budgets(&self.cx.config, room) {
            let Some(from) = next else { break };
            let chunk = (self.cx.local.replica()).transfer_chunk(&from, budget, weight::<P>);
            next = chunk.next.clone();
            chunks.push((from, chunk));
        }
        let end = tails::end_of(chunks.len(), next.is_some());
        if let Some(((first, _), next)) = chunks.get(end + 1).zip(next) {
            self.anti_entropy
                .tails
                .insert(to, Tail::Keys(first.clone()..next));
        }
        for (index, (from, chunk)) in chunks.into_iter().enumerate() {
            let message = Message::TransferAnswer {
                from,
                listings: chunk.listings,
                next: chunk.next,
                ends: (index == end).then(|| start.clone()),
                closed: Arc::clone(self.cx.local.replica().closed()),
            };
            self.cx.send(to, message);
        }
    }

    /// Step 6: joins the chunk from `cut` up to `next`, and requests the following ones if it
    /// `ends` a reply.
    ///
    /// A chunk is valid on its own, so one from an earlier transfer is joined too.
    pub(super) fn handle_chunk(
        &mut self,
        from: NodeId,
        (cut, next): (Cut<Bytes>, Option<Cut<Bytes>>),
        ends: Option<Cut<Bytes>>,
        listings: &[StoreListing<P::Cell>],
        closed: &Closed,
    ) {
        self.merge_closed(closed);
        self.cx.counters.transfer_chunks += listings.len() as u64;
        let received = self.join_fetched(listings, &CausalContext::default());

        let is_last = next.is_none();
        if self.cx.note_chunk(from, (&cut, next), ends, received) {
            if let Some(copying) = self.lifecycle.copying_mut() {
                let keys: usize = listings.iter().map(key_count).sum();
                copying.note_chunk(&mut self.cx, from, received.bytes() + keys * BYTES_PER_KEY);
            }
            // The writes since the first chunk are still missing.
            if is_last && let Some(recovery) = self.lifecycle.recovery() {
                recovery.sources.request_entries(&mut self.cx);
            } else if is_last {
                self.cx.request_many_entries(from);
            }
        }
        self.fetch_next();
    }

    /// Joins the deltas of a reply, and measures how much of them was new. `sender` is the base context
    /// in the reply, if it has one.
    fn join_fetched(
        &mut self,
        listings: &[StoreListing<P::Cell>],
        sender: &CausalContext,
    ) -> Received {
        let mut received = Received::default();
        self.cx.local.defer_tidying(true);
        for listing in listings {
            // A key range may be new only in part, which shows only before the join.
            if let Listing::Interval(range) = listing {
                for (key, cell) in range.cells() {
                    let known = self.cx.local.knowledge().of_key(key);
                    let is_new = cell.dots().any(|dot| !known.knows(dot));
                    received.add(weight::<P>(key, cell), is_new);
                }
            }
            let completed = self.replica().completed(listing, sender);
            let has_grown = self.join(completed.as_ref().unwrap_or(listing));
            received.has_grown |= has_grown;
            if let Listing::Key(entry) = listing {
                received.add(weight::<P>(entry.key(), entry.cell()), has_grown);
            }
        }
        self.cx.local.defer_tidying(false);
        self.cx.local.repeat_removals(sender);
        received
    }

    /// Sends the next request after a reply. If the reply ends a recovery, the requests that the
    /// recovery has queued are dropped first.
    fn fetch_next(&mut self) {
        self.check_reconciled();
        self.cx.send_next_request();
    }
}

fn key_count<C: crdt::causal::Cell>(listing: &StoreListing<C>) -> usize {
    match listing {
        Listing::Key(_) => 1,
        Listing::Interval(range) => range.cells().len(),
    }
}
