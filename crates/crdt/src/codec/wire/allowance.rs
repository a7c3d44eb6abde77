//! Lets a type that embeds a payload decode it within the limits of the outer decoder.

use core::fmt;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer};

use super::Null;
use super::charge::{ALLOWANCE, has_budget};

/// The decoder's depth, and the rest of its budget. Its serialised form is `()`.
#[cfg_attr(
    not(feature = "postcard"),
    expect(dead_code, reason = "for the decoder")
)]
pub(crate) struct Allowance {
    pub(crate) depth: usize,
    pub(crate) bytes: usize,
}

impl<'de> Deserialize<'de> for Allowance {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let whole = Self {
            depth: 0,
            bytes: usize::MAX,
        };
        if has_budget::<D::Error>() {
            return from.deserialize_tuple_struct(ALLOWANCE, 0, whole);
        }
        Null::deserialize(from).map(|Null| whole)
    }
}

impl Visitor<'_> for Allowance {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the limits of the decoder")
    }

    fn visit_u128<E>(self, both: u128) -> Result<Self, E> {
        Ok(Self {
            depth: (both >> 64) as usize,
            bytes: both as usize,
        })
    }
}
