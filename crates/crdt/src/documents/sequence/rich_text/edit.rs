//! The edits of a rich text.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::RangeBounds;
use serde_json::Value;

use super::mark::{Expand, Style};
use super::plan::End;
use super::steps::{CHECKED, Step};
use super::{EMBED, RichText, RichTextError, quill};
use crate::causal::Edit;
use crate::sequence::diff::hunks;
use crate::sequence::position::{check, check_range};
use crate::sequence::{PositionError, Unit};
use crate::traits::{Choices, Generate, Sample as _};

impl Edit<'_, RichText> {
    /// Makes the plain text equal to `text`, by splicing only the characters that differ. The other
    /// characters keep their formats. Takes O(n log n) time for n characters.
    pub fn set(&mut self, text: &str) {
        let old = Vec::from_iter(self.chars());
        let new = Vec::from_iter(text.chars());
        let hunks = hunks(&old, &new, |character| !character.is_alphanumeric()).into_iter();
        let steps = hunks.map(|it| (it.old, Step::Replace(String::from_iter(&new[it.new]))));
        self.run(&Vec::from_iter(steps.rev()));
    }

    /// Replaces the characters in `range` with `text`.
    ///
    /// The new text inherits the formats of the first replaced character, or of the character
    /// before the range if the range is empty. It inherits a format with the rule
    /// [`Expand::Inside`], such as a link, only if the character after the range has that format
    /// too.
    ///
    /// # Errors
    /// [`PositionError`] if the range is reversed or extends beyond the end of the text.
    pub fn splice(
        &mut self,
        range: impl RangeBounds<usize>,
        text: &str,
    ) -> Result<(), PositionError> {
        self.splice_in(Unit::Char, range, text)
    }

    /// Replaces `range`, which is counted in `unit`, with `text`, as `splice` does.
    ///
    /// # Errors
    /// [`PositionError`] if the range is reversed, extends beyond the end of the text, or starts or
    /// ends inside a character.
    pub fn splice_in(
        &mut self,
        unit: Unit,
        range: impl RangeBounds<usize>,
        text: &str,
    ) -> Result<(), PositionError> {
        let range = self.char_range(unit, &range)?;
        self.run(&[(range, Step::Replace(text.into()))]);
        Ok(())
    }

    /// Inserts `text` before the character at `position`. The new text inherits the surrounding
    /// formats according to their [`Expand`] rules.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if the position is beyond the end of the text.
    pub fn insert(&mut self, position: usize, text: &str) -> Result<(), PositionError> {
        self.splice(position..position, text)
    }

    /// Appends `text`, which inherits the last character's formats according to their [`Expand`]
    /// rules.
    pub fn push_str(&mut self, text: &str) {
        self.insert(self.len(), text).expect(CHECKED);
    }

    /// Removes the characters and embeds in `range`.
    ///
    /// Inside [`change_seen`](crate::CausalReplica::change_seen), which edits on behalf of an
    /// earlier read, those that the read did not include stay.
    ///
    /// # Errors
    /// [`PositionError`] if the range is reversed or extends beyond the end of the text.
    pub fn remove(&mut self, range: impl RangeBounds<usize>) -> Result<(), PositionError> {
        self.splice(range, "")
    }

    /// Inserts the embed `{kind: value}`, without formats, before the character at `position`.
    ///
    /// # Errors
    /// [`RichTextError`] if the position is beyond the end of the text, or `value` is nested too
    /// deeply (see [`MAX_ENVELOPE_DEPTH`](crate::encoding::MAX_ENVELOPE_DEPTH)).
    pub fn insert_embed(
        &mut self,
        position: usize,
        kind: &str,
        value: impl Into<Value>,
    ) -> Result<(), RichTextError> {
        check(position, self.len())?;
        let embed = Style::new(None, &Value::from_iter([(kind, value)]), Expand::Never)?;
        let step = Step::Insert(EMBED.into(), vec![embed], End::Fenced);
        self.run(&[(position..position, step)]);
        Ok(())
    }

    /// Sets the format `key` of the characters in `range`. [`Expand::for_key`] decides whether text
    /// that is typed there later inherits the format.
    ///
    /// For the format of a line, such as `header`, pass only the line feed that ends the line.
    /// Setting `header`, `list`, `blockquote`, `code-block` or `table` there removes the others.
    ///
    /// # Errors
    /// [`RichTextError`] if the range is not within the text, or `value` is nested too deeply (see
    /// [`MAX_ENVELOPE_DEPTH`](crate::encoding::MAX_ENVELOPE_DEPTH)).
    #[doc(alias = "mark")]
    pub fn format(
        &mut self,
        range: impl RangeBounds<usize>,
        key: &str,
        value: impl Into<Value>,
    ) -> Result<(), RichTextError> {
        self.format_with(range, key, value, Expand::for_key(key))
    }

    /// Sets the format `key` of the characters in `range`. `expand` decides whether text that is
    /// typed there later gets the format too. A `value` of `null` removes the format from the
    /// range.
    ///
    /// # Errors
    /// [`RichTextError`] if the range is not within the text, or `value` is nested too deeply (see
    /// [`MAX_ENVELOPE_DEPTH`](crate::encoding::MAX_ENVELOPE_DEPTH)).
    pub fn format_with(
        &mut self,
        range: impl RangeBounds<usize>,
        key: &str,
        value: impl Into<Value>,
        expand: Expand,
    ) -> Result<(), RichTextError> {
        let style = Style::new(Some(key), &value.into(), expand)?;
        self.run(&[(check_range(&range, self.len())?, Step::Format(vec![style]))]);
        Ok(())
    }

    /// Removes the format `key` from the characters in `range`.
    ///
    /// # Errors
    /// [`RichTextError::Position`] if the range is reversed or extends beyond the end of the text.
    #[doc(alias = "unmark")]
    pub fn unformat(
        &mut self,
        range: impl RangeBounds<usize>,
        key: &str,
    ) -> Result<(), RichTextError> {
        self.format(range, key, Value::Null)
    }

    /// Applies a Quill delta, given as `{"ops": [..]}` or as an array. Lengths count UTF-16 units.
    ///
    /// Inserted text gets exactly the attributes of its operation. An empty Quill editor contains
    /// one line feed, so initialise a document for Quill by passing `"\n"` to
    /// `Document::fill_template`.
    ///
    /// ```
    /// # use crdt::{Document, RichText};
    /// # use serde_json::json;
    /// let mut note = Document::<RichText>::new()?;
    /// note.fill_template(&"\n")?;
    /// let delta = json!([{"insert": "Tea"}, {"retain": 1, "attributes": {"header": 1}}]);
    /// note.change(|text| text.apply_delta(&delta))?;
    /// assert_eq!(note.to_string(), "Tea\n");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`RichTextError`] if an operation is malformed, passes the end of the text, splits a
    /// surrogate pair, or edits the inside of an embed. No operation is then applied.
    #[doc(alias = "updateContents")]
    pub fn apply_delta(&mut self, delta: &Value) -> Result<(), RichTextError> {
        self.apply_delta_with(delta, Expand::for_key)
    }

    /// Applies a Quill delta with custom rules for format inheritance. For each format key,
    /// `expand` decides whether text that is typed in or after the formatted range inherits the
    /// format.
    ///
    /// # Errors
    /// The errors of [`apply_delta`](Self::apply_delta).
    pub fn apply_delta_with(
        &mut self,
        delta: &Value,
        expand: impl Fn(&str) -> Expand,
    ) -> Result<(), RichTextError> {
        let steps = quill::steps(self, delta, &expand, End::Fenced)?;
        self.run(&steps);
        Ok(())
    }
}

impl Generate for RichText {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let start = choices.pick(edit.len() + 1);
        let range = start..edit.len().min(start + [0, 1, 2, 5][choices.pick(4)]);
        let key = ["bold", "link", "header"][choices.pick(3)];
        let result = match choices.pick(if range.is_empty() { 3 } else { 8 }) {
            0 => edit.insert_embed(start, "image", choices.pick(2)),
            1 | 2 => edit
                .splice(range, <&str>::sample(choices))
                .map_err(Into::into),
            3 => edit.remove(range).map_err(Into::into),
            4 => edit.unformat(range, key),
            _ => edit.format(range, key, choices.pick(2)),
        };
        result.expect(CHECKED);
    }
}
