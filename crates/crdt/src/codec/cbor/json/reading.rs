//! Reads the JSON form of a value into the reader's type.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::any::TypeId;
use core::cell::RefCell;
use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, VariantAccess, Visitor,
};
use serde::{Deserialize as _, Deserializer};
use serde_json::Value;

use super::{NULL_KEY, from_tree, key_name};
use crate::codec::cbor::tree::{self, Readable, Tree, Visited};
use crate::codec::envelope::depth::Limit;

/// Reads a tree that was JSON, and replaces its strings with the values that `T` expects there.
/// Returns `None` if there are no such strings.
///
/// If a plain read has succeeded, so that the tree `is_readable`, only a key `None` counts. Any
/// other change would give an existing template other bytes, and so another ID.
pub(crate) fn restore<T: DeserializeOwned>(
    original: &Tree,
    is_readable: bool,
) -> Result<Option<(T, Tree)>, Error> {
    if is_readable && !has_key(original, &NULL_KEY.into()) {
        return Ok(None);
    }
    let mut tree = original.clone();
    let value =
        T::deserialize(Limit::default().apply(Restoring::root(&mut tree, &RefCell::default())));
    if tree == *original || (is_readable && !has_key(&tree, &Tree::Null)) {
        return Ok(None);
    }
    Ok(Some((value?, tree)))
}

fn has_key(tree: &Tree, wanted: &Tree) -> bool {
    match tree {
        Tree::Array(items) => items.iter().any(|item| has_key(item, wanted)),
        Tree::Map(entries) => entries
            .iter()
            .any(|(key, value)| key == wanted || has_key(value, wanted)),
        _ => false,
    }
}

/// Reads a tree like [`restore`], and takes a `null` for a missing field where `T` refuses it.
/// An error has the keys that lead to its value.
pub(crate) fn read_with_defaults<T: DeserializeOwned>(
    mut tree: Tree,
) -> Result<T, (Vec<String>, String)> {
    let mut trace = RefCell::<Trace>::default();
    let error = loop {
        trace.get_mut().indices.clear();
        let known = trace.get_mut().null_refusers.len();
        match T::deserialize(Limit::default().apply(Restoring::root(&mut tree, &trace))) {
            Ok(value) => return Ok(value),
            Err(error) if trace.get_mut().null_refusers.len() == known => break error,
            Err(_) => {}
        }
    };

    let mut keys = Vec::new();
    let mut place = &tree;
    for &index in trace.get_mut().indices.iter().rev() {
        let (key, value) = match place {
            Tree::Array(items) if index < items.len() => (index.to_string(), &items[index]),
            Tree::Map(entries) if index < entries.len() => {
                (key_name(from_tree(&entries[index].0)), &entries[index].1)
            }
            _ => break,
        };
        keys.push(key);
        place = value;
    }

    let mut reason = error.to_string();
    let mut names = place
        .as_map()
        .into_iter()
        .flatten()
        .filter_map(|(key, _)| key.as_text());
    if let Some(name) = names.find(|name| reason == format!("missing field `{name}`")) {
        keys.push(name.into());
        reason = "it is empty, so its plain field needs an `Option` or `#[serde(default)]`".into();
    }
    Err((keys, reason))
}

/// Returns the variants of each enum that `T` reads from `tree`. JSON does not tell them from keys.
pub(crate) fn enums_in<T: DeserializeOwned>(mut tree: Tree) -> Vec<&'static [&'static str]> {
    let trace = RefCell::default();
    let _only_traced = T::deserialize(Limit::default().apply(Restoring::root(&mut tree, &trace)));
    trace.into_inner().enums
}

/// What the reads of a tree have revealed.
#[derive(Default)]
struct Trace {
    /// The indices of the items and entries around the last error, innermost first.
    indices: Vec<usize>,
    /// The fields that take no `null`, each with the type of its struct.
    null_refusers: Vec<(TypeId, Tree)>,
    enums: Vec<&'static [&'static str]>,
}

struct Restoring<'a> {
    tree: &'a mut Tree,
    is_key: bool,
    /// The position in the enclosing array or map.
    index: Option<usize>,
    trace: &'a RefCell<Trace>,
}

impl<'a> Restoring<'a> {
    const fn root(tree: &'a mut Tree, trace: &'a RefCell<Trace>) -> Self {
        Self {
            tree,
            is_key: false,
            index: None,
            trace,
        }
    }

    const fn item((index, tree): (usize, &'a mut Tree), trace: &'a RefCell<Trace>) -> Self {
        Self {
            index: Some(index),
            ..Self::root(tree, trace)
        }
    }

    const fn entry(
        (index, (key, value)): (usize, &'a mut (Tree, Tree)),
        trace: &'a RefCell<Trace>,
    ) -> (Self, Self) {
        (
            Self {
                is_key: true,
                ..Self::root(key, trace)
            },
            Self::item((index, value), trace),
        )
    }

    /// Calls `read`, and notes this value's position if that fails.
    fn traced<V>(
        self,
        read: impl FnOnce(&mut Tree, &RefCell<Trace>) -> Result<V, Error>,
    ) -> Result<V, Error> {
        self.trace.borrow_mut().indices.clear();
        read(self.tree, self.trace)
            .inspect_err(|_| self.trace.borrow_mut().indices.extend(self.index))
    }

    /// Replaces a string that `parse` accepts, or a key that is JSON text.
    fn parsed(self, parse: fn(&str) -> Option<Tree>) -> Self {
        let key = |text: &str| match text {
            NULL_KEY => Some(Tree::Null),
            _ => tree::write(&text.parse::<Value>().ok()?).ok(),
        };
        if let Some(text) = self.tree.as_text().or_else(|| tree::json_digits(self.tree))
            && let Some(parsed) = parse(text).or_else(|| self.is_key.then(|| key(text))?)
        {
            *self.tree = parsed;
        }
        self
    }
}

fn wide_integer(text: &str) -> Option<Tree> {
    let unsigned = text.parse::<u128>().map(Tree::from);
    unsigned
        .or_else(|_| text.parse::<i128>().map(Tree::from))
        .ok()
}

fn special_float(text: &str) -> Option<Tree> {
    match text {
        "inf" => Some(f64::INFINITY.into()),
        "-inf" => Some(f64::NEG_INFINITY.into()),
        "NaN" => Some(f64::NAN.into()),
        _ => None,
    }
}

impl IntoDeserializer<'_> for Restoring<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Defines requests for values that are no strings.
macro_rules! requests {
    ($($parse:expr => $($method:ident($($type:ty),*))*;)*) => {$($(
        fn $method<V: Visitor<'de>>(self, $(_: $type,)* visitor: V) -> Visited<'de, V> {
            self.parsed($parse).deserialize_any(visitor)
        }
    )*)*};
}

impl<'de> Deserializer<'de> for Restoring<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        self.traced(|tree, trace| match tree {
            Tree::Array(items) => {
                let items = items
                    .iter_mut()
                    .enumerate()
                    .map(|item| Restoring::item(item, trace));
                SeqDeserializer::new(items).deserialize_any(visitor)
            }
            Tree::Map(entries) => {
                let entries = entries
                    .iter_mut()
                    .enumerate()
                    .map(|entry| Restoring::entry(entry, trace));
                MapDeserializer::new(entries).deserialize_any(visitor)
            }
            scalar => Readable(scalar).deserialize_any(visitor),
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Visited<'de, V> {
        self.parsed(|_| None).traced(|tree, trace| {
            let Tree::Map(entries) = tree else {
                return Restoring::root(tree, trace).deserialize_any(visitor);
            };
            let as_null = |(key, value): &(Tree, Tree)| {
                value.is_null().then(|| (typeid::of::<V>(), key.clone()))
            };
            let is_offered = |entry: &(Tree, Tree)| {
                as_null(entry).is_none_or(|field| !trace.borrow().null_refusers.contains(&field))
            };

            let offered = entries
                .iter_mut()
                .enumerate()
                .filter(|(_, entry)| is_offered(entry));
            let result = MapDeserializer::new(offered.map(|entry| Restoring::entry(entry, trace)))
                .deserialize_any(visitor);
            let failed = trace
                .borrow()
                .indices
                .last()
                .and_then(|index| entries.get(*index));
            let refuser = failed
                .filter(|entry| result.is_err() && is_offered(entry))
                .and_then(as_null);
            trace.borrow_mut().null_refusers.extend(refuser);
            result
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Visited<'de, V> {
        if self.tree.is_null() || (self.is_key && self.tree.as_text() == Some(NULL_KEY)) {
            *self.tree = Tree::Null;
            return visitor.visit_none();
        }
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Visited<'de, V> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Visited<'de, V> {
        if !self.trace.borrow().enums.contains(&variants) {
            self.trace.borrow_mut().enums.push(variants);
        }
        let unit_variant = |name: &str| (!name.starts_with('{')).then(|| name.into());
        self.parsed(unit_variant).traced(|tree, trace| {
            if let Some([variant]) = tree.as_map_mut().map(|entries| &mut entries[..]) {
                return visitor.visit_enum(Variant(Restoring::entry((0, variant), trace)));
            }
            Readable(tree).deserialize_enum("", &[], visitor)
        })
    }

    requests! {
        wide_integer => deserialize_i128() deserialize_u128();
        special_float => deserialize_f32() deserialize_f64();
        |_| None => deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
            deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64()
            deserialize_bool() deserialize_bytes() deserialize_byte_buf() deserialize_unit()
            deserialize_unit_struct(&str) deserialize_seq() deserialize_map()
            deserialize_tuple(usize) deserialize_tuple_struct(&str, usize);
    }

    serde::forward_to_deserialize_any! { char str string identifier ignored_any }
}

/// The name and the contents of a variant. Serde's adapter would request its fields as a map.
struct Variant<'a>((Restoring<'a>, Restoring<'a>));

impl<'a, 'de> EnumAccess<'de> for Variant<'a> {
    type Error = Error;
    type Variant = Restoring<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Restoring<'a>), Error> {
        let (name, contents) = self.0;
        Ok((seed.deserialize(name)?, contents))
    }
}

impl<'de> VariantAccess<'de> for Restoring<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        <()>::deserialize(self)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Visited<'de, V> {
        self.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Visited<'de, V> {
        self.deserialize_struct("", &[], visitor)
    }
}
