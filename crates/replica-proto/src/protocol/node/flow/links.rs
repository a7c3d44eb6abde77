//! The links to all peers. Every output of a node passes through here.

use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};

use super::collected::Limits;
use super::complaints::Complaints;
use super::lane::Sample;
use super::link::Link;
use super::room::{Rule, Size};
use super::signal::Signal;
use super::traffic::{self, Traffic};
use crate::api::{Config, Level, NodeId, Policy};
use crate::protocol::resending::{Delivery, Unacknowledged};
use crate::protocol::{MessageOf, NodeMessage, NodeOutput};

/// A request does not wait for a replica that is this many times slower than its quorum, or than
/// another that could coordinate it.
pub(crate) const SLOWER: u64 = 4;

pub(crate) struct Links<P: Policy> {
    links: BTreeMap<NodeId, Link<P>>,
    /// The links that were used or acknowledged since the node last took its outputs, and those
    /// that have collected pushes.
    touched: SmallVec<[NodeId; 8]>,
    /// The links that are not idle, and when their timers run next.
    active: BTreeSet<NodeId>,
    due_ms: Option<u64>,
    /// Whether pushes are collected, and when some that wait for the clock may go.
    pub(crate) is_collecting: bool,
    collected_ms: Option<u64>,
    limits: Limits,
    /// The peers that have long acknowledged nothing.
    silent: BTreeSet<NodeId>,
    /// The signals that follow the next outputs.
    signals: Vec<(NodeId, Signal)>,
    /// The links for which requests of a level and a size [wait](Self::note_wish).
    wishes: Vec<(NodeId, (Level, Size))>,
    complaints: Complaints,
    pub(crate) rule: Rule,
    resend_ms: u64,
    /// Starts at random, so that an acknowledgement from before a restart matches no mark.
    first_mark: u64,
}

impl<P: Policy> Links<P> {
    pub(crate) fn new(config: &Config, random: u64) -> Self {
        Self {
            links: BTreeMap::new(),
            touched: SmallVec::new(),
            active: BTreeSet::new(),
            due_ms: None,
            is_collecting: false,
            collected_ms: None,
            limits: Limits::new(config),
            silent: BTreeSet::new(),
            signals: Vec::new(),
            wishes: Vec::new(),
            complaints: Complaints::default(),
            rule: Rule::new(config),
            resend_ms: config.resend_ms,
            first_mark: random >> 32,
        }
    }

    #[cfg(feature = "sim")]
    pub(crate) fn set_least_room(&mut self, bytes: Option<usize>) {
        let bytes = bytes.unwrap_or(super::room::LEAST_BYTES);
        self.rule.least_bytes = bytes;
        for link in self.links.values_mut() {
            link.rule.least_bytes = bytes;
        }
        // The bytes that were too few for a mark may now fill the room.
        self.touched = self.links.keys().copied().collect();
    }

    #[cfg(feature = "sim")]
    pub(crate) fn held(&self) -> impl Iterator<Item = &MessageOf<P>> {
        let idle = self.touched.iter().filter(|it| !self.active.contains(it));
        let peers = self.active.iter().chain(idle);
        peers
            .filter_map(|peer| self.links.get(peer))
            .flat_map(Link::held)
    }

    pub(crate) fn due_ms(&self) -> Option<u64> {
        self.due_ms.into_iter().chain(self.collected_ms).min()
    }

    /// Returns the rule of the most distant of `peers`.
    pub(crate) fn rule_for(&self, peers: &[NodeId]) -> Rule {
        let rules = peers
            .iter()
            .filter_map(|peer| Some(self.links.get(peer)?.rule));
        rules.max_by_key(|rule| rule.span_ms).unwrap_or(self.rule)
    }

    /// Returns how long `peer` takes at present to acknowledge messages of `size`.
    pub(crate) fn delay_ms(&self, peer: NodeId, size: Size, now_ms: u64) -> u64 {
        self.links
            .get(&peer)
            .map_or(0, |link| link.delay_ms(size, now_ms))
    }

    /// Returns whether `peer` has sent a signal, and has not fallen silent since.
    pub(crate) fn is_acknowledging(&self, peer: NodeId) -> bool {
        self.links.get(&peer).is_some_and(Link::is_acknowledging)
    }

    pub(crate) fn is_stalled(&self, peer: NodeId, now_ms: u64) -> bool {
        self.links
            .get(&peer)
            .is_some_and(|link| link.is_stalled(now_ms))
    }

    /// Returns whether `peer` has stalled, or has a queue because it is much slower than most peers.
    ///
    /// A queue alone proves nothing, because the busiest of equal links has one too.
    pub(crate) fn is_lagging(&self, peer: NodeId, now_ms: u64) -> bool {
        let Some(link) = self.links.get(&peer) else {
            return false;
        };
        if link.is_stalled(now_ms) {
            return true;
        }
        let rate = link.bytes_per_second(now_ms);
        let Some(rate) = rate.filter(|_| link.is_congested(now_ms)) else {
            return false;
        };
        let others = self.links.iter().filter(|(id, _)| **id != peer);
        let rates = others.filter_map(|(_, other)| other.bytes_per_second(now_ms));
        // This node's share of an equal link falls with the number of senders.
        let limit = 2 * rate * self.links.len() as u64;
        let votes = rates.map(|other| if other > limit { 1 } else { -1 });
        votes.sum::<i32>() > 0
    }

    pub(crate) fn is_congested(&self, peer: NodeId, now_ms: u64) -> bool {
        self.links
            .get(&peer)
            .is_some_and(|link| link.is_congested(now_ms))
    }

    /// Returns whether messages wait for a peer that has not stalled.
    pub(crate) fn have_unsent(&self, now_ms: u64) -> bool {
        let mut links = self.links.values();
        links.any(|link| link.has_unsent() && !link.is_stalled(now_ms))
    }

    pub(crate) fn unacknowledged(&self, now_ms: u64) -> Unacknowledged {
        let mut unacknowledged = Unacknowledged::default();
        for peer in &self.active {
            if let Some(since_ms) = self.links.get(peer).and_then(Link::in_flight_since_ms) {
                let delivery = if self.is_lagging(*peer, now_ms) {
                    Delivery::Lagging
                } else {
                    Delivery::InFlight
                };
                unacknowledged.insert(*peer, since_ms, delivery);
            }
        }
        unacknowledged
    }

    pub(crate) fn has_room(&mut self, peer: NodeId, size: Size, now_ms: u64) -> bool {
        self.links
            .get_mut(&peer)
            .is_none_or(|link| link.has_room(size, now_ms))
    }

    /// Returns whether a read may start whose reply to `peer` follows `promised` bytes of others.
    /// Returns `None` for a peer that has sent no signal.
    pub(crate) fn has_room_for_reply(
        &mut self,
        peer: NodeId,
        promised: usize,
        size: Size,
        now_ms: u64,
    ) -> Option<bool> {
        self.links
            .get_mut(&peer)?
            .has_room_for_reply(promised, size, now_ms)
    }

    /// Returns whether a request may start that goes to all `peers`, and waits for `needed` of them.
    ///
    /// If room at a quorum were enough, equal replicas would fall far behind under overload. If all
    /// needed room, one slow replica would stop the cluster. So the request waits for every replica
    /// that is not much slower than the quorum, until it `is_urgent`.
    pub(crate) fn have_room(
        &mut self,
        peers: &[NodeId],
        (needed, is_urgent): (usize, bool),
        size: Size,
        now_ms: u64,
    ) -> bool {
        if needed == 0 || peers.iter().all(|peer| self.has_room(*peer, size, now_ms)) {
            return true;
        }
        let mut open = SmallVec::<[u64; 8]>::new();
        let mut fastest_full_ms = u64::MAX;
        for &peer in peers {
            let delay_ms = self.delay_ms(peer, size, now_ms);
            if self.has_room(peer, size, now_ms) {
                open.push(delay_ms);
            } else {
                fastest_full_ms = fastest_full_ms.min(delay_ms);
            }
        }
        open.sort_unstable();
        open.get(needed - 1)
            .is_some_and(|quorum_ms| is_urgent || fastest_full_ms > SLOWER * quorum_ms)
    }

    /// Lets a waiting request keep its turn at `peers`, unless one of them has stalled.
    ///
    /// Later requests would otherwise take each link's room as soon as it opens, and a request that
    /// needs two full links would never find room at both.
    pub(crate) fn note_wish(&mut self, peers: &[NodeId], kind: (Level, Size), now_ms: u64) {
        if peers.iter().any(|peer| self.is_stalled(*peer, now_ms)) {
            return;
        }
        for &peer in peers {
            if !self.is_wished(&[peer], kind) {
                self.wishes.push((peer, kind));
            }
        }
    }

    /// Returns whether a request of the same kind has its turn at any of `peers`.
    pub(crate) fn is_wished(&self, peers: &[NodeId], kind: (Level, Size)) -> bool {
        let mut wishes = self.wishes.iter();
        wishes.any(|(peer, of)| *of == kind && peers.contains(peer))
    }

    pub(crate) fn forget_wishes(&mut self) {
        self.wishes.clear();
    }

    /// Takes room for a request that has started, until its messages are among the outputs.
    pub(crate) fn reserve(&mut self, peer: NodeId, bytes: usize) {
        self.touch(peer).reserve(bytes);
    }

    /// Records that a connection has opened or closed. Either loses the messages in flight.
    pub(crate) fn reset(&mut self, peer: NodeId) {
        if self.links.remove(&peer).is_some() {
            // A late acknowledgement must not match a mark of the next link.
            self.first_mark =
                self.first_mark.wrapping_mul(0x9e37_79b9).wrapping_add(1) & 0xffff_ffff;
        }
        self.active.remove(&peer);
        self.silent.remove(&peer);
    }

    /// Forgets the links to the nodes that are not `is_kept`.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        let peers = self.links.keys().copied();
        let gone: Vec<NodeId> = peers.filter(|peer| !is_kept(*peer)).collect();
        gone.into_iter().for_each(|peer| self.reset(peer));
    }

    /// Sends a bare mark, whose acknowledgement gives the first measurement of the link.
    pub(crate) fn greet(&mut self, peer: NodeId, now_ms: u64, outputs: &mut Vec<NodeOutput<P>>) {
        self.touch(peer)
            .mark(Size::Small, now_ms, &mut sender(peer, outputs));
    }

    /// Returns whether `peer` has shown recently how fast it is. Asks it in good time.
    pub(crate) fn refresh(
        &mut self,
        peer: NodeId,
        now_ms: u64,
        outputs: &mut Vec<NodeOutput<P>>,
    ) -> bool {
        let Some(link) = self.links.get(&peer) else {
            return true;
        };
        let is_fresh = link.is_fresh(now_ms);
        if link.needs_mark(now_ms) {
            self.greet(peer, now_ms, outputs);
        }
        is_fresh
    }

    /// Records a message other than a signal. A silent peer that sends one has started afresh.
    pub(crate) fn note_message(&mut self, from: NodeId) {
        if self.silent.contains(&from) {
            self.reset(from);
        } else if let Some(link) = self.links.get_mut(&from) {
            link.note_message();
        }
    }

    /// Handles a peer's signal. Returns the measurement, if it acknowledges an awaited mark.
    pub(crate) fn handle_signal(
        &mut self,
        from: NodeId,
        signal: Signal,
        now_ms: u64,
    ) -> Option<Sample> {
        let rule = self.rule;
        self.silent.remove(&from);
        let link = self.touch(from);
        link.note_signal(now_ms);
        match signal {
            Signal::Acknowledgement(size, number) => link.acknowledge((size, number), rule, now_ms),
            Signal::Mark(size, number) => {
                // One acknowledgement covers all earlier marks.
                self.signals.retain(|(to, earlier)| {
                    *to != from || !matches!(earlier, Signal::Acknowledgement(of, _) if *of == size)
                });
                if let Some(delay_ms) = self.complaints.delay_ms(rule, now_ms) {
                    self.signal(from, Signal::Slow(delay_ms));
                }
                self.signal(from, Signal::Acknowledgement(size, number));
                None
            }
            Signal::Congested(delay_ms) => {
                self.complaints.note(from, delay_ms, now_ms);
                None
            }
            Signal::Slow(_) | Signal::Pause(_) => None,
        }
    }

    /// Sends `signal` after the next outputs, once.
    pub(crate) fn signal(&mut self, to: NodeId, signal: Signal) {
        if !self.signals.contains(&(to, signal)) {
            self.signals.push((to, signal));
        }
    }

    /// Moves the `new` outputs to `outputs` as far as they have room, with the held messages that
    /// have room by now, and with the signals.
    pub(crate) fn pass(
        &mut self,
        new: &mut Vec<NodeOutput<P>>,
        now_ms: u64,
        outputs: &mut Vec<NodeOutput<P>>,
    ) {
        for peer in &self.touched {
            if let Some(link) = self.links.get_mut(peer) {
                link.send_held(Traffic::Awaited, now_ms, &mut sender(*peer, outputs));
            }
        }
        for output in new.drain(..) {
            match output {
                NodeOutput::Send { to, message } => self.pass_message(to, message, now_ms, outputs),
                NodeOutput::Reply { .. } => outputs.push(output),
            }
        }
        self.collected_ms = None;
        self.touched.retain(|peer| {
            let Some(link) = self.links.get_mut(peer) else {
                return false;
            };
            if link.finish(self.is_collecting, now_ms, &mut sender(*peer, outputs)) {
                self.collected_ms = Some(now_ms + 1);
            }
            // A link without room is not idle, so its timer also covers the collected pushes.
            if !link.is_idle() {
                self.active.insert(*peer);
                self.due_ms
                    .get_or_insert(now_ms + self.resend_ms.div_ceil(2));
            }
            link.has_collected()
        });
        for (to, signal) in self.signals.drain(..) {
            sender(to, outputs)(NodeMessage::Signal(signal));
        }
    }

    pub(crate) fn handle_timeout(&mut self, now_ms: u64, outputs: &mut Vec<NodeOutput<P>>) {
        // The collected pushes go out with the next outputs.
        self.collected_ms = self.collected_ms.filter(|due_ms| now_ms < *due_ms);
        if self.due_ms.is_none_or(|due_ms| now_ms < due_ms) {
            return;
        }
        self.active.retain(|peer| {
            let Some(link) = self.links.get_mut(peer) else {
                return false;
            };
            link.handle_timeout(self.resend_ms, now_ms, &mut sender(*peer, outputs));
            if link.is_silent() {
                self.silent.insert(*peer);
            }
            !link.is_idle()
        });
        self.due_ms = (!self.active.is_empty()).then(|| now_ms + self.resend_ms.div_ceil(2));
    }

    /// Drops the held messages, because they may depend on a commit that has failed.
    pub(crate) fn drop_held(&mut self) {
        self.links.values_mut().for_each(Link::drop_held);
    }

    /// Collects a push, or passes any other message on behind the collected pushes that leave room.
    fn pass_message(
        &mut self,
        to: NodeId,
        message: MessageOf<P>,
        now_ms: u64,
        outputs: &mut Vec<NodeOutput<P>>,
    ) {
        let send = &mut sender(to, outputs);
        let Some((traffic, bytes)) = traffic::of::<P>(&message) else {
            if let Some(link) = self.links.get_mut(&to) {
                link.send_collected(true, now_ms, send);
            }
            return send(message);
        };
        let limits = self.limits;
        let may_collect = self.is_collecting && traffic == Traffic::Push;
        let link = self.touch(to);
        // Collected pushes wait for room, which only acknowledgements free.
        if may_collect && link.is_acknowledging() {
            link.collect((message, bytes), limits, now_ms, send);
        } else {
            link.send_collected(true, now_ms, send);
            link.pass((message, traffic, bytes), now_ms, send);
        }
    }

    fn touch(&mut self, peer: NodeId) -> &mut Link<P> {
        if !self.touched.contains(&peer) {
            self.touched.push(peer);
        }
        self.links
            .entry(peer)
            .or_insert_with(|| Link::new(self.rule, self.first_mark))
    }
}

fn sender<P: Policy>(to: NodeId, outputs: &mut Vec<NodeOutput<P>>) -> impl FnMut(MessageOf<P>) {
    move |message| outputs.push(NodeOutput::Send { to, message })
}
