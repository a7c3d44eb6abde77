//! Integers that survive a JSON parser which stores every number as a 64-bit float, as
//! JavaScript's does.
//!
//! Readable formats get a decimal string for a magnitude above 2^53, and may contain either form
//! for any value. Compact formats get the plain integer. Use `#[serde(with = "...")]` on a field,
//! or wrap the value in [`Number`].

use core::fmt;
use core::marker::PhantomData;
use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A 64-bit float represents every integer up to this magnitude exactly.
pub(crate) const MAX_EXACT: u64 = 1 << f64::MANTISSA_DIGITS;

/// An integer that is serialised by the rules of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Number<T = u64>(pub(crate) T);

pub(crate) fn serialize<T, S>(number: &T, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Copy + Serialize + TryInto<i128>,
    S: Serializer,
{
    match (*number).try_into() {
        Ok(wide) if serializer.is_human_readable() && wide.unsigned_abs() > MAX_EXACT.into() => {
            serializer.collect_str(&wide)
        }
        _ => number.serialize(serializer),
    }
}

pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Deserialize<'de> + TryFrom<i128>,
    D: Deserializer<'de>,
{
    if deserializer.is_human_readable() {
        deserializer.deserialize_any(EitherForm(PhantomData))
    } else {
        T::deserialize(deserializer)
    }
}

impl<T: Copy + Serialize + TryInto<i128>> Serialize for Number<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, serializer)
    }
}

impl<'de, T: Deserialize<'de> + TryFrom<i128>> Deserialize<'de> for Number<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize(deserializer).map(Self)
    }
}

struct EitherForm<T>(PhantomData<T>);

impl<T: TryFrom<i128>> Visitor<'_> for EitherForm<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = core::any::type_name::<T>();
        write!(f, "an integer that fits {name}, as a number or a string")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<T, E> {
        let fitted = T::try_from(number.into());
        fitted.map_err(|_| E::invalid_value(Unexpected::Unsigned(number), &self))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<T, E> {
        let fitted = T::try_from(number.into());
        fitted.map_err(|_| E::invalid_value(Unexpected::Signed(number), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        let fitted = text.parse().ok().and_then(|wide| T::try_from(wide).ok());
        fitted.ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}
