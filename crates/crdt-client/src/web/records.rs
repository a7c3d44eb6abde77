//! The exports of `RecordJson`, and of a `Tree` of it.

use crdt::causal::Dot;
use crdt::json::JsonError;
use crdt::{Document, Edit, ObjectId, RecordJson, Text, Tree};
use serde_json::Value;
use std::borrow::Cow;
use std::ops::Range;

use super::texts::{Edited, Texts, text_of};
use super::{Arguments, Exports, Failure};

type Nodes = Tree<RecordJson>;
type Change<'a> = &'a mut dyn FnMut(&mut Edit<'_, RecordJson>, &str) -> Result<(), JsonError>;

/// What `export_document!(RecordJson)` exports.
pub const RECORD_JSON: Exports<RecordJson> = Exports {
    texts: &[(&[], Texts::text_at, Texts::splice)],
    edits: &[
        ("set", set),
        ("setText", set_text),
        ("remove", remove),
        ("insert", insert),
        ("push", push),
        ("moveItem", move_item),
    ],
};

/// What `export_document!(Tree)` exports.
pub const TREE: Exports<Nodes> = Exports {
    texts: &[(&[], Texts::text_at, Texts::splice)],
    edits: &[
        ("set", set),
        ("setText", set_text),
        ("remove", remove),
        ("insert", insert),
        ("push", push),
        ("moveItem", move_item),
        ("addNode", add_node),
        ("moveNode", move_node),
        ("removeNode", remove_node),
    ],
};

/// A type that holds `RecordJson` values.
trait Records: Sized {
    /// Calls `change` with the record that `pointer` leads into, and with the rest of the pointer.
    fn edit(edit: &mut Edit<'_, Self>, pointer: &str, change: Change<'_>) -> Edited;
}

impl Records for RecordJson {
    fn edit(edit: &mut Edit<'_, Self>, pointer: &str, change: Change<'_>) -> Edited {
        Ok(change(edit, pointer)?)
    }
}

impl Records for Nodes {
    fn edit(edit: &mut Edit<'_, Self>, pointer: &str, change: Change<'_>) -> Edited {
        let (id, rest) = split(pointer).ok_or_else(|| {
            format!("the pointer {pointer:?} does not start with /nodes/ID/value")
        })?;
        Ok(edit.update(id, |record| change(record, rest))??)
    }
}

impl Texts for RecordJson {
    fn text_at(&self, pointer: &str) -> Option<Cow<'_, Text>> {
        let plain = || Some(Cow::Owned(text_of(self.get(pointer)?.as_str()?)));
        self.text(pointer).map(Cow::Borrowed).or_else(plain)
    }

    fn splice(edit: &mut Edit<'_, Self>, at: &str, range: Range<usize>, text: &str) -> Edited {
        Ok(edit.splice(at, range, text)?)
    }
}

impl Texts for Nodes {
    fn text_at(&self, pointer: &str) -> Option<Cow<'_, Text>> {
        let (id, rest) = split(pointer)?;
        self.get(id)?.text_at(rest)
    }

    fn splice(edit: &mut Edit<'_, Self>, at: &str, range: Range<usize>, text: &str) -> Edited {
        Self::edit(edit, at, &mut |it, at| it.splice(at, range.clone(), text))
    }
}

/// Splits a pointer into the view of a tree after the value of a node. The `~` in an ID may be
/// escaped, as in patches, or not. An ID has eight digits after it, so the two forms differ.
fn split(pointer: &str) -> Option<(Dot, &str)> {
    let (id, rest) = pointer.strip_prefix("/nodes/")?.split_once("/value")?;
    let is_escaped = id.split(['~', '.']).nth(1).is_some_and(|low| low.len() > 8);
    let id = id.replacen("~0", "~", usize::from(is_escaped));
    Some((id.parse().ok()?, rest))
}

fn set<T: Records>(edit: &mut Edit<'_, T>, arguments: &mut Arguments) -> Edited {
    let pointer: String = arguments.take("pointer")?;
    let value = arguments.take_last("value")?;
    T::edit(edit, &pointer, &mut |it, at| it.set(at, &value))
}

fn set_text<T: Records>(edit: &mut Edit<'_, T>, arguments: &mut Arguments) -> Edited {
    let pointer: String = arguments.take("pointer")?;
    let text: String = arguments.take_last("text")?;
    T::edit(edit, &pointer, &mut |it, at| it.set_text(at, &text))
}

fn remove<T: Records>(edit: &mut Edit<'_, T>, arguments: &mut Arguments) -> Edited {
    let pointer: String = arguments.take_last("pointer")?;
    T::edit(edit, &pointer, &mut |it, at| it.remove(at))
}

fn insert<T: Records>(edit: &mut Edit<'_, T>, arguments: &mut Arguments) -> Edited {
    let pointer: String = arguments.take("array")?;
    let index = arguments.take("index")?;
    let value = arguments.take_last("value")?;
    T::edit(edit, &pointer, &mut |it, at| it.insert(at, index, &value))
}

fn push<T: Records>(edit: &mut Edit<'_, T>, arguments: &mut Arguments) -> Edited {
    let pointer: String = arguments.take("array")?;
    let value = arguments.take_last("value")?;
    T::edit(edit, &pointer, &mut |it, at| it.push(at, &value))
}

fn move_item<T: Records>(edit: &mut Edit<'_, T>, arguments: &mut Arguments) -> Edited {
    let pointer: String = arguments.take("item")?;
    let to = arguments.take_last("to")?;
    T::edit(edit, &pointer, &mut |it, at| it.move_item(at, to))
}

fn add_node(tree: &mut Edit<'_, Nodes>, arguments: &mut Arguments) -> Edited {
    let parent = parent(arguments)?;
    let value: Value = arguments.take("value")?;
    let index: Option<usize> = arguments.take_last("index")?;
    let index = index.unwrap_or_else(|| tree.children(parent).count());
    // A refused value must leave no node.
    let mut trial = Document::<RecordJson>::new_with_random(ObjectId(0), 0);
    trial.change(|it| it.set("", &value))?;
    let (id, written) = tree.insert(parent, index, |it| it.set("", &value))?;
    arguments.result = id.to_string().into();
    Ok(written?)
}

fn move_node(tree: &mut Edit<'_, Nodes>, arguments: &mut Arguments) -> Edited {
    let id = node_id(&arguments.take::<String>("id")?)?;
    let parent = parent(arguments)?;
    let index: Option<usize> = arguments.take_last("index")?;
    let index = index.unwrap_or_else(|| tree.children(parent).filter(|it| *it != id).count());
    Ok(tree.move_node(id, parent, index)?)
}

fn remove_node(tree: &mut Edit<'_, Nodes>, arguments: &mut Arguments) -> Edited {
    let id = node_id(&arguments.take_last::<String>("id")?)?;
    Ok(tree.remove(id)?)
}

fn parent(arguments: &mut Arguments) -> Result<Option<Dot>, Failure> {
    let parent: Option<String> = arguments.take("parent")?;
    parent.as_deref().map(node_id).transpose()
}

fn node_id(text: &str) -> Result<Dot, Failure> {
    let advice = "use a key of `value.nodes`";
    Ok(text
        .parse()
        .or(Err(format!("{text:?} is not the ID of a node; {advice}")))?)
}
