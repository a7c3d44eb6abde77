//! One place of a document, and how its value is read.

use alloc::string::String;
use alloc::string::ToString as _;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use serde_json::{Number, Value};

use super::store::Boxed;
use crate::causal::Edit;
use crate::codec::wire::number;
use crate::collections::sort::collect_tree;
use crate::float::Float;
use crate::map::DotMap;
use crate::register::Register;
use crate::sequence::{OrList, Text};

/// The payload of a write: a scalar value, or the type of the container that holds the value.
///
/// The event of a container keeps the place present while the container is empty. The order of the
/// variants is part of the serialised form.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Head {
    Null,
    Bool(bool),
    Unsigned(#[serde(with = "number")] u64),
    Negative(#[serde(with = "number")] i64),
    Float(Float),
    String(Arc<str>),
    Object,
    Array,
    Text,
}

impl Head {
    pub(super) fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(value) => Self::Bool(*value),
            Value::Number(number) => Self::of_number(number).unwrap_or(Self::Null),
            Value::String(text) => Self::String(text.as_str().into()),
            Value::Object(_) => Self::Object,
            Value::Array(_) => Self::Array,
        }
    }

    /// Returns `None` for a number that exceeds the range of `f64`.
    pub(super) fn of_number(number: &Number) -> Option<Self> {
        let unsigned = number.as_u64().map(Self::Unsigned);
        let negative = || number.as_i64().filter(|n| *n < 0).map(Self::Negative);
        let float = || number.as_f64().map(|float| Self::Float(Float(float)));
        unsigned.or_else(negative).or_else(float)
    }

    /// Returns the value of a scalar, and `null` for a container.
    pub(super) fn to_scalar(&self) -> Value {
        match self {
            Self::Bool(value) => (*value).into(),
            Self::Unsigned(value) => (*value).into(),
            Self::Negative(value) => (*value).into(),
            Self::Float(value) => value.0.into(),
            Self::String(value) => (&**value).into(),
            Self::Null | Self::Object | Self::Array | Self::Text => Value::Null,
        }
    }

    pub(super) const fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Unsigned(_) | Self::Negative(_) | Self::Float(_) => "a number",
            Self::String(_) => "a plain string",
            Self::Object => "an object",
            Self::Array => "an array",
            Self::Text => "a text made by `set_text`",
        }
    }
}

pub(super) type Object = DotMap<Arc<str>, Node>;

/// Most places have no container, and most containers are objects.
pub(super) type Containers = Boxed<(Object, (Boxed<OrList<Node>>, Boxed<Text>))>;

/// The events of one place. Several of its parts have events only after concurrent writes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Node {
    pub(super) parts: (Register<Head>, Containers),
}

impl Node {
    /// Returns the head that readers see, or `None` if the place has no events.
    pub(super) fn head(&self) -> Option<&Head> {
        self.parts.0.get().or_else(|| self.implied_heads().next())
    }

    /// Returns the distinct concurrent heads, starting with [`head`](Self::head).
    pub(super) fn heads(&self) -> Vec<&Head> {
        let mut seen = alloc::collections::BTreeSet::new();
        let heads = self.parts.0.values().chain(self.implied_heads());
        heads.filter(|head| seen.insert(*head)).collect()
    }

    /// A concurrent change inside a container outlives the removal of the container's head.
    fn implied_heads(&self) -> impl Iterator<Item = &Head> {
        let heads = [
            self.object().map(|_| &Head::Object),
            self.array().map(|_| &Head::Array),
            self.text().map(|_| &Head::Text),
        ];
        heads.into_iter().flatten()
    }

    pub(super) fn object(&self) -> Option<&Object> {
        let (object, _) = self.parts.1.get()?;
        (!object.is_empty()).then_some(object)
    }

    pub(super) fn array(&self) -> Option<&OrList<Self>> {
        let (_, (array, _)) = self.parts.1.get()?;
        array.get()
    }

    pub(super) fn text(&self) -> Option<&Text> {
        let (_, (_, text)) = self.parts.1.get()?;
        text.get()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&Arc<str>, &Self)> {
        self.object().into_iter().flatten()
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &Self> {
        self.array().into_iter().flat_map(|array| array.iter())
    }

    pub(super) fn item_count(&self) -> usize {
        self.array().map_or(0, OrList::len)
    }

    pub(super) fn text_string(&self) -> String {
        self.text().map(Text::to_string).unwrap_or_default()
    }

    pub(super) fn to_value(&self) -> Value {
        self.head().map_or(Value::Null, |head| self.value_as(head))
    }

    /// Returns the value that this place has if `head` wins.
    pub(super) fn value_as(&self, head: &Head) -> Value {
        match head {
            Head::Object => {
                let entries = self
                    .entries()
                    .map(|(key, it)| (String::from(&**key), it.to_value()));
                Value::Object(collect_tree(entries))
            }
            Head::Array => self.items().map(Self::to_value).collect(),
            Head::Text => self.text_string().into(),
            scalar => scalar.to_scalar(),
        }
    }

    pub(super) fn to_template(&self) -> Value {
        match self.head() {
            Some(Head::Object) => {
                let entries = self.entries();
                entries
                    .map(|(key, it)| (&**key, it.to_template()))
                    .collect()
            }
            Some(Head::Array) => self.items().map(Self::to_template).collect(),
            Some(Head::Text) => super::text(&self.text_string()),
            _ => self.to_value(),
        }
    }

    /// Returns `true` if this place reads as `value`, and has at most `levels` steps below it.
    pub(super) fn matches(&self, value: &Value, levels: usize) -> bool {
        let inner = |node: &Self, value| levels > 0 && node.matches(value, levels - 1);
        match (self.head().unwrap_or(&Head::Null), value) {
            (Head::Null, Value::Null) => true,
            (Head::Bool(held), Value::Bool(new)) => held == new,
            (held, Value::Number(new)) => Head::of_number(new).as_ref() == Some(held),
            (Head::String(held), Value::String(new)) => **held == **new,
            (Head::Text, Value::String(new)) => self.text_string() == *new,
            (Head::Object, Value::Object(new)) => {
                self.object().map_or(0, Object::len) == new.len()
                    && (self.entries()).all(|(k, v)| new.get(&**k).is_some_and(|n| inner(v, n)))
            }
            (Head::Array, Value::Array(new)) => {
                self.item_count() == new.len() && self.items().zip(new).all(|(v, n)| inner(v, n))
            }
            _ => false,
        }
    }
}

/// An edit of one place. The operations are functions, to keep them out of the API of [`Edit`].
pub(super) type NodeEdit<'a> = Edit<'a, Node>;

pub(super) fn register<'a>(node: &'a mut NodeEdit<'_>) -> Edit<'a, Register<Head>> {
    node.project(|it| &mut it.parts.0)
}

pub(super) fn containers<'a>(node: &'a mut NodeEdit<'_>) -> Edit<'a, Containers> {
    node.project(|it| &mut it.parts.1)
}

pub(super) fn edit_object(node: &mut NodeEdit<'_>, change: impl FnOnce(&mut Edit<'_, Object>)) {
    Boxed::edit(&mut containers(node), |all| change(&mut all.first()));
}

pub(super) fn edit_array(
    node: &mut NodeEdit<'_>,
    change: impl FnOnce(&mut Edit<'_, OrList<Node>>),
) {
    Boxed::edit(&mut containers(node), |all| {
        Boxed::edit(&mut all.second().first(), change);
    });
}

pub(super) fn edit_text(node: &mut NodeEdit<'_>, change: impl FnOnce(&mut Edit<'_, Text>)) {
    Boxed::edit(&mut containers(node), |all| {
        Boxed::edit(&mut all.second().second(), change);
    });
}
