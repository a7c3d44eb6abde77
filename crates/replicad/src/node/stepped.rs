//! A cluster in memory without threads, clocks and losses: a request is answered before `submit` returns. For fuzzing.

use bytes::Bytes;
use replica::{Config, Node, NodeId, Now, Placement, RequestError, RequestId, Start};
use replica_runtime::host::{Admission, Machine as _, Output};
use std::collections::{BTreeMap, VecDeque};
use std::future::ready;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::requests::{Client, Done, Job};
use super::spaces::{Spaces, Traced};
use super::upgrade::Upgraded;
use super::view::{Clock, View};
use crate::backend::explanation::KeyExplanation;
use crate::backend::verification::ClusterVerification;
use crate::backend::{AdminError, Backend, BoxFuture, ClusterStatus, NodeInfo, NodeState};
use crate::limits::Limits;
use crate::model::policies::StringPolicy;
use crate::model::store::{
    ConflictPolicy, Contents, KeyPage, Kinds, NotUpgraded, PendingAnswer, PendingSteps,
    RecordProbe, ScannedPage, Space, StepRequest, StoreAnswer, StoreRequest,
};
use replica_runtime::disk::SnapshotReport;

/// The nodes of a cluster.
const NODES: u32 = 3;

/// Steps of the clock within which every request is answered; a request that is not would wait for ever.
const STEPS: u64 = 100;

/// How far the clock goes in a step, in milliseconds.
const STEP_MS: u64 = 100;

/// One of three nodes, by default the first, as its front end sees it.
pub(crate) struct Stepped<S: StringPolicy> {
    conflict: ConflictPolicy,
    limits: Limits,
    world: Mutex<World<S>>,
}

struct World<S: StringPolicy> {
    nodes: Vec<Spaces<S>>,
    messages: VecDeque<(NodeId, NodeId, Traced<S>)>,
    answers: BTreeMap<RequestId, Result<Done, RequestError>>,
    next_request: u64,
    elapsed_ms: u64,
    /// The index of the node that receives the requests.
    front: usize,
    /// How far each request advances the clock, in milliseconds.
    request_ms: u64,
}

impl<S: StringPolicy> Stepped<S> {
    /// A new cluster. Each key is on `replication_factor` of its nodes.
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
                ConflictPolicy::Caller => replica::ClockKind::Caller,
                ConflictPolicy::Hybrid => replica::ClockKind::Hybrid {
                    drift_bound_ms: 60_000,
                },
                ConflictPolicy::Lamport | ConflictPolicy::Siblings => replica::ClockKind::Lamport,
            };
            let types = Config {
                clock: replica::ClockKind::Lamport,
                ..strings.clone()
            };
            let (now, random) = (at(0), u64::from(id));
            let (start, valid) = (Start::Bootstrap, "a valid configuration");
            let strings = Node::open(strings, start, |_| None, random, now).expect(valid);
            let types = Node::open_following(&strings, types, start, |_| None, random, now);
            Spaces::new(strings, types.expect(valid), Upgraded::always())
        });
        let world = World {
            nodes: nodes.collect(),
            messages: VecDeque::new(),
            answers: BTreeMap::new(),
            next_request: 0,
            elapsed_ms: 0,
            front: 0,
            request_ms: 1,
        };
        Self {
            conflict,
            limits,
            world: Mutex::new(world),
        }
    }

    fn world(&self) -> MutexGuard<'_, World<S>> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn submit_with(&self, mut request: StoreRequest, probe: Option<RecordProbe>) -> PendingAnswer {
        let (client, answer) = Client::of_operation(&mut request);
        client.send(self.world().carry_out(Job::Operation(request, probe)));
        answer
    }

    /// Checks the invariants of all replicas.
    ///
    /// # Panics
    /// If one is broken.
    pub(crate) fn check_invariants(&self) {
        for node in &self.world().nodes {
            let strings = node.strings.partitions();
            let checked = strings.map(|(_, partition)| partition.replica().check_invariants());
            checked.for_each(|checked| assert_eq!(checked, Ok(())));
            let types = node.types.partitions();
            let checked = types.map(|(_, partition)| partition.replica().check_invariants());
            checked.for_each(|checked| assert_eq!(checked, Ok(())));
        }
    }
}

#[cfg(test)]
impl<S: StringPolicy> Stepped<S> {
    /// Sends all requests through `node`.
    pub(crate) fn through(self, node: NodeId) -> Self {
        self.world().front = node.0 as usize - 1;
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

const fn at(elapsed_ms: u64) -> Now {
    Now {
        elapsed_ms,
        unix_ms: 1_700_000_000_000 + elapsed_ms,
    }
}

impl<S: StringPolicy> World<S> {
    /// Returns the local replica of the front node, at the current virtual time.
    fn view(&self) -> View<'_> {
        View {
            clock: Clock::At(at(self.elapsed_ms).unix_ms),
            ..self.nodes[self.front].view()
        }
    }

    /// Carries a request out at the front node.
    fn carry_out(&mut self, job: Job) -> Result<Done, RequestError> {
        self.next_request += 1;
        self.elapsed_ms += self.request_ms;
        let id = RequestId(self.next_request);
        self.nodes[self.front].handle_request(id, job, Admission::at(at(self.elapsed_ms)))?;
        for _ in 0..STEPS {
            self.deliver();
            if let Some(answer) = self.answers.remove(&id) {
                return answer;
            }
            self.advance(STEP_MS);
        }
        panic!("a request is not answered by its deadline");
    }

    /// Advances the clock and fires the timers that are due.
    fn advance(&mut self, ms: u64) {
        self.elapsed_ms += ms;
        let now = at(self.elapsed_ms);
        let keyspaces = self.nodes.iter_mut().flat_map(Spaces::keyspaces_mut);
        keyspaces.for_each(|keyspace| keyspace.handle_timeout(now));
    }

    /// Delivers messages until there are none.
    fn deliver(&mut self) {
        loop {
            for (node, spaces) in (1..).map(NodeId).zip(&mut self.nodes) {
                let mut outputs = Vec::new();
                spaces.lead(at(self.elapsed_ms));
                spaces.take_outputs(&mut outputs);
                for output in outputs {
                    match output {
                        Output::Send(to, message) => {
                            self.messages.push_back((node, to, message));
                        }
                        Output::Reply(request, result) => {
                            let twice = self.answers.insert(request, result);
                            assert!(twice.is_none(), "{request} is answered twice");
                        }
                    }
                }
            }
            if self.messages.is_empty() {
                return;
            }
            for (from, to, message) in std::mem::take(&mut self.messages) {
                let now = at(self.elapsed_ms);
                self.nodes[to.0 as usize - 1].handle_message(from, message, Admission::at(now));
            }
        }
    }
}

/// The refusal of what needs processes, threads or disks.
fn not_here<T: Send + 'static>() -> BoxFuture<Result<T, AdminError>> {
    let refusal = "the nodes of this cluster are in memory alone";
    Box::pin(ready(Err(AdminError::Other(refusal.into()))))
}

impl<S: StringPolicy> Backend for Stepped<S> {
    fn submit(&self, request: StoreRequest) -> PendingAnswer {
        self.submit_with(request, None)
    }

    fn submit_probing(&self, request: StoreRequest, probe: RecordProbe) -> PendingAnswer {
        self.submit_with(request, Some(probe))
    }

    fn submit_steps(&self, mut request: StepRequest) -> PendingSteps {
        let node = NodeId(self.world().front as u32 + 1);
        let (client, answer) = Client::of_steps(&mut request, node);
        client.send(self.world().carry_out(Job::Steps(request)));
        answer
    }

    fn check_upgraded(&self) -> Result<(), NotUpgraded> {
        Ok(())
    }

    fn read_here(&self, request: &StoreRequest) -> Option<StoreAnswer> {
        self.world().view().read_one(request)
    }

    fn placement(&self, space: Space) -> Placement {
        let world = self.world();
        match space {
            Space::Strings => world.nodes[world.front].strings.placement(),
            Space::Types => world.nodes[world.front].types.placement(),
        }
    }

    fn owns_everything(&self) -> bool {
        let world = self.world();
        let config = world.nodes[world.front].strings.config();
        config.replication_factor == config.nodes
    }

    fn conflict(&self) -> ConflictPolicy {
        self.conflict
    }

    fn peek(&self, space: Space, key: &Bytes) -> bool {
        !self.world().view().kinds_in(space, key).is_empty()
    }

    fn contents(&self, key: &Bytes) -> Contents {
        self.kinds(key).into()
    }

    fn kinds(&self, key: &Bytes) -> Kinds {
        self.world().view().kinds(key)
    }

    fn explain(&self, key: Bytes) -> BoxFuture<Result<Vec<KeyExplanation>, RequestError>> {
        let explained = self.world().view().explain(&key);
        Box::pin(ready(Ok(explained)))
    }

    fn scan(
        &self,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<Result<ScannedPage, RequestError>> {
        let page = self.world().view().scan(after.as_ref(), limit);
        Box::pin(ready(page.map(ScannedPage::from)))
    }

    fn scan_kinds(
        &self,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<Result<KeyPage, RequestError>> {
        Box::pin(ready(self.world().view().scan(after.as_ref(), limit)))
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
            uptime: Duration::from_millis(world.elapsed_ms),
        }
    }

    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn status(&self) -> BoxFuture<Result<ClusterStatus, AdminError>> {
        not_here()
    }

    fn verify(&self, _: bool) -> BoxFuture<Result<ClusterVerification, AdminError>> {
        let verification = ClusterVerification::compare(Vec::new(), []);
        Box::pin(ready(Ok(verification)))
    }

    fn snapshot(&self, _: PathBuf) -> BoxFuture<Result<SnapshotReport, AdminError>> {
        not_here()
    }

    fn fail(&self, _: NodeId) -> BoxFuture<Result<(), AdminError>> {
        not_here()
    }

    fn recover(&self, _: NodeId, _: bool) -> BoxFuture<Result<(), AdminError>> {
        not_here()
    }
}
