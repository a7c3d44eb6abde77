//! Three `replicad` nodes that are offered five times as many writes as they can serve.
//!
//! The nodes fsync each write. The peak is the best closed-loop rate of three pipeline depths, so
//! it is not comparable with the rates of other rows. An open loop then offers the overload. After
//! the last reply, the closed loop runs again. The phases run in sequence, so their ratios include
//! the machine's noise.

use bytes::BytesMut;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::task::JoinSet;
use tokio::time::{self, Instant};

use crate::Fallible;
use crate::data::mix;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};
use crate::server::load::{Load, Outcome, run};
use crate::server::preload::preload;
use crate::server::systems::{Setup, System, program};
use crate::server::throughput::{KEYS, VALUE, small_requests};
use crate::server::wire::{Replies, Wire, Work, key};

const NAME: &str = "overload at five times the peak";
const CONNECTIONS: usize = 48;
/// The pipeline depths among which the closed loop looks for the peak rate.
const DEPTHS: [usize; 3] = [4, 16, 64];
/// Four default request timeouts. The queues fill during the first half, which is not counted.
const OVERLOAD: Duration = Duration::from_secs(8);
/// The time between two batches of requests on a connection.
const STEP: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(180);

pub fn rows(report: &mut Report) -> Fallible<()> {
    if !report.wants(NAME) {
        return Ok(());
    }
    let system = System::ours(&program()?, Setup::ON_DISK)?;
    preload(&system, 0..KEYS)?;

    let mut peak = 0.0;
    let mut best_depth = DEPTHS[0];
    for depth in DEPTHS {
        let rate = successes_per_second(&closed_loop(&system, depth)?);
        if rate > peak {
            peak = rate;
            best_depth = depth;
        }
    }

    let start = Instant::now();
    let overloaded = open_loop(&system.addresses, 5.0 * peak)?;
    let drain = start.elapsed().saturating_sub(OVERLOAD);
    let after = closed_loop(&system, best_depth)?;

    let row = |part: &str, unit, figure| {
        Row::new(format!("{NAME}: {part}"), unit).with(Side::Ours, figure)
    };
    let share =
        |part, rate| row(part, Unit::Share, 100.0 * rate / peak).target(Target::AtLeast(80.0));
    report.add(&row("the peak", Unit::PerSecond, peak));
    report.add(&share("completed requests", overloaded));
    report.add(&row(
        "last reply after the load",
        Unit::Seconds,
        drain.as_secs_f64(),
    ));
    report.add(&share("rate afterwards", successes_per_second(&after)));
    let failed = row("failures afterwards", Unit::Count, after.all_errors as f64);
    report.add(&failed.target(Target::AtMost(0.0)));
    Ok(())
}

fn closed_loop(system: &System, depth: usize) -> Result<Outcome, String> {
    let load = Load {
        warm_up: Duration::from_millis(500),
        counted: OVERLOAD / 2,
        ..small_requests(Work::Put, CONNECTIONS, depth)
    };
    run(&system.addresses, Wire::Resp, &load, || ())
}

fn successes_per_second(outcome: &Outcome) -> f64 {
    (outcome.operations - outcome.errors) as f64 / outcome.seconds
}

/// Offers `rate` writes per second for [`OVERLOAD`], and waits for all replies. Returns the
/// successful writes per second in the second half of that time.
#[tokio::main(flavor = "current_thread")]
async fn open_loop(addresses: &[SocketAddr], rate: f64) -> Fallible<f64> {
    let schedule = Schedule {
        start: Instant::now(),
        requests: (rate * OVERLOAD.as_secs_f64()) as u64 / CONNECTIONS as u64,
    };
    let mut clients = JoinSet::new();
    for (seed, address) in (0..).zip(addresses.iter().cycle().take(CONNECTIONS)) {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        clients.spawn(async move {
            let (reader, writer) = stream.split();
            let ((), successes) =
                tokio::try_join!(schedule.send(writer, seed), schedule.receive(reader))?;
            Ok(successes)
        });
    }

    let results = time::timeout(TIMEOUT, clients.join_all()).await;
    let results = results.map_err(|_| format!("{NAME}: replies are missing after {TIMEOUT:?}"))?;
    let successes: io::Result<u64> = results.into_iter().sum();
    let successes = successes.map_err(|error| format!("{NAME}: a connection failed: {error}"))?;
    Ok(successes as f64 / (OVERLOAD / 2).as_secs_f64())
}

/// The requests of one connection, which are due at an even rate during [`OVERLOAD`].
#[derive(Clone, Copy)]
struct Schedule {
    start: Instant,
    requests: u64,
}

impl Schedule {
    /// Sends each request when it is due, or as soon after that as the socket accepts it.
    async fn send(self, mut writer: WriteHalf<'_>, mut random: u64) -> io::Result<()> {
        let mut sent = 0;
        while sent < self.requests {
            time::sleep(STEP).await;
            let progress = self.start.elapsed().div_duration_f64(OVERLOAD).min(1.0);
            let due = (self.requests as f64 * progress) as u64;

            let mut batch = Vec::new();
            for _ in sent..due {
                random = mix(random);
                let key = key(random % KEYS);
                let _is_large = Wire::Resp.request(&mut batch, true, &key, VALUE.as_bytes());
            }
            writer.write_all(&batch).await?;
            sent = due;
        }
        Ok(())
    }

    /// Reads all replies. Returns the number of successes in the second half of [`OVERLOAD`].
    async fn receive(self, mut reader: ReadHalf<'_>) -> io::Result<u64> {
        let mut replies = Replies::default();
        let mut buffer = BytesMut::new();
        let mut received = 0;
        let mut successes = 0;
        while received < self.requests {
            buffer.reserve(1 << 14);
            if reader.read_buf(&mut buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }

            let errors_before = replies.errors;
            let count = replies.take(Wire::Resp, &mut buffer) as u64;
            received += count;
            if (OVERLOAD / 2..OVERLOAD).contains(&self.start.elapsed()) {
                successes += count - (replies.errors - errors_before);
            }
        }
        Ok(successes)
    }
}
