//! Lets a type correct the decoder's estimate of its memory.
//!
//! A `Deserialize` implementation cannot reach the decoder, except through serde's requests. So it
//! requests a tuple struct with a special name, and passes the bytes as the length. That request
//! reads no input, and only this crate's decoder gets it.

use core::fmt;
use serde::de::{DeserializeSeed, Deserializer, Error as _, IgnoredAny, SeqAccess, Visitor};

pub(crate) const CHARGE: &str = "$crdt::Charge";
pub(crate) const REFUND: &str = "$crdt::Refund";
#[cfg(any(feature = "derive", feature = "postcard"))]
pub(crate) const ALLOWANCE: &str = "$crdt::Allowance";

/// Returns `true` if `E` is the error type of this crate's decoder.
#[inline]
pub(super) fn has_budget<E>() -> bool {
    #[cfg(feature = "postcard")]
    if typeid::of::<E>() == typeid::of::<crate::codec::compact::Error<false>>() {
        return true;
    }
    super::has_tables::<E>()
}

/// Decodes a value, and adds `bytes` of it to the estimate. Fails if that exceeds the budget.
pub(crate) fn charged<'de, D: Deserializer<'de>, S: DeserializeSeed<'de>>(
    from: D,
    seed: S,
    bytes: fn(&S::Value) -> usize,
) -> Result<S::Value, D::Error> {
    Corrected {
        name: CHARGE,
        seed,
        bytes,
    }
    .read(from)
}

/// Decodes a value, and takes `bytes` of it from the estimate.
pub(crate) fn refunded<'de, D: Deserializer<'de>, S: DeserializeSeed<'de>>(
    from: D,
    seed: S,
    bytes: fn(&S::Value) -> usize,
) -> Result<S::Value, D::Error> {
    Corrected {
        name: REFUND,
        seed,
        bytes,
    }
    .read(from)
}

struct Corrected<S, T> {
    name: &'static str,
    seed: S,
    bytes: fn(&T) -> usize,
}

impl<'de, S: DeserializeSeed<'de>> Corrected<S, S::Value> {
    #[inline]
    fn read<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        if has_budget::<D::Error>() {
            from.deserialize_tuple(2, self)
        } else {
            self.seed.deserialize(from)
        }
    }
}

impl<'de, S: DeserializeSeed<'de>> Visitor<'de> for Corrected<S, S::Value> {
    type Value = S::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, mut pair: A) -> Result<S::Value, A::Error> {
        let value = pair.next_element_seed(self.seed)?;
        let value = value.ok_or_else(|| A::Error::invalid_length(0, &"a value"))?;
        pair.next_element_seed(Correction(self.name, (self.bytes)(&value)))?;
        Ok(value)
    }
}

struct Correction(&'static str, usize);

impl<'de> DeserializeSeed<'de> for Correction {
    type Value = IgnoredAny;

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<IgnoredAny, D::Error> {
        from.deserialize_tuple_struct(self.0, self.1, IgnoredAny)
    }
}
