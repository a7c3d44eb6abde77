//! The links to all peers, their timer, and their signals.

use litemap::LiteMap;
use smallvec::SmallVec;
use std::collections::BTreeSet;

use super::link::{Link, Report};
use super::parked::Parked;
use super::room::{Rule, Size};
use super::signal::Signal;
use crate::api::{Config, NodeId};
use crate::protocol::resending::{Delivery, Unacknowledged};

pub(crate) struct Links {
    links: LiteMap<NodeId, Link>,
    /// The links that were used or acknowledged since the node last took its outputs.
    pub(crate) touched: SmallVec<[NodeId; 8]>,
    /// The links that have something to repeat or drop, and when their timer runs next.
    active: BTreeSet<NodeId>,
    pub(crate) due_ms: Option<u64>,
    /// The signals that go with the next outputs.
    pub(crate) signals: Vec<(NodeId, Signal)>,
    /// How long the entries that this node fetches take to arrive.
    fetching: Report,
    pub(crate) rule: Rule,
    /// Starts at random, so that an acknowledgement from before a restart matches no mark.
    first_mark: u64,
}

impl Links {
    pub(super) fn new(config: &Config, random: u64) -> Self {
        Self {
            links: LiteMap::new(),
            touched: SmallVec::new(),
            active: BTreeSet::new(),
            due_ms: None,
            signals: Vec::new(),
            fetching: Report::default(),
            rule: Rule::new(config),
            first_mark: random >> 32,
        }
    }

    #[cfg(feature = "sim")]
    pub(crate) fn set_least_room(&mut self, bytes: Option<usize>) {
        self.rule.least_bytes = bytes.unwrap_or(super::LEAST_BYTES);
        for (_, link) in &mut self.links {
            link.rule.least_bytes = self.rule.least_bytes;
        }
        // The bytes that were too few for a mark may now fill the room.
        self.touched = self.links.keys().copied().collect();
    }

    pub(crate) fn get(&self, peer: NodeId) -> Option<&Link> {
        self.links.get(&peer)
    }

    /// Returns the link to `peer`, which the next outputs then visit.
    pub(crate) fn touch(&mut self, peer: NodeId) -> &mut Link {
        if !self.touched.contains(&peer) {
            self.touched.push(peer);
        }
        let new = || Link::new(self.rule, self.first_mark);
        self.links.entry(peer).or_insert_with(new)
    }

    pub(super) fn has_room(&mut self, peer: NodeId, size: Size, now_ms: u64) -> bool {
        self.links.get_mut(&peer).is_none_or(|link| {
            let rule = link.rule;
            link.lane(size).has_room(rule, now_ms)
        })
    }

    /// Iterates over the messages that wait for room, with their links.
    pub(crate) fn held(&self) -> impl Iterator<Item = (&Link, &Parked)> {
        let links = self.active.iter().filter_map(|peer| self.get(*peer));
        links.flat_map(|link| link.held().map(move |message| (link, message)))
    }

    pub(crate) fn drop_held(&mut self) {
        for (_, link) in &mut self.links {
            link.drop_held(u64::MAX);
        }
    }

    /// Returns the span of the most distant of `peers`.
    pub(super) fn span_ms(&self, peers: &[NodeId]) -> u64 {
        let links = peers.iter().filter_map(|peer| self.get(*peer));
        links
            .map(|it| it.rule.span_ms)
            .fold(self.rule.span_ms, u64::max)
    }

    /// Returns the shortest round trip to `peer`, or zero if it is unknown.
    pub(crate) fn round_trip_ms(&self, peer: NodeId) -> u64 {
        let measured = self.get(peer).map(|link| link.round_trip_ms);
        measured.filter(|ms| *ms < u64::MAX).unwrap_or(0)
    }

    /// Returns whether `peer` has stalled, or has a queue because it is much slower than most peers.
    ///
    /// A queue alone proves nothing, because the busiest of equal links has one too.
    pub(super) fn is_lagging(&self, peer: NodeId, now_ms: u64) -> bool {
        let is_slower = |rate: u64| {
            // This node's share of an equal link falls with the number of senders.
            let limit = 2 * rate * self.links.len() as u64;
            let others = self.links.iter().filter(|(id, _)| **id != peer);
            let rates = others.filter_map(|(_, other)| other.bytes_per_second(now_ms));
            rates.map(|it| if it > limit { 1 } else { -1 }).sum::<i32>() > 0
        };
        self.get(peer).is_some_and(|link| {
            link.is_stalled(now_ms)
                || link.is_congested(now_ms) && link.bytes_per_second(now_ms).is_some_and(is_slower)
        })
    }

    pub(crate) fn unacknowledged(&self, now_ms: u64) -> Unacknowledged {
        let mut unacknowledged = Unacknowledged::default();
        for &peer in &self.active {
            if let Some(since_ms) = self.get(peer).and_then(Link::in_flight_since_ms) {
                let delivery = if self.is_lagging(peer, now_ms) {
                    Delivery::Lagging
                } else {
                    Delivery::InFlight
                };
                unacknowledged.insert(peer, since_ms, delivery);
            }
        }
        unacknowledged
    }

    /// Forgets the links to the nodes that are not `is_kept`, and their messages in flight.
    pub(crate) fn retain(&mut self, is_kept: &dyn Fn(NodeId) -> bool) {
        self.links.retain(|peer, _| is_kept(*peer));
        self.active.retain(|peer| is_kept(*peer));
        self.touched.retain(|peer| is_kept(*peer));
        // A late acknowledgement must not match a mark of the next link.
        self.first_mark = self.first_mark.wrapping_mul(0x9e37_79b9).wrapping_add(1) & 0xffff_ffff;
    }

    /// Sends a bare mark, whose acknowledgement shows that `peer` responds.
    pub(crate) fn probe(&mut self, peer: NodeId, now_ms: u64) {
        let mark = self.touch(peer).mark(Size::Small, now_ms);
        self.signals.push((peer, mark));
    }

    pub(crate) fn note_message(&mut self, from: NodeId) {
        if let Some(link) = self.links.get_mut(&from) {
            link.note_message();
        }
    }

    /// Records that requests would wait `delay_ms` at `peer`.
    pub(crate) fn note_slowness(&mut self, peer: NodeId, delay_ms: u64, now_ms: u64) {
        let rule = self.rule;
        self.touch(peer)
            .slowness
            .note_if_long(delay_ms, rule, now_ms);
    }

    /// Records that fetching missing entries has taken `total_ms`. The usual delay of their
    /// `source` is subtracted, because it does not show that this node is slow.
    pub(crate) fn note_fetch(&mut self, source: NodeId, total_ms: u64, now_ms: u64) {
        let usual_ms = self
            .get(source)
            .map_or(0, |it| it.response_ms(Size::Small, now_ms));
        self.fetching
            .note_if_long(total_ms.saturating_sub(usual_ms), self.rule, now_ms);
    }

    /// Returns whether an awaited message to `peer` from `sent_ms` was dropped for lack of room.
    pub(crate) fn has_dropped(&self, peer: NodeId, size: Size, sent_ms: u64) -> bool {
        self.get(peer)
            .is_some_and(|it| it.has_dropped(size, sent_ms))
    }

    /// Records that a request to `peer` would meet a queue.
    pub(crate) fn note_busy(&mut self, peer: NodeId, now_ms: u64) {
        self.touch(peer).busy_until_ms = now_ms + self.rule.span_ms;
    }

    pub(crate) fn is_busy(&self, peer: NodeId, now_ms: u64) -> bool {
        self.get(peer).is_some_and(|it| now_ms < it.busy_until_ms)
    }

    pub(crate) fn handle_signal(&mut self, from: NodeId, signal: Signal, now_ms: u64) {
        match signal {
            Signal::Mark(size, number) => {
                // One acknowledgement covers all earlier marks.
                self.signals.retain(|(to, earlier)| {
                    *to != from || !matches!(earlier, Signal::Acknowledgement(of, up_to) if *of == size && *up_to < number)
                });
                if let Some(delay_ms) = self.own_slowness_ms(now_ms) {
                    self.signal(from, Signal::Slow(delay_ms));
                }
                self.signal(from, Signal::Acknowledgement(size, number));
            }
            Signal::Acknowledgement(size, number) => {
                let link = self.touch(from);
                link.acknowledge(size, number, now_ms);
                if link.is_congested(now_ms) {
                    self.note_busy(from, now_ms);
                }
            }
            Signal::Congested(delay_ms) => {
                let until_ms = now_ms + self.rule.fresh_ms();
                self.touch(from).complaint = Report { delay_ms, until_ms };
                // The sender's replies would wait in that queue.
                self.note_slowness(from, delay_ms, now_ms);
                self.note_busy(from, now_ms);
            }
            Signal::Slow(delay_ms) => self.note_slowness(from, delay_ms, now_ms),
            Signal::Pause(_) => {}
        }
    }

    /// Sends `signal` with the next outputs, once.
    pub(crate) fn signal(&mut self, to: NodeId, signal: Signal) {
        if !self.signals.contains(&(to, signal)) {
            self.signals.push((to, signal));
        }
    }

    /// Ends a run of messages with the marks that it needs.
    pub(crate) fn finish(&mut self, now_ms: u64) {
        for peer in self.touched.drain(..) {
            let Some(link) = self.links.get_mut(&peer) else {
                continue;
            };
            for size in Size::ALL {
                link.lane(size).reserved = 0;
                let mark = link.mark_if_due(size, true, now_ms);
                self.signals.extend(mark.map(|mark| (peer, mark)));
            }
            // A link that holds messages has no room, and so awaits an acknowledgement too.
            if link.awaits_acknowledgement() {
                self.active.insert(peer);
                (self.due_ms).get_or_insert(now_ms + self.rule.resend_ms.div_ceil(2));
            }
        }
    }

    pub(crate) fn handle_timeout(&mut self, now_ms: u64) {
        if self.due_ms.take_if(|due_ms| *due_ms <= now_ms).is_none() {
            return;
        }
        for peer in std::mem::take(&mut self.active) {
            let mut signals = std::mem::take(&mut self.signals);
            let link = self.touch(peer);
            link.handle_timeout(now_ms, |signal| signals.push((peer, signal)));
            if link.awaits_acknowledgement() {
                self.active.insert(peer);
            }
            self.signals = signals;
        }
    }

    /// Returns how long messages take to reach this node, if that is long. A report from one peer
    /// is not enough, because a node with a slow disk finds all others slow.
    fn own_slowness_ms(&self, now_ms: u64) -> Option<u64> {
        let links = self.links.values();
        let mut delays_ms: Vec<u64> = links.filter_map(|it| it.complaint.at(now_ms)).collect();
        delays_ms.sort_unstable();
        let second_ms = delays_ms.into_iter().nth_back(1);
        second_ms.max(self.fetching.at(now_ms))
    }
}
