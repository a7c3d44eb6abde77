//! The two key spaces of a node as one state machine: requests and messages go to the space they are of, and
//! what follows from both is taken together.

use bytes::Bytes;
use crdt::{Cut, Interval, MapReplica};
use replica::{
    Command, Level, Node, NodeId, NodeOutput, Now, Partition, PartitionId, Policy, RequestError,
    RequestId, Requester, State, StorageError, Table, WriteBatch,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashSet};

use super::wire::SpaceMessage;
use crate::explanation::KeyExplanation;
use crate::policies::{StorePolicy, StringPolicy, Told, Types};
use crate::store::{
    Contents, Operation, ScannedKey, ScannedPage, Space, StoreAnswer, StoreRequest,
};

/// The nodes of both spaces.
#[derive(Debug)]
pub(super) struct Spaces<S: StringPolicy> {
    pub(super) strings: Node<S>,
    pub(super) types: Node<Types>,
    /// Where the pending writes of types tell what they did, if they are made here.
    effects: BTreeMap<RequestId, Told>,
    /// Keys of types that hold nothing visible: removed counters.
    removed: HashSet<Bytes>,
}

/// What is to be made durable, and what follows from it.
#[derive(Debug)]
pub(super) struct Turn<S: StringPolicy> {
    pub(super) batches: Vec<(Space, PartitionId, WriteBatch)>,
    /// Whether the changes of strings so far are in `batches`.
    pub(super) has_strings: bool,
    strings: Vec<NodeOutput<S>>,
    types: Vec<NodeOutput<Types>>,
}

/// Keys that are looked at for one page, deleted ones among them. The node does nothing else meanwhile.
const MAX_LOOKED_AT: usize = 10_000;

/// Room for what follows from a turn that is kept for the next.
const KEPT_OUTPUTS: usize = 1 << 12;

impl<S: StringPolicy> Default for Turn<S> {
    fn default() -> Self {
        Self {
            batches: Vec::new(),
            has_strings: false,
            strings: Vec::new(),
            types: Vec::new(),
        }
    }
}

impl<S: StringPolicy> Turn<S> {
    /// Takes what follows from it for the strings.
    pub(super) fn strings(&mut self) -> impl Iterator<Item = Effectuated<S>> + '_ {
        self.strings.drain(..).map(of_strings)
    }

    /// Whether anything follows from it for the types.
    pub(super) const fn has_types(&self) -> bool {
        !self.types.is_empty()
    }

    /// Empties it for the next turn.
    pub(super) fn clear(&mut self) {
        self.batches.clear();
        self.has_strings = false;
        self.strings.clear();
        self.types.clear();
        self.strings.shrink_to(KEPT_OUTPUTS);
        self.types.shrink_to(KEPT_OUTPUTS);
    }
}

/// An effect of a node, in the words of the store.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "nearly all are of the largest variant, and each is made once and taken apart once"
)]
pub(super) enum Effectuated<S: StringPolicy> {
    Send {
        to: NodeId,
        message: SpaceMessage<S>,
    },
    Reply {
        request: RequestId,
        result: Result<StoreAnswer, RequestError>,
    },
}

impl<S: StringPolicy> Spaces<S> {
    pub(super) fn new(strings: Node<S>, types: Node<Types>) -> Self {
        let mut spaces = Self {
            strings,
            types,
            effects: BTreeMap::new(),
            removed: HashSet::new(),
        };
        for (_, partition) in spaces.types.partitions() {
            let empty = partition.replica().map().iter();
            let empty = empty.filter(|(_, cell)| Types::contents(cell).is_empty());
            spaces.removed.extend(empty.map(|(key, _)| key.clone()));
        }
        spaces
    }

    /// The node.
    pub(super) const fn node(&self) -> NodeId {
        self.strings.config().node
    }

    /// Whether this node owns a key.
    pub(super) fn owns(&self, space: Space, key: &[u8]) -> bool {
        match space {
            Space::Strings => partition_of(&self.strings, key).is_some(),
            Space::Types => partition_of(&self.types, key).is_some(),
        }
    }

    /// For whom another node is asked with this message.
    pub(super) fn requester_of_question(&self, message: &SpaceMessage<S>) -> Option<Requester> {
        match message {
            SpaceMessage::Strings(message) => self.strings.requester_of_question(message),
            SpaceMessage::Types(message) => self.types.requester_of_question(message),
        }
    }

    /// Whose request another node answers with this message.
    pub(super) fn requester_of_answer(&self, message: &SpaceMessage<S>) -> Option<Requester> {
        match message {
            SpaceMessage::Strings(message) => self.strings.requester_of_answer(message),
            SpaceMessage::Types(message) => self.types.requester_of_answer(message),
        }
    }

    pub(super) fn handle_request(&mut self, id: RequestId, request: StoreRequest, now: Now) {
        if request.operation.space() == Space::Strings {
            return self.strings.handle_request(id, S::request(request), now);
        }
        let is_made_here = self.owns(Space::Types, &request.key);
        let request = Types::request(request);
        if let Command::Write { write, .. } = &request.command
            && is_made_here
        {
            self.effects.insert(id, write.told());
        }
        self.types.handle_request(id, request, now);
    }

    /// With a `refusal` no forwarded write is begun.
    pub(super) fn handle_message(
        &mut self,
        from: NodeId,
        message: SpaceMessage<S>,
        refusal: Option<RequestError>,
        now: Now,
    ) {
        match message {
            SpaceMessage::Strings(message) => self
                .strings
                .handle_message_refusing(from, message, refusal, now),
            SpaceMessage::Types(message) => self
                .types
                .handle_message_refusing(from, message, refusal, now),
        }
    }

    pub(super) fn handle_reachable(&mut self, node: NodeId, reachable: bool, now: Now) {
        self.strings.handle_reachable(node, reachable, now);
        self.types.handle_reachable(node, reachable, now);
    }

    pub(super) fn handle_suspected(&mut self, node: NodeId, suspected: bool) {
        self.strings.handle_suspected(node, suspected);
        self.types.handle_suspected(node, suspected);
    }

    pub(super) fn handle_accept_loss(&mut self, now: Now) {
        self.strings.handle_accept_loss(now);
        self.types.handle_accept_loss(now);
    }

    pub(super) fn handle_leave(&mut self) {
        self.strings.handle_leave();
        self.types.handle_leave();
    }

    /// Whether another node awaits an answer of this one, which leaves.
    pub(super) fn is_awaited(&self) -> bool {
        self.strings.is_awaited() || self.types.is_awaited()
    }

    /// When [`handle_timeout`](Self::handle_timeout) is next wanted.
    pub(super) fn deadline(&self) -> Option<u64> {
        let deadlines = [self.strings.deadline(), self.types.deadline()];
        deadlines.into_iter().flatten().min()
    }

    pub(super) fn handle_timeout(&mut self, now: Now) {
        if self.deadline().is_some_and(|due| due <= now.elapsed_ms) {
            self.strings.handle_timeout(now);
            self.types.handle_timeout(now);
        }
    }

    /// Takes what has to be made durable, and what may be released after it.
    pub(super) fn take_turn(&mut self) -> Turn<S> {
        let mut turn = Turn::default();
        self.add_to(&mut turn);
        self.add_strings_to(&mut turn);
        turn
    }

    /// Adds to a turn what follows from it, and what has to be made durable of types.
    pub(super) fn add_to(&mut self, turn: &mut Turn<S>) {
        self.strings.take_outputs(&mut turn.strings);
        self.types.take_outputs(&mut turn.types);
        let mut persist = Vec::new();
        self.types.take_batches(&mut persist);
        for (partition, batch) in persist {
            let keys = batch
                .changes
                .iter()
                .filter(|(table, ..)| *table == Table::Cells);
            for (_, key, _) in keys {
                note_removed(&mut self.removed, self.types.partition(partition), key);
            }
            turn.batches.push((Space::Types, partition, batch));
        }
    }

    /// Adds to a turn what has to be made durable of strings since that was asked last: each key once.
    pub(super) fn add_strings_to(&mut self, turn: &mut Turn<S>) {
        let mut persist = Vec::new();
        self.strings.take_batches(&mut persist);
        turn.has_strings = true;
        let of_strings = |(partition, batch)| (Space::Strings, partition, batch);
        turn.batches.extend(persist.into_iter().map(of_strings));
    }

    /// What follows from a turn that is durable.
    pub(super) fn effectuate(&mut self, mut turn: Turn<S>) -> Vec<Effectuated<S>> {
        let mut effectuated: Vec<Effectuated<S>> = turn.strings().collect();
        effectuated.extend(self.effectuate_types(&mut turn));
        effectuated
    }

    /// What follows for the types from a turn that is durable.
    pub(super) fn effectuate_types(&mut self, turn: &mut Turn<S>) -> Vec<Effectuated<S>> {
        let outputs = turn.types.drain(..);
        let effects = outputs.map(|output| match output {
            NodeOutput::Send { to, message } => {
                let message = SpaceMessage::Types(message);
                Effectuated::Send { to, message }
            }
            NodeOutput::Reply { request, result } => {
                let result = result.map(Types::answer);
                let result = self.complete(request, result);
                Effectuated::Reply { request, result }
            }
        });
        effects.collect()
    }

    /// Adds to the answer of a write of types what it did.
    fn complete(
        &mut self,
        request: RequestId,
        mut result: Result<StoreAnswer, RequestError>,
    ) -> Result<StoreAnswer, RequestError> {
        if let Some(told) = self.effects.remove(&request)
            && let Ok(StoreAnswer::Written { effect, .. }) = &mut result
        {
            *effect = told.0.get().cloned();
        }
        result
    }

    /// A turn could not be made durable: nothing of it is released, and the node stops serving. What is
    /// left to be said are refusals.
    pub(super) fn handle_storage_failure(
        &mut self,
        error: &StorageError,
        turn: Turn<S>,
    ) -> Vec<Effectuated<S>> {
        fail(&mut self.strings, error, turn.strings);
        fail(&mut self.types, error, turn.types);
        let refusals = self.take_turn();
        self.effectuate(refusals)
    }

    /// Whether it serves: up once both spaces are, failed as soon as one is.
    pub(super) fn state(&self) -> State {
        let strings = self.strings.partitions().map(|(_, p)| p.state());
        let types = self.types.partitions().map(|(_, p)| p.state());
        strings
            .chain(types)
            .fold(State::Up, |worst, state| match (worst, state) {
                (State::StorageFailed, _) | (_, State::StorageFailed) => State::StorageFailed,
                (State::Recovering, _) | (_, State::Recovering) => State::Recovering,
                (State::Returning, _) | (_, State::Returning) => State::Returning,
                _ => state,
            })
    }

    /// Audits that have found damage so far, and how often this node was the one that was damaged.
    pub(super) fn damage_found(&self) -> (u64, u64) {
        let strings = self.strings.partitions().map(|(_, p)| p.counters());
        let types = self.types.partitions().map(|(_, p)| p.counters());
        strings.chain(types).fold((0, 0), |(failed, given_up), c| {
            (failed + c.audits_failed, given_up + c.damages_given_up)
        })
    }

    /// The nodes whose clocks are too far ahead, and by how many milliseconds: of this node, or this node of most others.
    pub(super) fn clocks_ahead(&self) -> BTreeMap<NodeId, u64> {
        let partitions = self.strings.partitions();
        partitions.flat_map(|(_, p)| p.clocks_ahead()).collect()
    }

    /// Keys of which only the counts of a removed counter are kept.
    pub(super) fn removed_counters(&self) -> usize {
        self.removed.len()
    }

    /// Keys that hold something; one that is in both spaces counts twice.
    pub(super) fn key_count(&self) -> usize {
        fn live<P: Policy>(node: &Node<P>) -> usize {
            let replicas = node.partitions().map(|(_, p)| p.replica());
            let live = |r: &MapReplica<Bytes, P::Cell>| r.map().entry_count() - r.tombstone_count();
            replicas.map(live).sum()
        }
        live(&self.strings) + live(&self.types).saturating_sub(self.removed.len())
    }

    /// What the local replica shows of a key.
    pub(super) fn contents(&self, key: &[u8]) -> Contents {
        let strings = self.contents_in(Space::Strings, key);
        strings.union(self.contents_in(Space::Types, key))
    }

    /// What the local replica shows of a key in one space.
    pub(super) fn contents_in(&self, space: Space, key: &[u8]) -> Contents {
        fn of<P: StorePolicy>(node: &Node<P>, key: &[u8]) -> Contents {
            let cell = partition_of(node, key).and_then(|p| p.replica().map().get(key));
            cell.map_or_else(Contents::default, P::contents)
        }
        match space {
            Space::Strings => of(&self.strings, key),
            Space::Types => of(&self.types, key),
        }
    }

    /// Answers a read at level `One` that the local replica alone can answer.
    pub(super) fn read_one(&self, request: &StoreRequest) -> Option<StoreAnswer> {
        fn of<P: StorePolicy>(node: &Node<P>, request: &StoreRequest) -> Option<StoreAnswer> {
            let partition = partition_of(node, &request.key)?;
            // Errors are told by the way through the inbox.
            let outcome = partition.read_one(&request.key, &request.floor).ok()??;
            Some(P::answer(outcome))
        }
        match request.operation {
            _ if request.level != Level::One => None,
            Operation::Get => of(&self.strings, request),
            Operation::Look => of(&self.types, request),
            _ => None,
        }
    }

    /// Up to `limit` keys that hold something here, ascending, strictly after `after`.
    pub(super) fn scan(
        &self,
        after: Option<&Bytes>,
        limit: usize,
    ) -> Result<ScannedPage, RequestError> {
        let from = after.map_or(Cut::BelowAll, |key| Cut::After(key.clone()));
        let mut page = ScannedPage::default();
        let Some(rest) = Interval::new(from, Cut::AboveAll) else {
            return Ok(page);
        };
        let mut parts = keys_within(&self.strings, &rest)?;
        parts.append(&mut keys_within(&self.types, &rest)?);
        let first = parts.iter_mut().enumerate();
        let first = first.filter_map(|(part, keys)| Some(Reverse((keys.next()?, part))));
        // The next key of each part, the smallest first.
        let mut heads: BinaryHeap<_> = first.collect();
        let mut last = None;
        for _ in 0..MAX_LOOKED_AT {
            let Some(Reverse((key, part))) = heads.pop() else {
                return Ok(page);
            };
            // A key in both spaces comes twice.
            if last != Some(key) {
                if page.keys.len() == limit {
                    break;
                }
                let contents = self.contents(key);
                if !contents.is_empty() {
                    let key = key.clone();
                    page.keys.push(ScannedKey { key, contents });
                }
            }
            last = Some(key);
            heads.extend(parts[part].next().map(|key| Reverse((key, part))));
        }
        page.next = last.cloned();
        Ok(page)
    }

    /// A key whose values take more than so many bytes, and how many. Linear in the keys.
    pub(super) fn key_beyond(&self, limit: usize) -> Option<(Bytes, usize)> {
        fn of<P: Policy>(node: &Node<P>, limit: usize) -> Option<(Bytes, usize)> {
            let held = node
                .partitions()
                .flat_map(|(_, held)| held.replica().map().iter());
            let mut weighed = held.map(|(key, cell)| (key, P::weight(cell)));
            let (key, bytes) = weighed.find(|(_, bytes)| *bytes > limit)?;
            Some((key.clone(), bytes))
        }
        of(&self.strings, limit).or_else(|| of(&self.types, limit))
    }

    /// What is known here of a key.
    pub(super) fn explain(&self, key: &Bytes) -> Vec<KeyExplanation> {
        vec![
            KeyExplanation::of(&self.strings, key),
            KeyExplanation::of(&self.types, key),
        ]
    }
}

fn of_strings<S: StringPolicy>(output: NodeOutput<S>) -> Effectuated<S> {
    match output {
        NodeOutput::Send { to, message } => {
            let message = SpaceMessage::Strings(message);
            Effectuated::Send { to, message }
        }
        NodeOutput::Reply { request, result } => {
            let result = result.map(S::answer);
            Effectuated::Reply { request, result }
        }
    }
}

pub(super) fn partition_of<'n, P: Policy>(
    node: &'n Node<P>,
    key: &[u8],
) -> Option<&'n Partition<P>> {
    node.partition(node.placement().partition_of(key))
}

fn note_removed(removed: &mut HashSet<Bytes>, partition: Option<&Partition<Types>>, key: &[u8]) {
    let record = partition.and_then(|p| p.replica().map().get(key));
    match record.is_some_and(|record| Types::contents(record).is_empty()) {
        true => removed.insert(Bytes::copy_from_slice(key)),
        false => removed.remove(key),
    };
}

fn fail<P: Policy>(node: &mut Node<P>, error: &StorageError, mut dropped: Vec<NodeOutput<P>>) {
    let partitions: Vec<PartitionId> = node.partitions().map(|(id, _)| id).collect();
    for partition in partitions {
        node.handle_storage_failure(partition, error, std::mem::take(&mut dropped));
    }
}

/// Keys of a partition, ascending.
type Keys<'n> = Box<dyn Iterator<Item = &'n Bytes> + 'n>;

/// The keys of each partition in an interval, deleted ones too.
fn keys_within<'n, P: Policy>(
    node: &'n Node<P>,
    interval: &'n Interval<Bytes>,
) -> Result<Vec<Keys<'n>>, RequestError> {
    let partitions = node.partitions().map(|(_, partition)| {
        // Refuses where the partition does not serve.
        partition.cell_local(b"")?;
        let held = partition.replica().map().within(interval);
        Ok(Box::new(held.map(|(key, _)| key)) as Keys<'n>)
    });
    partitions.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::{Config, Floor, Lww};

    fn node(id: u32) -> Spaces<Lww> {
        let (config, random, now) = (Config::new(NodeId(id), 3), u64::from(id), Now::default());
        let strings = Node::bootstrap(config.clone(), random, now);
        let types = Node::bootstrap(config, random, now);
        Spaces::new(strings.expect("valid"), types.expect("valid"))
    }

    /// What the first two nodes have sent each other, and what they have answered. The third hears nothing.
    fn released(node: &mut Spaces<Lww>) -> (Vec<SpaceMessage<Lww>>, Vec<StoreAnswer>) {
        let (mut messages, mut answers) = (Vec::new(), Vec::new());
        let turn = node.take_turn();
        for effect in node.effectuate(turn) {
            match effect {
                Effectuated::Send { to: NodeId(3), .. } => {}
                Effectuated::Send { message, .. } => messages.push(message),
                Effectuated::Reply { result, .. } => answers.push(result.expect("it is done")),
            }
        }
        (messages, answers)
    }

    #[test]
    fn a_write_that_waited_for_its_session_says_what_it_did_when_it_was_made() {
        let ([mut near, mut far], now) = ([1, 2].map(node), Now::default());
        let request = |operation| {
            let request = StoreRequest::new(Bytes::from_static(b"k"), operation);
            request.at(Level::One)
        };
        let add = |members: &[&'static str]| Operation::Add {
            members: members.iter().map(|&name| name.into()).collect(),
        };
        let increment = |by| Operation::Increment { by };
        far.handle_request(RequestId(1), request(add(&["x"])), now);
        far.handle_request(RequestId(2), request(increment(5)), now);
        let (_lost, answers) = released(&mut far);
        let mut seen = Floor::default();
        answers.iter().for_each(|answer| {
            seen.join(answer.seen());
        });
        let in_session = |operation| request(operation).after(seen.clone());
        near.handle_request(RequestId(1), in_session(add(&["x", "y"])), now);
        near.handle_request(RequestId(2), in_session(increment(1)), now);
        let (questions, answers) = released(&mut near);
        assert!(answers.is_empty(), "the near node has not heard of it");
        for question in questions {
            far.handle_message(NodeId(1), question, None, now);
        }
        for answer in released(&mut far).0 {
            near.handle_message(NodeId(2), answer, None, now);
        }
        near.handle_request(RequestId(3), request(increment(10)), now);
        let (_, answers) = released(&mut near);
        let effects = answers.into_iter().map(|answer| match answer {
            StoreAnswer::Written { effect, .. } => effect.expect("it is made here"),
            other => panic!("not a write: {other:?}"),
        });
        let effects: Vec<_> = effects.map(|told| (told.added, told.counter)).collect();
        assert_eq!(effects, [(1, Some(5)), (0, Some(6)), (0, Some(16))]);
    }

    #[test]
    fn a_page_looks_at_so_many_keys_and_the_next_goes_on_behind_them() {
        let (mut node, now) = (node(1), Now::default());
        let key = |number: usize| Bytes::from(format!("{number:06}"));
        let mut write = |number, operation| {
            let request = StoreRequest::new(key(number), operation).at(Level::One);
            node.handle_request(RequestId(1), request, now);
        };
        for number in 0..=MAX_LOOKED_AT {
            write(number, Operation::delete());
        }
        for number in [2, MAX_LOOKED_AT] {
            write(number, Operation::put(Bytes::new()));
            write(number, Operation::Increment { by: 1 });
        }
        let names = |page: &ScannedPage| {
            let keys = page.keys.iter().map(|found| found.key.clone());
            keys.collect::<Vec<_>>()
        };
        let first = node.scan(None, 10).expect("it serves");
        assert_eq!(names(&first), [key(2)]);
        let next = node.scan(first.next.as_ref(), 10).expect("it serves");
        assert_eq!((names(&next), next.next), (vec![key(MAX_LOOKED_AT)], None));
        let one = node.scan(None, 1).expect("it serves");
        assert_eq!(names(&one), [key(2)]);
        let one = node.scan(one.next.as_ref(), 1).expect("it serves");
        assert_eq!(names(&one), [key(MAX_LOOKED_AT)]);
    }
}
