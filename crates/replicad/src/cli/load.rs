//! `replicad load`: writes the rows of a file, many at a time.

mod command;
mod effect;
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
use std::pin::pin;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, error::TryRecvError};
use tokio::time;

use super::patience::{Failure, Patience, STALL_SECONDS};
use super::rows::{Content, Decoded, ReadOptions, Row, Rows, Words, memory_of};
use super::{CliError, Target, cannot, info, limit, optional_info, say, styled};
use crate::backpressure::share::{Bound, Share};
use crate::client::{Client, Value};
use crate::model::store::ConflictPolicy;
use crate::model::unix_time;
use crate::telemetry::logs::shown;
use command::key_note;
use retries::{Route, Step, Verdict, Window};
use shaping::{HELD_DEADLINES, HeldDeadlines, pieces};

/// Bytes that are queued and not sent.
const UNSENT_BYTES: usize = 8 * 1024 * 1024;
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
    /// Load a dump even if its counters already exist. The dump's counts are added to them.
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
    let route = match optional_info(&mut client, "stores_all_keys")
        .await?
        .as_deref()
    {
        Some("1") => Route::Direct,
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

/// The timestamps of strings.
struct Times {
    /// Whether the store orders writes by the caller's.
    are_taken: bool,
    /// That of rows which bring none.
    of_others: Option<String>,
}

impl Times {
    /// A command as the store takes it: it may come from one with another conflict policy.
    fn fit(&self, mut words: Words) -> Words {
        match (&words[..], &self.of_others) {
            ([name, _, _], Some(timestamp)) if self.are_taken && name == b"SET" => {
                words[0] = b"R.PUT".into();
                words.extend([b"TIMESTAMP".into(), timestamp.as_bytes().into()]);
            }
            ([name, _, _, option, _], _)
                if !self.are_taken && name == b"R.PUT" && option == b"TIMESTAMP" =>
            {
                words[0] = b"SET".into();
                words.truncate(3);
            }
            _ => {}
        }
        words
    }
}

/// A failure that may pass. Nothing is sent until the next attempt.
struct Setback {
    message: String,
    next_attempt: time::Instant,
}

struct Loading {
    client: Client,
    times: Times,
    /// The node's limit on a value, and on the items of one `SADD` or `HSET` together.
    max_value_bytes: usize,
    held: HeldDeadlines,
    report: Report,
    summary: Summary,
    window: Window,
    patience: Patience,
    setback: Option<Setback>,
    /// The line of the latest row that was taken from the input.
    last_line: u64,
}

impl Loading {
    /// Writes all rows. After an error, it names the rows that are not loaded.
    async fn run(&mut self, mut rows: mpsc::Receiver<(Row, Share)>) -> Result<(), CliError> {
        let Err(error) = self.write(&mut rows).await else {
            return Ok(());
        };
        let deadlines = self.held.release();
        self.queue(deadlines);
        self.window.abandon();
        self.count_verdicts();
        let line = self.last_line;
        let rest = match rows.try_recv() {
            Err(TryRecvError::Disconnected) => return Err(error),
            Ok((
                Row {
                    line: next,
                    content: Content::Command(words),
                },
                _,
            )) if next == line => {
                format!(
                    ", nor was that line from its next row on{}",
                    key_note(&words)
                )
            }
            _ => String::new(),
        };
        Err(format!("{error}\nthe rows after line {line} were not loaded{rest}").into())
    }

    async fn write(&mut self, rows: &mut mpsc::Receiver<(Row, Share)>) -> Result<(), CliError> {
        let mut more = true;
        let mut alarm = pin!(time::sleep_until(self.patience.end()));
        while more || !self.window.is_empty() {
            let has_room = self.window.has_room() && self.client.unsent_bytes() < UNSENT_BYTES;
            let awaits_reply = self.window.awaits_reply();
            let next_attempt = self.setback.as_ref().map(|it| it.next_attempt);
            let pause = async {
                time::sleep_until(next_attempt?).await;
                Some(())
            };
            tokio::select! {
                biased;
                row = rows.recv(), if more && has_room => match row {
                    Some((row, _memory)) => self.take(row),
                    None => more = false,
                },
                reply = self.client.receive(), if awaits_reply => self.handle_replies(&reply?)?,
                Some(()) = pause, if !awaits_reply => self.setback = None,
                () = &mut alarm, if !self.window.is_empty() => {
                    self.check_progress()?;
                    alarm.as_mut().reset(self.patience.end());
                }
            }
            if self.window.is_empty() {
                let deadlines = self.held.release();
                self.queue(deadlines);
            }
            while self.setback.is_none()
                && let Some(words) = self.window.poll_command()
            {
                self.client.queue(&borrowed(words));
            }
        }
        Ok(())
    }

    fn check_progress(&self) -> Result<(), CliError> {
        if time::Instant::now() < self.patience.end() {
            return Ok(());
        }
        let seconds = self.patience.limit().as_secs();
        let cause = self.setback.as_ref().map_or("no reply", |it| &it.message);
        Err(format!(
            "the load made no progress for {seconds} s ({cause}); check the cluster with \
             `replicad status`, or raise --stall-timeout-seconds"
        )
        .into())
    }

    fn take(&mut self, row: Row) {
        self.last_line = row.line;
        match row.content {
            Content::Command(words) | Content::Counter(words) => {
                self.note_deadline(row.line, &words);
                let commands = self.held.pass(row.line, words);
                let is_batch = commands.len() == HELD_DEADLINES;
                self.queue(commands);
                if is_batch {
                    // A node overlaps only consecutive deadline changes, so no row may get between.
                    self.window.close_gate();
                }
            }
            Content::Bad(reason) => {
                self.summary.bad += 1;
                self.print(row.line, reason);
            }
            Content::Note(note) => self.print(row.line, format_args!("note: {note}")),
        }
    }

    /// Reports on a row. Waiting for a pager that reads the report does not count as a stall.
    fn print(&mut self, line: u64, text: impl Display) {
        let start = time::Instant::now();
        self.report.print(line, text);
        self.patience.excuse(start);
    }

    /// Counts a command whose deadline has passed, and reports the first one.
    fn note_deadline(&mut self, line: u64, words: &Words) {
        if deadline(words).is_some_and(|deadline| deadline <= unix_time()) {
            self.summary.expired += 1;
            if self.summary.expired == 1 {
                let note = "note: the deadline has passed, so the row deletes its key; `pxat`, \
                            PXAT and PEXPIREAT take milliseconds since 1970, not seconds";
                self.print(line, note);
            }
        }
    }

    fn queue(&mut self, commands: Vec<(u64, Words)>) {
        for (line, words) in commands {
            let size: usize = words.iter().skip(1).map(Vec::len).sum();
            let words = self.times.fit(words);
            let owned = |piece: &Vec<&[u8]>| piece.iter().map(|word| word.to_vec()).collect();
            let split = pieces(borrowed(&words), self.max_value_bytes);
            let pieces = match split.len() {
                1 => vec![words],
                _ => split.iter().map(owned).collect(),
            };
            // Waiting for the input does not count as a stall.
            if self.window.is_empty() && self.setback.is_none() {
                self.patience.note_progress();
            }
            self.window.add(line, size as u64, pieces);
        }
    }

    /// Handles `first` and the other replies that have arrived. The commands that waited for them
    /// are then sent together.
    fn handle_replies(&mut self, first: &Value) -> Result<(), CliError> {
        self.handle_reply(first);
        while self.window.awaits_reply()
            && let Some(reply) = self.client.decode()?
        {
            self.handle_reply(&reply);
        }
        self.count_verdicts();
        Ok(())
    }

    fn handle_reply(&mut self, reply: &Value) {
        let result = match reply {
            Value::Error(message) => Err(message.as_str()),
            _ => Ok(()),
        };
        match (self.window.handle_reply(result), result) {
            (Step::Setback, Err(message)) => {
                self.setback.get_or_insert_with(|| Setback {
                    message: message.to_owned(),
                    next_attempt: self.patience.next_attempt(),
                });
            }
            _ => self.patience.note_progress(),
        }
    }

    fn count_verdicts(&mut self) {
        for Verdict { line, result } in self.window.take_verdicts() {
            match result {
                Ok(size) => {
                    self.summary.loaded += 1;
                    self.summary.bytes += size;
                }
                Err(reason) => {
                    self.summary.refused += 1;
                    self.print(line, reason);
                }
            }
        }
    }
}

fn borrowed(words: &Words) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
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
