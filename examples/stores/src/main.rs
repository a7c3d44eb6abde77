//! Runs each of the five stores through a conflict, a failure and the recovery, with the default
//! settings. Every value is checked against a plain map.
//!
//! ```text
//! cargo run -p stores                       # takes seconds
//! cargo run --release -p stores -- --full   # the sizes that the stores are built for
//! ```

mod causal;
mod gossip;
mod majority;
mod siblings;
mod support;
mod timestamped;

use peak_alloc::PeakAlloc;
use std::io;
use std::process::ExitCode;
use std::time::Instant;

use support::{Result, Size, say};

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

const USAGE: &str = "usage: stores [--full]

Runs the five stores through a conflict, a failure and the recovery.

  --full   use up to 300,000 keys, 1,000 nodes and values of 1 MiB; build with --release";

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let result = match &arguments[..] {
        [] => run_all(Size::Small),
        [flag] if flag == "--full" => run_all(Size::Full),
        [flag] if flag == "--help" || flag == "-h" => say!("{USAGE}"),
        _ => Err(format!("unexpected arguments {arguments:?}\n{USAGE}").into()),
    };
    // A reader such as `head` may close the output early.
    if let Err(error) = result
        && error.downcast_ref().map(io::Error::kind) != Some(io::ErrorKind::BrokenPipe)
    {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run_all(size: Size) -> Result {
    if size == Size::Full && cfg!(debug_assertions) {
        eprintln!("This build is not optimised, and will be slow. Use `cargo run --release`.");
    }
    for run in [
        majority::run,
        timestamped::run,
        causal::run,
        siblings::run,
        gossip::run,
    ] {
        HEAP.reset_peak_usage();
        let start = Instant::now();
        run(size)?;
        let seconds = start.elapsed().as_secs_f64();
        let megabytes = HEAP.peak_usage() as f64 / 1e6;
        say!("  cost      {seconds:.1} s, peak heap {megabytes:.1} MB\n")?;
    }
    Ok(())
}

#[test]
fn every_store_agrees_with_its_plain_map() {
    run_all(Size::Small).expect("all checks pass");
}
