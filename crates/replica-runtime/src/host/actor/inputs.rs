//! Selects the inputs of one batch, and passes them to the state machine.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Actor, deadline};
use crate::host::mailbox::Weighed;
use crate::host::{Flush, Keyspace, Machine};

/// The most inputs in one batch, so that the first of them does not wait indefinitely.
const BATCH_INPUTS: usize = 1 << 12;

/// The most bytes of values in one batch.
const BATCH_BYTES: usize = 8 << 20;

/// The longest time for which a batch takes inputs. Other tasks on the thread wait meanwhile,
/// including the heartbeats to peers.
const BATCH_TIME: Duration = Duration::from_millis(10);

/// The most inputs that the actor handles before it lets readers take the lock.
const LOCKED_INPUTS: usize = 64;

/// The number of changed keys at which they are encoded before the sync interval ends. They are
/// still in the processor's cache then.
const UNSAVED_KEYS: usize = 1 << 10;

/// The result of looking for the next input.
enum Selected<M: Machine> {
    Input(Weighed<M>),
    /// An input has moved to the backlog.
    Deferred,
    Nothing,
}

impl<M: Machine> Actor<M> {
    pub(super) fn take_inputs(&mut self, mut first: Option<Weighed<M>>) {
        let shared = Arc::clone(&self.shared);
        if first.is_none() && !self.prefers_backlog() {
            first = self.next_input();
        }
        // A signal that was sent before the first input takes effect before it.
        self.take_commands();
        let mut time = Instant::now();
        let end = time + BATCH_TIME;
        let mut inputs = 0;
        let mut bytes = 0;
        loop {
            let now = self.now();
            let mut machine = shared.write();
            let mut is_last = false;
            for _ in 0..LOCKED_INPUTS {
                match self.select_input(first.take()) {
                    Selected::Input((input, weight)) => {
                        inputs += 1;
                        bytes += weight;
                        self.saving.add_bytes(weight);
                        self.handle(&mut machine, *input, now, time);
                        machine.lead(now);
                    }
                    Selected::Deferred => {}
                    Selected::Nothing => {
                        self.full_batches = 0;
                        is_last = true;
                        break;
                    }
                }
                time = Instant::now();
                if inputs >= BATCH_INPUTS || bytes >= BATCH_BYTES || time >= end {
                    self.full_batches += 1;
                    is_last = true;
                    break;
                }
            }

            if is_last && deadline(&*machine).is_some_and(|due| due <= now.elapsed_ms) {
                for keyspace in machine.keyspaces_mut() {
                    keyspace.handle_timeout(now);
                }
                machine.lead(now);
            }
            // The outputs wait for the commit anyway, and more of them make fewer messages.
            if is_last {
                if self.is_stopping {
                    machine.keyspaces_mut().for_each(Keyspace::handle_stopping);
                }
                machine.take_outputs(&mut self.batch.outputs);
            }
            self.plans.take_results(&mut *machine);
            self.take_changes(&mut machine, is_last);
            if is_last {
                return;
            }
        }
    }

    /// Moves the machine's changes to the batch. `is_last` says that the batch has all its inputs.
    fn take_changes(&mut self, machine: &mut M, is_last: bool) {
        let is_deferred = self.saving.is_deferred();
        self.batch.is_flushed =
            !is_deferred || is_last && (self.saving.is_due() || self.is_stopping);
        let unsaved = || {
            machine
                .keyspaces()
                .map(Keyspace::unsaved_keys)
                .sum::<usize>()
        };
        let flush = if self.batch.is_flushed || unsaved() >= UNSAVED_KEYS {
            Flush::All
        } else {
            Flush::Optional
        };
        if !is_deferred {
            machine.note_uncommitted(self.shared.is_durable());
        }
        machine.take_batches(flush, &mut self.batch.changes);
        // This must happen before the lock is released, or readers would take the state for durable.
        if !is_deferred && !self.batch.changes.is_empty() {
            self.shared.set_durable(false);
        }
    }

    /// Full batches alternate between the backlog and the arrivals, so that neither starves.
    fn prefers_backlog(&self) -> bool {
        self.full_batches % 2 == 1 && self.inbox.has_backlog()
    }

    /// Takes an input from the backlog or from the arrivals, of which `first` is the oldest.
    fn select_input(&mut self, first: Option<Weighed<M>>) -> Selected<M> {
        if first.is_none()
            && self.prefers_backlog()
            && let Some(input) = self.inbox.take_deferred()
        {
            return Selected::Input(input);
        }
        let Some((input, bytes)) = first.or_else(|| self.next_input()) else {
            return self
                .inbox
                .take_deferred()
                .map_or(Selected::Nothing, Selected::Input);
        };

        self.shared.dequeue(&input, bytes);
        if self.inbox.must_defer(&input, self.full_batches > 1) {
            self.inbox.defer(self.node, (input, bytes));
            return Selected::Deferred;
        }
        Selected::Input((input, bytes))
    }

    pub(super) fn next_input(&mut self) -> Option<Weighed<M>> {
        self.urgent
            .try_recv()
            .or_else(|_| self.inbox.arrivals.try_recv())
            .ok()
    }
}
