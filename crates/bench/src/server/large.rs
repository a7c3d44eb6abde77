//! Values of 1 MiB and a thousand clients, with small requests beside them.
//!
//! Clients both read and write the large values. With a fixed period, latency counts from the time
//! at which a request was due.

use std::path::Path;
use std::time::Duration;

use super::load::{Load, Outcome, run};
use super::systems::{Setup, System};
use super::wire::{Wire, Work};
use crate::report::Report;
use crate::row::{Row, Side, Unit};

const CLIENTS: usize = 1_000;
/// A request of each client in this time.
const PERIOD: Duration = Duration::from_secs(10);

pub fn rows(report: &mut Report, program: &Path) {
    let paced = "1 MiB, 1,000 clients, a request of each in 10 s";
    let busy = "1 MiB, 1,000 clients, as fast as answers come";
    if !report.wants(paced) && !report.wants(busy) {
        return;
    }
    let ours = match System::ours(program, Setup::IN_MEMORY) {
        Ok(ours) => ours,
        Err(error) => return eprintln!("left out: rows of 1 MiB: {error}"),
    };
    let counted = Duration::from_secs(if report.options.quick { 10 } else { 30 });
    for (name, period) in [(paced, Some(PERIOD)), (busy, None)] {
        if !report.wants(name) {
            continue;
        }
        match beside(&ours, counted, period) {
            Ok(outcomes) => add(report, name, &outcomes),
            Err(error) => eprintln!("left out: {name}: {error}"),
        }
    }
}

/// Large requests of a thousand clients, and small ones of 200, ten a second each. A client that is late stays late until
/// its answers take less than its period, so that is no shorter than the time which the target allows.
fn beside(
    ours: &System,
    counted: Duration,
    period: Option<Duration>,
) -> Result<[Outcome; 2], String> {
    let large = Load {
        connections: CLIENTS,
        together: 1,
        work: Work::Both,
        keys: 64,
        value_bytes: 1 << 20,
        warm_up: Duration::from_secs(2),
        counted,
        period,
        requests: None,
        prelude: &[],
    };
    let small = Load {
        connections: 200,
        keys: 1_000_000,
        value_bytes: super::throughput::VALUE_BYTES,
        period: Some(Duration::from_millis(100)),
        ..large.clone()
    };
    // A thread for each: on one, a small request would wait for the large ones within the load generator.
    let alone = |load: &Load| run(&ours.addresses, Wire::Resp, load, || ());
    std::thread::scope(|scope| {
        let small = scope.spawn(|| alone(&small));
        let large = alone(&large)?;
        let small = small.join().expect("the load generator does not panic")?;
        Ok([large, small])
    })
}

fn add(report: &mut Report, name: &str, [large, small]: &[Outcome; 2]) {
    let ms = Unit::Milliseconds;
    let rows = [
        Row::new(format!("{name}: operations per second"), Unit::PerSecond)
            .with(Side::Ours, large.per_second()),
        Row::new(format!("{name}: p50"), ms).with(Side::Ours, large.within(0.5)),
        Row::new(format!("{name}: p99"), ms).with(Side::Ours, large.within(0.99)),
        Row::new(format!("{name}: small requests beside them, p50"), ms)
            .with(Side::Ours, small.within(0.5)),
        Row::new(format!("{name}: small requests beside them, p99"), ms)
            .with(Side::Ours, small.within(0.99)),
        Row::new(format!("{name}: refused"), Unit::Percent).with(
            Side::Ours,
            100.0 * large.errors as f64 / (large.operations as f64).max(1.0),
        ),
    ];
    for row in &rows {
        report.add(row);
    }
}
