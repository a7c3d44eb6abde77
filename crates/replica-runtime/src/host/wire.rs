//! Encodes messages with postcard, and copies a large value at most once on its way to a peer.
//!
//! | Value | Sender | Receiver |
//! |---|---|---|
//! | below 4 KiB ([`LEAST_PIECE_BYTES`]) | copies it into the frame | copies it out of the frame |
//! | 4 KiB or more | makes it a piece of the [`Frame`] | copies it out of the frame |
//! | over half of a frame of 64 KiB or more ([`OWN_BUFFER_BYTES`]) | makes it a piece | keeps a slice of the frame |
//!
//! A slice keeps its whole frame in memory, which is less than twice the size of the value. Keys and
//! set members are always copied.
//!
//! Sending large values as attachments would need another wire version, and would save no copy.

mod pieces;
mod slices;

use bytes::Bytes;
use crdt::causal::DotStore as _;
use crdt::store::{Claim, Listing};
use replica::protocol::{MessageOf, NodeMessage, StoreListing};
use replica::{Command, Outcome, Policy};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::net::tcp::OWN_BUFFER_BYTES;
use crate::net::{Frame, LEAST_PIECE_BYTES};

/// The typical size of a message without its entries.
const HEADER_BYTES: usize = 128;

/// The error returned when a frame is not a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidMessage {
    /// The frame cannot be decoded.
    #[error("cannot decode the message: {0}")]
    Malformed(String),
    /// The frame has this many bytes after the message.
    #[error("{0} unexpected bytes after the message")]
    Rest(usize),
}

/// A message type that nodes exchange. It may wrap a message of the replication protocol, and its
/// methods let [`encode`] and [`decode`] find large values and avoid copying them.
pub trait WireFormat: Serialize + DeserializeOwned {
    /// Returns the approximate bytes of the message's entries. See [`weight`].
    fn weight(&self) -> usize;

    /// Visits the values of at least `min_bytes`, in encoding order. See
    /// [`replica::protocol::visit_values`].
    fn visit_values(&self, min_bytes: usize, visit: &mut dyn FnMut(&Bytes));

    /// Replaces each value with the result of `map`, and returns whether the message is still
    /// valid. See [`replica::protocol::map_values`].
    fn map_values(&mut self, map: &mut dyn FnMut(Bytes) -> Bytes) -> bool;

    /// Returns the [`NodeMessage::follows_large_messages`] of the protocol message, which becomes
    /// [`Frame::follows_large_frames`]. The default is `false`.
    fn follows_large_messages(&self) -> bool {
        false
    }

    /// Returns the [`NodeMessage::is_control`] of the protocol message, which becomes
    /// [`Frame::is_control`]. The default is `false`.
    fn is_control(&self) -> bool {
        false
    }
}

/// Encodes a message without copying its large values.
pub fn encode(message: &impl WireFormat) -> Frame {
    encode_pieces(message, LEAST_PIECE_BYTES)
}

/// Encodes a message without copying its values of at least `min_bytes`.
pub fn encode_pieces(message: &impl WireFormat, min_bytes: usize) -> Frame {
    let weight = message.weight();
    let mut large = Vec::new();
    if weight >= min_bytes {
        message.visit_values(min_bytes, &mut |value| large.push(value.clone()));
    }
    let in_pieces = large.iter().map(Bytes::len).sum();
    let mut frame = pieces::encode(
        message,
        large,
        HEADER_BYTES + weight.saturating_sub(in_pieces),
    );
    frame.follows_large = message.follows_large_messages();
    frame.is_control = message.is_control();
    frame
}

/// Decodes a received frame. If the frame has at least 64 KiB and one value fills more than half of
/// it, that value normally shares the frame's buffer instead of being copied. The value is still
/// copied in some cases, for example if the message also has an empty value.
///
/// # Errors
/// Fails if the frame is not exactly one message.
pub fn decode<T: WireFormat>(frame: &Bytes) -> Result<T, InvalidMessage> {
    let sliced = (frame.len() >= OWN_BUFFER_BYTES).then(|| decode_sliced(frame));
    sliced.flatten().map_or_else(|| decode_copied(frame), Ok)
}

/// Decodes a frame like [`decode`], but avoids the copy even in a frame below 64 KiB: a value that
/// fills more than half of the frame shares the frame's buffer instead of being copied.
///
/// Returns `None` if the frame is invalid or if the large value cannot share the buffer. Then call
/// [`decode_copied`], which also reports any error.
pub fn decode_sliced<T: WireFormat>(frame: &Bytes) -> Option<T> {
    slices::decode(frame)
}

/// Decodes a frame and copies all values out of it.
///
/// # Errors
/// Fails if the frame is not exactly one message.
pub fn decode_copied<T: DeserializeOwned>(frame: &[u8]) -> Result<T, InvalidMessage> {
    match postcard::take_from_bytes(frame) {
        Ok((message, [])) => Ok(message),
        Ok((_, rest)) => Err(InvalidMessage::Rest(rest.len())),
        Err(error) => Err(InvalidMessage::Malformed(error.to_string())),
    }
}

/// A cache of the most recently encoded message and its frame. Most messages go to several peers in
/// a row, and with this cache they are encoded only once.
#[derive(Debug)]
pub struct LastFrame<T>(Option<(T, Frame)>);

impl<T: WireFormat> LastFrame<T> {
    /// Encodes `message`. If `is_same` finds it equal to the previous message, returns the cached
    /// frame instead.
    pub fn encode(&mut self, message: T, is_same: impl FnOnce(&T, &T) -> bool) -> Frame {
        match &self.0 {
            Some((last, frame)) if is_same(last, &message) => frame.clone(),
            _ => {
                let frame = encode(&message);
                self.0 = Some((message, frame.clone()));
                frame
            }
        }
    }
}

impl<T> Default for LastFrame<T> {
    fn default() -> Self {
        Self(None)
    }
}

/// Returns whether two messages are equal, so that [`LastFrame::encode`] can reuse one encoding for
/// both. Only messages between the replicas of a partition are compared, because only they go to
/// several peers. Returns `false` for any other kind, such as a forwarded request.
pub fn is_same<C: crdt::causal::Cell, W>(a: &NodeMessage<C, W>, b: &NodeMessage<C, W>) -> bool {
    let header = |message: &NodeMessage<C, W>| match message {
        NodeMessage::Replication { header, .. } => Some(*header),
        _ => None,
    };
    a.envelope().is_some() && header(a) == header(b) && a.envelope() == b.envelope()
}

/// Returns the approximate bytes of the entries in a protocol message.
pub fn weight<P: Policy>(message: &MessageOf<P>) -> usize {
    match message {
        NodeMessage::Partition { envelope, .. } | NodeMessage::Replication { envelope, .. } => {
            envelope
                .message
                .listings()
                .iter()
                .map(listing_weight::<P>)
                .sum()
        }
        NodeMessage::Forward { request, .. } => match &request.command {
            Command::Write { write, .. } | Command::Execute { write, .. } => P::size(write),
            _ => 0,
        },
        NodeMessage::Answer {
            result: Ok(Outcome::Read { cell, .. }),
            ..
        } => P::weight(cell),
        NodeMessage::Answer {
            result: Ok(Outcome::Executed { reply, .. }),
            ..
        } => reply.len(),
        _ => 0,
    }
}

/// Estimates the memory that a decoded protocol message occupies, in bytes. For a set or map of
/// small elements, this is many times the size on the wire that [`weight`] estimates.
pub fn memory_bytes<P: Policy>(message: &MessageOf<P>) -> usize {
    let of_entry = |cell: &P::Cell| size_of::<StoreListing<P::Cell>>() + cell.heap_bytes();
    let of_listing = |listing: &StoreListing<P::Cell>| match listing {
        Listing::Key(one) => {
            let ranges = match one.claim() {
                Claim::Context(known) => known.range_count(),
                Claim::Itself => 0,
            };
            let context = size_of_val(one.covered()) + ranges * size_of::<crdt::causal::DotRange>();
            one.key().len() + context + of_entry(one.cell())
        }
        Listing::Interval(range) => range.cells().iter().map(|(_, it)| of_entry(it)).sum(),
    };
    let overhead = if let Some((_, envelope)) = message.envelope() {
        envelope.message.listings().iter().map(of_listing).sum()
    } else if let NodeMessage::Answer {
        result: Ok(Outcome::Read { cell, .. }),
        ..
    } = message
    {
        cell.heap_bytes()
    } else {
        0
    };
    weight::<P>(message) + overhead
}

fn listing_weight<P: Policy>(listing: &StoreListing<P::Cell>) -> usize {
    match listing {
        Listing::Key(listing) => P::weight(listing.cell()),
        Listing::Interval(listing) => listing
            .cells()
            .iter()
            .map(|(key, cell)| key.len() + P::weight(cell))
            .sum(),
    }
}
