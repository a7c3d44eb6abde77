//! The messages of one size to one peer: those in flight, and those that wait for room.

use std::collections::VecDeque;

use super::room::{Room, Rule};
use super::traffic::Traffic;

/// The most bytes of each kind that a lane holds.
const MOST_HELD_BYTES: usize = 64 << 20;

/// A mark follows at least this part of the least room. Fewer bytes are not worth two messages.
const LEAST_MARKED_DIVISOR: usize = 8;

/// A long run of messages gets a mark after each such part of the room, so that the room is freed
/// as they arrive.
const MARKS_PER_ROOM: usize = 16;

#[derive(Debug)]
pub(super) struct Lane<M> {
    room: Room,
    /// The marks without an acknowledgement, oldest first.
    marks: VecDeque<Mark>,
    /// The bytes that were sent after the latest mark.
    unmarked: usize,
    /// When the latest sent message was produced.
    produced_ms: u64,
    /// The messages that were produced before this time have been acknowledged.
    delivered_ms: u64,
    /// The bytes of the requests that have started since the node last took its outputs.
    pub(super) reserved: usize,
    awaited: Held<M>,
    pushes: Held<M>,
    /// The time and the delay of the latest acknowledgement of any bytes.
    latest: Option<(u64, u64)>,
    /// When the lane last got an acknowledgement or began to wait for one, and repeated a mark.
    progress_ms: u64,
    repeated_ms: u64,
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

impl Mark {
    fn sample(&self, now_ms: u64) -> Sample {
        Sample {
            delay_ms: now_ms.saturating_sub(self.sent_ms),
            bytes: self.ahead,
        }
    }
}

/// What an acknowledgement has measured.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) delay_ms: u64,
    /// The bytes in flight before the mark. A bare mark says nothing about the peer's speed.
    pub(crate) bytes: usize,
}

impl Sample {
    pub(super) fn bytes_per_second(self) -> u64 {
        self.bytes as u64 * 1_000 / self.delay_ms.max(1)
    }
}

/// Messages that wait for room, each with its size and the time at which it was produced.
#[derive(Debug)]
struct Held<M> {
    messages: VecDeque<(M, usize, u64)>,
    bytes: usize,
}

impl<M> Lane<M> {
    /// Returns whether a further request may start. It goes ahead of held pushes only.
    pub(super) fn has_room(&mut self, rule: Rule, now_ms: u64) -> bool {
        self.room
            .is_open(self.reserved + self.awaited.bytes, rule, now_ms)
    }

    /// Returns whether a push of `bytes` could be sent now.
    ///
    /// It must leave room if it `is_followed` by another message, or by those of a started request.
    pub(super) fn has_room_for_push(
        &mut self,
        bytes: usize,
        is_followed: bool,
        rule: Rule,
        now_ms: u64,
    ) -> bool {
        let leaves_room = is_followed || self.reserved > 0;
        let planned = self.reserved + if leaves_room { bytes } else { 0 };
        self.pushes.messages.is_empty() && self.room.is_open(planned, rule, now_ms)
    }

    /// Returns whether a read may start whose reply follows `promised` bytes of other replies.
    ///
    /// The read and its queries cross three more links, so a queue of half a span is long enough.
    /// An idle lane has room, because its promised replies wait for something else. A full one
    /// admits a few reads, or writes would starve them.
    pub(super) fn has_room_for_reply(&mut self, promised: usize, rule: Rule, now_ms: u64) -> bool {
        let in_flight = self.room.in_flight();
        in_flight.min(promised) < rule.least_bytes / 2
            || self.room.is_open(in_flight + promised, rule, now_ms)
    }

    /// Returns `message` if it may be sent now, and otherwise holds it.
    pub(super) fn offer(
        &mut self,
        (message, traffic, bytes): (M, Traffic, usize),
        rule: Rule,
        now_ms: u64,
    ) -> Option<M> {
        let (has_room, held) = match traffic {
            Traffic::Awaited => {
                self.reserved = self.reserved.saturating_sub(bytes);
                let is_next = self.awaited.messages.is_empty();
                (
                    is_next && self.room.is_open(0, rule, now_ms),
                    &mut self.awaited,
                )
            }
            Traffic::Push => (
                self.has_room_for_push(bytes, false, rule, now_ms),
                &mut self.pushes,
            ),
        };
        if !has_room {
            held.push(message, bytes, now_ms);
            return None;
        }
        self.note_sent(bytes, now_ms);
        Some(message)
    }

    /// Takes the oldest held message of a kind, if there is room for it.
    pub(super) fn take_held(&mut self, traffic: Traffic, rule: Rule, now_ms: u64) -> Option<M> {
        let held = match traffic {
            Traffic::Awaited => &mut self.awaited,
            Traffic::Push => &mut self.pushes,
        };
        if held.messages.is_empty() || !self.room.is_open(0, rule, now_ms) {
            return None;
        }
        let (message, bytes, produced_ms) = held.messages.pop_front()?;
        held.bytes -= bytes;
        self.note_sent(bytes, produced_ms);
        Some(message)
    }

    pub(super) fn note_sent(&mut self, bytes: usize, produced_ms: u64) {
        self.room.take(bytes);
        self.unmarked += bytes;
        self.produced_ms = self.produced_ms.max(produced_ms);
    }

    /// Returns whether the messages so far need a mark before the next one.
    pub(super) fn is_mark_due(&mut self, rule: Rule, now_ms: u64) -> bool {
        self.unmarked >= rule.least_bytes / 2
            && self.unmarked >= self.room.limit(rule, now_ms) / MARKS_PER_ROOM
    }

    /// Returns whether the messages so far need a mark if no other follows.
    pub(super) const fn is_last_mark_due(&self, rule: Rule) -> bool {
        self.unmarked > rule.least_bytes / LEAST_MARKED_DIVISOR
    }

    /// Records that a mark with this number follows the messages so far.
    pub(super) fn mark(&mut self, number: u64, now_ms: u64) {
        if self.marks.is_empty() {
            self.progress_ms = now_ms;
        }
        self.marks.push_back(Mark {
            number,
            bytes: std::mem::take(&mut self.unmarked),
            produced_ms: self.produced_ms,
            sent_ms: now_ms,
            ahead: self.room.in_flight(),
        });
    }

    pub(super) fn awaits_acknowledgement(&self) -> bool {
        !self.marks.is_empty()
    }

    /// Returns the number of the latest mark if it is time to send it again, because it or its
    /// acknowledgement may be lost. The pauses grow with the silence.
    pub(super) fn take_repetition(&mut self, resend_ms: u64, now_ms: u64) -> Option<u64> {
        let number = self.marks.back()?.number;
        let silent_ms = now_ms.saturating_sub(self.progress_ms);
        if silent_ms < resend_ms || now_ms < self.repeated_ms + resend_ms.max(silent_ms / 4) {
            return None;
        }
        self.repeated_ms = now_ms;
        Some(number)
    }

    /// Frees everything before the mark `number`. Ignores a number that no awaited mark has.
    pub(super) fn acknowledge(&mut self, number: u64, rule: Rule, now_ms: u64) -> Option<Sample> {
        let index = self
            .marks
            .binary_search_by_key(&number, |mark| mark.number)
            .ok()?;
        let sample = self.marks[index].sample(now_ms);
        self.delivered_ms = self.marks[index].produced_ms;
        self.progress_ms = now_ms;
        let bytes = self.marks.drain(..=index).map(|mark| mark.bytes).sum();
        if sample.delay_ms < rule.expiry_ms {
            self.room.acknowledge(bytes, rule, now_ms);
        } else {
            // The transport may have dropped these bytes, so they say nothing about the link's rate.
            self.room.free(bytes);
        }
        if sample.bytes > 0 {
            self.latest = Some((now_ms, sample.delay_ms));
        }
        Some(sample)
    }

    /// Returns what the oldest mark would measure if it were acknowledged now.
    pub(super) fn oldest(&self, now_ms: u64) -> Option<Sample> {
        Some(self.marks.front()?.sample(now_ms))
    }

    /// Frees the bytes of the marks before `before_ms`, to which no acknowledgement will come.
    pub(super) fn expire_marks(&mut self, before_ms: u64) {
        let count = self.marks.partition_point(|mark| mark.sent_ms < before_ms);
        let bytes = self.marks.drain(..count).map(|mark| mark.bytes).sum();
        self.room.free(bytes);
    }

    /// Returns how long an acknowledgement takes at present, or zero if the lane is idle.
    pub(super) fn delay_ms(&self, rule: Rule, now_ms: u64) -> u64 {
        let recent = self
            .latest
            .filter(|(at_ms, _)| now_ms <= at_ms + rule.span_ms);
        let waited_ms = self.oldest(now_ms).map_or(0, |it| it.delay_ms);
        recent.map_or(waited_ms, |(_, delay_ms)| delay_ms.max(waited_ms))
    }

    /// Returns the time from which the lane's messages may still be on their way, if any are.
    pub(super) fn in_flight_since_ms(&self) -> Option<u64> {
        let has_bytes = self.marks.iter().any(|mark| mark.bytes > 0);
        let held_ms = self.awaited.messages.front().map(|(.., ms)| *ms);
        held_ms
            .into_iter()
            .chain(has_bytes.then_some(self.delivered_ms))
            .min()
    }

    #[cfg(feature = "sim")]
    pub(super) fn held(&self) -> impl Iterator<Item = &M> {
        let held = self.awaited.messages.iter().chain(&self.pushes.messages);
        held.map(|(message, ..)| message)
    }

    pub(super) fn has_held(&self) -> bool {
        !self.awaited.messages.is_empty() || !self.pushes.messages.is_empty()
    }

    /// Drops the held messages of each kind whose oldest was produced before `before_ms`.
    ///
    /// Dropping only the oldest would leave the peer with many small gaps in its causal context.
    pub(super) fn drop_held(&mut self, before_ms: u64) {
        for held in [&mut self.awaited, &mut self.pushes] {
            if held
                .messages
                .front()
                .is_some_and(|(.., ms)| *ms < before_ms)
            {
                *held = Held::default();
            }
        }
    }
}

impl<M> Held<M> {
    fn push(&mut self, message: M, bytes: usize, now_ms: u64) {
        if self.bytes > MOST_HELD_BYTES {
            *self = Self::default();
        }
        self.bytes += bytes;
        self.messages.push_back((message, bytes, now_ms));
    }
}

impl<M> Default for Lane<M> {
    fn default() -> Self {
        Self {
            room: Room::default(),
            marks: VecDeque::new(),
            unmarked: 0,
            produced_ms: 0,
            delivered_ms: 0,
            reserved: 0,
            awaited: Held::default(),
            pushes: Held::default(),
            latest: None,
            progress_ms: 0,
            repeated_ms: 0,
        }
    }
}

impl<M> Default for Held<M> {
    fn default() -> Self {
        Self {
            messages: VecDeque::new(),
            bytes: 0,
        }
    }
}
