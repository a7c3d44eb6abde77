//! Throughput against p99 latency, with one point for each number of connections.

use super::points::{Panel, Recorder};
use super::{Plot, Run, required};
use crate::server::load::{self, Load};
use crate::server::preload::preload;
use crate::server::systems::{Setup, System};
use crate::server::throughput::{LINEARIZABLE, small_requests};
use crate::server::wire::Work;

pub(super) const PLOT: Plot = Plot {
    name: "latency",
    title: "Throughput against latency",
    conditions: "Closed loop without pipelining; each point is labelled with its number of \
                 connections. replicad and etcd have three nodes. Both axes are logarithmic.",
    is_x_logarithmic: true,
    is_y_logarithmic: true,
};

const CONNECTIONS: [usize; 5] = [1, 4, 16, 64, 256];

const fn panel(title: &'static str) -> Panel {
    Panel {
        title,
        x_axis: "operations per second",
        y_axis: "p99 latency, ms",
    }
}

pub(super) fn measure(run: &Run, recorder: &mut Recorder) -> Result<(), String> {
    let requests = |work| Load {
        keys: run.keys(),
        warm_up: run.duration() / 5,
        counted: run.duration(),
        ..small_requests(work, 1, 1)
    };
    let set = requests(Work::Put);
    let get = requests(Work::Get);
    let linearizable = Load {
        prelude: LINEARIZABLE,
        ..set.clone()
    };
    let ours = |setup| System::ours(&run.program, setup);
    let redis_x3 = |syncs| required(System::redis_replicated(syncs));
    let etcd = || required(System::etcd());
    // Each system stops before the next starts, so its background work cannot delay the next.
    let mut add = |title, name, load: &Load, system: Result<System, String>| {
        system
            .and_then(|system| series(recorder, panel(title), name, load, &system))
            .map_err(|error| format!("{title}: {name}: {error}"))
    };

    let title = "SET in memory";
    add(title, "replicad, quorum", &set, ours(Setup::IN_MEMORY))?;
    add(title, "Redis x3", &set, redis_x3(false))?;

    let title = "SET on disk";
    add(title, "replicad, quorum", &set, ours(Setup::ON_DISK))?;
    add(
        title,
        "replicad, linearizable",
        &linearizable,
        ours(Setup::ON_DISK),
    )?;
    add(title, "Redis x3, fsync", &set, redis_x3(true))?;
    add(title, "etcd, JSON gateway", &set, etcd())?;

    let title = "GET";
    add(title, "replicad, quorum", &get, ours(Setup::IN_MEMORY))?;
    add(title, "one Redis", &get, required(System::redis()))?;
    add(title, "etcd, JSON gateway", &get, etcd())
}

fn series(
    recorder: &mut Recorder,
    panel: Panel,
    name: &str,
    load: &Load,
    system: &System,
) -> Result<(), String> {
    if load.work == Work::Get {
        preload(system, 0..load.keys)?;
    }
    for connections in CONNECTIONS {
        let load = Load {
            connections,
            ..load.clone()
        };
        let outcome = load::run(&system.addresses, system.wire, &load, || ())
            .and_then(load::Outcome::checked)
            .map_err(|error| format!("{connections} connections: {error}"))?;
        let point = (outcome.per_second(), outcome.within(0.99));
        recorder.add(panel, name, Some(connections), point);
    }
    Ok(())
}
