//! Markers that tell the compact form of a value from its readable form.
//!
//! A decoder cannot rely on `is_human_readable`. Under `tag`, `untagged` and `flatten`, serde
//! buffers the input, and the buffer claims to be readable even if it was filled from CBOR or
//! MessagePack. The compact forms therefore carry an extra `()`. It takes no bytes in postcard and
//! bincode, and is a `null` in the self-describing formats, which are the only ones that serde can
//! buffer. Input without the marker is compact only if the deserialiser says so.

use core::fmt;
use core::marker::PhantomData;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// Returns the compact form of a pair, which [`MaybeCompact`] recognises.
pub(crate) const fn compact<A, B>(first: A, second: B) -> (A, B, ()) {
    (first, second, ())
}

/// A decoded pair, and the form in which it was written.
pub(crate) struct MaybeCompact<A, B> {
    pub(crate) pair: (A, B),
    pub(crate) is_compact: bool,
}

impl<'de, A: Deserialize<'de>, B: Deserialize<'de>> MaybeCompact<A, B> {
    pub(crate) fn from_seq<S: SeqAccess<'de>>(
        mut items: S,
        is_readable: bool,
    ) -> Result<Self, S::Error> {
        let too_short = |length| S::Error::invalid_length(length, &"a pair");
        let first = items.next_element()?.ok_or_else(|| too_short(0))?;
        let second = items.next_element()?.ok_or_else(|| too_short(1))?;
        let marker = items.next_element::<Null>()?;
        Ok(Self {
            pair: (first, second),
            is_compact: marker.is_some() || !is_readable,
        })
    }
}

impl<'de, A: Deserialize<'de>, B: Deserialize<'de>> Deserialize<'de> for MaybeCompact<A, B> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Items<A, B> {
            is_readable: bool,
            of: PhantomData<(A, B)>,
        }

        impl<'de, A: Deserialize<'de>, B: Deserialize<'de>> Visitor<'de> for Items<A, B> {
            type Value = MaybeCompact<A, B>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a pair")
            }

            fn visit_seq<S: SeqAccess<'de>>(self, items: S) -> Result<Self::Value, S::Error> {
                MaybeCompact::from_seq(items, self.is_readable)
            }
        }

        let is_readable = deserializer.is_human_readable();
        let length = if is_readable { 2 } else { 3 };
        deserializer.deserialize_tuple(
            length,
            Items {
                is_readable,
                of: PhantomData,
            },
        )
    }
}

/// A decoded `()` or unit struct.
///
/// Serde's buffer holds a CBOR `null` as `None` and a MessagePack unit struct as an empty list.
/// The decoders of `()` and of derived unit structs reject both.
pub(crate) struct Null;

impl<'de> Deserialize<'de> for Null {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(Self)
        } else {
            deserializer.deserialize_unit(Self)
        }
    }
}

impl<'de> Visitor<'de> for Null {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("null")
    }

    fn visit_unit<E: Error>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_none<E: Error>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<S: SeqAccess<'de>>(self, _: S) -> Result<Self, S::Error> {
        Ok(self)
    }
}
