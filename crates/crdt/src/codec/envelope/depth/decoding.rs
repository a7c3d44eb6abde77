//! The depth limit while decoding.

use core::fmt;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use super::Limited;
use crate::codec::budget::{boxed_bytes, map_slots};

type Names = &'static [&'static str];

/// Defines `Deserializer` methods that pass on the visitor `$passed`.
macro_rules! requests {
    ($this:ident, $visitor:ident => $passed:expr;
     $($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(
            $this,
            $($argument: $type,)*
            $visitor: V,
        ) -> Result<V::Value, D::Error> {
            $this.inner.$method($($argument,)* $passed)
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Limited<'_, D> {
    type Error = D::Error;

    // These values have no contents.
    requests! { self, visitor => visitor;
        deserialize_identifier()
        deserialize_bool() deserialize_char() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_unit() deserialize_unit_struct(name: &'static str)
    }
    // These containers do not count towards the limit.
    requests! { self, visitor => self.depth.wrap(visitor);
        deserialize_any() deserialize_option()
        deserialize_newtype_struct(name: &'static str)
        deserialize_enum(name: &'static str, variants: Names)
        deserialize_tuple(length: usize)
        deserialize_tuple_struct(name: &'static str, length: usize)
        deserialize_struct(name: &'static str, fields: Names)
    }
    requests! { self, visitor => self.depth.deeper(D::Error::custom)?.wrap(visitor);
        deserialize_seq() deserialize_map()
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.depth.limit.ignored.update(|count| count + 1);
        self.inner.deserialize_ignored_any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

/// Defines the `Visitor` methods for values without contents.
macro_rules! leaves {
    ($($method:ident($($value:ident: $type:ty)?))*) => {$(
        fn $method<E: Error>(self, $($value: $type)?) -> Result<V::Value, E> {
            self.inner.$method($($value)?)
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Limited<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    // The other scalars reach these methods through serde's defaults.
    leaves! {
        visit_none() visit_unit() visit_bool(v: bool) visit_f64(v: f64)
        visit_i64(v: i64) visit_i128(v: i128) visit_u64(v: u64) visit_u128(v: u128)
        visit_str(v: &str) visit_bytes(v: &[u8])
    }

    fn visit_some<D: Deserializer<'de>>(self, content: D) -> Result<V::Value, D::Error> {
        let depth = self.depth.deeper(D::Error::custom)?;
        self.inner.visit_some(depth.wrap(content))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, content: D) -> Result<V::Value, D::Error> {
        self.inner.visit_newtype_struct(self.depth.wrap(content))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(self.depth.wrap(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(self.depth.wrap(entries))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        if self.depth.limit.is_for_tree {
            return Err(Error::custom(
                "write a variant as a string or a map with one key, not as a tag",
            ));
        }
        self.inner.visit_enum(self.depth.wrap(variant))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Limited<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(self.depth.wrap(deserializer))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Limited<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        if self.inner.size_hint() != Some(0) {
            let bytes = size_of::<S::Value>() + boxed_bytes::<S::Value>();
            self.depth.limit.charge(bytes);
        }
        self.inner.next_element_seed(self.depth.wrap(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Limited<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let key = self.inner.next_key_seed(self.depth.wrap(seed));
        self.depth.limit.key_bytes.set(size_of::<S::Value>());
        key
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        let limit = self.depth.limit;
        limit.charge(boxed_bytes::<S::Value>());
        // Serde decodes the name of a struct's field as one byte, and a field takes no heap.
        if limit.key_bytes.get() > 1 {
            let slots = map_slots(self.inner.size_hint() == Some(0));
            limit.charge(slots * (limit.key_bytes.get() + size_of::<S::Value>()));
        }
        self.inner.next_value_seed(self.depth.wrap(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Limited<'a, A> {
    type Error = A::Error;
    type Variant = Limited<'a, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let (name, content) = self.inner.variant_seed(seed)?;
        Ok((name, self.depth.wrap(content)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Limited<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        let depth = self.depth.deeper(A::Error::custom)?;
        depth.limit.charge(boxed_bytes::<S::Value>());
        self.inner.newtype_variant_seed(depth.wrap(seed))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, A::Error> {
        let depth = self.depth.deeper(A::Error::custom)?;
        self.inner.tuple_variant(len, depth.wrap(visitor))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        let depth = self.depth.deeper(A::Error::custom)?;
        self.inner.struct_variant(fields, depth.wrap(visitor))
    }
}
