//! The messages of one size to one peer: those in flight, and those that wait for room.

use std::collections::VecDeque;
use std::ops::Range;

use super::parked::Parked;
use super::room::{MOST_BYTES, Room, Rule};

/// The number of marks in a full room. A *mark* asks the peer to acknowledge the messages before
/// it, so several free the room gradually.
const MARKS_PER_ROOM: usize = 8;

/// Why a message that needs room is sent. The first kind gets room first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// A request may wait for the message.
    Awaited,
    /// No request waits for the message, and the receiver can fetch its contents.
    Push,
}

#[derive(Debug, Default)]
pub(super) struct Lane {
    room: Room,
    /// The marks without an acknowledgement, oldest first.
    marks: VecDeque<Mark>,
    /// When a mark was last sent or repeated.
    marked_ms: u64,
    /// The bytes that were sent after the latest mark.
    unmarked: usize,
    /// When the latest sent message was produced.
    produced_ms: u64,
    /// The messages that were produced before this time have been acknowledged.
    delivered_ms: u64,
    /// The bytes of the requests that have started since the node last took its outputs.
    pub(super) reserved: usize,
    held: [Held; 2],
    /// For each of the latest drops, the period in which its awaited messages were produced. Four
    /// suffice, because a request timeout has four spans.
    pub(super) dropped_ms: [Range<u64>; 4],
    /// The time and the delay of the latest acknowledgement of any bytes.
    latest: Option<(u64, u64)>,
    /// The delay of the latest acknowledgement, or of a later reply to a forwarded request.
    ///
    /// Time alone does not clear it, because a write that tried a slow replica again could fail, and
    /// must not be repeated elsewhere.
    pub(super) response_ms: u64,
}

#[derive(Debug)]
struct Mark {
    number: u64,
    /// The bytes between the previous mark and this one, and when the last of them were produced.
    bytes: usize,
    produced_ms: u64,
    sent_ms: u64,
    /// All bytes that were in flight when the mark was sent.
    ahead: usize,
}

/// What an acknowledgement has measured.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub(super) delay_ms: u64,
    /// The bytes in flight before the mark. A mark without any says nothing about the peer's speed.
    pub(super) bytes: usize,
}

/// Messages that wait for room, each with its size and the time at which it was produced.
#[derive(Debug, Default)]
struct Held {
    messages: VecDeque<(Parked, usize, u64)>,
    bytes: usize,
}

impl Mark {
    const fn sample(&self, now_ms: u64) -> Sample {
        Sample {
            delay_ms: now_ms.saturating_sub(self.sent_ms),
            bytes: self.ahead,
        }
    }
}

impl Lane {
    /// Returns whether a further request may start. It goes ahead of held pushes only.
    pub(super) fn has_room(&mut self, rule: Rule, now_ms: u64) -> bool {
        let planned = self.reserved + self.held[Traffic::Awaited as usize].bytes;
        self.room.is_open(planned, rule, now_ms)
    }

    /// Returns whether a new message may be sent now, and need not be [held](Self::hold).
    pub(super) fn may_send(&mut self, traffic: Traffic, rule: Rule, now_ms: u64) -> bool {
        self.held[traffic as usize].messages.is_empty() && self.room.is_open(0, rule, now_ms)
    }

    pub(super) fn hold(&mut self, traffic: Traffic, message: Parked, bytes: usize, now_ms: u64) {
        // The link carries about one room in a span, so further bytes would be dropped anyway.
        if self.held[traffic as usize].bytes > 4 * MOST_BYTES {
            self.drop_all(traffic);
        }
        let held = &mut self.held[traffic as usize];
        held.bytes += bytes;
        held.messages.push_back((message, bytes, now_ms));
    }

    /// Takes the oldest held message of a kind, if there is room for it.
    pub(super) fn release(&mut self, traffic: Traffic, rule: Rule, now_ms: u64) -> Option<Parked> {
        let held = &mut self.held[traffic as usize];
        if held.messages.is_empty() || !self.room.is_open(0, rule, now_ms) {
            return None;
        }
        let (message, bytes, produced_ms) = held.messages.pop_front()?;
        held.bytes -= bytes;
        self.note_sent(bytes, produced_ms);
        Some(message)
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &Parked> {
        let messages = self.held.iter().flat_map(|held| &held.messages);
        messages.map(|(message, ..)| message)
    }

    /// Drops the held messages of each kind whose oldest was produced before `before_ms`.
    ///
    /// Dropping only the oldest would leave the peer with many small gaps in its causal context.
    pub(super) fn drop_held(&mut self, before_ms: u64) {
        for traffic in [Traffic::Awaited, Traffic::Push] {
            let oldest = self.held[traffic as usize].messages.front();
            if oldest.is_some_and(|it| it.2 < before_ms) {
                self.drop_all(traffic);
            }
        }
    }

    fn drop_all(&mut self, traffic: Traffic) {
        let messages = std::mem::take(&mut self.held[traffic as usize]).messages;
        if traffic == Traffic::Awaited
            && let Some((first, last)) = messages.front().zip(messages.back())
        {
            self.dropped_ms.rotate_right(1);
            self.dropped_ms[0] = first.2..last.2 + 1;
        }
    }

    pub(super) fn note_sent(&mut self, bytes: usize, produced_ms: u64) {
        self.room.take(bytes);
        self.unmarked += bytes;
        self.produced_ms = self.produced_ms.max(produced_ms);
    }

    /// Returns whether the unmarked messages need a mark. If no message follows (`is_last`), they
    /// need one sooner, so that they do not occupy much of the minimum room.
    pub(super) fn is_mark_due(&mut self, is_last: bool, rule: Rule, now_ms: u64) -> bool {
        let marked = self.unmarked * MARKS_PER_ROOM;
        marked > rule.least_bytes && (is_last || marked > self.room.limit(rule, now_ms))
    }

    /// Records that a mark with this number follows the messages so far.
    pub(super) fn mark(&mut self, number: u64, now_ms: u64) {
        self.marked_ms = now_ms;
        self.marks.push_back(Mark {
            number,
            bytes: std::mem::take(&mut self.unmarked),
            produced_ms: self.produced_ms,
            sent_ms: now_ms,
            ahead: self.room.in_flight(),
        });
    }

    /// Returns the number of the latest mark if it is time to repeat it, because the mark or its
    /// acknowledgement may be lost. The interval grows the longer the peer is silent.
    pub(super) fn take_repetition(&mut self, resend_ms: u64, now_ms: u64) -> Option<u64> {
        if now_ms < self.marked_ms + resend_ms.max(self.oldest(now_ms)?.delay_ms / 4) {
            return None;
        }
        self.marked_ms = now_ms;
        Some(self.marks.back()?.number)
    }

    /// Frees everything before the mark `number`. Ignores a number that no awaited mark has.
    pub(super) fn acknowledge(&mut self, number: u64, rule: Rule, now_ms: u64) -> Option<Sample> {
        let index = self.marks.binary_search_by_key(&number, |it| it.number);
        let index = index.ok()?;
        let sample = self.marks[index].sample(now_ms);
        self.delivered_ms = self.marks[index].produced_ms;
        let bytes = self.marks.drain(..=index).map(|mark| mark.bytes).sum();
        self.room.free(bytes);
        // The transport may have dropped older bytes, so they say nothing about the link's rate.
        if sample.delay_ms < rule.timeout_ms {
            self.room.widen(bytes, rule, now_ms);
        }
        if sample.bytes > 0 {
            self.latest = Some((now_ms, sample.delay_ms));
            self.response_ms = sample.delay_ms;
        }
        Some(sample)
    }

    /// Frees the bytes of all marks, because no acknowledgement is expected any more.
    pub(super) fn abandon_marks(&mut self) {
        self.room
            .free(self.marks.drain(..).map(|it| it.bytes).sum());
    }

    /// Returns what the oldest mark would measure if it were acknowledged now.
    pub(super) fn oldest(&self, now_ms: u64) -> Option<Sample> {
        Some(self.marks.front()?.sample(now_ms))
    }

    pub(super) fn awaits_acknowledgement(&self) -> bool {
        !self.marks.is_empty()
    }

    /// Returns how long an acknowledgement takes at present, or zero if the lane is idle.
    pub(super) fn delay_ms(&self, rule: Rule, now_ms: u64) -> u64 {
        let recent = self.latest.filter(|it| now_ms <= it.0 + rule.span_ms);
        let waited_ms = self.oldest(now_ms).map_or(0, |it| it.delay_ms);
        recent.map_or(waited_ms, |(_, delay_ms)| delay_ms.max(waited_ms))
    }

    /// Returns the time from which the lane's messages may still be on their way, if any are.
    pub(super) fn in_flight_since_ms(&self) -> Option<u64> {
        let has_bytes = self.marks.iter().any(|mark| mark.bytes > 0);
        let held = self.held[Traffic::Awaited as usize].messages.front();
        let sent_ms = has_bytes.then_some(self.delivered_ms);
        held.map(|it| it.2).into_iter().chain(sent_ms).min()
    }
}
