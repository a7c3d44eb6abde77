//! Edits that together use every field of a [`RichNote`].

use crdt::Document;
use crdt::undo::History;
use serde_json::json;

use super::{RichNote, RichNoteEdit as _, TestResult, page};

type RichEdit = fn(&mut Document<RichNote>) -> TestResult;

pub(crate) const RICH_EDITS: [RichEdit; 5] = [
    fill_template,
    undo_removal,
    move_node,
    format_text,
    nest_json,
];

pub(crate) fn fill_template(note: &mut Document<RichNote>) -> TestResult {
    Ok(note.fill_template(&json!({"body": page(""), "tags": ["template"]}))?)
}

fn undo_removal(note: &mut Document<RichNote>) -> TestResult {
    let mut history = History::new(note)?;
    history.change(note, |it| it.body().remove(10..20))?;
    history.undo(note);
    Ok(())
}

fn move_node(note: &mut Document<RichNote>) -> TestResult {
    let mut add = |title| note.change(|it| it.outline().push(None, |it| it.set(title)));
    let parent = add("parent")?.0;
    let child = add("child")?.0;
    let removed = add("removed")?.0;
    note.change(|it| it.outline().move_node(child, Some(parent), 0))?;
    Ok(note.change(|it| it.outline().remove(removed))?)
}

fn format_text(note: &mut Document<RichNote>) -> TestResult {
    note.change(|it| it.summary().push_str("buy 🍵 tea"));
    Ok(note.change(|it| it.summary().format(4..7, "bold", true))?)
}

/// Nests deeper than any format but the compact one allows.
fn nest_json(note: &mut Document<RichNote>) -> TestResult {
    let deep = (0..60).fold(json!(1.5), |inner, _| json!({"a": [inner]}));
    Ok(note.change(|it| it.settings().set("", &deep))?)
}
