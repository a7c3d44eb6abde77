//! Nodes in memory, in virtual time and without threads, for fuzzing and tests.

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::{PartitionId, Placement, RequestId};
use replica::layout::{ApplyError, Change, Layout, LayoutStatus, Plan};
use replica::protocol::{Node, Now, Start, Status};
use replica::{ClockKind, Config, Level, NodeId, Policy, RequestError};
use replica_runtime::host::{Admission, Machine as _, Output};
use std::collections::BTreeMap;
use std::future::ready;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use super::backend::{Admin, other, refused};
use super::requests::{Client, Job};
use super::spaces::{Spaces, Traced};
use super::view::{Clock, View};
use crate::backend::explanation::KeyExplanation;
use crate::backend::verification::ClusterVerification;
use crate::backend::{
    AdminError, Backend, BoxFuture, ClusterStatus, HorizonReport, Impairment, NodeInfo, NodeState,
};
use crate::limits::Limits;
use crate::locks::Locks;
use crate::model::lock;
use crate::model::policies::StringPolicy;
use crate::model::store::{
    ConflictPolicy, KeyPage, Kinds, PendingAnswer, PendingSteps, RecordProbe, ScanError, Space,
    StepRequest, StoreAnswer, StoreRequest,
};
use crate::telemetry::metrics::RequestMetrics;
use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::SnapshotReport;

/// The nodes of a cluster.
const NODES: u32 = 3;

/// Steps of the clock within which every request is answered; a request that is not would wait for ever.
const STEPS: u64 = 100;

/// How far the clock goes in a step, in milliseconds.
const STEP_MS: u64 = 100;

const START: Now = Now {
    elapsed_ms: 0,
    unix_ms: 1_700_000_000_000,
};

/// A node as its front end sees it.
pub(crate) struct Stepped<S: StringPolicy> {
    conflict: ConflictPolicy,
    limits: Limits,
    locks: Locks,
    world: Arc<Mutex<World<S>>>,
    /// Stands for the other clients. It runs before each request, except its own.
    #[cfg(test)]
    pub(crate) interruption: Mutex<Option<Box<dyn FnMut() + Send>>>,
}

struct World<S: StringPolicy> {
    /// A whole cluster, or one node whose messages a test delivers.
    nodes: Vec<Spaces<S>>,
    /// The clients that wait for a reply.
    clients: BTreeMap<RequestId, Client>,
    next_request: u64,
    now: Now,
    /// The index of the node that receives the requests.
    front: usize,
    /// How far each request advances the clock, in milliseconds.
    request_ms: u64,
}

impl<S: StringPolicy> Stepped<S> {
    /// Creates three nodes that reply to each request before `submit` returns. Each key is on
    /// `replication_factor` of them.
    ///
    /// # Panics
    /// If there are fewer nodes than that.
    pub(crate) fn new(conflict: ConflictPolicy, replication_factor: u32, limits: Limits) -> Self {
        let nodes = (1..=NODES).map(|id| {
            let mut strings = Config {
                partitions: 2,
                ..Config::new(NodeId(id), NODES).with_owners(replication_factor)
            };
            strings.clock = match conflict {
                ConflictPolicy::Caller => ClockKind::Caller,
                ConflictPolicy::Hybrid => ClockKind::Hybrid {
                    drift_bound_ms: 60_000,
                },
                ConflictPolicy::Lamport | ConflictPolicy::Siblings => ClockKind::Lamport,
            };
            open(strings, Start::Bootstrap, id.into(), START)
        });
        Self::with_nodes(conflict, limits, nodes.collect(), START)
    }

    fn with_nodes(
        conflict: ConflictPolicy,
        limits: Limits,
        nodes: Vec<Spaces<S>>,
        now: Now,
    ) -> Self {
        let world = World {
            nodes,
            clients: BTreeMap::new(),
            next_request: 0,
            now,
            front: 0,
            request_ms: 1,
        };
        Self {
            conflict,
            limits,
            locks: Locks::in_one_process(),
            world: Arc::new(Mutex::new(world)),
            #[cfg(test)]
            interruption: Mutex::default(),
        }
    }

    fn world(&self) -> MutexGuard<'_, World<S>> {
        lock(&self.world)
    }

    /// Checks the invariants of all replicas.
    ///
    /// # Panics
    /// If one is broken.
    pub(crate) fn check_invariants(&self) {
        for node in &self.world().nodes {
            check_invariants(&node.strings);
            check_invariants(&node.types);
        }
    }
}

#[cfg(test)]
impl<S: StringPolicy> Stepped<S> {
    fn interrupt(&self) {
        if let Ok(mut interruption) = self.interruption.try_lock()
            && let Some(run) = &mut *interruption
        {
            run();
        }
    }

    /// Sends all requests through `node`.
    pub(crate) fn through(self, node: NodeId) -> Self {
        self.world().front = node.0 as usize - 1;
        self
    }

    /// Lets any command interrupt any other, as after the loss of a lock.
    pub(crate) fn without_locks(mut self) -> Self {
        self.locks = Locks::disabled();
        self
    }

    /// Stops the clock, except while a request waits for a timer.
    pub(crate) fn with_stopped_clock(self) -> Self {
        self.world().request_ms = 0;
        self
    }

    /// Advances the clock of every node, and delivers the messages that their timers send.
    pub(crate) fn advance(&self, ms: u64) {
        let mut world = self.world();
        world.advance(ms);
        world.deliver();
    }
}

/// Starts both keyspaces of a node without data. `strings` is the configuration of the first.
fn open<S: StringPolicy>(strings: Config, start: Start, random: u64, now: Now) -> Spaces<S> {
    let types = Config {
        clock: ClockKind::Lamport,
        ..strings.clone()
    };
    let valid = "a valid configuration";
    let strings = Node::open(strings, start, |_| None, random, now).expect(valid);
    let types = Node::open_following(&strings, types, start, |_| None, random, now);
    let mut spaces = Spaces::new(strings, types.expect(valid));
    spaces.is_new = start == Start::Bootstrap;
    spaces
}

/// Panics if the state of one of the node's partitions breaks an invariant.
pub(crate) fn check_invariants<P: Policy>(node: &Node<P>) {
    for (_, partition) in node.partitions() {
        assert_eq!(partition.replica().check_invariants(), Ok(()));
    }
}

impl<S: StringPolicy> World<S> {
    /// Returns the local replica of the front node, at the current virtual time.
    fn view(&self) -> View<'_> {
        self.view_of(self.front)
    }

    fn view_of(&self, node: usize) -> View<'_> {
        View {
            clock: Clock::At(self.now.unix_ms),
            ..self.nodes[node].view()
        }
    }

    fn owns(&self, partition: PartitionId) -> bool {
        let front = &self.nodes[self.front].strings;
        front.owners(partition).contains(&front.config().node)
    }

    /// Starts a request at the front node. If its peers are here too, runs until it has a reply.
    fn submit(&mut self, job: Job, client: Client) {
        self.next_request += 1;
        self.move_clock(self.request_ms);
        let id = RequestId(self.next_request);
        let admission = Admission::at(self.now);
        if let Err(error) = self.nodes[self.front].handle_request(id, job, admission) {
            client.send(Err(error));
            return;
        }
        self.clients.insert(id, client);
        if self.nodes.len() == 1 {
            return;
        }
        for _ in 0..STEPS {
            self.deliver();
            if self.clients.is_empty() {
                return;
            }
            self.advance(STEP_MS);
        }
        panic!("a request is not answered by its deadline");
    }

    const fn move_clock(&mut self, ms: u64) {
        self.now.elapsed_ms += ms;
        self.now.unix_ms += ms;
    }

    /// Advances the clock and fires the timers that are due.
    fn advance(&mut self, ms: u64) {
        self.move_clock(ms);
        let keyspaces = self.nodes.iter_mut().flat_map(Spaces::keyspaces_mut);
        keyspaces.for_each(|keyspace| keyspace.handle_timeout(self.now));
    }

    /// Passes the nodes' replies to the clients, and returns each message with its sender and its
    /// recipient.
    fn take_messages(&mut self) -> Vec<(NodeId, NodeId, Traced<S>)> {
        let mut messages = Vec::new();
        let mut outputs = Vec::new();
        for spaces in &mut self.nodes {
            let from = spaces.strings.config().node;
            spaces.lead(self.now);
            spaces.take_outputs(&mut outputs);
            for output in outputs.drain(..) {
                match output {
                    Output::Send(to, message) => messages.push((from, to, message)),
                    Output::Reply(request, result) => {
                        let client = self.clients.remove(&request);
                        client.expect("a request is answered once").send(result);
                    }
                }
            }
        }
        messages
    }

    /// Delivers messages until there are none.
    fn deliver(&mut self) {
        loop {
            let messages = self.take_messages();
            if messages.is_empty() {
                return;
            }
            for (from, to, message) in messages {
                self.nodes[to.0 as usize - 1].handle_message(
                    from,
                    message,
                    Admission::at(self.now),
                );
            }
        }
    }
}

/// The refusal of what needs processes, threads or disks.
fn not_here<T: Send + 'static>() -> Admin<T> {
    refused(other("the nodes of this cluster are in memory alone"))
}

impl<S: StringPolicy> Backend for Stepped<S> {
    fn submit(&self, mut request: StoreRequest, probe: Option<RecordProbe>) -> PendingAnswer {
        #[cfg(test)]
        self.interrupt();
        let (client, answer) = Client::of_operation(&mut request);
        self.world().submit(Job::Operation(request, probe), client);
        answer
    }

    fn submit_steps(&self, mut request: StepRequest) -> PendingSteps {
        #[cfg(test)]
        self.interrupt();
        let mut world = self.world();
        let node = world.nodes[world.front].strings.config().node;
        let (client, answer) = Client::of_steps(&mut request, node);
        world.submit(Job::Steps(request), client);
        answer
    }

    fn locks(&self) -> &Locks {
        &self.locks
    }

    fn read_here(&self, request: &StoreRequest) -> Option<StoreAnswer> {
        self.world().view().read_one(request)
    }

    fn placement(&self, _: Space) -> Placement {
        let world = self.world();
        // `open` gives both keyspaces the same placement.
        world.nodes[world.front].strings.placement()
    }

    fn owns_everything(&self) -> bool {
        let mut partitions = self.placement(Space::Strings).partitions();
        partitions.all(|partition| self.world().owns(partition))
    }

    fn owns(&self, key: &Bytes) -> bool {
        let partition = self.placement(Space::Strings).partition_of(key);
        self.world().owns(partition)
    }

    fn conflict(&self) -> ConflictPolicy {
        self.conflict
    }

    fn peek(&self, space: Space, key: &Bytes) -> bool {
        !self.world().view().kinds_in(space, key).is_empty()
    }

    fn kinds(&self, key: &Bytes) -> Kinds {
        self.world().view().kinds(key)
    }

    fn explain(&self, key: Bytes) -> BoxFuture<Result<Vec<KeyExplanation>, RequestError>> {
        let explained = self.world().view().explain(&key);
        Box::pin(ready(Ok(explained)))
    }

    fn scan(&self, after: Option<Bytes>, limit: usize) -> BoxFuture<Result<KeyPage, RequestError>> {
        Box::pin(ready(self.world().view().scan(after.as_ref(), limit)))
    }

    /// Lists the keys of node 1, which is a replica of every key.
    fn scan_cluster(
        &self,
        after: Option<Bytes>,
        limit: usize,
        _: Level,
    ) -> BoxFuture<Result<KeyPage, ScanError>> {
        let page = self.world().view_of(0).scan(after.as_ref(), limit);
        Box::pin(ready(page.map_err(ScanError::from)))
    }

    fn key_count(&self) -> Result<usize, RequestError> {
        Ok(self.world().view().key_count())
    }

    fn info(&self) -> NodeInfo {
        let world = self.world();
        let config = world.nodes[world.front].strings.config();
        NodeInfo {
            node: config.node,
            port: 7001,
            state: NodeState::Up,
            keys: world.nodes[world.front].key_count(),
            nodes: config.nodes as usize,
            write_quorum: config.write_quorum as usize,
            read_quorum: config.read_quorum as usize,
            uptime: Duration::from_millis(world.now.elapsed_ms),
        }
    }

    fn cluster(&self) -> Option<ClusterId> {
        None
    }

    fn expiring_count(&self) -> usize {
        0
    }

    fn is_overloaded(&self) -> bool {
        false
    }

    fn partition_statuses(&self) -> Vec<Status> {
        Vec::new()
    }

    fn max_collection_bytes(&self) -> usize {
        usize::MAX
    }

    fn metrics(&self) -> Arc<RequestMetrics> {
        Arc::default()
    }

    fn has_cluster(&self) -> bool {
        true
    }

    fn has_failed(&self) -> bool {
        false
    }

    fn impairments(&self) -> Vec<Impairment> {
        Vec::new()
    }

    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn status(&self) -> Admin<ClusterStatus> {
        not_here()
    }

    fn verify(&self, _: bool) -> Admin<ClusterVerification> {
        let verification = ClusterVerification::compare(Vec::new(), []);
        Box::pin(ready(Ok(verification)))
    }

    fn snapshot(&self, _: PathBuf) -> Admin<SnapshotReport> {
        not_here()
    }

    fn bootstrap(&self) -> Admin<String> {
        not_here()
    }

    fn raise_horizon(&self, _: Timestamp) -> Admin<HorizonReport> {
        not_here()
    }

    fn layout(&self) -> Result<Arc<Layout>, AdminError> {
        Err(ApplyError::Fixed.into())
    }

    fn layout_status(&self) -> Admin<LayoutStatus> {
        not_here()
    }

    fn plan_layout(&self, _: Change) -> Result<Plan, AdminError> {
        Err(ApplyError::Fixed.into())
    }

    fn apply_layout(&self, _: Plan) -> Admin<u32> {
        not_here()
    }

    fn fail(&self, _: NodeId) -> Admin<()> {
        not_here()
    }

    fn recover(&self, _: NodeId, _: bool) -> Admin<()> {
        not_here()
    }
}

#[cfg(test)]
mod mixed_tests;
