//! The state machine of a node with one keyspace.

use bytes::Bytes;
use foldhash::fast::FixedState;
use replica::api::RequestId;
use replica::protocol::{MessageOf, NodeMessage, NodeOutput};
use replica::storage::StorageError;
use replica::{NodeId, Outcome, Policy, Request, RequestError};
use std::collections::HashSet;
use std::iter::once;
use std::sync::Arc;
use tokio::sync::oneshot;

use super::changes::Changes;
use crate::disk::Space;
use crate::host::{self, Admission, Batches, Flush, Keyspace, Machine, Output, Permit};
use crate::system::random;

/// The keyspace of the store that holds the node's data.
pub(super) const SPACE: Space = Space::Strings;

/// The capacity for uncommitted keys that is kept between batches.
const KEPT_KEYS: usize = 1 << 8;

/// One [`replica::protocol::Node`] and its subscribers.
pub(crate) struct Single<P: Policy> {
    pub(crate) node: replica::protocol::Node<P>,
    changes: Arc<Changes>,
    /// The keys that the latest batch has changed. Only meaningful until it is committed.
    uncommitted: HashSet<Bytes, FixedState>,
}

impl<P: Policy> Single<P> {
    pub(crate) fn new(mut node: replica::protocol::Node<P>, changes: Arc<Changes>) -> Self {
        node.watch_changes(true);
        node.batch_writes(true);
        node.collect_pushes(true);
        node.hedge_reads(true);
        node.require_encoding();
        Self {
            node,
            changes,
            uncommitted: HashSet::with_hasher(FixedState::with_seed(random())),
        }
    }

    /// Returns whether the batch that is not committed yet has changed `key`.
    pub(super) fn is_uncommitted(&self, key: &[u8]) -> bool {
        self.uncommitted.contains(key)
    }
}

impl<P: Policy> Machine for Single<P> {
    type Request = Request<P::Write>;
    type Reply = Outcome<P::Cell>;
    type Client = oneshot::Sender<Result<Self::Reply, RequestError>>;
    type Message = MessageOf<P>;

    fn keyspaces(&self) -> impl Iterator<Item = &dyn Keyspace> {
        once(&self.node as &dyn Keyspace)
    }

    fn keyspaces_mut(&mut self) -> impl Iterator<Item = &mut dyn Keyspace> {
        once(&mut self.node as &mut dyn Keyspace)
    }

    fn handle_request(
        &mut self,
        id: RequestId,
        request: Self::Request,
        admission: Admission,
    ) -> Result<(), RequestError> {
        admission.request(&mut self.node, id, request)
    }

    fn handle_message(&mut self, from: NodeId, message: Self::Message, admission: Admission) {
        admission.message(&mut self.node, from, message);
    }

    fn is_urgent(message: &Self::Message) -> bool {
        matches!(message, NodeMessage::Layout(_))
    }

    fn take_outputs(&mut self, outputs: &mut Vec<Output<Self>>) {
        let mut taken = Vec::new();
        self.node.take_outputs(&mut taken);
        outputs.extend(taken.into_iter().map(|output| match output {
            NodeOutput::Send { to, message } => Output::Send(to, message),
            NodeOutput::Reply { request, result } => Output::Reply(request, result),
        }));
        // A notification has no value. An application's next read of the key waits for the commit.
        self.changes
            .publish(self.node.take_changed(), self.node.layout());
    }

    fn note_uncommitted(&mut self, is_first: bool) {
        if is_first {
            self.uncommitted.clear();
            self.uncommitted.shrink_to(KEPT_KEYS);
        }
        if self.node.config().durable {
            self.uncommitted
                .extend(self.node.changed_unsaved_keys().cloned());
        }
    }

    fn take_batches(&mut self, flush: Flush, batches: &mut Batches) {
        if flush == Flush::All {
            let mut taken = Vec::new();
            self.node.take_batches(&mut taken);
            batches.extend(taken.into_iter().map(|(id, batch)| (SPACE, id, batch)));
        }
    }

    fn handle_storage_failure(
        &mut self,
        error: &StorageError,
        unsent: Vec<(NodeId, Self::Message)>,
    ) {
        host::fail(&mut self.node, error, unsent);
    }

    fn reply(
        client: Self::Client,
        _: NodeId,
        _: RequestId,
        result: Result<Self::Reply, RequestError>,
    ) -> Option<Permit> {
        let _cancelled = client.send(result);
        None
    }
}
