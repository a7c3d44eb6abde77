//! How long `load` and `import` wait for a cluster that is unavailable.

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use std::time::Duration;
use tokio::time::{self, Instant};

/// The default of the longest time without progress, in seconds.
pub(super) const STALL_SECONDS: u64 = 30;

const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The pauses between attempts. Each is twice as long as the previous one.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(10))
    .with_max_delay(LONGEST_PAUSE)
    .without_max_times();

/// The meaning of an error reply for a retry of its command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    /// The command changed nothing, and may succeed later.
    Transient,
    /// The command may have taken effect, or may still do so.
    Uncertain,
    /// Waiting does not help.
    Permanent,
}

impl Failure {
    pub(super) fn of(message: &str) -> Self {
        match message.split(' ').next() {
            Some("DEADLINE" | "LOADING" | "NOREPLICAS" | "TRYAGAIN") => Self::Transient,
            Some("UNCERTAIN") => Self::Uncertain,
            _ => Self::Permanent,
        }
    }
}

/// Growing pauses between attempts, and a limit on the time without progress.
pub(super) struct Patience {
    limit: Duration,
    progressed: Instant,
    pauses: ExponentialBackoff,
}

impl Patience {
    pub(super) fn new(seconds: u64) -> Self {
        Self {
            limit: Duration::from_secs(seconds),
            progressed: Instant::now(),
            pauses: PAUSES.build(),
        }
    }

    pub(super) const fn limit(&self) -> Duration {
        self.limit
    }

    /// Returns the time at which the stall timeout expires if there is no further progress.
    pub(super) fn end(&self) -> Instant {
        self.progressed + self.limit
    }

    pub(super) fn note_progress(&mut self) {
        self.progressed = Instant::now();
        self.pauses = PAUSES.build();
    }

    /// Excludes the time since `start` from the stall timeout.
    pub(super) fn excuse(&mut self, start: Instant) {
        self.progressed += start.elapsed();
    }

    /// Returns when to make the next attempt.
    pub(super) fn next_attempt(&mut self) -> Instant {
        Instant::now() + self.pauses.next().unwrap_or(LONGEST_PAUSE)
    }

    /// Waits for the next attempt. Returns `false` at once if that would exceed the limit.
    pub(super) async fn wait(&mut self) -> bool {
        let attempt = self.next_attempt();
        if attempt >= self.end() {
            return false;
        }
        time::sleep_until(attempt).await;
        true
    }
}
