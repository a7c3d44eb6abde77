//! Schemaless documents, [`RecordJson`] and [`OrJson`], and the [`Pointer`]s into them.

mod assign;
mod edit;
mod error;
mod generate;
mod kinds;
mod node;
mod pairing;
mod pointer;
mod records;
mod store;
mod undo;
mod view;
mod wire;
mod write_back;

pub use error::JsonError;
pub use pointer::{Pointer, Step};
pub use records::{RecordJson, text};

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Write as _};
use serde_json::Value;

use crate::causal::contents::debug_with_contents;
use crate::causal::path::escape;
use crate::sequence::Text;
use node::{Head, Node};

/// The maximum nesting depth of an [`OrJson`] document: the number of keys and array indices on the
/// path from the root to a value.
///
/// The limit bounds recursion. It also keeps the serialised state within
/// [`MAX_ENVELOPE_DEPTH`](crate::encoding::MAX_ENVELOPE_DEPTH) and within the recursion limit of
/// `serde_json`, with room for enclosing types.
///
/// In a [`Document`](crate::Document) the limit is 128 instead, which covers all that `serde_json`
/// parses. Serde formats refuse to serialise a state that is deeper than this constant.
pub const MAX_JSON_DEPTH: usize = 20;

/// Returns the maximum number of steps from the root to a value.
const fn max_depth(is_compact: bool) -> usize {
    if is_compact { 128 } else { MAX_JSON_DEPTH }
}

/// A JSON document in which an edit wins over a concurrent removal. A removed object can therefore
/// return with only one of its fields. For application data, prefer [`RecordJson`].
///
/// Objects merge by key like an [`OrMap`](crate::OrMap), arrays merge like an [`OrList`](crate::OrList),
/// and the other values are last-writer-wins [`Register`](crate::Register)s. A string is replaced
/// as a whole, unless `set_text` has made it a [`Text`]. A new document reads as `null`.
///
/// Write with the methods of [`Edit<OrJson>`](crate::Edit): `set`, `remove`, `insert`, `push`,
/// `move_item`, `set_keyed`, `replace`, `set_text` and `splice`. Each takes a [`Pointer`], and
/// changes nothing if it fails.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | changes to different keys or items | both apply |
/// | two objects, two arrays or two texts are written to one place | their contents merge |
/// | other different values are written to one place | one wins, as in a `Register`; the others are [conflicts](Self::conflicts) |
/// | a change inside an object or array, and its replacement by a value of another type | the replacement wins; the object or array, with only that change, is listed as a conflict |
/// | a change inside an object, and its removal | the object stays, with only that change |
///
/// **Order and join.** Each location in the document stores four parts, which are compared and
/// joined separately: a register, an object, an array and a text. The register either holds a
/// scalar value or tells which of the other three parts readers see.
///
/// **Invariants.** No value is more than [`MAX_JSON_DEPTH`] steps from the root, or 128 in a
/// `Document`. Numbers are finite. Decoding checks both in every format.
///
/// **Cost.** One event for each value, including each object and array. An edit costs one map or
/// list update per step of its pointer, plus a comparison of the new value with the old one.
///
/// ```
/// use crdt::{Doc, OrJson};
/// use serde_json::json;
///
/// let mut a = Doc::<OrJson>::new()?;
/// a.change(|card| card.set("", &json!({"title": "Tea", "tags": ["hot"]})))?;
/// let mut b = Doc::<OrJson>::open(&a.save()?)?;
/// a.change(|card| card.set("/title", &json!("Green tea")))?;
/// a.change(|card| card.push("/tags", &json!("green")))?;
/// b.change(|card| card.set("/title", &json!(7)))?;
/// a.merge(&b.save()?)?;
/// // One title wins. The conflict lists both titles, with the winner first.
/// let conflict = &a.conflicts()[0];
/// assert_eq!(conflict.pointer, "/title");
/// assert!(conflict.values.contains(&json!(7)) && conflict.values.contains(&json!("Green tea")));
/// assert_eq!(a.to_value(), json!({"title": conflict.values[0], "tags": ["hot", "green"]}));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **Conversion.** A [`Value`] is stored without loss: `u64`, `i64` and `f64` numbers stay
/// distinct, and empty containers are kept. Keys are read in ascending order. With the
/// `arbitrary_precision` feature of `serde_json`, other numbers are rounded to `f64`. `Serialize`
/// writes the replicated state; for plain JSON use [`to_value`](Self::to_value) or `Display`.
///
/// **When not to use it.** If you know the schema, derive [`Crdt`](crate::Crdt) for a struct. The
/// compiler then checks the types, and fields can be counters and sets.
///
/// Source: Kleppmann, Beresford, *A Conflict-Free Replicated JSON Datatype*, 2017.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct OrJson {
    root: Node,
}

debug_with_contents!(OrJson, root, |this, f| fmt::Display::fmt(this, f));

/// Different values that were written concurrently to one place of an [`OrJson`] document.
///
/// To resolve the conflict, `set` the pointer to any value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// The location of the conflicting values, as a JSON Pointer.
    pub pointer: String,
    /// The concurrent values, at least two. The first is the one that readers see.
    pub values: Vec<Value>,
}

impl OrJson {
    /// Returns the whole document, with the winner of each conflict.
    pub fn to_value(&self) -> Value {
        self.root.to_value()
    }

    /// Returns the whole document with each [`Text`] marked by [`text`].
    ///
    /// To copy an object into a [`RecordJson`], pass the result to that document's `fill_template`.
    /// Devices that copy equal contents add them only once.
    pub fn to_template(&self) -> Value {
        self.root.to_template()
    }

    /// Returns a copy of the value at `pointer`, or `None` if there is no such value.
    pub fn get<'a>(&self, pointer: impl Into<Pointer<'a>>) -> Option<Value> {
        pointer.into().find(&self.root).map(Node::to_value)
    }

    /// Returns the [`Text`] at `pointer`, for example to make a cursor.
    ///
    /// Returns `None` if the value is not a text, or if the text is empty and has no tombstones of
    /// deleted characters either.
    pub fn text<'a>(&self, pointer: impl Into<Pointer<'a>>) -> Option<&Text> {
        let node = pointer.into().find(&self.root)?;
        node.text().filter(|_| node.head() == Some(&Head::Text))
    }

    /// Returns the conflicts in the document, outermost first. Visits every value.
    ///
    /// If an object or array has itself lost a conflict, no pointer leads into it, so the conflicts
    /// inside it are omitted. They are listed once `set` has made that object or array the visible
    /// value.
    pub fn conflicts(&self) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        collect_conflicts(&self.root, &mut String::new(), &mut conflicts);
        conflicts
    }
}

fn collect_conflicts(node: &Node, pointer: &mut String, conflicts: &mut Vec<Conflict>) {
    let heads = node.heads();
    if heads.len() > 1 {
        conflicts.push(Conflict {
            pointer: pointer.clone(),
            values: heads.iter().map(|head| node.value_as(head)).collect(),
        });
    }
    let length = pointer.len();
    let mut enter = |token: &dyn fmt::Display, child| {
        // Writing to a string cannot fail.
        let _ = write!(pointer, "/{token}");
        collect_conflicts(child, pointer, conflicts);
        pointer.truncate(length);
    };
    match heads.first() {
        Some(Head::Object) => (node.entries()).for_each(|(k, v)| enter(&escape(k), v)),
        Some(Head::Array) => (node.items().enumerate()).for_each(|(i, v)| enter(&i, v)),
        _ => {}
    }
}

impl From<&OrJson> for Value {
    fn from(json: &OrJson) -> Self {
        json.to_value()
    }
}

impl fmt::Display for OrJson {
    /// Formats the document as JSON text. `{:#}` indents it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_value().fmt(f)
    }
}
