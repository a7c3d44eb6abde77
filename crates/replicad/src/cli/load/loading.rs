//! Sends the rows of a load to a node, and counts their outcomes.

use std::fmt::Display;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc::{self, error::TryRecvError};
use tokio::time;

use super::command::key_note;
use super::retries::{Step, Verdict, Window};
use super::shaping::{HELD_DEADLINES, HeldDeadlines, pieces};
use super::{Report, Summary};
use crate::backpressure::share::Share;
use crate::cli::CliError;
use crate::cli::patience::Patience;
use crate::cli::rows::{Content, Row, Words};
use crate::client::{Client, Value};
use crate::model::unix_time;

/// The limit on bytes that are queued for the node and not sent yet.
const UNSENT_BYTES: usize = 8 * 1024 * 1024;

/// How the load supplies the timestamps of strings.
pub(super) struct Times {
    /// Whether the store orders writes by client-supplied timestamps.
    pub(super) are_taken: bool,
    /// The timestamp for rows that have none.
    pub(super) of_others: Option<String>,
}

impl Times {
    /// Adds or removes a command's timestamp, because the input may come from a store with another
    /// conflict policy.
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

/// A transient failure. The load sends nothing until the next attempt.
pub(super) struct Setback {
    message: String,
    next_attempt: time::Instant,
}

pub(super) struct Loading {
    pub(super) client: Client,
    pub(super) times: Times,
    /// The node's limit on a value, and on the items of one `SADD` or `HSET` together.
    pub(super) max_value_bytes: usize,
    pub(super) held: HeldDeadlines,
    pub(super) report: Report,
    pub(super) summary: Summary,
    pub(super) window: Window,
    pub(super) patience: Patience,
    pub(super) setback: Option<Setback>,
    /// The line of the latest row that was taken from the input.
    pub(super) last_line: u64,
}

impl Loading {
    /// Writes all rows. After an error, reports the rows that are not loaded.
    pub(super) async fn run(
        &mut self,
        mut rows: mpsc::Receiver<(Row, Share)>,
    ) -> Result<(), CliError> {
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
                    // A node overlaps only consecutive deadline changes, so no other row may come
                    // between them.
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
