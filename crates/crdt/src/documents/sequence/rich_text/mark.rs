//! A format between two cursors.

use alloc::string::String;
use core::ops::Range;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::EMBED;
use crate::causal::{DotStore as _, ReplicaId};
use crate::codec::{Cbor, InvalidBytes};
use crate::sequence::order::Place;
use crate::sequence::{Bias, Cursor, Text};
use crate::traits::view::ViewError;

/// The kinds of a line, which exclude each other.
pub(super) const BLOCKS: [&str; 5] = ["blockquote", "code-block", "header", "list", "table"];

/// Controls whether text that is inserted in or next to a formatted range of a
/// [`RichText`](super::RichText) inherits the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Expand {
    /// Text that is inserted inside the range or directly after it inherits the format, as for
    /// bold. Text that is inserted concurrently after the range does not, if the range ends a line,
    /// or if the format arrived with its text.
    After,
    /// Only text that is inserted inside the range inherits the format, as for a link or a comment.
    Inside,
    /// Inserted text never inherits the format, as for a heading on a line feed. Each character
    /// stores its own copy of the format.
    Never,
}

impl Expand {
    /// Returns the default rule for the format named `key`. The defaults suit the Quill editor.
    ///
    /// | Keys | Default |
    /// |---|---|
    /// | `link` | `Inside` |
    /// | `align`, `blockquote`, `code-block`, `direction`, `header`, `indent`, `list` | `Never` |
    /// | `table`, and `alt`, `height` and `width` of an embed | `Never` |
    /// | all others | `After` |
    pub fn for_key(key: &str) -> Self {
        match key {
            "link" => Self::Inside,
            "align" | "blockquote" | "code-block" | "direction" | "header" | "indent" | "list"
            | "table" | "alt" | "height" | "width" => Self::Never,
            _ => Self::After,
        }
    }
}

/// A format, its removal, or an embed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Style {
    /// `None` for an embed.
    pub(super) key: Option<String>,
    /// `null` for a removal.
    pub(super) value: Cbor<Value>,
    pub(super) expand: Expand,
}

impl Style {
    pub(super) fn new(key: Option<&str>, value: &Value, expand: Expand) -> Result<Self, ViewError> {
        Ok(Self {
            key: key.map(String::from),
            value: Cbor::rounded(value).map_err(ViewError::new)?,
            expand,
        })
    }

    pub(super) fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    pub(super) fn is_block(&self) -> bool {
        self.expand == Expand::Never && self.key().is_some_and(|key| BLOCKS.contains(&key))
    }

    /// Returns whether this is the removal of a format that inserted text would inherit.
    pub(super) fn ends_a_format(&self) -> bool {
        self.value.is_null() && self.expand != Expand::Never
    }

    /// Returns whether a mark of this style stays without characters, while it overrides a format
    /// with characters. A link does not, because its address must go with its text.
    pub(super) fn outlasts_its_text(&self) -> bool {
        self.ends_a_format() || self.expand == Expand::After
    }

    pub(super) fn removal(&self) -> Self {
        Self::new(self.key(), &Value::Null, self.expand).expect("null has no levels")
    }

    /// Returns the biases of a mark's start and end.
    pub(super) fn biases(&self) -> (Bias, Bias) {
        match self.expand {
            Expand::After => (Bias::Right, Bias::Right),
            // The parts of the link that remain on both sides must not grow.
            Expand::Inside if self.value.is_null() => (Bias::Left, Bias::Right),
            Expand::Inside | Expand::Never => (Bias::Right, Bias::Left),
        }
    }
}

/// The greater of two marks wins. The dot takes no part, because undo reissues a mark.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Mark {
    pub(super) time: u64,
    pub(super) author: ReplicaId,
    pub(super) start: Cursor,
    pub(super) end: Cursor,
    pub(super) style: Style,
}

impl Mark {
    /// Returns a mark that covers nothing, and makes new marks later than `time`.
    pub(super) fn clock(time: u64, author: ReplicaId) -> Self {
        let start = Cursor {
            character: None,
            bias: Bias::Left,
        };
        let style = Style::new(Some(""), &Value::Null, Expand::After).expect("null has no levels");
        Self {
            time,
            author,
            start,
            end: start,
            style,
        }
    }

    pub(super) fn is_clock(&self) -> bool {
        self.start == self.end
    }

    /// Returns the characters that the mark covers, if there are any.
    pub(super) fn range(&self, text: &Text) -> Option<Range<usize>> {
        let range = text.resolve(self.start)?..text.resolve(self.end)?;
        // An embed from a faulty peer must not hide a character that the plain text shows.
        let fits = self.style.key.is_some() || text.slice(range.clone()).ok()? == EMBED;
        (fits && !range.is_empty()).then_some(range)
    }

    /// Returns whether only merging needs this mark: it is a removal, or has outlasted its text.
    pub(super) fn is_history(&self, text: &Text) -> bool {
        if self.style.value.is_null() {
            return true;
        }
        // Most marks still have their first character, which spares two look-ups.
        let has_text = self.start.character.is_some_and(|it| text.is_live(it));
        if has_text || text.is_bottom() || !self.style.outlasts_its_text() {
            return false;
        }
        let start = text.resolve(self.start);
        start.is_some() && start == text.resolve(self.end)
    }

    /// Returns the places of both ends, if they have arrived and the start precedes the end.
    pub(super) fn places(&self, text: &Text) -> Option<Range<Place>> {
        text.places([self.start, self.end])
    }

    pub(super) fn validate(&self) -> Result<(), InvalidBytes> {
        let Self {
            start, end, style, ..
        } = self;
        let is_on_one = start.character.is_some()
            && (start.character, start.bias, end.bias) == (end.character, Bias::Right, Bias::Left);
        let never_expands = style.expand == Expand::Never;
        let cause = if never_expands && !is_on_one {
            "a mark that never expands must cover one character"
        } else if style.key.is_none() && !(never_expands && style.value.is_object()) {
            "an embed must be an object that never expands"
        } else {
            return Ok(());
        };
        Err(InvalidBytes::Sequence(cause))
    }
}
