//! A document for JavaScript, with its history, its patches and its chunks.

use crdt::document::SavePoint;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{Synced, object_id};
use crdt::sequence::{Bias, Unit};
use crdt::undo::Undo;
use crdt::view::View;
use crdt::{Doc, Document, Edit, Text};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use wasm_bindgen::prelude::wasm_bindgen;

use super::device::Link;
use super::texts::{Edited, inside};
use super::{Failure, marks};
use crate::advice::advice;

type ReadText<T> = for<'a> fn(&'a T, &str) -> Option<Cow<'a, Text>>;
type SpliceText<T> = fn(&mut Edit<'_, T>, &str, Range<usize>, &str) -> Edited;
type NamedEdit<T> = fn(&mut Edit<'_, T>, &mut Arguments) -> Edited;

/// The text fields and edit functions that `export_document!` exposes to JavaScript for a type.
pub struct Exports<T: 'static> {
    /// For each field in the macro's `texts` list: its path, and functions to read and splice it.
    pub texts: &'static [(&'static [&'static str], ReadText<T>, SpliceText<T>)],
    pub edits: &'static [(&'static str, NamedEdit<T>)],
}

/// The remaining arguments of a call from JavaScript.
pub struct Arguments {
    rest: std::vec::IntoIter<Value>,
    /// What an edit returns.
    pub(super) result: Value,
}

/// A document of any exported type.
#[wasm_bindgen(js_name = CrdtContent)]
pub struct Content(Box<dyn Untyped>, Link);

trait Untyped {
    fn call(&mut self, method: &str, arguments: &mut Arguments) -> Result<Value, Failure>;
    fn save(&self) -> Result<Vec<u8>, Failure>;
    fn restore(&mut self, version: &[u8]) -> Edited;
    fn view(&self, version: &[u8], to: Option<Vec<u8>>, random: u64) -> Result<Value, Failure>;
    fn merge(&mut self, chunks: &[u8], is_all: bool, marks: u8) -> Edited;
    fn next_chunk(&mut self, compact: bool) -> Result<Option<Vec<u8>>, Failure>;
}

struct Typed<T: 'static> {
    synced: Rc<RefCell<Synced<Doc<T>>>>,
    exports: Exports<T>,
    /// The save point, and the size of the chunks that it counts.
    saved: (SavePoint, usize),
}

impl<T: DocumentType + View + Undo> Exports<T> {
    /// Opens a document from its locally saved chunks, or creates an empty one if there are none.
    ///
    /// `marks` has the bits of the marks that were saved with `chunks`.
    pub fn open(
        self,
        name: &str,
        random: u64,
        chunks: &[u8],
        marks: u8,
    ) -> Result<Content, Failure> {
        let mut document = match chunks {
            [] => Document::<T>::new_with_random(object_id(name), random),
            _ => Document::open_with_random(chunks, random)
                .map_err(|cause| format!("{cause}; {}", advice(&cause)))?,
        };
        if document.id() != object_id(name) {
            return Err("the local copy belongs to another document".into());
        }
        let marks = (!chunks.is_empty()).then(|| marks::decode(marks));
        let saved = (document.resume_saving(chunks)?, chunks.len());
        let mut document = Doc::from(document);
        // Later patches start from here. Reading the value reports an error again.
        let _whole_view = document.patches_in(Unit::Utf16);
        let synced = Synced::new(name, document, marks)?;
        let typed = Typed {
            exports: self,
            saved,
            synced: Rc::new(RefCell::new(synced)),
        };
        let link = Link(typed.synced.clone());
        Ok(Content(Box::new(typed), link))
    }

    fn text<'a>(&self, state: &'a T, pointer: &str) -> Result<Cow<'a, Text>, Failure> {
        let mut texts = self.texts.iter();
        let text = texts.find_map(|(fields, read, _)| read(state, inside(pointer, fields)?));
        Ok(text.ok_or_else(|| format!("the document has no editable text at \"{pointer}\""))?)
    }

    fn splice(&self, edit: &mut Edit<'_, T>, arguments: &mut Arguments) -> Edited {
        let pointer: String = arguments.take("pointer")?;
        let text = self.text(edit, &pointer)?;
        let range = arguments.position("from", &text)?..arguments.position("to", &text)?;
        let inserted: String = arguments.take("text")?;
        let mut texts = self.texts.iter();
        let found = texts.find_map(|it| Some((it.2, inside(&pointer, it.0)?)));
        found.map_or(Ok(()), |(splice, at)| splice(edit, at, range, &inserted))
    }

    /// Runs the edit that the next argument names. `null` stands for a splice.
    fn edit(&self, edit: &mut Edit<'_, T>, arguments: &mut Arguments) -> Edited {
        let name: Value = arguments.take("name")?;
        match self.edits.iter().find(|it| name == it.0) {
            Some((_, run)) => run(edit, arguments),
            None => self.splice(edit, arguments),
        }
    }
}

impl Arguments {
    /// Deserialises the next argument, or `null` if none is left. Error messages call it `name`.
    pub fn take<A: DeserializeOwned>(&mut self, name: &str) -> Result<A, Failure> {
        let value = serde_json::from_value(self.rest.next().unwrap_or_default());
        Ok(value.map_err(|error| format!("the argument `{name}` is invalid: {error}"))?)
    }

    /// Returns an error if JavaScript passed more arguments than the edit function has read.
    pub fn finish(&mut self) -> Edited {
        (self.rest.next()).map_or(Ok(()), |_| Err("the edit has too many arguments".into()))
    }

    pub(super) fn take_last<A: DeserializeOwned>(&mut self, name: &str) -> Result<A, Failure> {
        let last = self.take(name)?;
        self.finish()?;
        Ok(last)
    }

    fn position(&mut self, name: &str, text: &Text) -> Result<usize, Failure> {
        Ok(text.convert(self.take(name)?, Unit::Utf16, Unit::Char)?)
    }
}

#[wasm_bindgen(js_class = CrdtContent)]
impl Content {
    pub fn link(&self) -> Link {
        self.1.clone()
    }

    /// Calls a method with a JSON array of arguments, and returns JSON.
    pub fn call(&mut self, method: &str, arguments: &str) -> Result<String, Failure> {
        let Value::Array(arguments) = arguments.parse()? else {
            return Err("the arguments must be an array".into());
        };
        let arguments = &mut Arguments {
            rest: arguments.into_iter(),
            result: Value::Null,
        };
        Ok(self.0.call(method, arguments)?.to_string())
    }

    pub fn save(&self) -> Result<Vec<u8>, Failure> {
        self.0.save()
    }

    pub fn restore(&mut self, version: &[u8]) -> Result<(), Failure> {
        self.0.restore(version)
    }

    /// Returns the value of a saved version as JSON, or its patches towards the version `to`.
    pub fn view(
        &self,
        version: &[u8],
        to: Option<Vec<u8>>,
        random: u64,
    ) -> Result<String, Failure> {
        Ok(self.0.view(version, to, random)?.to_string())
    }

    /// Merges chunks from local storage into the document.
    ///
    /// Set `is_all` if `chunks` contains every stored chunk of the document. `marks` has the bits of
    /// the new chunks' marks.
    pub fn merge(&mut self, chunks: &[u8], is_all: bool, marks: u8) -> Result<(), Failure> {
        self.0.merge(chunks, is_all, marks)
    }

    /// Encodes the unsaved changes as a chunk, or returns `None` if there is nothing to save.
    ///
    /// One extra byte follows the chunk: 1 if the chunk contains the whole document, otherwise 0.
    /// If saving the chunk fails, pass all stored chunks to `merge` before calling this again.
    pub fn next_chunk(&mut self, compact: bool) -> Result<Option<Vec<u8>>, Failure> {
        self.0.next_chunk(compact)
    }
}

impl<T: DocumentType + View + Undo> Untyped for Typed<T> {
    fn call(&mut self, method: &str, arguments: &mut Arguments) -> Result<Value, Failure> {
        let document = &mut self.synced.borrow_mut().document;
        // One type for all three uses keeps the module small.
        let edit: &mut dyn FnMut(&mut Edit<'_, T>) -> Result<Value, Failure> = &mut |edit| {
            self.exports.edit(edit, arguments)?;
            Ok(arguments.result.take())
        };
        Ok(match method {
            "step" => document.change(edit)?,
            "amend" => document.amend(edit)?,
            "skip" => document.document_mut().change(edit)?,
            "lastStep" => document.__last_step().into(),
            "undo" | "redo" => {
                let steps: Value = arguments.take("steps")?;
                let chooses = |id: u32| steps.as_array().is_none_or(|it| it.contains(&id.into()));
                document.__travel(method == "redo", &chooses).into()
            }
            "canUndo" => document.can_undo().into(),
            "canRedo" => document.can_redo().into(),
            "edits" => self.exports.edits.iter().map(|it| it.0).collect(),
            "sizes" => {
                let sizes = document.encoded_sizes()?;
                json!({"contentBytes": sizes.content_bytes, "historyBytes": sizes.history_bytes})
            }
            "value" => T::to_json(document)?,
            "fillTemplate" => {
                let template: Value = arguments.take("template")?;
                document.fill_template(&template).map(Value::from)?
            }
            "fillFrozenTemplate" => {
                let frozen: Vec<u8> = arguments.take("template")?;
                document.fill_frozen_template(&frozen).map(Value::from)?
            }
            "patches" => serde_json::to_value(document.patches_in(Unit::Utf16)?)?,
            _ => {
                let pointer: String = arguments.take("pointer")?;
                read_text(&*self.exports.text(document, &pointer)?, method, arguments)?
            }
        })
    }

    fn save(&self) -> Result<Vec<u8>, Failure> {
        Ok(self.synced.borrow().document.save()?)
    }

    fn restore(&mut self, version: &[u8]) -> Edited {
        Ok(self.synced.borrow_mut().document.restore_version(version)?)
    }

    fn view(&self, version: &[u8], to: Option<Vec<u8>>, random: u64) -> Result<Value, Failure> {
        let version = Document::<T>::open_with_random(version, random)?;
        let Some(to) = to else {
            return Ok(T::to_json(&version)?);
        };
        let to = Document::open_with_random(&to, random)?;
        Ok(serde_json::to_value(version.patches_to(&to, Unit::Utf16)?)?)
    }

    fn merge(&mut self, chunks: &[u8], is_all: bool, marks: u8) -> Edited {
        let mut merge = |doc: &mut Doc<T>| {
            let document = doc.document_mut();
            if is_all {
                self.saved = (document.resume_saving(chunks)?, chunks.len());
            } else if !chunks.is_empty() {
                document.merge(chunks)?;
            }
            Ok(())
        };
        let mut synced = self.synced.borrow_mut();
        let marks = marks::decode(marks);
        if !marks.is_unconfirmed {
            return synced.merge_received(merge);
        }
        merge(&mut synced.document)?;
        // The edits need a confirmation even if a node has already passed them on.
        synced.count_edit(marks.is_withheld);
        Ok(())
    }

    fn next_chunk(&mut self, compact: bool) -> Result<Option<Vec<u8>>, Failure> {
        let saved = self.saved.0;
        let len = if compact { 0 } else { self.saved.1 };
        let synced = self.synced.borrow();
        let document = synced.document.document();
        let Some(mut chunk) = document.changes_since(saved, len as u64)? else {
            return Ok(None);
        };
        let kept = if chunk.is_whole { 0 } else { len };
        self.saved = (chunk.saved, kept + chunk.bytes.len());
        chunk.bytes.push(chunk.is_whole.into());
        Ok(Some(chunk.bytes))
    }
}

/// A cursor is JSON in a string, because JavaScript would round its 64-bit numbers.
fn read_text(text: &Text, method: &str, arguments: &mut Arguments) -> Result<Value, Failure> {
    Ok(match method {
        "text" => text.to_string().into(),
        "cursor" => {
            let cursor = text.cursor(arguments.position("position", text)?, Bias::Left)?;
            serde_json::to_value(cursor)?.to_string().into()
        }
        "resolve" => {
            let cursor = serde_json::from_value(arguments.take::<String>("cursor")?.parse()?)?;
            let to_utf16 = |at| text.convert(at, Unit::Char, Unit::Utf16).ok();
            text.resolve(cursor).and_then(to_utf16).into()
        }
        _ => return Err(format!("a document has no method `{method}`").into()),
    })
}
