//! Fingerprints of the types in an envelope.

use alloc::borrow::{Cow, ToOwned};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::rc::Rc;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A type with a schema fingerprint, which an [envelope](crate::encode) stores to detect type
/// mismatches.
///
/// For example, the fingerprint prevents a set of integers from being decoded as a set of strings.
///
/// Keys, values and elements must implement this trait. It is implemented for common standard
/// library types and for the types of this crate. For any other type, use `#[derive(Value)]` or
/// [`Cbor`](crate::encoding::Cbor), which store variants and fields by name.
///
/// For a smaller encoding that stores fields by position, implement this trait yourself: call
/// [`shape_of`] with a unique name and the shapes of the fields. Change the name whenever the
/// type's serialised form changes.
///
/// ```
/// use crdt::encoding::{EnvelopeError, Shape, decode, encode, shape_of};
/// use crdt::GSet;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
/// struct Book(String);
///
/// impl Shape for Book {
///     const SHAPE: u32 = shape_of("example.org/book-1", &[String::SHAPE]);
/// }
///
/// let books: GSet<Book> = [Book("Emma".into())].into_iter().collect();
/// let bytes = encode(&books)?;
/// assert_eq!(decode(&bytes, 100), Ok(books));
/// let as_texts = decode::<GSet<String>>(&bytes, 100);
/// assert!(matches!(as_texts, Err(EnvelopeError::WrongShape { .. })));
/// # Ok::<(), EnvelopeError>(())
/// ```
#[doc(alias("schema", "fingerprint"))]
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be stored, because it does not implement `Shape`",
    note = "for your own enum or struct add `#[derive(crdt::Value)]`; wrap any other serde type in `crdt::encoding::Cbor`",
    note = "`Uuid` and `SystemTime` need the features `uuid` and `std` of `crdt`"
)]
pub trait Shape {
    /// The fingerprint of the type's serialised form, computed with [`shape_of`].
    ///
    /// Types whose encodings have the same meaning have the same fingerprint. Other types have
    /// different fingerprints, except for a collision in about one of 2^32 pairs. The fingerprint
    /// must not change unless the serialised form changes.
    const SHAPE: u32;

    /// Whether every encoded value is known to decode, so that a document can skip a trial decode.
    /// Such a type also has no `Merged` field.
    #[doc(hidden)]
    const ALWAYS_DECODES: bool = false;

    /// Whether the type always decodes, and has neither an `Unknown` field nor a derived `Value`.
    /// A container that sets `ALWAYS_DECODES` must set this too.
    #[doc(hidden)]
    const IS_PLAIN_DATA: bool = Self::ALWAYS_DECODES;
}

/// Computes the [`Shape`] fingerprint of a type from its name and the shapes of its parts. The
/// order of the parts matters.
pub const fn shape_of(name: &str, parts: &[u32]) -> u32 {
    let mut hash = Fnv(0xcbf2_9ce4_8422_2325);
    let name = name.as_bytes();
    let mut i = 0;
    while i < name.len() {
        hash = hash.with(name[i]);
        i += 1;
    }
    // 0xff never occurs in UTF-8, so it separates the name from the parts unambiguously.
    hash = hash.with(0xff);
    i = 0;
    while i < parts.len() {
        let [a, b, c, d] = parts[i].to_le_bytes();
        hash = hash.with(a).with(b).with(c).with(d);
        i += 1;
    }
    (hash.0 ^ (hash.0 >> 32)) as u32
}

/// The 64-bit FNV-1a hash, which is simple enough to compute at compile time.
struct Fnv(u64);

impl Fnv {
    const fn with(self, byte: u8) -> Self {
        let mixed = self.0 ^ byte as u64;
        Self(mixed.wrapping_mul(0x0000_0100_0000_01b3))
    }
}

macro_rules! named {
    ($($name:literal: $($type:ty),+;)*) => {
        $($(impl Shape for $type {
            const SHAPE: u32 = shape_of($name, &[]);
            const ALWAYS_DECODES: bool = true;
        })+)*
    };
}
pub(crate) use named;

// Integers wider than one byte share one encoding per signedness, and so one shape. Decoding
// rejects a value that does not fit the requested type.
named! {
    "nothing": ();
    "bool": bool;
    "byte": u8;
    "signed byte": i8;
    "unsigned": u16, u32, u64, u128, usize;
    "signed": i16, i32, i64, i128, isize;
    "float 32": f32;
    "float 64": f64;
    "char": char;
    "text": str, String;
    "duration": core::time::Duration;
}

#[cfg(feature = "uuid")]
named! { "uuid": uuid::Uuid; }

#[cfg(feature = "std")]
#[expect(clippy::disallowed_types, reason = "reads no clock")]
impl Shape for std::time::SystemTime {
    const SHAPE: u32 = shape_of("system time", &[]);
}

macro_rules! same {
    ($($type:ty),*) => {
        $(impl<T: Shape + ?Sized> Shape for $type {
            const SHAPE: u32 = T::SHAPE;
        })*
    };
}

same!(&T, Box<T>, Rc<T>, Arc<T>);

impl<T: Shape + ToOwned + ?Sized> Shape for Cow<'_, T> {
    const SHAPE: u32 = T::SHAPE;
}

impl<T: Shape> Shape for Option<T> {
    const SHAPE: u32 = shape_of("option", &[T::SHAPE]);
    const ALWAYS_DECODES: bool = T::ALWAYS_DECODES;
    const IS_PLAIN_DATA: bool = T::IS_PLAIN_DATA;
}

macro_rules! of_parts {
    ($($name:literal: $type:ty where $($part:ident)+;)*) => {
        $(impl<$($part: Shape),+> Shape for $type {
            const SHAPE: u32 = shape_of($name, &[$($part::SHAPE),+]);
        })*
    };
}

of_parts! {
    "list": [T] where T;
    "list": Vec<T> where T;
    "list": VecDeque<T> where T;
    "set": BTreeSet<T> where T;
    "map": BTreeMap<K, V> where K V;
    "tuple": (A,) where A;
    "tuple": (A, B) where A B;
    "tuple": (A, B, C) where A B C;
    "tuple": (A, B, C, D) where A B C D;
}

impl<T: Shape, const N: usize> Shape for [T; N] {
    const SHAPE: u32 = shape_of("array", &[T::SHAPE, N as u32]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::DotRange;
    use crate::delta::Packet;
    use crate::lattice::SetUnion;
    use crate::store::LwwEntry;
    use crate::{Causal, GSet, LwwMap, MvCell, OrMap};
    use crate::{Dot, ObjectId, ReplicaId, Timestamp};

    /// The expected fingerprints, which do not depend on the compiler.
    const FROZEN: [u32; 29] = [
        0xcfba_fe9f,
        0xc568_ea94,
        0x6035_5647,
        0x93d4_58ec,
        0x4fb5_ae5f,
        0xe3ce_3d13,
        0x6a09_afc0,
        0x6b2a_93b1,
        0xeb38_cb50,
        0x1330_287b,
        0xb886_1256,
        0x3cbb_162e,
        0xba4b_a80a,
        0x99d6_c42a,
        0x99a8_61af,
        0xec61_bb96,
        0x7704_181c,
        0x44ba_79e7,
        0xc4ba_f275,
        0x12a4_b29b,
        0x42b0_8439,
        0xc4ee_be24,
        0x7620_5e1f,
        0xf123_8c31,
        0x5591_097e,
        0xa026_88b8,
        0xd85e_a0c5,
        0x23e9_0fc6,
        0x2498_9771,
    ];

    /// Stored files contain these fingerprints.
    #[test]
    fn shapes_do_not_change() {
        let shapes = [
            <()>::SHAPE,
            bool::SHAPE,
            u8::SHAPE,
            i8::SHAPE,
            u64::SHAPE,
            i64::SHAPE,
            f32::SHAPE,
            f64::SHAPE,
            char::SHAPE,
            String::SHAPE,
            ReplicaId::SHAPE,
            ObjectId::SHAPE,
            Dot::SHAPE,
            DotRange::SHAPE,
            Timestamp::SHAPE,
            <Option<u64>>::SHAPE,
            <Vec<u64>>::SHAPE,
            <BTreeSet<u64>>::SHAPE,
            <BTreeMap<u64, String>>::SHAPE,
            <[u64; 3]>::SHAPE,
            <(u64,)>::SHAPE,
            <(u64, String)>::SHAPE,
            <(u64, String, bool)>::SHAPE,
            <(u64, String, bool, u8)>::SHAPE,
            LwwEntry::<u64>::SHAPE,
            GSet::<u64>::SHAPE,
            LwwMap::<u64, String>::SHAPE,
            <Causal<OrMap<String, MvCell<u64>>>>::SHAPE,
            <Packet<Causal<OrMap<String, MvCell<u64>>>>>::SHAPE,
        ];
        assert_eq!(shapes, FROZEN);
        let distinct: BTreeSet<u32> = shapes.into_iter().collect();
        assert_eq!(distinct.len(), shapes.len());
    }

    #[test]
    fn types_with_the_same_bytes_have_one_shape_and_others_do_not() {
        assert_eq!((u16::SHAPE, usize::SHAPE), (u64::SHAPE, u128::SHAPE));
        assert_eq!(<&str>::SHAPE, <Arc<String>>::SHAPE);
        assert_eq!(<Cow<'_, str>>::SHAPE, <Box<str>>::SHAPE);
        assert_eq!(<VecDeque<u64>>::SHAPE, <&[u64]>::SHAPE);
        assert_eq!(GSet::<u32>::SHAPE, SetUnion::<u64>::SHAPE);
        assert_ne!(<(u64, String)>::SHAPE, <(String, u64)>::SHAPE);
        assert_ne!(<[u64; 3]>::SHAPE, <[u64; 4]>::SHAPE);
        assert_ne!(shape_of("a", &[]), shape_of("b", &[]));
        let zero = u32::from_le_bytes(*b"abcd");
        assert_ne!(shape_of("", &[zero]), shape_of("abcd", &[]));
    }
}
