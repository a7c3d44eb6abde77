//! Decodes a message without copying a value that makes up most of it.
//!
//! `Bytes` copies its input when it is deserialised. The reader therefore presents the large value
//! as empty, records its position, and afterwards replaces it with a slice of the frame. This works
//! only if it is the only empty value. A frame with other empty values is decoded again in the
//! normal way, and so is a frame whose large part is not a value.

use bytes::Bytes;
use postcard::de_flavors::Flavor;
use std::ops::Range;

use super::WireFormat;

/// A field of up to this length may be a number.
const LONGEST_NUMBER_BYTES: usize = 8;

/// Decodes a message in which a value of more than half of the frame becomes a slice of the frame.
/// Keeping that value therefore retains less than twice its size.
///
/// Returns `None` if the frame must be decoded in the normal way, which also reports any error.
pub(super) fn decode<T: WireFormat>(frame: &Bytes) -> Option<T> {
    let mut reader = postcard::Deserializer::from_flavor(Leaving::new(frame));
    let mut message = T::deserialize(&mut reader).ok()?;
    let read = reader.finalize().ok()?;
    if read.at < frame.len() {
        return None;
    }
    let Some(left) = read.left else {
        return Some(message);
    };
    let is_put = read.empty == 0 && put(&mut message, frame.slice(left));
    is_put.then_some(message)
}

/// Replaces the only empty value with `value`. Returns false if there is none.
fn put(message: &mut impl WireFormat, value: Bytes) -> bool {
    let mut value = Some(value);
    let mut fill = |held: Bytes| {
        if held.is_empty() {
            value.take().unwrap_or(held)
        } else {
            held
        }
    };
    message.map_values(&mut fill) && value.is_none()
}

/// A frame that is being read.
struct Leaving<'de> {
    frame: &'de [u8],
    /// The read position.
    at: usize,
    /// The range that was skipped.
    left: Option<Range<usize>>,
    /// The number of empty reads that could have been values.
    empty: usize,
}

impl<'de> Leaving<'de> {
    const fn new(frame: &'de [u8]) -> Self {
        Self {
            frame,
            at: 0,
            left: None,
            empty: 0,
        }
    }
}

impl<'de> Flavor<'de> for Leaving<'de> {
    type Remainder = Self;
    type Source = &'de [u8];

    fn pop(&mut self) -> postcard::Result<u8> {
        let byte = self.frame.get(self.at);
        let byte = byte.ok_or(postcard::Error::DeserializeUnexpectedEnd)?;
        self.at += 1;
        Ok(*byte)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.frame.len() - self.at)
    }

    fn try_take_n(&mut self, bytes: usize) -> postcard::Result<&'de [u8]> {
        let taken = self.frame[self.at..].get(..bytes);
        let taken = taken.ok_or(postcard::Error::DeserializeUnexpectedEnd)?;
        self.at += bytes;
        Ok(taken)
    }

    /// Reads the bytes of a value. `Bytes` uses this method because it copies its input.
    fn try_take_n_temp<'a>(&'a mut self, bytes: usize) -> postcard::Result<&'a [u8]>
    where
        'de: 'a,
    {
        let taken = self.try_take_n(bytes)?;
        self.empty += usize::from(bytes == 0);
        if bytes > LONGEST_NUMBER_BYTES.max(self.frame.len() / 2) {
            self.left = Some(self.at - bytes..self.at);
            return Ok(&[]);
        }
        Ok(taken)
    }

    fn finalize(self) -> postcard::Result<Self> {
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize as _;

    #[test]
    fn numbers_are_never_left_out() {
        let bytes = postcard::to_stdvec(&(0.5f64, "t")).expect("it serialises");
        let mut reader = postcard::Deserializer::from_flavor(Leaving::new(&bytes));
        let read = <(f64, String)>::deserialize(&mut reader);
        assert_eq!(read, Ok((0.5, "t".into())));
    }
}
