//! Times out requests while the actor waits for a disk that does not respond.
//!
//! The actor lends its inbox and its clients to a second thread for the duration of each disk
//! operation. That thread touches them only once the operation has outlasted the request timeout.

use foldhash::fast::FixedState;
use replica::api::RequestId;
use replica::{NodeId, RequestError};
use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, mem, thread};
use tokio::sync::mpsc;

use super::control::Health;
use super::inbox::Inbox;
use super::machine::leader;
use super::mailbox::{Input, Shared};
use super::{InboxLimits, Machine};
use crate::system::lock;

/// The time between checks.
const INTERVAL: Duration = Duration::from_millis(100);

/// A shorter operation is no stall, however short the request timeout is.
const MIN_STALL: Duration = Duration::from_secs(1);

pub(super) type Clients<M> = HashMap<RequestId, <M as Machine>::Client, FixedState>;

/// Watches the disk operations of one actor.
pub(super) struct Watchdog<M: Machine> {
    node: NodeId,
    limit: Duration,
    shared: Arc<Shared<M>>,
    health: Arc<Health>,
    lent: Mutex<Lent<M>>,
}

/// The actor's inbox and clients during a disk operation, and empty ones otherwise.
struct Lent<M: Machine> {
    since: Option<Instant>,
    inbox: Inbox<M>,
    clients: Clients<M>,
}

impl<M: Machine> Watchdog<M> {
    pub(super) fn new(shared: &Arc<Shared<M>>, health: &Arc<Health>) -> Arc<Self> {
        let machine = shared.read();
        let config = leader(&*machine).config();
        Arc::new(Self {
            node: config.node,
            limit: Duration::from_millis(config.request_timeout_ms).max(MIN_STALL),
            shared: Arc::clone(shared),
            health: Arc::clone(health),
            lent: Mutex::new(Lent {
                since: None,
                inbox: Inbox::new(mpsc::channel(1).1, InboxLimits::default()),
                clients: HashMap::default(),
            }),
        })
    }

    /// Starts the thread, which ends after the watchdog is dropped.
    pub(super) fn spawn(self: &Arc<Self>) -> io::Result<()> {
        let watchdog = Arc::downgrade(self);
        let run = move || {
            while let Some(watchdog) = watchdog.upgrade() {
                watchdog.check();
                drop(watchdog);
                thread::sleep(INTERVAL);
            }
        };
        thread::Builder::new()
            .name("watchdog".into())
            .spawn(run)
            .map(drop)
    }

    /// Runs a disk operation.
    pub(super) fn during<T>(
        &self,
        inbox: &mut Inbox<M>,
        clients: &mut Clients<M>,
        operation: impl FnOnce() -> T,
    ) -> T {
        let mut swap = |since| {
            let mut lent = lock(&self.lent);
            lent.since = since;
            mem::swap(&mut lent.inbox, inbox);
            mem::swap(&mut lent.clients, clients);
        };
        swap(Some(Instant::now()));
        let result = operation();
        swap(None);
        self.health.disk_operations.fetch_add(1, Relaxed);
        if self.health.is_disk_stalled.swap(false, Relaxed) {
            tracing::info!(node = %self.node, "the disk responds again");
        }
        result
    }

    fn check(&self) {
        let Self { node, limit, .. } = *self;
        let mut lent = lock(&self.lent);
        if lent.since.is_none_or(|since| since.elapsed() < limit) {
            return;
        }
        if !self.health.is_disk_stalled.swap(true, Relaxed) {
            tracing::error!(%node, ?limit, "the disk does not respond: requests time out");
        }
        for (id, client) in mem::take(&mut lent.clients) {
            M::reply(client, node, id, Err(timed_out(true)));
        }

        // Peers send their messages again, and a dropped inspection returns `None`.
        let discard = |input: Input<M>| {
            if let Input::Request { client, .. } = input {
                M::reply(client, node, RequestId(0), Err(timed_out(false)));
            }
        };
        while let Some((input, _)) = lent.inbox.take_deferred() {
            discard(*input);
        }
        let arrivals = &mut lent.inbox.arrivals;
        for (input, bytes) in (0..arrivals.len()).map_while(|_| arrivals.try_recv().ok()) {
            self.shared.dequeue(&input, bytes);
            discard(*input);
        }
    }
}

/// Returns the error for a request that has waited too long for its own node.
pub(crate) const fn timed_out(may_take_effect: bool) -> RequestError {
    RequestError::Deadline {
        answered: 0,
        needed: 1,
        may_take_effect,
    }
}
