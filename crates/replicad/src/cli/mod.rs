//! The command line.
//!
//! Without a subcommand the program runs a cluster. The subcommands talk to a running one over the
//! same ports as any other client.

mod cert;
mod compact;
mod config;
mod dump;
mod explain;
mod horizon;
mod import;
mod init;
mod keys;
mod layout;
mod load;
mod manual;
mod markers;
mod node;
mod password;
mod patience;
mod rows;
mod snapshot;
mod start;
mod status;
mod table;
mod target;
mod tsv;
mod verify;

use target::Target;

use clap::{Parser, Subcommand, ValueEnum};
use indicatif::{ProgressBar, ProgressStyle};
use std::fmt::Display;
use std::path::Path;
use std::process::ExitCode;

use crate::client::{Client, Value};
use crate::program::output;
use crate::program::run::run_with_page;
use crate::program::run_options::PageOptions;
use crate::telemetry::logs;

pub use crate::program::run_options::RunOptions;

/// A replicated key-value store that speaks the Redis protocol.
///
/// Without a subcommand, runs a whole cluster in one process on this machine, for experiments and
/// tests. To run each node as a separate process, begin with `replicad init`.
#[derive(Debug, Parser)]
#[command(name = "replicad", version, args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: RunOptions,
    #[command(flatten)]
    page: PageOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write the configuration, the certificates and the password of a new cluster.
    ///
    /// Creates a directory for each node, and prints the commands that start the nodes. Never
    /// overwrites anything. A node listens on IPv6 only if its host is an IPv6 address.
    Init(init::InitOptions),
    /// Print the default configuration file, or check a configuration file.
    Config(config::ConfigOptions),
    /// Create a certificate authority (CA), and issue or revoke TLS certificates.
    Cert(cert::CertOptions),
    /// Run one node of a multi-process cluster.
    ///
    /// A joining node exits if it reaches no --join address within 10 s. A member accepts at most
    /// 64 nodes that are not in the layout. Before --bootstrap creates a cluster of one node, it
    /// waits for timeouts.reconnect_max_ms plus timeouts.heartbeat_ms, and recovers instead if a
    /// member connects.
    Start(start::StartArgs),
    /// Create a new cluster from nodes that have been started without data.
    ///
    /// Start all nodes first. Then run this command once, against any one of them. After 30 s it
    /// lists the unreachable nodes, and the cluster forms as soon as they connect.
    Bootstrap(Query),
    /// Add, remove or replace nodes, or change the replication factor, while the cluster serves.
    Layout(layout::LayoutOptions),
    /// Import keys and values from a file into a running cluster.
    ///
    /// The input may be compressed with gzip. A file is checked before anything is written, so an
    /// ambiguous file or an incomplete dump loads nothing. A pipe is checked while it loads.
    ///
    /// Exits with status 1 if any row was not loaded.
    Load(load::LoadOptions),
    /// Copy strings, hashes and sets, with their expiry, from a running Redis server.
    ///
    /// Only reads from the source. A key that already exists in the cluster is left as it is, so the
    /// command can be run again. Lists the keys that it has skipped, and then exits with status 1.
    ///
    /// Skips unsupported types, hashes in which single fields expire, keys that the user may not
    /// read, keys above the cluster's limits, and collections within 4 KiB of their limit. The
    /// cluster's store.conflict must be hybrid or lamport.
    ///
    /// The Redis ACL user needs `~* +@read`, and `+select` for a database other than 0. Without
    /// `+info`, the command cannot detect a shard, other databases or a stale replica.
    ///
    /// Holds up to 256 keys and about 16 MiB in memory, or one larger key; if Redis refuses MEMORY
    /// USAGE, only the number of keys is limited. Retries for 30 s while the cluster is
    /// unavailable. Before Redis 7.0, deadlines can shift by the connection's latency.
    Import(import::ImportOptions),
    /// Export the data of a running cluster to standard output.
    ///
    /// Exits with status 1 if some data was omitted because the format cannot represent it.
    /// Deadlines are written as absolute times.
    Dump(dump::DumpOptions),
    /// Show each node's state, key count, missing writes and checksum.
    ///
    /// STATE is up, recovering, waiting, failed or unreachable, followed by disk_full, disk_stalled
    /// or clock_ahead if the node rejects writes. INC is the node's incarnation: the replica ID
    /// under which it writes, which changes when it may have lost data. LACKS counts the writes
    /// that peers have reported and the node lacks. Equal checksums mean that replicas have
    /// converged.
    ///
    /// CONTEXT counts the writes (events) that the node has seen. With one partition it lists them
    /// by incarnation, and those of counters, sets and hashes follow the word `types`. A previous
    /// incarnation that all replicas have caught up with shows as `all` and is not counted, so a
    /// restored cluster can show `0 events` although no data is lost.
    ///
    /// JSON fields: version, data_dir, replication_factor, write_quorum, read_quorum, partitions,
    /// partitions_without_quorum (null without a layout) and nodes.
    ///
    /// Each node has node, address, state, incarnation, keys, tombstones, checksum, context (notes
    /// may follow after semicolons), impairments (why it rejects writes), membership (not_added,
    /// member, leaving or removed), trouble (why it is unreachable), exceptions (key ranges with
    /// writes beyond the context), log_entries (the length of the replication log), lacks (events
    /// for each peer, named by from) and disagreeing (the peers whose data differed in the latest
    /// audit).
    Status(Query),
    /// Show one node's replication metadata for a key.
    ///
    /// JSON fields: key, and spaces with one object for strings and one for the other types. Each
    /// has space, partition, owners (the key's replicas), text (in an unstable format) and held
    /// (null unless the node is a replica).
    ///
    /// The object held has serves (whether the node serves reads), visible (whether the key has a
    /// value), timestamp (a decimal string, because some parsers round 64-bit integers), live (the
    /// writes in effect, each with node, incarnation and counter), known (the causal context) and
    /// tombstone_held_back_by (the nodes that prevent its purge).
    Explain(explain::ExplainOptions),
    /// Check that all replicas hold the same data.
    ///
    /// Exits with status 0 if the replicas match, 3 if corruption was found, and 4 if some nodes
    /// are behind or did not respond.
    ///
    /// A partition's verdict is equal, behind (some replicas lack writes), incomplete (a replica
    /// did not report) or damaged (replicas with the same writes differ, or a store is corrupt).
    ///
    /// JSON fields: outcome (the worst verdict), unequal (partitions, each with space, partition,
    /// verdict and its replicas in owners) and nodes. Each node has node, state, partitions (each
    /// with space, partition, checksum, exceptions, and a hash of the causal context in known) and
    /// store (unchecked, sound, busy, or an object with the reason in damaged).
    Verify(verify::VerifyOptions),
    /// Back up a running node's data to a new directory on that node's machine.
    ///
    /// The directory has the suffix .partial until it is complete, verified and synced. The next
    /// snapshot of the same name removes an unfinished one. The node's store grows by the data
    /// written during the copy.
    ///
    /// JSON fields, which except for path are also in snapshot.json: path, format, cluster, node,
    /// terms (the cluster-wide settings), taken_unix_ms, entries (records including metadata, not
    /// keys), bytes and checksum (the store's 128-bit XXH3 hash).
    Snapshot(snapshot::SnapshotOptions),
    /// Create a node's data directory from a snapshot.
    ///
    /// Verifies the snapshot's checksum, and never overwrites a store. A node refuses to start from
    /// an interrupted restore; run the command again. A restored node takes a new replica ID, and
    /// gets the current layout from its peers.
    Restore(snapshot::RestoreOptions),
    /// Shrink a stopped node's database file by releasing unused space.
    Compact(compact::CompactOptions),
    /// Reject writes up to a timestamp, so that old tombstones can be garbage-collected.
    ///
    /// Applies only to clusters in which clients supply the timestamps (store.conflict = "caller").
    /// Exits with status 4 if some nodes did not respond; run the command again in that case.
    ///
    /// JSON fields: horizon, raised (the nodes that confirmed it) and silent (the others).
    Horizon(horizon::HorizonOptions),
    /// Simulate a node failure, or recover a node.
    Node(node::NodeOptions),
    /// Read a password from standard input and print its hash for auth.password_hash.
    Password,
    /// Print a completion script for a shell.
    Completions(manual::CompletionsOptions),
    /// Print the manual page.
    Man(manual::ManOptions),
}

/// How keys and values are written in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// One string key and its value per row, separated by a tab. Omits keys that expire.
    Tsv,
    /// One JSON object per line: `key` and `value` for a string, `key` and `fields` for a hash, and
    /// `pxat` for a deadline. Like tsv, omits siblings and client-supplied timestamps.
    Jsonl,
    /// Redis commands that recreate all data, including counters, sets, hashes, deadlines, siblings
    /// and client-supplied timestamps.
    Commands,
}

/// Why a subcommand could not do its work. The program prints the message and exits.
type CliError = Box<dyn std::error::Error + Send + Sync>;

/// A file could not be read or written.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} {path}: {cause}")]
struct FileError {
    action: &'static str,
    path: String,
    cause: std::io::Error,
}

impl FileError {
    fn is_broken_pipe(&self) -> bool {
        self.cause.kind() == std::io::ErrorKind::BrokenPipe
    }
}

/// The node that a subcommand asks, and the format of the result.
#[derive(Debug, clap::Args)]
struct Query {
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Query {
    /// Prints `result` if the user has asked for JSON, and `text` otherwise.
    fn print(&self, result: &impl serde::Serialize, text: &str) -> Result<(), CliError> {
        if self.json {
            print_json(result)
        } else {
            say(text)
        }
    }
}

/// Returns a function that turns an I/O error into "cannot `action` `path`".
fn cannot(action: &'static str, path: impl AsRef<Path>) -> impl FnOnce(std::io::Error) -> CliError {
    move |cause| {
        CliError::from(FileError {
            action,
            path: path.as_ref().display().to_string(),
            cause,
        })
    }
}

/// Gives a progress bar its layout. The bar is drawn only if standard error is a terminal.
fn styled(bar: ProgressBar, template: &str) -> ProgressBar {
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar
}

/// Joins items with commas.
fn listed(items: impl IntoIterator<Item: Display>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(", ")
}

/// Writes a line, or lines, of the output of a subcommand.
fn say(text: impl Display) -> Result<(), CliError> {
    output::say(text).map_err(cannot("write", "standard output"))
}

/// Prints an answer as JSON.
fn print_json(answer: &impl serde::Serialize) -> Result<(), CliError> {
    say(serde_json::to_string_pretty(answer)?)
}

/// Returns a size limit from the section `Node` of INFO.
async fn limit(client: &mut Client, name: &str) -> Result<usize, CliError> {
    Ok(info(client, name).await?.parse()?)
}

/// Returns a field of the section `Node` of INFO.
async fn info(client: &mut Client, name: &str) -> Result<String, CliError> {
    let reply = client.call(&[b"INFO", b"node"]).await?;
    let text = match &reply {
        Value::Bytes(text) => String::from_utf8_lossy(text),
        _ => return Err(reply.unexpected("INFO").into()),
    };
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    let field = fields.find(|(field, _)| *field == name);
    let missing = || format!("the node's reply to INFO has no field {name}");
    Ok(field.ok_or_else(missing)?.1.to_owned())
}

/// Sends a command and parses its reply as JSON.
async fn ask_json<T: serde::de::DeserializeOwned>(
    client: &mut Client,
    command: &'static str,
    arguments: &[&[u8]],
) -> Result<T, CliError> {
    let mut words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
    words.extend(arguments);
    let json = match client.call(&words).await? {
        Value::Bytes(json) => json,
        other => return Err(other.unexpected(command).into()),
    };
    serde_json::from_slice(&json).map_err(|error| {
        let version = env!("CARGO_PKG_VERSION");
        format!(
            "cannot parse the node's reply to {command}: {error}; this is replicad {version}, so \
             use the node's own program if it runs another version"
        )
        .into()
    })
}

/// Runs the `replicad` program with the arguments of this process, and returns its exit status.
///
/// The status is 0 on success, 1 on failure and 2 for invalid arguments. `load`, `import` and
/// `dump` also return 1 if they skipped data. `verify` returns 3 if it finds corruption, and 4 if
/// nodes lag or do not respond. `horizon` also returns 4 if nodes do not respond.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    let success = |()| ExitCode::SUCCESS;
    let command = match cli.command {
        None => return run_with_page(cli.run, cli.page).map_or_else(failure, success),
        Some(Command::Start(node)) => return start::start(&node).map_or_else(failure, success),
        Some(command) => command,
    };
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return failure(format!("cannot start: {error}")),
    };
    let result = runtime.block_on(run(command));
    // A thread may still wait for a line on standard input; it ends with the process.
    runtime.shutdown_background();
    result.unwrap_or_else(failure)
}

/// Runs a subcommand that ends by itself.
async fn run(command: Command) -> Result<ExitCode, CliError> {
    match command {
        Command::Load(options) => return load::load(&options).await,
        Command::Import(options) => return import::import(&options).await,
        Command::Dump(options) => return dump::dump(&options).await,
        Command::Verify(options) => return verify::verify(&options).await,
        Command::Horizon(options) => return horizon::horizon(&options).await,
        // A node needs a runtime of its own, so `main` starts it.
        Command::Start(_) => {}
        Command::Init(options) => init::init(&options)?,
        Command::Config(options) => config::config(&options)?,
        Command::Cert(options) => cert::cert(&options)?,
        Command::Bootstrap(options) => start::bootstrap(&options).await?,
        Command::Layout(options) => layout::layout(&options).await?,
        Command::Status(options) => status::status(&options).await?,
        Command::Explain(options) => explain::explain(&options).await?,
        Command::Snapshot(options) => snapshot::snapshot(&options).await?,
        Command::Restore(options) => snapshot::restore(&options)?,
        Command::Compact(options) => compact::compact(&options)?,
        Command::Node(options) => node::node(&options).await?,
        Command::Password => password::password()?,
        Command::Completions(options) => manual::completions(&options)?,
        Command::Man(options) => manual::man(&options)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn failure(error: impl Display) -> ExitCode {
    logs::tell_failure(error);
    ExitCode::FAILURE
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
