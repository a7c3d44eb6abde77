//! Routing the messages that version 0.1.0 lacks.

use crdt::causal::{CausalContext, Dot};
use crdt::store::Listing;
use std::sync::Arc;

use super::{Origin, Partition, Query, State};
use crate::api::{NodeId, OperationId, Policy};
use crate::protocol::message::{Message, StoreListing, batch_dots, bounded};

impl<P: Policy> Partition<P> {
    /// Handles a message that only an upgraded cluster uses.
    pub(super) fn dispatch_upgraded(&mut self, mut origin: Origin<'_>, message: Message<P::Cell>) {
        let Origin {
            from,
            sender,
            clock,
            ..
        } = origin;
        let cx = &mut self.cx;
        let state = self.lifecycle.state();
        let query = |read, key, held, with_knowledge, known| Query {
            read,
            key,
            held,
            with_knowledge,
            operation: None,
            known,
        };
        match message {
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
            Message::Repairs { listings } => self.handle_pushes(from, bounded(&listings)),
            Message::Acknowledgements { first, count } => {
                for dot in batch_dots(first, count.into()) {
                    self.coordinator.handle_acknowledged(cx, sender, dot, dot);
                }
            }
            Message::ExtendedSyncAnswer {
                answer,
                unix_ms,
                fence,
            } => {
                // A node that may have lost its promises takes over those of its sources.
                if matches!(state, State::Recovering | State::Returning) {
                    cx.fences.raise_all(fence.min(clock));
                }
                origin.unix_ms = unix_ms;
                self.handle_sync_answer(&origin, &answer);
            }
            Message::Handover {
                answer,
                is_sealed,
                fence,
                fences,
            } => {
                if matches!(
                    state,
                    State::Recovering | State::Returning | State::Entering
                ) {
                    cx.fences.raise_all(fence.min(clock));
                    for fence in fences.iter().filter(|(_, ballot, _)| *ballot <= clock) {
                        cx.fences.take_over(fence);
                    }
                }
                origin.is_sealed = is_sealed;
                self.handle_sync_answer(&origin, &answer);
            }
            // A leaver still finishes the requests that it coordinates.
            Message::ReadSince { .. } | Message::Prepare { .. } if state != State::Up => {}
            _ if !matches!(state, State::Up | State::Leaving) => {}
            Message::DeltaRefused { dot, key, known } => {
                self.coordinator
                    .writes
                    .handle_delta_refused(cx, from, (dot, key), known);
            }
            Message::ReadSince {
                read,
                key,
                held,
                with_knowledge,
                known,
            } => {
                let query = query(read, key, held, with_knowledge, Some(known));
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
                let query = query(read, key, held, with_knowledge, None);
                self.coordinator
                    .jobs
                    .answer_prepare(cx, sender, ballot, query);
            }
            Message::Refused { read, fence } => {
                self.coordinator.handle_refused(cx, from, read, fence);
            }
            Message::Fenced { dot, fence, time } => {
                self.coordinator
                    .handle_fenced(cx, sender, dot, (fence, time));
            }
            _ => {}
        }
    }

    /// Joins a batch of pushes.
    fn handle_pushes(&mut self, from: NodeId, listings: &[StoreListing<P::Cell>]) {
        let counted = self.cx.counters.exceptions_left;
        let exceptions = self.cx.local.knowledge().exception_count();
        self.cx.local.prefetch(listings);
        self.cx.local.defer_tidying(true);
        for listing in listings {
            self.join(listing);
        }
        self.cx.local.defer_tidying(false);
        // A delta may know the writes of later ones, which leaves an exception only until those.
        let has_left_any = self.cx.local.knowledge().exception_count() > exceptions;
        self.cx.counters.exceptions_left = counted + u64::from(has_left_any);
        for listing in listings {
            self.note_pushed(from, listing);
        }
    }

    /// Handles a delta like a write if this node has the events that it requires. Otherwise a
    /// serving node reports what it has.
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
        if cx.local.knowledge().of_key(delta.key()).includes(requires) {
            self.handle_write(from, dot, listing, operations);
        } else if self.lifecycle.is_ready() {
            cx.counters.deltas_refused += 1;
            let key = delta.key().clone();
            let known = Arc::new(cx.local.replica().events_of_key(&key));
            cx.send(from, Message::DeltaRefused { dot, key, known });
        }
    }
}
