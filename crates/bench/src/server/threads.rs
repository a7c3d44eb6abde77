//! The effect of `node.threads` on throughput, and the share of CPU time that each thread takes.
//!
//! The settings do not alternate, so noise can explain a difference between them.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use super::load::{Load, run};
use super::systems::{Setup, System};
use super::throughput::small_requests;
use super::wire::Work;
use crate::measure::median;
use crate::report::Report;
use crate::row::{Row, Side, Unit};

/// The name under which the threads `node-1`, `node-2` and so on are summed.
const PROTOCOL_THREAD: &str = "node-N";

pub fn rows(report: &mut Report, program: &Path) {
    for (nodes, cluster) in [(3, "3 nodes"), (1, "1 node")] {
        for threads in [1, 2] {
            let name =
                format!("threads: pipelined SET on disk, {cluster}, node.threads = {threads}");
            let setup = Setup {
                nodes,
                threads,
                ..Setup::ON_DISK
            };
            if report.wants(&name)
                && let Err(error) = measure(report, &name, program, setup)
            {
                eprintln!("left out: {name}: {error}");
            }
        }
    }
}

fn measure(report: &mut Report, name: &str, program: &Path, setup: Setup) -> Result<(), String> {
    let (rounds, counted) = if report.options.quick {
        (1, Duration::from_secs(1))
    } else {
        (3, Duration::from_secs(3))
    };
    let load = Load {
        warm_up: counted / 4,
        counted,
        ..small_requests(Work::Put, 50, 16)
    };
    let system = System::ours(program, setup)?;
    let cpu_before = system.cpu();
    let threads_before = cpu_by_thread(&system)?;
    let round = |_| {
        Ok(run(&system.addresses, system.wire, &load, || ())?
            .checked()?
            .per_second())
    };
    let mut rates = (0..rounds).map(round).collect::<Result<Vec<_>, String>>()?;
    let cpu = system.cpu().saturating_sub(cpu_before);
    let threads = cpu_by_thread(&system)?;

    let mut add = |figure_name: &str, unit, figure| {
        report.add(&Row::new(format!("{name}: {figure_name}"), unit).with(Side::Ours, figure));
    };
    add("operations per second", Unit::PerSecond, median(&mut rates));
    if setup.nodes == 1 {
        return Ok(());
    }
    let share = |thread: &str| {
        let before = threads_before.get(thread).copied().unwrap_or_default();
        let used = threads.get(thread)?.saturating_sub(before);
        (!used.is_zero()).then(|| used.div_duration_f64(cpu))
    };
    // Each checkpoint has its own short-lived `store` thread. Only the process's total includes
    // the time of a thread that has exited, so that share is the remainder.
    let mut remainder = 100.0;
    for thread in threads.keys().filter(|thread| *thread != "store") {
        if let Some(share) = share(thread) {
            add(
                &format!("CPU share of {thread}"),
                Unit::Percent,
                100.0 * share,
            );
            remainder -= 100.0 * share;
        }
    }
    add(
        "CPU share of store and exited threads",
        Unit::Percent,
        remainder.max(0.0),
    );
    // Amdahl's law: more cores shorten only the work outside the single protocol thread.
    let serial = share(PROTOCOL_THREAD).ok_or("no protocol thread has used CPU time")?;
    add(
        "bound on the speed-up over one core per node",
        Unit::Times,
        1.0 / serial,
    );
    Ok(())
}

/// Returns the CPU time so far by thread name, summed over all nodes.
fn cpu_by_thread(system: &System) -> Result<BTreeMap<String, Duration>, String> {
    let mut sums = BTreeMap::new();
    for process in &system.processes {
        let threads = process
            .threads()
            .map_err(|error| format!("listing threads: {error}"))?;
        for (name, cpu) in threads {
            let name = if name.starts_with("node-") {
                PROTOCOL_THREAD.into()
            } else {
                name
            };
            *sums.entry(name).or_default() += cpu;
        }
    }
    Ok(sums)
}
