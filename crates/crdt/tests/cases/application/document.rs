//! Tests of `Document`.

mod changes;
mod faults;
mod formats;
mod protocol;
mod schedules;
mod simulation;
mod structs;

use crdt::document::Path;
use crdt::{AddWinsSet, Document, ObjectId, OrMap};

type Tags = OrMap<String, AddWinsSet<String>>;
type Doc = Document<Tags>;

const ID: ObjectId = ObjectId(7);

fn empty() -> Doc {
    Doc::with_id(ID).expect("the system has randomness")
}

/// Returns two synced documents with the key `base`.
fn pair() -> (Doc, Doc) {
    let mut a = empty();
    let mut b = empty();
    add(&mut a, "base", "x");
    sync(&mut a, &mut b);
    (a, b)
}

fn save(doc: &Doc) -> Vec<u8> {
    doc.save().expect("the document is small")
}

fn open(file: &[u8]) -> Doc {
    Doc::open(file).expect("the file is intact")
}

fn add(doc: &mut Doc, key: &str, tag: &str) {
    doc.change(|map| map.update(key.into(), |tags| tags.add(tag.into())));
}

fn remove(doc: &mut Doc, key: &str) {
    doc.change(|map| map.remove(key));
}

fn keys(doc: &Doc) -> Vec<&str> {
    doc.keys().map(String::as_str).collect()
}

fn printed(paths: &[Path]) -> Vec<String> {
    paths.iter().map(Path::to_string).collect()
}

fn poll(doc: &mut Doc, peer: &str) -> Option<Vec<u8>> {
    doc.sync_message(peer).expect("the message is small")
}

/// Returns the message that `doc` must have for its only peer.
fn message(doc: &mut Doc) -> Vec<u8> {
    poll(doc, "peer").expect("the link is not settled")
}

/// Delivers a message from the only peer, and returns the changed paths.
fn deliver(doc: &mut Doc, message: &[u8]) -> Vec<String> {
    printed(&doc.receive("peer", message).expect("the message is intact"))
}

/// Syncs two documents, which call each other `names`, until both are quiet. Asserts that they then
/// agree, and returns the number of bytes sent.
fn sync_as(a: &mut Doc, b: &mut Doc, names: [&str; 2]) -> usize {
    let send = |from: &mut Doc, to: &mut Doc, [sender, receiver]: [&str; 2]| {
        poll(from, receiver).map_or(0, |bytes| {
            to.receive(sender, &bytes).expect("the message is intact");
            bytes.len()
        })
    };
    let mut total = 0;
    for _ in 0..6 {
        let sent = send(a, b, names) + send(b, a, [names[1], names[0]]);
        if sent == 0 {
            assert_eq!(**a, **b, "quiet, but different");
            assert_eq!(save(a), save(b), "quiet, but the contexts differ");
            return total;
        }
        total += sent;
    }
    panic!("the documents do not go quiet");
}

fn sync(a: &mut Doc, b: &mut Doc) -> usize {
    sync_as(a, b, ["peer"; 2])
}
