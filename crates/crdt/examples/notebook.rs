//! A notes application with folders, rich text, autosave, undo and an editor buffer.
//!
//! Run with `cargo run -p crdt --example notebook`.

#![expect(
    clippy::disallowed_macros,
    clippy::disallowed_types,
    reason = "an application prints and saves"
)]

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use crdt::sequence::Unit;
use crdt::view::View as _;
use crdt::{Crdt, Doc, Register, RichText, Tree, Unknown, Value};
use serde_json::json;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Value)]
enum Status {
    Open,
    Blocked { reason: String },
}

/// A folder is a note with children.
#[derive(Crdt)]
struct Note {
    title: Register<String>,
    body: RichText,
    status: Register<Status>,
    rest: Unknown,
}

type Notes = Doc<Tree<Note>>;

/// Brings what the editor shows, and the file, up to date. Call this after each change.
fn refresh(notes: &mut Notes, buffer: &mut serde_json::Value, path: &Path) -> Result {
    for patch in notes.patches_in(Unit::Utf16)? {
        patch.apply(buffer)?;
    }
    let len = fs::metadata(path).map_or(0, |file| file.len());
    let read = || Ok(fs::read(path)?);
    notes.autosave(len, read, |chunk| {
        let write = |mut to: File| to.write_all(&chunk.bytes).and_then(|()| to.sync_data());
        if !chunk.is_whole {
            return Ok(write(File::options().append(true).open(path)?)?);
        }
        write(File::create(path.with_extension("new"))?)?;
        fs::rename(path.with_extension("new"), path)?;
        if cfg!(unix) {
            File::open(path.with_file_name("."))?.sync_all()?;
        }
        Ok(())
    })
}

fn main() -> Result {
    let mut ada = Notes::new()?;
    let setup = ada.document_mut(); // its changes are not undo steps
    let (home, ()) = setup.change(|tree| tree.push(None, |it| it.title().set("Home")))?;
    let (trash, ()) = setup.change(|tree| tree.push(None, |it| it.title().set("Trash")))?;
    let (list, ()) = setup.change(|tree| tree.push(Some(home), |it| it.body().set("buy ")))?;
    let path = std::env::temp_dir().join(format!("{}.notes", ada.id()));
    let mut buffer = serde_json::Value::Null;

    // Ada types a word, which is one undo step.
    for key in ["t", "e", "a"] {
        ada.amend(|tree| tree.update(list, |note| note.body().push_str(key)))?;
        refresh(&mut ada, &mut buffer, &path)?;
        println!("typed {key}: {} bytes saved", fs::metadata(&path)?.len());
    }

    // She deletes the folder while Ben edits the note in it. Unlike a removal, a move to the trash
    // would also keep a note that Ben moves out of the folder.
    let mut ben = Notes::open(&fs::read(&path)?)?;
    ada.change(|tree| tree.move_node(home, Some(trash), 0))?;
    ben.change(|tree| {
        tree.update(list, |note| {
            let reason = "the shop is closed".into();
            note.status().set(Status::Blocked { reason });
            note.body().format(0..3, "bold", true)
        })
    })??;
    ada.merge(&ben.save()?)?;

    // She undoes both of her steps. Ben's edits stay.
    while ada.undo() {
        refresh(&mut ada, &mut buffer, &path)?;
    }
    let note = &buffer["nodes"][list.to_string()]["value"];
    println!("the editor shows {note}");
    let ops = json!([{"insert": "buy", "attributes": {"bold": true}}, {"insert": " "}]);
    assert_eq!(note["body"]["ops"], ops);
    assert_eq!(note["status"]["Blocked"]["reason"], "the shop is closed");
    assert_eq!(ada.parent(home), None);

    let reopened = Notes::open(&fs::read(&path)?)?;
    assert_eq!(reopened.to_json()?, buffer);
    Ok(fs::remove_file(path)?)
}
