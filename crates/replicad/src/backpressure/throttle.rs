//! Long commands and replies slow down while short ones wait for the processor beside them.
//!
//! A long value makes far more work than its connection shows: it goes to the other owners, and to the disk of each.
//! Clients that send such values as fast as they are answered keep all processors busy, and a short request then waits
//! at each of its steps, in whatever order a thread does its tasks. So long ones pass one at a time, and each is followed by
//! a pause in proportion to the *lag*: how long a task that is ready has to wait until it runs. The lag grows with the
//! load and the load falls with the pauses, so they settle, on a fast machine as on a slow one. As with LEDBAT (RFC 6817),
//! bulk gives way to delay before anything is lost.
//!
//! Lag counts only while there are short requests: without them long values may take all there is.
//!
//! A limit on the bytes in flight cannot replace the pauses, because even a small amount keeps all
//! nodes busy. Lowering the storage thread's priority would lengthen the window in which a crash
//! loses writes. A node that is saturated with small requests passes as few as 20 large commands or
//! replies a second, and does not consider the load of other nodes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{self, Instant};

/// The pause after a MiB, in lags. With more, short requests are answered sooner and long ones later.
const LAGS_PER_MIB: f64 = 32.0;

/// A sample of the lag counts for one part in this many.
const WEIGHT: u32 = 8;

/// The timers of the runtime know no shorter time. Pauses add up until they are as long.
const TICK: Duration = Duration::from_millis(1);

/// After so long without long values the lag of earlier times says nothing.
const MEMORY: Duration = Duration::from_secs(1);

/// Lengths at which the next queue begins. The queues take turns, so that a page of keys does not wait for all values of a MiB.
const CLASSES: [usize; 2] = [256 << 10, 2 << 20];

/// The queues of long commands and replies of a node.
#[derive(Debug)]
pub(crate) struct Throttle {
    /// Each is held by the first of a queue.
    queues: [Mutex<()>; CLASSES.len() + 1],
    /// Held by the one whose turn it is.
    pauses: Mutex<Pauses>,
    /// Whether a short request was answered since the last long one has passed.
    has_short: AtomicBool,
}

impl Throttle {
    /// No pause is longer than this.
    pub(crate) fn new(longest: Duration) -> Self {
        let pauses = Pauses {
            longest,
            lag: Duration::ZERO,
            began: Instant::now(),
            length: Duration::ZERO,
        };
        Self {
            queues: Default::default(),
            pauses: Mutex::new(pauses),
            has_short: AtomicBool::new(false),
        }
    }

    /// A short command has got a short reply.
    pub(crate) fn note_short(&self) {
        // Threads that only read it do not take it from each other.
        if !self.has_short.load(Ordering::Relaxed) {
            self.has_short.store(true, Ordering::Relaxed);
        }
    }

    /// Waits for those who came before and their pauses, and for whatever else is ready to run. Nothing is held
    /// afterwards, so a client that is slow keeps nobody waiting.
    pub(crate) async fn pass(&self, bytes: usize) {
        let class = CLASSES.partition_point(|least| *least <= bytes);
        let _first = self.queues[class].lock().await;
        let mut pauses = self.pauses.lock().await;
        let left = pauses.left(Instant::now());
        if left >= TICK {
            time::sleep(left).await;
        }
        let ready = Instant::now();
        tokio::task::yield_now().await;
        let now = Instant::now();
        let lag = if self.has_short.swap(false, Ordering::Relaxed) {
            now - ready
        } else {
            Duration::ZERO
        };
        pauses.note(bytes, lag, now);
    }
}

/// The usual lag, and the pause that it has caused last.
#[derive(Debug)]
struct Pauses {
    longest: Duration,
    lag: Duration,
    began: Instant,
    length: Duration,
}

impl Pauses {
    fn left(&self, now: Instant) -> Duration {
        self.length.saturating_sub(now - self.began)
    }

    /// So many bytes have passed, at this lag.
    fn note(&mut self, bytes: usize, lag: Duration, now: Instant) {
        if now - self.began > self.length + MEMORY {
            self.lag = Duration::ZERO;
        }
        self.lag = self.lag - self.lag / WEIGHT + lag / WEIGHT;
        let lags = LAGS_PER_MIB * bytes as f64 / f64::from(1 << 20);
        let length = self.left(now) + self.lag.mul_f64(lags);
        self.began = now;
        self.length = length.min(self.longest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::fake::Fake;
    use crate::commands::Shared;
    use crate::limits::Limits;
    use crate::model::password::{self, Password, Queue};
    use std::sync::Arc;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
    use tokio::sync::watch;

    const MIB: usize = 1 << 20;
    const LONGEST: Duration = Duration::from_millis(50);

    /// The pause after many that have passed at one lag, each when the pause before it was over.
    fn settled(pauses: &mut Pauses, bytes: usize, lag_us: u64) -> u128 {
        for _ in 0..200 {
            let now = pauses.began + pauses.length;
            pauses.note(bytes, Duration::from_micros(lag_us), now);
        }
        pauses.length.as_micros()
    }

    #[test]
    fn a_pause_follows_the_lag_and_the_bytes_and_is_bounded() {
        let pauses = &mut Throttle::new(LONGEST).pauses.into_inner();
        assert_eq!(settled(pauses, MIB, 1_000), 32_000);
        assert_eq!(settled(pauses, MIB / 4, 2_000), 16_000);
        assert_eq!(settled(pauses, 256 * MIB, 2_000), LONGEST.as_micros());
        assert_eq!(settled(pauses, MIB, 0), 0);
        let none = &mut Throttle::new(Duration::ZERO).pauses.into_inner();
        assert_eq!(settled(none, MIB, 1_000_000), 0);
    }

    #[test]
    fn pauses_that_are_too_short_to_be_kept_add_up() {
        let pauses = &mut Throttle::new(LONGEST).pauses.into_inner();
        assert_eq!(settled(pauses, MIB / 32, 400), 400);
        let now = pauses.began;
        (0..2).for_each(|_| pauses.note(MIB / 32, Duration::from_micros(400), now));
        assert_eq!(pauses.left(now).as_micros(), 1_200);
        assert!(pauses.left(now + LONGEST).is_zero());
    }

    #[test]
    fn the_lag_of_earlier_times_is_forgotten() {
        let pauses = &mut Throttle::new(LONGEST).pauses.into_inner();
        settled(pauses, MIB, 20_000);
        pauses.note(MIB, Duration::ZERO, pauses.began + 2 * MEMORY);
        assert!(pauses.length.is_zero());
    }

    #[tokio::test]
    async fn the_next_one_waits_while_a_pause_lasts() {
        let throttle = Throttle::new(LONGEST);
        throttle.pauses.lock().await.length = Duration::from_secs(3_600);
        let others = async {
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            biased;
            () = throttle.pass(MIB) => panic!("it has not waited"),
            () = others => {}
        }
    }

    #[tokio::test]
    async fn a_shorter_one_does_not_wait_for_all_that_are_far_longer() {
        let throttle = Arc::new(Throttle::new(LONGEST));
        let mut passing = tokio::task::JoinSet::new();
        for bytes in std::iter::repeat_n(MIB, 100).chain([MIB / 10]) {
            let throttle = Arc::clone(&throttle);
            passing.spawn(async move {
                throttle.pass(bytes).await;
                bytes
            });
        }
        let order = passing.join_all().await;
        assert!(order[..5].contains(&(MIB / 10)), "{order:?}");
    }

    #[tokio::test]
    async fn lag_counts_only_where_a_short_request_was_answered_meanwhile() {
        const BUSY: Duration = Duration::from_millis(4);
        let throttle = Throttle::new(Duration::ZERO);
        let lag_beside_a_busy_task = async || {
            tokio::spawn(async { std::thread::sleep(BUSY) });
            throttle.pass(MIB).await;
            throttle.pauses.lock().await.lag
        };
        assert!(lag_beside_a_busy_task().await.is_zero());
        throttle.note_short();
        let lag = lag_beside_a_busy_task().await;
        assert!(lag >= BUSY / WEIGHT);
        assert!(lag_beside_a_busy_task().await < lag);
    }

    /// A connection on which a command has been sent.
    async fn sending(shared: &Arc<Shared>, command: &str) -> DuplexStream {
        let (mut client, server) = tokio::io::duplex(MIB);
        let shared = Arc::clone(shared);
        tokio::spawn(async move {
            let (reader, writer) = tokio::io::split(server);
            let (_stop, stop) = watch::channel(false);
            crate::server::connection::run(reader, writer, shared, Queue::default(), stop).await
        });
        client.write_all(command.as_bytes()).await.expect("sent");
        client
    }

    /// The first byte of the reply, if it comes without anybody waiting for a time.
    async fn reply(client: &mut DuplexStream) -> Option<u8> {
        for _ in 0..100 {
            tokio::select! {
                biased;
                byte = client.read_u8() => return Some(byte.expect("it is open")),
                () = tokio::task::yield_now() => {}
            }
        }
        None
    }

    #[tokio::test]
    async fn long_commands_and_long_replies_wait_and_neither_counts_as_short() {
        let shared = Arc::new(Shared::new(Arc::new(Fake::new(Limits::default())), None));
        let throttle = &shared.throttle;
        let was_short = || throttle.has_short.swap(false, Ordering::Relaxed);
        let value = "v".repeat(100_000);
        let set = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100000\r\n{value}\r\n");
        let unknown = set.replace("SET", "TES");
        for (long, first) in [(&set[..], b'+'), ("GET k\r\n", b'$'), (&unknown, b'-')] {
            let another = throttle.pauses.lock().await;
            let mut long = sending(&shared, long).await;
            assert_eq!(reply(&mut long).await, None);
            for short in ["PING\r\n", "SET short v\r\n"] {
                assert_eq!(reply(&mut sending(&shared, short).await).await, Some(b'+'));
                assert!(was_short(), "{short}");
            }
            drop(another);
            assert_eq!(reply(&mut long).await, Some(first));
            assert!(!was_short());
        }
    }

    #[tokio::test]
    async fn a_stranger_neither_queues_nor_counts() {
        let hash = password::hash(b"secret").expect("a hash");
        let password = Some(Password::from_hash(&hash).expect("a hash"));
        let shared = Arc::new(Shared::new(
            Arc::new(Fake::new(Limits::default())),
            password,
        ));
        let _another = shared.throttle.pauses.lock().await;
        for command in [format!("DEL{}\r\n", " k".repeat(2_000)), "PING\r\n".into()] {
            assert_eq!(
                reply(&mut sending(&shared, &command).await).await,
                Some(b'-')
            );
        }
        assert!(!shared.throttle.has_short.load(Ordering::Relaxed));
    }
}
