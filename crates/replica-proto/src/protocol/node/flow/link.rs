//! The two lanes to one peer, and what its acknowledgements show about it.

use super::collected::{Collected, Limits, Measured};
use super::lane::{Lane, Sample};
use super::room::{Rule, Size};
use super::signal::Signal;
use super::traffic::Traffic;
use crate::api::Policy;
use crate::protocol::resending::transit_ms;
use crate::protocol::{MessageOf, NodeMessage};

/// The spans without an acknowledgement after which a node stops asking for one: two timeouts.
const SILENT_SPANS: u64 = 8;

/// The spans for which messages to a silent peer keep their room: one timeout.
const LOST_SPANS: u64 = 4;

/// The spans for which an acknowledgement shows a peer's present speed: half a timeout.
const FRESH_SPANS: u64 = 2;

/// A link is congested if its queue takes this part of a span.
const CONGESTED_DIVISOR: u64 = 4;

/// Whether a peer acknowledges marks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Peer {
    /// The peer has sent no signal yet, so its speed is unknown. Its lanes always have room.
    Unproven,
    Acknowledging,
    /// The peer has stopped acknowledging. It is down or stalled.
    /// A few messages per timeout still go out, and any reply ends this state.
    Silent,
}

pub(super) struct Link<P: Policy> {
    peer: Peer,
    lanes: [Lane<MessageOf<P>>; 2],
    collected: Collected<P>,
    /// When collected pushes last went out alone, unless the peer has sent anything since.
    pushed_ms: Option<u64>,
    pub(super) rule: Rule,
    /// The shortest time in which the peer has committed and acknowledged anything.
    shortest_ms: u64,
    /// The link's rate when it last had a queue, or any higher rate since. Zero if it is unknown.
    bytes_per_second: u64,
    next_mark: u64,
    /// When the peer last acknowledged a mark.
    acknowledged_ms: u64,
    /// That time, or when the link began to wait for an acknowledgement.
    progress_ms: u64,
    /// When the peer was last told of congestion.
    warned_ms: u64,
}

impl<P: Policy> Link<P> {
    pub(super) fn new(rule: Rule, first_mark: u64) -> Self {
        Self {
            peer: Peer::Unproven,
            lanes: [Lane::default(), Lane::default()],
            collected: Collected::new(),
            pushed_ms: None,
            rule,
            shortest_ms: u64::MAX,
            bytes_per_second: 0,
            next_mark: first_mark,
            acknowledged_ms: 0,
            progress_ms: 0,
            warned_ms: 0,
        }
    }

    pub(super) fn is_acknowledging(&self) -> bool {
        self.peer == Peer::Acknowledging
    }

    pub(super) fn is_silent(&self) -> bool {
        self.peer == Peer::Silent
    }

    /// Returns whether the link has nothing to send, repeat or drop.
    pub(super) fn is_idle(&self) -> bool {
        !self.awaits_acknowledgement() && !self.lanes.iter().any(Lane::has_held)
    }

    pub(super) fn has_room(&mut self, size: Size, now_ms: u64) -> bool {
        self.peer == Peer::Unproven || self.lanes[size as usize].has_room(self.rule, now_ms)
    }

    /// Returns `None` if the peer has sent no signal, so that the link cannot tell.
    pub(super) fn has_room_for_reply(
        &mut self,
        promised: usize,
        size: Size,
        now_ms: u64,
    ) -> Option<bool> {
        let lane = &mut self.lanes[size as usize];
        (self.peer != Peer::Unproven).then(|| lane.has_room_for_reply(promised, self.rule, now_ms))
    }

    pub(super) const fn reserve(&mut self, bytes: usize) {
        self.lanes[Size::of(bytes) as usize].reserved += bytes;
    }

    pub(super) fn delay_ms(&self, size: Size, now_ms: u64) -> u64 {
        match self.peer {
            Peer::Unproven => 0,
            Peer::Acknowledging => self.lanes[size as usize].delay_ms(self.rule, now_ms),
            Peer::Silent => now_ms.saturating_sub(self.progress_ms),
        }
    }

    /// Returns whether the peer has acknowledged nothing for a whole span, not even a bare mark.
    pub(super) fn is_stalled(&self, now_ms: u64) -> bool {
        match self.peer {
            Peer::Unproven => false,
            Peer::Acknowledging => {
                self.awaits_acknowledgement() && now_ms > self.progress_ms + self.rule.span_ms
            }
            Peer::Silent => true,
        }
    }

    /// Returns whether the peer has recently acknowledged a mark, or is not expected to.
    pub(super) fn is_fresh(&self, now_ms: u64) -> bool {
        self.peer != Peer::Acknowledging
            || now_ms <= self.acknowledged_ms + FRESH_SPANS * self.rule.span_ms
    }

    /// Returns whether the link needs a mark to stay [fresh](Self::is_fresh).
    pub(super) fn needs_mark(&self, now_ms: u64) -> bool {
        self.peer == Peer::Acknowledging
            && now_ms > self.acknowledged_ms + self.rule.span_ms
            && !self.awaits_acknowledgement()
    }

    /// Returns whether messages to the peer wait in a long queue.
    pub(super) fn is_congested(&self, now_ms: u64) -> bool {
        let is_late = |size| self.is_late(self.delay_ms(size, now_ms));
        self.peer == Peer::Acknowledging && Size::ALL.into_iter().any(is_late)
    }

    /// Returns whether an acknowledgement that takes `delay_ms` shows a long queue.
    fn is_late(&self, delay_ms: u64) -> bool {
        // Before the first measurement, the peer may be as distant as the span allows.
        let distance_ms = self.shortest_ms.min(self.rule.span_ms);
        delay_ms > distance_ms + self.rule.span_ms / CONGESTED_DIVISOR
    }

    /// Returns whether the link has carried no more than `sample` because it could not. A few bytes
    /// can also be late because their acknowledgement waits behind the peer's own messages.
    fn shows_limit(&self, sample: Sample) -> bool {
        sample.bytes >= self.rule.least_bytes && self.is_late(sample.delay_ms)
    }

    /// Returns the rate at which the peer can acknowledge bytes, if it has been measured.
    pub(super) fn bytes_per_second(&self, now_ms: u64) -> Option<u64> {
        let oldest = self.lanes.iter().filter_map(|lane| lane.oldest(now_ms));
        let late = oldest.filter(|it| self.shows_limit(*it));
        let measured = (self.bytes_per_second > 0).then_some(self.bytes_per_second);
        late.map(Sample::bytes_per_second).chain(measured).min()
    }

    /// Returns the time from which the link's messages may be on their way, if any are.
    pub(super) fn in_flight_since_ms(&self) -> Option<u64> {
        let lanes = self.lanes.iter().filter(|_| self.peer != Peer::Unproven);
        lanes.filter_map(Lane::in_flight_since_ms).min()
    }

    pub(super) fn has_collected(&self) -> bool {
        !self.collected.is_empty()
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.has_collected() || self.lanes.iter().any(Lane::has_held)
    }

    /// Adds a push to those that travel together.
    pub(super) fn collect(
        &mut self,
        push: Measured<P>,
        limits: Limits,
        now_ms: u64,
        send: &mut impl FnMut(MessageOf<P>),
    ) {
        if let Some(full) = self.collected.add(push, limits) {
            self.pass_batch(full, now_ms, send);
        }
    }

    /// Sends the collected pushes that have room, and leave some if they `are_followed`.
    pub(super) fn send_collected(
        &mut self,
        are_followed: bool,
        now_ms: u64,
        send: &mut impl FnMut(MessageOf<P>),
    ) {
        while let Some(batch) = self.collected.take(|size, bytes| {
            self.lanes[size as usize].has_room_for_push(bytes, are_followed, self.rule, now_ms)
        }) {
            // Otherwise steady requests would keep postponing a batch that cannot precede them.
            if !are_followed {
                self.pushed_ms = Some(now_ms);
            }
            self.pass_batch(batch, now_ms, send);
        }
    }

    /// Sends a new message, or holds it.
    pub(super) fn pass(
        &mut self,
        (message, traffic, bytes): (MessageOf<P>, Traffic, usize),
        now_ms: u64,
        send: &mut impl FnMut(MessageOf<P>),
    ) {
        let size = Size::of(bytes);
        let lane = &mut self.lanes[size as usize];
        let sent = if self.peer == Peer::Unproven {
            lane.note_sent(bytes, now_ms);
            Some(message)
        } else {
            lane.offer((message, traffic, bytes), self.rule, now_ms)
        };
        if let Some(message) = sent {
            send(message);
            self.mark_if_due(size, now_ms, send);
        }
    }

    /// Sends the held messages of one kind, as far as there is room.
    pub(super) fn send_held(
        &mut self,
        traffic: Traffic,
        now_ms: u64,
        send: &mut impl FnMut(MessageOf<P>),
    ) {
        for size in Size::ALL {
            while let Some(held) = self.lanes[size as usize].take_held(traffic, self.rule, now_ms) {
                send(held);
                self.mark_if_due(size, now_ms, send);
            }
        }
    }

    /// Ends a run of messages with the pushes that may go, and with the marks that it needs. Returns
    /// whether collected pushes wait for the next millisecond.
    ///
    /// If they `may_wait`, they do so when others have gone out alone in this millisecond, and the
    /// peer has sent nothing since.
    pub(super) fn finish(
        &mut self,
        may_wait: bool,
        now_ms: u64,
        send: &mut impl FnMut(MessageOf<P>),
    ) -> bool {
        for lane in &mut self.lanes {
            lane.reserved = 0;
        }
        self.send_held(Traffic::Push, now_ms, send);
        let waits = may_wait && self.pushed_ms == Some(now_ms);
        if !waits {
            self.send_collected(false, now_ms, send);
        }
        for size in Size::ALL {
            if self.lanes[size as usize].is_last_mark_due(self.rule) {
                self.mark(size, now_ms, send);
            }
        }
        waits && self.has_collected()
    }

    /// Sends a mark after the messages so far.
    pub(super) fn mark(&mut self, size: Size, now_ms: u64, send: &mut impl FnMut(MessageOf<P>)) {
        if !self.awaits_acknowledgement() && !self.is_silent() {
            self.progress_ms = now_ms;
        }
        self.next_mark += 1;
        self.lanes[size as usize].mark(self.next_mark, now_ms);
        send(NodeMessage::Signal(Signal::Mark(size, self.next_mark)));
    }

    /// Records that the peer has sent anything. It may wait for a reaction.
    pub(super) const fn note_message(&mut self) {
        self.pushed_ms = None;
    }

    /// Records that the peer has sent a signal, and so acknowledges marks.
    pub(super) fn note_signal(&mut self, now_ms: u64) {
        self.note_message();
        if self.peer != Peer::Acknowledging {
            self.progress_ms = now_ms;
        }
        self.peer = Peer::Acknowledging;
    }

    /// Frees what the peer has acknowledged. `usual` is the rule for a near peer.
    pub(super) fn acknowledge(
        &mut self,
        (size, number): (Size, u64),
        usual: Rule,
        now_ms: u64,
    ) -> Option<Sample> {
        let sample = self.lanes[size as usize].acknowledge(number, self.rule, now_ms)?;
        self.acknowledged_ms = now_ms;
        self.progress_ms = now_ms;
        if sample.bytes > 0 {
            if self.shows_limit(sample) || sample.bytes_per_second() > self.bytes_per_second {
                self.bytes_per_second = sample.bytes_per_second();
            }
            // What a slow link explains is no distance.
            let distance_ms = sample.delay_ms.saturating_sub(transit_ms(sample.bytes));
            self.shortest_ms = self.shortest_ms.min(distance_ms);
            self.rule = usual.at_distance(self.shortest_ms);
        }
        Some(sample)
    }

    /// Drops the messages that have waited for a span, and repeats marks that may be lost.
    pub(super) fn handle_timeout(
        &mut self,
        resend_ms: u64,
        now_ms: u64,
        send: &mut impl FnMut(MessageOf<P>),
    ) {
        let span_ago_ms = now_ms.saturating_sub(self.rule.span_ms);
        for lane in &mut self.lanes {
            lane.drop_held(span_ago_ms);
        }
        if self.is_congested(now_ms) && now_ms >= self.warned_ms + self.rule.span_ms / 2 {
            self.warned_ms = now_ms;
            let [small_ms, large_ms] = Size::ALL.map(|size| self.delay_ms(size, now_ms));
            send(NodeMessage::Signal(Signal::Congested(
                small_ms.max(large_ms),
            )));
        }
        let silent_ms = now_ms.saturating_sub(self.progress_ms);
        match self.peer {
            _ if !self.awaits_acknowledgement() => {}
            Peer::Unproven => self.expire_marks(span_ago_ms),
            Peer::Acknowledging if silent_ms > SILENT_SPANS * self.rule.span_ms => {
                self.peer = Peer::Silent;
                self.collected = Collected::new();
            }
            Peer::Acknowledging => self.probe(resend_ms, now_ms, send),
            Peer::Silent => {
                self.expire_marks(now_ms.saturating_sub(LOST_SPANS * self.rule.span_ms));
            }
        }
    }

    #[cfg(feature = "sim")]
    pub(super) fn held(&self) -> impl Iterator<Item = &MessageOf<P>> {
        let held = self.lanes.iter().flat_map(Lane::held);
        held.chain(self.collected.messages())
    }

    /// Drops all held messages.
    pub(super) fn drop_held(&mut self) {
        self.collected = Collected::new();
        for lane in &mut self.lanes {
            lane.drop_held(u64::MAX);
        }
    }

    fn pass_batch(
        &mut self,
        (message, bytes): Measured<P>,
        now_ms: u64,
        send: &mut impl FnMut(MessageOf<P>),
    ) {
        self.pass((message, Traffic::Push, bytes), now_ms, send);
    }

    /// Repeats the marks that may be lost. A small mark also shows whether a peer is alive while a
    /// large message takes its time.
    fn probe(&mut self, resend_ms: u64, now_ms: u64, send: &mut impl FnMut(MessageOf<P>)) {
        for size in Size::ALL {
            if let Some(number) = self.lanes[size as usize].take_repetition(resend_ms, now_ms) {
                send(NodeMessage::Signal(Signal::Mark(size, number)));
            }
        }
        let awaits_small = self.lanes[Size::Small as usize].awaits_acknowledgement();
        if !awaits_small && now_ms >= self.progress_ms + resend_ms {
            self.mark(Size::Small, now_ms, send);
        }
    }

    fn expire_marks(&mut self, before_ms: u64) {
        for lane in &mut self.lanes {
            lane.expire_marks(before_ms);
        }
    }

    fn mark_if_due(&mut self, size: Size, now_ms: u64, send: &mut impl FnMut(MessageOf<P>)) {
        if self.lanes[size as usize].is_mark_due(self.rule, now_ms) {
            self.mark(size, now_ms, send);
        }
    }

    fn awaits_acknowledgement(&self) -> bool {
        self.lanes.iter().any(Lane::awaits_acknowledgement)
    }
}
