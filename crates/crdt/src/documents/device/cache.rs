//! A node's end of the sync of one document.
//!
//! # Invariant
//!
//! **The state is the join of the chunks up to `frontier`, those of the request in flight, and the
//! unstored changes.** A write carries the unstored changes and depends on the frontier. Once a
//! quorum has acknowledged it, that quorum holds the whole state as of the start of the write.
//! Nothing else causes [`ToDevice::Stored`]. Any failed request empties the cache.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use bytes::Bytes;
use core::any::Any;
use core::mem;

use super::contents::{AnyContents, Contents};
use super::presence::{Announcement, Entry, Presence};
use super::store::{Operation, Reply, Request};
use super::wire::{Summary, ToDevice, object_id};
use super::{DocumentType, SyncError};
use crate::causal::{Causal, Digest, Dot, Edit};

/// Identifies a client of a [`Cache`]: either a connected device that has opened the document, or
/// one read or edit by application code on the node. A device gets a new ID each time that it opens
/// the document. An ID is never used twice.
pub type Member = u64;

/// A task for the driver of a [`Cache`].
#[derive(Debug)]
pub enum Output {
    /// Send the message. After [`ToDevice::Closed`], the member has left.
    Send(Member, ToDevice),
    /// Execute the operation, and then call [`Cache::handle_reply`] or [`Cache::fail`].
    Request(Request, Operation),
    /// Pass this to the caches of the document on the other nodes.
    Announce(Announcement),
    /// Report that a device has given this dot two values.
    Conflict(Dot),
}

/// A node's in-memory copy of an open document, which serves the devices that are connected to that
/// node.
///
/// After each call that changes the cache, call [`poll`](Self::poll) until it returns `None`.
#[derive(Debug)]
pub struct Cache {
    contents: Box<dyn AnyContents>,
    members: BTreeMap<Member, Channel>,
    requests: Requests,
    presence: Presence,
    announcement: Announcement,
    outputs: VecDeque<Output>,
    is_paused: bool,
}

#[derive(Debug, Default)]
struct Channel {
    can_write: bool,
    /// Whether the member gets changes and presence.
    is_watching: bool,
    /// False until the channel is open, and after a refusal, which later changes would build on.
    takes_changes: bool,
    presence: Option<Entry>,
}

/// The work for the key. One request runs at a time, and takes all that waits for its kind.
#[derive(Debug, Default)]
struct Requests {
    frontier: Vec<Dot>,
    in_flight: Option<Flight>,
    /// The members that wait for a read, with their digests.
    opening: BTreeMap<Member, Summary>,
    /// The number of each member's last change that waits for a write.
    unconfirmed: BTreeMap<Member, u64>,
    to_compact: Vec<(Dot, Bytes)>,
    is_deleted: bool,
    needs_read: bool,
    needs_fetch: bool,
    /// The latest request. Reads and writes take turns.
    last: Option<Request>,
}

#[derive(Debug, Default)]
struct Flight {
    opening: BTreeMap<Member, Summary>,
    unconfirmed: BTreeMap<Member, u64>,
    deletes: bool,
}

impl Cache {
    /// Creates an empty cache for a document whose content is at most `max_bytes`.
    pub fn new<T: DocumentType + Send>(name: &str, max_bytes: usize) -> Self {
        Self {
            contents: Box::new(Contents::<T>::new(object_id(name), max_bytes)),
            members: BTreeMap::new(),
            requests: Requests::default(),
            presence: Presence::default(),
            announcement: Announcement::default(),
            outputs: VecDeque::new(),
            is_paused: false,
        }
    }

    /// Returns whether the cache can be freed: no [client](Member) has the document open, and no
    /// request or output is pending.
    pub fn is_idle(&self) -> bool {
        let is_quiet = self.outputs.is_empty() && self.announcement.entries.is_empty();
        let is_stored = self.requests.in_flight.is_none() && self.requests.next().is_none();
        self.members.is_empty() && is_quiet && is_stored
    }

    /// Returns the estimated heap memory of the document in bytes, including the copy that
    /// application code edits. Time: O(1).
    pub fn memory_bytes(&self) -> usize {
        self.contents.memory_bytes()
    }

    /// Returns the memory limit that keeps the document from growing.
    pub fn state_bytes(&self) -> usize {
        self.contents.estimate().memory
    }

    /// Returns whether the document is so near a limit that a change of this size may need a pass
    /// over a copy of it.
    pub fn may_measure(&self, change_bytes: usize) -> bool {
        self.contents.may_measure(change_bytes)
    }

    /// Sets the memory that one decoded [`change`](Self::change) may take, and to which changes may
    /// grow the document. Stored chunks and [`edit`](Self::edit) are not limited. The default is
    /// [`default_memory_limit`](super::internal::default_memory_limit).
    pub fn set_memory_limit(&mut self, bytes: usize) {
        self.contents.set_memory_limit(bytes);
    }

    /// Opens the document for `member`, a client whose access the caller has already checked.
    ///
    /// The cache first reads the document from a quorum, in a request that starts after this call.
    /// It then sends [`ToDevice::Opened`] to the client.
    pub fn open(&mut self, member: Member, summary: impl Into<Summary>, can_write: bool) {
        let summary = summary.into();
        self.announcement.wants_reply |= summary != Summary::None && !self.is_watched();
        self.members.entry(member).or_default().can_write = can_write;
        self.requests.opening.insert(member, summary);
    }

    /// Removes a member and its presence. Its changes are still stored.
    pub fn leave(&mut self, member: Member) {
        self.requests.opening.remove(&member);
        if let Some(entry) = self.members.remove(&member).and_then(|it| it.presence) {
            self.announce(entry.into_removal());
        }
    }

    /// Ends a member's access, but keeps its presence until [`leave`](Self::leave). A device that
    /// opens the document again in the meantime never vanishes for the others.
    pub fn suspend(&mut self, member: Member) {
        self.requests.opening.remove(&member);
        if let Some(flight) = &mut self.requests.in_flight {
            flight.opening.remove(&member);
        }
        if let Some(channel) = self.members.get_mut(&member) {
            channel.is_watching = false;
            channel.takes_changes = false;
        }
    }

    /// Handles a device's change.
    pub fn change(&mut self, member: Member, number: u64, bytes: &[u8]) {
        let Some(channel) = self.members.get_mut(&member).filter(|it| it.takes_changes) else {
            return;
        };
        let accepted = if channel.can_write {
            self.contents.accept(bytes, !channel.is_watching)
        } else if bytes.is_empty() {
            // A reader may once ask to confirm what the node already has, such as a template.
            Ok(None)
        } else {
            Err(SyncError::ReadOnly)
        };
        channel.takes_changes = channel.can_write && accepted.is_ok();
        match accepted {
            Ok(news) => self.note_accepted(member, number, news),
            Err(error) => self.send(member, ToDevice::Refused(number, error)),
        }
    }

    /// Returns the state for server code, unless `member` has been closed.
    pub fn read<T: DocumentType + Send>(&mut self, member: Member) -> Option<&Causal<T>> {
        Some(&self.contents_for::<T>(member)?.state)
    }

    /// Applies an edit that application code on the node makes as the client `member`. Returns
    /// `None` if the document is not open for `member`. Once a write quorum holds the edit, the
    /// cache sends [`ToDevice::Stored`] with the number 0 to `member`. An edit that fails, panics
    /// or is refused changes nothing.
    ///
    /// `writer` determines the replica ID of the edit. It holds the last dot of the caller's
    /// previous edit, and a new random number. If that dot is still the latest one of its replica
    /// ID in the document, the edit reuses that ID. Otherwise the random number becomes the replica
    /// ID. The caller must not give the dot to any other cache.
    pub fn edit<T: DocumentType + Send, R, E>(
        &mut self,
        member: Member,
        writer: (&mut Option<Dot>, u64),
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Option<Result<Result<R, E>, SyncError>> {
        let edited = self.contents_for::<T>(member)?.edit(writer, change);
        Some(match edited {
            Ok((result, news)) => {
                if result.is_ok() {
                    self.note_accepted(member, 0, news);
                }
                Ok(result)
            }
            Err(error) => Err(error),
        })
    }

    /// Handles a device's presence. A channel has at most one entry.
    pub fn set_presence(&mut self, member: Member, entry: Entry) -> Result<(), SyncError> {
        entry.check()?;
        if let Some(channel) = self.members.get_mut(&member).filter(|it| it.is_watching) {
            let previous = channel.presence.replace(entry.clone());
            if let Some(other) = previous.filter(|it| it.handle != entry.handle) {
                self.announce(other.into_removal());
            }
            self.announce(entry);
        }
        Ok(())
    }

    /// Handles the announcement of another node.
    pub fn handle_announcement(&mut self, announcement: &Announcement) {
        for entry in &announcement.entries {
            self.update_presence(entry);
        }
        if announcement.wants_reply {
            self.repeat_presence();
        }
    }

    /// Tells the cache that the replicated copy of the document may have changed. If any client has
    /// the document open, the cache then fetches the changes from one replica.
    pub fn handle_key_changed(&mut self) {
        self.requests.needs_fetch |= !self.members.is_empty();
    }

    /// Does the periodic work that recovers from lost messages between nodes. Call this every few
    /// seconds.
    ///
    /// If a device is following the document, the cache reads the document again from a quorum. The
    /// cache also resends its devices' [presence](Entry), and drops expired presence entries.
    pub fn tick(&mut self) {
        self.requests.needs_read |= self.is_watched();
        self.repeat_presence();
        for removal in self.presence.tick() {
            self.update_presence(&removal);
        }
    }

    /// Makes [`poll`](Self::poll) start no request while `is_paused`, so that one write takes more
    /// changes. A client that opens the document does not wait for the pause to end.
    pub const fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Handles the replicas' reply to the latest [`Output::Request`]. If this method returns an
    /// error, call [`fail`](Self::fail).
    pub fn handle_reply(&mut self, reply: Reply) -> Result<(), SyncError> {
        let flight = self.requests.in_flight.take().unwrap_or_default();
        if flight.deletes {
            return Err(SyncError::Deleted);
        }
        if reply.is_deleted {
            // The marker may be on one replica only, and there may be chunks beside it.
            self.requests.is_deleted = true;
            return Ok(());
        }
        if let Some(news) = self
            .contents
            .join_chunks(&reply.chunks, self.is_watched())?
        {
            self.broadcast(&ToDevice::Change(news), |_, _| true);
        }
        self.requests.frontier = reply.frontier;
        self.requests.to_compact = reply.to_compact;
        for (member, number) in flight.unconfirmed {
            self.send(member, ToDevice::Stored(number));
        }
        for (member, summary) in flight.opening {
            self.serve(member, summary)?;
        }
        Ok(())
    }

    /// Closes the document for all clients with `error`, and empties the cache. If an
    /// [`Output::Request`] is still in flight, the caller must discard its reply.
    pub fn fail(&mut self, error: &SyncError) {
        for (member, channel) in mem::take(&mut self.members) {
            let closed = ToDevice::Closed(error.clone());
            self.outputs.push_back(Output::Send(member, closed));
            if let Some(entry) = channel.presence {
                self.announce(entry.into_removal());
            }
        }
        self.requests = Requests::default();
        self.contents.clear();
    }

    /// Returns the next task that the caller must perform, such as sending a message. If this
    /// method returns an error, call [`fail`](Self::fail).
    pub fn poll(&mut self) -> Result<Option<Output>, SyncError> {
        let conflict = || self.contents.take_conflict().map(Output::Conflict);
        if let Some(output) = self.outputs.pop_front().or_else(conflict) {
            return Ok(Some(output));
        }
        if self.announcement != Announcement::default() {
            return Ok(Some(Output::Announce(mem::take(&mut self.announcement))));
        }
        if self.is_paused && self.requests.opening.is_empty() {
            return Ok(None);
        }
        self.requests.start(&mut *self.contents)
    }

    fn contents_for<T: DocumentType + Send>(&mut self, member: Member) -> Option<&mut Contents<T>> {
        self.members.get(&member).filter(|it| it.takes_changes)?;
        (&mut *self.contents as &mut dyn Any).downcast_mut()
    }

    fn is_watched(&self) -> bool {
        self.members.values().any(|channel| channel.is_watching)
    }

    fn serve(&mut self, member: Member, summary: Summary) -> Result<(), SyncError> {
        let Some(channel) = self.members.get_mut(&member) else {
            return Ok(());
        };
        let is_upload = summary == Summary::None;
        let mut digest = Digest::default();
        let theirs = match summary {
            Summary::None => None,
            Summary::Digest(theirs) => {
                digest = self.contents.digest();
                Some(theirs)
            }
            Summary::Sketch(sketch) => {
                let own = self.contents.digest();
                let difference = sketch.difference(&own);
                let theirs = difference.as_ref().and_then(|it| it.apply(&own));
                let difference = difference.filter(|_| theirs.is_some()).map(Box::new);
                let message = ToDevice::Difference(difference);
                self.outputs.push_back(Output::Send(member, message));
                theirs
            }
        };
        let delta = theirs.as_ref().map(|it| self.contents.catch_up(it));
        let delta = delta.transpose()?.unwrap_or_default();
        channel.is_watching = theirs.is_some();
        channel.takes_changes = channel.is_watching || is_upload;
        let opened = ToDevice::Opened {
            can_write: channel.can_write,
            digest: digest.into(),
            delta,
        };
        self.send(member, opened);
        if theirs.is_some() {
            for entry in self.presence.entries() {
                let message = ToDevice::Presence(entry.clone());
                self.outputs.push_back(Output::Send(member, message));
            }
        }
        Ok(())
    }

    fn note_accepted(&mut self, author: Member, number: u64, news: Option<Bytes>) {
        self.requests.unconfirmed.insert(author, number);
        if let Some(news) = news {
            self.broadcast(&ToDevice::Change(news), |member, _| member != author);
        }
    }

    fn repeat_presence(&mut self) {
        let own = self.members.values().filter_map(|it| it.presence.clone());
        for entry in own.collect::<Vec<_>>() {
            self.announce(entry);
        }
    }

    fn announce(&mut self, entry: Entry) {
        self.update_presence(&entry);
        self.announcement.entries.push(entry);
    }

    fn update_presence(&mut self, entry: &Entry) {
        if self.presence.supersedes(entry) {
            // A dead connection must not repeat the entry of a handle that has reconnected.
            let is_older = |it: &Entry| it.handle == entry.handle && it.version < entry.version;
            for channel in self.members.values_mut() {
                if channel.presence.as_ref().is_some_and(is_older) {
                    channel.presence = None;
                }
            }
        }
        if self.presence.update(entry) {
            let is_other = |_, channel: &Channel| channel.presence.as_ref() != Some(entry);
            self.broadcast(&ToDevice::Presence(entry.clone()), is_other);
        }
    }

    fn broadcast(&mut self, message: &ToDevice, is_recipient: impl Fn(Member, &Channel) -> bool) {
        for (&member, channel) in &self.members {
            if channel.is_watching && is_recipient(member, channel) {
                self.outputs
                    .push_back(Output::Send(member, message.clone()));
            }
        }
    }

    fn send(&mut self, member: Member, message: ToDevice) {
        if self.members.contains_key(&member) {
            self.outputs.push_back(Output::Send(member, message));
        }
    }
}

impl Requests {
    fn next(&self) -> Option<Request> {
        // Readers alone cause no write, so a full disk does not stop them.
        let compacts = self.last == Some(Request::Write) && !self.to_compact.is_empty();
        let writes = self.is_deleted || !self.unconfirmed.is_empty() || compacts;
        let reads = self.needs_read || !self.opening.is_empty();
        if writes && (self.last == Some(Request::Read) || !reads) {
            Some(Request::Write)
        } else if reads {
            Some(Request::Read)
        } else {
            self.needs_fetch.then_some(Request::Fetch)
        }
    }

    fn start(&mut self, contents: &mut dyn AnyContents) -> Result<Option<Output>, SyncError> {
        let Some(request) = self.next().filter(|_| self.in_flight.is_none()) else {
            return Ok(None);
        };
        let flight = self.in_flight.insert(Flight::default());
        let mut operation = Operation {
            known: self.frontier.clone(),
            ..Operation::default()
        };
        self.needs_fetch = false;
        self.last = Some(request);
        match request {
            Request::Write if self.is_deleted => {
                operation.deletes = true;
                flight.deletes = true;
            }
            Request::Write => {
                let (dots, chunks): (_, Vec<_>) = self.to_compact.drain(..).unzip();
                operation.compaction = contents.compact(&chunks)?.map(|joined| (dots, joined));
                operation.changes = contents.take_changes()?;
                flight.unconfirmed = mem::take(&mut self.unconfirmed);
            }
            Request::Read => {
                flight.opening = mem::take(&mut self.opening);
                self.needs_read = false;
            }
            Request::Fetch => {}
        }
        Ok(Some(Output::Request(request, operation)))
    }
}
