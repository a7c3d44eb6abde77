//! Gossip clusters of identical processes over loopback, beside chitchat's.
//!
//! All processes start with one seed. Ours run `Node::gossip` with its defaults. chitchat runs over
//! UDP, with the interval and the failure detector of its default configuration. chitchat announces
//! no shutdown, so its members detect a shutdown as they detect a crash.

mod node;
mod processes;
pub mod writes;

use serde::{Deserialize, Serialize};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::job::Job;
use super::link::Link;
use crate::Fallible;
use crate::measure::median;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};
pub use node::{Library, serve};
use processes::Processes;

/// The cluster with which the idle costs of larger ones are compared.
const FEW_NODES: u16 = 20;
/// The time in which a new cluster closes the links that it no longer needs.
const SETTLING: Duration = Duration::from_secs(20);
const IDLE: Duration = Duration::from_secs(20);
const CHITCHAT: Side = Side::Peer("chitchat", "");

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Figures {
    /// The seconds until every node lists exactly the running ones.
    start: f64,
    join: f64,
    shutdown: f64,
    crash: f64,
    /// What an idle node sends in a second, including packet headers.
    bytes: f64,
    packets: f64,
    /// The open descriptors of the median node, and of the seed.
    descriptors: f64,
    seed_descriptors: f64,
}

pub fn rows(report: &mut Report) -> Fallible<()> {
    let mut sizes = vec![30, 100];
    sizes.retain(|nodes| {
        let rows = rows_of(*nodes, [&Figures::default(); 3]);
        rows.iter().any(|row| report.wants(&row.name))
    });
    if sizes.is_empty() {
        return Ok(());
    }
    let few: Figures = Job::Members(Library::Ours, FEW_NODES).run()?;
    for nodes in sizes {
        let ours = Job::Members(Library::Ours, nodes).run()?;
        let theirs = Job::Members(Library::Chitchat, nodes).run()?;
        for row in rows_of(nodes, [&ours, &theirs, &few]) {
            if report.wants(&row.name) {
                report.add(&row);
            }
        }
    }
    Ok(())
}

fn rows_of(nodes: u16, [ours, theirs, few]: [&Figures; 3]) -> [Row; 8] {
    let row = |name, unit, figure: fn(&Figures) -> f64| {
        Row::new(format!("members: {nodes} nodes, {name}"), unit)
            .with(Side::Ours, figure(ours))
            .with(CHITCHAT, figure(theirs))
    };
    let time = |name, figure, most| row(name, Unit::Seconds, figure).target(Target::AtMost(most));
    let flat = |name, figure: fn(&Figures) -> f64| {
        row(name, Unit::Count, figure)
            .with(Side::Floor("20 nodes"), figure(few))
            .target(Target::AtMostTimesFloor(1.5))
    };
    let mut bytes = row("idle bytes per second", Unit::Bytes, |it| it.bytes);
    if nodes == 100 {
        bytes = bytes.target(Target::TimesLess(3.0, "chitchat"));
    }
    [
        time("all list all", |it| it.start, 10.0),
        time("all hear of a join", |it| it.join, 3.0),
        time("all hear of a shutdown", |it| it.shutdown, 3.0),
        time("all hear of a crash", |it| it.crash, 15.0),
        bytes,
        flat("idle packets per second", |it| it.packets),
        flat("descriptors of a node", |it| it.descriptors),
        row("descriptors of the seed", Unit::Count, |it| {
            it.seed_descriptors
        })
        .with(Side::Floor("another node"), ours.descriptors)
        .target(Target::AtMostTimesFloor(2.0)),
    ]
}

/// Measures a cluster of `nodes` processes. The caller must have a network namespace of its own.
pub fn measure(library: Library, nodes: u16) -> Fallible<Figures> {
    let link = Link::up()?;
    let mut cluster = Processes::new(library);
    let start = cluster.time(|it| (0..nodes).try_for_each(|index| it.start(index)))?;
    sleep(SETTLING);

    let (before, since) = (link.sent()?, Instant::now());
    sleep(IDLE);
    let after = link.sent()?;
    let node_seconds = since.elapsed().as_secs_f64() * f64::from(nodes);
    let mut descriptors = cluster.descriptors()?;
    let seed_descriptors = descriptors.remove(0);

    Ok(Figures {
        start,
        join: cluster.time(|it| it.start(nodes))?,
        shutdown: cluster.time(|it| it.shut_down(1))?,
        crash: cluster.time(|it| it.kill(2))?,
        bytes: (after.bytes - before.bytes) as f64 / node_seconds,
        packets: (after.packets - before.packets) as f64 / node_seconds,
        descriptors: median(&mut descriptors),
        seed_descriptors,
    })
}
