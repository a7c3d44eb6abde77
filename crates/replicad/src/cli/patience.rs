//! How long `load` and `import` wait for a cluster that is unavailable.

use std::time::Duration;
use tokio::time::{self, Instant};

/// The default of the longest time without progress, in seconds.
pub(super) const STALL_SECONDS: u64 = 30;

const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// What an error reply says about its command.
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
    pause: Duration,
}

impl Patience {
    pub(super) fn new(seconds: u64) -> Self {
        Self {
            limit: Duration::from_secs(seconds),
            progressed: Instant::now(),
            pause: FIRST_PAUSE,
        }
    }

    pub(super) const fn limit(&self) -> Duration {
        self.limit
    }

    /// Returns when the limit is reached, unless there is progress before.
    pub(super) fn end(&self) -> Instant {
        self.progressed + self.limit
    }

    pub(super) fn note_progress(&mut self) {
        self.progressed = Instant::now();
        self.pause = FIRST_PAUSE;
    }

    /// Takes the time since `start` out of the time without progress.
    pub(super) fn excuse(&mut self, start: Instant) {
        self.progressed += start.elapsed();
    }

    /// Returns when to make the next attempt.
    pub(super) fn next_attempt(&mut self) -> Instant {
        let attempt = Instant::now() + self.pause;
        self.pause = LONGEST_PAUSE.min(2 * self.pause);
        attempt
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
