//! The values that contain texts for an editor.

use crdt::{Edit, Json, RichText, Text};
use std::borrow::Cow;
use std::ops::Range;

use super::Failure;

/// A value with texts at JSON Pointers.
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

/// A missing value, `null` and `""` count as an empty text, which the first splice creates.
impl Texts for Json {
    fn text_at(&self, pointer: &str) -> Option<Cow<'_, Text>> {
        let is_vacant = || self.get(pointer).is_none_or(|it| it.is_null() || it == "");
        let text = self.text(pointer).map(Cow::Borrowed);
        text.or_else(|| is_vacant().then(Cow::default))
    }

    fn splice(edit: &mut Edit<'_, Self>, at: &str, range: Range<usize>, text: &str) -> Edited {
        match edit.text(at) {
            Some(_) => Ok(edit.splice(at, range, text)?),
            None => Ok(edit.set_text(at, text)?),
        }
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
