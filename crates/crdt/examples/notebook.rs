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
use std::path::PathBuf;

use crdt::sequence::Unit;
use crdt::{Crdt, Doc, Register, RichText, Tree, Value};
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
}

struct App {
    notes: Doc<Tree<Note>>,
    /// What the editor shows. Only patches change it.
    buffer: serde_json::Value,
    path: PathBuf,
}

impl App {
    fn new(notes: Doc<Tree<Note>>, path: PathBuf) -> Result<Self> {
        let mut app = Self {
            notes,
            buffer: serde_json::Value::Null,
            path,
        };
        app.refresh()?;
        Ok(app)
    }

    /// Brings the buffer and the file up to date. Call this after each local or remote change.
    fn refresh(&mut self) -> Result {
        for patch in self.notes.patches_in(Unit::Utf16)? {
            patch.apply(&mut self.buffer)?;
        }
        let path = &self.path;
        let len = fs::metadata(path).map_or(0, |file| file.len());
        let read = || -> Result<Vec<u8>> { Ok(fs::read(path)?) };
        self.notes.autosave(len, read, |chunk| {
            let write = |mut to: File| to.write_all(&chunk.bytes).and_then(|()| to.sync_data());
            if chunk.is_whole {
                let temporary = path.with_extension("new");
                write(File::create(&temporary)?)?;
                fs::rename(temporary, path)?; // on Unix, then fsync the directory
            } else {
                write(File::options().append(true).open(path)?)?;
            }
            Ok(())
        })
    }
}

fn main() -> Result {
    let mut notes = Doc::<Tree<Note>>::new()?;
    let setup = notes.document_mut(); // its changes are not undo steps
    let (home, ()) = setup.change(|tree| tree.push(None, |it| it.title().set("Home")))?;
    let (trash, ()) = setup.change(|tree| tree.push(None, |it| it.title().set("Trash")))?;
    let (list, ()) = setup.change(|tree| tree.push(Some(home), |it| it.body().set("buy ")))?;
    let path = std::env::temp_dir().join(format!("{}.notes", notes.id()));
    let mut ada = App::new(notes, path.clone())?;

    // Ada types a word, which is one undo step.
    for key in ["t", "e", "a"] {
        ada.notes
            .amend(|tree| tree.update(list, |note| note.body().push_str(key)))?;
        ada.refresh()?;
        println!("typed {key}: {} bytes saved", fs::metadata(&path)?.len());
    }

    // She deletes the folder while Ben edits the note in it. Unlike a removal, a move to the trash
    // would also keep a note that Ben moves out of the folder.
    let mut ben = Doc::<Tree<Note>>::open(&fs::read(&path)?)?;
    ada.notes
        .change(|tree| tree.move_node(home, Some(trash), 0))?;
    ben.change(|tree| {
        tree.update(list, |note| {
            let reason = "the shop is closed".into();
            note.status().set(Status::Blocked { reason });
            note.body().format(0..3, "bold", true)
        })
    })??;
    ada.notes.merge(&ben.save()?)?;

    // She undoes both of her steps. Ben's edits stay.
    while ada.notes.undo() {
        ada.refresh()?;
    }
    let note = &ada.buffer["nodes"][list.to_string()]["value"];
    println!("the editor shows {note}");
    let ops = json!([{"insert": "buy", "attributes": {"bold": true}}, {"insert": " "}]);
    assert_eq!(note["body"]["ops"], ops);
    assert_eq!(note["status"]["Blocked"]["reason"], "the shop is closed");
    assert_eq!(ada.notes.parent(home), None);

    let restarted = App::new(Doc::open(&fs::read(&path)?)?, path.clone())?;
    assert_eq!(restarted.buffer, ada.buffer);
    Ok(fs::remove_file(path)?)
}
