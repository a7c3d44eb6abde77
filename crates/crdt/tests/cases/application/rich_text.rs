//! Tests of `RichText`.

mod bytes;
mod freeing;
mod intent;
mod laws;
mod model;
mod quill;
mod scenarios;
mod undo;

use crdt::sequence::{Expand, Unit};
use crdt::view::{Action, Observer, View as _};
use crdt::{CausalReplica, Document, ObjectId, ReplicaId, RichText};
use serde_json::{Value, json};

type Doc = Document<RichText>;

/// Returns two copies of a document. The first has the lower replica ID.
fn copies(content: impl Into<Value>) -> [Doc; 2] {
    let content = content.into();
    [1, 2].map(|id| {
        let mut doc = Doc::new_with_random(ObjectId(1), id);
        doc.fill_template(&content).unwrap();
        doc
    })
}

fn replica(id: u64) -> CausalReplica<RichText> {
    CausalReplica::new(ObjectId(1), ReplicaId(id))
}

/// Merges in both directions, and checks the patches.
fn sync(a: &mut Doc, b: &mut Doc) {
    merge(a, &b.save().unwrap());
    merge(b, &a.save().unwrap());
    assert_eq!(**a, **b);
}

/// Returns the actions of a merge, and checks that they keep the view.
fn merge(doc: &mut Doc, file: &[u8]) -> Vec<Action> {
    let mut view = doc.to_json().unwrap();
    let mut observer = Observer::new(doc, Unit::Utf16);
    doc.merge(file).unwrap();
    let patches = observer.patches(doc).unwrap();
    patches.iter().for_each(|it| it.apply(&mut view).unwrap());
    assert_eq!(view, doc.to_json().unwrap());
    patches.into_iter().map(|patch| patch.action).collect()
}

fn ops(text: &RichText) -> Value {
    text.to_json().unwrap()["ops"].take()
}

/// Returns the text with the keys of its formats, such as `buy <bold,link:tea>`.
fn show(text: &RichText) -> String {
    let show = |op: &Value| {
        let text = op["insert"].as_str().unwrap_or("@");
        op["attributes"].as_object().map_or(text.into(), |it| {
            format!("<{}:{text}>", Vec::from_iter(it.keys().cloned()).join(","))
        })
    };
    ops(text).as_array().unwrap().iter().map(show).collect()
}

fn marks(text: &RichText) -> usize {
    json!(text)[1].as_array().unwrap().len()
}

/// Returns the number of marks without the clock.
fn formats(text: &RichText) -> usize {
    let all = json!(text)[1].take();
    let is_format = |it: &&Value| it[1]["style"]["key"] != "";
    all.as_array().unwrap().iter().filter(is_format).count()
}
