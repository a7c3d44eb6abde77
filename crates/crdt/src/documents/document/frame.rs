//! The envelope of version 4, which holds the data of a compact document. Its bytes are frozen.
//!
//! A frame states its own length, so frames can be concatenated. Numbers are little-endian.
//!
//! | Bytes | Content |
//! |---|---|
//! | 4 | `CRDT` |
//! | 1 | the version, 4 |
//! | 1 | the kind, from the table of [`Enveloped::KIND`](crate::encoding::Enveloped::KIND) |
//! | 4 | the length of the payload |
//! | 4 | the [shape](crate::encoding::Shape) |
//! | 4 | the CRC-32 of the 14 bytes above, which tells a damaged length from a torn tail |
//! | any | the payload, in the [compact format](crate::codec::compact) |
//! | 4 | the CRC-32 of the payload |

use alloc::vec::Vec;

use crate::codec::checksum::checksum;

/// The magic bytes and the version.
pub(super) const START: &[u8] = b"CRDT\x04";

/// The size of the header without its checksum.
const HEADER: usize = 14;

/// An intact frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    pub(super) kind: u8,
    pub(crate) shape: u32,
    pub(super) payload: &'a [u8],
    /// The input after the frame.
    pub(super) rest: &'a [u8],
}

/// The reason why the input does not start with an intact frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    /// The input ends before the frame does.
    Torn,
    /// The input has the wrong start or a wrong checksum.
    Corrupt,
}

/// Returns a frame. The caller must refuse one above [`super::MAX_DOCUMENT_BYTES`].
pub(super) fn write(kind: u8, shape: u32, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(HEADER + payload.len() + 8);
    frame.extend_from_slice(START);
    frame.push(kind);
    frame.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    frame.extend_from_slice(&shape.to_le_bytes());
    frame.extend_from_slice(&checksum(&frame));
    frame.extend_from_slice(payload);
    frame.extend_from_slice(&checksum(payload));
    frame
}

/// Returns the kind of the frame at the start of `bytes`, without checking the frame.
pub(super) fn kind_of(bytes: &[u8]) -> Option<u8> {
    bytes.strip_prefix(START)?.first().copied()
}

/// Returns the size of the frame at the start of `bytes`, if its header is intact.
pub(super) fn size_of(mut bytes: &[u8]) -> Option<usize> {
    let length = take_checked(&mut bytes, HEADER).ok()?[6..].first_chunk()?;
    (u32::from_le_bytes(*length) as usize).checked_add(HEADER + 8)
}

/// Reads the frame at the start of the input.
pub(crate) fn read(mut rest: &[u8]) -> Result<Frame<'_>, Damage> {
    if !rest.starts_with(START) && !START.starts_with(rest) {
        return Err(Damage::Corrupt);
    }
    let header = take_checked(&mut rest, HEADER)?;
    let word = |at: usize| u32::from_le_bytes(core::array::from_fn(|i| header[at + i]));
    let length = word(6);
    let payload = take_checked(&mut rest, length as usize)?;
    Ok(Frame {
        kind: header[5],
        shape: word(10),
        payload,
        rest,
    })
}

/// Takes `length` bytes and their checksum from `input`.
fn take_checked<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], Damage> {
    let bytes = input.split_off(..length).ok_or(Damage::Torn)?;
    let is_intact = input.split_off(..4).ok_or(Damage::Torn)? == checksum(bytes);
    is_intact.then_some(bytes).ok_or(Damage::Corrupt)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concatenated_frames_are_read_one_at_a_time() {
        let kind = 1;
        let shape = 2;
        let payload = &b"first"[..];
        let rest = &write(3, 4, b"")[..];
        let both = [&write(kind, shape, payload), rest].concat();
        assert_eq!(
            read(&both),
            Ok(Frame {
                kind,
                shape,
                payload,
                rest
            })
        );
        assert_eq!(rest.len(), 22);
    }

    #[test]
    fn every_prefix_is_torn_and_every_bit_flip_is_corrupt() {
        let frame = write(1, 2, b"payload");
        for bit in 0..8 * frame.len() {
            assert_eq!(read(&frame[..bit / 8]), Err(Damage::Torn));
            let mut flipped = frame.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read(&flipped), Err(Damage::Corrupt));
        }
    }
}
