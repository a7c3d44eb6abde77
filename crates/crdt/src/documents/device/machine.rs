//! A device's policy: when to connect, open, save, upload, retry and change node.

use alloc::collections::{BTreeSet, VecDeque};
use bytes::Bytes;
use core::fmt::Display;
use core::mem;

use super::SyncError;
use super::connection::{Connection, FIRST_PATIENCE_MS, Timeout};
use super::link::Stage;
use super::outbox::Outbox;
use super::saving::Saver;
use super::shelf::{Care, Handle, Name, Queue, Shelf};
use super::storage::{Job, Outcome, Storage};
use super::wire::{CONNECTION, MAX_FRAME_BYTES, MISSED_HEARTBEATS, ToDevice, ToNode};
use crate::document::MAX_DOCUMENT_BYTES;

/// The most documents that are opened at once. More could overflow the node's output queue.
const MAX_OPENING: usize = 4;

/// The longest time for which a closing device without storage waits for confirmations.
const CLOSING_MS: u64 = 3_000;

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
    /// Run this job on the storage, and call [`Device::handle_outcome`].
    Run(Job),
}

/// The client's state machine, which keeps documents in a storage and syncs them with any node of a
/// cluster. All times in its methods are milliseconds of a monotonic clock.
///
/// Call [`poll`](Self::poll) until it returns `None` after each call that changes the device, and at
/// the [`deadline`](Self::deadline). Then call [`take_changed`](Self::take_changed).
#[derive(Debug)]
pub struct Device<H> {
    shelf: Shelf<H>,
    touched: BTreeSet<Name>,
    storage: Storage,
    connection: Option<Connection>,
    /// The index of the node of the next attempt, and the earliest time for it.
    node: u32,
    connect_ms: u64,
    failures: u32,
    patience_ms: u64,
    /// Set by `close`: the time until which the device waits for confirmations.
    closing_ms: Option<u64>,
    actions: VecDeque<Action>,
    deadline_ms: Option<u64>,
}

impl<H: Handle> Device<H> {
    /// Creates a device without documents. The random number `random` selects the node that the
    /// device tries first, and seeds the jitter of its retry delays.
    pub fn new(random: u64, has_storage: bool) -> Self {
        Self {
            shelf: Shelf::new(Outbox {
                random,
                ..Outbox::default()
            }),
            touched: BTreeSet::new(),
            storage: Storage::new(has_storage),
            connection: None,
            node: random as u32,
            connect_ms: 0,
            failures: 0,
            patience_ms: FIRST_PATIENCE_MS,
            closing_ms: None,
            actions: VecDeque::new(),
            deadline_ms: None,
        }
    }

    /// Returns a document in memory, which may be the saved copy that an upload sends.
    pub fn get(&self, name: &str) -> Option<&H> {
        Some(&self.shelf.documents.get(name)?.handle)
    }

    /// Returns all documents in memory.
    pub fn documents(&self) -> impl Iterator<Item = (&Name, &H)> {
        let all = self.shelf.documents.iter();
        all.map(|(name, kept)| (name, &kept.handle))
    }

    /// Returns whether the application has a handle of this document.
    pub fn is_in_use(&self, name: &str) -> bool {
        let kept = self.shelf.documents.get(name);
        kept.is_some_and(|it| it.care.users > 0)
    }

    /// Returns the time at which to call [`poll`](Self::poll) even if no input has arrived.
    pub const fn deadline(&self) -> Option<u64> {
        self.deadline_ms
    }

    /// Returns whether the work after [`close`](Self::close) is over.
    pub fn is_closed(&self) -> bool {
        let Some(closing_ms) = self.closing_ms else {
            return false;
        };
        let is_reachable = self.connection.is_some() || self.failures == 0;
        let may_be_confirmed =
            |(_, document): (_, &H)| document.with(|it| it.stored(it.edit_count()).is_none());
        let waits = self.shelf.outbox.now_ms < closing_ms
            && is_reachable
            && self.documents().any(may_be_confirmed);
        !waits && self.storage.job.is_none() && self.shelf.len(Queue::Unsaved) == 0
    }

    /// Starts to sync a document for its first user, in place of any other with its name.
    pub fn insert(&mut self, name: &str, document: H) {
        let care = Care {
            users: 1,
            is_upload: false,
            saver: Saver::new(self.storage.is_active),
        };
        self.storage.cancel_upload(name);
        self.shelf.insert(name, document, care);
    }

    /// Adds a user to a document, and lets the document try again if the cluster has refused it.
    /// Returns `None` if the driver must load and [`insert`](Self::insert) the document.
    pub fn acquire(&mut self, name: &str) -> Option<&H> {
        let kept = self.shelf.documents.get_mut(name);
        let kept = kept.filter(|it| !it.care.is_upload)?;
        kept.care.users += 1;
        kept.handle.with(|it| it.retry());
        self.touched.insert(name.into());
        Some(&kept.handle)
    }

    /// Removes a user. The device drops a document without users once its edits are safe.
    pub fn release(&mut self, name: &str) {
        self.shelf.visit(name, |it, care, outbox| {
            care.users = care.users.saturating_sub(1);
            if care.users == 0 {
                it.link.company.set_own(None);
            }
            // An online document is about to be stored, and needs no costly last save.
            if care.users == 0 && !it.link.is_open() {
                care.saver.finish(it, outbox.now_ms);
            }
        });
    }

    /// Drops a document at once. Its unsaved edits are lost.
    pub fn remove(&mut self, name: &str) {
        self.storage.cancel_upload(name);
        self.shelf.remove(name);
    }

    /// Notes that the application has changed a document or the state of its sync.
    pub fn touch(&mut self, name: Name) {
        self.touched.insert(name);
    }

    /// Takes the names of the documents whose revision has changed, or that the device has dropped.
    pub fn take_changed(&mut self) -> BTreeSet<Name> {
        mem::take(&mut self.shelf.changed)
    }

    /// Drops the connection and reconnects without a back-off delay. The device also tries again to
    /// open the documents that were closed with a permanent error.
    pub fn reconnect(&mut self) {
        self.disconnect(None);
        self.shelf.visit_all(|it, _| it.retry());
        self.storage.needs_list = true;
        self.storage.doubt_ms = 0;
        self.connect_ms = 0;
    }

    /// Saves each document for the last time. A device without storage instead gives a reachable
    /// node a moment to confirm the edits. Poll until [`is_closed`](Self::is_closed).
    pub fn close(&mut self, now_ms: u64) {
        if self.closing_ms.is_some() {
            return;
        }
        self.shelf.outbox.now_ms = now_ms;
        let has_storage = mem::take(&mut self.storage.is_active);
        self.closing_ms = Some(if has_storage { 0 } else { now_ms + CLOSING_MS });
        self.shelf.visit_all(|it, care| {
            care.saver.finish(it, now_ms);
            care.saver.is_active = false;
        });
    }

    /// Notes that the storage is gone for good.
    pub fn lose_storage(&mut self) {
        self.storage.is_active = false;
        self.shelf
            .visit_all(|_, care| care.saver = Saver::new(false));
    }

    /// Notes that another client of the storage, such as a browser tab, has changed a document.
    pub fn handle_storage_change(&mut self, name: &str, now_ms: u64) {
        let is_open = self.shelf.visit(name, |_, care, _| {
            care.saver.request(now_ms);
            !care.is_upload
        });
        if is_open != Some(true) {
            self.remove(name);
            self.storage.upload_later(name, now_ms);
        }
    }

    /// Handles the end of the job that [`Action::Run`] has started.
    pub fn handle_outcome(&mut self, outcome: Outcome<H>, now_ms: u64) {
        self.shelf.outbox.now_ms = now_ms;
        self.storage.end_job(outcome, &mut self.shelf);
    }

    /// Handles a frame from the node.
    pub fn handle_frame(&mut self, frame: &[u8], now_ms: u64) {
        self.shelf.outbox.now_ms = now_ms;
        if let Some(connection) = &mut self.connection {
            connection.hear(now_ms);
            connection.decoder.push(frame);
            // During a long transfer, the node's heartbeat waits behind the data.
            let is_overdue = |timeout_ms| now_ms >= connection.answered_ms + timeout_ms / 2;
            if connection.timeout_ms.is_some_and(is_overdue) {
                connection.answered_ms = now_ms;
                self.shelf.outbox.send(CONNECTION, &ToNode::Pong);
            }
        }
        while let Some(connection) = &mut self.connection {
            match connection.decoder.take(MAX_DOCUMENT_BYTES) {
                Ok(None) => return,
                Ok(Some((channel, message))) => self.receive(channel, message),
                Err(error) => self.disconnect(Some(&error)),
            }
        }
    }

    /// Handles the token that [`Action::FetchToken`] asked for.
    pub fn handle_token(&mut self, token: &str) {
        let connection = self.connection.as_mut();
        let Some(connection) = connection.filter(|it| it.fetch_ms.is_some()) else {
            return;
        };
        connection.fetch_ms = None;
        connection.token = token.into();
        while let Some((_, name)) = self.shelf.first(Queue::Closed) {
            self.shelf
                .visit(&name, |it, _, _| it.link.stage = Stage::Queued);
        }
    }

    /// Handles the end of the connection, or a failure to connect or to get an access token.
    pub fn handle_failure(&mut self, reason: impl Display, now_ms: u64) {
        self.shelf.outbox.now_ms = now_ms;
        self.disconnect(Some(&SyncError::unavailable(reason)));
    }

    /// Returns the next task for the driver.
    pub fn poll(&mut self, now_ms: u64) -> Option<Action> {
        if self.actions.is_empty() {
            self.shelf.outbox.now_ms = now_ms;
            self.review();
            let network_ms = match self.connection {
                Some(_) => self.advance(),
                None => self.connect(),
            };
            let job = self.storage.start_job(&mut self.shelf);
            self.actions.extend(job.map(Action::Run));
            let deadlines = [
                network_ms,
                self.shelf.first(Queue::Timer).map(|(at_ms, _)| at_ms),
                self.storage.deadline(&self.shelf),
                self.closing_ms.filter(|at_ms| *at_ms > now_ms),
            ];
            self.deadline_ms = deadlines.into_iter().flatten().min();
        }
        self.actions.pop_front()
    }

    fn receive(&mut self, channel: u64, message: ToDevice) {
        let Some(connection) = &mut self.connection else {
            return;
        };
        let outbox = &mut self.shelf.outbox;
        match message {
            ToDevice::Closed(error) if channel == CONNECTION => {
                // A node that ends an unused connection gives no cause for a new one.
                let doubt_ms = self.storage.doubt_ms;
                if doubt_ms > outbox.now_ms && self.shelf.documents.is_empty() {
                    self.failures = 0;
                }
                self.disconnect(Some(&error));
                self.storage.doubt_ms = doubt_ms;
            }
            ToDevice::Protocol2 => {}
            ToDevice::Replicas(replicas) => self.storage.note_replicas(replicas, outbox.now_ms),
            ToDevice::Ping {
                interval_ms,
                max_document_bytes,
            } => {
                connection.answered_ms = outbox.now_ms;
                outbox.max_document_bytes = max_document_bytes as usize;
                outbox.send(CONNECTION, &ToNode::Pong);
                let timeout_ms = interval_ms.saturating_mul(MISSED_HEARTBEATS.into());
                if connection.timeout_ms.replace(timeout_ms).is_none() {
                    self.shelf.visit_all(|it, _| it.retry());
                }
            }
            message => {
                if let ToDevice::Closed(SyncError::TooManyDocuments { limit }) = message {
                    connection.capacity = limit.try_into().ok();
                }
                let Some(name) = self.shelf.with_channel(channel) else {
                    return;
                };
                let shelf = &mut self.shelf;
                if shelf.visit(&name, |it, _, outbox| it.receive(message, outbox)) == Some(true) {
                    self.failures = 0;
                }
            }
        }
    }

    /// Attends to the documents that were touched or have reached their deadline.
    fn review(&mut self) {
        for name in mem::take(&mut self.touched) {
            self.shelf.visit(&name, |_, _, _| ());
        }
        let now_ms = self.shelf.outbox.now_ms;
        let is_any_online = self.shelf.len(Queue::Channel) > self.shelf.len(Queue::Opening);
        let mut moves = false;
        while let Some((at_ms, name)) = self.shelf.first(Queue::Timer)
            && at_ms <= now_ms
        {
            self.shelf.visit(&name, |it, _, _| {
                let link = &mut it.link;
                if !link.is_open() && link.deadline().is_some_and(|at_ms| at_ms <= now_ms) {
                    moves |= link.wants_other_node(is_any_online);
                    link.stage = Stage::Closed;
                }
            });
        }
        if moves {
            // The document has had its pause.
            self.disconnect(None);
            self.connect_ms = now_ms;
        }
    }

    /// Connects if that is needed and due. Returns the next deadline.
    fn connect(&mut self) -> Option<u64> {
        let now_ms = self.shelf.outbox.now_ms;
        if self.closing_ms.is_some_and(|at_ms| at_ms <= now_ms) {
            return None;
        }
        let mut due_ms = self.connect_ms;
        if self.shelf.len(Queue::Closed) == 0 {
            due_ms = due_ms.max(self.storage.report_ms()?);
        }
        if now_ms >= due_ms {
            self.connection.insert(Connection::default()).hear(now_ms);
            self.actions.push_back(Action::Connect(self.node));
            self.node = self.node.wrapping_add(1);
        }
        Some(due_ms)
    }

    /// Does what is due on a connection. Returns the next deadline.
    fn advance(&mut self) -> Option<u64> {
        let connection = self.connection.as_mut()?;
        let shelf = &mut self.shelf;
        let now_ms = shelf.outbox.now_ms;
        open_documents(shelf, connection);
        let is_greeted = connection.timeout_ms.is_some();
        if shelf.len(Queue::Closed) > 0 && is_greeted && connection.fetch_ms.is_none() {
            connection.fetch_ms = Some(now_ms);
            self.actions.push_back(Action::FetchToken);
        }
        let mut stream = Bytes::from(mem::take(&mut shelf.outbox.stream));
        if connection.note_requests(shelf.len(Queue::Awaited) > 0, stream.len(), now_ms) {
            self.patience_ms = FIRST_PATIENCE_MS;
        }
        while !stream.is_empty() {
            let frame = stream.split_to(stream.len().min(MAX_FRAME_BYTES));
            self.actions.push_back(Action::Send(frame));
        }
        match connection.check(self.patience_ms, now_ms) {
            Ok(next_ms) => return Some(next_ms),
            Err(Timeout::Expired(error)) => self.disconnect(Some(&error)),
            Err(Timeout::Stalled(error)) => {
                self.disconnect(Some(&error));
                self.patience_ms = self.patience_ms.saturating_mul(2);
                // The silence was the pause.
                self.connect_ms = now_ms;
            }
        }
        None
    }

    fn disconnect(&mut self, error: Option<&SyncError>) {
        if self.connection.take().is_some() {
            self.storage.doubt_ms = 0;
            self.actions.retain(|it| matches!(it, Action::Run(_)));
            self.actions.push_front(Action::Disconnect);
            self.connect_ms = self.shelf.outbox.back_off(&mut self.failures);
            self.shelf.visit_all(|it, _| it.link.disconnect(error));
            self.shelf.outbox.stream.clear();
        }
    }
}

/// Opens the queued documents. On a full connection, a document with work takes the place of the
/// one that has been idle for longest, and the others wait for a free place.
fn open_documents<H: Handle>(shelf: &mut Shelf<H>, connection: &Connection) {
    let capacity = connection.capacity.unwrap_or(usize::MAX);
    let park = |shelf: &mut Shelf<H>, name: &str| {
        let error = Some(SyncError::too_many_documents(capacity));
        shelf.visit(name, |it, _, outbox| {
            it.link.close(Stage::Parked, error, outbox);
        });
    };
    while shelf.len(Queue::Opening) < MAX_OPENING
        && let Some((rank, name)) = shelf.first(Queue::Queued)
    {
        let is_renewing = shelf.visit(&name, |it, _, _| it.link.has_channel) == Some(true);
        if !is_renewing && shelf.len(Queue::Channel) >= capacity {
            match shelf.first(Queue::Idle) {
                Some((_, idle)) if rank == 0 => park(shelf, &idle),
                _ => park(shelf, &name),
            }
            continue;
        }
        shelf.visit(&name, |it, _, outbox| it.open(&connection.token, outbox));
    }
    let is_none_ahead = shelf.len(Queue::Closed) + shelf.len(Queue::Queued) == 0;
    if let Some((rank, name)) = shelf.first(Queue::Parked)
        && is_none_ahead
        && (shelf.len(Queue::Channel) < capacity || (rank == 0 && shelf.len(Queue::Idle) > 0))
    {
        shelf.visit(&name, |it, _, _| it.link.stage = Stage::Closed);
    }
}
