//! The command `counts`: the work of three nodes per request, counted by callgrind.
//!
//! The counts exclude the start of the nodes and the loading of keys. They still depend on
//! scheduling, which decides how many requests share a message or a commit.
//!
//! The nodes run with slowed clocks. The instructions exclude those of the kernel.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::callgrind;
use super::load::{Load, run};
use super::preload::{preload, until_idle};
use super::process::Process;
use super::systems::{Setup, System, ports, program};
use super::throughput::{KEYS, small_requests};
use super::wire::Work;
use crate::Fallible;
use crate::report::Report;
use crate::row::{Row, Side, Unit};

const SET: &str = "counts: SET, quorum, in memory, 50 connections, 16 pipelined";
const GET: &str = "counts: GET, quorum, 50 connections";
const TIME_LIMIT: Duration = Duration::from_secs(3_600);
const FIGURES: [(&str, Unit); 6] = [
    ("instructions", Unit::Count),
    ("allocations", Unit::Count),
    ("system calls", Unit::Count),
    ("clock reads", Unit::Count),
    ("bytes to peers", Unit::Bytes),
    ("bytes to disk", Unit::Bytes),
];

/// Runs the selected workloads, and stops at the first one that fails.
pub fn rows(report: &mut Report) -> Fallible<()> {
    let program = program()?;
    for (name, folder, mut load, requests) in [
        (SET, "set", small_requests(Work::Put, 50, 16), 400_000),
        (GET, "get", small_requests(Work::Get, 50, 1), 80_000),
    ] {
        let rows =
            FIGURES.map(|(kind, unit)| Row::new(format!("{name}: {kind} per request"), unit));
        if !rows.iter().any(|row| report.wants(&row.name)) {
            continue;
        }
        let requests = requests / if report.options.quick { 4 } else { 1 };
        load.requests = Some(requests);
        load.counted = TIME_LIMIT;
        let folder = callgrind::folder().join(folder);
        let totals =
            measure(&program, &load, &folder).map_err(|error| format!("{name}: {error}"))?;
        for (row, total) in rows.into_iter().zip(totals) {
            report.add(&row.with(Side::Ours, total as f64 / requests as f64));
        }
        eprintln!("profiles of {requests} requests: {}", folder.display());
    }
    Ok(())
}

/// Returns the totals of [`FIGURES`] over all nodes.
fn measure(program: &Path, load: &Load, folder: &Path) -> Fallible<[u64; 6]> {
    fs::create_dir_all(folder)?;
    let profiles = [1, 2, 3].map(|id| folder.join(format!("node-{id}.out")));
    let reads = load.work == Work::Get;
    let mut system = System::ours(program, Setup::IN_MEMORY)?;
    if reads {
        preload(&system, 0..KEYS)?;
    }
    let metrics = restart_under_callgrind(&mut system, program, &profiles)?;
    let sent = || metrics.iter().map(bytes_to_peers).sum::<Fallible<u64>>();
    let written = || -> Fallible<u64> {
        system
            .processes
            .iter()
            .map(|node| bytes_to_disk(&node.file("io")))
            .sum()
    };

    let sent_before = sent()?;
    let written_before = written()?;
    callgrind::set_counting(&system.processes, true)?;
    run(&system.addresses, system.wire, load, || ())?.checked()?;
    // The replica outside the quorum may be behind.
    until_idle(&system)?;
    if reads {
        // Reads leave nothing to checkpoint, so the shutdown is no part of their cost.
        callgrind::set_counting(&system.processes, false)?;
    }
    let sent = sent()? - sent_before;
    let written_running = written()?;
    let mut written_at_exit = stop(&mut system)?;

    let mut instructions = 0;
    let mut allocations = 0;
    let mut calls = 0;
    let mut clock_reads = 0;
    for path in profiles {
        let profile = fs::read_to_string(path)?;
        instructions += callgrind::total(&profile, "Ir")?;
        allocations += callgrind::calls(&profile, &callgrind::ALLOCATORS)?;
        clock_reads += callgrind::calls(&profile, &["clock_gettime"])?;
        calls += callgrind::total(&profile, "sysCount")?;
        written_at_exit = written_at_exit.saturating_sub(profile.len() as u64);
    }
    let written = if reads {
        written_running
    } else {
        written_at_exit
    };
    let written = written.saturating_sub(written_before);
    // A clock read is a system call only under valgrind, which has no vDSO.
    let calls = calls.saturating_sub(clock_reads);
    Ok([instructions, allocations, calls, clock_reads, sent, written])
}

/// Restarts all nodes, which checkpoints the loaded keys. Returns the addresses of their metrics.
fn restart_under_callgrind(
    system: &mut System,
    program: &Path,
    profiles: &[PathBuf],
) -> Fallible<Vec<SocketAddr>> {
    let metrics = ports(profiles.len())?;
    let clock = profiles[0].with_file_name("slow_clock.so");
    callgrind::build_slow_clock(&clock)?;
    stop(system)?;
    for (i, (profile, address)) in profiles.iter().zip(&metrics).enumerate() {
        let file = system.config_file(i);
        let config = fs::read_to_string(&file)?;
        let config = format!("{config}[metrics]\nlisten = \"{address}\"\n");
        fs::write(&file, config)?;
        let mut command = callgrind::command(program, profile, &clock);
        system.processes[i] = Process::start(command.args(["start", "--config"]).arg(file))
            .map_err(|error| format!("cannot run valgrind: {error}; install it"))?;
    }
    for i in 0..profiles.len() {
        system.until_up(i)?;
    }
    until_idle(system)?;
    Ok(metrics)
}

/// Stops all nodes cleanly. Returns the bytes that they wrote to disk from start to exit.
fn stop(system: &mut System) -> Fallible<u64> {
    // Linux adds the I/O counters of a child to those of the parent that waits for it.
    let before = bytes_to_disk("/proc/self/io")?;
    for process in &mut system.processes {
        let status = process.stop()?;
        if !status.success() {
            return Err(format!("a node did not stop cleanly: {status}").into());
        }
    }
    Ok(bytes_to_disk("/proc/self/io")? - before)
}

/// Reads an `io` file of `/proc`. Linux counts whole pages, and nothing on a tmpfs.
fn bytes_to_disk(file: &str) -> Fallible<u64> {
    sum_of_lines(&fs::read_to_string(file)?, "write_bytes:")
}

fn bytes_to_peers(metrics: &SocketAddr) -> Fallible<u64> {
    let mut stream = TcpStream::connect(metrics)?;
    let mut reply = String::new();
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
    stream.read_to_string(&mut reply)?;
    sum_of_lines(&reply, "replicad_peer_sent_bytes_total")
}

/// Adds up the last words of the lines that start with `prefix`.
fn sum_of_lines(text: &str, prefix: &str) -> Fallible<u64> {
    let lines = text.lines().filter(|line| line.starts_with(prefix));
    let numbers = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
    let sum = numbers.reduce(|sum, number| sum + number);
    sum.ok_or_else(|| format!("the counter {prefix} is missing").into())
}
