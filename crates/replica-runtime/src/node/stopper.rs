//! The task that stops a node: on request, or when the node's runtime drops the task.

use std::sync::Arc;
use std::time::Duration;
use tokio::time::{self, Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::changes::Changes;
use super::notices::Notices;
use crate::host::Host;

/// How long a node that shuts down waits to reply to forwarded requests, and to send its writes.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// A shorter disk operation does not end a shutdown, however short the request timeout is.
const MIN_STALL_LIMIT: Duration = Duration::from_secs(5);

/// A handle to the task. Dropping it stops the node in the background.
pub(super) struct Stopper {
    requested: CancellationToken,
    done: CancellationToken,
}

/// The state of the task. Dropping it ends whatever still runs.
struct Running {
    host: Arc<Host>,
    changes: Arc<Changes>,
    notices: Arc<Notices>,
    stall_limit: Duration,
    _done: DropGuard,
}

impl Stopper {
    /// Spawns the task on the current runtime.
    pub(super) fn spawn(
        host: Arc<Host>,
        (changes, notices): (Arc<Changes>, Arc<Notices>),
        request_timeout: Duration,
    ) -> Self {
        let requested = CancellationToken::new();
        let done = CancellationToken::new();
        let running = Running {
            host,
            changes,
            notices,
            stall_limit: request_timeout.max(MIN_STALL_LIMIT),
            _done: done.clone().drop_guard(),
        };
        tokio::spawn(running.stop_when(requested.clone()));
        Self { requested, done }
    }

    /// Stops the node and waits for that, on any runtime. The node stops even if this future is
    /// dropped.
    pub(super) async fn stop(&self) {
        self.requested.cancel();
        self.done.cancelled().await;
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
        // Gossip members stop dialling one that has left, so its last writes go first.
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        if let Some(control) = self.host.control() {
            let _late = time::timeout_at(deadline, control.leave()).await;
        }
        let remaining = deadline.saturating_duration_since(Instant::now());
        self.notices.leave().await;
        self.host.stop_within(remaining, self.stall_limit).await;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.host.stop_without_runtime(self.stall_limit);
        self.changes.local.close();
        self.changes.cluster.close();
    }
}
