//! Stops a node in bounded time, even if its disk hangs or its runtime has ended.
//!
//! The host, a start in progress, the actor and each snapshot hold a reference to the node's
//! [`Home`](super::Home). The last of them drops the home, which unlocks the data directory. The
//! host can therefore drop its own reference at any time.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};
use tokio::time;

use super::startup::SharedHome;
use super::{Control, Host, NodeState, Signal};
use crate::system::lock;

/// How long [`Host::stop`] waits for a disk that completes nothing. A server exits afterwards, and
/// so turns a slow sync into an unclean shutdown.
const STALL_LIMIT: Duration = Duration::from_secs(20);

/// The time between two checks of a stopping node.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

impl Host {
    /// Shuts the node down. Unless the disk hangs, its storage ([`Home`](super::Home)) has been
    /// dropped when this returns, which unlocks the node's data directory if it has one.
    ///
    /// The node first waits up to `timeout` to reply to the requests that peers have forwarded to
    /// it, and for a replica that stays to fetch its writes. It then processes its queued
    /// inputs, closes its store and stops its transport.
    ///
    /// If the disk completes no operation for 20 s, or for `timeout` if that is longer, this logs
    /// an error, stops the transport and returns. The hung thread could still write, so it keeps
    /// the storage until it has closed the store. [`Control::ended`] waits for that. Loading the
    /// store counts as one operation, and so does each call of a custom [`Disk`](super::Disk).
    pub async fn stop(&self, timeout: Duration) {
        self.stop_within(Some(timeout), timeout.max(STALL_LIMIT))
            .await;
    }

    /// Stops the node like [`stop`](Self::stop), with the given limit on one disk operation.
    /// Without a `timeout`, it does not wait for its peers.
    pub(crate) async fn stop_within(&self, timeout: Option<Duration>, stall_limit: Duration) {
        self.stopping.cancel();
        let _turn = self.stop_turn.lock().await;
        let is_settled = || self.home().is_none_or(|home| home.try_lock().is_ok());
        let has_started = self.wait_until(is_settled, stall_limit).await;
        if let Some((control, timeout)) = self.control().zip(timeout)
            && time::timeout(timeout, control.leave()).await.is_err()
        {
            tracing::warn!("stopping before other nodes have all replies and writes");
        }
        self.let_go();
        if !(has_started && self.wait_until(|| self.is_closed(), stall_limit).await) {
            self.report_stall(stall_limit);
        }
        self.has_stopped.store(true, Relaxed);
        if let Some(transport) = self.transport.get() {
            transport.stop().await;
        }
    }

    /// Stops a node whose runtime is shutting down. Blocks while the store closes.
    pub(crate) fn stop_without_runtime(&self, stall_limit: Duration) {
        self.stopping.cancel();
        self.let_go();
        // An actor that is a task ends when the runtime drops it, which may be after this call.
        if !self.has_stopped.load(Relaxed) && self.control().is_some_and(Control::has_own_thread) {
            let mut stall = Stall::new(self);
            while !self.is_closed() {
                if stall.duration() > stall_limit {
                    self.report_stall(stall_limit);
                    break;
                }
                thread::sleep(CHECK_INTERVAL);
            }
        }
        self.has_stopped.store(true, Relaxed);
    }

    /// Returns a reference to the home, unless the node is closing its store.
    pub(crate) fn home(&self) -> Option<SharedHome> {
        lock(&self.home).clone()
    }

    /// Drops the host's references to the store and the home, and tells the actor to end.
    pub(super) fn let_go(&self) {
        let home = lock(&self.home).take();
        let store = lock(&self.store).take();
        drop((store, home));
        lock(&self.links).signal(Signal::Stop);
    }

    /// Returns whether the node has closed its store and dropped its storage.
    ///
    /// Only for `replicad`. Any release may remove it.
    #[doc(hidden)]
    pub fn is_closed(&self) -> bool {
        let has_ended = |control: &Control| control.state() == NodeState::Stopped;
        self.home_dropped.is_cancelled() && self.control().is_none_or(has_ended)
    }

    /// Waits until `is_done` holds. Returns `false` if the disk stalls for `limit` first.
    async fn wait_until(&self, is_done: impl Fn() -> bool, limit: Duration) -> bool {
        let mut stall = Stall::new(self);
        while !is_done() {
            if stall.duration() > limit {
                return false;
            }
            time::sleep(CHECK_INTERVAL).await;
        }
        true
    }

    fn report_stall(&self, limit: Duration) {
        tracing::error!(
            node = self.node.0,
            ?limit,
            "the disk does not respond: stopping without waiting for it; the node's storage stays \
             in use until the disk operation ends"
        );
    }

    /// Returns a number that grows whenever the disk completes an operation.
    fn disk_operations(&self) -> u64 {
        let of_actor = self.control().map_or(0, Control::disk_operations);
        let of_store = self.store_operations.get().map(Arc::as_ref);
        of_actor + of_store.map_or(0, |count| count.load(Relaxed))
    }
}

/// Measures the time since a host's disk last completed an operation. It does not use tokio's
/// clock, which a test may have paused.
struct Stall<'h> {
    host: &'h Host,
    operations: u64,
    since: Instant,
}

impl<'h> Stall<'h> {
    fn new(host: &'h Host) -> Self {
        Self {
            host,
            operations: host.disk_operations(),
            since: Instant::now(),
        }
    }

    fn duration(&mut self) -> Duration {
        if self.operations != self.host.disk_operations() {
            *self = Self::new(self.host);
        }
        self.since.elapsed()
    }
}
