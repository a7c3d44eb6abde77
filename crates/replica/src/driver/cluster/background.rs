//! The thread that moves bulk and drives timeouts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use super::builder::ClusterError;
use super::cell::{Delivery, lock};
use super::engine::{Engine, Work};
use crate::api::{Config, NodeId, PartitionId, Policy};
use crate::driver::threading::{Builder, Condvar, JoinHandle, Moment, Mutex};

/// Messages that may wait for the thread. More are lost, as on a network, and sent again.
const MAX_QUEUE: usize = 1 << 16;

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
    deliveries: VecDeque<Delivery<C>>,
    /// Those that are on their way, by when they arrive and then by number.
    travelling: BTreeMap<(Moment, u64), Delivery<C>>,
    departed: u64,
    /// The partitions whose timers cannot wait for the next tick.
    alarms: BTreeSet<(Moment, NodeId, PartitionId)>,
    stops: bool,
}

impl<C> Queue<C> {
    fn len(&self) -> usize {
        self.deliveries.len() + self.travelling.len()
    }

    /// The next message that has arrived.
    fn next(&mut self, now: Moment) -> Option<Delivery<C>> {
        if let Some(first) = self.travelling.first_entry()
            && first.key().0 <= now
        {
            return Some(Delivery {
                has_travelled: true,
                ..first.remove()
            });
        }
        self.deliveries.pop_front()
    }
}

/// What the thread does next.
#[expect(clippy::large_enum_variant, reason = "a value is consumed at once")]
enum Next<C> {
    Deliver(Delivery<C>),
    Alarm(NodeId, PartitionId),
    Tick,
    Stop,
}

impl<C> Default for Background<C> {
    fn default() -> Self {
        Self {
            queue: Mutex::new(Queue {
                deliveries: VecDeque::new(),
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
    /// Gives the thread a message to deliver.
    pub(super) fn push(&self, delivery: Delivery<C>) {
        let mut queue = lock(&self.queue);
        if queue.len() < MAX_QUEUE {
            queue.deliveries.push_back(delivery);
        }
        drop(queue);
        self.work.notify_one();
    }

    /// Gives the thread a message to deliver at `at`.
    pub(super) fn push_at(&self, at: Moment, delivery: Delivery<C>) {
        let mut queue = lock(&self.queue);
        if queue.len() < MAX_QUEUE {
            queue.departed += 1;
            let place = (at, queue.departed);
            queue.travelling.insert(place, delivery);
        }
        drop(queue);
        self.work.notify_one();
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
            if tick_at <= now {
                return Next::Tick;
            }
            let alarm = queue.alarms.first().copied();
            if let Some((_, node, partition)) = alarm.filter(|(at, ..)| *at <= now) {
                queue.alarms.pop_first();
                return Next::Alarm(node, partition);
            }
            if let Some(delivery) = queue.next(now) {
                return Next::Deliver(delivery);
            }
            let arrives_at = queue.travelling.keys().next().map(|(at, _)| *at);
            let wakes_at = arrives_at.into_iter().chain(alarm.map(|(at, ..)| at));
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
    loop {
        match engine.background.next(tick_at) {
            Next::Stop => return,
            Next::Deliver(delivery) => guard(|| {
                let mut work = Work::default();
                engine.deliver(delivery, &mut work);
                engine.run(&mut work);
            }),
            Next::Alarm(node, partition) => guard(|| {
                if let Some(cell) = engine.cell(node, partition) {
                    engine.tick(cell);
                }
            }),
            Next::Tick => {
                tick_at = Moment::now().plus(every);
                guard(|| engine.read_clock());
                for cell in engine.cells() {
                    guard(|| engine.tick(cell));
                }
                guard(|| engine.tick_stand_ins());
                guard(|| engine.announce_failures());
                guard(|| {
                    if engine.advance_layout() {
                        tick_at = Moment::now().plus(every.min(CHANGING_TICK));
                    }
                });
            }
        }
    }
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
