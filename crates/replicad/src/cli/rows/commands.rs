//! Reads Redis commands: dumps, append-only files and scripts with one command per line.
//!
//! The reader itself handles the commands that change how later commands are understood: `SELECT`,
//! `MULTI`, `EXEC`, `DISCARD` and the markers of a dump. The server never sees them.

use std::collections::HashSet;
use std::fmt::Display;
use std::io::{self, BufRead, Read};
use twox_hash::XxHash3_128;

use super::lines::Lines;
use super::{Content, ReadOptions, Sink, Words, invalid, max_items, too_large, too_many};
use crate::cli::markers::Marker;
use crate::resp::inline;

/// The maximum size of a RESP line that holds a length.
const LENGTH_BYTES: u64 = 32;
const TRUNCATED: &str = "the input ends within the command, so it is incomplete";

pub(super) fn read(
    mut lines: Lines<impl BufRead>,
    options: &ReadOptions,
    sink: Sink<'_>,
) -> io::Result<()> {
    let mut script = Script::new(options, sink);
    let mut number = 0;
    let mut is_resp = false;
    while let Some(&first) = lines.input.fill_buf()?.first() {
        if first == b'*' {
            number += 1;
            is_resp = true;
            let words = resp_command(&mut lines.input, lines.max_bytes);
            script.command(number, words.map_err(|error| at(number, error))?)?;
            continue;
        }
        let Some(line) = lines.next()? else { break };
        number += u64::from(!is_resp);
        let words = match line.text {
            Ok(text) if matches!(text.trim_ascii(), [] | [b'#', ..]) => continue,
            _ if is_resp => return Err(at(number + 1, "expected a RESP array of bulk strings")),
            Ok(text) => inline_command(&text, lines.max_bytes),
            Err(reason) => Err(reason),
        };
        script.dump.is_possible = false;
        match words {
            Ok(words) => script.command(number, words)?,
            Err(reason) => (script.sink)(number, Content::Bad(reason))?,
        }
    }
    script.finish(number)
}

fn at(number: u64, reason: impl Display) -> io::Error {
    invalid(format!("command {number}: {reason}"))
}

fn inline_command(line: &[u8], limit: usize) -> Result<Words, String> {
    match inline::split_first(line, max_items(limit) + 1) {
        None => Err("a quote is not closed, or is followed by text".into()),
        Some(words) if words.len() > max_items(limit) => Err(too_many("command", limit)),
        Some(words) => Ok(words.into_iter().map(Vec::from).collect()),
    }
}

/// Reads a command in RESP encoding. Any flaw is an error, because the start of the next command
/// is then unknown.
fn resp_command(input: &mut impl BufRead, limit: usize) -> io::Result<Words> {
    let count = length(input, b'*')?;
    let mut words = Vec::new();
    let mut size = 0_usize;
    if count == 0 {
        // A server sends no reply to it.
        return Err(invalid("the command is an empty array"));
    }
    for _ in 0..count {
        if words.len() == max_items(limit) {
            return Err(invalid(too_many("command", limit)));
        }
        let length = length(input, b'$')?;
        size = size.saturating_add(length.max(1));
        if size > limit {
            return Err(invalid(too_large("command", limit)));
        }
        let mut word = Vec::new();
        let expected = length.saturating_add(2);
        if input.take(expected as u64).read_to_end(&mut word)? < expected {
            return Err(invalid(TRUNCATED));
        }
        if !word.ends_with(b"\r\n") {
            return Err(invalid(
                "an argument does not end with CRLF at its declared length",
            ));
        }
        word.truncate(length);
        words.push(word);
    }
    Ok(words)
}

/// Reads the length that follows the RESP type byte `sign`.
fn length(input: &mut impl BufRead, sign: u8) -> io::Result<usize> {
    let mut line = Vec::new();
    let read = input.take(LENGTH_BYTES).read_until(b'\n', &mut line)?;
    let digits = line
        .strip_prefix(&[sign])
        .and_then(|rest| rest.strip_suffix(b"\r\n"));
    let length = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    length.ok_or_else(|| {
        let has_line_feed = line.ends_with(b"\n");
        if !has_line_feed && (read as u64) < LENGTH_BYTES {
            invalid(TRUNCATED)
        } else if has_line_feed && !line.ends_with(b"\r\n") {
            invalid("a RESP line ends with LF instead of CRLF")
        } else {
            invalid("expected a RESP array of bulk strings")
        }
    })
}

/// Checks that a dump is complete, and finds the commands that create its counters.
struct Dump {
    /// The number of commands since the begin marker, until the end marker.
    commands: Option<u64>,
    /// Whether `replicad dump` could have written every command so far. A dump may lack markers.
    is_possible: bool,
    /// The hashes of the counters' keys, which may be large.
    counters: HashSet<u128>,
}

impl Dump {
    fn marker(&mut self, marker: Marker) -> Result<(), String> {
        match (marker, self.commands.take()) {
            (Marker::Begin, None) => {
                self.commands = Some(0);
                self.is_possible = true;
            }
            (Marker::Begin, Some(read)) => return Err(incomplete(read)),
            (Marker::End(written), Some(read)) if written == read => {}
            (Marker::End(written), Some(read)) => {
                return Err(format!(
                    "the dump was written with {written} commands, but has {read}; if it was \
                     edited on purpose, remove the ECHO commands at its start and its end"
                ));
            }
            (Marker::End(_), None) => {
                return Err("the dump is incomplete: its beginning is missing".into());
            }
        }
        Ok(())
    }

    /// Takes note of a command, and returns whether it creates a counter.
    fn command(&mut self, words: &[Vec<u8>]) -> bool {
        if let Some(commands) = &mut self.commands {
            *commands += 1;
        }
        match (&words[0][..], words.get(1)) {
            (name @ (b"INCRBY" | b"INCR" | b"DECR"), Some(key)) if self.is_possible => {
                // A dump uses INCR and DECR only for a counter of 0, which cannot be doubled.
                self.counters.insert(XxHash3_128::oneshot(key))
                    && (name == b"INCRBY" || self.commands.is_some())
            }
            (b"SET" | b"R.PUT" | b"R.SET" | b"SADD" | b"HSET" | b"PEXPIREAT", _) => false,
            _ => {
                self.is_possible = self.commands.is_some();
                false
            }
        }
    }
}

fn incomplete(commands: u64) -> String {
    format!("the dump is incomplete: its end marker is missing after {commands} commands")
}

/// The commands after a `MULTI`, which are held back until `EXEC`.
#[derive(Default)]
struct Transaction {
    commands: Vec<(u64, Content)>,
    bytes: usize,
    words: usize,
}

/// Decides which commands are sent.
struct Script<'a> {
    options: &'a ReadOptions,
    sink: Sink<'a>,
    dump: Dump,
    selected: u64,
    /// The number of commands for databases other than the chosen one.
    skipped: u64,
    transaction: Option<Transaction>,
    has_noted_transactions: bool,
}

impl<'a> Script<'a> {
    fn new(options: &'a ReadOptions, sink: Sink<'a>) -> Self {
        Self {
            options,
            sink,
            dump: Dump {
                commands: None,
                is_possible: true,
                counters: HashSet::new(),
            },
            selected: 0,
            skipped: 0,
            transaction: None,
            has_noted_transactions: false,
        }
    }

    /// Handles a command, which has at least one word.
    fn command(&mut self, number: u64, words: Words) -> io::Result<()> {
        if let Some(marker) = Marker::of_command(&words) {
            return self.dump.marker(marker).map_err(invalid);
        }
        let is_counter = self.dump.command(&words);
        match (
            &words[0].to_ascii_uppercase()[..],
            self.transaction.is_some(),
        ) {
            (b"SELECT", _) => self.select(number, &words[1..]),
            (b"MULTI", true) => Err(at(number, "MULTI is inside another transaction")),
            (b"MULTI", false) => {
                self.transaction = Some(Transaction::default());
                Ok(())
            }
            (b"EXEC", true) => self.commit(number),
            (b"DISCARD", true) => {
                self.transaction = None;
                Ok(())
            }
            _ if self.selected != self.options.database.unwrap_or(0) => {
                self.skipped += 1;
                Ok(())
            }
            _ => self.write(number, words, is_counter),
        }
    }

    fn select(&mut self, number: u64, arguments: &[Vec<u8>]) -> io::Result<()> {
        let database = match arguments {
            [digits] => str::from_utf8(digits)
                .ok()
                .and_then(|digits| digits.parse().ok()),
            _ => None,
        };
        self.selected = database.ok_or_else(|| at(number, "SELECT needs a database number"))?;
        match (self.selected, self.options.database) {
            (other @ 1.., None) => Err(at(
                number,
                format_args!(
                    "SELECT {other} switches to another database, but a cluster has only one; pass \
                     --database 0 or --database {other} to load one of them"
                ),
            )),
            _ => Ok(()),
        }
    }

    fn write(&mut self, number: u64, words: Words, is_counter: bool) -> io::Result<()> {
        let bytes: usize = words.iter().map(|word| word.len().max(1)).sum();
        let count = words.len();
        let content = if is_counter {
            Content::Counter(words)
        } else {
            Content::Command(words)
        };
        let Some(transaction) = &mut self.transaction else {
            return (self.sink)(number, content);
        };
        transaction.bytes += bytes;
        transaction.words += count;
        transaction.commands.push((number, content));
        match self.options.max_line_bytes {
            limit if transaction.bytes > limit => Err(at(number, too_large("transaction", limit))),
            limit if transaction.words > max_items(limit) => {
                Err(at(number, too_many("transaction", limit)))
            }
            _ => Ok(()),
        }
    }

    fn commit(&mut self, number: u64) -> io::Result<()> {
        for (number, content) in self.transaction.take().unwrap_or_default().commands {
            (self.sink)(number, content)?;
        }
        if std::mem::replace(&mut self.has_noted_transactions, true) {
            return Ok(());
        }
        let note = "the commands between MULTI and EXEC are loaded one by one, not atomically";
        (self.sink)(number, Content::Note(note.into()))
    }

    fn finish(self, number: u64) -> io::Result<()> {
        if let Some(commands) = self.dump.commands {
            return Err(invalid(incomplete(commands)));
        }
        if self.transaction.is_some() {
            return Err(invalid(
                "the input is incomplete: its last MULTI has no EXEC",
            ));
        }
        if self.skipped == 0 {
            return Ok(());
        }
        let note = format!("commands for other databases skipped: {}", self.skipped);
        (self.sink)(number, Content::Note(note))
    }
}
