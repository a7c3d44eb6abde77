//! Decodes the compact format and postcard, which differ only in their scalars.

use postcard::Error::{DeserializeBadBool, DeserializeBadOption, DeserializeBadUtf8};
use serde::de::value::U32Deserializer;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor};
use smallvec::SmallVec;

use super::reader::Reader;
use super::tables::Entries;
use super::{DEEP, Error, Fault, MAX_DEPTH, Tables};
use crate::codec::budget::{Budget, boxed_bytes, map_slots, string_bytes};
use crate::codec::cbor::tree::peak_bytes;
use crate::codec::wire::charge::{ALLOWANCE, CHARGE, REFUND};

type Name = &'static str;
type Names = &'static [Name];
type Read<T, const COMPACT: bool> = Result<T, Error<COMPACT>>;

/// The most items that a list reserves memory for before they are read.
const MAX_RESERVED: usize = 32;

/// Decodes one value, and returns it with the unread bytes. After an error, discard `tables`.
pub(crate) fn decode<'a, T: DeserializeOwned>(
    bytes: &'a [u8],
    tables: &mut Tables,
    budget: &mut Budget,
) -> Result<(T, &'a [u8]), Fault> {
    // `trim` empties a table that exceeds its capacity, so copying more strings would be wasted.
    let most = tables.capacity.saturating_add(1);
    let mut reader = Reader::<true>::new(bytes, tables, budget);
    let value = T::deserialize(&mut reader).map_err(|error| *error.0)?;
    let rest = &bytes[bytes.len() - reader.rest.len()..];
    let mut strings = Entries::new();
    for string in reader.new_strings.iter().take(most) {
        strings.push(SmallVec::from_slice(string));
    }
    drop(reader);
    if !strings.is_empty() {
        tables.strings.entries.append(&mut strings);
    }
    tables.trim();
    Ok((value, rest))
}

/// Decodes all of `bytes`, a payload with tables of its own that starts at `depth` in another.
#[cfg(any(feature = "derive", feature = "json"))]
pub(crate) fn decode_embedded<T: DeserializeOwned>(
    bytes: &[u8],
    depth: usize,
    budget: &mut Budget,
) -> Result<T, Fault> {
    let mut tables = Tables::default();
    let mut reader = Reader::<true>::new(bytes, &mut tables, budget);
    reader.depth = depth.min(reader.limit);
    let value = T::deserialize(&mut reader).map_err(|error| *error.0)?;
    if !reader.rest.is_empty() {
        return Err(postcard::Error::DeserializeBadEncoding.into());
    }
    Ok(value)
}

/// Decodes the payload of an [envelope](crate::encode), and returns it with the number of unread
/// bytes. Unlike postcard's own decoder, this one keeps the text of an error.
pub(crate) fn decode_postcard<T: DeserializeOwned>(
    bytes: &[u8],
    budget: &mut Budget,
) -> Result<(T, usize), Fault> {
    let mut unused = Tables::default();
    let mut reader = Reader::<false>::new(bytes, &mut unused, budget);
    let value = T::deserialize(&mut reader).map_err(|error| *error.0)?;
    Ok((value, reader.rest.len()))
}

impl<'de, const COMPACT: bool> Reader<'de, COMPACT> {
    /// Opens a container that does not count as a level.
    const fn fields(&mut self, left: usize) -> Contents<'_, 'de, COMPACT> {
        Contents {
            outer: self.depth,
            reader: self,
            left,
            is_counted: false,
            slots: 0,
        }
    }

    /// Opens a container that counts as a level.
    #[inline]
    fn nested(&mut self, left: usize) -> Read<Contents<'_, 'de, COMPACT>, COMPACT> {
        if self.depth == self.limit {
            return Err(Fault::TooDeep { limit: self.limit }.into());
        }
        let contents = self.fields(left);
        contents.reader.depth += 1;
        Ok(contents)
    }

    /// Opens a list or a map.
    #[inline]
    fn counted(&mut self) -> Read<Contents<'_, 'de, COMPACT>, COMPACT> {
        let mut contents = self.nested(0)?;
        contents.left = contents.reader.code()?;
        contents.is_counted = true;
        contents.slots = 1;
        Ok(contents)
    }

    /// Charges `slots` times the size of a `T`, before the `T` is decoded.
    #[inline]
    fn charge<T>(&mut self, slots: usize) -> Read<(), COMPACT> {
        // Even empty items count, so that the budget ends a huge list of them.
        let bytes = slots * size_of::<T>().max(1) + boxed_bytes::<T>();
        if bytes > 0 {
            self.budget.charge(bytes)?;
        }
        Ok(())
    }

    /// Reads a string or a byte string from which a `T` is made.
    #[inline]
    fn string_for<T>(&mut self) -> Read<&'de [u8], COMPACT> {
        let string = self.string()?;
        self.budget.charge(string_bytes::<T>(string.len()))?;
        Ok(string)
    }
}

/// Defines methods that take a visitor as their last argument.
macro_rules! methods {
    ($this:ident, $to:tt; $($method:ident($($argument:tt: $type:ty),*) = $body:expr;)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>($this, $($argument: $type,)* $to: V)
        -> Read<V::Value, COMPACT> {
            $body
        }
    )*};
}

impl<'de, const COMPACT: bool> Deserializer<'de> for &mut Reader<'de, COMPACT> {
    type Error = Error<COMPACT>;

    methods! { self, _; deserialize_any() = Err(postcard::Error::WontImplement.into()); }
    serde::forward_to_deserialize_any! { identifier ignored_any }

    methods! { self, to;
        deserialize_bool() = to.visit_bool(self.flag(DeserializeBadBool)?);
        deserialize_char() = to.visit_char(self.postcard()?);
        deserialize_f32() = to.visit_f32(self.postcard()?);
        deserialize_f64() = to.visit_f64(self.postcard()?);
        deserialize_i8() = to.visit_i8(self.postcard()?);
        deserialize_i16() = to.visit_i16(self.postcard()?);
        deserialize_i32() = to.visit_i32(self.postcard()?);
        deserialize_i64() = to.visit_i64(self.postcard()?);
        deserialize_i128() = to.visit_i128(self.postcard()?);
        deserialize_u8() = to.visit_u8(self.postcard()?);
        deserialize_u16() = to.visit_u16(self.unsigned()?);
        deserialize_u32() = to.visit_u32(self.unsigned()?);
        deserialize_u64() = to.visit_u64(self.unsigned()?);
        deserialize_u128() = to.visit_u128(self.unsigned()?);
        deserialize_str() = {
            let string = str::from_utf8(self.string_for::<V::Value>()?);
            to.visit_borrowed_str(string.or(Err(DeserializeBadUtf8))?)
        };
        deserialize_string() = self.deserialize_str(to);
        deserialize_bytes() = {
            let bytes = self.string_for::<V::Value>()?;
            // The visitor parses CBOR without the decoder.
            if self.budget.is_limited() {
                self.budget.check(peak_bytes(bytes))?;
            }
            to.visit_borrowed_bytes(bytes)
        };
        deserialize_byte_buf() = self.deserialize_bytes(to);
        deserialize_option() = if self.flag(DeserializeBadOption)? {
            to.visit_some(&mut *self.nested(1)?.reader)
        } else {
            to.visit_none()
        };
        deserialize_unit() = to.visit_unit();
        deserialize_unit_struct(_: Name) = to.visit_unit();
        deserialize_newtype_struct(name: Name) = {
            let outer = self.limit;
            self.limit = if name == DEEP { MAX_DEPTH } else { outer };
            let value = to.visit_newtype_struct(&mut *self);
            if value.is_ok() {
                self.limit = outer;
            }
            value
        };
        deserialize_tuple(len: usize) = to.visit_seq(self.fields(len));
        deserialize_tuple_struct(name: Name, len: usize) = {
            match name {
                CHARGE => self.budget.charge(len)?,
                REFUND => self.budget.spent = self.budget.spent.saturating_sub(len),
                ALLOWANCE => {
                    return to.visit_u128((self.depth as u128) << 64 | self.budget.rest() as u128);
                }
                _ => return to.visit_seq(self.fields(len)),
            }
            to.visit_unit()
        };
        deserialize_struct(_: Name, fields: Names) = to.visit_seq(self.fields(fields.len()));
        deserialize_seq() = to.visit_seq(self.counted()?);
        deserialize_map() = to.visit_map(self.counted()?);
        deserialize_enum(_: Name, _: Names) = to.visit_enum(self);
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de, const COMPACT: bool> de::EnumAccess<'de> for &mut Reader<'de, COMPACT> {
    type Error = Error<COMPACT>;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Read<(S::Value, Self), COMPACT> {
        let index = U32Deserializer::<Self::Error>::new(self.code()?);
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de, const COMPACT: bool> de::VariantAccess<'de> for &mut Reader<'de, COMPACT> {
    type Error = Error<COMPACT>;

    fn unit_variant(self) -> Read<(), COMPACT> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Read<S::Value, COMPACT> {
        self.charge::<S::Value>(0)?;
        seed.deserialize(&mut *self.nested(1)?.reader)
    }

    methods! { self, to;
        tuple_variant(len: usize) = to.visit_seq(self.nested(len)?);
        struct_variant(fields: Names) = to.visit_seq(self.nested(fields.len())?);
    }
}

/// An open container.
struct Contents<'a, 'de, const COMPACT: bool> {
    reader: &'a mut Reader<'de, COMPACT>,
    /// The depth outside the container.
    outer: usize,
    left: usize,
    /// Whether `left` comes from the input, and not from the type.
    is_counted: bool,
    /// The multiple of its size that the next item costs. A field is a part of its parent's size.
    slots: usize,
}

impl<const COMPACT: bool> Drop for Contents<'_, '_, COMPACT> {
    fn drop(&mut self) {
        self.reader.depth = self.outer;
    }
}

impl<'de, const COMPACT: bool> de::SeqAccess<'de> for Contents<'_, 'de, COMPACT> {
    type Error = Error<COMPACT>;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Read<Option<S::Value>, COMPACT> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        self.reader.charge::<S::Value>(self.slots)?;
        let before = (self.reader.rest.len(), self.reader.nibble);
        // In a debug build, `?` would keep several copies of the item on the stack at each level.
        let item = seed.deserialize(&mut *self.reader).map(Some);
        let is_empty = before == (self.reader.rest.len(), self.reader.nibble);
        if COMPACT && self.is_counted && is_empty && item.is_ok() {
            self.reader.code::<u8>()?;
        }
        item
    }

    fn size_hint(&self) -> Option<usize> {
        let is_plausible =
            !COMPACT && self.left <= self.reader.rest.len() && !self.reader.budget.is_limited();
        (self.left <= MAX_RESERVED || is_plausible).then_some(self.left)
    }
}

impl<'de, const COMPACT: bool> de::MapAccess<'de> for Contents<'_, 'de, COMPACT> {
    type Error = Error<COMPACT>;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Read<Option<S::Value>, COMPACT> {
        // A derived struct is stored as a map, and its seed holds the names of its fields.
        let is_struct = size_of::<S>() > 0;
        self.slots = if is_struct {
            0
        } else {
            map_slots(self.left == 1)
        };
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<S::Value, COMPACT> {
        self.reader.charge::<S::Value>(self.slots)?;
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        de::SeqAccess::size_hint(self)
    }
}
