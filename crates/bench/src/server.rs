//! The rows of "Server": three processes of ours beside redis-server and etcd on loopback, under the same load.

pub mod callgrind;
mod commands;
#[cfg(feature = "engines")]
mod commits;
mod contention;
pub mod control;
pub mod counts;
mod large;
pub mod load;
mod memory;
mod outage;
#[cfg(feature = "partitions")]
mod partitions;
mod pipeline;
pub mod plots;
pub mod preload;
pub mod process;
pub mod systems;
mod threads;
pub mod throughput;
#[cfg(feature = "engines")]
mod transport;
pub mod wire;

use crate::report::Report;

/// Runs all rows. What cannot be started is left out, with a message.
pub fn rows(report: &mut Report) {
    let program = match systems::program() {
        Ok(program) => program,
        Err(error) => return eprintln!("no rows of the server: {error}"),
    };
    throughput::in_memory(report, &program);
    throughput::durable(report, &program);
    contention::rows(report, &program);
    pipeline::rows(report, &program);
    commands::rows(report, &program);
    memory::rows(report, &program);
    #[cfg(feature = "partitions")]
    partitions::rows(report);
    threads::rows(report, &program);
    #[cfg(feature = "engines")]
    commits::rows(report);
    large::rows(report, &program);
    outage::rows(report, &program);
    #[cfg(feature = "engines")]
    transport::rows(report);
}
