//! A formatted text. Its view is an array of Quill operations. All characters are ASCII.

use crdt::{Edit, RichText, view::View as _};
use loro::{LoroDoc, TextDelta, ToJson as _};
use serde::Deserialize;
use serde_json::{Value, json};
use std::ops::Range;
use yrs::types::{Attrs, Delta, text::YChange};
use yrs::{Any, In, Text as _, TextRef, Transaction, TransactionMut};

use super::Script;
use crate::Fallible;
use crate::app::{ROOT, Workload};
use crate::random::Random;

const BOLD_WORD_LEN: usize = 5;

pub enum NoteEdit {
    Type(usize, String),
    Delete(Range<usize>),
    /// Sets a format, or removes it if the value is null.
    Format(Range<usize>, &'static str, Value),
    /// An array of Quill operations that insert or delete.
    Delta(Value),
}

#[derive(Default)]
pub struct Note;

impl Workload for Note {
    type Edit = NoteEdit;
    type Ours = RichText;
    type Yrs = TextRef;

    fn edit_ours(&mut self, text: &mut Edit<'_, RichText>, edit: &NoteEdit) -> Fallible<()> {
        match edit {
            NoteEdit::Type(at, typed) => text.insert(*at, typed)?,
            NoteEdit::Delete(range) => text.remove(range.clone())?,
            NoteEdit::Format(range, key, value) => {
                text.format(range.clone(), key, value.clone())?
            }
            NoteEdit::Delta(ops) => text.apply_delta(ops)?,
        }
        Ok(())
    }

    fn edit_yrs(text: &TextRef, txn: &mut TransactionMut, edit: &NoteEdit) -> Fallible<()> {
        match edit {
            NoteEdit::Type(at, typed) => text.insert(txn, *at as u32, typed),
            NoteEdit::Delete(range) => {
                text.remove_range(txn, range.start as u32, range.len() as u32)
            }
            NoteEdit::Format(range, key, value) => {
                let format = Attrs::from([((*key).into(), Any::deserialize(value)?)]);
                text.format(txn, range.start as u32, range.len() as u32, format);
            }
            NoteEdit::Delta(ops) => {
                let delta: Fallible<Vec<_>> = operations(ops).map(yrs_operation).collect();
                text.apply_delta(txn, delta?);
            }
        }
        Ok(())
    }

    fn edit_loro(&mut self, doc: &LoroDoc, edit: &NoteEdit) -> Fallible<()> {
        let text = doc.get_text(ROOT);
        match edit {
            NoteEdit::Type(at, typed) => text.insert(*at, typed)?,
            NoteEdit::Delete(range) => text.delete(range.start, range.len())?,
            NoteEdit::Format(range, key, Value::Null) => text.unmark(range.clone(), key)?,
            NoteEdit::Format(range, key, value) => {
                text.mark(range.clone(), key, loro::LoroValue::deserialize(value)?)?;
            }
            NoteEdit::Delta(ops) => text.apply_delta(&Vec::<TextDelta>::deserialize(ops)?)?,
        }
        Ok(())
    }

    fn view_ours(text: &RichText) -> Fallible<Value> {
        Ok(text.to_json()?["ops"].take())
    }

    fn view_yrs(text: &TextRef, txn: &Transaction) -> Value {
        let spans = text.diff(txn, YChange::identity).into_iter();
        spans
            .map(
                |span| json!({"insert": span.insert.to_string(txn), "attributes": span.attributes}),
            )
            .collect()
    }

    fn view_loro(doc: &LoroDoc) -> Fallible<Value> {
        Ok(doc.get_text(ROOT).get_richtext_value().to_json_value())
    }
}

fn operations(ops: &Value) -> impl Iterator<Item = &Value> {
    ops.as_array().into_iter().flatten()
}

fn yrs_operation(op: &Value) -> Fallible<Delta<In>> {
    Ok(match op["insert"].as_str() {
        Some(text) => Delta::Inserted(text.into(), Deserialize::deserialize(&op["attributes"])?),
        None => Delta::Deleted(u32::deserialize(&op["delete"])?),
    })
}

/// Returns the operations that insert `len` characters with evenly spaced bold words.
pub fn page(len: usize, bold_words: usize) -> Vec<Value> {
    let mut random = Random::default();
    let mut ops = Vec::new();
    for _ in 0..bold_words {
        ops.push(json!({"insert": random.prose(BOLD_WORD_LEN), "attributes": {"bold": true}}));
        ops.push(json!({"insert": random.prose(len / bold_words - BOLD_WORD_LEN)}));
    }
    ops
}

/// A person who types, deletes and formats near a moving caret. Each keystroke is one edit.
#[derive(Clone)]
pub struct Writer {
    random: Random,
    steady_len: usize,
    len: usize,
    caret: usize,
    /// The characters that remain of the current burst.
    burst: String,
    backspaces: usize,
}

impl Writer {
    /// Starts in the middle of a text of `len` characters.
    pub fn new(len: usize) -> Self {
        Self {
            random: Random::default(),
            steady_len: len,
            len,
            caret: len / 2,
            burst: String::new(),
            backspaces: 0,
        }
    }

    fn move_caret(&mut self) {
        self.caret = match self.random.below(10) {
            0 => self.random.below(self.len),
            1..4 => (self.caret + self.random.below(81))
                .saturating_sub(40)
                .min(self.len),
            _ => self.caret,
        };
    }

    fn start_burst(&mut self) {
        let len = 3 + self.random.below(18);
        self.burst = self.random.prose(len);
    }

    /// Returns a range at the caret, with a random one of `lengths`.
    fn select(&mut self, lengths: Range<usize>) -> Range<usize> {
        let len = lengths.start + self.random.below(lengths.len());
        let start = self.caret.saturating_sub(len);
        start..start + len
    }

    fn delete(&mut self, lengths: Range<usize>) -> NoteEdit {
        let range = self.select(lengths);
        self.len -= range.len();
        self.caret = range.start;
        NoteEdit::Delete(range)
    }

    fn format(&mut self, is_removal: bool) -> NoteEdit {
        let key = ["bold", "italic", "link"][self.random.below(3)];
        let value = if is_removal {
            Value::Null
        } else if key == "link" {
            format!("https://example.com/{}", self.random.below(100_000)).into()
        } else {
            true.into()
        };
        NoteEdit::Format(self.select(4..21), key, value)
    }
}

impl Script for Writer {
    type Edit = NoteEdit;

    fn fill(view: &Value) -> Vec<NoteEdit> {
        vec![NoteEdit::Delta(view.clone())]
    }

    /// Returns the plain text. The libraries differ in which formats typed text inherits.
    fn comparable(view: &Value) -> Value {
        let spans = operations(view).filter_map(|op| op["insert"].as_str());
        spans.collect::<String>().into()
    }

    fn next_edit(&mut self) -> NoteEdit {
        while self.burst.is_empty() && self.backspaces == 0 {
            self.move_caret();
            if self.len > self.steady_len + 40 {
                return self.delete(20..81);
            }
            match self.random.below(100) {
                0..45 => self.start_burst(),
                45..65 => self.backspaces = 1 + self.random.below(4),
                65..75 => return self.delete(3..9),
                75..92 => return self.format(false),
                _ => return self.format(true),
            }
        }
        if self.backspaces > 0 {
            self.backspaces -= 1;
            return self.delete(1..2);
        }
        self.next_timed_edit()
    }

    /// Returns a keystroke that types one character.
    fn next_timed_edit(&mut self) -> NoteEdit {
        if self.burst.is_empty() {
            self.move_caret();
            self.start_burst();
        }
        let edit = NoteEdit::Type(self.caret, self.burst.remove(0).into());
        self.caret += 1;
        self.len += 1;
        edit
    }
}
