//! `replicad load`: writes the rows of a file, many at a time.

mod command;
mod effect;
mod loading;
mod retries;
pub(super) mod shaping;
mod stragglers;
mod turns;

use clap::Args;
use indicatif::ProgressBar;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time;

use super::patience::{Failure, Patience, STALL_SECONDS};
use super::rows::{Content, Decoded, ReadOptions, Row, Rows, memory_of};
use super::{CliError, Target, cannot, info, limit, say, styled};
use crate::backpressure::share::{Bound, Share};
use crate::client::{Client, Value};
use crate::model::store::ConflictPolicy;
use crate::telemetry::logs::shown;
use loading::{Loading, Times};
use retries::{Route, Window};
use shaping::HeldDeadlines;

/// Rows read ahead of those that are sent.
const ROWS_AHEAD: usize = 64;
/// The memory of those rows, unless there is only one.
const BYTES_AHEAD: usize = 16 * 1024 * 1024;

#[derive(Debug, Args)]
pub(super) struct LoadOptions {
    /// The file to import, or - for standard input.
    file: PathBuf,
    #[command(flatten)]
    read: ReadOptions,
    /// Load a dump even if its counters already exist. The dump's counts are added to them. Any
    /// RESP input that has only the commands of a dump counts as one.
    #[arg(long)]
    add_to_counters: bool,
    /// Timestamp for rows that have none. Needed if the cluster orders writes by client-supplied
    /// timestamps (store.conflict = "caller").
    #[arg(long)]
    timestamp: Option<u64>,
    /// Stop if the cluster completes no command for this long. Until then, commands that fail
    /// because the cluster is unavailable are retried.
    #[arg(long, value_name = "SECONDS", default_value_t = STALL_SECONDS)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    stall_timeout_seconds: u64,
    #[command(flatten)]
    target: Target,
}

/// What became of the rows.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    /// Rows that were acknowledged.
    pub(super) loaded: u64,
    /// Rows that could not be read.
    pub(super) bad: u64,
    /// Rows that the cluster refused or did not confirm.
    pub(super) refused: u64,
    /// Bytes of the keys and values that were acknowledged.
    pub(super) bytes: u64,
    /// Rows whose deadline had passed when they were sent.
    pub(super) expired: u64,
    pub(super) decoded: Decoded,
}

pub(super) async fn load(options: &LoadOptions) -> Result<ExitCode, CliError> {
    let started = Instant::now();
    let (summary, outcome) = if options.file.as_os_str() == "-" {
        load_stream(io::stdin(), options).await?
    } else {
        load_file(options).await?
    };
    say(summary.line(started.elapsed().as_secs_f64()))?;
    outcome?;
    let complete = summary.bad == 0 && summary.refused == 0;
    Ok(if complete {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// The summary of a load that has begun, and the error that ended it early, if any.
pub(super) type Outcome = (Summary, Result<(), CliError>);

/// Reads a file twice: first to check all of it, then to write its rows.
pub(super) async fn load_file(options: &LoadOptions) -> Result<Outcome, CliError> {
    let error = |cause| options.cannot_read(cause);
    let mut file = File::open(&options.file).map_err(error)?;
    let metadata = file.metadata().map_err(error)?;
    if !metadata.is_file() {
        return load_stream(file, options).await;
    }
    let report = Report::new(&options.file, Some(metadata.len()));
    let checked = async {
        let rows = options.open(file.try_clone().map_err(error)?, &report)?;
        read_rows(rows, options.counter_check().await?, None, options).await
    };
    if let Err(error) = checked.await {
        return Err(format!("{error}\nnothing was loaded").into());
    }
    file.rewind().map_err(error)?;
    report.bar.reset();
    load_rows(options.open(file, &report)?, None, report, options).await
}

/// Loads an input that can be read only once, and checks each row before it is written.
pub(super) async fn load_stream(
    input: impl Read + Send + 'static,
    options: &LoadOptions,
) -> Result<Outcome, CliError> {
    let report = Report::new(&options.file, None);
    let rows = options.open(input, &report)?;
    load_rows(rows, options.counter_check().await?, report, options).await
}

impl LoadOptions {
    fn open(&self, input: impl Read + Send + 'static, report: &Report) -> Result<Rows, CliError> {
        let rows = Rows::open(report.bar.wrap_read(input), &self.file, &self.read);
        rows.map_err(|cause| self.cannot_read(cause))
    }

    /// Opens the connection for [`refuse_existing_counters`], unless the check is turned off.
    async fn counter_check(&self) -> Result<Option<Client>, CliError> {
        if self.add_to_counters {
            Ok(None)
        } else {
            self.target.connect().await.map(Some)
        }
    }

    fn cannot_read(&self, cause: io::Error) -> CliError {
        cannot("read", &self.file)(cause)
    }
}

async fn load_rows(
    rows: Rows,
    counter_check: Option<Client>,
    report: Report,
    options: &LoadOptions,
) -> Result<Outcome, CliError> {
    let mut client = options.target.connect().await?;
    let conflict = info(&mut client, "conflict").await?;
    let max_value_bytes = limit(&mut client, "max_value_bytes").await?;
    let route = match &*info(&mut client, "stores_all_keys").await? {
        "1" => Route::Direct,
        _ if conflict == ConflictPolicy::Siblings.as_str() => Route::ForwardedToSiblings,
        _ => Route::Forwarded,
    };
    let mut loading = Loading {
        client,
        max_value_bytes,
        held: HeldDeadlines::default(),
        times: Times {
            are_taken: conflict == ConflictPolicy::Caller.as_str(),
            of_others: options.timestamp.map(|timestamp| timestamp.to_string()),
        },
        report,
        summary: Summary::default(),
        window: Window::new(route),
        patience: Patience::new(options.stall_timeout_seconds),
        setback: None,
        last_line: 0,
    };
    let (sender, receiver) = mpsc::channel(ROWS_AHEAD);
    // If reading fails, the rows in flight are still awaited, so that the summary counts them.
    let reading = async { Ok(read_rows(rows, counter_check, Some(sender), options).await) };
    let result = tokio::try_join!(reading, loading.run(receiver)).and_then(|(read, ())| read);
    loading.report.bar.finish_and_clear();
    match result {
        Ok(decoded) => loading.summary.decoded = decoded,
        Err(error) => return Ok((loading.summary, Err(error))),
    }
    Ok((loading.summary, Ok(())))
}

/// Reads all rows, checks their counters, and passes the rows to `output` if there is one.
async fn read_rows(
    rows: Rows,
    mut counter_check: Option<Client>,
    output: Option<mpsc::Sender<(Row, Share)>>,
    options: &LoadOptions,
) -> Result<Decoded, CliError> {
    let (sender, mut receiver) = mpsc::channel(ROWS_AHEAD);
    let wants_all = output.is_some();
    // A file, or a program at the other end of a pipe, may be slow; replies are received meanwhile.
    let reader = tokio::task::spawn_blocking(move || {
        let runtime = Handle::current();
        let ahead = Bound::new(BYTES_AHEAD);
        rows.read(|row| {
            let bytes = match &row.content {
                Content::Counter(words) => memory_of(words),
                _ if !wants_all => return Ok(()),
                Content::Command(words) => memory_of(words),
                Content::Bad(text) | Content::Note(text) => text.len(),
            };
            let memory = runtime.block_on(Share::take(bytes, &ahead));
            sender
                .blocking_send((row, memory))
                .map_err(io::Error::other)
        })
    });
    let mut batch = Vec::new();
    while receiver.recv_many(&mut batch, ROWS_AHEAD).await > 0 {
        if let Some(client) = &mut counter_check {
            refuse_existing_counters(client, &batch, options.stall_timeout_seconds).await?;
        }
        for row in batch.drain(..) {
            if let Some(output) = &output {
                output.send(row).await?;
            }
        }
    }
    let read = reader.await?;
    read.map_err(|cause| options.cannot_read(cause))
}

/// Fails if the key of a counter in `rows` exists. A dump creates a counter by incrementing it.
async fn refuse_existing_counters(
    client: &mut Client,
    rows: &[(Row, Share)],
    stall_seconds: u64,
) -> Result<(), CliError> {
    let mut keys = Vec::new();
    for (row, _) in rows {
        if let Content::Counter(words) = &row.content {
            keys.push(&words[1]);
        }
    }
    let mut patience = Patience::new(stall_seconds);
    while !keys.is_empty() {
        keys.iter().for_each(|key| client.queue(&[b"EXISTS", key]));
        let mut failure = None;
        for key in std::mem::take(&mut keys) {
            let reply = time::timeout(patience.limit(), client.receive()).await;
            match reply.map_err(|_| lookup_error(key, "no reply"))?? {
                Value::Integer(0) => patience.note_progress(),
                Value::Integer(_) => {
                    return Err(counter_error(key, "already exists in the cluster"));
                }
                Value::Error(message) if Failure::of(&message) == Failure::Transient => {
                    keys.push(key);
                    failure = Some(lookup_error(key, &message).to_string());
                }
                Value::Error(message) => return Err(lookup_error(key, &message)),
                other => return Err(other.unexpected("EXISTS").into()),
            }
        }
        if let Some(failure) = failure
            && !patience.wait().await
        {
            return Err(failure.into());
        }
    }
    Ok(())
}

fn lookup_error(key: &[u8], cause: &str) -> CliError {
    counter_error(key, &format!("cannot be looked up ({cause})"))
}

fn counter_error(key: &[u8], reason: &str) -> CliError {
    let key = shown(key);
    format!(
        "the dump's counter '{key}' {reason}, and loading a dump twice doubles its counters; load \
         into an empty cluster, or pass --add-to-counters to add the counts"
    )
    .into()
}

impl Summary {
    fn line(&self, seconds: f64) -> String {
        let Self {
            loaded,
            bad,
            refused,
            bytes,
            expired,
            decoded: Decoded { quoted, base64 },
        } = self;
        let rate = if seconds > 0.0 {
            *loaded as f64 / seconds
        } else {
            0.0
        };
        let decoded = match quoted + base64 {
            0 => String::new(),
            _ => format!(
                "; {base64} fields decoded from base64 and {quoted} unquoted (--literal keeps them \
                 as written)"
            ),
        };
        let expired = match expired {
            0 => String::new(),
            _ => format!("; {expired} deadlines had passed"),
        };
        format!(
            "{loaded} rows loaded, {bad} bad, {refused} refused; {bytes} bytes in {seconds:.2} s \
             ({rate:.0} rows/s){decoded}{expired}"
        )
    }
}

/// Tells the user how it goes, on standard error: a progress bar if that is a terminal, and the rows
/// that were not loaded.
struct Report {
    path: String,
    bar: ProgressBar,
}

impl Report {
    fn new(path: &Path, length: Option<u64>) -> Self {
        let (bar, template) = match length {
            Some(length) => (
                ProgressBar::new(length),
                "{wide_bar} {bytes} of {total_bytes}, {eta} left",
            ),
            None => (ProgressBar::new_spinner(), "{spinner} {bytes}"),
        };
        Self {
            path: path.display().to_string(),
            bar: styled(bar, template),
        }
    }

    #[expect(clippy::print_stderr, reason = "bad rows are reported to the user")]
    fn print(&self, line: u64, text: impl Display) {
        let path = &self.path;
        self.bar.suspend(|| eprintln!("{path}:{line}: {text}"));
    }
}
