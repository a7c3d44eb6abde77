//! `replicad load`: writes the rows of a file, many at a time.

pub(super) mod shaping;

use clap::Args;
use indicatif::ProgressBar;
use std::collections::VecDeque;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::rows::{Content, Decoded, ReadOptions, Row, Rows, Words, memory_of};
use super::{CliError, Target, cannot, info, limit, say, styled};
use crate::backpressure::share::{Bound, Share};
use crate::client::{Client, Value};
use crate::model::store::ConflictPolicy;
use crate::model::unix_time;
use crate::telemetry::logs::shown;
use shaping::{HeldDeadlines, pieces};

/// Rows that are sent and not answered. Enough to fill the nodes' group commits.
const WINDOW_ROWS: usize = 512;
/// Arguments that are sent and not answered. More pieces of large collections than this would wait
/// in the node until their requests time out.
const WINDOW_ARGUMENTS: usize = 16 * 1024;
/// Bytes that are queued and not sent.
const WINDOW_BYTES: usize = 8 * 1024 * 1024;
/// Rows read ahead of those that are sent.
const ROWS_AHEAD: usize = 64;
/// The memory of those rows, unless there is only one.
const BYTES_AHEAD: usize = 16 * 1024 * 1024;
/// Rows that were not loaded and are named; the others are counted.
const REPORTS: u64 = 20;

#[derive(Debug, Args)]
pub(super) struct LoadOptions {
    /// The file to import, or - for standard input.
    file: PathBuf,
    #[command(flatten)]
    read: ReadOptions,
    /// Load a dump even if its counters already exist. The dump's counts are added to them.
    #[arg(long)]
    add_to_counters: bool,
    /// Timestamp for rows that have none. Needed if the cluster orders writes by client-supplied
    /// timestamps (store.conflict = "caller").
    #[arg(long)]
    timestamp: Option<u64>,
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
    /// Rows that the cluster refused.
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
    let mut loading = Loading {
        client,
        max_value_bytes,
        held: HeldDeadlines::default(),
        refusal: None,
        times: Times {
            are_taken: conflict == ConflictPolicy::Caller.as_str(),
            of_others: options.timestamp.map(|timestamp| timestamp.to_string()),
        },
        report,
        summary: Summary::default(),
        in_flight: VecDeque::new(),
        arguments_in_flight: 0,
    };
    let (sender, receiver) = mpsc::channel(ROWS_AHEAD);
    // If reading fails, the rows in flight are still awaited, so that the summary counts them.
    let reading = async { Ok(read_rows(rows, counter_check, Some(sender), options).await) };
    let result = tokio::try_join!(reading, loading.run(receiver)).and_then(|(read, ())| read);
    loading.report.finish();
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
            refuse_existing_counters(client, &batch).await?;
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
) -> Result<(), CliError> {
    let mut keys = Vec::new();
    for (row, _) in rows {
        if let Content::Counter(words) = &row.content {
            client.queue(&[b"EXISTS", &words[1]]);
            keys.push(&words[1]);
        }
    }
    for key in keys {
        let key = shown(key);
        let reason = match client.receive().await? {
            Value::Integer(0) => continue,
            Value::Integer(_) => "already exists in the cluster".to_owned(),
            Value::Error(message) => format!("cannot be looked up ({message})"),
            other => return Err(other.unexpected("EXISTS").into()),
        };
        return Err(format!(
            "the dump's counter '{key}' {reason}, and loading a dump twice doubles its counters; \
             load into an empty cluster, or pass --add-to-counters to add the counts"
        )
        .into());
    }
    Ok(())
}

/// The timestamps of strings.
struct Times {
    /// Whether the store orders writes by the caller's.
    are_taken: bool,
    /// That of rows which bring none.
    of_others: Option<String>,
}

impl Times {
    /// A command as the store takes it: it may come from one with another conflict policy.
    fn fit<'a>(&'a self, words: &[&'a [u8]]) -> Vec<&'a [u8]> {
        match (words, &self.of_others) {
            ([b"SET", key, value], Some(timestamp)) if self.are_taken => {
                vec![b"R.PUT", key, value, b"TIMESTAMP", timestamp.as_bytes()]
            }
            ([b"R.PUT", key, value, b"TIMESTAMP", _], _) if !self.are_taken => {
                vec![b"SET", key, value]
            }
            _ => words.to_vec(),
        }
    }
}

/// A command that is sent and not answered.
struct Sent {
    line: u64,
    arguments: usize,
    /// The size of the row, if this is the row's last piece.
    row_bytes: Option<u64>,
}

struct Loading {
    client: Client,
    times: Times,
    /// The node's limit on a value, and on the items of one `SADD` or `HSET` together.
    max_value_bytes: usize,
    held: HeldDeadlines,
    report: Report,
    summary: Summary,
    in_flight: VecDeque<Sent>,
    arguments_in_flight: usize,
    /// The first refusal of a piece of the row that is being answered.
    refusal: Option<String>,
}

impl Loading {
    async fn run(&mut self, mut rows: mpsc::Receiver<(Row, Share)>) -> Result<(), CliError> {
        let mut more = true;
        while more || !self.in_flight.is_empty() {
            let room = self.in_flight.len() < WINDOW_ROWS
                && self.arguments_in_flight < WINDOW_ARGUMENTS
                && self.client.unsent_bytes() < WINDOW_BYTES;
            tokio::select! {
                biased;
                row = rows.recv(), if more && room => match row {
                    Some((row, _memory)) => self.send(row),
                    None => more = false,
                },
                reply = self.client.receive(), if !self.in_flight.is_empty() => self.answer(reply?),
            }
            if self.in_flight.is_empty() {
                let deadlines = self.held.release();
                self.queue(deadlines);
            }
        }
        Ok(())
    }

    fn send(&mut self, row: Row) {
        match row.content {
            Content::Command(words) | Content::Counter(words) => {
                self.note_deadline(row.line, &words);
                let commands = self.held.pass(row.line, words);
                self.queue(commands);
            }
            Content::Bad(reason) => {
                self.summary.bad += 1;
                self.report.row(row.line, reason);
            }
            Content::Note(note) => self.report.print(row.line, format_args!("note: {note}")),
        }
    }

    /// Counts a command whose deadline has passed, and reports the first one.
    fn note_deadline(&mut self, line: u64, words: &Words) {
        if deadline(words).is_some_and(|deadline| deadline <= unix_time()) {
            self.summary.expired += 1;
            if self.summary.expired == 1 {
                let note = "note: the deadline has passed, so the row deletes its key; `pxat`, \
                            PXAT and PEXPIREAT take milliseconds since 1970, not seconds";
                self.report.print(line, note);
            }
        }
    }

    fn queue(&mut self, commands: Vec<(u64, Words)>) {
        for (line, words) in commands {
            let words: Vec<&[u8]> = words.iter().map(|word| &word[..]).collect();
            let size: usize = words.iter().skip(1).map(|word| word.len()).sum();
            let pieces = pieces(self.times.fit(&words), self.max_value_bytes);
            for (number, piece) in (1..).zip(&pieces) {
                self.client.queue(piece);
                self.arguments_in_flight += piece.len();
                self.in_flight.push_back(Sent {
                    line,
                    arguments: piece.len(),
                    row_bytes: (number == pieces.len()).then_some(size as u64),
                });
            }
        }
    }

    fn answer(&mut self, reply: Value) {
        let Some(sent) = self.in_flight.pop_front() else {
            return;
        };
        self.arguments_in_flight -= sent.arguments;
        if let Value::Error(message) = reply {
            self.refusal.get_or_insert(message);
        }
        let Some(size) = sent.row_bytes else { return };
        match self.refusal.take() {
            Some(message) => {
                self.summary.refused += 1;
                self.report
                    .row(sent.line, format_args!("refused: {message}"));
            }
            None => {
                self.summary.loaded += 1;
                self.summary.bytes += size;
            }
        }
    }
}

/// Returns the Unix time at which a command makes its key expire, if the command names one.
fn deadline(words: &Words) -> Option<Duration> {
    let (unit, time) = match &words[..] {
        [name, _key, time] | [name, _key, time, _] => (name, time),
        [name, _key, _value, options @ ..] if name.eq_ignore_ascii_case(b"SET") => {
            let is_absolute = |it: &&[Vec<u8>]| it[0].to_ascii_uppercase().ends_with(b"XAT");
            let option = options.windows(2).find(is_absolute)?;
            (&option[0], &option[1])
        }
        _ => return None,
    };
    let in_unit = match &unit.to_ascii_uppercase()[..] {
        b"PXAT" | b"PEXPIREAT" => Duration::from_millis,
        b"EXAT" | b"EXPIREAT" => Duration::from_secs,
        _ => return None,
    };
    str::from_utf8(time).ok()?.parse().ok().map(in_unit)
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
    rows: u64,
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
            rows: 0,
        }
    }

    fn row(&mut self, line: u64, reason: impl Display) {
        self.rows += 1;
        if self.rows <= REPORTS {
            self.print(line, reason);
        }
    }

    #[expect(clippy::print_stderr, reason = "bad rows are reported to the user")]
    fn print(&self, line: u64, text: impl Display) {
        let path = &self.path;
        self.bar.suspend(|| eprintln!("{path}:{line}: {text}"));
    }

    #[expect(clippy::print_stderr, reason = "bad rows are reported to the user")]
    fn finish(&self) {
        self.bar.finish_and_clear();
        if self.rows > REPORTS {
            eprintln!(
                "{}: {} more rows were not loaded",
                self.path,
                self.rows - REPORTS
            );
        }
    }
}
