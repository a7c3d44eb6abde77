//! Clients: writers at a fixed rate, a pipelining writer, and clients that share keys.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::cluster::{Cluster, Pending};
use super::history::Record;
use super::messages::{Action, Consistency, Reply, Request, Store};

/// The number of clients that share keys.
const CLIENTS: u64 = 3;

/// The pause of such a client between two requests.
const THINK_TIME: Duration = Duration::from_millis(70);

/// How long such a client waits for a reply before it sends its next request.
const CLIENT_PATIENCE: Duration = Duration::from_secs(1);

/// A session can depend on a lost write, so a client starts another after this many failures.
const SESSION_FAILURES: u32 = 3;

/// Writes to new keys through several nodes in turn.
#[derive(Debug, Clone)]
pub(super) struct Writes {
    pub(super) prefix: &'static str,
    pub(super) nodes: Vec<u32>,
    pub(super) bytes: usize,
}

impl Writes {
    pub(super) fn through_all(cluster: &Cluster, prefix: &'static str, bytes: usize) -> Self {
        Self {
            prefix,
            nodes: cluster.shape.ids().collect(),
            bytes,
        }
    }

    /// Writes at a fixed rate while `goes_on` holds, and does not wait for replies.
    pub(super) fn at_rate(
        &self,
        cluster: &Cluster,
        per_second: f64,
        goes_on: impl Fn() -> bool,
    ) -> Vec<Pending> {
        let start = Instant::now();
        let mut pending = Vec::new();
        let mut count = 0;
        while goes_on() {
            let due = Duration::from_secs_f64(count as f64 / per_second);
            match due.checked_sub(start.elapsed()) {
                Some(wait) => sleep(wait.min(THINK_TIME)),
                None => {
                    pending.extend(self.submit(cluster, count));
                    count += 1;
                }
            }
        }
        pending
    }

    /// Keeps `window` writes in flight while `goes_on` holds for the number of writes so far.
    pub(super) fn pipeline(
        &self,
        cluster: &Cluster,
        window: usize,
        goes_on: impl Fn(usize) -> bool,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        let mut pending = VecDeque::new();
        for count in (0..).take_while(|count| goes_on(*count)) {
            pending.extend(self.submit(cluster, count));
            if pending.len() >= window {
                records.extend(cluster.collect(pending.pop_front()));
            }
        }
        records.extend(cluster.collect(pending));
        records
    }

    fn submit(&self, cluster: &Cluster, number: usize) -> Option<Pending> {
        let node = self.nodes[number % self.nodes.len()];
        let put = Action::Put { bytes: self.bytes };
        cluster.submit(
            node,
            cluster.request(format!("{}-{number}", self.prefix), put),
        )
    }
}

/// Returns a condition that holds for `duration` from now on.
pub(super) fn lasting(duration: Duration) -> impl Fn() -> bool + Send + Sync {
    let end = Instant::now() + duration;
    move || Instant::now() < end
}

/// Runs `background` beside `body`. Its argument tells whether `body` is still running.
pub(super) fn beside<A: Send, B>(
    background: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> A + Send,
    body: impl FnOnce() -> B,
) -> (A, B) {
    /// Also ends the background work if `body` panics.
    struct Running<'a>(&'a AtomicBool);
    impl Drop for Running<'_> {
        fn drop(&mut self) {
            self.0.store(false, Relaxed);
        }
    }

    let is_running = AtomicBool::new(true);
    thread::scope(|scope| {
        let running = Running(&is_running);
        let background = scope.spawn(|| background(&|| is_running.load(Relaxed)));
        let result = body();
        drop(running);
        (background.join().expect("the load runs"), result)
    })
}

/// Runs `body` while clients share keys, and values of `bytes` are written at a fixed rate.
pub(super) fn under_load<T>(
    cluster: &Cluster,
    seed: u64,
    (bytes, per_second): (usize, f64),
    body: impl FnOnce() -> T,
) -> T {
    let load = |goes_on: &(dyn Fn() -> bool + Sync)| {
        thread::scope(|scope| {
            for number in 0..CLIENTS {
                let mut client = Client::new(cluster, seed, number);
                scope.spawn(move || {
                    while goes_on() {
                        client.step();
                        sleep(THINK_TIME);
                    }
                });
            }
            Writes::through_all(cluster, "steady", bytes).at_rate(cluster, per_second, goes_on)
        })
    };
    let (pending, result) = beside(load, body);
    cluster.collect(pending);
    result
}

/// A client that reads, writes and deletes shared keys through random nodes.
struct Client<'a> {
    cluster: &'a Cluster,
    rng: ChaCha8Rng,
    started: Instant,
    session: u64,
    token: Option<Vec<u8>>,
    failures: u32,
}

impl<'a> Client<'a> {
    fn new(cluster: &'a Cluster, seed: u64, number: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(number + 1);
        Self {
            cluster,
            rng,
            started: Instant::now(),
            session: number,
            token: None,
            failures: 0,
        }
    }

    fn step(&mut self) {
        let node = self.rng.random_range(self.cluster.shape.ids());
        let request = self.draw_request();
        let Some(pending) = self.cluster.submit(node, request) else {
            return;
        };
        match pending.reply.recv_timeout(CLIENT_PATIENCE) {
            Ok(Reply::Done { token, .. }) => {
                let mut history = self.cluster.history();
                let record = history.records.get_mut(&pending.id).expect("a record");
                record.session = token.is_some().then_some(self.session);
                self.token = token.or(self.token.take());
                self.failures = 0;
            }
            _ => self.failures += 1,
        }
        if self.failures == SESSION_FAILURES {
            self.session += CLIENTS;
            self.token = None;
            self.failures = 0;
        }
    }

    fn draw_request(&mut self) -> Request {
        let action = match self.rng.random_range(0..10) {
            0 => Action::Delete,
            1..5 => Action::Put { bytes: 64 },
            _ => Action::Get,
        };
        let number = self.rng.random_range(0..2);
        let (key, consistency) = match self.rng.random_range(0..20) {
            0..9 => (format!("lasting-{number}"), self.strongest_consistency()),
            // These keys go out of use, so that later writes do not hide the loss of earlier ones.
            9..19 => {
                let second = self.started.elapsed().as_secs();
                (format!("brief-{second}-{number}"), Consistency::Default)
            }
            // Large values also travel in replies.
            _ => {
                return self
                    .cluster
                    .request(format!("steady-{number}"), Action::Get);
            }
        };
        Request {
            consistency,
            ..self.cluster.request(key, action)
        }
    }

    fn strongest_consistency(&self) -> Consistency {
        match self.cluster.shape.store {
            Store::Majority => Consistency::Linearizable,
            _ => Consistency::Session(self.token.clone()),
        }
    }
}
