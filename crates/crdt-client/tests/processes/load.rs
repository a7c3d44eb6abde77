//! Nodes with the default limits under [hostile input](crate::hostile), while ordinary clients type
//! in other documents.
//!
//! `LOAD_SECONDS=300 .ci/full devices` runs it. An unoptimised build sends smaller inputs, and does
//! not compare the latencies.

use crdt::Text;
use crdt::causal::Digest;
use crdt_client::{Client, SharedDocument};
use futures_util::future::try_join_all;
use replica_runtime::net::descriptors;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::time;

use crate::TestResult;
use crate::hostile::{IDLE_SOCKETS, Inputs, KINDS};
use crate::nodes::{self, DESCRIPTORS, MEMORY_BYTES, Process};
use crate::socket::{Socket, open};

const HOSTILE_CLIENTS: usize = 20;
const TYPISTS: usize = 6;
const KEYSTROKE_INTERVAL: Duration = Duration::from_millis(100);

/// The least that the quiet p99 counts as. With a fast disk, three times that p99 is less than a
/// keystroke waits for the busy processors that the nodes share.
const MIN_QUIET_P99: Duration = Duration::from_millis(10);

/// No wait takes this long unless it hangs.
const HANG: Duration = Duration::from_secs(60);

struct Typist {
    _client: Client,
    text: SharedDocument<Text>,
}

pub(crate) async fn measure() -> TestResult {
    let seconds = std::env::var("LOAD_SECONDS").map_or(Ok(300), |it| it.parse::<u64>())?;
    let duration = Duration::from_secs(seconds);
    make_room_for_sockets(4 * IDLE_SOCKETS)?;
    let mut nodes = nodes::start(3)?;
    let inputs = Arc::new(Inputs::prepare(nodes[0].address).await?);
    let typists = nodes.iter().cycle().zip(0..TYPISTS);
    let typists = try_join_all(typists.map(|(node, number)| Typist::start(node, number))).await?;

    let quiet = type_for(&typists, duration / 5).await?;
    let (stop, stopped) = oneshot::channel();
    let addresses: Vec<_> = nodes.iter().map(|it| it.address).collect();
    let sent = Arc::clone(&inputs);
    let hostile = thread::spawn(move || send_hostile_input(&sent, &addresses, stopped));
    let loaded = type_for(&typists, duration).await;
    let mut refusals = String::new();
    for node in &mut nodes {
        let status = node.status()?;
        refusals.push_str(status.split_once("refusals").unwrap_or_default().1);
        let peak = node.peak_resident_bytes()?;
        println!("peak RSS {} MB, {status}", peak / 1_000_000);
        assert!(peak <= MEMORY_BYTES);
    }
    drop(stop);
    hostile
        .join()
        .map_err(|_| "a hostile client has panicked")??;
    for kind in KINDS {
        println!("{kind:?}: sent {} times", inputs.count_sent(kind));
    }
    let loaded = loaded?;
    let quiet = report("quiet", quiet);
    let loaded = report("under load", loaded);
    assert!(KINDS.iter().all(|kind| inputs.count_sent(*kind) > 0));
    if !cfg!(debug_assertions) {
        for cause in ["connections", "decoded_document", "denied", "too_large"] {
            let is_counted = refusals.contains(&format!(r#""{cause}":"#));
            assert!(is_counted, "no input was refused with the cause {cause}");
        }
        let limit = 3 * quiet.max(MIN_QUIET_P99);
        assert!(loaded <= limit, "the p99 under load is above {limit:?}");
    }
    Ok(())
}

pub(crate) async fn exhaust_descriptors() -> TestResult {
    make_room_for_sockets(2 * IDLE_SOCKETS)?;
    let node = nodes::start(1)?.remove(0);
    let typist = Typist::start(&node, 0).await?;
    let mut sockets = Vec::new();
    let mut refusals = 0;
    for _ in 0..IDLE_SOCKETS {
        match time::timeout(HANG, Socket::try_connect(node.address)).await?? {
            Ok(mut socket) => {
                // The node would disconnect sockets without authorisation to make way.
                let request = open::<Text>("unserved", "read", Digest::default());
                socket.send(&request).await?;
                sockets.push(socket);
            }
            Err(status) => {
                assert_eq!(status, 503);
                assert!(node.count_descriptors()? < DESCRIPTORS - 128);
                refusals += 1;
            }
        }
    }
    assert!(refusals > 0 && sockets.len() > DESCRIPTORS / 2);
    typist.press_key().await.map(drop)
}

impl Typist {
    async fn start(node: &Process, number: usize) -> TestResult<Self> {
        let client = Client::in_memory([node.url()], "write").await?;
        let text = client.document(format!("text/{number}")).await?;
        time::timeout(HANG, text.synced()).await??;
        Ok(Self {
            _client: client,
            text,
        })
    }

    /// Returns the time until a keystroke is stored. Fails even if the client would try again.
    async fn press_key(&self) -> TestResult<Duration> {
        let started = Instant::now();
        self.text.change(|it| it.push_str("x"));
        let mut stored = pin!(self.text.stored());
        loop {
            let status = self.text.status();
            if !status.is_online || status.error.is_some() || started.elapsed() > HANG {
                return Err(format!("an ordinary edit is not stored: {status:?}").into());
            }
            if let Ok(result) = time::timeout(Duration::from_millis(20), &mut stored).await {
                result?;
                return Ok(started.elapsed());
            }
        }
    }
}

/// Returns the latencies of all keystrokes.
async fn type_for(typists: &[Typist], duration: Duration) -> TestResult<Vec<Duration>> {
    let started = Instant::now();
    let typing = async |(typist, number): (&Typist, u32)| -> TestResult<Vec<Duration>> {
        let mut latencies = Vec::new();
        time::sleep(KEYSTROKE_INTERVAL * number / TYPISTS as u32).await;
        while started.elapsed() < duration {
            let latency = typist.press_key().await?;
            // The keystrokes that were due during a stall would have waited for its end.
            let mut wait = Some(latency);
            while let Some(latency) = wait {
                latencies.push(latency);
                wait = latency.checked_sub(KEYSTROKE_INTERVAL);
            }
            time::sleep(KEYSTROKE_INTERVAL.saturating_sub(latency)).await;
        }
        Ok(latencies)
    };
    let latencies = try_join_all(typists.iter().zip(0..).map(typing)).await?;
    Ok(latencies.concat())
}

fn send_hostile_input(
    inputs: &Arc<Inputs>,
    addresses: &[SocketAddr],
    stopped: oneshot::Receiver<()>,
) -> TestResult {
    // Real devices have processors of their own.
    rustix::process::nice(10)?;
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build()?;
    for number in 0..HOSTILE_CLIENTS {
        let inputs = Arc::clone(inputs);
        let kind = KINDS[number % KINDS.len()];
        let address = addresses[number % addresses.len()];
        runtime.spawn(async move { inputs.send(kind, address, number).await });
    }
    let _dropped = runtime.block_on(stopped);
    Ok(())
}

/// Prints the distribution of the latencies, and returns their p99.
fn report(title: &str, mut latencies: Vec<Duration>) -> Duration {
    latencies.sort();
    let [p50, p99, max] = [50, 99, 100].map(|it| latencies[(latencies.len() - 1) * it / 100]);
    let count = latencies.len();
    println!("{title}: {count} keystrokes, p50 {p50:.1?}, p99 {p99:.1?}, max {max:.1?}");
    p99
}

fn make_room_for_sockets(count: usize) -> TestResult {
    if descriptors::room_for(count, 0) < count {
        return Err(format!("the hard limit on open files must be above {count}").into());
    }
    Ok(())
}
