//! Ours beside the crates of others: `cargo bench-peers types|text|doc|ageing|store|calls|server|counts|scale|sync|plots`; see `--help`.

#![cfg_attr(
    not(feature = "peers"),
    allow(dead_code, reason = "the other commands need it")
)]

#[cfg(feature = "ageing")]
mod ageing;
#[cfg(any(feature = "doc", feature = "documents", feature = "peers"))]
mod alloc;
#[cfg(any(feature = "ageing", feature = "doc"))]
mod app;
#[cfg(feature = "calls")]
mod calls;
#[cfg(any(feature = "calls", feature = "peers", feature = "scale"))]
mod data;
#[cfg(feature = "doc")]
mod doc;
#[cfg(feature = "documents")]
mod json;
mod lww_replica;
mod measure;
#[cfg(feature = "peers")]
mod peers;
mod persistent;
#[cfg(any(feature = "ageing", feature = "doc"))]
mod random;
mod report;
mod row;
#[cfg(feature = "peers")]
mod rows;
#[cfg(feature = "scale")]
mod scale;
mod server;
#[cfg(feature = "peers")]
mod store;
#[cfg(feature = "sync")]
mod sync;
#[cfg(feature = "documents")]
mod text;
#[cfg(any(feature = "doc", feature = "documents"))]
mod trace;

use pico_args::Arguments;
use std::path::PathBuf;
use std::process::ExitCode;

use crate::report::{Options, Report};

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

const USAGE: &str = "\
Runs the data types or the store beside the crates of others, in this process; or our server beside others.

usage: cargo bench-peers types|store|calls|server|counts|scale|sync [--quick] [--json] [--only <part of a row's name>]
       cargo bench-peers text --traces <folder> [--quick] [--json] [--only <part of a row's name>]
       cargo bench-peers doc [--traces <folder>] [--quick] [--json] [--only <part of a row's name>]
       cargo bench-peers ageing [--quick] [--json] [--only <part of a row's name>] [--out <folder>]
       cargo bench-peers plots [--quick] [--only <part of a file name>] [--out <folder>]
       cargo bench-peers ratios <file>

`calls` measures `get` and `put` of the five stores beside plain maps. It counts instructions with
valgrind, and keeps those profiles in callgrind/calls, beside the ones of `counts`.
`doc` measures `Doc` beside yrs and loro with undo managers: a list of records, and the traces if
they are given.
`ageing` measures documents with a long history beside yrs and loro. If a row of the note runs, it
writes ageing.svg and updates points.csv.
`plots` measures the servers and writes latency.svg, keys.svg, nodes.svg and points.csv. It needs
redis-server and etcd, and memory for three nodes with 10,000,000 keys each.
`ratios` plots a file of rows from --json against their best peers, as an SVG file beside it.
`counts` runs three nodes under valgrind and reports their work per request. It keeps the profiles
for callgrind_annotate as callgrind/<set|get>/node-<1|2|3>.out in CARGO_TARGET_DIR, by default
crates/bench/target. `server`, `counts`, `scale` and `plots` build replicad unless REPLICAD_PROGRAM
is set.
`scale` measures large gossip stores and their members, catching up on slow links, and overload.
It needs redis-server, unshare, ip, tc, permission to create a user namespace, and 4 GB of memory.
`sync` needs Node.js 22, `npm ci --prefix crates/bench/hocuspocus`, ss, and `ulimit -n 16384`.

  --traces  the folder with automerge-paper, seph-blog1, rustcode, sveltecomponent and
            friendsforever, each as <name>.json.gz, from https://github.com/josephg/editing-traces
  --quick   fewer repetitions, nothing of 1,000,000 elements, no automerge on long traces;
            for `ageing`, a tenth of the sessions, pastes, formatted words, nodes and moves;
            for `scale`, a tenth of the keys in the gossip and catch-up rows
  --json    one object per row, and a last one with the number of rows
  --only    the rows or plots whose name has this part
  --out     the folder for the plots; the default is docs/benchmarks in the repository
";

fn main() -> ExitCode {
    match run(Arguments::from_env()) {
        Ok(status) => status,
        Err(error) => {
            eprintln!("{error}\n\n{USAGE}");
            ExitCode::FAILURE
        }
    }
}

fn run(mut arguments: Arguments) -> Fallible<ExitCode> {
    if arguments.contains(["-h", "--help"]) {
        print!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    }
    let command = arguments.subcommand()?;
    #[cfg(feature = "sync")]
    if command.as_deref() == Some("sync-node") {
        return sync::run_node(arguments).map(|()| ExitCode::SUCCESS);
    }
    #[cfg(feature = "scale")]
    if command.as_deref() == Some(scale::job::COMMAND) {
        return Ok(scale::job::serve(&arguments.free_from_str::<String>()?));
    }
    #[cfg(feature = "calls")]
    if command.as_deref() == Some(calls::instructions::COMMAND) {
        let subject = arguments.free_from_str::<String>()?;
        return calls::instructions::serve(&subject).map(|()| ExitCode::SUCCESS);
    }
    let options = Options {
        quick: arguments.contains("--quick"),
        json: arguments.contains("--json"),
        only: arguments.opt_value_from_str("--only")?,
    };
    let traces: Option<PathBuf> = arguments.opt_value_from_str("--traces")?;
    let out: Option<PathBuf> = arguments.opt_value_from_str("--out")?;
    let rows: Option<PathBuf> = match command.as_deref() {
        Some("ratios") => Some(arguments.free_from_str()?),
        _ => None,
    };
    let rest = arguments.finish();
    if !rest.is_empty() {
        return Err(format!("unknown arguments: {rest:?}").into());
    }
    if let Some(file) = rows {
        return server::plots::ratios::write(&file).map(|()| ExitCode::SUCCESS);
    }
    if command.as_deref() == Some("plots") {
        if options.json || traces.is_some() {
            return Err("`plots` takes neither --json nor --traces".into());
        }
        return Ok(plots(&options, out));
    }
    if out.is_some() && command.as_deref() != Some("ageing") {
        return Err("only `ageing` and `plots` take --out".into());
    }
    let mut report = Report::new(options);
    match (command.as_deref(), traces) {
        #[cfg(feature = "documents")]
        (Some("text"), traces) => {
            text::rows(
                &mut report,
                &traces.ok_or("`text` needs --traces <folder>")?,
            )?;
            json::rows(&mut report);
        }
        #[cfg(feature = "doc")]
        (Some("doc"), traces) => doc::rows(&mut report, traces.as_deref())?,
        (
            Some("types" | "ageing" | "store" | "calls" | "server" | "counts" | "scale" | "sync"),
            Some(_),
        ) => {
            return Err("only `text` and `doc` take --traces".into());
        }
        (Some("types"), None) => {
            #[cfg(feature = "peers")]
            rows::types(&mut report);
            lww_replica::rows(&mut report);
            persistent::rows(&mut report);
        }
        #[cfg(feature = "ageing")]
        (Some("ageing"), None) => {
            if let Err(error) = ageing::rows(&mut report, &plot_directory(out)) {
                eprintln!("{error}");
                return Ok(ExitCode::FAILURE);
            }
        }
        #[cfg(feature = "peers")]
        (Some("store"), None) => store::rows(&mut report),
        #[cfg(feature = "calls")]
        (Some("calls"), None) => {
            if let Err(error) = calls::rows(&mut report) {
                eprintln!("{error}");
                return Ok(ExitCode::FAILURE);
            }
        }
        (Some("server"), None) => server::rows(&mut report),
        (Some("counts"), None) => {
            if let Err(error) = server::counts::rows(&mut report) {
                eprintln!("{error}");
                return Ok(ExitCode::FAILURE);
            }
        }
        #[cfg(feature = "scale")]
        (Some("scale"), None) => {
            if let Err(error) = scale::rows(&mut report) {
                eprintln!("{error}");
                return Ok(ExitCode::FAILURE);
            }
        }
        #[cfg(feature = "sync")]
        (Some("sync"), None) => sync::rows(&mut report)?,
        (Some(other), _) => return Err(format!("unknown command: {other}").into()),
        (None, _) => return Err("a command is missing".into()),
    }
    report.finish();
    Ok(ExitCode::SUCCESS)
}

fn plot_directory(out: Option<PathBuf>) -> PathBuf {
    let default = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/benchmarks");
    out.unwrap_or_else(|| default.into())
}

/// Runs the command `plots`. Its failures are reported without the usage text.
fn plots(options: &Options, out: Option<PathBuf>) -> ExitCode {
    match server::plots::write(options, &plot_directory(out)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
