//! The serialised form: each place is a list of its register, object, array and text, without the
//! empty containers at its end.

use core::fmt;
use core::marker::PhantomData;
use serde::de::{Error, SeqAccess, Unexpected, Visitor};
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::error::TOO_DEEP;
use super::node::{Head, Node, Object};
use super::store::Boxed;
use super::{JsonError, MAX_JSON_DEPTH, OrJson, max_depth};
use crate::codec::compact::Deep;
use crate::codec::envelope::JSON;
use crate::codec::envelope::depth::Limit;
use crate::codec::wire::{has_tables, refunded};
use crate::codec::{Enveloped, InvalidBytes, Shape, shape_of};
use crate::register::Register;
use crate::sequence::{OrList, Text};

impl Shape for OrJson {
    const SHAPE: u32 = shape_of("crdt", &[JSON as u32]);
    const ALWAYS_DECODES: bool = true;
}

impl Enveloped for OrJson {
    const KIND: u16 = JSON;
}

impl Serialize for OrJson {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if has_tables::<S::Error>() {
            return Deep(&self.root).serialize(serializer);
        }
        if !fits(&self.root, MAX_JSON_DEPTH) {
            return Err(serde::ser::Error::custom(TOO_DEEP));
        }
        self.root.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for OrJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The guard stops the recursion in formats without a limit. `fits` checks the exact depth.
        let guard = Limit::default();
        let is_compact = has_tables::<D::Error>();
        let root = if is_compact {
            Deep::<Node>::deserialize(deserializer).map(|deep| deep.0)
        } else {
            Node::deserialize(guard.apply(deserializer))
        };
        let limit = max_depth(is_compact);
        match root {
            Ok(root) if fits(&root, limit) => Ok(Self { root }),
            Err(error) if !guard.is_exceeded() => Err(error),
            _ => Err(D::Error::custom(JsonError::TooDeep { limit })),
        }
    }
}

fn fits(node: &Node, levels: usize) -> bool {
    let inner = |child| levels > 0 && fits(child, levels - 1);
    node.object()
        .is_none_or(|object| object.values().all(inner))
        && node
            .array()
            .is_none_or(|array| array.unordered().all(inner))
}

fn container_count(node: &Node) -> usize {
    match (node.object(), node.array(), node.text()) {
        (_, _, Some(_)) => 3,
        (_, Some(_), _) => 2,
        (object, ..) => object.is_some().into(),
    }
}

impl Serialize for Node {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let count = container_count(self);
        let mut parts = serializer.serialize_seq(Some(1 + count))?;
        parts.serialize_element(&self.parts.0)?;
        if let Some((object, (array, text))) = self.parts.1.get() {
            if count >= 1 {
                parts.serialize_element(object)?;
            }
            if count >= 2 {
                parts.serialize_element(array)?;
            }
            if let Some(text) = text.get() {
                parts.serialize_element(text)?;
            }
        }
        parts.end()
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Parts)
    }
}

/// The register of a node. Unlike the other items of the node's list, it takes no heap.
struct Inline(Register<Head>);

impl<'de> Deserialize<'de> for Inline {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        refunded(deserializer, PhantomData, |_| size_of::<Self>()).map(Self)
    }
}

struct Parts;

impl<'de> Visitor<'de> for Parts {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the state of a JSON value: a list of a register and up to three containers")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Node, A::Error> {
        let register = parts.next_element()?;
        let Inline(register) = register.ok_or_else(|| A::Error::invalid_length(0, &self))?;
        register.unordered().try_for_each(check_number)?;
        let mut count = 0;
        let object = next_part(&mut parts, 0, &mut count, |object: Object| object)?;
        let array = next_part(&mut parts, 1, &mut count, Boxed::<OrList<Node>>::new)?;
        let text = next_part(&mut parts, 2, &mut count, Boxed::<Text>::new)?;
        if count == 3 && parts.next_element::<()>()?.is_some() {
            return Err(A::Error::invalid_length(5, &self));
        }
        let containers = Boxed::new((object, (array, text)));
        let node = Node {
            parts: (register, containers),
        };
        let empty = InvalidBytes::Empty("the last container of a JSON value");
        if container_count(&node) == count {
            Ok(node)
        } else {
            Err(A::Error::custom(empty))
        }
    }
}

/// Reads container number `index`, unless the list has ended. `count` counts those that were read.
///
/// `keep` can box the container, which keeps it out of the stack frames of the recursion.
fn next_part<'de, A: SeqAccess<'de>, T: Deserialize<'de>, K: Default>(
    parts: &mut A,
    index: usize,
    count: &mut usize,
    keep: fn(T) -> K,
) -> Result<K, A::Error> {
    let part = if *count == index {
        parts.next_element().map(|part: Option<T>| part.map(keep))?
    } else {
        None
    };
    *count += usize::from(part.is_some());
    Ok(part.unwrap_or_default())
}

pub(super) fn check_number<E: Error>(head: &Head) -> Result<(), E> {
    let (found, expected) = match *head {
        Head::Negative(n) if n >= 0 => (Unexpected::Signed(n), "a negative integer"),
        Head::Float(n) if !n.0.is_finite() => (Unexpected::Float(n.0), "a finite number"),
        _ => return Ok(()),
    };
    Err(E::invalid_value(found, &expected))
}
