//! Passing replication messages between the network and the partitions or the stand-in.

use super::batching::OpenBatches;
use super::{Header, MessageOf, Node, NodeMessage, NodeOutput, Origin, Signal};
use crate::api::{NodeId, PartitionId, Policy};
use crate::protocol::{Envelope, HintMessage, Message, Now, Output, State};

impl<P: Policy> Node<P> {
    /// Passes a peer's envelope to its partition or to the stand-in.
    pub(super) fn handle_replication(
        &mut self,
        from: NodeId,
        id: PartitionId,
        header: Header,
        envelope: Envelope<P::Cell>,
        now: Now,
    ) {
        let is_hint = matches!(envelope.message, Message::Hint(_));
        // Further hints would delay the departure without limit.
        let is_keep = matches!(envelope.message, Message::Hint(HintMessage::Keep { .. }));
        if is_keep && self.leaver.is_some() {
            return;
        }
        let partition = self.partitions.get_mut(&id);
        let Some(partition) = partition.filter(|p| !is_for_stand_in(&envelope, p.is_owner()))
        else {
            self.stand_in.handle_message(from, envelope, now);
            if !is_hint {
                self.with_agent(now, |agent| agent.compare_with(from, now));
            }
            return self.take_stand_in_outputs(now);
        };
        let agrees = is_hint || self.layouts.is_none() || partition.agrees_with(from, header.epoch);
        let before = partition.state();
        let earlier_outputs = partition.outputs().len();
        let is_push = envelope.message.is_pushed_write();
        if matches!(envelope.message, Message::SyncRequest { .. }) {
            let link = self.flow.links.get(from);
            partition.set_link_congested(link.is_some_and(|it| it.is_congested(now.elapsed_ms)));
        }
        partition.handle_message_in(header.epoch, from, envelope, now);
        for peer in partition.peers_to_pause(is_push.then_some(from), self.flow.links.rule.span_ms)
        {
            self.flow.links.signal(peer, Signal::Pause(id));
        }
        // The queued requests must start now, because taking the outputs cannot start any.
        let mut has_freed_room = false;
        let outputs = partition
            .outputs()
            .get(earlier_outputs..)
            .filter(|_| !self.queue.is_empty());
        for output in outputs.into_iter().flatten() {
            if let Output::Reply { request, result } = output
                && let Some(charge) = self
                    .origins
                    .get_mut(request)
                    .and_then(|(_, charge)| charge.take())
            {
                has_freed_room |= self
                    .flow
                    .windows
                    .free(charge, result.is_ok(), now.elapsed_ms);
            }
        }
        let may_release =
            partition.take_released() || partition.state() != before || before == State::Leaving;
        if let Some(bytes) = partition.take_copied_bytes()
            && let Some(layouts) = &mut self.layouts
        {
            layouts.pace.note_chunk(bytes, now);
        }
        if may_release {
            self.release_any(now);
        }
        if has_freed_room {
            self.start_queued(now);
        }
        if !agrees {
            self.with_agent(now, |agent| agent.compare_with(from, now));
        }
    }

    /// Moves the messages of all partitions to `outputs`, and passes their replies on.
    pub(super) fn take_replication(&mut self, outputs: &mut Vec<NodeOutput<P>>) {
        let mut taken = std::mem::take(&mut self.taken);
        let mut answers = Vec::new();
        let has_header = self.layouts.is_some();
        let mut partitions = std::mem::take(&mut self.partitions);
        for (id, partition) in &mut partitions {
            partition.take_outputs(&mut taken);
            if taken.is_empty() {
                continue;
            }
            let header = has_header.then(|| Header::of(partition));
            let mut batches = OpenBatches::default();
            for output in taken.drain(..) {
                match output {
                    Output::Send { to, envelope }
                        if to == self.config.node && self.config.gossip.is_none() =>
                    {
                        self.stand_in.handle_message(to, envelope, self.now);
                    }
                    Output::Send { to, envelope } => {
                        if self.is_batching && batches.absorb(outputs, to, &envelope, &self.config)
                        {
                            continue;
                        }
                        let message = message_of::<P>(*id, header, envelope);
                        outputs.push(NodeOutput::Send { to, message });
                    }
                    Output::Reply { request, result } => {
                        match self.end_request(request, result.is_ok()) {
                            // After a reply to a peer, the others must keep their order.
                            Some(Origin::Client(request)) if answers.is_empty() => {
                                self.outputs.push(NodeOutput::Reply { request, result });
                            }
                            Some(origin) => answers.push((origin, result)),
                            None => {}
                        }
                    }
                }
            }
        }
        self.partitions = partitions;
        self.taken = taken;
        outputs.extend(std::mem::take(&mut self.hints));
        for (origin, result) in answers {
            self.reply_to(origin, result);
        }
    }

    /// Collects the messages of the stand-in. A node that has become a replica since it took a hint
    /// hands the hint to its own partition.
    pub(super) fn take_stand_in_outputs(&mut self, now: Now) {
        for (to, id, envelope) in self.stand_in.take_outputs() {
            if to != self.config.node {
                let message = message_of::<P>(id, None, envelope);
                self.hints.push(NodeOutput::Send { to, message });
            } else if let Some(partition) = self.partitions.get_mut(&id) {
                partition.handle_message(to, envelope, now);
            }
        }
    }
}

/// Returns whether the stand-in handles `envelope` although the node runs its partition.
pub const fn is_for_stand_in<C>(envelope: &Envelope<C>, is_owner: bool) -> bool {
    match &envelope.message {
        Message::Hint(
            HintMessage::HandedOff { .. } | HintMessage::Wanted { .. } | HintMessage::Read { .. },
        ) => true,
        Message::Hint(_) => !is_owner,
        _ => false,
    }
}

fn message_of<P: Policy>(
    partition: PartitionId,
    header: Option<Header>,
    envelope: Envelope<P::Cell>,
) -> MessageOf<P> {
    match header {
        Some(header) => NodeMessage::Replication {
            partition,
            header,
            envelope,
        },
        None => NodeMessage::Partition {
            partition,
            envelope,
        },
    }
}
