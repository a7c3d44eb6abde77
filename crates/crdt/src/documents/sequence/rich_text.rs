//! Collaborative text with formats and embeds.

mod edit;
mod index;
mod intervals;
mod mark;
mod marks;
pub(super) mod ops;
mod plan;
mod quill;
mod spans;
mod steps;
mod sweep;
mod typing;
mod undo;
mod view;

use alloc::string::String;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::Deref;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

use self::index::Index;
pub use self::mark::Expand;
use self::marks::{Marks, MarksOn};
use self::ops::EMBED;
use self::spans::Spans;
use super::{PositionError, Text};
use crate::causal::contents::wants_contents;
use crate::causal::search::has_any;
use crate::causal::{
    CausalContext, Cell, Clear, Crdt, DotStore, Knows, NewJoin, Paths, Search, forward_store,
};
use crate::codec::envelope::RICH_TEXT;
use crate::codec::{Enveloped, InvalidBytes, Shape, shape_of};
use crate::collections::lazy::Lazy;
use crate::traits::view::ViewError;

/// Text with formats, such as bold, links and headings, and with embeds, such as images.
///
/// The type dereferences to [`Text`] for reading and for cursors. Its [view](crate::view) is a
/// [Quill delta](https://quilljs.com/docs/delta), `{"ops": [..]}`. It can be
/// [filled](crate::view::View::fill) from such a delta, a bare array of operations, or a string.
///
/// A format has a key and a JSON value. As in Quill, the line feed at the end of a line has the
/// formats of that line, and an embed takes one position. In the plain text, each embed appears as
/// the character U+FFFC.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | edits of the characters | as for [`Text`] |
/// | formats with different keys, or with equal values | all apply |
/// | two values for one key, or a value and its removal | one wins where the ranges overlap |
/// | a format, and typing in or after its range | the format's [`Expand`] decides |
/// | deletion of all text of a format, and typing in it | the typed text loses that format, unless it overrides another value (see Cost) |
/// | two insertions at one place, with different formats in their deltas | each keeps its own formats |
/// | two kinds for one line: `header`, `list`, `blockquote`, `code-block` or `table` | one wins |
///
/// **Order and join.** The state is a `Text` and a set of *marks*, joined by the rules of
/// [`DotStore`](crate::causal::DotStore). A mark applies one format to the range between two
/// cursors, and has a logical time. For each character and key, the covering mark with the greatest
/// time and author wins.
///
/// **Invariants.** A new mark has a greater time than all marks at its replica, and replaces the
/// marks of its key that it covers. A mark has no effect until its characters have arrived.
///
/// **Cost.** With m marks and n runs of consecutively typed characters, an edit, its join, its patch
/// and its undo take O(log m · log n) time for each mark in the changed range, beyond the time of a
/// `Text`. The first use after loading sorts all marks. Typing adds a mark and a deleted character
/// only where the format changes. The kind of a line takes five marks. Each local edit frees the
/// marks that have no characters left, with their values; a join frees none. A mark that
/// overrides another value stays while that value has characters, unless the mark is a value with
/// [`Expand::Inside`] or [`Expand::Never`], such as a link or an embed.
///
/// ```
/// use crdt::view::View;
/// use crdt::{Doc, RichText};
/// use serde_json::json;
///
/// let mut a = Doc::<RichText>::new()?;
/// a.change(|text| text.push_str("buy tea"));
/// let mut b = Doc::<RichText>::open(&a.save()?)?;
/// a.change(|text| text.format(4..7, "bold", true))?;
/// b.change(|text| text.push_str("pots"));
/// a.merge(&b.save()?)?;
/// let ops = json!([{"insert": "buy "}, {"insert": "teapots", "attributes": {"bold": true}}]);
/// assert_eq!(a.to_json()?["ops"], ops);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** Blocks do not nest, and the value of an embed does not merge. For such
/// content, use a [`RecordList`](crate::RecordList) of blocks with a `RichText` in each.
///
/// Source: Litt, Lim, Kleppmann and van Hardenberg, *Peritext: A CRDT for Collaborative Rich Text
/// Editing*, 2022.
#[doc(alias("marks", "Peritext", "Quill"))]
#[derive(Clone, PartialEq, Eq)]
pub struct RichText {
    parts: (Text, Marks),
    index: Lazy<Index>,
}

/// The error returned when the caller passes an invalid edit. The [`RichText`] is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RichTextError {
    /// A position is beyond the end of the text or inside a character, or a range is reversed.
    #[error(transparent)]
    Position(#[from] PositionError),
    /// A Quill delta is malformed, or a value has more than
    /// [`MAX_ENVELOPE_DEPTH`](crate::encoding::MAX_ENVELOPE_DEPTH) levels.
    #[error(transparent)]
    Value(#[from] ViewError),
}

impl RichText {
    const fn new(parts: (Text, Marks)) -> Self {
        Self {
            parts,
            index: Lazy::new(),
        }
    }

    /// Returns the formats of the character at `position`, or `None` if there is no such character.
    ///
    /// To render the text, use its [view](crate::view::View::to_json).
    pub fn attributes_at(&self, position: usize) -> Option<Map<String, Value>> {
        (position < self.len()).then(|| {
            let window = position..position + 1;
            let placed = self.placed_in(core::slice::from_ref(&window));
            Spans::new(&placed, window).at(position).attributes()
        })
    }

    fn join_text(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let text = &mut self.parts.0;
        // An empty text may take over the order of the other one.
        if text.is_bottom() {
            self.index.forget();
        }
        text.take_reordered();
        let is_changed = text.join(mine, other, theirs);
        if is_changed {
            self.follow_text(|_| other.deleted());
        }
        is_changed
    }

    fn latest_time(&self) -> u64 {
        self.index().latest_time()
    }

    const fn text(&self) -> &Text {
        &self.parts.0
    }

    const fn marks(&self) -> &Marks {
        &self.parts.1
    }
}

impl DotStore for RichText {
    forward_store!(lookups to parts);
    forward_store!(copies of parts);

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let is_text_changed = self.join_text(mine, other, theirs);
        let changes = self.marks().changes(mine, other.marks(), theirs);
        self.set_marks(&changes);
        is_text_changed || !changes.is_empty()
    }

    fn join_new(&mut self, other: &Self, join: &NewJoin<'_>, removed: &mut Search) {
        if join.obsolete.is_empty() && other.marks().is_bottom() {
            self.join_text(join.mine, other, join.theirs);
        } else {
            join.join(self, other, removed);
        }
    }

    fn mark_count(&self) -> usize {
        self.parts.mark_count()
    }

    fn heap_bytes(&self) -> usize {
        self.parts.heap_bytes() + self.index_bytes()
    }
}

impl Cell for RichText {
    forward_store!(decoded cell);

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }
}

impl Clear for RichText {}

impl Crdt for RichText {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        paths.record_orphans(|| self.order().has_orphans() || !self.has_placed_all_marks());
        if has_any(self, dots) {
            paths.record();
        }
    }
}

impl Enveloped for RichText {
    const KIND: u16 = RICH_TEXT;
}

impl Shape for RichText {
    const SHAPE: u32 = shape_of("crdt", &[RICH_TEXT as u32]);
    const ALWAYS_DECODES: bool = true;
}

impl<'de> Deserialize<'de> for RichText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parts = <(Text, Marks)>::deserialize(deserializer)?;
        for (dot, mark) in parts.1.iter() {
            mark.validate().map_err(D::Error::custom)?;
            if parts.0.is_live(dot) {
                return Err(D::Error::custom(InvalidBytes::DotTwice));
            }
        }
        Ok(Self::new(parts))
    }
}

impl Serialize for RichText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.text(), MarksOn(self.marks(), self.text())).serialize(serializer)
    }
}

impl Default for RichText {
    fn default() -> Self {
        Self::new(Default::default())
    }
}

impl Hash for RichText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.parts.hash(state);
    }
}

impl fmt::Debug for RichText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if wants_contents(f) {
            let delta = crate::traits::view::View::to_json(self).unwrap_or_default();
            return fmt::Display::fmt(&delta["ops"], f);
        }
        f.debug_tuple("RichText").field(&self.parts).finish()
    }
}

impl Deref for RichText {
    type Target = Text;

    fn deref(&self) -> &Text {
        self.text()
    }
}

impl fmt::Display for RichText {
    /// Writes the characters without their formats.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text().fmt(f)
    }
}
