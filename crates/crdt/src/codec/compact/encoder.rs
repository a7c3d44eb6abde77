//! Writes the compact format.

use alloc::vec::Vec;
use core::mem;
use postcard::Error::{SerializeSeqLengthUnknown, WontImplement};
use serde::ser::{self, Serialize, Serializer};
use smallvec::SmallVec;

use super::tables::FEW;
use super::{DEEP, ESCAPE, Error, FIRST_INDEX, Fault};
use super::{LARGE, MAX_DEPTH, NEW_NUMBER, SHORT, Tables, WIDE_NUMBER};
use crate::codec::wire::history::HISTORY;

type Name = &'static str;
type Result<T = (), E = Error> = core::result::Result<T, E>;

/// Encodes `value` with tables of its own.
pub(crate) fn to_vec(value: &impl Serialize) -> Result<Vec<u8>, Fault> {
    // The chunk of a keystroke fits.
    let mut bytes = Vec::with_capacity(64);
    encode(value, &mut Tables::new(0), &mut bytes)?;
    Ok(bytes)
}

/// Appends `value` to `bytes`. After an error, discard `tables` and the appended bytes.
pub(crate) fn encode<T: Serialize>(
    value: &T,
    tables: &mut Tables,
    bytes: &mut Vec<u8>,
) -> Result<(), Fault> {
    encode_counting(value, tables, bytes).map(drop)
}

/// Appends `value` as [`encode`] does, and returns the number of its bytes that are history.
pub(crate) fn encode_counting<T: Serialize>(
    value: &T,
    tables: &mut Tables,
    bytes: &mut Vec<u8>,
) -> Result<usize, Fault> {
    let mut encoder = Encoder {
        bytes,
        tables,
        half_full: None,
        leader: None,
        recent: (0, 0),
        depth: 0,
        limit: crate::codec::MAX_ENVELOPE_DEPTH,
        history_nibbles: 0,
    };
    let result = value.serialize(&mut encoder);
    let history_bytes = encoder.history_nibbles / 2;
    tables.trim();
    result.map(|()| history_bytes).map_err(|error| *error.0)
}

struct Encoder<'t> {
    bytes: &'t mut Vec<u8>,
    tables: &'t mut Tables,
    /// The position of the byte whose high nibble is free.
    half_full: Option<usize>,
    /// The index of the previous unsigned integer, if that was large.
    leader: Option<usize>,
    /// The large number that was last found in the table and its index, or zeros.
    recent: (u64, usize),
    depth: usize,
    limit: usize,
    history_nibbles: usize,
}

impl<'t> Encoder<'t> {
    const fn content_nibbles(&self) -> usize {
        2 * self.bytes.len() - self.half_full.is_some() as usize - self.history_nibbles
    }

    fn postcard(&mut self, scalar: impl Serialize) -> Result {
        // The longest scalar is a 128-bit integer.
        let mut buffer = [0; 19];
        self.bytes
            .extend(&*postcard::to_slice(&scalar, &mut buffer)?);
        Ok(())
    }

    #[inline]
    fn code(&mut self, code: u64) -> Result {
        let nibble = code.min(ESCAPE.into()) as u8;
        if let Some(at) = self.half_full.take() {
            self.bytes[at] |= nibble << 4;
        } else {
            self.half_full = Some(self.bytes.len());
            self.bytes.push(nibble);
        }
        if let Some(excess) = code.checked_sub(ESCAPE.into()) {
            self.leb128(excess);
        }
        Ok(())
    }

    #[inline(never)]
    fn leb128(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.bytes.push(number as u8);
    }

    #[inline]
    fn unsigned(&mut self, number: u64) -> Result {
        if number >= LARGE {
            let (recent, index) = self.recent;
            if number == recent {
                return self.known(index);
            }
            return self.large(number);
        }
        let Some(leader) = self.leader.take() else {
            return self.code(2 * number);
        };
        let last = mem::replace(&mut self.tables.followers[leader], number);
        self.code(2 * (2 * number.abs_diff(last) - u64::from(number < last)))
    }

    fn wide(&mut self, number: u128) -> Result {
        if let Ok(number) = number.try_into() {
            return self.unsigned(number);
        }
        self.leader = None;
        self.code(WIDE_NUMBER)?;
        self.postcard(number)
    }

    /// Writes the large number that has this index in the table.
    #[inline]
    fn known(&mut self, index: usize) -> Result {
        self.leader = Some(index);
        self.code(2 * index as u64 + FIRST_INDEX)
    }

    fn large(&mut self, value: u64) -> Result {
        let number = value.to_le_bytes();
        // Most documents have few writers, and comparing is faster than hashing.
        let numbers = &mut self.tables.numbers;
        let mut first = numbers.entries.iter().take(FEW);
        let found = first.position(|it| *it == number);
        let found = found.or_else(|| numbers.find_or_add(&number, || number));
        if let Some(index) = found {
            self.recent = (value, index);
            return self.known(index);
        }
        self.leader = Some(self.tables.followers.len());
        self.tables.followers.push(0);
        self.code(NEW_NUMBER)?;
        self.bytes.extend_from_slice(&number);
        Ok(())
    }

    fn string(&mut self, string: &[u8]) -> Result {
        let strings = &mut self.tables.strings;
        if SHORT.contains(&string.len())
            && let Some(index) = strings.find_or_add(string, || SmallVec::from_slice(string))
        {
            return self.code(2 * index as u64 + 1);
        }
        self.code(2 * string.len() as u64)?;
        self.bytes.extend(string);
        Ok(())
    }

    /// Opens a container that does not count as a level.
    const fn fields(&mut self) -> Contents<'_, 't> {
        Contents {
            outer: self.depth,
            encoder: self,
        }
    }

    /// Opens a container that starts with `code` and counts as a level.
    #[inline]
    fn nested(&mut self, code: u64) -> Result<Contents<'_, 't>> {
        if self.depth == self.limit {
            return Err(Fault::TooDeep { limit: self.limit }.into());
        }
        self.code(code)?;
        let contents = self.fields();
        contents.encoder.depth += 1;
        Ok(contents)
    }
}

/// Defines `Serializer` methods, and the type of the container that a method opens.
macro_rules! methods {
    ($this:ident; $(
        $method:ident $(<$value:ident>)? ($($argument:tt: $type:ty),*) $(-> $open:ident)?
        = $body:expr;
    )*) => {$(
        $(type $open = Contents<'a, 't>;)?

        #[inline]
        fn $method $(<$value: Serialize + ?Sized>)? ($this, $($argument: $type),*)
        -> Result<$(Self::$open)?> {
            $body
        }
    )*};
}

impl<'a, 't> Serializer for &'a mut Encoder<'t> {
    type Ok = ();
    type Error = Error;

    methods! { self;
        serialize_bool(value: bool) = self.code(value.into());
        serialize_char(value: char) = self.postcard(value);
        serialize_f32(value: f32) = self.postcard(value);
        serialize_f64(value: f64) = self.postcard(value);
        serialize_i8(value: i8) = self.postcard(value);
        serialize_i16(value: i16) = self.postcard(value);
        serialize_i32(value: i32) = self.postcard(value);
        serialize_i64(value: i64) = self.postcard(value);
        serialize_i128(value: i128) = self.postcard(value);
        serialize_u8(value: u8) = self.postcard(value);
        serialize_u16(value: u16) = self.unsigned(value.into());
        serialize_u32(value: u32) = self.unsigned(value.into());
        serialize_u64(value: u64) = self.unsigned(value);
        serialize_u128(value: u128) = self.wide(value);
        serialize_str(value: &str) = self.string(value.as_bytes());
        serialize_bytes(value: &[u8]) = self.string(value);
        serialize_none() = self.code(0);
        serialize_some<T>(value: &T) = self.nested(1)?.only(value);
        serialize_unit() = Ok(());
        serialize_unit_struct(_: Name) = Ok(());
        serialize_newtype_struct<T>(name: Name, value: &T) = {
            let outer = self.limit;
            self.limit = if name == DEEP { MAX_DEPTH } else { outer };
            let content = self.content_nibbles();
            value.serialize(&mut *self)?;
            self.limit = outer;
            if name == HISTORY {
                self.history_nibbles += self.content_nibbles() - content;
            }
            Ok(())
        };
        serialize_tuple(_: usize) -> SerializeTuple = Ok(self.fields());
        serialize_tuple_struct(_: Name, _: usize) -> SerializeTupleStruct = Ok(self.fields());
        serialize_struct(_: Name, _: usize) -> SerializeStruct = Ok(self.fields());
        serialize_seq(len: Option<usize>) -> SerializeSeq
            = self.nested(len.ok_or(SerializeSeqLengthUnknown)? as u64);
        serialize_map(len: Option<usize>) -> SerializeMap = self.serialize_seq(len);
        serialize_unit_variant(_: Name, index: u32, _: Name) = self.code(index.into());
        serialize_newtype_variant<T>(_: Name, index: u32, _: Name, value: &T)
            = self.nested(index.into())?.only(value);
        serialize_tuple_variant(_: Name, index: u32, _: Name, _: usize) -> SerializeTupleVariant
            = self.nested(index.into());
        serialize_struct_variant(_: Name, index: u32, _: Name, _: usize) -> SerializeStructVariant
            = self.nested(index.into());
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// An open container.
struct Contents<'a, 't> {
    encoder: &'a mut Encoder<'t>,
    /// The depth outside the container.
    outer: usize,
}

impl Contents<'_, '_> {
    fn only<T: Serialize + ?Sized>(self, value: &T) -> Result {
        value.serialize(&mut *self.encoder)?;
        ser::SerializeTuple::end(self)
    }
}

/// Implements the traits of open containers. The values that a length counts take at least one
/// nibble, so that a few bytes cannot announce an endless list.
macro_rules! contents {
    ($($open:ident: $($method:ident(counted: $is_counted:literal $(, $key:ty)?))+;)*) => {$(
        impl ser::$open for Contents<'_, '_> {
            type Ok = ();
            type Error = Error;

            $(#[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? value: &T) -> Result {
                let before = (self.encoder.bytes.len(), self.encoder.half_full);
                value.serialize(&mut *self.encoder)?;
                if $is_counted && before == (self.encoder.bytes.len(), self.encoder.half_full) {
                    self.encoder.code(0)
                } else {
                    Ok(())
                }
            }

            // A decoder would take the next value for the skipped field.
            $(fn skip_field(&mut self, _: $key) -> Result {
                Err(WontImplement.into())
            })?)+

            fn end(self) -> Result {
                self.encoder.depth = self.outer;
                Ok(())
            }
        }
    )*};
}

contents! {
    SerializeSeq: serialize_element(counted: true);
    SerializeTuple: serialize_element(counted: false);
    SerializeTupleStruct: serialize_field(counted: false);
    SerializeTupleVariant: serialize_field(counted: false);
    SerializeStruct: serialize_field(counted: false, Name);
    SerializeStructVariant: serialize_field(counted: false, Name);
    SerializeMap: serialize_key(counted: true) serialize_value(counted: false);
}
