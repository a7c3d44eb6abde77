//! The limits on the size of a document and on the memory of decoded input.

mod cache;
mod estimate;
mod handle;
mod sizes;

use crdt::causal::Digest;
use crdt::counter::GCounter;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{Bytes, Cache, Output, Reply, Syncable as _};
use crdt::document::cluster::internal::{ToDevice, object_id};
use crdt::{AddWinsSet, Crdt, Document, Edit, Merged, OrJson, OrList, OrMap};
use crdt::{Register, RichText, Text, Tree, Value};
use serde_json::json;
use std::collections::BTreeMap;

const NAME: &str = "book";

#[derive(Value)]
enum Status {
    Blocked { reason: String },
    Nested(Vec<BTreeMap<String, Vec<u8>>>),
}

#[derive(Crdt)]
struct Card {
    done: Register<bool>,
    status: Register<Status>,
    title: Text,
}

/// One type for all tests, so that the generic code is compiled once.
#[derive(Crdt)]
struct Book {
    cards: OrList<Card>,
    counts: OrMap<u32, Merged<GCounter>>,
    data: OrJson,
    numbers: AddWinsSet<u32>,
    outline: Tree<Text>,
    rich: RichText,
    rows: Register<Vec<Vec<String>>>,
    tags: AddWinsSet<String>,
    text: Text,
    votes: OrMap<u32, Register<bool>>,
}

fn empty(writer: u64) -> Document<Book> {
    let random = u64::MAX - writer;
    Document::<Book>::new_with_random(object_id(NAME), random)
}

fn book(change: impl FnOnce(&mut Edit<'_, Book>)) -> Document<Book> {
    let mut document = empty(0);
    document.change(change);
    document
}

/// Inserts an embed that takes 4 bytes for each object, and several hundred in memory.
fn embed_objects(book: &mut Edit<'_, Book>, count: usize) {
    let objects = vec![json!({"y": 1}); count];
    book.rich().insert_embed(0, "chart", objects).unwrap();
}

/// Edits `document`, and returns the delta that a device would send.
fn delta(document: &mut Document<Book>, change: impl FnOnce(&mut Edit<'_, Book>)) -> Bytes {
    let before = document.summary().unwrap();
    document.change(change);
    document.missing_from(&before).unwrap().0
}

/// A cache over a store that keeps every chunk.
struct Node {
    cache: Cache,
    chunks: Vec<Bytes>,
    /// The number of chunks that the cache has.
    known: usize,
    member: u64,
}

impl Node {
    fn new(max_bytes: usize, memory_limit: usize) -> Self {
        let mut cache = Cache::new::<Book>(NAME, max_bytes);
        cache.set_memory_limit(memory_limit);
        Self {
            cache,
            chunks: Vec::new(),
            known: 0,
            member: 0,
        }
    }

    fn unlimited() -> Self {
        Self::new(usize::MAX, usize::MAX)
    }

    /// Replaces the only member.
    fn open(&mut self, digest: Option<Digest>) {
        self.cache.leave(self.member);
        self.member += 1;
        self.cache.open(self.member, digest, true);
        self.settle().unwrap();
    }

    /// Sends a delta, on a new channel if the previous change was refused.
    fn send(&mut self, delta: &[u8]) -> Result<(), SyncError> {
        if self.cache.read::<Book>(self.member).is_none() {
            self.open(Some(Digest::default()));
        }
        self.cache.change(self.member, 1, delta);
        self.settle()
    }

    /// Executes the cache's requests, and returns its refusal.
    fn settle(&mut self) -> Result<(), SyncError> {
        let mut result = Ok(());
        while let Some(output) = self.cache.poll().unwrap() {
            match output {
                Output::Request(_, operation) => {
                    let reply = Reply {
                        chunks: self.chunks[self.known..].to_vec(),
                        ..Reply::default()
                    };
                    self.chunks.extend(operation.changes);
                    self.known = self.chunks.len();
                    self.cache.handle_reply(reply).unwrap();
                }
                Output::Send(_, ToDevice::Refused(_, error)) => result = Err(error),
                _ => {}
            }
        }
        result
    }
}
