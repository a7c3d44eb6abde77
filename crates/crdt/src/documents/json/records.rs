//! JSON in which a removal wins.

mod edit;
mod generate;
mod node;
mod route;
mod undo;
mod view;

use core::fmt;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use self::node::{Held, Object};
use self::route::Route;
use super::Pointer;
use crate::causal::contents::debug_with_contents;
use crate::causal::{Clear, Crdt, forward_store};
use crate::codec::envelope::RECORD_JSON;
use crate::codec::envelope::depth::Limit;
use crate::codec::wire::has_tables;
use crate::codec::{EnvelopeError, Enveloped, MAX_ENVELOPE_DEPTH, Shape, shape_of};
use crate::sequence::Text;

/// The only key of an object that stands for an editable text.
const TEXT_KEY: &str = "$text";

/// A JSON object for application data without a schema. A value in it is either whole or gone.
///
/// Write with the methods of [`Edit<RecordJson>`](crate::Edit): `set`, `remove`, `insert`, `push`,
/// `move_item`, `set_text` and `splice`. Each takes a [`Pointer`], and changes nothing if it fails.
/// In an array, the token `id=x` of a pointer selects the first object whose field `id` is the
/// string or number `x`. Any field name works.
///
/// A plain string is replaced as a whole. Wrap a string in [`text`] to make its edits merge.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | changes to different keys or items | both apply |
/// | a change inside a value, and its removal or replacement | the change is dropped; it returns if the removal is undone |
/// | two replacements of one value | one wins, whole |
/// | two objects, two arrays or two texts are created under one key | their contents merge |
/// | a number, boolean, string or `null` is written under a key, and the key is removed | the write wins |
///
/// To move items between arrays together with their concurrent edits, as on a board, make columns
/// and cards the nodes of a [`Tree<RecordJson>`](crate::Tree).
///
/// **Order and join.** A place has a [`Register`](crate::Register) for a scalar, and an
/// [`Optional`](crate::Optional) for an object, an array or a text. An array is a
/// [`RecordList`](crate::RecordList). A container hides a concurrent scalar.
///
/// **Invariants.** An edit puts no value more than 32 steps from the root. Numbers are finite.
///
/// **Cost.** One event for a scalar, and two for a container. A removed key stays as a tombstone if
/// it held a container. A change that was dropped stays in the state, hidden, until its key is
/// written again or its array is removed. The token `id=x` takes time linear in the array's length.
///
/// ```
/// use crdt::json::text;
/// use crdt::{Doc, RecordJson};
/// use serde_json::json;
///
/// let mut ada = Doc::<RecordJson>::new()?;
/// ada.fill_template(&json!({"todo": [{"id": "a", "title": text("Plan")}]}))?;
/// let mut ben = Doc::<RecordJson>::open(&ada.save()?)?;
/// ada.change(|board| board.remove("/todo/id=a"))?;
/// ben.change(|board| board.set_text("/todo/id=a/title", "Plan B"))?;
/// ada.merge(&ben.save()?)?;
/// assert_eq!(ada.to_value(), json!({"todo": []}));
/// ada.undo();
/// assert_eq!(ada.to_value(), json!({"todo": [{"id": "a", "title": "Plan B"}]}));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** If you know the schema, derive [`Crdt`](crate::Crdt) for a struct. To
/// write back a whole modified value and keep the concurrent edits in it, use [`OrJson`](super::OrJson).
#[doc(alias = "remove-wins JSON")]
#[derive(Clone, PartialEq, Eq, Hash, Default, Serialize)]
#[serde(transparent)]
pub struct RecordJson {
    root: Object,
}

debug_with_contents!(RecordJson, root, |this, f| fmt::Display::fmt(this, f));

/// Marks a string as editable text, in a value that is written to a [`RecordJson`].
///
/// The result is `{"$text": string}`, so a `RecordJson` reads such an object back as the string.
pub fn text(string: &str) -> Value {
    Value::from_iter([(TEXT_KEY, string)])
}

/// Returns the string of a value that [`text`] has made.
pub(super) fn marked_text(value: &Value) -> Option<&str> {
    let object = value.as_object().filter(|it| it.len() == 1)?;
    object.get(TEXT_KEY)?.as_str()
}

impl RecordJson {
    /// Returns the whole object.
    pub fn to_value(&self) -> Value {
        Held::Object(&self.root).to_value()
    }

    /// Returns a copy of the value at `pointer`, or `None` if there is no such value.
    pub fn get<'a>(&self, pointer: impl Into<Pointer<'a>>) -> Option<Value> {
        let route = Route::new(&self.root, &pointer.into()).ok()?;
        route.held.map(Held::to_value)
    }

    /// Returns the [`Text`] at `pointer`, for example to make a cursor.
    ///
    /// Returns `None` if the value is not a text, or if the text has never had a character.
    pub fn text<'a>(&self, pointer: impl Into<Pointer<'a>>) -> Option<&Text> {
        match Route::new(&self.root, &pointer.into()).ok()?.held? {
            Held::Text(text) => text,
            _ => None,
        }
    }
}

forward_store!([] RecordJson, root, |this| this.root.is_visible());

impl Clear for RecordJson {}

impl Crdt for RecordJson {
    forward_store!(locate to root);
}

impl Shape for RecordJson {
    const SHAPE: u32 = shape_of("crdt", &[RECORD_JSON as u32]);
    const ALWAYS_DECODES: bool = true;
}

impl Enveloped for RecordJson {
    const KIND: u16 = RECORD_JSON;
}

impl<'de> Deserialize<'de> for RecordJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if has_tables::<D::Error>() {
            return Object::deserialize(deserializer).map(|root| Self { root });
        }
        // The guard stops the recursion in formats without a limit.
        let guard = Limit::default();
        let root = Object::deserialize(guard.apply(deserializer));
        if guard.is_exceeded() {
            let limit = MAX_ENVELOPE_DEPTH;
            return Err(D::Error::custom(EnvelopeError::TooDeep { limit }));
        }
        root.map(|root| Self { root })
    }
}

impl fmt::Display for RecordJson {
    /// Formats the object as JSON text. `{:#}` indents it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_value().fmt(f)
    }
}
