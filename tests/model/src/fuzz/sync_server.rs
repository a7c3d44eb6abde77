//! A node's end of document sync: a device's stream, the decoder, a cache and a store in memory.

use crdt::causal::Dot;
use crdt::counter::GCounter;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{
    Bytes, Cache, Decoder, Incoming, Operation, Output, Reply, max_message_bytes,
};
use crdt::{AddWinsSet, Crdt, Merged, OrJson, OrList, OrMap, Register, ReplicaId};
use crdt::{RichText, Text, Tree, Value};
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "book";
const MAX_DOCUMENT_BYTES: usize = 4 << 10;

/// The heap that a node may hold, as a multiple of the memory limit. It has the state, the draft,
/// the unstored changes, and a decoded message, which it joins to a copy to measure the result.
const HEAP_PER_LIMIT: usize = 12;
/// The stream is buffered, and its messages are copied, stored and sent on.
const HEAP_PER_BYTE: usize = 16;
const HEAP_ALWAYS: usize = 64 << 10;

/// The number of chunks at which the store asks for a compaction.
const MAX_CHUNKS: usize = 4;

#[derive(Value)]
enum Status {
    Open,
    Blocked { reasons: BTreeMap<String, Vec<u8>> },
}

#[derive(Crdt)]
struct Book {
    counts: OrMap<u8, Merged<GCounter>>,
    data: OrJson,
    lines: OrList<Text>,
    outline: Tree<Text>,
    rich: RichText,
    status: Register<Status>,
    tags: AddWinsSet<String>,
    text: Text,
}

/// Serves the stream of one device, whose channels all name one document.
///
/// # Panics
/// If the node holds too much heap, or stores a chunk that it cannot read.
pub fn sync_server(bytes: &[u8]) {
    let [limit, frame, stream @ ..] = bytes else {
        return;
    };
    let limit = (4 << 10) << (limit % 8);
    let mut node = Node::new(Vec::new(), limit);
    let heap = allocation_counter::measure(|| {
        // An error ends the connection.
        let _ = node.serve(stream, usize::from(*frame) + 1);
    });
    let most = HEAP_ALWAYS + HEAP_PER_LIMIT * limit + HEAP_PER_BYTE * stream.len();
    assert!(
        heap.bytes_max <= most as u64,
        "a node with a memory limit of {limit} bytes took {} bytes of heap, more than {most}",
        heap.bytes_max
    );

    let mut restarted = Node::new(node.chunks, 0);
    restarted.cache.open(1, None, false);
    restarted.settle();
    assert!(restarted.cache.read::<Book>(1).is_some(), "it opens");
}

struct Node {
    cache: Cache,
    memory_limit: usize,
    /// The stored chunks, in the order of their dots.
    chunks: Vec<(Dot, Bytes)>,
}

impl Node {
    fn new(chunks: Vec<(Dot, Bytes)>, memory_limit: usize) -> Self {
        let mut cache = Cache::new::<Book>(NAME, MAX_DOCUMENT_BYTES);
        cache.set_memory_limit(memory_limit);
        Self {
            cache,
            memory_limit,
            chunks,
        }
    }

    fn serve(&mut self, stream: &[u8], frame_bytes: usize) -> Result<(), SyncError> {
        let limit = max_message_bytes(MAX_DOCUMENT_BYTES);
        let mut decoder = Decoder::default();
        let mut channels = BTreeSet::new();
        for frame in stream.chunks(frame_bytes) {
            decoder.push(frame);
            while let Some((channel, request)) = decoder.take_request(limit)? {
                match request {
                    Incoming::Open(open) if channels.len() < 4 && channels.insert(channel) => {
                        open.check()?;
                        let digest = open.decode_digest(self.memory_limit)?;
                        self.cache.open(channel, digest, open.token != "read");
                    }
                    Incoming::Open(_) | Incoming::Pong => {}
                    Incoming::Change(number, bytes) => {
                        self.cache.change(channel, number, &with_checksum(&bytes));
                    }
                    Incoming::Presence(entry) => self.cache.set_presence(channel, entry)?,
                    Incoming::Close => self.cache.leave(channel),
                }
                self.settle();
            }
            // A node does this with the start of a long message, before any authorisation.
            if decoder.buffered_bytes() > 0 {
                let (missing_bytes, _) = decoder.peek_request();
                assert!(missing_bytes <= limit, "a message would exceed the limit");
            }
        }
        Ok(())
    }

    fn settle(&mut self) {
        while let Some(output) = self.cache.poll().expect("accepted changes encode") {
            if let Output::Request(_, operation) = output {
                let reply = self.execute(operation);
                self.cache.handle_reply(reply).expect("stored chunks join");
            }
        }
    }

    fn execute(&mut self, operation: Operation) -> Reply {
        let known = operation.known.first();
        let unknown = self.chunks.iter().filter(|(dot, _)| Some(dot) > known);
        let mut reply = Reply {
            chunks: unknown.map(|(_, chunk)| chunk.clone()).collect(),
            ..Reply::default()
        };
        let last = self.chunks.last().map_or(0, |(dot, _)| dot.counter);
        let (replaced, compacted) = operation.compaction.unzip();
        let replaced = replaced.unwrap_or_default();
        self.chunks.retain(|(dot, _)| !replaced.contains(dot));
        for (counter, chunk) in (last + 1..).zip(compacted.into_iter().chain(operation.changes)) {
            self.chunks.push((Dot::new(ReplicaId(1), counter), chunk));
        }
        reply.frontier = Vec::from_iter(self.chunks.last().map(|(dot, _)| *dot));
        if self.chunks.len() >= MAX_CHUNKS {
            reply.to_compact.clone_from(&self.chunks);
        }
        reply
    }
}

/// Corrects the checksum of a saved file, so that its mutations reach the decoder.
fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let start = match *bytes {
        [b'C', b'R', b'D', b'T', 3, ..] => 5,
        [b'C', b'R', b'D', b'T', 4, ..] => 18,
        _ => return bytes,
    };
    if let Some((covered, checksum)) = bytes
        .get_mut(start..)
        .and_then(<[u8]>::split_last_chunk_mut)
    {
        *checksum = crc32fast::hash(covered).to_le_bytes();
    }
    bytes
}
