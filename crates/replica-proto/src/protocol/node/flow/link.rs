//! The flow control state of one peer: the two lanes to it, and the measurements of its speed.
//!
//! Anti-entropy yields on a *congested* link. Forwarded requests avoid a *stalled* peer. If a peer
//! *lags*, sloppy requests use stand-ins, and forwarded requests that are safe to repeat move on. A
//! peer that is only a few times slower than the others does not lag: using stand-ins sooner would
//! overload a busy cluster, because each hint crosses a link twice.

use super::lane::{Lane, Sample, Traffic};
use super::parked::Parked;
use super::room::{Rule, Size};
use super::signal::Signal;
use crate::protocol::resending::transit_ms;

/// A link is congested if its queueing delay exceeds the span divided by this number.
const CONGESTED_DIVISOR: u64 = 4;

pub(crate) struct Link {
    lanes: [Lane; 2],
    pub(super) rule: Rule,
    next_mark: u64,
    /// When the peer last acknowledged a mark, if it has.
    acknowledged_ms: Option<u64>,
    /// When the peer last acknowledged a mark, or when the link began to wait for an
    /// acknowledgement.
    progress_ms: u64,
    /// Whether the link has stopped waiting for its marks, and the peer has sent nothing since.
    is_silent: bool,
    /// The shortest time in which the peer has acknowledged anything, and has committed any bytes.
    pub(super) round_trip_ms: u64,
    distance_ms: u64,
    /// The link's rate when it last had a queue, or any higher rate since. Zero if it is unknown.
    bytes_per_second: u64,
    /// When the peer was last told of congestion.
    warned_ms: u64,
    /// How long the peer's messages wait for this node, and how long requests would wait at the peer.
    pub(super) complaint: Report,
    pub(super) slowness: Report,
    /// Until when a request to the peer would meet a queue.
    pub(super) busy_until_ms: u64,
    /// When collected pushes last went out, unless other messages have crossed the link since.
    pub(crate) pushed_ms: Option<u64>,
    /// Until when further pushes are collected, whatever else crosses the link.
    pub(crate) collects_until_ms: u64,
}

/// A reported delay, which expires after a while.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Report {
    pub(super) delay_ms: u64,
    pub(super) until_ms: u64,
}

impl Report {
    /// Records a delay for one request timeout, even if faster acknowledgements follow. Ignores a
    /// short delay, which is no reason to avoid a replica.
    pub(super) fn note_if_long(&mut self, delay_ms: u64, rule: Rule, now_ms: u64) {
        if delay_ms > rule.span_ms / 2 {
            self.delay_ms = delay_ms.min(rule.timeout_ms);
            self.until_ms = now_ms + rule.timeout_ms;
        }
    }

    pub(super) fn at(self, now_ms: u64) -> Option<u64> {
        (now_ms < self.until_ms).then_some(self.delay_ms)
    }
}

/// Sending.
impl Link {
    pub(super) fn new(rule: Rule, first_mark: u64) -> Self {
        Self {
            lanes: Default::default(),
            rule,
            next_mark: first_mark,
            acknowledged_ms: None,
            progress_ms: 0,
            is_silent: false,
            round_trip_ms: u64::MAX,
            distance_ms: u64::MAX,
            bytes_per_second: 0,
            warned_ms: 0,
            complaint: Report::default(),
            slowness: Report::default(),
            busy_until_ms: 0,
            pushed_ms: None,
            collects_until_ms: 0,
        }
    }

    pub(super) const fn lane(&mut self, size: Size) -> &mut Lane {
        &mut self.lanes[size as usize]
    }

    pub(crate) fn may_send(&mut self, traffic: Traffic, size: Size, now_ms: u64) -> bool {
        self.lanes[size as usize].may_send(traffic, self.rule, now_ms)
    }

    /// Takes room for a message, and returns the mark that must follow it.
    pub(crate) fn note_sent(&mut self, bytes: usize, now_ms: u64) -> Option<Signal> {
        self.lane(Size::of(bytes)).note_sent(bytes, now_ms);
        self.mark_if_due(Size::of(bytes), false, now_ms)
    }

    pub(crate) fn hold(&mut self, traffic: Traffic, message: Parked, bytes: usize, now_ms: u64) {
        (self.lane(Size::of(bytes))).hold(traffic, message, bytes, now_ms);
    }

    /// Takes a held message that has room by now, and the mark that must follow it.
    pub(crate) fn release(
        &mut self,
        kind: Traffic,
        now_ms: u64,
    ) -> Option<(Parked, Option<Signal>)> {
        Size::ALL.into_iter().find_map(|size| {
            let message = self.lanes[size as usize].release(kind, self.rule, now_ms)?;
            Some((message, self.mark_if_due(size, false, now_ms)))
        })
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &Parked> {
        self.lanes.iter().flat_map(Lane::held)
    }

    pub(super) fn drop_held(&mut self, before_ms: u64) {
        self.lanes.iter_mut().for_each(|it| it.drop_held(before_ms));
    }

    pub(super) fn has_dropped(&self, size: Size, sent_ms: u64) -> bool {
        let drops = &self.lanes[size as usize].dropped_ms;
        drops.iter().any(|times| times.contains(&sent_ms))
    }

    pub(super) fn mark_if_due(&mut self, size: Size, is_last: bool, now_ms: u64) -> Option<Signal> {
        let is_due = self.lanes[size as usize].is_mark_due(is_last, self.rule, now_ms);
        is_due.then(|| self.mark(size, now_ms))
    }

    /// Returns a mark that follows the messages so far.
    pub(super) fn mark(&mut self, size: Size, now_ms: u64) -> Signal {
        if !self.awaits_acknowledgement() {
            self.progress_ms = now_ms;
        }
        self.next_mark += 1;
        self.lanes[size as usize].mark(self.next_mark, now_ms);
        Signal::Mark(size, self.next_mark)
    }

    /// Records that the peer has sent anything. A silent peer has then started afresh.
    pub(super) fn note_message(&mut self) {
        self.pushed_ms = None;
        if std::mem::take(&mut self.is_silent) {
            self.lanes.iter_mut().for_each(Lane::abandon_marks);
        }
    }

    /// Frees what the peer has acknowledged.
    pub(super) fn acknowledge(&mut self, size: Size, number: u64, now_ms: u64) {
        let Some(sample) = self.lanes[size as usize].acknowledge(number, self.rule, now_ms) else {
            return;
        };
        self.acknowledged_ms = Some(now_ms);
        self.progress_ms = now_ms;
        self.round_trip_ms = self.round_trip_ms.min(sample.delay_ms);
        if sample.bytes > 0 {
            if self.shows_limit(sample) || rate(sample) > self.bytes_per_second {
                self.bytes_per_second = rate(sample);
            }
            // The time that the bytes take on a slow link does not count as distance.
            let distance_ms = sample.delay_ms.saturating_sub(transit_ms(sample.bytes));
            self.distance_ms = self.distance_ms.min(distance_ms);
            self.rule = self.rule.at_distance(self.distance_ms);
        }
    }

    /// Drops the messages that have waited for a span, and repeats the marks that may be lost.
    pub(super) fn handle_timeout(&mut self, now_ms: u64, mut send: impl FnMut(Signal)) {
        let rule = self.rule;
        self.drop_held(now_ms.saturating_sub(rule.span_ms));
        if self.is_congested(now_ms) && now_ms >= self.warned_ms + rule.span_ms / 2 {
            self.warned_ms = now_ms;
            let [small_ms, large_ms] = Size::ALL.map(|size| self.delay_ms(size, now_ms));
            send(Signal::Congested(small_ms.max(large_ms)));
        }
        if self.awaits_acknowledgement() && now_ms > self.progress_ms + 2 * rule.timeout_ms {
            self.lanes.iter_mut().for_each(Lane::abandon_marks);
            self.is_silent = true;
        }
        for size in Size::ALL {
            if let Some(number) = self.lane(size).take_repetition(rule.resend_ms, now_ms) {
                send(Signal::Mark(size, number));
            }
        }
        // A small mark shows whether the peer is alive while a large message takes its time.
        let awaited = self.lanes.each_ref().map(Lane::awaits_acknowledgement);
        if awaited == [false, true] && now_ms >= self.progress_ms + rule.resend_ms {
            send(self.mark(Size::Small, now_ms));
        }
    }

    pub(super) fn awaits_acknowledgement(&self) -> bool {
        self.lanes.iter().any(Lane::awaits_acknowledgement)
    }
}

/// What the acknowledgements show.
impl Link {
    /// Returns the time since the latest acknowledgement, if there was one.
    pub(crate) fn age_ms(&self, now_ms: u64) -> Option<u64> {
        Some(now_ms.saturating_sub(self.acknowledged_ms?))
    }

    /// Returns how long the peer takes at present to acknowledge messages of `size`.
    pub(super) fn delay_ms(&self, size: Size, now_ms: u64) -> u64 {
        let delay_ms = self.lanes[size as usize].delay_ms(self.rule, now_ms);
        delay_ms + u64::from(self.is_silent) * self.rule.timeout_ms
    }

    /// Returns how long the peer will probably take to reply to a request of `size`.
    pub(super) fn response_ms(&self, size: Size, now_ms: u64) -> u64 {
        if self.is_stalled(now_ms) {
            return u32::MAX.into();
        }
        let lanes = self.lanes[..=size as usize].iter();
        let delays = lanes.map(|it| it.delay_ms(self.rule, now_ms).max(it.response_ms));
        delays.chain(self.slowness.at(now_ms)).fold(0, u64::max)
    }

    /// Returns whether the peer has acknowledged nothing for a whole span, not even a bare mark.
    pub(crate) fn is_stalled(&self, now_ms: u64) -> bool {
        self.is_silent
            || self.awaits_acknowledgement() && now_ms > self.progress_ms + self.rule.span_ms
    }

    /// Returns whether messages to the peer wait in a long queue.
    pub(crate) fn is_congested(&self, now_ms: u64) -> bool {
        let is_late = |size| self.is_late(self.delay_ms(size, now_ms));
        !self.is_silent && Size::ALL.into_iter().any(is_late)
    }

    /// Returns the rate at which the peer can acknowledge bytes, if it has been measured.
    pub(super) fn bytes_per_second(&self, now_ms: u64) -> Option<u64> {
        let oldest = self.lanes.iter().filter_map(|lane| lane.oldest(now_ms));
        let late = oldest.filter(|it| self.shows_limit(*it));
        let measured = (self.bytes_per_second > 0).then_some(self.bytes_per_second);
        late.map(rate).chain(measured).min()
    }

    /// Returns the time from which the link's messages may be on their way, if any are.
    pub(super) fn in_flight_since_ms(&self) -> Option<u64> {
        self.lanes.iter().filter_map(Lane::in_flight_since_ms).min()
    }

    /// Returns whether an acknowledgement that takes `delay_ms` shows a long queue.
    fn is_late(&self, delay_ms: u64) -> bool {
        // Before the first measurement, the peer may be as distant as the span allows.
        let span_ms = self.rule.span_ms;
        delay_ms > self.distance_ms.min(span_ms) + span_ms / CONGESTED_DIVISOR
    }

    /// Returns whether `sample` measures the link's capacity, and not merely the load.
    fn shows_limit(&self, sample: Sample) -> bool {
        sample.bytes >= self.rule.least_bytes && self.is_late(sample.delay_ms)
    }
}

fn rate(sample: Sample) -> u64 {
    sample.bytes as u64 * 1_000 / sample.delay_ms.max(1)
}
