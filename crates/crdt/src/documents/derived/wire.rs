//! The serialised form of a struct that derives `Crdt`: a map of its non-empty fields, in the order
//! of their stored names.
//!
//! A field's *stored name* is its name in serialised data. A type's *shape* is a 32-bit fingerprint
//! of its serialised form (the trait `Shape`), with which a decoder detects that a field has
//! changed its type.
//!
//! A key of the map is the field's stored name, followed by the shape of the field's type if that
//! type has one. Readable formats get the string `name:0123abcd`. Compact formats get bytes: the
//! name, the byte 0xff (which UTF-8 never uses), and the shape in little-endian order.
//!
//! The stored name of an added field starts with a colon. Such fields may come in any order.

use alloc::string::String;
use core::fmt;
use core::marker::PhantomData;
use serde::de::{self, DeserializeSeed, Error as _, Visitor};
use smallvec::SmallVec;

pub use super::added::{read_added, write_added};
pub use serde::de::{DeserializeOwned, MapAccess};
pub use serde::ser::SerializeMap;
pub use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::fragments::Kept;
use super::{Struct, StructVisitor, store};
use crate::causal::Crdt;
use crate::causal::unknown::{ADDED, Field, Key, Unknown};
use crate::codec::InvalidBytes;

const SHAPE_FOLLOWS: u8 = 0xff;

/// The longest stored name, which is that of an added field of a variant.
const MAX_NAME_BYTES: usize = 512;

/// Finds out at compile time whether `T` has a *shape*, a fingerprint of its serialised form.
///
/// If `T` implements `Shape`, `Probe::<T>::SHAPE` is that fingerprint, because an inherent constant
/// takes precedence over a trait's constant. Otherwise it is the `None` of [`NoShape`].
#[derive(Debug)]
pub struct Probe<T>(PhantomData<T>);

impl<T: crate::codec::Shape> Probe<T> {
    /// The fingerprint of the serialised form of `T`.
    pub const SHAPE: Option<u32> = Some(T::SHAPE);
}

/// Supplies `Probe::<T>::SHAPE` for a type `T` that does not implement `Shape`. See [`Probe`].
pub trait NoShape {
    /// Always `None`, because the type has no fingerprint.
    const SHAPE: Option<u32> = None;
}

impl<T> NoShape for Probe<T> {}

/// The key of a field in the serialised map.
#[derive(Debug, Clone, Copy)]
pub struct StoredField {
    /// The field's name in serialised data.
    pub name: &'static str,
    /// The fingerprint of the serialised form of the field's type, if that type implements `Shape`.
    pub shape: Option<u32>,
}

/// The keys of a struct's fields.
pub trait Schema: Struct {
    /// The stored name of the struct.
    const NAME: &'static str;
    /// The keys, in the order of [`Struct::fields`].
    const FIELDS: &'static [StoredField];
}

/// A struct whose fields can be serialised.
pub trait WriteFields: Schema {
    /// Writes the value of the field `Self::FIELDS[index]`.
    ///
    /// # Errors
    /// The error of the format.
    fn write_field<M: SerializeMap>(&self, index: usize, map: &mut M) -> Result<(), M::Error>;
}

/// A struct whose fields can be deserialised.
pub trait ReadFields<'de>: Schema {
    /// Reads the value of the field `Self::FIELDS[index]` with [`read`].
    ///
    /// # Errors
    /// The error of [`read`].
    fn read_field<A: MapAccess<'de>>(&mut self, index: usize, map: &mut A) -> Result<(), A::Error>;
}

/// Serialises the non-empty fields.
///
/// # Errors
/// The error of the format.
pub fn serialize<S: WriteFields, W: Serializer>(this: &S, to: W) -> Result<W::Ok, W::Error> {
    let filled = fold!(StructVisitor, [this: &'a S], filled: SmallVec<[bool; 16]> = SmallVec::new(),
        |field: Crdt| filled.push(!field.of(this).is_bottom() && field.of(this).__unknown().is_none()));
    let unknown = unknown_of(this).map(|it| it.fields).unwrap_or_default();
    let indices = (0..filled.len()).filter(|index| filled[*index]);
    let mut map = to.serialize_map(Some(indices.clone().count() + unknown.len()))?;
    for index in indices {
        map.serialize_key(&S::FIELDS[index])?;
        this.write_field(index, &mut map)?;
    }
    for Field { key, fragments, .. } in &unknown {
        map.serialize_entry(key, &(fragments, ()))?;
    }
    map.end()
}

/// Returns a copy of the first [`Unknown`] field, which shares its bytes.
fn unknown_of<S: Struct>(this: &S) -> Option<Unknown> {
    fold!(StructVisitor, [this: &'a S], found: Option<Unknown> = None,
        |field: Crdt| if found.is_none() {
            *found = field.of(this).__unknown().cloned();
        }
    )
}

/// Moves decoded fields into the first [`Unknown`] field.
fn keep<S: Struct>(this: &mut S, mut unknown: Unknown) -> Result<(), InvalidBytes> {
    unknown.sort();
    unknown.fields.shrink_to_fit();
    if unknown.fields.windows(2).any(|it| it[0].key == it[1].key) {
        return Err(InvalidBytes::Twice("a field of a struct"));
    }
    fold!(StructVisitor, [this: &'a mut S], unknown: Unknown = unknown,
        |field: Crdt| if let Some(place) = field.of_mut(this).__unknown_mut() {
            *place = core::mem::take(unknown);
        }
    );
    Ok(())
}

/// Deserialises a struct. Missing fields are empty.
///
/// # Errors
/// If a field is unknown, was stored with another type fingerprint (shape), is empty, appears twice
/// or, in a compact format, is out of order.
pub fn deserialize<'de, S: ReadFields<'de>, D: Deserializer<'de>>(from: D) -> Result<S, D::Error> {
    let is_text = from.is_human_readable();
    from.deserialize_map(Fields {
        is_text,
        of: PhantomData,
    })
}

/// Writes `field` as the next value of `map`.
///
/// # Errors
/// The error of the format.
pub fn write<M: SerializeMap>(field: &impl Serialize, map: &mut M) -> Result<(), M::Error> {
    map.serialize_value(field)
}

/// Reads the next value of `map` into `field`.
///
/// # Errors
/// If the value is invalid or empty, or if `field` already has a value.
pub fn read<'de, F, A>(field: &mut F, map: &mut A) -> Result<(), A::Error>
where
    F: Crdt + Deserialize<'de>,
    A: MapAccess<'de>,
{
    if !field.is_bottom() {
        return Err(A::Error::custom(InvalidBytes::Twice("a field of a struct")));
    }
    *field = map.next_value()?;
    if field.is_bottom() {
        Err(A::Error::custom(InvalidBytes::Empty("a field of a struct")))
    } else {
        Ok(())
    }
}

impl Serialize for StoredField {
    fn serialize<W: Serializer>(&self, to: W) -> Result<W::Ok, W::Error> {
        write_key(self.name, self.shape, to)
    }
}

impl Serialize for Key {
    fn serialize<W: Serializer>(&self, to: W) -> Result<W::Ok, W::Error> {
        write_key(&self.name, self.shape, to)
    }
}

fn write_key<W: Serializer>(name: &str, shape: Option<u32>, to: W) -> Result<W::Ok, W::Error> {
    match (shape, to.is_human_readable()) {
        (None, true) => to.serialize_str(name),
        (Some(shape), true) => to.collect_str(&format_args!("{name}:{shape:08x}")),
        (None, false) => to.serialize_bytes(name.as_bytes()),
        (Some(shape), false) => {
            let mut bytes = SmallVec::<[u8; 32]>::from_slice(name.as_bytes());
            let [a, b, c, d] = shape.to_le_bytes();
            bytes.extend_from_slice(&[SHAPE_FOLLOWS, a, b, c, d]);
            to.serialize_bytes(&bytes)
        }
    }
}

struct Fields<S> {
    /// Tools reorder the entries of objects in text, so any order is accepted there.
    is_text: bool,
    of: PhantomData<S>,
}

impl<'de, S: ReadFields<'de>> Visitor<'de> for Fields<S> {
    type Value = S;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a map with the fields of `{}`", S::NAME)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<S, A::Error> {
        let mut result: S = store::default();
        let mut unknown = unknown_of(&result);
        let mut last = None;
        let mut key = None;
        while let Some(index) = map.next_key_seed(FieldIndex {
            name: S::NAME,
            fields: S::FIELDS,
            likely: last.map_or(0, |last| last + 1),
            unknown: unknown.is_some().then_some(&mut key),
        })? {
            if let Some((unknown, key)) = unknown.as_mut().zip(key.take()) {
                unknown.fields.push(read_unknown(key, &mut map)?);
                continue;
            }
            if !self.is_text && !S::FIELDS[index].name.starts_with(ADDED) {
                if last >= Some(index) {
                    let unsorted = InvalidBytes::Unsorted("fields of a struct");
                    return Err(A::Error::custom(unsorted));
                }
                last = Some(index);
            }
            result.read_field(index, &mut map)?;
        }
        if let Some(unknown) = unknown {
            keep(&mut result, unknown).map_err(A::Error::custom)?;
        }
        Ok(result)
    }
}

fn read_unknown<'de, A: MapAccess<'de>>(key: Key, map: &mut A) -> Result<Field, A::Error> {
    let Kept(fragments) = map.next_value()?;
    Ok(Field {
        key,
        live: fragments.live,
        fragments: fragments.list,
    })
}

/// Decodes a key as an index into the `fields` of the struct `name`.
struct FieldIndex<'a> {
    name: &'static str,
    fields: &'static [StoredField],
    /// The index of the field that usually comes next.
    likely: usize,
    /// Takes the key of an unknown added field, if the struct keeps such fields.
    unknown: Option<&'a mut Option<Key>>,
}

impl FieldIndex<'_> {
    fn find<E: de::Error>(self, field: &[u8], shape: Option<u32>) -> Result<usize, E> {
        let of = self.name;
        let found = match self.fields.get(self.likely) {
            Some(known) if known.name.as_bytes() == field => Ok(self.likely),
            _ => (self.fields).binary_search_by_key(&field, |known| known.name.as_bytes()),
        };
        let Ok(index) = found else {
            let added = str::from_utf8(field).ok();
            let added = added.filter(|it| it.starts_with(ADDED) && it.len() <= MAX_NAME_BYTES);
            if let Some((key, name)) = self.unknown.zip(added) {
                *key = Some(Key {
                    name: name.into(),
                    shape,
                });
                return Ok(self.fields.len());
            }
            let field = added.map_or(field, |_| &field[1..]);
            let field = String::from_utf8_lossy(&field[..field.len().min(100)]);
            // `DocumentError::UnknownField` is parsed from this text.
            return Err(E::custom(format_args!(
                "`{of}` has no field {field:?}; upgrade to a version that has the field, or keep \
                 the stored name of a renamed field with `#[crdt(rename = {field:?})]`"
            )));
        };
        let known = self.fields[index];
        match shape.zip(known.shape) {
            Some((found, expected)) if found != expected => Err(E::custom(format_args!(
                "the field {:?} of `{of}` was written with another type: found shape \
                 {found:#010x}, expected shape {expected:#010x}; restore the field's type, and add \
                 a new field for the new type",
                known.name.trim_start_matches(ADDED)
            ))),
            _ => Ok(index),
        }
    }
}

impl<'de> DeserializeSeed<'de> for FieldIndex<'_> {
    type Value = usize;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<usize, D::Error> {
        // Under `#[serde(tag)]` every format claims to be readable. The visitor takes both forms.
        if from.is_human_readable() {
            from.deserialize_str(self)
        } else {
            from.deserialize_bytes(self)
        }
    }
}

impl Visitor<'_> for FieldIndex<'_> {
    type Value = usize;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the name of a field of `{}`", self.name)
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<usize, E> {
        let with_shape = key
            .rsplit_once(':')
            .filter(|(name, _)| !name.is_empty())
            .and_then(|(name, shape)| Some((name, Some(u32::from_str_radix(shape, 16).ok()?))));
        let (name, shape) = with_shape.unwrap_or((key, None));
        self.find(name.as_bytes(), shape)
    }

    fn visit_bytes<E: de::Error>(self, key: &[u8]) -> Result<usize, E> {
        match *key {
            [ref name @ .., SHAPE_FOLLOWS, a, b, c, d] => {
                self.find(name, Some(u32::from_le_bytes([a, b, c, d])))
            }
            _ => self.find(key, None),
        }
    }
}
