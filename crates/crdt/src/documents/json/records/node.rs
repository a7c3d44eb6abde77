//! The storage of a [`RecordJson`](super::RecordJson), and how its values are read.

use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use serde::de::{Error as _, Unexpected};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use crate::causal::{CausalContext, Crdt, Edit, Paths, forward_store};
use crate::collections::sort::collect_tree;
use crate::json::node::Head;
use crate::json::store::Boxed;
use crate::json::wire::check_number;
use crate::map::{DotMap, Optional};
use crate::register::Register;
use crate::sequence::{RecordList, Text};

/// The order of the variants is part of the serialised form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Object,
    Array,
    Text,
}

/// Only containers that were created concurrently use more than one of the three stores.
pub(super) type Container = (Register<Kind>, (Object, (Boxed<Array>, Boxed<Text>)));

pub(super) type Array = RecordList<Node>;

/// A key whose node holds nothing is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Deserialize)]
#[serde(transparent)]
pub(super) struct Object {
    pub(super) entries: DotMap<Arc<str>, Node>,
}

/// One key of an object, or one item of an array.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize)]
#[serde(transparent)]
pub(super) struct Node {
    pub(super) parts: (Register<Head>, Boxed<Optional<Container>>),
}

/// A value as a reader sees it. An array or text without events is `None`.
#[derive(Clone, Copy)]
pub(super) enum Held<'a> {
    Scalar(&'a Head),
    Object(&'a Object),
    Array(Option<&'a Array>),
    Text(Option<&'a Text>),
}

impl Node {
    pub(super) fn held(&self) -> Option<Held<'_>> {
        let Some((_, (kind, (object, (array, text))))) = self.container() else {
            return self.parts.0.get().map(Held::Scalar);
        };
        Some(match kind.get() {
            Some(Kind::Object) | None => Held::Object(object),
            Some(Kind::Array) => Held::Array(array.get()),
            Some(Kind::Text) => Held::Text(text.get()),
        })
    }

    /// Returns the value of an array's item, which exists even if it holds nothing.
    pub(super) fn as_item(&self) -> Held<'_> {
        self.held().unwrap_or(Held::Scalar(&Head::Null))
    }

    pub(super) fn generation(&self) -> Option<u64> {
        self.container().map(|(generation, _)| generation)
    }

    pub(super) fn container(&self) -> Option<(u64, &Container)> {
        self.parts.1.get()?.current()
    }
}

impl Object {
    pub(super) fn get(&self, key: &str) -> Option<Held<'_>> {
        self.entries.get(key)?.held()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, Held<'_>)> {
        let entries = self.entries.iter();
        entries.filter_map(|(key, node)| Some((key, node.held()?)))
    }
}

impl<'a> Held<'a> {
    pub(super) fn to_value(self) -> Value {
        self.to_value_with(|string| string.into())
    }

    /// Returns the value, with each text as `text` writes it.
    pub(super) fn to_value_with(self, text: fn(&str) -> Value) -> Value {
        match self {
            Self::Scalar(head) => head.to_scalar(),
            Self::Object(object) => {
                let entries = object.iter();
                let entries =
                    entries.map(|(key, it)| (String::from(&**key), it.to_value_with(text)));
                Value::Object(collect_tree(entries))
            }
            Self::Array(array) => {
                let items = array.into_iter().flat_map(|it| it.iter());
                items.map(|it| it.as_item().to_value_with(text)).collect()
            }
            Self::Text(held) => text(&held.map(Text::to_string).unwrap_or_default()),
        }
    }

    pub(super) fn head(self) -> &'a Head {
        match self {
            Self::Scalar(head) => head,
            Self::Object(_) => &Head::Object,
            Self::Array(_) => &Head::Array,
            Self::Text(_) => &Head::Text,
        }
    }
}

forward_store!([] Object, entries, |this| this.iter().next().is_some());
forward_store!([] Node, parts, |this| this.held().is_some());

impl Crdt for Object {
    forward_store!(locate to entries);
}

impl Crdt for Node {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        self.parts.0.locate(dots, paths);
        let Some(optional) = self.parts.1.get() else {
            return;
        };
        let current = self.generation();
        for (generation, (markers, (kind, (object, (array, text))))) in &optional.store {
            markers.locate(dots, paths);
            if current == Some(*generation) || !paths.is_in_whole_state() {
                kind.locate(dots, paths);
                object.locate(dots, paths);
                array.locate(dots, paths);
                text.locate(dots, paths);
            }
        }
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entries = self.entries.with_history(|_, node| node.held().is_none());
        entries.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parts = <(Register<Head>, _)>::deserialize(deserializer)?;
        for head in parts.0.unordered() {
            check_number(head)?;
            if matches!(head, Head::Object | Head::Array | Head::Text) {
                let found = Unexpected::Other(head.type_name());
                return Err(D::Error::invalid_value(found, &"a scalar"));
            }
        }
        Ok(Self { parts })
    }
}

// The edits are functions, to keep them out of the API of `Edit`.

pub(super) fn entries<'a>(object: &'a mut Edit<'_, Object>) -> Edit<'a, DotMap<Arc<str>, Node>> {
    object.project(|it| &mut it.entries)
}

pub(super) fn scalar<'a>(node: &'a mut Edit<'_, Node>) -> Edit<'a, Register<Head>> {
    node.project(|it| &mut it.parts.0)
}

pub(super) fn edit_optional(
    node: &mut Edit<'_, Node>,
    change: impl FnOnce(&mut Edit<'_, Optional<Container>>),
) {
    Boxed::edit(&mut node.project(|it| &mut it.parts.1), change);
}

pub(super) fn edit_object(node: &mut Edit<'_, Node>, change: impl FnOnce(&mut Edit<'_, Object>)) {
    edit_container(node, Kind::Object, |it| change(&mut it.second().first()));
}

pub(super) fn edit_array(node: &mut Edit<'_, Node>, change: impl FnOnce(&mut Edit<'_, Array>)) {
    edit_container(node, Kind::Array, |it| {
        Boxed::edit(&mut it.second().second().first(), change);
    });
}

pub(super) fn edit_text(node: &mut Edit<'_, Node>, change: impl FnOnce(&mut Edit<'_, Text>)) {
    edit_container(node, Kind::Text, |it| {
        Boxed::edit(&mut it.second().second().second(), change);
    });
}

/// Edits the node's container, and creates one of this kind if there is none.
fn edit_container(
    node: &mut Edit<'_, Node>,
    kind: Kind,
    change: impl FnOnce(&mut Edit<'_, Container>),
) {
    edit_optional(node, |optional| {
        optional.update(|container| {
            if container.0.get().is_none() {
                container.first().set(kind);
            }
            change(container);
        });
    });
}
