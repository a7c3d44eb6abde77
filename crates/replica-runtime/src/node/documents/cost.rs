//! Decides on which thread the work on a document runs, so that it delays no other document.
//!
//! The largest steps run at low priority, so large documents open slowly on a saturated node.
//! Keystrokes wait in no queue.

use std::panic::resume_unwind;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};

/// The sizes above which encoded input has a medium and a large cost.
const INPUT_BYTES: [usize; 2] = [2 << 10, 32 << 10];

/// The memory above which a pass over a document has a medium and a large cost.
const DOCUMENT_BYTES: [usize; 2] = [256 << 10, 2 << 20];

/// Owns the threads of low priority. A thread cannot raise its priority again, so they are not
/// among those of the application's runtime.
static BACKGROUND: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = Builder::new_current_thread();
    builder.thread_name("documents");
    // Only Linux applies this to one thread.
    #[cfg(target_os = "linux")]
    builder.on_thread_start(|| {
        let _unchanged = rustix::process::nice(10);
    });
    builder
        .build()
        .expect("a runtime without drivers needs no resources")
});

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cost {
    /// Runs on the caller's worker, where it takes about as long as a thread switch.
    Small,
    /// Runs on a blocking thread.
    Medium,
    /// Runs on a thread of low priority.
    Large,
}

/// Measures the processor time of the current thread. A device must not pay for the time in which
/// other threads ran.
pub(super) struct Stopwatch(Duration);

impl Stopwatch {
    pub(super) fn start() -> Self {
        Self(thread_time())
    }

    pub(super) fn elapsed(&self) -> Duration {
        thread_time().saturating_sub(self.0)
    }
}

impl Cost {
    /// Returns the cost of decoding or encoding so many bytes.
    pub(super) fn of_input(bytes: usize) -> Self {
        Self::of(bytes, INPUT_BYTES)
    }

    /// Returns the cost of a pass over a document with so much memory.
    pub(super) fn of_pass(bytes: usize) -> Self {
        Self::of(bytes, DOCUMENT_BYTES)
    }

    /// Runs `work`. The caller may be outside the node's `runtime`. Once started, the work
    /// completes even if the future is dropped.
    pub(super) async fn run<R: Send + 'static>(
        self,
        runtime: &Handle,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> R {
        let task = match self {
            Self::Small => return work(),
            Self::Medium => runtime.spawn_blocking(work),
            Self::Large => {
                let runtime = runtime.clone();
                BACKGROUND.spawn_blocking(move || {
                    let _entered = runtime.enter();
                    work()
                })
            }
        };
        match task.await.map_err(|error| error.try_into_panic()) {
            Ok(result) => result,
            Err(Ok(panic)) => resume_unwind(panic),
            // The runtime is shutting down, and drops the caller.
            Err(Err(_)) => std::future::pending().await,
        }
    }

    fn of(bytes: usize, [medium, large]: [usize; 2]) -> Self {
        if bytes > large {
            Self::Large
        } else if bytes > medium {
            Self::Medium
        } else {
            Self::Small
        }
    }
}

#[cfg(target_os = "linux")]
fn thread_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    time.try_into().unwrap_or_default()
}

/// Other systems count the elapsed time.
#[cfg(not(target_os = "linux"))]
fn thread_time() -> Duration {
    static START: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    START.elapsed()
}
