//! The two keyspaces of a node as one state machine.

use bytes::Bytes;
use replica::{
    Command, Node, NodeId, NodeOutput, Partition, Policy, RequestError, RequestId, StorageError,
    Table,
};
use replica_runtime::host::{
    self, Admission, Batches, Flush, Keyspace, Machine, Output, Permit, Source,
};
use std::collections::{BTreeMap, HashSet};
use tokio::sync::oneshot;

use super::options::SpaceConfigs;
use super::trails::{self, Trails};
use super::view::View;
use super::wire::{RequestName, SpaceMessage};
use crate::backpressure::share::{Allowance, Share};
use crate::model::policies::{StorePolicy, StringPolicy, Told, Types};
use crate::model::store::{Space, StoreAnswer, StoreRequest};

/// A protocol message, and the name of its request if that is traced.
pub(super) type Traced<S> = (SpaceMessage<S>, Option<RequestName>);

/// The protocol state of both keyspaces.
#[derive(Debug)]
pub(super) struct Spaces<S: StringPolicy> {
    pub(super) strings: Node<S>,
    pub(super) types: Node<Types>,
    /// The slots in which the local writes to counters and sets report their effects.
    effects: BTreeMap<RequestId, Told>,
    /// The keys of deleted counters. The protocol still counts them as live.
    removed: HashSet<Bytes>,
    trails: Trails,
    /// Empty between calls. They are kept for their capacity.
    buffers: (Vec<NodeOutput<S>>, Vec<NodeOutput<Types>>),
}

/// The destination of a reply, and the budgets of its request.
pub(super) struct Client {
    pub(super) reply: oneshot::Sender<Result<StoreAnswer, RequestError>>,
    pub(super) share: Share,
    pub(super) allowance: Allowance,
}

/// The capacity of an output buffer that is kept between calls.
const KEPT_OUTPUTS: usize = 1 << 12;

impl<S: StringPolicy> Spaces<S> {
    pub(super) fn new(strings: Node<S>, types: Node<Types>) -> Self {
        let entries = types
            .partitions()
            .flat_map(|(_, partition)| partition.replica().map().iter());
        let removed = entries.filter(|(_, record)| Types::is_deleted(record));
        Self {
            removed: removed.map(|(key, _)| key.clone()).collect(),
            strings,
            types,
            effects: BTreeMap::new(),
            trails: Trails::default(),
            buffers: Default::default(),
        }
    }

    /// Builds both keyspaces from a node's stored data.
    pub(super) fn load(source: &Source<'_>, configs: &SpaceConfigs) -> Result<Self, StorageError> {
        let strings = source.node(Space::Strings, &configs.strings)?;
        Ok(Self::new(
            strings,
            source.node(Space::Types, &configs.types)?,
        ))
    }

    pub(super) fn view(&self) -> View<'_> {
        View {
            spaces: [&self.strings, &self.types],
            removed_counters: self.removed.len(),
        }
    }

    const fn node(&self) -> NodeId {
        self.strings.config().node
    }

    fn send(&mut self, to: NodeId, message: SpaceMessage<S>) -> Output<Self> {
        let requester = || match &message {
            SpaceMessage::Strings(message) => self.strings.requester_of_question(message),
            SpaceMessage::Types(message) => self.types.requester_of_question(message),
        };
        let name = self
            .trails
            .sent(self.strings.config().node, to, &message, requester);
        Output::Send(to, (message, name))
    }

    /// Adds the effect of a local write to its reply.
    fn with_effect(
        &mut self,
        id: RequestId,
        mut result: Result<StoreAnswer, RequestError>,
    ) -> Output<Self> {
        if let Some(told) = self.effects.remove(&id)
            && let Ok(StoreAnswer::Written { effect, .. }) = &mut result
        {
            *effect = told.0.get().cloned();
        }
        Output::Reply(id, result)
    }
}

impl<S: StringPolicy> Machine for Spaces<S> {
    type Request = StoreRequest;
    type Reply = StoreAnswer;
    type Client = Client;
    type Message = Traced<S>;

    fn keyspaces(&self) -> impl Iterator<Item = &dyn Keyspace> {
        [&self.strings as &dyn Keyspace, &self.types].into_iter()
    }

    fn keyspaces_mut(&mut self) -> impl Iterator<Item = &mut dyn Keyspace> {
        [&mut self.strings as &mut dyn Keyspace, &mut self.types].into_iter()
    }

    fn handle_request(
        &mut self,
        id: RequestId,
        request: StoreRequest,
        admission: Admission,
    ) -> Result<(), RequestError> {
        trails::asked(self.node(), id, &request);
        if request.operation.space() == Space::Strings {
            return admission.request(&mut self.strings, id, S::request(request));
        }
        let request = Types::request(request);
        let told = match &request.command {
            Command::Write { key, write, .. } => {
                self.types.partition_for(key).map(|_| write.told())
            }
            _ => None,
        };
        admission.request(&mut self.types, id, request)?;
        self.effects.extend(told.map(|told| (id, told)));
        Ok(())
    }

    fn handle_message(&mut self, from: NodeId, (message, name): Traced<S>, admission: Admission) {
        let requester = || match &message {
            SpaceMessage::Strings(message) => self.strings.requester_of_answer(message),
            SpaceMessage::Types(message) => self.types.requester_of_answer(message),
        };
        self.trails
            .received(self.strings.config().node, from, &message, name, requester);
        match message {
            SpaceMessage::Strings(message) => admission.message(&mut self.strings, from, message),
            SpaceMessage::Types(message) => admission.message(&mut self.types, from, message),
        }
    }

    fn take_outputs(&mut self, outputs: &mut Vec<Output<Self>>) {
        let (mut strings, mut types) = std::mem::take(&mut self.buffers);
        self.strings.take_outputs(&mut strings);
        self.types.take_outputs(&mut types);
        outputs.extend(strings.drain(..).map(|output| match output {
            NodeOutput::Send { to, message } => self.send(to, SpaceMessage::Strings(message)),
            NodeOutput::Reply { request, result } => Output::Reply(request, result.map(S::answer)),
        }));
        outputs.extend(types.drain(..).map(|output| match output {
            NodeOutput::Send { to, message } => self.send(to, SpaceMessage::Types(message)),
            NodeOutput::Reply { request, result } => {
                self.with_effect(request, result.map(Types::answer))
            }
        }));
        strings.shrink_to(KEPT_OUTPUTS);
        types.shrink_to(KEPT_OUTPUTS);
        self.buffers = (strings, types);
    }

    /// Changes to counters and sets are always taken, because they keep `removed` up to date.
    fn take_batches(&mut self, flush: Flush, batches: &mut Batches) {
        let mut taken = Vec::new();
        self.types.take_batches(&mut taken);
        for (id, batch) in taken.drain(..) {
            for (_, key, _) in batch
                .changes
                .iter()
                .filter(|(table, ..)| *table == Table::Cells)
            {
                track_removed(&mut self.removed, self.types.partition(id), key);
            }
            batches.push((Space::Types, id, batch));
        }
        if flush == Flush::All {
            self.strings.take_batches(&mut taken);
            batches.extend(
                taken
                    .into_iter()
                    .map(|(id, batch)| (Space::Strings, id, batch)),
            );
        }
    }

    fn handle_storage_failure(&mut self, error: &StorageError, unsent: Vec<(NodeId, Traced<S>)>) {
        let (mut strings, mut types) = (Vec::new(), Vec::new());
        for (to, (message, _)) in unsent {
            match message {
                SpaceMessage::Strings(message) => strings.push((to, message)),
                SpaceMessage::Types(message) => types.push((to, message)),
            }
        }
        host::fail(&mut self.strings, error, strings);
        host::fail(&mut self.types, error, types);
    }

    fn reply(
        client: Client,
        node: NodeId,
        id: RequestId,
        result: Result<StoreAnswer, RequestError>,
    ) -> Option<Permit> {
        trails::answered(node, id, &result);
        let _disconnected = client
            .reply
            .send(result.map(|answer| answer.within(&client.allowance)));
        (!client.share.is_empty()).then(|| Box::new(client.share) as Permit)
    }

    fn key_count(&self) -> usize {
        self.view().key_count()
    }
}

fn track_removed(removed: &mut HashSet<Bytes>, partition: Option<&Partition<Types>>, key: &[u8]) {
    let record = partition.and_then(|partition| partition.replica().map().get(key));
    match record.is_some_and(Types::is_deleted) {
        true => removed.insert(Bytes::copy_from_slice(key)),
        false => removed.remove(key),
    };
}
