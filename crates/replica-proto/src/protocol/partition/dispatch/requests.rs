//! Routing the messages of clients' requests: a coordinator's writes and queries, and the replies.

use crdt::causal::{CausalContext, Dot};
use crdt::store::Listing;
use std::sync::Arc;

use super::{Origin, Partition, State};
use crate::api::{NodeId, OperationId, Policy};
use crate::protocol::message::{Message, StoreListing, batch_dots};
use crate::protocol::partition::coordinator::{self, Query};

impl<P: Policy> Partition<P> {
    /// Handles a message that belongs to a client's request, and ignores any other.
    pub(super) fn dispatch_request(&mut self, origin: &Origin<'_>, message: Message<P::Cell>) {
        let &Origin { from, sender, .. } = origin;
        let cx = &mut self.cx;
        // A leaver still finishes the requests that it coordinates.
        let is_coordinating = matches!(self.lifecycle.state(), State::Up | State::Leaving);
        match message {
            Message::Write {
                dot,
                listing,
                operations,
            } => self.handle_write(from, dot, &listing, &operations),
            Message::Delta {
                dot,
                requires,
                listing,
                operations,
            } => self.handle_delta(from, dot, &requires, &listing, &operations),
            Message::Writes { first, listings } => {
                cx.local.prefetch(&listings);
                cx.local.defer_tidying(true);
                for (dot, listing) in batch_dots(first, listings.len()).zip(&listings) {
                    self.handle_write(from, dot, listing, &[]);
                }
                self.cx.local.defer_tidying(false);
            }
            Message::WriteBack { read, listing } => {
                self.join(&listing);
                if self.lifecycle.is_ready() {
                    coordinator::answer_write_back(&mut self.cx, from, read, &listing);
                    self.coordinator.note_issued(&mut self.cx, &listing);
                }
            }
            Message::Acknowledged { dot, held } => {
                self.coordinator.handle_acknowledged(cx, sender, dot, held);
            }
            Message::Acknowledgements { first, count } => {
                for dot in batch_dots(first, count.into()) {
                    self.coordinator.handle_acknowledged(cx, sender, dot, dot);
                }
            }
            Message::Superseded { dot, time } => {
                self.coordinator.handle_superseded(cx, sender, dot, time);
            }
            Message::ReadAnswer {
                read,
                listing,
                operation,
            } => {
                let operation = operation.map(|a| (a, origin.view == cx.members.view()));
                self.handle_read_answer(from, read, listing.as_deref(), operation);
            }
            Message::WrittenBack { read } => {
                self.coordinator.handle_written_back(cx, sender, read);
            }
            Message::DeltaRefused { dot, key, known } if is_coordinating => {
                self.coordinator
                    .writes
                    .handle_delta_refused(cx, from, (dot, key), known);
            }
            Message::Refused { read, fence } if is_coordinating => {
                self.coordinator.handle_refused(cx, from, read, fence);
            }
            Message::Fenced { dot, report, time } if is_coordinating => {
                self.coordinator
                    .handle_fenced(cx, sender, dot, report, time);
            }
            query if self.lifecycle.is_ready() => self.answer_query(origin, query),
            _ => {}
        }
    }

    /// Replies to a coordinator's query, and ignores any other message. The node must be serving.
    fn answer_query(&mut self, origin: &Origin<'_>, message: Message<P::Cell>) {
        let &Origin { from, sender, .. } = origin;
        let cx = &mut self.cx;
        let query = |read, key, held, with_knowledge| Query {
            read,
            key,
            held,
            with_knowledge,
            operation: None,
            known: None,
        };
        match message {
            Message::Read {
                read,
                key,
                held,
                with_knowledge,
                operation,
            } => {
                let query = Query {
                    operation,
                    ..query(read, key, held, with_knowledge)
                };
                self.coordinator.answer_read(cx, from, query);
            }
            Message::ReadSince {
                read,
                key,
                held,
                with_knowledge,
                known,
            } => {
                let query = Query {
                    known: Some(known),
                    ..query(read, key, held, with_knowledge)
                };
                self.coordinator.answer_read(cx, from, query);
            }
            Message::Prepare {
                key,
                ballot,
                is_withdrawn: true,
                ..
            } => {
                cx.fences.withdraw(&key, ballot, sender);
                self.coordinator.note_withdrawn(cx, &(key, ballot, sender));
            }
            Message::Prepare {
                read,
                key,
                held,
                with_knowledge,
                ballot,
                is_withdrawn: false,
            } => {
                let query = query(read, key, held, with_knowledge);
                self.coordinator
                    .jobs
                    .answer_prepare(cx, sender, ballot, query);
            }
            _ => {}
        }
    }

    /// Handles a delta like a write if this node has the events that it requires. Otherwise a
    /// serving node reports what it has. A gossip node replies to neither, and fetches what it lacks.
    fn handle_delta(
        &mut self,
        from: NodeId,
        dot: Dot,
        requires: &CausalContext,
        listing: &StoreListing<P::Cell>,
        operations: &[(OperationId, Dot)],
    ) {
        let cx = &mut self.cx;
        let Listing::Key(delta) = listing else {
            return;
        };
        let fits = cx.local.knowledge().of_key(delta.key()).includes(requires);
        if cx.is_gossip() {
            cx.counters.deltas_refused += u64::from(!fits);
            if fits {
                self.join(listing);
            }
        } else if fits {
            self.handle_write(from, dot, listing, operations);
        } else if self.lifecycle.is_ready() {
            cx.counters.deltas_refused += 1;
            let key = delta.key().clone();
            let known = Arc::new(cx.local.replica().events_of_key(&key));
            cx.send(from, Message::DeltaRefused { dot, key, known });
        }
    }
}
