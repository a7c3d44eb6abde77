//! The messages of the [peer protocol](super::compact). Their bytes are frozen.
//!
//! A *framed* packet is a [frame] with a [`Hello`], a [`Header`] and possibly a delta. The parts
//! share their tables but are encoded one by one, so the header of a refused delta is readable.
//!
//! A *short* packet has no `Hello`. Both ends encode the shape and the [`Route`] instead, which
//! fills the tables, but those bytes are not sent. Checksums are little-endian.
//!
//! | Bytes | Content |
//! |---|---|
//! | 2 | the low half of the CRC-32 of the rest, with bit 7 set, which no envelope starts with |
//! | 4 | the CRC-32 of the unsent bytes, the rest, and the previous checksum or four zeros |
//! | any | the header, and possibly a delta |
//!
//! A packet is used only if both checksums match. The first tells damage, which is an error, from a
//! packet for another route, which is normal after a restart.
//!
//! A *chained* delta uses the tables that the previous delta has left, so it does not repeat IDs
//! and keys. Its second checksum also covers that of the previous packet, so a handle with other
//! tables takes it for a packet for another route. Only short packets with no delta in flight
//! before them form the [`Chain`], so that loss and reordering do not break it.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::causal::{Causal, Digest, DotStore, ObjectId, ReplicaId};
use crate::codec::budget::Budget;
use crate::codec::checksum::checksum;
use crate::codec::compact::{self, Tables};
use crate::codec::envelope::{DOCUMENT_MESSAGE, decode_with};
use crate::codec::{EnvelopeError, Enveloped, Shape};
use crate::document::error::{refused, unreadable, unwritable};
use crate::document::format::{MAX_DOCUMENT_BYTES, check_size, unframe};
use crate::document::sketch::Sketch;
use crate::document::{DocumentError, frame};

type Result<T> = core::result::Result<T, DocumentError>;

/// The most IDs, and the most keys, that a short packet passes on to the next one.
const TABLE_CAPACITY: usize = 32;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Route {
    pub(super) document: ObjectId,
    pub(super) from: ReplicaId,
    /// The handle that the sender last heard from.
    pub(super) to: Option<ReplicaId>,
}

/// The [hash](hash_of) of a state.
pub(super) type Hash = [u8; 16];

type Hello = (Route, Hash);

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    /// A number that the receiver must echo, or 0.
    pub(super) probe: u64,
    /// The greatest probe of `to` that has arrived since the previous packet, or 0.
    pub(super) echo: u64,
    /// The sender's state includes the state that `to` had at this version.
    pub(super) acknowledged: Option<u64>,
    /// The sender's version. A bare acknowledgement has 0, which is shorter.
    pub(super) version: u64,
    pub(super) content: Content,
    /// Whether the packet continues a chain. A framed packet never does, so there the flag asks the
    /// receiver to send its digests as sketches.
    pub(super) is_chained: bool,
    pub(super) refusal: Option<Refusal>,
}

/// The statement that a handle has dropped a payload of `to`, and would drop it again.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Refusal {
    /// The version of the latest refused payload.
    pub(super) version: u64,
    /// The kind of cause, which has no effect on the protocol. 0 means an error of `receive`.
    pub(super) code: u32,
    pub(super) reason: String,
}

/// The way in which the receiver gets the state that the sender has at [`Header::version`].
#[derive(Serialize, Deserialize)]
pub(super) enum Content {
    /// Another packet brings the state.
    Pending,
    /// `to` already includes the state.
    Included,
    /// The delta has all that `to` lacks, provided that `to` has received the version `after`.
    Delta { after: Option<u64> },
    /// The state has this digest, and the delta has the events that the receiver probably lacks.
    CatchUp(Box<Digest>),
    /// A catch-up with a sketch for its digest. Only for a handle that has asked for sketches.
    Sketch(Box<Sketch>),
}

pub(super) struct Packet {
    pub(super) route: Route,
    /// The hash of the sender's state, if the packet is framed.
    pub(super) hash: Option<Hash>,
    pub(super) header: Header,
}

/// The second checksum of a short packet, and the tables at its end.
#[derive(Debug, Clone)]
pub(super) struct Chain([u8; 4], Tables);

/// The encoded parts of a packet that have not been read yet.
pub(super) struct Body<'a> {
    rest: &'a [u8],
    pub(super) tables: Tables,
    pub(super) budget: Budget,
}

/// Identifies the envelope of a message in the compatible format, which a handle refuses.
struct CompatibleMessage<T>(PhantomData<T>);

impl<T: Shape> Shape for CompatibleMessage<T> {
    const SHAPE: u32 = Causal::<T>::SHAPE;
}

impl<T: Shape> Enveloped for CompatibleMessage<T> {
    const KIND: u16 = DOCUMENT_MESSAGE;
}

impl Packet {
    /// Returns the chain that ends with this packet, if the packet can be in one.
    pub(super) fn chain(&self, bytes: &[u8], tables: Tables) -> Option<Chain> {
        match self.header.content {
            Content::Delta { after: None } => Some(Chain(*split_short(bytes)?.0, tables)),
            _ => None,
        }
    }

    /// Encodes the packet, unless the receiver could not decode it. A chained delta needs `chain`.
    pub(super) fn encode<T>(
        &self,
        delta: Option<&Causal<T>>,
        chain: Option<Chain>,
    ) -> Result<(Vec<u8>, Tables)>
    where
        T: DotStore + Shape + Serialize + DeserializeOwned,
    {
        let mut tables = Tables::new(self.hash.map_or(TABLE_CAPACITY, |_| usize::MAX));
        let mut bytes = match self.hash {
            Some(hash) => start(&(self.route, hash), &mut tables)?,
            None => start(&(T::SHAPE, self.route), &mut tables)?,
        };
        let unsent = bytes.len();
        compact::encode(&self.header, &mut tables, &mut bytes).map_err(unwritable)?;
        let mut previous = [0; 4];
        if let Some(chain) = chain {
            previous = chain.0;
            tables = chain.1;
        }
        if let Some(delta) = delta {
            let at = bytes.len();
            let readers = (!T::ALWAYS_DECODES).then(|| tables.clone());
            compact::encode(delta, &mut tables, &mut bytes).map_err(unwritable)?;
            if let Some(tables) = readers {
                let mut body = Body::new(&bytes[at..], tables, Budget::unlimited());
                let _ = body.finish::<Causal<T>>().map_err(unreadable)?;
            }
        }
        let bytes = if self.hash.is_some() {
            frame::write(DOCUMENT_MESSAGE as u8, Causal::<T>::SHAPE, &bytes)
        } else {
            let end = bytes.len();
            bytes.extend_from_slice(&previous);
            let checksum = checksum(&bytes);
            let mut short = [&[0; 2][..], &checksum, &bytes[unsent..end]].concat();
            let tag = tag(&short[2..]);
            short[..2].copy_from_slice(&tag);
            short
        };
        check_size(&bytes)?;
        Ok((bytes, tables))
    }

    /// Decodes a packet except for its delta. Returns `None` for a short packet that is not for the
    /// route `expected`, and for a message in the compatible format whose sender also speaks this
    /// protocol.
    pub(super) fn decode<'a, T: Shape>(
        bytes: &'a [u8],
        expected: Option<Route>,
        chain: Option<&Chain>,
        budget: Budget,
    ) -> Result<Option<(Self, Body<'a>)>> {
        check_size(bytes)?;
        let Some((stated, rest)) = split_short(bytes) else {
            if !bytes.starts_with(frame::START) {
                // Decoding the envelope distinguishes a message in the compatible format from
                // corrupt or unrelated bytes.
                let mut is_ignored = false;
                let refuse = |payload: &[u8]| {
                    is_ignored = is_from_compact_handle(payload);
                    Err(DocumentError::NeedsCompactFormat)
                };
                match decode_with::<CompatibleMessage<T>, _>(bytes, MAX_DOCUMENT_BYTES, refuse) {
                    Err(DocumentError::NeedsCompactFormat) if is_ignored => return Ok(None),
                    refused => _ = refused?,
                }
            }
            let payload = unframe(bytes, DOCUMENT_MESSAGE, Causal::<T>::SHAPE)?;
            let mut body = Body::new(payload, Tables::new(usize::MAX), budget);
            let (route, hash): Hello = body.take()?;
            let packet = Self {
                route,
                hash: Some(hash),
                header: body.take()?,
            };
            return Ok(Some((packet, body)));
        };
        let Some(route) = expected else {
            return Ok(None);
        };
        let mut body = Body::new(rest, Tables::new(TABLE_CAPACITY), budget);
        let mut checked = start(&(T::SHAPE, route), &mut body.tables)?;
        let header: Header = body.take()?;
        checked.extend_from_slice(rest);
        if header.is_chained {
            let Some(Chain(previous, tables)) = chain else {
                return Ok(None);
            };
            checked.extend_from_slice(previous);
            body.tables = tables.clone();
        } else {
            checked.extend_from_slice(&[0; 4]);
        }
        if checksum(&checked) != *stated {
            return Ok(None);
        }
        let packet = Self {
            route,
            hash: None,
            header,
        };
        Ok(Some((packet, body)))
    }
}

impl<'a> Body<'a> {
    const fn new(rest: &'a [u8], tables: Tables, budget: Budget) -> Self {
        Self {
            rest,
            tables,
            budget,
        }
    }

    /// Reads the last part.
    #[inline]
    pub(super) fn finish<V: DeserializeOwned>(&mut self) -> Result<V> {
        let value = self.take()?;
        EnvelopeError::check_end(self.rest.len())?;
        Ok(value)
    }

    #[inline]
    fn take<V: DeserializeOwned>(&mut self) -> Result<V> {
        let (value, rest) =
            compact::decode(self.rest, &mut self.tables, &mut self.budget).map_err(refused)?;
        self.rest = rest;
        Ok(value)
    }
}

/// Returns whether a message in the compatible format comes from a handle of release 0.1 that uses
/// the compact format. Such a handle sends one after many unanswered packets, and pads the varint
/// of its version with a zero byte.
fn is_from_compact_handle(payload: &[u8]) -> bool {
    let fields =
        postcard::take_from_bytes::<(ObjectId, ReplicaId, Option<ReplicaId>, u64)>(payload);
    fields.is_ok_and(|(_, rest)| {
        matches!(payload[..payload.len() - rest.len()], [.., 0x80..=0xff, 0])
    })
}

/// Returns the second checksum and the parts of an intact short packet.
fn split_short(bytes: &[u8]) -> Option<(&[u8; 4], &[u8])> {
    let (first, rest) = bytes.split_first_chunk::<2>()?;
    let is_intact = !first[0].is_ascii() && *first == tag(rest);
    rest.split_first_chunk().filter(|_| is_intact)
}

/// Returns the 128-bit XXH3 hash of the encoded digest.
pub(super) fn hash_of(digest: &Digest) -> Result<Hash> {
    Ok(twox_hash::XxHash3_128::oneshot(&start(digest, &mut Tables::new(0))?).to_le_bytes())
}

fn tag(rest: &[u8]) -> [u8; 2] {
    let [low, high, ..] = checksum(rest);
    [low | 0x80, high]
}

/// Encodes a first part.
fn start(part: &impl Serialize, tables: &mut Tables) -> Result<Vec<u8>> {
    // The packet of a keystroke fits, with its unsent bytes.
    let mut bytes = Vec::with_capacity(96);
    compact::encode(part, tables, &mut bytes).map_err(unwritable)?;
    Ok(bytes)
}
