//! CPU time and memory against the number of keys, and against the number of nodes.
//!
//! Each point is one short run. CPU time includes background work, and memory includes the
//! allocator's freed pages. A run can miss a checkpoint, so a point with many keys can understate
//! the cost of `SET`. From five nodes on, the cluster is sharded, so nodes forward requests.

use super::points::{Panel, Recorder};
use super::{Plot, Run, required};
use crate::server::load::{self, Load};
use crate::server::preload::{preload, until_idle};
use crate::server::systems::{Setup, System};
use crate::server::throughput::small_requests;
use crate::server::wire::Work;

pub(super) const KEYS_PLOT: Plot = Plot {
    name: "keys",
    title: "Cost against the number of keys",
    conditions: "Three replicad nodes, sync = \"interval\", quorum requests, 50 connections with 16 \
                 pipelined. Memory is the growth over an empty process. Both axes are logarithmic.",
    is_x_logarithmic: true,
    is_y_logarithmic: true,
};

pub(super) const NODES_PLOT: Plot = Plot {
    name: "nodes",
    title: "Cost against the number of nodes",
    conditions: "Up to three replicas per key, sync = \"interval\", quorum requests, 50 connections \
                 with 16 pipelined, spread over all nodes. From five nodes on, 20 partitions per node.",
    is_x_logarithmic: false,
    is_y_logarithmic: false,
};

const NODES: [usize; 5] = [1, 3, 5, 7, 9];
const CONNECTIONS: usize = 50;
const PIPELINED: usize = 16;
const OURS: &str = "replicad";

/// The quantity that one panel shows.
#[derive(Debug, Clone, Copy)]
enum Cost {
    BytesPerKey,
    MegabytesPerNode,
    Set,
    Get,
}

impl Cost {
    const fn panel(self, x_axis: &'static str) -> Panel {
        let (title, y_axis) = match self {
            Self::BytesPerKey => ("Memory per key", "resident bytes in each process"),
            Self::MegabytesPerNode => ("Memory per node", "resident memory, MB"),
            Self::Set => ("CPU per SET", "CPU time of all processes, µs"),
            Self::Get => ("CPU per GET", "CPU time of all processes, µs"),
        };
        Panel {
            title,
            x_axis,
            y_axis,
        }
    }
}

pub(super) fn against_keys(run: &Run, recorder: &mut Recorder) -> Result<(), String> {
    use Cost::{BytesPerKey, Get, Set};
    // The systems run one after the other, because each takes gigabytes at the largest size.
    let mut add = |name, costs: &[Cost], system: Result<System, String>| {
        system
            .and_then(|system| grow(run, recorder, name, costs, &system))
            .map_err(|error| format!("{name}: {error}"))
    };
    let ours = System::ours(&run.program, Setup::IN_MEMORY);
    add(OURS, &[BytesPerKey, Set, Get], ours)?;
    add(
        "Redis x3",
        &[Set],
        required(System::redis_replicated(false)),
    )?;
    add("one Redis", &[BytesPerKey, Get], required(System::redis()))
}

/// Fills an empty system step by step, and measures `costs` after each step.
fn grow(
    run: &Run,
    recorder: &mut Recorder,
    name: &str,
    costs: &[Cost],
    system: &System,
) -> Result<(), String> {
    let sizes: &[u64] = if run.quick {
        &[1_000, 10_000]
    } else {
        &[10_000, 100_000, 1_000_000, 10_000_000]
    };
    until_idle(system)?;
    let empty_bytes = system.resident_bytes();
    let mut stored = 0;
    for &keys in sizes {
        preload(system, stored..keys)?;
        stored = keys;
        for &cost in costs {
            let figure = measure(run, system, cost, keys, empty_bytes)?;
            recorder.add(cost.panel("keys"), name, None, (keys as f64, figure));
        }
    }
    Ok(())
}

pub(super) fn against_nodes(run: &Run, recorder: &mut Recorder) -> Result<(), String> {
    NODES.into_iter().try_for_each(|nodes| {
        cluster(run, recorder, nodes).map_err(|error| format!("{nodes} nodes: {error}"))
    })
}

fn cluster(run: &Run, recorder: &mut Recorder, nodes: usize) -> Result<(), String> {
    let setup = Setup {
        nodes,
        ..Setup::IN_MEMORY
    };
    let system = System::ours(&run.program, setup)?;
    until_idle(&system)?;
    let keys = run.keys();
    let empty_bytes = system.resident_bytes();
    let x = nodes as f64;
    preload(&system, 0..keys)?;
    let name = format!("{OURS}, {keys} keys");
    for cost in [Cost::MegabytesPerNode, Cost::Set, Cost::Get] {
        let figure = measure(run, &system, cost, keys, empty_bytes)?;
        recorder.add(cost.panel("nodes"), &name, None, (x, figure));
    }
    let panel = Cost::MegabytesPerNode.panel("nodes");
    let name = format!("{OURS}, empty");
    recorder.add(panel, &name, None, (x, empty_bytes / 1e6));
    Ok(())
}

/// Measures one cost of an idle system that holds `keys`, and leaves the system idle.
fn measure(
    run: &Run,
    system: &System,
    cost: Cost,
    keys: u64,
    empty_bytes: f64,
) -> Result<f64, String> {
    let (work, counted) = match cost {
        Cost::BytesPerKey => return Ok((system.resident_bytes() - empty_bytes) / keys as f64),
        Cost::MegabytesPerNode => return Ok(system.resident_bytes() / 1e6),
        // Storage works in bursts, so writes need a longer run for a representative mean.
        Cost::Set => (Work::Put, 2 * run.duration()),
        Cost::Get => (Work::Get, run.duration()),
    };
    let load = Load {
        keys,
        counted,
        ..small_requests(work, CONNECTIONS, PIPELINED)
    };
    cpu_microseconds(system, &load).map_err(|error| format!("{cost:?} with {keys} keys: {error}"))
}

/// Returns the CPU time per request, including the background work that follows the load.
fn cpu_microseconds(system: &System, load: &Load) -> Result<f64, String> {
    let before = system.cpu();
    let outcome = load::run(&system.addresses, system.wire, load, || ())?.checked()?;
    let cpu = until_idle(system)?.saturating_sub(before);
    // `operations` omits each connection's last batch, which completes after the load has ended.
    let requests = outcome.latencies.len() * load.together;
    Ok(cpu.as_secs_f64() * 1e6 / requests as f64)
}
