//! The event loop: delivers messages and runs timers in virtual time.

use std::cmp::Reverse;
use twox_hash::XxHash3_128;

use super::stalls::{Held, MAX_HELD};
use super::{Queued, Simulation, counters_of};
use crate::sim::oracle::Simulated;
use replica_proto::api::NodeId;
use replica_proto::protocol::{Message, MessageOf, Node, NodeOutput, Now};

impl<P: Simulated> Simulation<P> {
    /// Runs the simulation for `ms` virtual milliseconds.
    pub fn run_for(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        while self.step(end_ms) {}
        self.now_ms = end_ms;
    }

    /// Handles the next event that is due before `end_ms`; false if there is none.
    pub(super) fn step(&mut self, end_ms: u64) -> bool {
        let (at_ms, id) = match self.queue.peek() {
            Some(&Reverse((at_ms, id))) if at_ms < end_ms => (at_ms, id),
            _ => return false,
        };
        self.queue.pop();
        self.now_ms = at_ms;
        match self.queued.remove(&id) {
            Some(Queued::Arrive {
                from,
                to,
                message,
                bytes,
            }) => {
                self.queue_at_node(to, Queued::Deliver { from, to, message }, bytes);
            }
            Some(Queued::Deliver { from, to, message }) => match self.held_inputs(to) {
                Some(held) if held.len() < MAX_HELD => held.push(Held::Message { from, message }),
                Some(_) => {}
                None => self.deliver(from, to, *message),
            },
            Some(Queued::Receive { from, to, until_ms }) => {
                self.report_progress(from, to, until_ms);
            }
            // A paused node runs its timers when it resumes.
            Some(Queued::Wake(node)) if self.is_paused(node) => {}
            Some(Queued::Wake(node)) => {
                if let Some(machine) = self.nodes.get_mut(&node)
                    && machine.wakes_at == Some(at_ms)
                {
                    machine.wakes_at = None;
                }
                match self.node(node).and_then(Node::deadline) {
                    Some(due) if due <= self.now_ms => self.input(node, Node::handle_timeout),
                    _ => self.schedule_wake(node),
                }
            }
            None => {}
        }
        true
    }

    pub(super) fn deliver(&mut self, from: NodeId, to: NodeId, message: MessageOf<P>) {
        let replicated = message.envelope().map(|(_, envelope)| &envelope.message);
        self.mints.is_applying_hint = matches!(replicated, Some(Message::Hint(_)));
        self.input(to, |node, now| node.handle_message(from, message, now));
        self.mints.is_applying_hint = false;
    }

    pub(super) fn input(&mut self, node: NodeId, feed: impl FnOnce(&mut Node<P>, Now)) {
        let now = self.now_of(node);
        let hedges = self.batches_and_hedges();
        if let Some(up) = self.nodes.get_mut(&node).and_then(|n| n.node.as_mut()) {
            up.hedge_reads(hedges);
            up.collect_pushes(self.is_shipped);
            feed(up, now);
            self.after_input(node);
        }
    }

    /// Commits a node's batches, checks the node, and sends its outputs.
    pub(super) fn after_input(&mut self, id: NodeId) {
        let Some(sim_node) = self.nodes.get_mut(&id) else {
            return;
        };
        let Some(node) = sim_node.node.as_mut() else {
            return;
        };
        if sim_node.is_damaged {
            sim_node.is_damaged = counters_of(node).all(|of| of.damages_given_up == 0);
        }
        let mut ready = node.take_ready();
        // A failed commit discards the messages, although its writes may have reached the disk.
        self.note_sent(id, &ready.outputs);
        let sim_node = self.nodes.get_mut(&id).expect("the node was found above");
        let is_durable = sim_node.commit_all(&mut ready);
        sim_node.note_dropped(&mut self.past);
        if let Some(node) = &sim_node.node {
            self.mints.note(node, &ready.outputs, self.now_ms);
        }
        self.note_layout(id, is_durable);
        if self.config.checks_every_step {
            self.check_step(id);
        } else {
            self.note_minted(id);
        }
        for output in ready.outputs {
            match output {
                NodeOutput::Send { to, message } => self.post(id, to, message),
                NodeOutput::Reply { request, result } => self.note_reply(request, result),
            }
        }
        self.schedule_wake(id);
    }

    fn post(&mut self, from: NodeId, to: NodeId, message: MessageOf<P>) {
        self.messages += 1;
        let bytes = self.note_trace(&(self.now_ms, from, to, &message));
        self.bytes += bytes;
        if let Some(capacity) = self.capacity {
            return self.queue_at_link(capacity, (from, to), message, bytes);
        }

        let arrivals = self.network.arrivals(from, to, &mut self.rng);
        if arrivals.len() == 1 && self.join_batch((from, to), &message) {
            return;
        }
        let copies = std::iter::repeat_n(Box::new(message), arrivals.len());
        for (message, after_ms) in copies.zip(arrivals) {
            let delivery = Queued::Deliver { from, to, message };
            self.queue_at(self.now_ms + after_ms, delivery);
        }
    }

    pub(super) fn queue_at(&mut self, at_ms: u64, queued: Queued<P>) {
        self.next_event += 1;
        self.queue.push(Reverse((at_ms, self.next_event)));
        self.queued.insert(self.next_event, queued);
    }

    pub(super) fn schedule_wake(&mut self, node: NodeId) {
        let Some(sim_node) = self.nodes.get_mut(&node) else {
            return;
        };
        let Some(due) = sim_node.node.as_ref().and_then(Node::deadline) else {
            return;
        };
        if sim_node.wakes_at.is_none_or(|at| at > due) {
            let at_ms = due.max(self.now_ms);
            sim_node.wakes_at = Some(at_ms);
            self.queue_at(at_ms, Queued::Wake(node));
        }
    }

    /// Adds an event to the trace hash, and returns its encoded size.
    pub(super) fn note_trace(&mut self, happened: &impl serde::Serialize) -> u64 {
        let bytes = postcard::to_stdvec(happened).expect("messages serialise into memory");
        let chained = (self.trace >> 64) as u64 ^ self.trace as u64;
        self.trace = XxHash3_128::oneshot_with_seed(chained, &bytes);
        bytes.len() as u64
    }
}
