//! The documents that one device has open, and its access to them.

use axum::http::request::Parts;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{
    CONNECTION, Entry, Incoming, MAX_FRAME_BYTES, MISSED_HEARTBEATS, OpenRequest, ToDevice,
};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time;
use tokio_util::task::AbortOnDropHandle;

use super::channel::{Change, Channel, Link, Reservation};
use super::limits::Rate;
use super::output::Output;
use super::tokens::Place;
use super::{Access, AccessRequest, Server};
use crate::node::documents::{Application, Budget, Served, Share};
use crate::system::lock;

/// The time that the work for one connection may take, and for how many seconds it can be saved.
/// The savings cover the opening of a large document.
const WORK_MICROS_PER_SECOND: u32 = 250_000;
const WORK_BURST_SECONDS: u64 = 4;

/// The input of one connection that may wait for its documents. An open counts as a frame, and no
/// message counts less than the minimum.
const BACKLOG_BYTES: usize = 16 * MAX_FRAME_BYTES;
const MIN_MESSAGE_BYTES: usize = 256;

/// The time for which the presence of a channel outlasts it, while the device opens another.
const RENEWAL: Duration = Duration::from_secs(3);

/// The time that a socket has for its first authorisation while the server is full.
const GRACE: Duration = Duration::from_secs(3);

/// The number of sockets without any authorisation beyond which the server counts as full for them.
const MAX_UNAUTHORISED: usize = 512;

pub(super) struct Session<'a> {
    pub(super) server: &'a Server,
    pub(super) output: Arc<Output>,
    upgrade: Arc<Parts>,
    work: Arc<Rate>,
    backlog: Arc<Semaphore>,
    channels: Mutex<BTreeMap<u64, Channel>>,
    /// The tasks that hold the suspended memberships, by document.
    suspended: Mutex<BTreeMap<String, AbortOnDropHandle<()>>>,
    /// One until the hook has first granted access, and then zero.
    unauthorised: Mutex<Share>,
    place: OnceLock<Place>,
}

/// The permission to open a document.
pub(super) struct Grant {
    request: AccessRequest,
    access: Access,
    served: Served,
}

/// What a long message has obtained before its end arrived.
#[derive(Default)]
pub(super) struct Advance {
    pub(super) grant: Option<Grant>,
    pub(super) buffer: Option<OwnedSemaphorePermit>,
}

impl<'a> Session<'a> {
    pub(super) fn new(server: &'a Server, output: Arc<Output>, upgrade: Parts) -> Self {
        let unauthorised = Share::new(&server.unauthorised, 1);
        if unauthorised.total() > MAX_UNAUTHORISED {
            server.is_full.notify_waiters();
        }
        Self {
            server,
            output,
            upgrade: Arc::new(upgrade),
            work: Arc::new(Rate::new(WORK_MICROS_PER_SECOND, WORK_BURST_SECONDS)),
            backlog: Arc::new(Semaphore::new(BACKLOG_BYTES)),
            channels: Mutex::default(),
            suspended: Mutex::default(),
            unauthorised: Mutex::new(unauthorised),
            place: OnceLock::new(),
        }
    }

    pub(super) fn was_authorised(&self) -> bool {
        lock(&self.unauthorised).own() == 0
    }

    pub(super) fn can_write(&self) -> bool {
        let channels = lock(&self.channels);
        channels.values().any(|it| it.access == Access::Write)
    }

    /// Handles a message. An error ends the connection.
    pub(super) async fn handle(
        &self,
        id: u64,
        message: Incoming,
        advance: Advance,
    ) -> Result<(), SyncError> {
        match message {
            Incoming::Pong => {}
            // The box keeps the future of an idle connection small.
            Incoming::Open(open) => Box::pin(self.open(id, open, advance)).await,
            Incoming::Change(number, bytes) => {
                let _space = self.reserve(bytes.len(), advance.buffer).await;
                if let Some(channel) = lock(&self.channels).get(&id) {
                    channel.link.expect(number);
                    let _ended = channel.changes.send(Box::new(Change {
                        number,
                        bytes,
                        _space,
                    }));
                }
            }
            Incoming::Presence(entry) => {
                entry.check()?;
                if let Some(channel) = lock(&self.channels).get(&id) {
                    channel.presence.send_replace(entry);
                }
            }
            Incoming::Close => {
                if let Some(channel) = lock(&self.channels).remove(&id) {
                    lock(&self.suspended).remove(&channel.request.document);
                }
            }
        }
        Ok(())
    }

    /// Decides on a request to open a document. Sends the refusal, if there is one.
    pub(super) async fn grant(&self, id: u64, open: &OpenRequest) -> Option<Grant> {
        match self.decide(open).await {
            Ok(grant) => Some(grant),
            Err(error) => {
                self.output.push(id, &ToDevice::Closed(error));
                None
            }
        }
    }

    /// Sends heartbeats. Ends a connection without documents, which may never have been authorised.
    pub(super) async fn send_heartbeats(&self) -> SyncError {
        let mut unused = 0;
        loop {
            time::sleep(self.server.limits.heartbeat).await;
            unused += 1;
            if self.count_open() > 0 {
                unused = 0;
            } else if unused > MISSED_HEARTBEATS {
                return SyncError::unavailable("the connection had no open document");
            }
            self.output.push(CONNECTION, &self.output.heartbeat);
        }
    }

    /// Ends a connection that was never authorised, once the server is full.
    pub(super) async fn make_way(&self) -> Option<SyncError> {
        time::sleep(GRACE).await;
        self.server.is_full.notified().await;
        let reason = "the node is full, and the connection had no open document";
        (!self.was_authorised()).then(|| SyncError::unavailable(reason))
    }

    /// Periodically closes the channels whose tokens now give other access.
    pub(super) async fn reauthorise(&self) -> Infallible {
        let check = async |(id, request, access)| {
            if self.authorise(request).await != access && self.suspend(|it, _| it == id) {
                self.output.push(id, &ToDevice::Expired);
            }
        };
        loop {
            time::sleep(self.server.limits.reauthorise).await;
            let grant = |(id, it): (&u64, &Channel)| (*id, it.request.clone(), it.access);
            let grants: Vec<_> = lock(&self.channels).iter().map(grant).collect();
            join_all(grants.into_iter().map(&check)).await;
        }
    }

    async fn decide(&self, open: &OpenRequest) -> Result<Grant, SyncError> {
        open.check()?;
        // Many channels of one document would multiply its output.
        self.suspend(|_, name| name == open.name);
        let limit = self.server.limits.open_documents;
        if self.count_open() >= limit {
            return Err(SyncError::too_many_documents(limit));
        }
        let request = AccessRequest {
            token: open.token.clone(),
            document: open.name.clone(),
            upgrade: Arc::clone(&self.upgrade),
        };
        let access = self.authorise(request.clone()).await;
        match access {
            Access::Denied => return Err(SyncError::Denied),
            Access::Undecided => {
                self.server.resources().count_refusal("undecided");
                return Err(SyncError::unavailable("the token cannot be checked"));
            }
            Access::Read | Access::Write => self.admit(&open.token)?,
        }
        let served = self.server.types.of(&open.name);
        let served = served.filter(|it| it.shape == open.shape);
        Ok(Grant {
            request,
            access,
            served: served.ok_or(SyncError::WrongType)?,
        })
    }

    /// Counts the connection for the first token that gives it access. Beyond the limit, ends it.
    fn admit(&self, token: &str) -> Result<(), SyncError> {
        if self.was_authorised() {
            return Ok(());
        }

        let limit = self.server.limits.connections_per_token;
        let Some(place) = self.server.tokens.take_place(token, limit) else {
            let error = self
                .server
                .resources()
                .exhausted("connections_per_token", limit);
            self.output.close(error.clone());
            return Err(error);
        };
        self.place.get_or_init(|| place);
        lock(&self.unauthorised).set(0);
        Ok(())
    }

    async fn open(&self, id: u64, open: Box<OpenRequest>, mut advance: Advance) {
        if advance.grant.is_none() {
            advance.grant = self.grant(id, &open).await;
        }
        let Some(grant) = advance.grant else {
            return;
        };
        let bytes = open.digest_bytes().max(MAX_FRAME_BYTES);
        let space = self.reserve(bytes, advance.buffer).await;
        self.work.ready().await;
        let budget = Budget {
            document_bytes: self.server.limits.document_memory_bytes,
            total_bytes: self.server.limits.total_memory_bytes,
        };
        let application = Application {
            open,
            can_write: grant.access == Access::Write,
            budget,
        };
        let link = Arc::new(Link::new(id, &self.output, &self.work, space));
        let membership = Arc::new((grant.served.join)(
            &self.server.node.engine,
            &grant.request.document,
            Arc::<Link>::clone(&link),
            Some(application),
        ));
        let (changes, queued) = mpsc::unbounded_channel();
        let (presence, latest) = watch::channel(Entry::default());
        tokio::spawn(Arc::clone(&link).forward(Arc::clone(&membership), budget, queued, latest));
        let channel = Channel {
            link,
            membership,
            changes,
            presence,
            request: grant.request,
            access: grant.access,
        };
        lock(&self.channels).insert(id, channel);
    }

    /// Waits until the connection's backlog has space for a message.
    async fn reserve(&self, bytes: usize, buffer: Option<OwnedSemaphorePermit>) -> Reservation {
        let mut bytes = bytes.max(MIN_MESSAGE_BYTES);
        if bytes > MAX_FRAME_BYTES || buffer.is_some() {
            // A connection gets one buffer, and one place in the queue for the decoders.
            bytes = BACKLOG_BYTES / 2 + 1;
        }
        let backlog = Arc::clone(&self.backlog).acquire_many_owned(bytes as u32);
        [backlog.await.ok(), buffer]
    }

    async fn authorise(&self, request: AccessRequest) -> Access {
        let answer = time::timeout(
            self.server.limits.timeout(),
            (self.server.authorise)(request),
        );
        answer.await.unwrap_or(Access::Undecided)
    }

    /// Closes the channel whose ID and document match, but keeps its presence for [`RENEWAL`].
    /// Returns whether there was such a channel.
    fn suspend(&self, matches: impl Fn(u64, &str) -> bool) -> bool {
        let mut channels = lock(&self.channels);
        let found = channels
            .iter()
            .find(|(id, it)| matches(**id, &it.request.document));
        let id = found.map(|(id, _)| *id);
        let Some(channel) = id.and_then(|id| channels.remove(&id)) else {
            return false;
        };
        let membership = channel.membership;
        membership.suspend();
        let holder = tokio::spawn(async move {
            time::sleep(RENEWAL).await;
            drop(membership);
        });
        let mut suspended = lock(&self.suspended);
        suspended.retain(|_, it| !it.is_finished());
        suspended.insert(channel.request.document, AbortOnDropHandle::new(holder));
        true
    }

    /// Drops the channels that their rooms have closed, and counts the others.
    fn count_open(&self) -> usize {
        let mut channels = lock(&self.channels);
        channels.retain(|_, channel| channel.link.is_open());
        channels.len()
    }
}
