//! Offers a cluster more requests than it can serve, and counts the results.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

/// The time between two groups of requests.
const STEP: Duration = Duration::from_millis(5);

/// The number of requests that a normal load keeps in flight.
const CLIENTS: usize = 200;

/// No wait takes this long unless it hangs.
const HANG: Duration = Duration::from_secs(90);

/// The numbers of requests that have ended.
#[derive(Debug, Default)]
pub struct Results {
    /// The requests that succeeded.
    pub completed: AtomicUsize,
    /// The requests that failed and changed nothing.
    pub rejected: AtomicUsize,
    /// The writes that were executed, but timed out.
    pub wasted: AtomicUsize,
}

impl Results {
    fn failed(&self) -> usize {
        self.rejected.load(Relaxed) + self.wasted.load(Relaxed)
    }

    fn ended(&self) -> usize {
        self.completed.load(Relaxed) + self.failed()
    }
}

/// The completed requests per second of one cluster.
#[derive(Debug, Clone, Copy)]
pub struct Rates {
    peak: usize,
    overloaded: usize,
}

/// Compares the total rates of several runs.
///
/// # Panics
/// Panics unless the overloaded clusters have kept 80 % of their total peak rate, and each cluster
/// has kept half of its own.
pub fn assert_rate_is_kept(runs: &[Rates]) {
    let peak: usize = runs.iter().map(|run| run.peak).sum();
    let overloaded: usize = runs.iter().map(|run| run.overloaded).sum();
    assert!(peak > 0 && 5 * overloaded >= 4 * peak, "{runs:?}");
    for run in runs {
        assert!(2 * run.overloaded >= run.peak, "{runs:?}");
    }
}

/// A source of requests.
#[derive(Debug)]
pub struct Load<F> {
    start: F,
    started: usize,
    results: Arc<Results>,
}

impl<F: FnMut(usize)> Load<F> {
    /// Creates a load. `start` starts the request with the given number and does not block. Each
    /// request counts itself in `results` when it ends.
    pub const fn new(results: Arc<Results>, start: F) -> Self {
        Self {
            start,
            started: 0,
            results,
        }
    }

    /// Offers five times `capacity` requests per second for `duration`.
    ///
    /// # Panics
    /// Panics unless every request ends, and the cluster then serves a normal load again.
    pub fn assert_recovers(mut self, capacity: usize, duration: Duration) {
        self.overload(capacity, duration);
        self.recover();
    }

    /// Offers the load of [`assert_recovers`](Self::assert_recovers).
    ///
    /// # Panics
    /// Panics unless 80 % of the executed requests complete, and the cluster recovers at once.
    pub fn assert_little_is_wasted(mut self, capacity: usize, duration: Duration) {
        self.overload(capacity, duration);
        let completed = self.results.completed.load(Relaxed);
        assert!(completed > CLIENTS, "nearly all were rejected");
        assert!(completed > 4 * self.results.wasted.load(Relaxed));
        self.closed_loop(STEP);
    }

    /// Measures the peak rate, and offers five times as much for four request timeouts.
    ///
    /// # Panics
    /// Panics unless the cluster recovers afterwards.
    #[must_use = "pass the rates to `assert_rate_is_kept`"]
    pub fn measure_rates(mut self, timeout: Duration) -> Rates {
        let peak = self.closed_loop(Duration::from_secs(3));
        // The queues fill during the first half.
        let early = self.open_loop(5 * peak, 2 * timeout);
        let late = self.open_loop(5 * peak, 2 * timeout);
        self.drain();
        println!(
            "peak {peak}/s, overloaded {early}/s and {late}/s: {:?}",
            self.results
        );
        println!("afterwards {}/s", self.closed_loop(Duration::from_secs(2)));
        Rates {
            peak,
            overloaded: late,
        }
    }

    fn overload(&mut self, capacity: usize, duration: Duration) {
        let rate = self.open_loop(5 * capacity, duration);
        assert!(rate < 2 * capacity, "the cluster was not overloaded");
        self.drain();
        println!("{:?}", self.results);
    }

    /// Repeats one request of each client until none fails.
    fn recover(&mut self) {
        let began = Instant::now();
        loop {
            let failed = self.results.failed();
            self.run(STEP, |results, _| results.ended() + CLIENTS);
            self.drain();
            if self.results.failed() == failed {
                return;
            }
            assert!(began.elapsed() < HANG, "no recovery: {:?}", self.results);
        }
    }

    /// Starts `rate` requests per second. Returns the completed requests per second.
    fn open_loop(&mut self, rate: usize, duration: Duration) -> usize {
        let before = self.started;
        self.run(duration, |_, elapsed_ms| before + rate * elapsed_ms / 1_000)
    }

    /// Runs a normal load, of which no request may fail. Returns the completed requests per second.
    fn closed_loop(&mut self, duration: Duration) -> usize {
        let failed = self.results.failed();
        let rate = self.run(duration, |results, _| results.ended() + CLIENTS);
        self.drain();
        assert_eq!(self.results.failed(), failed, "a normal load has failures");
        rate
    }

    /// Keeps the total of started requests at `due`, which gets the elapsed milliseconds.
    fn run(&mut self, duration: Duration, due: impl Fn(&Results, usize) -> usize) -> usize {
        let before = self.results.completed.load(Relaxed);
        let began = Instant::now();
        let mut elapsed = Duration::ZERO;
        while elapsed < duration {
            for number in self.started..due(&self.results, elapsed.as_millis() as usize) {
                (self.start)(number);
                self.started += 1;
            }
            thread::sleep(STEP);
            elapsed = began.elapsed();
        }
        (self.results.completed.load(Relaxed) - before) * 1_000 / elapsed.as_millis() as usize
    }

    fn drain(&self) {
        let began = Instant::now();
        while self.results.ended() < self.started {
            assert!(
                began.elapsed() < HANG,
                "requests do not end: {:?}",
                self.results
            );
            thread::sleep(STEP);
        }
    }
}
