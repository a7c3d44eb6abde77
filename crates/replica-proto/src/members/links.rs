//! The open links of a node, and the round-trip times to their peers, which extend all timeouts.

use super::{Members, Message, TICK_MS};
use crate::api::NodeId;

/// How long a seed or a former member is dialled, and how long the resulting link stays.
const CONTACT_MS: u64 = 3_000;

/// The round trips that opening a link takes: those of TCP, TLS and our handshake, in each
/// direction.
const OPENING_ROUND_TRIPS: u64 = 8;

/// The longest round trip that counts. A longer one comes from a pause, not from the distance.
const LONGEST_ROUND_TRIP_MS: u64 = 2_000;

/// What is known about the other end of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Link {
    /// The peer has sent no message yet. It may be loading its data.
    New,
    /// The peer takes part in the protocol. Only its shortest round trip is kept, to exclude pauses
    /// and queues.
    Member { round_trip_ms: Option<u64> },
}

impl Members {
    /// Iterates over the peers of the open links.
    pub fn linked(&self) -> impl Iterator<Item = NodeId> {
        self.links.keys().copied()
    }

    /// Records that a link has opened, and starts afresh with its peer, which may have restarted.
    pub fn handle_opened(&mut self, peer: NodeId) {
        self.links.insert(peer, Link::New);
        self.syncing.targets.remove(&peer);
        self.syncing.latest_sign_ms.get_or_insert(self.now_ms);
        self.extend_contact(peer);
        self.messages.push((peer, Message::Ping(None)));
    }

    pub fn handle_closed(&mut self, peer: NodeId) {
        self.links.remove(&peer);
        self.syncing.targets.remove(&peer);
    }

    /// Starts the protocol with a linked peer whose first message has arrived.
    pub(super) fn note_running(&mut self, peer: NodeId) {
        if let Some(link @ Link::New) = self.links.get_mut(&peer) {
            *link = Link::Member {
                round_trip_ms: None,
            };
            self.extend_contact(peer);
            self.send_digest(peer);
            self.messages.push((peer, Message::Ping(Some(self.now_ms))));
        }
    }

    pub(super) fn pong(&mut self, to: NodeId, sent_ms: Option<u64>) {
        let longest_ms = self.measured_round_trips().fold(0, u64::max);
        self.messages.push((to, Message::Pong(sent_ms, longest_ms)));
    }

    pub(super) fn note_pong(&mut self, peer: NodeId, sent_ms: Option<u64>, longest_ms: u64) {
        // Allow for the peer's longest round trip too, because this node may soon dial the same
        // members.
        self.round_trip_ms = self
            .round_trip_ms
            .max(longest_ms.min(LONGEST_ROUND_TRIP_MS));
        if let Some(sent_ms) = sent_ms
            && let Some(Link::Member { round_trip_ms }) = self.links.get_mut(&peer)
        {
            let ms = sample_ms(self.now_ms.saturating_sub(sent_ms), 1);
            let earlier_ms = round_trip_ms.replace(round_trip_ms.map_or(ms, |it| it.min(ms)));
            if earlier_ms.is_none() {
                self.extend_contact(peer);
            }
            if earlier_ms.is_none() && ms > self.round_trip_ms + TICK_MS {
                let peers: Vec<_> = self.linked_members().collect();
                peers.into_iter().for_each(|peer| self.pong(peer, None));
            }
        }
    }

    /// Estimates the round trip from the time that a seed took to reply. That time includes opening
    /// one direction of a link.
    pub(super) fn note_seed_reply(&mut self, elapsed_ms: u64) {
        let ms = sample_ms(elapsed_ms, OPENING_ROUND_TRIPS / 2);
        self.round_trip_ms = self.round_trip_ms.max(ms);
    }

    /// Pings the peers that have yet to reply, and those that seem distant if `is_thorough`.
    pub(super) fn ping(&mut self, is_thorough: bool) {
        for (&peer, link) in &self.links {
            let sent_ms = match link {
                Link::New => None,
                Link::Member {
                    round_trip_ms: None,
                } => Some(self.now_ms),
                Link::Member {
                    round_trip_ms: Some(1..),
                } if is_thorough => Some(self.now_ms),
                Link::Member { .. } => continue,
            };
            self.messages.push((peer, Message::Ping(sent_ms)));
        }
    }

    /// Sets the round-trip estimate to the longest of the open links. A higher estimate from a
    /// closed link falls by only a millisecond per tick, because that peer may be reconnecting.
    pub(super) fn follow_distance(&mut self, step_ms: u64) {
        let faded_ms = self.round_trip_ms.saturating_sub(step_ms.div_ceil(TICK_MS));
        self.round_trip_ms = self.measured_round_trips().fold(faded_ms, u64::max);
    }

    /// Returns how long a link to a distant peer takes to open. Every timeout allows that much more.
    pub(super) fn opening_ms(&self) -> u64 {
        OPENING_ROUND_TRIPS
            * self
                .measured_round_trips()
                .fold(self.round_trip_ms, u64::max)
    }

    pub(super) fn contact_end_ms(&self) -> u64 {
        self.now_ms + CONTACT_MS + self.opening_ms()
    }

    pub(super) fn linked_members(&self) -> impl Iterator<Item = NodeId> {
        let links = self.links.iter();
        links.filter_map(|(peer, link)| (*link != Link::New).then_some(*peer))
    }

    fn measured_round_trips(&self) -> impl Iterator<Item = u64> {
        self.links.values().filter_map(|link| match link {
            Link::New => None,
            Link::Member { round_trip_ms } => *round_trip_ms,
        })
    }

    fn extend_contact(&mut self, peer: NodeId) {
        let end_ms = self.contact_end_ms();
        if let Some((_, until_ms)) = self.contacts.get_mut(&peer) {
            *until_ms = end_ms;
        }
    }
}

/// Returns the time of one round trip, given that `round_trips` took `elapsed_ms`. One tick is
/// subtracted, because the clock advances in ticks.
fn sample_ms(elapsed_ms: u64, round_trips: u64) -> u64 {
    (elapsed_ms.saturating_sub(TICK_MS) / round_trips).min(LONGEST_ROUND_TRIP_MS)
}
