//! A running node without its policy, so that the code above it is compiled once.

use bytes::Bytes;
use replica::protocol::Status;
use replica::{NodeId, RequestError};
use replica_runtime::host::{self, Control, Mailbox};
use replica_runtime::net::BoxFuture;
use tokio::sync::oneshot;

use super::requests::{Client, Job};
use super::spaces::Spaces;
use super::view::View;
use crate::backend::{Impairment, NodeState};
use crate::locks::Seats;
use crate::model::policies::StringPolicy;
use crate::model::store::{
    Kinds, NodePage, Operation, PendingAnswer, PendingSteps, RecordProbe, Space, StepError,
    StepRequest, StoreAnswer, StoreRequest,
};

type Inspection = Box<dyn FnOnce(View<'_>) + Send>;

/// The mailbox of a running node.
pub(super) trait Inbox: Send + Sync {
    fn control(&self) -> &Control;

    fn submit(&self, request: StoreRequest, probe: Option<RecordProbe>) -> PendingAnswer;

    /// Queues steps. `node` is the node that this inbox belongs to.
    fn submit_steps(&self, request: StepRequest, node: NodeId) -> PendingSteps;

    /// Executes a read at level `One` without the inbox, if all local state is durable.
    fn read_here(&self, request: &StoreRequest) -> Option<StoreAnswer>;

    /// Returns what the local replica holds under a key, in one keyspace or in both.
    fn kinds(&self, space: Option<Space>, key: &[u8]) -> Kinds;

    /// Describes the partitions for the locks.
    fn seats(&self) -> Seats;

    /// Returns how many keys of the local replica have a deadline.
    fn expiring_count(&self) -> usize;

    /// Returns the status of the partitions of both keyspaces, without waiting for the disk.
    fn partition_statuses(&self) -> Vec<Status>;

    fn inspect_boxed(&self, inspection: Inspection) -> BoxFuture<'_, ()>;
}

impl dyn Inbox {
    /// Reads the node once all earlier inputs are committed. Returns `None` if the node has stopped,
    /// or if its disk has stalled.
    pub(super) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(View<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, result) = oneshot::channel();
        self.inspect_boxed(Box::new(move |view| drop(reply.send(read(view)))))
            .await;
        result.await.ok()
    }

    /// Lists up to `limit` keys after the key `after` for a peer. Returns `None` like `inspect`.
    pub(super) async fn node_page(
        &self,
        after: Option<Bytes>,
        limit: usize,
    ) -> Option<Result<NodePage, RequestError>> {
        let list = move |view: View<'_>| view.node_page(after.as_ref(), limit);
        self.inspect(list).await
    }

    pub(super) fn state(&self) -> NodeState {
        match self.control().state() {
            host::NodeState::Up => NodeState::Up,
            host::NodeState::Recovering => NodeState::Recovering,
            _ => NodeState::Failed,
        }
    }

    /// Returns the conditions under which the node is rejecting writes.
    pub(super) fn impairments(&self) -> Vec<Impairment> {
        let control = self.control();
        let disk = control.is_disk_full().then_some(Impairment::DiskFull);
        let clock = control.is_clock_ahead().then_some(Impairment::ClockAhead);
        let stall = control.disk_stall().map(|_| Impairment::DiskStalled);
        stall.into_iter().chain(disk).chain(clock).collect()
    }
}

impl<S: StringPolicy> Inbox for Mailbox<Spaces<S>> {
    fn control(&self) -> &Control {
        self.control()
    }

    fn submit(&self, mut request: StoreRequest, probe: Option<RecordProbe>) -> PendingAnswer {
        let (client, answer) = Client::of_operation(&mut request);
        let bytes = request.key.len() + value_bytes(&request.operation);
        self.submit(Job::Operation(request, probe), client, bytes)
            .map_or_else(rejected, |()| answer)
    }

    fn submit_steps(&self, mut request: StepRequest, node: NodeId) -> PendingSteps {
        let (client, answer) = Client::of_steps(&mut request, node);
        let bytes = request.key.len() + request.steps.value_bytes();
        self.submit(Job::Steps(request), client, bytes)
            .map_or_else(rejected_steps, |()| answer)
    }

    fn read_here(&self, request: &StoreRequest) -> Option<StoreAnswer> {
        self.read_durable()?.view().read_one(request)
    }

    fn kinds(&self, space: Option<Space>, key: &[u8]) -> Kinds {
        match space {
            Some(space) => self.read().view().kinds_in(space, key),
            None => self.read().view().kinds(key),
        }
    }

    fn seats(&self) -> Seats {
        self.read().seats()
    }

    fn expiring_count(&self) -> usize {
        let spaces = self.read();
        spaces
            .view()
            .spaces
            .iter()
            .map(|it| it.expiring_count())
            .sum()
    }

    fn partition_statuses(&self) -> Vec<Status> {
        let summary = self.read().view().summary();
        summary.all_partitions().cloned().collect()
    }

    fn inspect_boxed(&self, inspection: Inspection) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.inspect(|spaces| inspection(spaces.view())).await;
        })
    }
}

/// Returns a reply channel that already holds an error.
pub(super) fn rejected(error: RequestError) -> PendingAnswer {
    let (reply, answer) = oneshot::channel();
    let _open = reply.send(Err(error));
    answer
}

/// Returns a reply to steps that already holds an error.
pub(super) fn rejected_steps(error: impl Into<StepError>) -> PendingSteps {
    Box::pin(std::future::ready(Err(error.into())))
}

fn value_bytes(operation: &Operation) -> usize {
    match operation {
        Operation::Put { value, .. } => value.len(),
        Operation::Add { members } | Operation::Remove { members } => {
            members.iter().map(Bytes::len).sum()
        }
        _ => 0,
    }
}
