//! Splits received bytes into frames.
//!
//! Small frames share a buffer. A large frame has its own, so that a slice of most of the frame
//! retains little other memory.
//!
//! The bytes that are read before a large frame's length is known must be moved to that buffer. The
//! large lane reserves only 4 KiB for such a read, so normally at most 4 KiB is moved. It can be
//! more if the buffer has grown, for a split length prefix or for a frame below 64 KiB.
//!
//! The small lane also starts with 4 KiB, because most connections of a large cluster carry little.
//! It reserves 64 KiB after a read has filled those 4 KiB.

use bytes::{Bytes, BytesMut};
use std::io;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::codec::{Decoder as _, LengthDelimitedCodec};

use super::protocol::Lane;

/// The size from which a frame is received into its own, exactly sized buffer.
pub const OWN_BUFFER_BYTES: usize = 64 * 1024;

/// The free space below which a new buffer is allocated, and the size of that buffer.
const LEAST_READ_BYTES: usize = 8 * 1024;
const READ_BYTES: usize = OWN_BUFFER_BYTES;
/// The maximum bytes that are copied to a new buffer. Any more are the start of a frame whose space
/// is already reserved.
const CARRIED_BYTES: usize = 4 * 1024;
/// The size of the length prefix.
const LENGTH_BYTES: usize = 4;

/// How long a frame must have been incomplete before its progress is reported.
const SLOW_FRAME: Duration = Duration::from_millis(20);
/// The minimum interval between two reports of progress.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);

/// The receive buffer and frame decoder of a connection.
pub(super) struct Receiving {
    buffer: BytesMut,
    codec: LengthDelimitedCodec,
    /// Whether the next frame's length prefix has been consumed.
    is_inside: bool,
    lane: Lane,
    /// The read size between frames.
    read_bytes: usize,
    /// When a read first left the current frame incomplete.
    incomplete_since: Option<Instant>,
    reported: Option<Instant>,
}

impl Receiving {
    /// Creates a decoder from the bytes that followed the handshake. The large lane reads little
    /// ahead, because bytes that are read before a frame's length is known must be copied.
    pub(super) fn new(buffer: BytesMut, lane: Lane, max_frame_bytes: usize) -> Self {
        Self {
            buffer,
            codec: codec(max_frame_bytes),
            is_inside: false,
            incomplete_since: None,
            reported: None,
            lane,
            read_bytes: CARRIED_BYTES,
        }
    }

    /// Returns the buffer, with capacity for the next read.
    pub(super) fn room(&mut self) -> &mut BytesMut {
        let held = self.buffer.len();
        let room = self.buffer.capacity();
        if held <= CARRIED_BYTES && room - held < LEAST_READ_BYTES.min(self.read_bytes) {
            self.buffer.reserve(self.read_bytes);
        }
        &mut self.buffer
    }

    /// Returns the next frame, if it is complete.
    ///
    /// # Errors
    /// Fails if the frame exceeds the size limit.
    pub(super) fn next(&mut self) -> io::Result<Option<Bytes>> {
        if self.lane == Lane::Small && self.buffer.len() >= CARRIED_BYTES {
            self.read_bytes = READ_BYTES;
        }
        let later = match self.large_ahead() {
            Some(length) => self.begin_own(length),
            None => BytesMut::new(),
        };
        let has_length = self.is_inside || self.buffer.len() >= LENGTH_BYTES;
        let frame = self.codec.decode(&mut self.buffer)?;
        self.is_inside = has_length && frame.is_none();
        if frame
            .as_ref()
            .is_some_and(|frame| frame.len() >= OWN_BUFFER_BYTES)
        {
            // Give the buffer to the frame alone. It is not reused even if the frame is dropped
            // soon.
            self.buffer = later;
        }
        if frame.is_some() {
            self.incomplete_since = None;
        }
        Ok(frame.map(BytesMut::freeze))
    }

    /// Records a read whose complete frames have been taken. Returns whether to report that a
    /// frame is arriving slowly.
    pub(super) fn end_read(&mut self, now: Instant) -> bool {
        if !self.is_inside && self.buffer.is_empty() {
            return false;
        }
        let since = *self.incomplete_since.get_or_insert(now);
        let is_due = now - since >= SLOW_FRAME
            && self
                .reported
                .is_none_or(|last| now - last >= REPORT_INTERVAL);
        if is_due {
            self.reported = Some(now);
        }
        is_due
    }

    /// Returns the length of the next frame, if decoding has not begun and it needs its own buffer.
    fn large_ahead(&self) -> Option<usize> {
        if self.is_inside {
            return None;
        }
        let length = u32::from_be_bytes(*self.buffer.first_chunk::<LENGTH_BYTES>()?) as usize;
        let large = OWN_BUFFER_BYTES..=self.codec.max_frame_length();
        large.contains(&length).then_some(length)
    }

    /// Moves the received part of a frame to its own buffer, and returns the bytes that follow the
    /// frame.
    fn begin_own(&mut self, length: usize) -> BytesMut {
        let whole = LENGTH_BYTES + length;
        let later = self.buffer.split_off(whole.min(self.buffer.len()));
        let mut own = BytesMut::with_capacity(whole);
        own.extend_from_slice(&self.buffer);
        self.buffer = own;
        later
    }
}

/// Returns a codec for frames of at most `max_frame_bytes`.
pub(super) fn codec(max_frame_bytes: usize) -> LengthDelimitedCodec {
    LengthDelimitedCodec::builder()
        .max_frame_length(max_frame_bytes)
        .new_codec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BufMut as _;

    const MAX_FRAME: usize = 1 << 20;

    fn stream(lengths: &[usize]) -> Vec<u8> {
        let mut stream = Vec::new();
        for (number, length) in lengths.iter().enumerate() {
            stream.put_u32(*length as u32);
            stream.resize(stream.len() + length, number as u8);
        }
        stream
    }

    /// Receives all of a stream, at most `step` bytes with each read. `take` is handed each frame as it comes.
    fn receive(lane: Lane, stream: &[u8], step: usize, mut take: impl FnMut(Bytes)) -> usize {
        let (head, mut rest) = stream.split_at(stream.len().min(3));
        let mut receiving = Receiving::new(BytesMut::from(head), lane, MAX_FRAME);
        let mut reads = 0;
        while !rest.is_empty() {
            let room = receiving.room();
            let bytes = step.min(room.capacity() - room.len()).min(rest.len());
            assert!(bytes > 0, "no room to read into");
            room.extend_from_slice(&rest[..bytes]);
            rest = &rest[bytes..];
            reads += 1;
            while let Some(frame) = receiving.next().expect("of a length that is allowed") {
                take(frame);
            }
        }
        reads
    }

    #[test]
    fn frames_come_out_as_they_went_in_however_they_are_cut() {
        let own = OWN_BUFFER_BYTES;
        let lengths = [
            0,
            1,
            own,
            0,
            5,
            own - 1,
            own + 1,
            MAX_FRAME,
            3,
            20_000,
            own,
            own,
            9,
        ];
        for lane in Lane::ALL {
            for step in [7, 1_000, 65_536, 10 << 20] {
                let mut received = Vec::new();
                receive(lane, &stream(&lengths), step, |frame| received.push(frame));
                let found: Vec<usize> = received.iter().map(Bytes::len).collect();
                assert_eq!(found, lengths, "{lane:?}, {step} bytes at a time");
                for (number, frame) in received.iter().enumerate() {
                    assert!(frame.iter().all(|byte| *byte == number as u8));
                }
            }
        }
    }

    /// Whether frames are kept or dropped at once, which lets buffers be used again.
    #[test]
    fn a_large_frame_is_alone_in_its_buffer() {
        let lengths = [
            10,
            MAX_FRAME,
            10,
            OWN_BUFFER_BYTES,
            700_000,
            40_000,
            OWN_BUFFER_BYTES,
        ];
        for lane in Lane::ALL {
            for kept in [true, false] {
                let mut all = Vec::new();
                let mut large = 0;
                receive(lane, &stream(&lengths.repeat(3)), 10 << 20, |frame| {
                    let length = frame.len();
                    if length < OWN_BUFFER_BYTES {
                        return all.push(frame);
                    }
                    large += 1;
                    let buffer = frame.try_into_mut().expect("nobody else has a part of it");
                    assert_eq!(buffer.capacity(), length);
                    if kept {
                        all.push(buffer.freeze());
                    }
                });
                assert_eq!(large, 12);
            }
        }
    }

    #[test]
    fn only_frames_that_stay_incomplete_are_reported_and_at_a_limited_rate() {
        // Seven bytes arrive every 10 ms.
        let reports_ms = |lengths: &[usize]| {
            let start = Instant::now();
            let mut receiving = Receiving::new(BytesMut::new(), Lane::Small, MAX_FRAME);
            let mut reports_ms = Vec::new();
            for (at_ms, bytes) in (0..).step_by(10).zip(stream(lengths).chunks(7)) {
                receiving.room().extend_from_slice(bytes);
                while receiving.next().expect("a valid length").is_some() {}
                if receiving.end_read(start + Duration::from_millis(at_ms)) {
                    reports_ms.push(at_ms);
                }
            }
            reports_ms
        };
        assert!(reports_ms(&[6; 100]).is_empty());
        assert_eq!(reports_ms(&[100]), [20, 70, 120]);
        assert_eq!(reports_ms(&[24, 50]), [20, 70]);
    }

    #[test]
    fn small_lane_reserves_a_large_buffer_only_once_it_is_busy() {
        let mut receiving = Receiving::new(BytesMut::new(), Lane::Small, MAX_FRAME);
        for _ in 0..1_000 {
            assert!(receiving.room().capacity() <= 16 * 1024);
            receiving.room().extend_from_slice(&stream(&[100, 0]));
            while receiving.next().expect("a valid length").is_some() {}
        }
        let reads = receive(Lane::Small, &stream(&[96; 10_000]), 10 << 20, |_| ());
        assert!(reads <= 20, "{reads} reads of 1 MB");
    }

    #[test]
    fn a_large_frame_takes_few_reads() {
        for (lane, most) in [(Lane::Small, 2), (Lane::Large, 3)] {
            let reads = receive(lane, &stream(&[MAX_FRAME]), 10 << 20, |_| ());
            assert!(reads <= most, "{reads} reads of {lane:?}");
        }
    }

    #[test]
    fn a_frame_that_is_too_long_is_an_error_before_room_is_made_for_it() {
        let head = (MAX_FRAME as u32 + 1).to_be_bytes();
        let mut receiving = Receiving::new(BytesMut::from(&head[..]), Lane::Small, MAX_FRAME);
        let error = receiving.next().expect_err("too long");
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert!(receiving.buffer.capacity() < OWN_BUFFER_BYTES);
    }
}
