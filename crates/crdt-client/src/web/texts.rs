//! The values that contain texts for an editor.

use crdt::{CausalReplica, Edit, ObjectId, OrJson, ReplicaId, RichText, Text};
use serde_json::Value;
use std::borrow::Cow;
use std::ops::Range;

use super::Failure;

/// A CRDT that contains editable texts, each of which is addressed by a JSON Pointer.
pub trait Texts: Sized {
    /// Returns the text at `pointer`.
    fn text_at(&self, pointer: &str) -> Option<Cow<'_, Text>>;

    /// Replaces a valid range of characters in a text that `text_at` has found.
    fn splice(edit: &mut Edit<'_, Self>, at: &str, range: Range<usize>, text: &str) -> Edited;
}

pub(super) type Edited = Result<(), Failure>;

impl Texts for Text {
    fn text_at(&self, pointer: &str) -> Option<Cow<'_, Text>> {
        pointer.is_empty().then_some(Cow::Borrowed(self))
    }

    fn splice(edit: &mut Edit<'_, Self>, _: &str, range: Range<usize>, text: &str) -> Edited {
        Ok(edit.splice(range, text)?)
    }
}

impl Texts for RichText {
    fn text_at(&self, pointer: &str) -> Option<Cow<'_, Text>> {
        Text::text_at(self, pointer)
    }

    fn splice(edit: &mut Edit<'_, Self>, _: &str, range: Range<usize>, text: &str) -> Edited {
        Ok(edit.splice(range, text)?)
    }
}

/// The first splice turns a missing value, `null` or `""` into a text. Another plain string can
/// only be read: two devices that converted it at once would each add a copy.
impl Texts for OrJson {
    fn text_at(&self, pointer: &str) -> Option<Cow<'_, Text>> {
        if let Some(text) = self.text(pointer) {
            return Some(Cow::Borrowed(text));
        }
        Some(Cow::Owned(text_of(&plain_string(self, pointer)?)))
    }

    fn splice(edit: &mut Edit<'_, Self>, at: &str, range: Range<usize>, text: &str) -> Edited {
        // A reversed range must fail before anything changes.
        if edit.text(at).is_none() && range.start <= range.end {
            if plain_string(edit, at).is_some_and(|plain| !plain.is_empty()) {
                return Err("a plain string cannot be spliced; write it with setText".into());
            }
            edit.set_text(at, "")?;
        }
        Ok(edit.splice(at, range, text)?)
    }
}

/// Returns a plain string as a text that belongs to no document, so that an editor can show it.
pub(super) fn text_of(plain: &str) -> Text {
    let mut scratch = CausalReplica::<Text>::new(ObjectId(0), ReplicaId(1));
    scratch.change(|it| it.push_str(plain)).store().clone()
}

fn plain_string(json: &OrJson, pointer: &str) -> Option<String> {
    match json.get(pointer).unwrap_or_default() {
        Value::Null => Some(String::new()),
        Value::String(plain) => Some(plain),
        _ => None,
    }
}

/// Returns the rest of `pointer` if it leads through `fields`.
pub(super) fn inside<'a>(pointer: &'a str, fields: &[&str]) -> Option<&'a str> {
    let rest = fields.iter().try_fold(pointer, |rest, field| {
        let field = field.strip_prefix("r#").unwrap_or(field);
        rest.strip_prefix('/')?.strip_prefix(field)
    });
    rest.filter(|rest| rest.is_empty() || rest.starts_with('/'))
}
