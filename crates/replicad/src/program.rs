//! Runs nodes as a process: ports, threads, signals and shutdown.

pub(crate) mod output;
pub(crate) mod reload;
pub mod run;
pub(crate) mod run_options;
pub(crate) mod start;
