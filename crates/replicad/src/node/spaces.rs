//! The two keyspaces of a node as one state machine.

use bytes::Bytes;
use replica::api::{Mode, RequestId};
use replica::policies::register::Step;
use replica::protocol::{MessageOf, Node, NodeMessage, NodeOutput, Now};
use replica::storage::StorageError;
use replica::{Command, Level, NodeId, Request, RequestError};
use replica_runtime::host::{
    self, Admission, Batches, Flush, Keyspace, Machine, Output, Permit, Source,
};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::layouts::Owned;
use super::lines::{Lines, Waiting};
use super::locking;
use super::options::SpaceConfigs;
use super::probes::{Probes, Tally};
use super::requests::{Client, Done, Job};
use super::trails::{self, Trails};
use super::view::{Clock, View};
use super::wire::{KeyspaceMessage, RequestName};
use crate::locks::Seats;
use crate::model::policies::{RecordWrite, Records, StorePolicy as _, StringPolicy};
use crate::model::store::{RecordProbe, Space, StepRequest, Steps};

/// A protocol message, and the name of its request if that is traced.
pub(super) type Traced<S> = (KeyspaceMessage<S>, Option<RequestName>);

/// The protocol state of both keyspaces.
#[derive(Debug)]
pub(super) struct Spaces<S: StringPolicy> {
    pub(super) strings: Node<S>,
    pub(super) types: Node<Records>,
    /// The most bytes of results that a peer message can carry.
    pub(super) max_forwarded_reply_bytes: usize,
    /// Whether the cluster was bootstrapped during this run of the node.
    pub(super) is_new: bool,
    /// `None` if the layout never changes.
    following: Option<Following>,
    /// The key on which each connection may have a write that yields to another operation.
    yielded: BTreeMap<usize, Bytes>,
    lines: Lines,
    /// The state of the disk and the time at the latest input.
    admission: Admission,
    probes: Probes,
    trails: Trails,
    /// Empty between calls. They are kept for their capacity.
    buffers: (Vec<NodeOutput<S>>, Vec<NodeOutput<Records>>),
}

/// The state that is derived from the layout.
#[derive(Debug)]
struct Following {
    version: u32,
    owned: Arc<Owned>,
    /// The settings for layout 0.
    configs: SpaceConfigs,
}

/// The capacity of an output buffer that is kept between calls.
const KEPT_OUTPUTS: usize = 1 << 12;

impl<S: StringPolicy> Spaces<S> {
    pub(super) fn new(mut strings: Node<S>, mut types: Node<Records>) -> Self {
        strings.hedge_reads(true);
        types.hedge_reads(true);
        strings.collect_pushes(true);
        types.collect_pushes(true);
        Self {
            strings,
            types,
            max_forwarded_reply_bytes: usize::MAX,
            is_new: false,
            following: None,
            yielded: BTreeMap::new(),
            lines: Lines::default(),
            admission: Admission::at(Now::default()),
            probes: Probes::default(),
            trails: Trails::default(),
            buffers: Default::default(),
        }
    }

    /// Builds both keyspaces from a node's stored data.
    pub(super) fn load(source: &Source<'_>, configs: &SpaceConfigs) -> Result<Self, StorageError> {
        let strings = source.node(Space::Strings, &configs.strings)?;
        let types = source.follower(&strings, Space::Types, &configs.records())?;
        Ok(Self {
            is_new: source.is_bootstrap(),
            ..Self::new(strings, types)
        })
    }

    /// Updates `owned` and the size limits in `configs` whenever the layout changes.
    pub(super) fn track_layout(&mut self, owned: Arc<Owned>, configs: SpaceConfigs) {
        self.following = Some(Following {
            version: 0,
            owned,
            configs,
        });
        self.follow_layout();
    }

    pub(super) fn view(&self) -> View<'_> {
        View {
            spaces: [&self.strings, &self.types],
            clock: Clock::System,
        }
    }

    pub(super) fn seats(&self) -> Seats {
        locking::seats(&self.types, self.is_new)
    }

    const fn node(&self) -> NodeId {
        self.strings.config().node
    }

    fn follow_layout(&mut self) {
        if let (Some(following), Some(layout)) = (&mut self.following, self.strings.layout())
            && following.version != layout.version()
        {
            following.version = layout.version();
            following.owned.update(layout);
            let configs = following.configs.under(layout);
            self.strings
                .set_max_cell_bytes(configs.strings.max_cell_bytes);
            self.types
                .set_max_cell_bytes(configs.records().max_cell_bytes);
        }
    }

    /// Passes a request to its keyspace.
    fn start(&mut self, id: RequestId, job: Job, admission: Admission) -> Result<(), RequestError> {
        let connection = job.connection();
        let writer = job.writer();
        // The writes of a connection keep their order across keys.
        if let Some((connection, key)) = &writer
            && let Some(earlier) = self.yielded.get(connection).filter(|it| *it != key)
        {
            self.strings.stop_yielding(earlier, admission.now());
        }
        let writer = writer.filter(|_| job.overwrites_string());
        match job {
            Job::Operation(request, probe) => match request.operation.space() {
                Space::Strings => self.start_on_string(id, S::request(request), probe, admission),
                Space::Types => admission.request(&mut self.types, id, Records::request(request)),
            },
            Job::Steps(request) => {
                let space = request.steps.space();
                self.pin(space, id, request.coordinator);
                let started = self.start_steps(id, request, admission);
                started.inspect_err(|_| self.pin(space, id, None))
            }
        }?;
        let is_queued = self.strings.is_queued(id) || self.types.is_queued(id);
        if let Some(connection) = connection.filter(|_| is_queued) {
            self.lines.open(connection, id);
        }
        if let Some((connection, key)) = writer
            && (is_queued || self.strings.is_yielding(&key))
        {
            self.yielded.insert(connection, key);
        }
        Ok(())
    }

    /// Starts the requests whose predecessors are no longer delayed by flow control. The event loop
    /// takes a batch's changes after its outputs, so these requests' changes join the same commit.
    fn advance_lines(&mut self, outputs: &mut Vec<Output<Self>>) {
        let connections = self.lines.connections();
        if connections.is_empty() {
            return;
        }
        let now = self.admission.now();
        // While the node refuses requests, the time in a line counts against the timeout. Otherwise
        // each request would wait a full timeout after its predecessor. Once requests start again,
        // that time no longer counts, or the clients' own pipelines would prolong the refusals.
        let is_refusing = self.keyspaces().any(|keyspace| {
            let pressure = keyspace.pressure(now);
            pressure.is_overloaded && pressure.is_refusing
        });
        for connection in connections {
            while let Some(Waiting {
                id,
                mut job,
                since_ms,
            }) = self.lines.next(connection, |id| {
                self.strings.is_queued(id) || self.types.is_queued(id)
            }) {
                let mut waited_ms = now.elapsed_ms - since_ms;
                if !is_refusing {
                    job.shorten_timeout(waited_ms);
                    waited_ms = 0;
                }
                if let Err(error) = self.start(id, job, self.admission.resumed(now, waited_ms)) {
                    outputs.push(Output::Reply(id, Err(error)));
                }
            }
        }
    }

    fn start_on_string(
        &mut self,
        id: RequestId,
        request: Request<S::Write>,
        probe: Option<RecordProbe>,
        admission: Admission,
    ) -> Result<(), RequestError> {
        let probe = probe.map(|probe| (Tally::new(&request, &self.types), probe));
        admission.request(&mut self.strings, id, request)?;
        if let Some((tally, probe)) = probe {
            self.probes.start(id, tally, probe, &self.types);
        }
        Ok(())
    }

    fn pin(&mut self, space: Space, id: RequestId, replica: Option<NodeId>) {
        match space {
            Space::Strings => self.strings.pin(id, replica),
            Space::Types => self.types.pin(id, replica),
        }
    }

    fn start_steps(
        &mut self,
        id: RequestId,
        request: StepRequest,
        admission: Admission,
    ) -> Result<(), RequestError> {
        let key = request.key;
        let has_read = request.has_read && self.types.partition_for(&key).is_some();
        match request.steps {
            Steps::String(steps) => {
                let deletes = steps == [Step::delete()] && request.level != Level::Linearizable;
                let command = S::execute_steps(key, steps).ok_or(RequestError::AtomicNotOffered)?;
                let command = without_read(command, has_read && deletes);
                let mut protocol = Request::new(command, request.level).after(request.floor);
                protocol.timeout_ms = request.timeout_ms;
                self.start_on_string(id, protocol, request.probe, admission)
            }
            Steps::Record(steps) => {
                let limit = match self.types.partition_for(&key) {
                    Some(_) => request.max_reply_bytes,
                    None => request.max_reply_bytes.min(self.max_forwarded_reply_bytes),
                };
                let command = without_read(RecordWrite::command(key, steps, limit), has_read);
                let mut protocol = Request::new(command, request.level).after(request.floor);
                protocol.timeout_ms = request.timeout_ms;
                admission.request(&mut self.types, id, protocol)
            }
        }
    }

    fn send_for_strings(&mut self, to: NodeId, message: MessageOf<S>) -> Output<Self> {
        if self.probes.marks(to, &message, &self.strings, &self.types) {
            self.send(to, KeyspaceMessage::Probed(message))
        } else {
            self.send(to, KeyspaceMessage::Strings(message))
        }
    }

    fn send(&mut self, to: NodeId, message: KeyspaceMessage<S>) -> Output<Self> {
        let requester = || match &message {
            KeyspaceMessage::Strings(message) | KeyspaceMessage::Probed(message) => {
                self.strings.requester_of_question(message)
            }
            KeyspaceMessage::Records(message) => self.types.requester_of_question(message),
        };
        let name = self
            .trails
            .sent(self.strings.config().node, to, &message, requester);
        Output::Send(to, (message, name))
    }
}

/// Removes the read before a write if this replica `has_read` the key for the same command.
const fn without_read<W>(mut command: Command<W>, has_read: bool) -> Command<W> {
    if let Command::Execute { mode, .. } = &mut command
        && matches!(mode, Mode::AfterRead)
        && has_read
    {
        *mode = Mode::Blind;
    }
    command
}

impl<S: StringPolicy> Machine for Spaces<S> {
    type Request = Job;
    type Reply = Done;
    type Client = Client;
    type Message = Traced<S>;

    fn keyspaces(&self) -> impl Iterator<Item = &dyn Keyspace> {
        [&self.strings as &dyn Keyspace, &self.types].into_iter()
    }

    fn keyspaces_mut(&mut self) -> impl Iterator<Item = &mut dyn Keyspace> {
        [&mut self.strings as &mut dyn Keyspace, &mut self.types].into_iter()
    }

    fn lead(&mut self, now: Now) {
        self.admission = self.admission.resumed(now, 0);
        self.strings.lead(&mut self.types, now);
        self.follow_layout();
    }

    fn is_urgent((message, _): &Traced<S>) -> bool {
        matches!(message, KeyspaceMessage::Strings(NodeMessage::Layout(_)))
    }

    fn handle_request(
        &mut self,
        id: RequestId,
        job: Job,
        admission: Admission,
    ) -> Result<(), RequestError> {
        trails::asked(self.node(), id, &job);
        self.admission = admission;
        match job
            .connection()
            .filter(|connection| self.lines.contains(*connection))
        {
            Some(connection) => {
                let since_ms = admission.now().elapsed_ms;
                self.lines.push(connection, Waiting { id, job, since_ms });
                Ok(())
            }
            None => self.start(id, job, admission),
        }
    }

    fn handle_message(&mut self, from: NodeId, (message, name): Traced<S>, admission: Admission) {
        self.admission = admission;
        let requester = || match &message {
            KeyspaceMessage::Strings(message) | KeyspaceMessage::Probed(message) => {
                self.strings.requester_of_answer(message)
            }
            KeyspaceMessage::Records(message) => self.types.requester_of_answer(message),
        };
        self.trails
            .received(self.strings.config().node, from, &message, name, requester);
        match message {
            KeyspaceMessage::Strings(message) => {
                admission.message(&mut self.strings, from, message);
            }
            KeyspaceMessage::Probed(message) => {
                self.probes
                    .receive(from, &message, &self.strings, &self.types);
                admission.message(&mut self.strings, from, message);
            }
            KeyspaceMessage::Records(message) => admission.message(&mut self.types, from, message),
        }
    }

    fn take_outputs(&mut self, outputs: &mut Vec<Output<Self>>) {
        self.advance_lines(outputs);
        let (mut strings, mut types) = std::mem::take(&mut self.buffers);
        // A message can carry the name of only one traced request.
        let is_batching = !trails::is_wanted();
        self.strings.batch_writes(is_batching);
        self.types.batch_writes(is_batching);
        self.strings.take_outputs(&mut strings);
        self.types.take_outputs(&mut types);
        for output in strings.drain(..) {
            outputs.push(match output {
                NodeOutput::Send { to, message } => self.send_for_strings(to, message),
                NodeOutput::Reply { request, result } => {
                    self.probes.finish(request, &self.types);
                    Output::Reply(request, result.map(Done::of::<S>))
                }
            });
        }
        self.probes.end_outputs();
        self.yielded.retain(|connection, key| {
            self.strings.is_yielding(key) || self.lines.contains(*connection)
        });
        for output in types.drain(..) {
            outputs.push(match output {
                NodeOutput::Send { to, message } => {
                    self.send(to, KeyspaceMessage::Records(message))
                }
                NodeOutput::Reply { request, result } => {
                    Output::Reply(request, result.map(Done::of::<Records>))
                }
            });
        }
        strings.shrink_to(KEPT_OUTPUTS);
        types.shrink_to(KEPT_OUTPUTS);
        self.buffers = (strings, types);
    }

    fn take_batches(&mut self, flush: Flush, batches: &mut Batches) {
        if flush == Flush::All {
            let mut taken = Vec::new();
            self.types.take_batches(&mut taken);
            batches.extend(taken.drain(..).map(|(id, it)| (Space::Types, id, it)));
            self.strings.take_batches(&mut taken);
            batches.extend(taken.drain(..).map(|(id, it)| (Space::Strings, id, it)));
        }
    }

    fn handle_storage_failure(&mut self, error: &StorageError, unsent: Vec<(NodeId, Traced<S>)>) {
        let mut strings = Vec::new();
        let mut types = Vec::new();
        for (to, (message, _)) in unsent {
            match message {
                KeyspaceMessage::Strings(message) | KeyspaceMessage::Probed(message) => {
                    strings.push((to, message));
                }
                KeyspaceMessage::Records(message) => types.push((to, message)),
            }
        }
        host::fail(&mut self.strings, error, strings);
        host::fail(&mut self.types, error, types);
    }

    fn reply(
        client: Client,
        node: NodeId,
        id: RequestId,
        result: Result<Done, RequestError>,
    ) -> Option<Permit> {
        trails::answered(node, id, result.as_ref().err());
        let share = client.send(result);
        (!share.is_empty()).then(|| Box::new(share) as Permit)
    }

    fn key_count(&self) -> usize {
        self.view().key_count()
    }
}

#[cfg(test)]
mod tests;
