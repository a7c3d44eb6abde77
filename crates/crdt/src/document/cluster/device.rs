//! A device's connection to a cluster: heartbeats, back-off, fail-over and tokens.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use bytes::Bytes;
use core::fmt::Display;
use core::mem;

use super::SyncError;
use super::link::{Stage, Synced};
use super::outbox::Outbox;
use super::syncable::Syncable;
use super::wire::{CONNECTION, Decoder, MAX_FRAME_BYTES, MISSED_HEARTBEATS, ToDevice, ToNode};
use crate::document::MAX_DOCUMENT_BYTES;

/// The time limit for connecting, and for fetching a token.
const TIMEOUT_MS: u64 = 10_000;

/// The most documents that are opened at once. More could overflow the node's output queue.
const MAX_OPENING: usize = 4;

/// A shared reference to a document, such as an `Rc<RefCell<_>>`.
pub trait Handle {
    /// Calls `access` with the document.
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R;
}

/// A task for the driver of a [`Device`].
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Connect to the node with this index, modulo the number of nodes. Report nothing on success.
    Connect(u32),
    /// Drop the connection or the attempt to connect, and cancel any request for a token. Do not
    /// pass any further frame, token or failure from them to the device.
    Disconnect,
    /// Get a fresh token, and call [`Device::handle_token`] or [`Device::handle_failure`].
    FetchToken,
    /// Send this frame.
    Send(Bytes),
}

/// The client's state machine, which syncs documents with any node of a cluster. All times in its
/// methods are milliseconds of a monotonic clock.
///
/// Call [`poll`](Self::poll) until it returns `None` after each call that changes the device, after
/// each edit of a document, and at the [`deadline`](Self::deadline).
#[derive(Debug)]
pub struct Device<H> {
    documents: BTreeMap<String, H>,
    connection: Option<Connection>,
    /// The index of the node of the next attempt, and the earliest time for it.
    node: u32,
    connect_ms: u64,
    failures: u32,
    outbox: Outbox,
    actions: VecDeque<Action>,
    deadline_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct Connection {
    decoder: Decoder,
    heard_ms: u64,
    answered_ms: u64,
    /// The longest silence. `None` until the node's first heartbeat.
    timeout_ms: Option<u64>,
    token_deadline_ms: Option<u64>,
}

impl<H: Handle> Device<H> {
    /// Creates a device without documents. The random number `random` selects the node that the
    /// device tries first, and seeds the jitter of its retry delays.
    pub fn new(random: u64) -> Self {
        Self {
            documents: BTreeMap::new(),
            connection: None,
            node: random as u32,
            connect_ms: 0,
            failures: 0,
            outbox: Outbox {
                random,
                ..Outbox::default()
            },
            actions: VecDeque::new(),
            deadline_ms: None,
        }
    }

    /// Returns the documents by name.
    pub const fn documents(&self) -> &BTreeMap<String, H> {
        &self.documents
    }

    /// Returns the time at which to call [`poll`](Self::poll) even if no input has arrived.
    pub const fn deadline(&self) -> Option<u64> {
        self.deadline_ms
    }

    /// Starts to sync a document, in place of any other with its name.
    pub fn insert(&mut self, name: &str, document: H) {
        self.remove(name);
        self.documents.insert(name.into(), document);
    }

    /// Stops syncing a document. Its unconfirmed edits may never arrive.
    pub fn remove(&mut self, name: &str) {
        let Some(removed) = self.documents.remove(name) else {
            return;
        };
        removed.with(|it| {
            it.link.close(&mut self.outbox);
            it.link.disconnect(None);
        });
    }

    /// Drops the connection and reconnects without a back-off delay. The device also tries again to
    /// open the documents that were closed with a permanent error.
    pub fn reconnect(&mut self) {
        self.disconnect(None);
        self.each(|it, _| it.retry());
        self.connect_ms = 0;
    }

    /// Handles a frame from the node.
    pub fn handle_frame(&mut self, frame: &[u8], now_ms: u64) {
        self.outbox.now_ms = now_ms;
        if let Some(connection) = &mut self.connection {
            connection.heard_ms = now_ms;
            connection.decoder.push(frame);
            // During a long transfer, the node's heartbeat waits behind the data.
            let is_overdue = |timeout_ms| now_ms >= connection.answered_ms + timeout_ms / 2;
            if connection.timeout_ms.is_some_and(is_overdue) {
                connection.answered_ms = now_ms;
                self.outbox.send(CONNECTION, &ToNode::Pong);
            }
        }
        while let Some(connection) = &mut self.connection {
            match connection.decoder.take(MAX_DOCUMENT_BYTES) {
                Ok(None) => return,
                Ok(Some((CONNECTION, ToDevice::Closed(error)))) | Err(error) => {
                    self.disconnect(Some(&error));
                }
                Ok(Some((
                    _,
                    ToDevice::Ping {
                        interval_ms,
                        max_document_bytes,
                    },
                ))) => {
                    let timeout_ms = interval_ms.saturating_mul(MISSED_HEARTBEATS.into());
                    connection.answered_ms = now_ms;
                    if connection.timeout_ms.replace(timeout_ms).is_none() {
                        self.each(|it, _| it.retry());
                    }
                    self.outbox.max_document_bytes = max_document_bytes as usize;
                    self.outbox.send(CONNECTION, &ToNode::Pong);
                }
                Ok(Some((channel, message))) => self.deliver(channel, message),
            }
        }
    }

    /// Handles the token that [`Action::FetchToken`] asked for.
    pub fn handle_token(&mut self, token: &str) {
        let connection = self.connection.as_mut();
        if connection.is_some_and(|it| it.token_deadline_ms.take().is_some()) {
            self.each(|it, _| {
                if it.link.stage == Stage::Closed {
                    it.link.stage = Stage::Queued(token.into());
                }
            });
        }
    }

    /// Handles the end of the connection, or a failure to connect or to get an access token.
    pub fn handle_failure(&mut self, reason: impl Display, now_ms: u64) {
        self.outbox.now_ms = now_ms;
        self.disconnect(Some(&SyncError::unavailable(reason)));
    }

    /// Returns the next task for the driver.
    pub fn poll(&mut self, now_ms: u64) -> Option<Action> {
        if self.actions.is_empty() {
            self.outbox.now_ms = now_ms;
            self.deadline_ms = match self.connection {
                Some(_) => self.advance(),
                None => self.connect(),
            };
            let mut stream = Bytes::from(mem::take(&mut self.outbox.stream));
            while !stream.is_empty() {
                let frame = stream.split_to(stream.len().min(MAX_FRAME_BYTES));
                self.actions.push_back(Action::Send(frame));
            }
        }
        self.actions.pop_front()
    }

    fn deliver(&mut self, channel: u64, message: ToDevice) {
        let mut all = self.documents.values();
        if let Some(document) = all.find(|it| it.with(|it| it.link.channel == channel))
            && document.with(|it| it.receive(message, &mut self.outbox))
        {
            self.failures = 0;
        }
    }

    /// Connects if that is needed and due. Returns the next deadline.
    fn connect(&mut self) -> Option<u64> {
        if self.count(&Stage::Closed) == 0 {
            return None;
        }
        if self.outbox.now_ms >= self.connect_ms {
            self.connection.insert(Connection::default()).heard_ms = self.outbox.now_ms;
            self.actions.push_back(Action::Connect(self.node));
            self.node = self.node.wrapping_add(1);
        }
        Some(self.connect_ms)
    }

    /// Does what is due on a connection. Returns the next deadline.
    fn advance(&mut self) -> Option<u64> {
        let (now_ms, mut opening) = (self.outbox.now_ms, self.count(&Stage::Opening));
        let (mut review_ms, mut moves) = (u64::MAX, false);
        let is_any_online = self
            .documents
            .values()
            .any(|it| it.with(|it| it.link.is_online()));
        self.each(|it, outbox| match &mut it.link.stage {
            Stage::Queued(token) if opening < MAX_OPENING => {
                let token = mem::take(token);
                it.open(token, outbox);
                opening += usize::from(it.link.has_channel());
            }
            Stage::Failed { retry_ms } if now_ms < *retry_ms => {
                review_ms = review_ms.min(*retry_ms);
            }
            Stage::Failed { .. } => {
                moves |= it.link.wants_other_node(is_any_online);
                it.link.stage = Stage::Closed;
            }
            _ => review_ms = review_ms.min(it.advance(outbox).unwrap_or(u64::MAX)),
        });
        let needs_token = self.count(&Stage::Closed) > 0;
        let connection = self.connection.as_mut()?;
        if needs_token && connection.timeout_ms.is_some() && connection.token_deadline_ms.is_none()
        {
            connection.token_deadline_ms = Some(now_ms + TIMEOUT_MS);
            self.actions.push_back(Action::FetchToken);
        }
        let timeout_ms = connection.timeout_ms.unwrap_or(TIMEOUT_MS);
        let silent_ms = connection.heard_ms.saturating_add(timeout_ms);
        let token_ms = connection.token_deadline_ms.unwrap_or(u64::MAX);
        if now_ms >= silent_ms {
            self.handle_failure(
                format_args!("the node was silent for {timeout_ms} ms"),
                now_ms,
            );
        } else if now_ms >= token_ms {
            self.handle_failure(format_args!("no token came within {TIMEOUT_MS} ms"), now_ms);
        } else if moves {
            // The document has had its pause.
            self.disconnect(None);
            self.connect_ms = now_ms;
        }
        Some(review_ms.min(silent_ms).min(token_ms))
    }

    fn disconnect(&mut self, error: Option<&SyncError>) {
        if self.connection.take().is_some() {
            self.outbox.stream.clear();
            self.actions = [Action::Disconnect].into();
            self.connect_ms = self.outbox.back_off(&mut self.failures);
            self.each(|it, _| it.link.disconnect(error));
        }
    }

    fn count(&self, stage: &Stage) -> usize {
        let all = self.documents.values();
        all.filter(|it| it.with(|it| it.link.stage == *stage))
            .count()
    }

    fn each(&mut self, mut visit: impl FnMut(&mut Synced<dyn Syncable>, &mut Outbox)) {
        for document in self.documents.values() {
            document.with(|it| visit(it, &mut self.outbox));
        }
    }
}
