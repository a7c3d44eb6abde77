//! The thread that delivers bulk messages and runs timers.
//!
//! The timers of requests run at each tick. Periodic work, such as a round of gossip, causes more
//! messages, so one partition at a time queues for it behind the messages. Under overload, the
//! rounds therefore take longer, and the queue stays short.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use super::builder::ClusterError;
use super::engine::{Engine, Work};
use super::shard::{Delivery, Shard, lock};
use crate::driver::threading::{Builder, Condvar, JoinHandle, Moment, Mutex};
use replica_proto::api::{Config, NodeId, PartitionId, Policy};
use replica_proto::protocol::Partition;

/// No further message is queued while this many bytes wait. It is lost, as on a network.
const MAX_QUEUE_BYTES: usize = 256 << 20;

/// Longest and shortest time between two looks at the deadlines.
const TICK: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));

/// A timer that is due within this many milliseconds may be due before the next tick.
pub(super) const SHORT_TIMER_MS: u64 = TICK.1.as_millis() as u64;

/// The time between two ticks while a layout change runs. A node requests one chunk per tick.
const CHANGING_TICK: Duration = Duration::from_millis(4);

/// How long a thread that waits for progress sleeps at most before it looks again: not all progress is
/// made by the background thread.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// What the background thread is given to do.
#[derive(Debug)]
pub(super) struct Background<C> {
    queue: Mutex<Queue<C>>,
    /// There is something to do.
    work: Condvar,
    /// Something was done.
    progress: Condvar,
}

#[derive(Debug)]
struct Queue<C> {
    /// Messages and periodic work in order of arrival, each with its size.
    ready: VecDeque<(Next<C>, usize)>,
    /// The messages that are on their way, by when they arrive and then by number.
    travelling: BTreeMap<(Moment, u64), (Next<C>, usize)>,
    departed: u64,
    /// The size of `ready` and `travelling`.
    bytes: usize,
    /// The partitions whose timers cannot wait for the next tick.
    alarms: BTreeSet<(Moment, NodeId, PartitionId)>,
    /// Whether the previous task was a timer, so that a message goes next.
    was_timer: bool,
    stops: bool,
}

impl<C> Queue<C> {
    /// Takes the next task that is due. Timers and messages take turns.
    fn next(&mut self, now: Moment, tick_at: Moment) -> Option<Next<C>> {
        while let Some(first) = self.travelling.first_entry()
            && first.key().0 <= now
        {
            self.ready.push_back(first.remove());
        }

        if (!self.was_timer || self.ready.is_empty())
            && let Some(timer) = self.next_timer(now, tick_at)
        {
            self.was_timer = true;
            return Some(timer);
        }
        let (task, bytes) = self.ready.pop_front()?;
        self.was_timer = false;
        self.bytes -= bytes;
        Some(task)
    }

    fn next_timer(&mut self, now: Moment, tick_at: Moment) -> Option<Next<C>> {
        if tick_at <= now {
            return Some(Next::Tick);
        }
        let (_, node, partition) = *self.alarms.first().filter(|(at, ..)| *at <= now)?;
        self.alarms.pop_first();
        Some(Next::Alarm(node, partition))
    }
}

/// What the thread does next.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all tasks are messages")]
enum Next<C> {
    Deliver(Delivery<C>),
    Alarm(NodeId, PartitionId),
    /// The periodic work of the next partition that is due.
    Periodic,
    Tick,
    Stop,
}

impl<C> Default for Background<C> {
    fn default() -> Self {
        Self {
            queue: Mutex::new(Queue {
                ready: VecDeque::new(),
                bytes: 0,
                was_timer: false,
                travelling: BTreeMap::new(),
                departed: 0,
                alarms: BTreeSet::new(),
                stops: false,
            }),
            work: Condvar::new(),
            progress: Condvar::new(),
        }
    }
}

impl<C> Background<C> {
    /// Gives the thread a message of `bytes` bytes to deliver, at once or when it `arrives_at`.
    pub(super) fn push(&self, delivery: Delivery<C>, bytes: usize, arrives_at: Option<Moment>) {
        let mut queue = lock(&self.queue);
        if queue.bytes >= MAX_QUEUE_BYTES {
            return;
        }
        queue.bytes += bytes;
        let task = (Next::Deliver(delivery), bytes);
        if let Some(at) = arrives_at {
            queue.departed += 1;
            let place = (at, queue.departed);
            queue.travelling.insert(place, task);
        } else {
            queue.ready.push_back(task);
        }
        drop(queue);
        self.work.notify_one();
    }

    /// Queues periodic work behind the messages that are waiting.
    fn push_periodic(&self) {
        lock(&self.queue).ready.push_back((Next::Periodic, 0));
    }

    /// Makes the thread run the timers of a node's partition at `at`.
    pub(super) fn set_alarm(&self, at: Moment, node: NodeId, partition: PartitionId) {
        if lock(&self.queue).alarms.insert((at, node, partition)) {
            self.work.notify_one();
        }
    }

    pub(super) fn stop(&self) {
        lock(&self.queue).stops = true;
        self.work.notify_all();
    }

    /// Waits until something has been done, or a moment has passed.
    pub(super) fn wait_for_progress(&self, limit: Duration) {
        let queue = lock(&self.queue);
        let _woken = self.progress.wait_timeout(queue, limit.min(LOOK_AGAIN));
    }

    fn next(&self, tick_at: Moment) -> Next<C> {
        let mut queue = lock(&self.queue);
        loop {
            if queue.stops {
                return Next::Stop;
            }
            let now = Moment::now();
            if let Some(task) = queue.next(now, tick_at) {
                return task;
            }
            let arrives_at = queue.travelling.keys().next().map(|(at, _)| *at);
            let wakes_at = arrives_at
                .into_iter()
                .chain(queue.alarms.first().map(|(at, ..)| *at));
            let left = wakes_at.fold(tick_at, Moment::min).since(now);
            self.progress.notify_all();
            let woken = self.work.wait_timeout(queue, left);
            queue = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// Starts the thread; it ends on [`Background::stop`].
pub(super) fn spawn<P: Policy>(engine: &Arc<Engine<P>>) -> Result<JoinHandle<()>, ClusterError> {
    let engine = Arc::clone(engine);
    Builder::new()
        .name("replica-background".into())
        .spawn(move || work(&engine))
        .map_err(|e| ClusterError::Thread(e.to_string()))
}

fn work<P: Policy>(engine: &Engine<P>) {
    let every = tick_length(&engine.config);
    let mut tick_at = Moment::now().plus(every);
    // The partitions that have yet to do the periodic work of this round.
    let mut round = VecDeque::new();
    loop {
        match engine.background.next(tick_at) {
            Next::Stop => return,
            Next::Deliver(delivery) => guard(|| {
                let mut work = Work::default();
                engine.deliver(delivery, &mut work);
                engine.run(&mut work);
            }),
            Next::Alarm(node, partition) => guard(|| {
                if let Some(shard) = engine.shard(node, partition) {
                    engine.tick(shard);
                }
            }),
            Next::Periodic => {
                if let Some(shard) = round.pop_front() {
                    guard(|| engine.tick(shard));
                }
                if !round.is_empty() {
                    engine.background.push_periodic();
                }
            }
            Next::Tick => {
                let start = Moment::now();
                guard(|| engine.read_clock());
                let due = run_request_timers(engine);
                if round.is_empty() && !due.is_empty() {
                    round = due;
                    engine.background.push_periodic();
                }
                guard(|| engine.tick_stand_ins());
                guard(|| engine.announce_failures());
                let mut is_changing = false;
                guard(|| is_changing = engine.advance_layout());

                // Messages get at least as much time as a tick has taken.
                let pause = if is_changing {
                    every.min(CHANGING_TICK)
                } else {
                    every
                };
                tick_at = start.plus(pause.max(2 * start.elapsed()));
            }
        }
    }
}

/// Runs the timers that clients wait for. Returns the other partitions that have a timer due.
fn run_request_timers<P: Policy>(engine: &Engine<P>) -> VecDeque<&Shard<P>> {
    let now = engine.now();
    let mut periodic = VecDeque::new();
    for shard in engine.shards() {
        // A busy partition waits for the next tick.
        let is_due = |deadline: fn(&Partition<P>) -> Option<u64>| {
            let due_ms = shard
                .peek()
                .and_then(|state| deadline(state.partition.as_ref()?));
            due_ms.is_some_and(|due_ms| due_ms <= now.elapsed_ms)
        };
        if !is_due(Partition::deadline) {
            continue;
        }
        // Clients also wait for a partition that enters an epoch.
        if is_due(Partition::request_deadline)
            || is_due(|partition| partition.deadline().filter(|_| partition.awaits_entry()))
        {
            guard(|| engine.tick(shard));
        } else {
            periodic.push_back(shard);
        }
    }
    periodic
}

/// Goes on after a panic, which has failed the node that it happened in and no other.
fn guard(work: impl FnOnce()) {
    let _panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
}

/// Several times within the shortest interval that anyone waits for.
fn tick_length(config: &Config) -> Duration {
    let interval = config.resend_ms.min(config.sync_interval_ms);
    let shortest = interval.min(config.request_timeout_ms);
    Duration::from_millis(shortest / 4).clamp(TICK.0, TICK.1)
}

#[cfg(all(test, not(shuttle)))]
mod tests {
    use super::*;
    use replica_proto::protocol::{Envelope, Message};

    fn probe() -> Delivery<()> {
        Delivery {
            from: NodeId(1),
            to: NodeId(2),
            partition: PartitionId(0),
            epoch: 0,
            envelope: Envelope {
                from: None,
                view: Arc::default(),
                clock: crdt::Timestamp(0),
                message: Message::Probe { digest: 0 },
            },
            has_travelled: false,
        }
    }

    #[test]
    fn messages_and_overdue_ticks_take_turns_and_periodic_work_queues_behind_messages() {
        let background = Background::default();
        background.push(probe(), 1, None);
        background.push_periodic();
        background.push(probe(), 1, None);
        let overdue = Moment::now();
        let tasks = [(); 6].map(|()| background.next(overdue));
        use Next::{Deliver, Periodic, Tick};
        assert!(
            matches!(tasks, [Tick, Deliver(_), Tick, Periodic, Tick, Deliver(_)]),
            "{tasks:?}"
        );
    }

    #[test]
    fn queue_drops_messages_while_it_holds_its_limit_of_bytes() {
        let background = Background::default();
        let later = Moment::now().plus(Duration::from_secs(3_600));
        for _ in 0..2 {
            (0..10).for_each(|_| background.push(probe(), MAX_QUEUE_BYTES / 4, None));
            let next = || lock(&background.queue).next(Moment::now(), later);
            assert_eq!(std::iter::from_fn(next).count(), 4);
        }
    }

    #[test]
    fn alarms_ring_in_order_and_before_a_later_tick() {
        let background = Background::<()>::default();
        let now = Moment::now();
        for node in [2, 1, 1] {
            let at = now.plus(Duration::from_millis(node.into()));
            background.set_alarm(at, NodeId(node), PartitionId(0));
        }
        let tick_at = now.plus(Duration::from_secs(60));
        for node in [1, 2] {
            assert!(matches!(background.next(tick_at), Next::Alarm(id, _) if id.0 == node));
        }
    }
}
