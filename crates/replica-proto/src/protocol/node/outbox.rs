//! The order in which a node sends its messages when a link is full.
//!
//! Control messages need no room, and go at once. The messages that a request awaits get room first.
//! Pushes get the rest, and those that follow each other closely are [collected] meanwhile.

mod collected;
mod traffic;

use std::collections::BTreeMap;

use super::flow::{Link, Links, Parked, Signal, Size, Traffic};
use super::{MessageOf, NodeMessage, NodeOutput};
use crate::api::{Config, NodeId, Policy};
use crate::protocol::message::is_bulk;
use collected::{Collected, Limits};
use traffic::Measured;

pub(super) struct Outbox<P: Policy> {
    /// Whether pushes are collected, and those that wait. No entry is empty between calls.
    pub(super) is_collecting: bool,
    collected: BTreeMap<NodeId, Collected<P>>,
    limits: Limits,
    /// How long the pushes to a peer are collected after some have gone, even if the peer reacts.
    pub(super) pause_ms: u64,
    /// When the pushes that wait for the clock may go.
    pub(super) due_ms: Option<u64>,
    /// A buffer for the messages that go last. It is empty between calls.
    deferred: Vec<(NodeId, MessageOf<P>)>,
}

/// The sending state for one peer.
struct Way<'a, P: Policy> {
    to: NodeId,
    link: &'a mut Link,
    outputs: &'a mut Vec<NodeOutput<P>>,
    now_ms: u64,
}

impl<P: Policy> Outbox<P> {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            is_collecting: false,
            collected: BTreeMap::new(),
            limits: Limits::new(config),
            pause_ms: 0,
            due_ms: None,
            deferred: Vec::new(),
        }
    }

    /// Moves the `new` outputs to `outputs` as far as they have room, with the held messages that
    /// have room by now, and with the signals.
    pub(super) fn pass(
        &mut self,
        links: &mut Links,
        new: &mut Vec<NodeOutput<P>>,
        now_ms: u64,
        outputs: &mut Vec<NodeOutput<P>>,
    ) {
        // An earlier mark must not follow a later one.
        send_signals(links, outputs);
        for to in links.touched.clone() {
            Way::new(to, links, outputs, now_ms).release(Traffic::Awaited);
        }
        for output in new.drain(..) {
            let NodeOutput::Send { to, message } = output else {
                outputs.push(output);
                continue;
            };
            // Anti-entropy that overtook a push would fetch the same write again.
            let follows_pushes = matches!(message, NodeMessage::Leaving)
                || message.envelope().is_some_and(|it| is_bulk(&it.1.message));
            match message.traffic() {
                Some(Traffic::Awaited) => {
                    let mut way = Way::new(to, links, outputs, now_ms);
                    way.link.pushed_ms = None;
                    way.offer(Traffic::Awaited, traffic::measure::<P>(message));
                }
                None if !follows_pushes => outputs.push(NodeOutput::Send { to, message }),
                _ => self.deferred.push((to, message)),
            }
        }
        for to in links.touched.clone() {
            Way::new(to, links, outputs, now_ms).release(Traffic::Push);
        }
        self.pass_deferred(links, now_ms, outputs);

        self.due_ms = None;
        self.collected.retain(|to, collected| {
            let mut way = Way::new(*to, links, outputs, now_ms);
            let next_ms = way.link.pushed_ms.map_or(0, |ms| ms + 1);
            let next_ms = next_ms.max(way.link.collects_until_ms);
            if self.is_collecting && now_ms < next_ms {
                self.due_ms = Some(self.due_ms.map_or(next_ms, |ms| ms.min(next_ms)));
            } else if !collected.is_empty() {
                way.send_collected(collected);
                if collected.is_empty() {
                    way.link.collects_until_ms = now_ms + self.pause_ms;
                }
            }
            !collected.is_empty()
        });
        links.finish(now_ms);
        send_signals(links, outputs);
    }

    /// Returns whether messages wait for a peer that has not stalled.
    pub(super) fn has_unsent(&self, links: &Links, now_ms: u64) -> bool {
        let collecting = self.collected.keys().filter_map(|peer| links.get(*peer));
        let mut waiting = links.held().map(|(link, _)| link).chain(collecting);
        waiting.any(|link| !link.is_stalled(now_ms))
    }

    #[cfg(feature = "sim")]
    pub(super) fn held<'a>(&'a self, links: &'a Links) -> impl Iterator<Item = &'a MessageOf<P>> {
        let collected = self.collected.values().flat_map(Collected::messages);
        links.held().map(|(_, held)| held.get()).chain(collected)
    }

    /// Drops the pushes to the peers that are not `is_kept`.
    pub(super) fn retain(&mut self, is_kept: &dyn Fn(NodeId) -> bool) {
        self.collected.retain(|peer, _| is_kept(*peer));
    }

    fn pass_deferred(&mut self, links: &mut Links, now_ms: u64, outputs: &mut Vec<NodeOutput<P>>) {
        for (to, message) in self.deferred.drain(..) {
            let is_push = message.traffic().is_some();
            if !(is_push && self.is_collecting)
                && let Some(collected) = self.collected.get_mut(&to)
            {
                Way::new(to, links, outputs, now_ms).send_collected(collected);
            }
            if !is_push {
                outputs.push(NodeOutput::Send { to, message });
                continue;
            }
            let mut push = Some(traffic::measure::<P>(message));
            if self.is_collecting {
                let collected = self.collected.entry(to).or_insert_with(Collected::new);
                push = push.and_then(|push| collected.add(push, self.limits));
            }
            if let Some(push) = push {
                Way::new(to, links, outputs, now_ms).offer(Traffic::Push, push);
            }
        }
        self.deferred.shrink_to(super::KEPT_OUTPUTS);
    }
}

fn send_signals<P: Policy>(links: &mut Links, outputs: &mut Vec<NodeOutput<P>>) {
    for (to, signal) in links.signals.drain(..) {
        let message = NodeMessage::Signal(signal);
        outputs.push(NodeOutput::Send { to, message });
    }
}

impl<'a, P: Policy> Way<'a, P> {
    fn new(
        to: NodeId,
        links: &'a mut Links,
        outputs: &'a mut Vec<NodeOutput<P>>,
        now_ms: u64,
    ) -> Self {
        let link = links.touch(to);
        Self {
            to,
            link,
            outputs,
            now_ms,
        }
    }

    /// Sends a message, or holds it until it has room.
    fn offer(&mut self, traffic: Traffic, (message, bytes): Measured<P>) {
        if self.link.may_send(traffic, Size::of(bytes), self.now_ms) {
            let mark = self.link.note_sent(bytes, self.now_ms);
            self.send(message, mark);
        } else {
            self.link
                .hold(traffic, Parked::new(message), bytes, self.now_ms);
        }
    }

    fn release(&mut self, traffic: Traffic) {
        while let Some((message, mark)) = self.link.release(traffic, self.now_ms) {
            self.send(message.take(), mark);
        }
    }

    fn send_collected(&mut self, collected: &mut Collected<P>) {
        let now_ms = self.now_ms;
        while let Some(batch) =
            collected.take(|size| self.link.may_send(Traffic::Push, size, now_ms))
        {
            self.link.pushed_ms = Some(now_ms);
            self.offer(Traffic::Push, batch);
        }
    }

    fn send(&mut self, message: MessageOf<P>, mark: Option<Signal>) {
        let to = self.to;
        let messages = std::iter::once(message).chain(mark.map(NodeMessage::Signal));
        self.outputs
            .extend(messages.map(|message| NodeOutput::Send { to, message }));
    }
}
