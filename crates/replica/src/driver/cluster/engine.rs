//! Runs requests and messages to completion on the thread that brings them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::background::{Background, SHORT_TIMER_MS};
use super::builder::ClusterError;
use super::latency::Latency;
use super::links::Links;
use super::machine::Machine;
use super::shard::{Delivery, Guard, Shard, ShardState};
use super::topology::Topology;
use super::waiting::Answer;
use crate::driver::threading::{AtomicBool, AtomicU64, Moment, Mutex, Ordering, RwLock, unix_ms};
use replica_proto::api::{
    Config, MAX_NODES, NodeId, PartitionId, Placement, Policy, RequestError, RequestId,
};
use replica_proto::internal::{is_bulk, is_for_stand_in};
use replica_proto::layout::Layout;
use replica_proto::protocol::{Now, Output, Partition};

/// Messages that a thread still delivers for others once its own request is answered.
const MAX_HELP: usize = 256;

/// The nodes, the links between them, and how they are driven.
#[derive(Debug)]
pub(super) struct Engine<P: Policy> {
    /// The configuration that the nodes share. It describes layout 0.
    pub(super) config: Config,
    /// The nodes that have been started, by ID minus 1.
    machines: Box<[OnceLock<Box<Machine<P>>>]>,
    /// Replaced while the topology is locked, after all nodes have followed the new layout.
    pub(super) layout: RwLock<Arc<Layout>>,
    pub(super) has_changed: AtomicBool,
    pub(super) links: Links,
    /// `None` if messages are direct calls.
    latency: Option<Latency>,
    pub(super) background: Background<P::Cell>,
    /// Locked during every change of the layout, of the nodes that are up, or of their reachability.
    pub(super) topology: Mutex<Topology>,
    start: Moment,
    /// Milliseconds since 1970 when the cluster started, as the system clock now says.
    start_unix_ms: AtomicU64,
    seed: AtomicU64,
}

/// The messages and replies that one thread has yet to deliver.
#[derive(Debug)]
pub(super) struct Work<C> {
    pub(super) queue: VecDeque<Delivery<C>>,
    replies: Vec<(RequestId, Answer<C>)>,
    pub(super) awaited: Option<(NodeId, PartitionId, RequestId)>,
    pub(super) answer: Option<Answer<C>>,
}

impl<C> Default for Work<C> {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            replies: Vec::new(),
            awaited: None,
            answer: None,
        }
    }
}

impl<P: Policy> Engine<P> {
    /// The nodes of a configuration, each with its partitions.
    pub(super) fn new(
        config: &Config,
        peers: &BTreeMap<NodeId, Vec<NodeId>>,
        seed: u64,
        latency: Option<Latency>,
    ) -> Result<Self, ClusterError> {
        let layout = Arc::new(Layout::first(config));
        let engine = Self {
            config: config.clone(),
            machines: (0..MAX_NODES).map(|_| OnceLock::new()).collect(),
            layout: RwLock::new(Arc::clone(&layout)),
            has_changed: AtomicBool::new(false),
            links: Links::new(seed),
            latency,
            background: Background::default(),
            topology: Mutex::default(),
            start: Moment::now(),
            start_unix_ms: AtomicU64::new(0),
            seed: AtomicU64::new(seed),
        };
        engine.read_clock();
        for (node, _) in layout.members() {
            engine.start_machine(node, peers);
        }
        for partition in layout.partitions() {
            for node in layout.owners(partition) {
                engine.machine(node).ensure_shard(partition);
            }
        }
        for shard in engine.shards() {
            let partition =
                Partition::bootstrap(shard.config.clone(), engine.random(), engine.now())?;
            shard.enter().start(partition);
        }
        Ok(engine)
    }

    /// Starts `node` without any partition, unless it has been started.
    pub(super) fn start_machine(&self, node: NodeId, peers: &BTreeMap<NodeId, Vec<NodeId>>) {
        let slot = &self.machines[node.0 as usize - 1];
        if slot.get().is_none() {
            let machine = Machine::new(self.config.of_node(node, peers));
            self.reset_stand_in(&machine, true);
            slot.get_or_init(|| Box::new(machine));
        }
    }

    /// Returns the mapping of keys to partitions. Its replicas are those of layout 0.
    pub(super) const fn placement(&self) -> Placement {
        self.config.placement()
    }

    /// Returns whether every message would arrive, and without a delay.
    pub(super) fn delivers_at_once(&self) -> bool {
        self.latency.is_none() && !self.links.has_faults()
    }

    /// Iterates over all nodes that were ever members, in ascending order of ID.
    pub(super) fn machines(&self) -> impl Iterator<Item = &Machine<P>> {
        self.machines.iter().filter_map(|slot| Some(&**slot.get()?))
    }

    /// Returns a node. Panics if it was never a member.
    pub(super) fn machine(&self, node: NodeId) -> &Machine<P> {
        let slot = self.machines.get((node.0 as usize).wrapping_sub(1));
        slot.and_then(OnceLock::get).unwrap_or_else(|| {
            let nodes: Vec<u32> = self.machines().map(|machine| machine.id.0).collect();
            panic!("there is no {node}: the nodes are {nodes:?}")
        })
    }

    /// Iterates over all shards, by node and then by partition.
    pub(super) fn shards(&self) -> impl Iterator<Item = &Shard<P>> {
        self.machines().flat_map(Machine::shards)
    }

    /// Returns the shard of a node for a partition, if the node has ever been a replica of it.
    pub(super) fn shard(&self, node: NodeId, partition: PartitionId) -> Option<&Shard<P>> {
        self.machine(node).shard(partition)
    }

    /// Looks at each partition in which a node counts, in ascending order.
    pub(super) fn look_at_owners<T>(
        &self,
        node: NodeId,
        see: impl Fn(&Partition<P>) -> T,
    ) -> Result<Vec<T>, RequestError> {
        self.check_up(node)?;
        let shards = self.machine(node).shards().into_iter();
        let seen = shards.filter_map(|shard| shard.see_owner(&see).transpose());
        seen.collect()
    }

    /// Fails if a node is down.
    pub(super) fn check_up(&self, node: NodeId) -> Result<(), RequestError> {
        let is_up = self.machine(node).is_up();
        is_up.then_some(()).ok_or(RequestError::NodeFailed(node))
    }

    /// Delivers messages until none is left on this call, or this call's request is answered and it has
    /// helped others enough.
    pub(super) fn run(&self, work: &mut Work<P::Cell>) {
        let mut helped = 0;
        while let Some(mut delivery) = work.queue.pop_front() {
            if let Some(latency) = &self.latency
                && !delivery.has_travelled
            {
                let arrives_at = Moment::now().plus(latency.draw());
                // A request's value is shared with its node, and stays only for the latency.
                let bytes = if is_bulk(&delivery.envelope.message) {
                    delivery.bytes::<P>()
                } else {
                    size_of_val(&delivery)
                };
                delivery.has_travelled = true;
                self.background.push(delivery, bytes, Some(arrives_at));
                continue;
            }
            if is_bulk(&delivery.envelope.message) || helped >= MAX_HELP {
                let bytes = delivery.bytes::<P>();
                self.background.push(delivery, bytes, None);
                continue;
            }
            helped += usize::from(work.answer.is_some() && work.awaited.is_some());
            self.deliver(delivery, work);
        }
    }

    /// Delivers a message and those behind it to the same node.
    pub(super) fn deliver(&self, delivery: Delivery<P::Cell>, work: &mut Work<P::Cell>) {
        if self.links.is_cut(delivery.from, delivery.to) {
            return;
        }
        let Some(shard) = self.shard(delivery.to, delivery.partition) else {
            return self.deliver_to_stand_in(delivery, work);
        };
        let Some(mut state) = shard.try_enter() else {
            work.queue.extend(shard.leave(delivery));
            return;
        };
        let now = self.now();
        let mut next = Some(delivery);
        while let Some(delivery) = next {
            let envelope = &delivery.envelope;
            match &mut state.partition {
                Some(p) if !is_for_stand_in(envelope, p.is_owner()) => {
                    p.handle_message_in(delivery.epoch, delivery.from, delivery.envelope, now);
                }
                _ => self.deliver_to_stand_in(delivery, work),
            }
            next = self.next_for(shard, &mut work.queue);
        }
        self.release(shard, state, work);
    }

    /// Takes the next message if it is for the same shard and can be delivered now.
    fn next_for(
        &self,
        shard: &Shard<P>,
        queue: &mut VecDeque<Delivery<P::Cell>>,
    ) -> Option<Delivery<P::Cell>> {
        let next = queue.front()?;
        let fits = next.to == shard.node
            && next.partition == shard.config.partition
            && !is_bulk(&next.envelope.message)
            && (next.has_travelled || self.latency.is_none())
            && !self.links.is_cut(next.from, shard.node);
        if fits { queue.pop_front() } else { None }
    }

    /// Runs a shard's timers. A busy shard runs them at the next tick.
    pub(super) fn tick(&self, shard: &Shard<P>) {
        let Some(state) = shard.peek() else { return };
        let due = state.partition.as_ref().and_then(Partition::deadline);
        drop(state);
        if due.is_none_or(|due| due > self.now().elapsed_ms) {
            return;
        }
        let Some(mut state) = shard.try_enter() else {
            return;
        };
        let now = self.now();
        if let Some(partition) = &mut state.partition {
            partition.handle_timeout(now);
        }
        self.release_and_run(shard, state);
    }

    /// Releases a shard's lock, and delivers the resulting messages.
    pub(super) fn release_and_run(&self, shard: &Shard<P>, state: Guard<'_, P>) {
        let mut work = Work::default();
        self.release(shard, state, &mut work);
        self.run(&mut work);
    }

    /// Releases a shard's lock, and moves its outputs and its inbox into `work`.
    pub(super) fn release(
        &self,
        shard: &Shard<P>,
        mut state: Guard<'_, P>,
        work: &mut Work<P::Cell>,
    ) {
        let ShardState {
            partition, outputs, ..
        } = &mut *state;
        if let Some(partition) = partition {
            partition.take_outputs(outputs);
            self.queue_outputs(shard, partition.epoch(), outputs.drain(..), work);
            if P::OFFERS_ATOMIC || P::EXPIRES {
                self.watch_short_timer(shard, partition);
            }
        }
        state.tell_subscribers();
        drop(state);
        work.queue.extend(shard.take_left());
        for (request, answer) in work.replies.drain(..) {
            if work.awaited == Some((shard.node, shard.config.partition, request)) {
                work.answer = Some(answer);
            } else {
                shard.waiting.answer(request, answer);
            }
        }
    }

    /// Adds the messages and the replies of a state machine to `work`.
    pub(super) fn queue_outputs(
        &self,
        shard: &Shard<P>,
        epoch: u32,
        outputs: impl IntoIterator<Item = Output<P::Cell>>,
        work: &mut Work<P::Cell>,
    ) {
        for output in outputs {
            match output {
                Output::Send { .. } if self.links.draw_loss() => {}
                Output::Send { to, envelope } => work.queue.push_back(Delivery {
                    from: shard.node,
                    to,
                    partition: shard.config.partition,
                    epoch,
                    envelope,
                    has_travelled: false,
                }),
                Output::Reply { request, result } => work.replies.push((request, result)),
                _ => unreachable!("the protocol of this version has no other output"),
            }
        }
    }

    /// Sets an alarm for a timer that may be due before the next tick. A contended atomic operation
    /// pauses for a few milliseconds between its rounds.
    fn watch_short_timer(&self, shard: &Shard<P>, partition: &Partition<P>) {
        let now_ms = self.now().elapsed_ms;
        let due_ms = partition.deadline();
        if let Some(due_ms) = due_ms.filter(|due_ms| *due_ms < now_ms + SHORT_TIMER_MS) {
            // An overdue timer must not keep the background thread spinning.
            let after = Duration::from_millis(due_ms.max(now_ms + 1));
            let at = self.start.plus(after);
            self.background
                .set_alarm(at, shard.node, shard.config.partition);
        }
    }

    /// Returns the time. Call this under a node's lock, so that its time never decreases.
    pub(super) fn now(&self) -> Now {
        let elapsed_ms = self.start.elapsed().as_millis() as u64;
        Now {
            elapsed_ms,
            unix_ms: self.start_unix_ms.load(Ordering::Relaxed) + elapsed_ms,
        }
    }

    /// Follows the system clock, which may be set.
    pub(super) fn read_clock(&self) {
        let elapsed_ms = self.start.elapsed().as_millis() as u64;
        let start = unix_ms().saturating_sub(elapsed_ms);
        self.start_unix_ms.store(start, Ordering::Relaxed);
    }

    /// The next seed of a node's random bits.
    pub(super) fn random(&self) -> u64 {
        let step = self
            .seed
            .fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        (step ^ (step >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
    }
}
