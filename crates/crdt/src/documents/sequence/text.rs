//! Collaborative plain text.

mod edit;
pub(super) mod form;
#[cfg(feature = "json")]
mod places;
mod restored;
mod store;
pub(super) mod table;
#[cfg(feature = "json")]
mod undo;
#[cfg(feature = "json")]
mod view;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::{Range, RangeBounds};
use either::Either;

use self::form::Form;
use self::restored::Restored;
use super::diff::hunks;
use super::order::Order;
use super::position::{check, check_range};
use super::run::{BLOCK, split_chars};
use super::runs::Runs;
use super::{Bias, Cursor, PositionError, Unit};
use crate::causal::contents::wants_contents;
use crate::causal::search::has_any;
use crate::causal::{Cell, Clear, Crdt, Edit, Paths, forward_store, live_digest};
use crate::collections::lazy::Lazy;
use crate::traits::{Choices, Generate, Sample as _};

/// Plain text that several replicas can edit at the same time.
///
/// Positions count characters (Unicode scalar values). Methods that take a [`Unit`] also accept
/// UTF-8 and UTF-16 positions. Read the text with `to_string` or [`chunks`](Self::chunks).
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | insertions at different positions | both apply |
/// | typing at one position, forwards or backwards | both passages appear whole, one after the other |
/// | an insertion inside a range that is removed | the inserted text stays |
/// | two removals of one character | the character is removed |
/// | an insertion, and removal of the text from its map or list | only the inserted text stays |
///
/// **Order and join.** Each inserted character and each deletion of a character is an event. States
/// are compared and joined by the rules of [`DotStore`](crate::causal::DotStore).
///
/// **Invariants.** Replicas with the same live events read the same text. If a delta arrives before
/// the one that inserted its neighbouring character, its text appears at the end until that other
/// delta arrives.
///
/// **Cost.** Characters that a writer types or deletes in a row are stored as one run of up to 512
/// events. An edit, or a join of its delta, takes O(log n) time for n runs; a join also skips over
/// the runs that other writers inserted concurrently at the same position. The reading order of the
/// runs must be rebuilt after a delta that arrived out of order, after some large joins, and after
/// decoding. The next read or edit does so in O(n log n) time. A document in the compact format
/// saves the order, and loads it in linear time.
///
/// **Metadata of deletions.** Deleted characters are not stored. Each deleted run leaves a
/// tombstone with its place in the order, of about 40 bytes in memory and 5 bytes encoded.
/// [`purge`](crate::CausalReplica::purge) keeps these tombstones, because other characters and
/// cursors refer to them. Removing the whole text from its map or list removes them too.
///
/// ```
/// use crdt::{Doc, Text};
///
/// let mut a = Doc::<Text>::new()?;
/// a.change(|text| text.push_str("buy tea"));
/// let mut b = Doc::<Text>::open(&a.save()?)?;
/// a.change(|text| text.splice(0..3, "brew"))?;
/// b.change(|text| text.insert(4, "green "))?;
/// a.merge(&b.save()?)?;
/// assert_eq!(a.to_string(), "brew green tea");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** For a string that is replaced as a whole, such as a name or a URL, use a
/// [`Register`](crate::Register). Merging two edits of such a string gives a value that nobody
/// wrote.
///
/// Source: Weidner and Kleppmann, *The Art of the Fugue: Minimizing Interleaving in Collaborative
/// Text Editing*, 2023.
#[doc(alias("string", "rope", "Fugue"))]
#[derive(Clone)]
pub struct Text {
    pub(super) form: Form,
    restored: Restored,
    /// The number of nodes that have a character.
    len: usize,
}

impl Text {
    /// Returns the number of characters.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if the text has no characters. It may still have tombstones.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the length of the text in `unit`.
    pub fn len_in(&self, unit: Unit) -> usize {
        match unit {
            Unit::Char => self.len(),
            Unit::Utf8 | Unit::Utf16 => self.order().len(unit),
        }
    }

    /// Iterates over non-empty pieces of the text in reading order.
    ///
    /// Equal texts may be divided into pieces differently.
    pub fn chunks(&self) -> impl Iterator<Item = &str> {
        // Many short texts are written once, and then never need an order.
        match self.form.only_run() {
            Some(run) => Either::Left(
                (!self.is_empty())
                    .then(|| run.text((0, run.len)))
                    .into_iter(),
            ),
            None => Either::Right(self.order().chunks()),
        }
    }

    /// Iterates over the characters in reading order.
    pub fn chars(&self) -> impl Iterator<Item = char> {
        self.chunks().flat_map(str::chars)
    }

    /// Returns a copy of the characters in `range`.
    ///
    /// The text is stored as n runs of consecutively typed characters. This call takes O(log n)
    /// time for each run in the range, plus the time to copy the characters. Deleted characters and
    /// those outside the range are not visited.
    ///
    /// ```
    /// # use crdt::{CausalReplica, ObjectId, ReplicaId, Text, sequence::Unit};
    /// let mut text = CausalReplica::<Text>::new(ObjectId(1), ReplicaId(1));
    /// let _ = text.change(|text| text.set("🍵 tea"));
    /// assert_eq!(text.slice(2..)?, "tea");
    /// assert_eq!(text.slice_in(Unit::Utf16, ..2)?, "🍵");
    /// # Ok::<(), crdt::sequence::PositionError>(())
    /// ```
    ///
    /// # Errors
    /// [`PositionError`] if the range is reversed or extends beyond the end of the text.
    #[doc(alias = "substring")]
    pub fn slice(&self, range: impl RangeBounds<usize>) -> Result<String, PositionError> {
        let Range { mut start, end } = check_range(&range, self.len())?;
        let mut slice = String::new();
        while start < end {
            let (text, offset, _) = self.order().span_at(start, Unit::Char, Unit::Char);
            let most = (end - start).min(BLOCK as usize) as u16;
            let (piece, _) = split_chars(split_chars(text, offset).1, most);
            slice.push_str(piece);
            start += piece.chars().count();
        }
        Ok(slice)
    }

    /// Returns a copy of `range`, which is counted in `unit`. See [`slice`](Self::slice).
    ///
    /// # Errors
    /// [`PositionError`] if the range is reversed, extends beyond the end of the text, or starts or
    /// ends inside a character.
    pub fn slice_in(
        &self,
        unit: Unit,
        range: impl RangeBounds<usize>,
    ) -> Result<String, PositionError> {
        self.slice(self.char_range(unit, &range)?)
    }

    /// Checks a range in `unit`, and converts it to characters.
    pub(super) fn char_range(
        &self,
        unit: Unit,
        range: &impl RangeBounds<usize>,
    ) -> Result<Range<usize>, PositionError> {
        let Range { start, end } = check_range(range, self.len_in(unit))?;
        Ok(self.convert(start, unit, Unit::Char)?..self.convert(end, unit, Unit::Char)?)
    }

    /// Converts `position` from the unit `from` to the unit `to`.
    ///
    /// # Errors
    /// [`PositionError`] if the position is beyond the end of the text or inside a character.
    pub fn convert(&self, position: usize, from: Unit, to: Unit) -> Result<usize, PositionError> {
        let len = self.len_in(from);
        check(position, len)?;
        if position == len {
            return Ok(self.len_in(to));
        }
        // Each character takes one position in both units.
        if len == self.len() && len == self.len_in(to) {
            return Ok(position);
        }
        let (text, offset, mut converted) = self.order().span_at(position, from, to);
        let mut rest = usize::from(offset);
        for character in text.chars() {
            if rest < from.width(character) {
                break;
            }
            rest -= from.width(character);
            converted += to.width(character);
        }
        match (rest, from) {
            (0, _) => Ok(converted),
            (_, Unit::Utf16) => Err(PositionError::SplitSurrogatePair { position }),
            _ => Err(PositionError::InsideCharacter { position }),
        }
    }

    /// Returns a cursor at `position`, which follows a neighbouring character as the text changes.
    /// `bias` selects the character before or after the position.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if the position is beyond the end of the text.
    pub fn cursor(&self, position: usize, bias: Bias) -> Result<Cursor, PositionError> {
        check(position, self.len())?;
        let index = match bias {
            Bias::Left => position.checked_sub(1),
            Bias::Right => (position < self.len()).then_some(position),
        };
        let character = index.map(|index| self.order().node_at(index));
        Ok(Cursor { character, bias })
    }

    /// Returns the current position of `cursor`, in characters.
    ///
    /// Returns `None` if this replica has not received the cursor's character yet, or if the whole
    /// text was removed from its map or list after the cursor was created.
    pub fn resolve(&self, cursor: Cursor) -> Option<usize> {
        let is_after = cursor.bias == Bias::Left;
        let Some(character) = cursor.character else {
            return Some(if is_after { 0 } else { self.len() });
        };
        let (position, is_visible) = self.order().position_of(character)?;
        Some(position + usize::from(is_after && is_visible))
    }

    pub(super) fn order(&self) -> &Order {
        self.form.order()
    }

    /// Returns `true` if the nodes may have changed their order since the previous call. An index
    /// of cursors calls this before and after each change of the text.
    pub(super) fn take_reordered(&mut self) -> bool {
        let order = self.form.built_order();
        order.is_none_or(|it| core::mem::take(&mut it.is_new))
    }
}

impl Edit<'_, Text> {
    /// Makes the text equal to `text`. Only the characters that differ change, so cursors and
    /// concurrent edits elsewhere keep their places.
    ///
    /// If inserting and deleting at most 256 characters is enough, this makes the smallest possible
    /// edit. Otherwise the old and new texts are aligned at their unique words, and passages with
    /// little in common are replaced. For n characters this takes O(n log n) time and O(n) memory,
    /// so prefer [`splice`](Self::splice) if you know the position. Derive `text` from the current
    /// text: an older copy reverts the edits that have arrived since.
    ///
    /// ```
    /// # use crdt::{CausalReplica, ObjectId, ReplicaId, Text};
    /// let replica = |id| CausalReplica::<Text>::new(ObjectId(1), ReplicaId(id));
    /// let mut a = replica(1);
    /// let mut b = replica(2);
    /// b.join(&a.change(|text| text.set("buy tea")))?;
    /// let _ = a.change(|text| text.set("Buy tea!"));
    /// a.join(&b.change(|text| text.set("buy green tea")))?;
    /// assert_eq!(a.state().store().to_string(), "Buy green tea!");
    /// # Ok::<(), crdt::causal::IdentityReused>(())
    /// ```
    #[doc(alias("update", "diff"))]
    pub fn set(&mut self, text: &str) {
        let old: Vec<char> = self.chars().collect();
        let new: Vec<char> = text.chars().collect();
        for hunk in hunks(&old, &new, |character| !character.is_alphanumeric()) {
            self.replace(hunk.old, &String::from_iter(&new[hunk.new]));
        }
    }

    /// Replaces the characters in `range` with `text`.
    ///
    /// The range refers to the current text. Inside
    /// [`change_seen`](crate::CausalReplica::change_seen), which edits on behalf of an earlier
    /// read, characters that the read did not include are not removed. They follow the inserted
    /// text.
    ///
    /// # Errors
    /// [`PositionError`] if the range is reversed or extends beyond the end of the text.
    pub fn splice(
        &mut self,
        range: impl RangeBounds<usize>,
        text: &str,
    ) -> Result<(), PositionError> {
        let range = check_range(&range, self.len())?;
        self.replace(range, text);
        Ok(())
    }

    /// Replaces `range`, which is counted in `unit`, with `text`. See [`splice`](Self::splice).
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
        self.replace(range, text);
        Ok(())
    }

    /// Inserts `text` before the character at `position`.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if the position is beyond the end of the text.
    pub fn insert(&mut self, position: usize, text: &str) -> Result<(), PositionError> {
        self.splice(position..position, text)
    }

    /// Appends `text`.
    pub fn push_str(&mut self, text: &str) {
        self.insert_at(self.len(), text);
    }

    /// Removes the characters in `range`.
    ///
    /// Inside [`change_seen`](crate::CausalReplica::change_seen), which edits on behalf of an
    /// earlier read, characters that the read did not include stay.
    ///
    /// # Errors
    /// [`PositionError`] if the range is reversed or extends beyond the end of the text.
    pub fn remove(&mut self, range: impl RangeBounds<usize>) -> Result<(), PositionError> {
        self.splice(range, "")
    }

    #[inline]
    fn replace(&mut self, Range { start, end }: Range<usize>, text: &str) {
        if start < end {
            self.remove_at(start, end - start);
        }
        if !text.is_empty() {
            self.insert_at(start, text);
        }
    }
}

impl Cell for Text {
    forward_store!(decoded cell);

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }
}

impl Clear for Text {}

impl Crdt for Text {
    fn locate(&self, dots: &crate::causal::CausalContext, paths: &mut Paths) {
        #[cfg(feature = "json")]
        paths.record_orphans(|| self.order().has_orphans());
        if has_any(self, dots) {
            paths.record();
        }
    }
}

impl Generate for Text {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let start = choices.pick(edit.len() + 1);
        let end = edit.len().min(start + [0, 0, 1, 3][choices.pick(4)]);
        let text = if start < end && choices.pick(2) == 0 {
            ""
        } else {
            <&str>::sample(choices)
        };
        edit.replace(start..end, text);
    }
}

impl Default for Text {
    #[inline]
    fn default() -> Self {
        Self {
            form: Form::Plain(Runs::default(), Lazy::new()),
            restored: Restored::default(),
            len: 0,
        }
    }
}

impl PartialEq for Text {
    /// Compares the events. Two texts that read the same can have different events.
    fn eq(&self, other: &Self) -> bool {
        live_digest(self) == live_digest(other) && self.form == other.form
    }
}

impl Eq for Text {}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        live_digest(self).hash(state);
        self.form.runs().for_each(|run| run.hash(state));
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if wants_contents(f) {
            return alloc::format!("{self}").fmt(f);
        }
        f.debug_tuple("Text").field(&self.form.to_runs()).finish()
    }
}

impl fmt::Display for Text {
    /// Writes the characters. Width and precision apply as they do for `str`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match f.width().or(f.precision()) {
            Some(_) => f.pad(&self.chunks().collect::<String>()),
            None => self.chunks().try_for_each(|chunk| f.write_str(chunk)),
        }
    }
}
