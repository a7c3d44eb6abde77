//! Runs the deterministic simulator on one store for a range of seeds, and prints each violation
//! with the command that reproduces it.
//!
//! The commands below test the majority store, test atomic operations, test layout changes, test a
//! gossip store of 1,000 nodes, and minimise the run of seed 17 if it fails.
//!
//! ```text
//! cargo run --release -p replica --example simulate -- --system A --seeds 0..1000
//! cargo run --release -p replica --example simulate -- --feature atomic --seeds 0..2000
//! cargo run --release -p replica --example simulate -- --layouts --seeds 0..5000
//! cargo run --release -p replica --example simulate -- --system E --nodes 1000 --fanout 5 --loss 0.1
//! cargo run --release -p replica --example simulate -- --system A --seeds 17..18 --shrink
//! ```

#![expect(clippy::disallowed_macros, reason = "a command-line front prints")]
#![expect(
    clippy::disallowed_methods,
    reason = "a command-line front sets its exit status"
)]

use clap::Parser;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use replica::sim::{
    Campaign, Feature, Report, Schedule, Shipped, System, record_layout_seed, record_seed, shrink,
};
use std::fmt::Display;
use std::io::{self, Write as _};
use std::path::PathBuf;

#[path = "simulate/figures.rs"]
mod figures;

#[path = "simulate/plot.rs"]
mod plot;

/// Simulates a store under random faults for a range of seeds, and checks all its guarantees.
#[derive(Debug, Parser)]
struct Options {
    /// The store to simulate: A (majority), B (timestamped), C (causal), D (sibling), E (gossip),
    /// or L (clients use the linearizable level). The default is A.
    #[arg(long, value_parser = parse_system)]
    system: Option<System>,
    /// The feature to simulate instead of a store: atomic, expiry, deltas, tables, siblings or
    /// documents.
    #[arg(long, conflicts_with = "system", value_parser = parse_feature)]
    feature: Option<Feature>,
    /// Change the layout during each run. Without --system and --feature, the seed selects one of
    /// them.
    #[arg(long)]
    layouts: bool,
    /// Run the nodes with the protocol's default options, as a driver of your own does. By default,
    /// nodes run as deployed ones do, with batched writes, hedged reads and a layout.
    #[arg(long)]
    plain: bool,
    /// Limit the rates and queues of the links and nodes in every run. By default, one seed in four
    /// of a store has such limits.
    #[arg(long, conflicts_with = "plain")]
    limited: bool,
    /// The range of seeds to run, as FROM..TO. TO is excluded.
    #[arg(long, default_value = "0..100", value_parser = parse_range)]
    seeds: std::ops::Range<u64>,
    /// Number of random actions (operations, faults and delays) in each run; 150 by default. If
    /// this is omitted for a gossip store with more than 100 nodes, each run instead measures how
    /// one write spreads over a lossy network.
    #[arg(long)]
    actions: Option<usize>,
    /// Number of nodes. By default, the seed decides.
    #[arg(long, value_parser = clap::value_parser!(u32).range(3..=i64::from(replica::api::MAX_NODES)))]
    nodes: Option<u32>,
    /// Number of peers that a node contacts in each gossip round.
    #[arg(long, default_value_t = Campaign::default().fanout, value_parser = clap::value_parser!(u32).range(1..))]
    fanout: u32,
    /// Probability that a message is lost, from 0 to 1. By default, the seed decides.
    #[arg(long, value_parser = parse_probability)]
    loss: Option<f64>,
    /// Run each seed only once. By default, each seed runs twice to check that the simulation is
    /// deterministic.
    #[arg(long)]
    once: bool,
    /// Minimise each failing run to a small schedule that still fails, and print the schedule as a
    /// Rust test.
    #[arg(long)]
    shrink: bool,
    /// Maximum number of runs that --shrink may use for one seed.
    #[arg(long, default_value_t = 5_000)]
    shrink_runs: usize,
    /// Print the results as JSON: one object for each seed, then one summary object.
    #[arg(long)]
    json: bool,
    /// Write an SVG plot of convergence and of bytes sent per round to this file.
    #[arg(long)]
    svg: Option<PathBuf>,
}

/// With more nodes than this a run of E is about how a write spreads, unless it is said what happens.
const SPREAD_ABOVE: u32 = 100;

fn main() {
    let options = Options::parse();
    if options.layouts && options.system == Some(System::Gossip) {
        eprintln!("a gossip store has no layout; use --layouts with another system");
        std::process::exit(2);
    }
    let campaign = Campaign {
        system: options.system.unwrap_or_default(),
        spread: options.actions.is_none()
            && options.system == Some(System::Gossip)
            && options.nodes > Some(SPREAD_ABOVE),
        actions: options.actions.unwrap_or(Campaign::default().actions),
        nodes: options.nodes,
        fanout: options.fanout,
        loss: options.loss,
        ..Campaign::default()
    };
    let bar = ProgressBar::new(options.seeds.end.saturating_sub(options.seeds.start));
    bar.set_style(
        ProgressStyle::with_template("{bar:40} {pos}/{len} seeds, {eta} left, {msg}")
            .unwrap_or_else(|_| ProgressStyle::default_bar()),
    );
    if options.json {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    let mut reports: Vec<Report> = Vec::new();
    let mut violations = 0;
    for seed in options.seeds.clone() {
        let mut report = record(seed, &campaign, &options).0;
        if !options.once && record(seed, &campaign, &options).0.trace_hash != report.trace_hash {
            report
                .violations
                .push("the seed does not replay: two runs differ".into());
        }
        violations += report.violations.len();
        if options.json {
            say(&figures::of_seed(&report));
        } else if !report.violations.is_empty() {
            bar.suspend(|| say(&report));
        }
        if options.shrink && !report.violations.is_empty() {
            bar.suspend(|| print_shrunk(seed, &campaign, &options));
        }
        bar.set_message(format!("{violations} violations"));
        bar.inc(1);
        reports.push(report);
    }
    bar.finish_and_clear();
    summarise(&campaign, &options, &reports, violations);
    if let Some(path) = options.svg
        && let Err(error) = std::fs::write(&path, plot::svg(&reports))
    {
        eprintln!("{}: {error}", path.display());
        std::process::exit(2);
    }
    std::process::exit(i32::from(violations > 0));
}

fn summarise(campaign: &Campaign, options: &Options, reports: &[Report], violations: usize) {
    let missing = figures::missing(campaign, options, reports);
    if options.json {
        return say(&figures::summary(reports, &missing, violations));
    }
    say(&figures::table(reports, &missing).trim_end());
    let workload = match options.feature {
        Some(feature) => format!("feature {feature}"),
        None if options.layouts && options.system.is_none() => "all workloads".into(),
        None => format!("system {}", campaign.system.letter()),
    };
    let layouts = if options.layouts {
        " with layout changes"
    } else {
        ""
    };
    let seeds = &options.seeds;
    let mode = if options.plain { " (plain)" } else { "" };
    say(&format_args!(
        "{workload}{layouts}{mode}, seeds {seeds:?}: {violations} violations"
    ));
}

fn record(seed: u64, campaign: &Campaign, options: &Options) -> (Report, Option<Schedule>) {
    let (system, feature) = match (options.system, options.feature) {
        (None, None) if options.layouts => workload_of(seed),
        (_, feature) => (campaign.system, feature),
    };
    let campaign = Campaign {
        system,
        ..campaign.clone()
    };
    if !options.plain {
        let mut shipped = Shipped::new(campaign);
        shipped.feature = feature;
        shipped.layouts = options.layouts;
        shipped.limited = options.limited.then_some(true);
        return shipped.record_seed(seed);
    }
    let (report, schedule) = match feature {
        _ if options.layouts => record_layout_seed(seed, &campaign, feature),
        Some(feature) => feature.record_seed(seed, &campaign),
        None => return record_seed(seed, &campaign),
    };
    (report, Some(schedule))
}

/// Selects a workload that has a layout. Workloads take their own variants from the remainders of
/// the seed, so the order shifts with each round.
fn workload_of(seed: u64) -> (System, Option<Feature>) {
    let systems = System::ALL.into_iter().filter(|s| *s != System::Gossip);
    let features = Feature::ALL.iter().map(|f| (System::default(), Some(*f)));
    let all: Vec<_> = systems.map(|s| (s, None)).chain(features).collect();
    let count = all.len() as u64;
    all[((seed % count + seed / count + seed / count / count) % count) as usize]
}

/// Prints a line. If nobody reads on (`simulate | head`), there is nothing left to do.
fn say(line: &impl Display) {
    if writeln!(io::stdout(), "{line}").is_err() {
        std::process::exit(2);
    }
}

/// Prints the small schedule as a test: with `--json` as a line of its own on standard error.
fn print_shrunk(seed: u64, campaign: &Campaign, options: &Options) {
    let (_, schedule) = record(seed, campaign, options);
    let fails = |report: &Report| !report.violations.is_empty();
    // Where it is a panic that fails, every run would print it.
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let small = schedule.and_then(|schedule| shrink(&schedule, options.shrink_runs, fails));
    std::panic::set_hook(hook);
    match small {
        Some(small) if options.json => eprintln!("{small}"),
        Some(small) => say(&small),
        None => eprintln!("seed {seed} cannot be reduced: it is no run of single steps"),
    }
}

fn parse_system(text: &str) -> Result<System, String> {
    let mut letters = text.chars();
    let system = letters.next().and_then(System::of_letter);
    let system = system.filter(|_| letters.next().is_none());
    system.ok_or_else(|| format!("{text:?} is none of A, B, C, D, E, L"))
}

fn parse_feature(text: &str) -> Result<Feature, String> {
    let names = Feature::ALL.iter().map(Feature::to_string);
    let names = names.collect::<Vec<_>>().join(", ");
    Feature::of_name(text).ok_or_else(|| format!("{text:?} is none of {names}"))
}

fn parse_range(text: &str) -> Result<std::ops::Range<u64>, String> {
    let (start, end) = text.split_once("..").ok_or("expected FROM..TO")?;
    let number = |text: &str| text.parse::<u64>().map_err(|e| format!("{text:?}: {e}"));
    let range = number(start)?..number(end)?;
    if range.is_empty() {
        Err("there is no seed in it".into())
    } else {
        Ok(range)
    }
}

fn parse_probability(text: &str) -> Result<f64, String> {
    let value: f64 = text.parse().map_err(|e| format!("{text:?}: {e}"))?;
    if (0.0..=1.0).contains(&value) {
        Ok(value)
    } else {
        Err(format!("{value} is not between 0 and 1"))
    }
}
