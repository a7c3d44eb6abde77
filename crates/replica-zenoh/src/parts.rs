//! Splits a large frame into parts, and joins them again.
//!
//! zenoh closes a link on which one message waits for 5 seconds. The parts of a frame are published
//! in order, each with a header as its attachment. A lost part loses the frame.

use replica_runtime::net::Frame;
use replica_runtime::{Bytes, NodeId};
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};

/// The largest part. It fits into one batch of a TCP link.
const PART_BYTES: usize = 32 << 10;

/// A random frame ID of 8 bytes, the frame's length and the part's offset of 4 each, big-endian.
type Header = [u8; 16];

/// Returns the parts of a frame without copying it. A frame of 4 GiB or more has none.
pub(crate) fn split(frame: &Frame) -> Vec<(Header, Bytes)> {
    let Ok(length) = u32::try_from(frame.len()) else {
        tracing::error!(bytes = frame.len(), "dropped a frame of 4 GiB or more");
        return Vec::new();
    };
    let id = RandomState::new().hash_one(());
    let mut header = u128::from(id) << 64 | u128::from(length) << 32;
    let mut parts = Vec::new();
    for piece in frame.pieces() {
        for part in piece.chunks(PART_BYTES) {
            parts.push((header.to_be_bytes(), piece.slice_ref(part)));
            header += part.len() as u128;
        }
    }
    parts
}

/// The incomplete frame of each sender: the header of its next part, and its bytes so far.
#[derive(Debug, Default)]
pub(crate) struct Joiner(BTreeMap<NodeId, (u128, Vec<u8>)>);

impl Joiner {
    /// Drops the incomplete frame of a sender that has left.
    pub(crate) fn forget(&mut self, from: NodeId) {
        self.0.remove(&from);
    }

    /// Adds a part, and returns the frame if the part completes it.
    pub(crate) fn add(&mut self, from: NodeId, header: &[u8], part: &[u8]) -> Option<Bytes> {
        let header = u128::from_be_bytes(header.try_into().ok()?);
        let length = (header >> 32) as u32 as usize;
        let offset = header as u32;
        let mut frame = match self.0.remove(&from) {
            _ if offset == 0 => Vec::new(),
            Some((expected, frame)) if expected == header => frame,
            _ => return None,
        };
        frame.extend_from_slice(part);
        if frame.len() < length {
            self.0.insert(from, (header + part.len() as u128, frame));
            return None;
        }
        // A stored value may keep the whole buffer.
        frame.shrink_to_fit();
        (frame.len() == length).then(|| frame.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_all_parts_of_one_frame_in_order_make_a_frame() {
        let bytes = Bytes::from_iter((0..=250).cycle().take(2 * PART_BYTES + 1));
        let [a, b] = [(); 2].map(|()| split(&bytes.to_vec().into()));
        let mut joiner = Joiner::default();
        let mut add = |(header, part): &(Header, Bytes)| joiner.add(NodeId(1), header, part);
        for part in [
            &a[0], &a[2], &a[1], &a[0], &b[1], &b[2], &a[0], &b[0], &b[1],
        ] {
            assert_eq!(add(part), None);
        }
        assert_eq!(add(&b[2]), Some(bytes));
        assert_eq!(add(&a[0]), None);
        joiner.forget(NodeId(1));
        assert!(joiner.0.is_empty());
    }
}
