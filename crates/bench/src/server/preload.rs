//! Stores keys in a system before a measurement, and waits until its background work has ended.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::control::ask;
use super::load::fill;
use super::process::Process;
use super::systems::{MAX_REPLICAS, System};
use super::throughput::VALUE_BYTES;
use super::wire::{Wire, etcd_transaction};

const TIMEOUT: Duration = Duration::from_secs(180);
/// A process is idle if it uses at most [`IDLE_CPU`] within this time.
const IDLE_WINDOW: Duration = Duration::from_millis(400);
const IDLE_CPU: Duration = Duration::from_millis(40);
/// The default of etcd's `--max-txn-ops`.
const ETCD_PUTS_PER_TRANSACTION: u64 = 128;

/// Adds `keys` to a system that holds the keys below them, and waits until the system is idle.
pub fn preload(system: &System, keys: Range<u64>) -> Result<(), String> {
    let address = system.addresses[0];
    if system.wire == Wire::EtcdJson {
        fill_etcd(address, keys)
            .map_err(|error| format!("loading keys into {address}: {error}"))?;
    } else {
        fill(address, keys.clone(), VALUE_BYTES)?;
        until_replicated(system, keys.end)?;
    }
    until_idle(system).map(drop)
}

/// Waits until every process is idle. Returns their total CPU time at the start of the idle period.
pub fn until_idle(system: &System) -> Result<Duration, String> {
    let cpu = || {
        system
            .processes
            .iter()
            .map(Process::cpu)
            .collect::<Vec<_>>()
    };
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        let before = cpu();
        std::thread::sleep(IDLE_WINDOW);
        if !system.processes.iter().all(Process::is_running) {
            return Err("a server process has exited".into());
        }
        if cpu()
            .iter()
            .zip(&before)
            .all(|(after, before)| *after <= *before + IDLE_CPU)
        {
            return Ok(before.iter().sum());
        }
    }
    Err(format!(
        "the servers are still busy after {TIMEOUT:?} without load"
    ))
}

/// Waits until the servers that clients use hold every replica of `keys` keys.
pub fn until_replicated(system: &System, keys: u64) -> Result<(), String> {
    let expected = keys * system.addresses.len().min(MAX_REPLICAS) as u64;
    let start = Instant::now();
    loop {
        let counts = system.addresses.iter().copied().map(key_count);
        match counts.sum::<Result<u64, String>>() {
            Ok(held) if held == expected => return Ok(()),
            last if start.elapsed() > TIMEOUT => {
                return Err(format!(
                    "expected {expected} key replicas after {TIMEOUT:?}: {last:?}"
                ));
            }
            _ => std::thread::sleep(IDLE_WINDOW),
        }
    }
}

fn key_count(address: SocketAddr) -> Result<u64, String> {
    let reply =
        ask(address, &["DBSIZE"]).map_err(|error| format!("DBSIZE at {address}: {error}"))?;
    let count = reply
        .strip_prefix(':')
        .and_then(|count| count.trim().parse().ok());
    count.ok_or_else(|| format!("DBSIZE at {address} replied {reply:?}"))
}

fn fill_etcd(address: SocketAddr, keys: Range<u64>) -> io::Result<()> {
    for first in keys.clone().step_by(ETCD_PUTS_PER_TRANSACTION as usize) {
        let batch = first..keys.end.min(first + ETCD_PUTS_PER_TRANSACTION);
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(&etcd_transaction(batch, &[b'v'; VALUE_BYTES]))?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply)?;
        if !reply.contains(r#""succeeded":true"#) {
            return Err(io::Error::other(format!("etcd replied {reply:?}")));
        }
    }
    Ok(())
}
