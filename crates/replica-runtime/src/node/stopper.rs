//! The task that stops a node: on request, or when the node's runtime drops the task.

use replica::protocol::Departure;
use replica::{Config, NodeId};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::{self, Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::changes::Changes;
use super::collections::Collections;
use super::notices::{Event, Notices};
use crate::host::{Host, LEAVE_INTERVAL};

/// How long a node that shuts down waits to reply to forwarded requests, and to reach a further
/// gossip member.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The minimum time for which a shutdown waits for one disk operation, however short the request
/// timeout is.
const MIN_STALL_LIMIT: Duration = Duration::from_secs(5);

/// The reason why a node has stopped with writes that no other node may have.
///
/// A node with a data directory or a storage backend still has them, and passes them on when it
/// returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShutdownError {
    /// A replica that stays has stopped fetching, or this node's own storage has failed or hangs.
    #[error(
        "{0} has stopped before a replica that stays had all its writes; if it has a disk, \
         start it again"
    )]
    NotHandedOver(NodeId),
    /// The node has no disk, and all other replicas of some of its data are unreachable or leave
    /// too.
    #[error(
        "{0} has stopped without a disk, and no reachable replica stays to keep its data; keep \
         one replica running, or set `data_dir`"
    )]
    NobodyStays(NodeId),
}

type Outcome = Arc<OnceLock<Result<(), ShutdownError>>>;

/// A handle to the task. Dropping it stops the node in the background.
pub(super) struct Stopper {
    requested: CancellationToken,
    done: CancellationToken,
    outcome: Outcome,
}

/// The state of the task. Dropping it ends whatever still runs.
struct Running {
    host: Arc<Host>,
    changes: Arc<Changes>,
    notices: Arc<Notices>,
    collections: Arc<Collections>,
    stall_limit: Duration,
    is_durable: bool,
    is_gossip: bool,
    outcome: Outcome,
    _done: DropGuard,
}

impl Stopper {
    /// Spawns the task on the current runtime.
    pub(super) fn spawn(
        host: Arc<Host>,
        (changes, notices): (Arc<Changes>, Arc<Notices>),
        collections: Arc<Collections>,
        config: &Config,
    ) -> Self {
        let requested = CancellationToken::new();
        let done = CancellationToken::new();
        let outcome = Outcome::default();
        let running = Running {
            host,
            changes,
            notices,
            collections,
            stall_limit: Duration::from_millis(config.request_timeout_ms).max(MIN_STALL_LIMIT),
            is_durable: config.durable,
            is_gossip: config.gossip.is_some(),
            outcome: Arc::clone(&outcome),
            _done: done.clone().drop_guard(),
        };
        tokio::spawn(running.stop_when(requested.clone()));
        Self {
            requested,
            done,
            outcome,
        }
    }

    pub(super) fn is_requested(&self) -> bool {
        self.requested.is_cancelled()
    }

    /// Stops the node and waits for that, on any runtime. The node stops even if this future is
    /// dropped.
    pub(super) async fn stop(&self) -> Result<(), ShutdownError> {
        self.requested.cancel();
        self.done.cancelled().await;
        self.outcome.get().copied().unwrap_or(Ok(()))
    }
}

impl Drop for Stopper {
    fn drop(&mut self) {
        self.requested.cancel();
    }
}

impl Running {
    async fn stop_when(self, requested: CancellationToken) {
        requested.cancelled().await;
        // Gossip members stop dialling a node that has left, so hand the data over before
        // announcing the departure.
        let departure = match self.host.control() {
            Some(_) => self.hand_over().await,
            None => Departure::Done,
        };
        self.note(departure);
        self.notices.leave().await;
        self.host.stop_within(None, self.stall_limit).await;
    }

    /// Waits for as long as a replica that stays makes progress with this node's data.
    async fn hand_over(&self) -> Departure {
        let replies_until = Instant::now() + LEAVE_TIMEOUT;
        let mut search = None;
        loop {
            let announced = time::timeout(self.stall_limit, self.announce_departure()).await;
            let Ok(Some((departure, is_awaited))) = announced else {
                return Departure::Failed;
            };
            let goes_on = match departure {
                Departure::Waiting => true,
                Departure::NobodyStays if self.is_gossip => self.seeks_stayer(&mut search),
                _ => false,
            };
            if !(goes_on || is_awaited && Instant::now() < replies_until) {
                return departure;
            }
            time::sleep(LEAVE_INTERVAL).await;
        }
    }

    /// Announces the departure in each collection. Returns the least complete handover among them,
    /// and whether a peer expects a reply.
    async fn announce_departure(&self) -> Option<(Departure, bool)> {
        let mut worst = (Departure::Done, false);
        for control in self.host.controls() {
            let (departure, is_awaited) = control.announce_departure().await?;
            worst = (worst.0.max(departure), worst.1 || is_awaited);
        }
        Some(worst)
    }

    /// Dials further gossip members, and returns whether the node may still find one that keeps
    /// running. `search` holds the last number of members, and the time at which the search ends
    /// unless that number changes.
    fn seeks_stayer(&self, search: &mut Option<(usize, Instant)>) -> bool {
        let members = self.notices.rosters.borrow().members().count();
        if search.is_none_or(|(before, _)| before != members) {
            self.notices.push(Event::SeekStayer);
            *search = Some((members, Instant::now() + LEAVE_TIMEOUT));
        }
        // The named collections learn of a new link later than the unnamed one.
        let is_linked = |it: &&NodeId| {
            self.host.peers().contains(it)
                || self.notices.standing.borrow().learned_peers.contains(it)
        };
        let reachable = self.host.reachable_nodes().iter().filter(is_linked).count();
        let may_find_one = reachable + 1 < members || self.is_joining();
        may_find_one && search.is_some_and(|(_, until)| Instant::now() < until)
    }

    /// Returns whether this is a gossip node that has not synced, and so may still find its
    /// cluster.
    fn is_joining(&self) -> bool {
        self.is_gossip && !self.notices.standing.borrow().has_synced
    }

    /// Records the result of the shutdown, unless one is recorded already.
    fn note(&self, departure: Departure) {
        let node = self.host.node();
        let expects_peer = self.is_joining() && !self.notices.standing.borrow().is_only_seed;
        self.outcome.get_or_init(|| {
            let error = match departure {
                _ if !self.host.has_had_peer() && !expects_peer => return Ok(()),
                Departure::Done => return Ok(()),
                Departure::NobodyStays if self.is_durable => return Ok(()),
                Departure::NobodyStays => ShutdownError::NobodyStays(node),
                Departure::Failed | Departure::Waiting => ShutdownError::NotHandedOver(node),
            };
            // Nobody gets the result if the last handle was dropped.
            tracing::warn!(%error, "the node may keep the only copy of some writes");
            Err(error)
        });
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Without its runtime, the node can hand nothing over.
        self.note(Departure::Failed);
        self.host.stop_without_runtime(self.stall_limit);
        self.changes.close();
        self.collections.all().iter().for_each(|it| it.keys.close());
    }
}
