//! Drivers of the two state machines, without I/O and in virtual time.

use crdt::causal::{Digest, Dot};
use crdt::document::cluster::internal::{
    Action, Announcement, Bytes, CONNECTION, Cache, Decoder, Device, Handle, Member, Output, Reply,
    Syncable, Synced, ToDevice, ToNode, encode, object_id,
};
use crdt::{Document, ReplicaId};
use crdt_client::{DocumentType, SyncError};
use serde::Serialize;
use std::cell::RefCell;
use std::rc::Rc;

use super::{NAME, Note, NoteEdit as _, RichNote, RichNoteEdit as _};

pub(crate) const HEARTBEAT_MS: u64 = 10_000;

pub(crate) const PING: ToDevice = ToDevice::Ping {
    interval_ms: HEARTBEAT_MS,
    max_document_bytes: 1 << 20,
};

/// A cache of a [`RichNote`], whose key is a list of chunks.
pub(crate) struct TestCache {
    pub(crate) cache: Cache,
    pub(crate) chunks: Vec<Bytes>,
    pub(crate) announcements: Vec<Announcement>,
    pub(crate) conflicts: Vec<Dot>,
    /// Whether the next reply asks the cache to compact all chunks.
    compacts: bool,
    known_chunks: usize,
}

/// A device with one note. The test plays its node.
pub(crate) struct TestDevice {
    pub(crate) device: Device<Shared>,
    pub(crate) note: Rc<RefCell<Synced<Document<RichNote>>>>,
    pub(crate) now_ms: u64,
    /// The channel of the latest request to open the note.
    channel: u64,
}

pub(crate) struct Shared(pub(crate) Rc<RefCell<Synced<dyn Syncable>>>);

impl TestCache {
    pub(crate) fn new(chunks: Vec<Bytes>) -> Self {
        Self {
            cache: Cache::new::<RichNote>(NAME, 1 << 20),
            chunks,
            announcements: Vec::new(),
            conflicts: Vec::new(),
            compacts: false,
            known_chunks: 0,
        }
    }

    /// Opens the note for a writer with an empty copy, and returns the resulting messages.
    pub(crate) fn open(&mut self, member: Member) -> Result<Vec<(Member, ToDevice)>, SyncError> {
        self.cache.open(member, Some(Digest::default()), true);
        self.settle()
    }

    /// Compacts all chunks. Only a write can start that, so `member` sends an empty change.
    pub(crate) fn compact(&mut self, member: Member) -> Result<(), SyncError> {
        self.compacts = true;
        self.cache.change(member, 1, &delta(1, ""));
        self.settle().map(drop)
    }

    /// Executes the cache's requests, and returns its messages.
    pub(crate) fn settle(&mut self) -> Result<Vec<(Member, ToDevice)>, SyncError> {
        let mut sent = Vec::new();
        while let Some(output) = self.cache.poll()? {
            match output {
                Output::Send(member, message) => sent.push((member, message)),
                Output::Announce(announcement) => self.announcements.push(announcement),
                Output::Conflict(dot) => self.conflicts.push(dot),
                Output::Request(_, operation) => {
                    let mut reply = Reply::default();
                    reply
                        .chunks
                        .extend_from_slice(&self.chunks[self.known_chunks..]);
                    if let Some((replaced, joined)) = operation.compaction {
                        self.chunks.splice(..replaced.len(), [joined]);
                    }
                    self.chunks.extend(operation.changes);
                    self.known_chunks = self.chunks.len();
                    if std::mem::take(&mut self.compacts) {
                        let dots = (1..).map(|counter| Dot::new(ReplicaId(1), counter));
                        reply.to_compact = dots.zip(self.chunks.clone()).collect();
                    }
                    self.cache.handle_reply(reply)?;
                }
            }
        }
        Ok(sent)
    }
}

impl TestDevice {
    /// Returns a device that has connected, and has asked to open its note.
    pub(crate) fn opening(random: u64) -> Self {
        let note = Synced::new(NAME, blank(random), None).unwrap();
        let mut this = Self {
            device: Device::new(random, false),
            note: Rc::new(RefCell::new(note)),
            now_ms: 0,
            channel: 0,
        };
        this.device.insert(NAME, Shared(this.note.clone()));
        this.next_attempt().expect("a new device connects");
        this.ping();
        this
    }

    pub(crate) fn online(random: u64) -> Self {
        let mut this = Self::opening(random);
        this.receive(&opened());
        assert!(this.note.borrow().status().is_online);
        this
    }

    /// Starts to sync a further note.
    pub(crate) fn add(&mut self, name: &str) {
        let note = Synced::new(name, blank::<RichNote>(99), None).unwrap();
        self.device.insert(name, Shared::new(note));
    }

    pub(crate) fn deliver(&mut self, channel: u64, message: &ToDevice) {
        self.device
            .handle_frame(&frame(channel, message), self.now_ms);
    }

    /// Delivers a heartbeat, and returns the device's messages.
    pub(crate) fn ping(&mut self) -> Vec<ToNode> {
        self.deliver(CONNECTION, &PING);
        self.sent()
    }

    /// Delivers a message about the note, and returns the device's messages.
    pub(crate) fn receive(&mut self, message: &ToDevice) -> Vec<ToNode> {
        self.deliver(self.channel, message);
        self.sent()
    }

    /// Appends to the body, and returns the device's messages.
    pub(crate) fn push(&mut self, text: &str) -> Vec<ToNode> {
        (self.note.borrow_mut().document).change(|it| it.body().push_str(text));
        self.device.touch(NAME.into());
        self.sent()
    }

    /// Advances the time to the next action, unless the device has no deadline.
    pub(crate) fn next_action(&mut self) -> Option<Action> {
        for _ in 0..100 {
            if let Some(action) = self.device.poll(self.now_ms) {
                return Some(action);
            }
            self.now_ms = self.now_ms.max(self.device.deadline()?);
        }
        panic!("the device wakes up without acting");
    }

    pub(crate) fn await_disconnect(&mut self) {
        while self.next_action().unwrap() != Action::Disconnect {}
    }

    /// Ends the connection. Returns the pause before the next attempt, and that attempt's node.
    pub(crate) fn fail(&mut self) -> Option<(u64, u32)> {
        self.device.handle_failure("reset", self.now_ms);
        assert_eq!(self.next_action(), Some(Action::Disconnect));
        self.next_attempt()
    }

    fn next_attempt(&mut self) -> Option<(u64, u32)> {
        let start_ms = self.now_ms;
        match self.next_action()? {
            Action::Connect(node) => Some((self.now_ms - start_ms, node)),
            other => panic!("a device without a connection asks for {other:?}"),
        }
    }

    /// Returns the device's messages.
    pub(crate) fn sent(&mut self) -> Vec<ToNode> {
        let mut decoder = Decoder::default();
        let mut sent = Vec::new();
        while let Some(action) = self.device.poll(self.now_ms) {
            match action {
                Action::FetchToken => self.device.handle_token("token"),
                Action::Send(frame) => decoder.push(&frame),
                other => panic!("the connection should last, but the device asks for {other:?}"),
            }
        }
        while let Some((channel, message)) = decoder.take(usize::MAX).unwrap() {
            self.channel = self.channel.max(channel);
            sent.push(message);
        }
        sent
    }
}

impl Shared {
    pub(crate) fn new(synced: Synced<impl Syncable + 'static>) -> Self {
        Self(Rc::new(RefCell::new(synced)))
    }
}

impl Handle for Shared {
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R {
        access(&mut self.0.borrow_mut())
    }
}

/// Returns an empty copy of the document [`NAME`].
pub(crate) fn blank<T: DocumentType>(random: u64) -> Document<T> {
    Document::<T>::new_with_random(object_id(NAME), random)
}

/// Returns the delta in which a new handle writes `text` into a note.
pub(crate) fn delta(random: u64, text: &str) -> Bytes {
    let mut note = blank::<Note>(random);
    note.change(|it| it.body().push_str(text));
    note.missing_from(&Digest::default()).unwrap().0
}

/// Returns the reply of a node whose note is empty.
pub(crate) fn opened() -> ToDevice {
    ToDevice::Opened {
        can_write: true,
        digest: Box::default(),
        delta: delta(1, ""),
    }
}

pub(crate) fn frame(channel: u64, message: &impl Serialize) -> Vec<u8> {
    let mut stream = Vec::new();
    encode(channel, message, &mut stream);
    stream
}
