//! The depth limit while encoding, which prevents envelopes that cannot be decoded.

use core::fmt::Display;
use serde::ser::{self, Error as _, Serialize, Serializer};

use super::Limited;
use crate::codec::cbor::tree;

type Name = &'static str;

impl<T: Serialize + ?Sized> Serialize for Limited<'_, &T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.inner.serialize(self.depth.wrap(serializer))
    }
}

/// Defines the `Serializer` methods for values without contents.
macro_rules! leaves {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method(self, $($argument: $type),*) -> Result<S::Ok, S::Error> {
            self.inner.$method($($argument),*)
        }
    )*};
}

/// Defines the `Serializer` methods that open a container, and says whether each counts as a level.
macro_rules! containers {
    ($($counts:literal $method:ident($($argument:ident: $type:ty),*) -> $open:ident;)*) => {$(
        type $open = Limited<'a, S::$open>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$open, S::Error> {
            let depth = if $counts {
                self.depth.deeper(S::Error::custom)?
            } else {
                self.depth
            };
            Ok(depth.wrap(self.inner.$method($($argument),*)?))
        }
    )*};
}

impl<'a, S: Serializer> Serializer for Limited<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;

    leaves! {
        serialize_bool(v: bool) serialize_char(v: char)
        serialize_i8(v: i8) serialize_i16(v: i16) serialize_i32(v: i32) serialize_i64(v: i64)
        serialize_u8(v: u8) serialize_u16(v: u16) serialize_u32(v: u32) serialize_u64(v: u64)
        serialize_i128(v: i128) serialize_u128(v: u128)
        serialize_str(v: &str) serialize_bytes(v: &[u8])
        serialize_none() serialize_unit() serialize_unit_struct(name: Name)
        serialize_unit_variant(name: Name, index: u32, variant: Name)
    }

    containers! {
        false serialize_tuple(len: usize) -> SerializeTuple;
        false serialize_tuple_struct(name: Name, len: usize) -> SerializeTupleStruct;
        false serialize_struct(name: Name, len: usize) -> SerializeStruct;
        true serialize_seq(len: Option<usize>) -> SerializeSeq;
        true serialize_map(len: Option<usize>) -> SerializeMap;
        true serialize_tuple_variant(name: Name, index: u32, variant: Name, len: usize)
            -> SerializeTupleVariant;
        true serialize_struct_variant(name: Name, index: u32, variant: Name, len: usize)
            -> SerializeStructVariant;
    }

    fn serialize_f32(self, number: f32) -> Result<S::Ok, S::Error> {
        (self.depth.limit.has_non_finite).update(|found| found || !number.is_finite());
        self.inner.serialize_f32(number)
    }

    fn serialize_f64(self, number: f64) -> Result<S::Ok, S::Error> {
        (self.depth.limit.has_non_finite).update(|found| found || !number.is_finite());
        self.inner.serialize_f64(number)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        let depth = self.depth.deeper(S::Error::custom)?;
        self.inner.serialize_some(&depth.wrap(value))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: Name,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let value = self.depth.wrap(value);
        self.inner.serialize_newtype_struct(name, &value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        index: u32,
        variant: Name,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let value = self.depth.deeper(S::Error::custom)?.wrap(value);
        (self.inner).serialize_newtype_variant(name, index, variant, &value)
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.inner.collect_str(value)
    }

    fn is_human_readable(&self) -> bool {
        self.depth.limit.is_for_tree || self.inner.is_human_readable()
    }
}

/// Implements the traits of open containers.
macro_rules! contents {
    ($($open:ident: $($method:ident($($key:ident)?))+;)*) => {$(
        impl<S: ser::$open> ser::$open for Limited<'_, S> {
            type Ok = S::Ok;
            type Error = S::Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($key: Name,)?
                value: &T,
            ) -> Result<(), S::Error> {
                $(if self.depth.limit.is_for_tree && $key == tree::JSON_NUMBER {
                    self.depth.limit.has_json_number.set(true);
                })?
                self.inner.$method($($key,)? &self.depth.wrap(value))
            })+

            $($(fn skip_field(&mut self, $key: Name) -> Result<(), S::Error> {
                let mark = ciborium::tag::Required::<(), { tree::SKIPPED }>(());
                if self.depth.limit.is_for_tree {
                    self.inner.serialize_field($key, &mark)
                } else {
                    Ok(())
                }
            })?)+

            fn end(self) -> Result<S::Ok, S::Error> {
                self.inner.end()
            }
        }
    )*};
}

contents! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeStruct: serialize_field(key);
    SerializeStructVariant: serialize_field(key);
    SerializeMap: serialize_key() serialize_value();
}
