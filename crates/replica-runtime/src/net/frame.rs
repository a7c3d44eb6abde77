//! The encoded form of one message.

use bytes::{Bytes, BytesMut};
use std::time::{Duration, Instant};

/// The minimum size in bytes at which a part of a message, such as a value, should stay in its own
/// buffer (a *piece* of the [`Frame`]) instead of being copied.
///
/// Smaller parts are copied together when they are written, which is cheaper than passing each to
/// the operating system as a separate buffer.
pub const LEAST_PIECE_BYTES: usize = 4 * 1024;

/// The bytes of one message, as a sequence of pieces.
///
/// The pieces are written in order, so a large value need not be copied into a contiguous buffer.
/// Clones share the bytes.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    /// The first piece. Most frames have no other.
    first: Bytes,
    rest: Vec<Bytes>,
    pub(crate) follows_large: bool,
    pub(crate) is_control: bool,
    expires_at: Option<Instant>,
}

impl Frame {
    /// Appends a piece.
    pub fn push(&mut self, piece: Bytes) {
        if piece.is_empty() {
            return;
        }
        if self.first.is_empty() {
            self.first = piece;
        } else {
            self.rest.push(piece);
        }
    }

    /// Returns the total length in bytes.
    pub fn len(&self) -> usize {
        self.pieces().map(Bytes::len).sum()
    }

    /// Returns whether the frame has no bytes.
    pub const fn is_empty(&self) -> bool {
        self.first.is_empty()
    }

    /// Returns whether this small frame must not overtake the large frames before it.
    ///
    /// A transport with a separate channel for large frames sends it on that channel. Otherwise a
    /// node cannot limit the large values in flight, and may overfill a slow link with them.
    pub const fn follows_large_frames(&self) -> bool {
        self.follows_large
    }

    /// Returns whether the frame only confirms or reports something, and should overtake the data
    /// that waits for a full link.
    pub const fn is_control(&self) -> bool {
        self.is_control
    }

    /// Returns the time from which the frame is of no use, because its request has ended.
    ///
    /// A transport should drop such a frame from its queue. Otherwise new requests wait behind it
    /// when a link becomes slower.
    pub const fn expires_at(&self) -> Option<Instant> {
        self.expires_at
    }

    /// Lets the frame [expire](Self::expires_at) after `timeout`, or never.
    #[doc(hidden)]
    #[must_use]
    pub fn expiring_after(mut self, timeout: Option<Duration>) -> Self {
        self.expires_at = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        self
    }

    /// Iterates over the pieces in order.
    pub fn pieces(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.first).chain(&self.rest)
    }

    /// Converts the frame into its pieces.
    pub(super) fn into_pieces(self) -> impl Iterator<Item = Bytes> {
        std::iter::once(self.first).chain(self.rest)
    }

    /// Converts the frame into contiguous bytes. This copies them if there are several pieces.
    pub fn into_bytes(self) -> Bytes {
        if self.rest.is_empty() {
            return self.first;
        }
        let mut bytes = BytesMut::with_capacity(self.len());
        for piece in self.pieces() {
            bytes.extend_from_slice(piece);
        }
        bytes.freeze()
    }
}

impl From<Bytes> for Frame {
    fn from(first: Bytes) -> Self {
        Self {
            first,
            ..Self::default()
        }
    }
}

impl From<Vec<u8>> for Frame {
    fn from(bytes: Vec<u8>) -> Self {
        Self::from(Bytes::from(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_its_pieces_one_after_the_other() {
        let mut frame = Frame::default();
        assert!(frame.is_empty() && frame.clone().into_bytes().is_empty());
        for piece in ["", "one", "", "two", "three"] {
            frame.push(Bytes::from_static(piece.as_bytes()));
        }
        assert_eq!((frame.len(), frame.pieces().count()), (11, 3));
        assert!(!frame.is_empty());
        assert_eq!(frame.into_bytes(), "onetwothree");
        let whole = Bytes::from(vec![7; 9]);
        let same = Frame::from(whole.clone()).into_bytes();
        assert_eq!(same.as_ptr(), whole.as_ptr(), "one piece is not copied");
    }
}
