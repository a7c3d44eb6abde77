//! The documents that one device has open, and its access to them.

use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{
    CONNECTION, Cache, MISSED_HEARTBEATS, Member, Open, ToDevice, ToNode,
};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use tokio::time;

use super::output::Output;
use super::{Access, AccessRequest, Server};
use crate::node::documents::{Applicant, Membership};
use crate::system::{lock, milliseconds};

pub(super) struct Session<'a> {
    server: &'a Server,
    output: Arc<Output>,
    channels: Mutex<BTreeMap<u64, Channel>>,
}

struct Channel {
    membership: Membership,
    request: AccessRequest,
    access: Access,
}

impl<'a> Session<'a> {
    pub(super) fn new(server: &'a Server, output: Arc<Output>) -> Self {
        Self {
            server,
            output,
            channels: Mutex::default(),
        }
    }

    /// Handles a message. An error ends the connection.
    pub(super) async fn handle(&self, id: u64, message: ToNode) -> Result<(), SyncError> {
        match message {
            ToNode::Pong => {}
            ToNode::Open(open) => {
                // The box keeps the future of an idle connection small.
                if let Err(error) = Box::pin(self.open(id, *open)).await {
                    self.output.push(id, &ToDevice::Closed(error));
                }
            }
            ToNode::Change(number, bytes) => {
                self.input(id, |cache, member| cache.change(member, number, &bytes));
            }
            ToNode::Presence(entry) => {
                self.input(id, |cache, member| cache.set_presence(member, entry))
                    .transpose()?;
            }
            ToNode::Close => drop(lock(&self.channels).remove(&id)),
        }
        Ok(())
    }

    /// Sends heartbeats. Ends a connection without documents, which may never have been authorised.
    pub(super) async fn send_heartbeats(&self) -> Result<Infallible, SyncError> {
        let (heartbeat, config) = (
            self.server.limits.heartbeat,
            &self.server.node.engine.config,
        );
        let mut unused = 0;
        while unused <= MISSED_HEARTBEATS {
            let ping = ToDevice::Ping {
                interval_ms: milliseconds(heartbeat),
                max_document_bytes: config.max_value_bytes.try_into().unwrap_or(u32::MAX),
            };
            self.output.push(CONNECTION, &ping);
            time::sleep(heartbeat).await;
            unused = if self.count_open() == 0 {
                unused + 1
            } else {
                0
            };
        }
        Err(SyncError::unavailable(
            "the connection had no open document",
        ))
    }

    /// Periodically closes the channels whose tokens now give other access.
    pub(super) async fn reauthorise(&self) -> Infallible {
        let check = async |(id, request, access)| {
            if self.authorise(request).await != access && lock(&self.channels).remove(&id).is_some()
            {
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

    async fn open(&self, id: u64, open: Open) -> Result<(), SyncError> {
        open.check()?;
        // Many channels of one document would multiply its output.
        lock(&self.channels).retain(|_, it| it.request.document != open.name);
        let limit = self.server.limits.open_documents;
        if self.count_open() >= limit {
            return Err(SyncError::too_many_documents(limit));
        }
        let request = AccessRequest {
            token: open.token,
            document: open.name,
        };
        let access = self.authorise(request.clone()).await;
        let can_write = match access {
            Access::Denied => return Err(SyncError::Denied),
            Access::Undecided => return Err(SyncError::unavailable("the token cannot be checked")),
            Access::Read => false,
            Access::Write => true,
        };
        let served = self.server.type_of(&request.document);
        let served = served.filter(|it| it.shape == open.shape);
        let join = served.ok_or(SyncError::WrongType)?.join;
        let output = Arc::clone(&self.output);
        let applicant = Applicant {
            digest: open.digest,
            can_write,
            deliver: Box::new(move |message| output.push(id, &message)),
        };
        let channel = Channel {
            membership: join(&self.server.node.engine, &request.document, applicant),
            request,
            access,
        };
        lock(&self.channels).insert(id, channel);
        Ok(())
    }

    async fn authorise(&self, request: AccessRequest) -> Access {
        let answer = time::timeout(
            self.server.limits.timeout(),
            (self.server.authorise)(request),
        );
        answer.await.unwrap_or(Access::Undecided)
    }

    fn input<R>(&self, id: u64, input: impl FnOnce(&mut Cache, Member) -> R) -> Option<R> {
        lock(&self.channels).get(&id)?.membership.input(input)
    }

    /// Drops the channels that their rooms have closed, and counts the others.
    pub(super) fn count_open(&self) -> usize {
        let mut channels = lock(&self.channels);
        channels.retain(|_, channel| channel.membership.is_open());
        channels.len()
    }
}
