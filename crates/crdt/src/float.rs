//! A float that can be a value, key or element.

use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};

use crate::lattice::shared::extremes_from;
use crate::lattice::{Max, Min};

/// An `f64` that implements `Eq`, `Ord` and `Hash`, so that it can be a value, key or element.
///
/// Two floats are equal if their bits are equal, and they are ordered by [`f64::total_cmp`]. Unlike
/// with `f64`, a NaN equals itself, and `-0.0` is less than `0.0`. Replicas with equal states
/// therefore read the same bits. For arithmetic, use the `f64` in the public field.
///
/// ```
/// use crdt::{CausalReplica, Float, ObjectId, Register, ReplicaId};
///
/// let mut price = CausalReplica::<Register<Float>>::new(ObjectId(1), ReplicaId(1));
/// let delta = price.change(|price| price.set(2.5));
/// assert_eq!(price.get(), Some(&Float(2.5)));
/// assert_eq!(Float(f64::NAN), Float(f64::NAN));
/// assert!(Float(-0.0) < Float(0.0));
/// ```
///
/// **Serialisation.** Every value round-trips bit for bit. Binary formats store an `f64`.
/// Human-readable formats store a string, such as `"2.5"`, `"-inf"` or `"NaN"`, because JSON
/// numbers cannot be infinite or NaN, and because `serde_json` by default parses some numbers to a
/// neighbouring float. A NaN other than `0x7ff8000000000000` is written as a hexadecimal string of
/// its bits. The decoder also accepts plain numbers, but no other strings. An untagged enum of a
/// `Float` and a `String` needs a tag if its text can be such a string. Inside an `encoding::Cbor` wrapper or a type
/// with `#[derive(Value)]`, both of which are encoded as CBOR, a finite float is stored as a
/// number.
#[doc(alias("f64", "OrderedFloat"))]
#[derive(Debug, Clone, Copy, Default)]
pub struct Float(pub f64);

impl From<f64> for Float {
    fn from(value: f64) -> Self {
        Self(value)
    }
}

impl From<f32> for Float {
    fn from(value: f32) -> Self {
        Self(value.into())
    }
}

impl From<Float> for f64 {
    fn from(value: Float) -> Self {
        value.0
    }
}

extremes_from!(Float);

impl PartialEq for Float {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Float {}

impl PartialOrd for Float {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Float {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}

impl Hash for Float {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.to_bits().hash(state);
    }
}

impl fmt::Display for Float {
    /// Formats the value as `f64` does.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[cfg(feature = "postcard")]
impl crate::codec::Shape for Float {
    const SHAPE: u32 = f64::SHAPE;
    const ALWAYS_DECODES: bool = true;
}

#[cfg(feature = "serde")]
mod wire {
    use super::Float;
    use alloc::string::ToString as _;
    use core::fmt;
    use serde::de::{Error, Unexpected, Visitor};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// The bits that `"NaN"` stands for. Rust does not guarantee the bits of `f64::NAN`.
    const QUIET_NAN: u64 = 0x7ff8_0000_0000_0000;

    impl Serialize for Float {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            #[cfg(feature = "json")]
            if crate::traits::view::is_view::<S>() && self.0.is_finite() {
                return serializer.serialize_f64(self.0);
            }
            #[cfg(feature = "postcard")]
            if typeid::of::<S::Ok>() == typeid::of::<ciborium::Value>() && self.0.is_finite() {
                return serializer.serialize_f64(self.0);
            }
            if serializer.is_human_readable() {
                serializer.collect_str(&Exact(self.0))
            } else {
                serializer.serialize_f64(self.0)
            }
        }
    }

    /// Formats a float as its canonical string.
    struct Exact(f64);

    impl fmt::Display for Exact {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            let bits = self.0.to_bits();
            if self.0.is_nan() && bits != QUIET_NAN {
                write!(f, "{bits:#x}")
            } else {
                // `Debug` prints the shortest exact form, with an exponent where that is shorter.
                write!(f, "{:?}", self.0)
            }
        }
    }

    impl<'de> Deserialize<'de> for Float {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            if deserializer.is_human_readable() {
                deserializer.deserialize_any(EitherForm).map(Self)
            } else {
                f64::deserialize(deserializer).map(Self)
            }
        }
    }

    struct EitherForm;

    impl Visitor<'_> for EitherForm {
        type Value = f64;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a number, or a float's shortest string such as \"2.0\"")
        }

        fn visit_f64<E: Error>(self, number: f64) -> Result<f64, E> {
            Ok(number)
        }

        fn visit_u64<E: Error>(self, number: u64) -> Result<f64, E> {
            Ok(number as f64)
        }

        fn visit_i64<E: Error>(self, number: i64) -> Result<f64, E> {
            Ok(number as f64)
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<f64, E> {
            let number = match text.strip_prefix("0x") {
                Some(bits) => u64::from_str_radix(bits, 16).ok().map(f64::from_bits),
                None if text == "NaN" => Some(f64::from_bits(QUIET_NAN)),
                None => text.parse().ok(),
            };
            // Any other string may be text, which an untagged enum must not turn into a number.
            let number = number.filter(|it| Exact(*it).to_string() == text);
            number.ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
        }
    }
}
