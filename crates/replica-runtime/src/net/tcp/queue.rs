//! The send queue of one lane to one peer.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;
use tokio::sync::Notify;

use super::counters::LaneCounters;
use crate::net::frame::Frame;
use crate::system::lock;

/// A queue with limits on frames and bytes. Frames count until they have been written, so the
/// limits cover all memory that the lane holds.
#[derive(Debug)]
pub(super) struct Queue {
    state: Mutex<State>,
    filled: Notify,
    max_frames: usize,
    max_bytes: usize,
}

#[derive(Debug, Default)]
struct State {
    is_open: bool,
    waiting: VecDeque<Frame>,
    /// The frames that are queued or being written.
    frames: usize,
    bytes: usize,
}

impl Queue {
    /// Creates a closed queue.
    pub(super) fn new(max_frames: usize, max_bytes: usize) -> Self {
        Self {
            state: Mutex::default(),
            filled: Notify::new(),
            max_frames,
            max_bytes,
        }
    }

    /// Starts to accept frames, and wakes the writer for any frames left from a replaced
    /// connection.
    pub(super) fn open(&self) {
        let mut state = lock(&self.state);
        state.is_open = true;
        if !state.waiting.is_empty() {
            self.filled.notify_one();
        }
    }

    /// Stops accepting frames, and drops the queued ones.
    pub(super) fn close(&self, counters: &LaneCounters) {
        let mut state = lock(&self.state);
        let lost = state.frames as u64;
        let forgotten = std::mem::take(&mut *state);
        counters.queued_frames.store(0, Relaxed);
        counters.queued_bytes.store(0, Relaxed);
        drop(state);
        drop(forgotten);
        counters.dropped_down.fetch_add(lost, Relaxed);
    }

    /// Appends a frame, or counts it as dropped.
    pub(super) fn push(&self, frame: Frame, counters: &LaneCounters) {
        let mut state = lock(&self.state);
        let length = frame.len();
        let fits =
            state.frames < self.max_frames && state.bytes.saturating_add(length) <= self.max_bytes;
        if !state.is_open {
            counters.dropped_down.fetch_add(1, Relaxed);
            return;
        }
        if !fits && state.frames > 0 {
            counters.dropped_full.fetch_add(1, Relaxed);
            return;
        }
        state.frames += 1;
        state.bytes += length;
        let was_empty = state.waiting.is_empty();
        state.waiting.push_back(frame);
        counters.queued_frames.store(state.frames, Relaxed);
        counters.queued_bytes.store(state.bytes, Relaxed);
        drop(state);
        if was_empty {
            self.filled.notify_one();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.state).waiting.is_empty()
    }

    /// Completes when the queue has frames.
    pub(super) async fn used(&self) {
        while self.is_empty() {
            self.filled().await;
        }
    }

    /// Completes when the queue may have frames.
    pub(super) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Moves the oldest frames to `out`, until it reaches `max_frames` or `max_bytes`, and drops
    /// those that have expired. Returns false if there are no others.
    pub(super) fn take(
        &self,
        out: &mut Vec<Frame>,
        max_frames: usize,
        max_bytes: usize,
        counters: &LaneCounters,
    ) -> bool {
        let now = Instant::now();
        let mut state = lock(&self.state);
        let mut bytes = 0;
        while out.len() < max_frames
            && bytes < max_bytes
            && let Some(frame) = state.waiting.pop_front()
        {
            if frame.expires_at().is_some_and(|time| time <= now) {
                state.release(1, frame.len(), counters);
                counters.dropped_full.fetch_add(1, Relaxed);
            } else {
                bytes += frame.len();
                out.push(frame);
            }
        }
        if !state.waiting.is_empty() {
            self.filled.notify_one();
        }
        !out.is_empty()
    }

    /// Records that frames from `take` have been written.
    pub(super) fn written(&self, frames: usize, bytes: usize, counters: &LaneCounters) {
        lock(&self.state).release(frames, bytes, counters);
    }
}

impl State {
    fn release(&mut self, frames: usize, bytes: usize, counters: &LaneCounters) {
        self.frames = self.frames.saturating_sub(frames);
        self.bytes = self.bytes.saturating_sub(bytes);
        counters.queued_frames.store(self.frames, Relaxed);
        counters.queued_bytes.store(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(bytes: usize) -> Frame {
        Frame::from(vec![7; bytes])
    }

    #[test]
    fn taken_frames_count_against_the_limit_until_they_are_written() {
        let queue = Queue::new(3, 100);
        let counters = LaneCounters::default();
        queue.open();
        (0..3).for_each(|_| queue.push(frame(10), &counters));
        let mut taken = Vec::new();
        assert!(queue.take(&mut taken, 10, 1_000, &counters));
        assert_eq!(taken.len(), 3);
        queue.push(frame(10), &counters);
        assert_eq!(counters.dropped_full.load(Relaxed), 1);
        queue.written(3, 30, &counters);
        queue.push(frame(10), &counters);
        assert_eq!(counters.dropped_full.load(Relaxed), 1);
        assert_eq!(counters.queued_bytes.load(Relaxed), 10);
    }

    #[test]
    fn bytes_are_bounded_but_one_frame_always_fits() {
        let queue = Queue::new(10, 100);
        let counters = LaneCounters::default();
        queue.open();
        queue.push(frame(500), &counters);
        queue.push(frame(1), &counters);
        assert_eq!(counters.queued_frames.load(Relaxed), 1);
        assert_eq!(counters.dropped_full.load(Relaxed), 1);
    }

    #[test]
    fn expired_frames_are_dropped_and_free_their_room() {
        let queue = Queue::new(3, 100);
        let counters = LaneCounters::default();
        queue.open();
        for (bytes, seconds) in [(1, Some(0)), (2, Some(3_600)), (3, None)] {
            let timeout = seconds.map(std::time::Duration::from_secs);
            queue.push(frame(bytes).expiring_after(timeout), &counters);
        }
        let mut taken = Vec::new();
        queue.take(&mut taken, 10, 100, &counters);
        assert_eq!(taken.iter().map(Frame::len).collect::<Vec<_>>(), [2, 3]);
        assert_eq!(counters.dropped_full.load(Relaxed), 1);
        assert_eq!(counters.queued_bytes.load(Relaxed), 5);
    }

    #[test]
    fn a_closed_queue_holds_nothing() {
        let queue = Queue::new(10, 100);
        let counters = LaneCounters::default();
        queue.push(frame(1), &counters);
        assert_eq!(counters.dropped_down.load(Relaxed), 1);
        queue.open();
        queue.push(frame(1), &counters);
        queue.close(&counters);
        queue.push(frame(1), &counters);
        assert_eq!(counters.dropped_down.load(Relaxed), 3);
        assert!(!queue.take(&mut Vec::new(), 10, 100, &counters));
        assert_eq!(counters.queued_bytes.load(Relaxed), 0);
    }

    #[test]
    fn a_part_is_taken_in_order_and_the_rest_stays() {
        let queue = Queue::new(10, 100);
        let counters = LaneCounters::default();
        queue.open();
        (1..=4).for_each(|bytes| queue.push(frame(bytes), &counters));
        let mut taken = Vec::new();
        queue.take(&mut taken, 10, 3, &counters);
        assert_eq!(taken.iter().map(Frame::len).collect::<Vec<_>>(), [1, 2]);
        taken.clear();
        queue.take(&mut taken, 1, 100, &counters);
        assert_eq!(taken.len(), 1);
        assert_eq!(taken[0].len(), 3);
    }
}
