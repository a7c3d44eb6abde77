//! Conversions between values, CBOR trees and bytes.
//!
//! A tree holds the *readable* serde form of a value. Under `tag`, `untagged` and `flatten`, serde
//! decodes from a buffer that always claims to be readable, so no other form works for a type such
//! as `Uuid`. Nested values are therefore written in place, and one depth limit covers them all.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::de::value::{Error, MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, IntoDeserializer, Visitor};
use serde::{Deserializer, Serialize, Serializer};

pub(crate) use ciborium::Value as Tree;

use crate::codec::MAX_ENVELOPE_DEPTH;
use crate::codec::envelope::depth::Limit;

/// The tag of self-described CBOR. It is not UTF-8, so no decoder takes the bytes for a string.
const MAGIC: &[u8] = &[0xd9, 0xd9, 0xf7];

/// The tag that stands for a field that `skip_serializing_if` omits. It is never stored.
pub(crate) const SKIPPED: u64 = 31;

/// With its feature `arbitrary_precision`, `serde_json` serialises a number as a struct whose only
/// field has this name and holds the digits.
pub(crate) const JSON_NUMBER: &str = "$serde_json::private::Number";

/// Whether that feature is on, so that a number holds a string. The constant keeps the code for
/// such numbers out of other programs, such as the browser's modules.
#[cfg(feature = "json")]
pub(crate) const HAS_ARBITRARY_PRECISION: bool = core::mem::needs_drop::<serde_json::Number>();

/// Returns the tree of `value`, including its [`SKIPPED`] fields.
pub(crate) fn write(value: &impl Serialize) -> Result<Tree, String> {
    write_within(value, &Limit::for_tree())
}

/// Returns the tree of `value`, and leaves the observations of the encoder in `limit`.
pub(crate) fn write_within(value: &impl Serialize, limit: &Limit) -> Result<Tree, String> {
    let tree = Tree::serialized(&limit.apply(value));
    #[cfg(feature = "json")]
    let tree = tree.map(|mut tree| {
        if HAS_ARBITRARY_PRECISION && limit.has_json_number.get() {
            unwrap_numbers(&mut tree);
        }
        tree
    });
    tree.map_err(|error| match error {
        _ if limit.is_exceeded() => too_deep(),
        ciborium::value::Error::Custom(reason) => reason,
    })
}

/// Replaces each [`JSON_NUMBER`] with a plain number, unless that would change its digits.
#[cfg(feature = "json")]
fn unwrap_numbers(tree: &mut Tree) {
    if let Some(number) = json_number(tree) {
        *tree = number;
    } else if let Tree::Array(items) = tree {
        items.iter_mut().for_each(unwrap_numbers);
    } else if let Tree::Map(entries) = tree {
        for (_, value) in entries {
            unwrap_numbers(value);
        }
    }
}

/// Returns the digits of a [`JSON_NUMBER`].
#[cfg(feature = "json")]
pub(super) fn json_digits(tree: &Tree) -> Option<&str> {
    match &tree.as_map()?[..] {
        [(Tree::Text(name), Tree::Text(digits))] if name == JSON_NUMBER => Some(digits),
        _ => None,
    }
}

#[cfg(feature = "json")]
fn json_number(tree: &Tree) -> Option<Tree> {
    let number: serde_json::Value = json_digits(tree)?.parse().ok()?;
    let is_exact = |float: &f64| serde_json::Value::from(*float).eq(&number);
    (number.as_u64().map(Tree::from))
        .or_else(|| number.as_i64().map(Tree::from))
        .or_else(|| number.as_f64().filter(is_exact).map(Tree::from))
}

/// Returns the value of `tree`, with the counts of its ignored fields and of its memory.
pub(crate) fn read_counting<T: DeserializeOwned>(tree: &Tree) -> Result<(T, Limit), String> {
    let limit = Limit::default();
    match T::deserialize(limit.apply(Readable(tree))) {
        Ok(value) => Ok((value, limit)),
        Err(_) if limit.is_exceeded() => Err(too_deep()),
        Err(error) => Err(error.to_string()),
    }
}

/// The keys by which the entries of a map are sorted.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Keys {
    All,
    /// Sorts only string keys. Other keys keep the order in which they were serialised, which does
    /// not change when a field is added to their type.
    Names,
}

pub(crate) fn encode(value: &impl Serialize, keys: Keys) -> Result<Vec<u8>, String> {
    let mut tree = write(value)?;
    normalise(&mut tree, keys);
    Ok([MAGIC, &bytes_of(&tree)].concat())
}

pub(crate) fn parse(bytes: &[u8]) -> Result<Tree, String> {
    let mut rest = bytes.strip_prefix(MAGIC).unwrap_or_default();
    match ciborium::de::from_reader_with_recursion_limit(&mut rest, MAX_ENVELOPE_DEPTH) {
        Ok(tree) if rest.is_empty() => Ok(tree),
        Err(ciborium::de::Error::RecursionLimitExceeded) => Err(too_deep()),
        _ => Err("the bytes are not one item of self-described CBOR".into()),
    }
}

/// Estimates the memory that the tree of `bytes` and a value of that tree take together, without
/// allocating. Returns 0 unless the bytes start as self-described CBOR.
pub(crate) fn peak_bytes(bytes: &[u8]) -> usize {
    /// An item of the tree and one of the value, in vectors with spare capacity.
    const ITEM: usize = 3 * size_of::<Tree>();
    /// The least capacity of a list's vectors, and of a map's vector and B-tree node.
    const LIST: usize = 8 * size_of::<Tree>();
    const MAP: usize = 28 * size_of::<Tree>();
    let mut rest = bytes.strip_prefix(MAGIC).unwrap_or_default();
    let mut sum = rest.len().saturating_mul(2);
    while let Some(header) = rest.split_off_first() {
        let argument = match header & 31 {
            width @ 24..28 => {
                let digits = rest.split_off(..1 << (width - 24)).unwrap_or_default();
                (digits.iter()).fold(0, |number, digit| number << 8 | u64::from(*digit))
            }
            // The items of an indefinite length follow with their own headers.
            31 if header >> 5 < 4 => 0,
            small => small.into(),
        };
        sum = sum.saturating_add(match header >> 5 {
            2 | 3 => {
                rest = &rest[argument.min(rest.len() as u64) as usize..];
                ITEM
            }
            4 if argument > 0 => ITEM + LIST,
            5 if argument > 0 => ITEM + MAP,
            _ => ITEM,
        });
    }
    sum
}

fn bytes_of(tree: &Tree) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(tree, &mut bytes).expect("a vector accepts every tree");
    bytes
}

/// Drops skipped fields and sorts maps, so that equal values have equal bytes.
fn normalise(tree: &mut Tree, keys: Keys) {
    if let Tree::Array(items) = tree {
        for item in items {
            normalise(item, keys);
        }
    } else if let Tree::Map(entries) = tree {
        entries.retain(|entry| !matches!(entry.1, Tree::Tag(SKIPPED, _)));
        for (key, value) in &mut *entries {
            normalise(key, keys);
            normalise(value, keys);
        }
        let is_sorted = |key: &Tree| keys != Keys::Names || key.is_text();
        entries.sort_by_cached_key(|(key, _)| is_sorted(key).then(|| bytes_of(key)));
    }
}

fn too_deep() -> String {
    format!("it has more than {MAX_ENVELOPE_DEPTH} levels of nesting")
}

/// Presents a tree to serde as a readable format would.
pub(super) struct Readable<'a>(pub(super) &'a Tree);

fn pairs(entries: &[(Tree, Tree)]) -> impl Iterator<Item = (Readable<'_>, Readable<'_>)> {
    entries.iter().map(|it| (Readable(&it.0), Readable(&it.1)))
}

/// A tree's own implementation narrows floats, which JSON then prints with too few digits.
impl Serialize for Readable<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Tree::Float(number) => serializer.serialize_f64(*number),
            Tree::Array(items) => serializer.collect_seq(items.iter().map(Readable)),
            Tree::Map(entries) => serializer.collect_map(pairs(entries)),
            tree @ Tree::Tag(..) => match (read_counting(tree), read_counting(tree)) {
                (Ok((number, _)), _) => serializer.serialize_u128(number),
                (_, Ok((number, _))) => serializer.serialize_i128(number),
                _ => tree.serialize(serializer),
            },
            tree => tree.serialize(serializer),
        }
    }
}

impl IntoDeserializer<'_> for Readable<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Defines requests for integers. They accept strings, because JSON writes keys as strings.
macro_rules! integers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.0.as_text().map(str::parse::<i128>) {
                Some(Ok(number)) => Readable(&number.into()).deserialize_any(visitor),
                _ => self.deserialize_any(visitor),
            }
        }
    )*};
}

pub(super) type Visited<'de, V> = Result<<V as Visitor<'de>>::Value, Error>;

impl<'de> Deserializer<'de> for Readable<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        match self.0 {
            Tree::Null => visitor.visit_unit(),
            Tree::Bool(flag) => visitor.visit_bool(*flag),
            Tree::Float(number) => visitor.visit_f64(*number),
            Tree::Text(text) => visitor.visit_str(text),
            Tree::Bytes(bytes) => visitor.visit_bytes(bytes),
            Tree::Array(it) => SeqDeserializer::new(it.iter().map(Self)).deserialize_any(visitor),
            Tree::Map(entries) => MapDeserializer::new(pairs(entries)).deserialize_any(visitor),
            Tree::Integer(number) => match (u64::try_from(*number), i64::try_from(*number)) {
                (Ok(number), _) => visitor.visit_u64(number),
                (_, Ok(number)) => visitor.visit_i64(number),
                _ => visitor.visit_i128((*number).into()),
            },
            tagged => match tagged.deserialized() {
                Ok(number) => visitor.visit_u128(number),
                Err(_) => visitor.visit_i128(tagged.deserialized().map_err(Error::custom)?),
            },
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        match self.0 {
            Tree::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Visited<'de, V> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Visited<'de, V> {
        match self.0 {
            Tree::Text(name) => visitor.visit_enum(name.as_str().into_deserializer()),
            Tree::Map(one) if one.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(MapDeserializer::new(pairs(one))))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    integers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
    }

    serde::forward_to_deserialize_any! {
        bool f32 f64 char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map
        struct identifier ignored_any
    }
}
