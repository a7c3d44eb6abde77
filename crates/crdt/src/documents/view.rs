//! Documents as plain data: reading and filling through serde, and [`Patch`]es for a user interface.
//!
//! The *view* of a CRDT is the JSON value that a reader sees, without any metadata.
//!
//! | Type | View |
//! |---|---|
//! | `Register`, `Optional` | the value, or `null` |
//! | `Text` | a string |
//! | `RichText` | a Quill delta, `{"ops": [..]}` |
//! | counters, flags | a number, a boolean |
//! | lists, sets, `MvCell`, pairs | an array |
//! | maps, derived structs | an object; a key that is no string appears as JSON text |
//! | [`Tree`](crate::Tree) | `{"roots": IDs, "nodes": an object by ID}` |
//! | `OneOf` | `"Variant"` or `{"Variant": fields}`, as serde writes an enum; or `null` |
//!
//! Inside a value, the data that JSON lacks appears as a string: a key such as a tuple as its JSON
//! text, an integer beyond 64 bits as its digits, and a float as `"inf"`, `"-inf"` or `"NaN"`.
//! `to_plain` and `fill` read these strings, except under serde's `flatten`, `tag` and `untagged`.
//! The key `None` is `"$null"`. Untagged keys with one text, such as 1 and "1", appear as one.
//! A [`Float`](crate::Float) shows an unusual NaN as its bits. Views compare numbers by value, so a
//! change from `0.0` to `-0.0` causes no patch.
//!
//! ```
//! use crdt::view::View;
//! use crdt::{Crdt, Document, Register, Text};
//!
//! #[derive(Crdt)]
//! struct Note {
//!     title: Register<String>,
//!     body: Text,
//! }
//!
//! #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
//! struct PlainNote {
//!     title: Option<String>,
//!     body: String,
//! }
//!
//! let plain = PlainNote { title: Some("Shopping".into()), body: "milk".into() };
//! let mut note = Document::<Note>::new()?;
//! note.change(|note| Note::fill(note, &plain))?;
//! assert_eq!(note.to_plain::<PlainNote>()?, plain);
//! assert_eq!(note.to_json()?["body"], "milk");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod containers;
mod leaves;
mod observer;
pub(crate) mod plain_change;

#[doc(hidden)]
pub use crate::traits::view::Patches;
pub use crate::traits::view::{Action, Patch, View, ViewError};
pub use observer::Observer;
