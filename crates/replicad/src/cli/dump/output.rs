//! Writes the keys of a dump in one of the formats, and counts those that the format cannot hold.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Bytes, BytesMut};
use replica::api::Floor;
use serde::Serialize;
use std::fmt;
use std::io::{self, Write};

use crate::cli::markers::Marker;
use crate::cli::{Format, listed, tsv};
use crate::client::{Value, encode};
use crate::commands::context_text;

/// The largest piece of a collection that one command or row holds, in the units of [`weight`].
///
/// A piece stays below the default limits on the arguments of a command and on the size of a row.
const PIECE_WEIGHT: usize = 1024 * 1024;

/// Counts the data that a format cannot represent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::cli) struct LeftOut {
    pub(in crate::cli) counters: u64,
    pub(in crate::cli) sets: u64,
    pub(in crate::cli) hashes: u64,
    /// Strings that expire. A row without its deadline would be loaded as a permanent key.
    pub(in crate::cli) expiring: u64,
    /// Keys with several concurrent values.
    pub(in crate::cli) siblings: u64,
    /// Client-supplied timestamps. Their strings are written without them.
    pub(in crate::cli) timestamps: u64,
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = [
            ("counters", self.counters),
            ("sets", self.sets),
            ("hashes", self.hashes),
            ("strings with a deadline", self.expiring),
            ("keys with siblings", self.siblings),
            ("timestamps", self.timestamps),
        ];
        let some = all.iter().filter(|(_, count)| *count > 0);
        write!(
            f,
            "the dump omits data that this format cannot represent: {}; use --format commands to \
             export everything",
            listed(some.map(|(name, count)| format!("{name}: {count}")))
        )
    }
}

/// When a key expires.
#[derive(Debug, Clone, Copy)]
pub(super) enum Deadline {
    Never,
    /// At this many milliseconds since the Unix epoch.
    At(i64),
}

/// The type of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Set,
    Hash,
}

impl Kind {
    /// Returns the command that reads a page.
    pub(super) fn scan(self) -> &'static str {
        match self {
            Self::Set => "SSCAN",
            Self::Hash => "HSCAN",
        }
    }

    /// Returns the command that adds items, and the number of its arguments per item.
    fn add(self) -> (&'static [u8], usize) {
        match self {
            Self::Set => (b"SADD", 1),
            Self::Hash => (b"HSET", 2),
        }
    }
}

/// A set or a hash that is being written.
pub(super) struct Collection<'a> {
    kind: Kind,
    key: &'a [u8],
    deadline: Deadline,
    /// The members, or the alternating fields and values, that have not been written yet.
    piece: Vec<Bytes>,
    weight: usize,
}

impl<'a> Collection<'a> {
    pub(super) fn new(kind: Kind, key: &'a [u8], deadline: Deadline) -> Self {
        Self {
            kind,
            key,
            deadline,
            piece: Vec::new(),
            weight: 0,
        }
    }
}

fn weight(item: &[Bytes]) -> usize {
    item.iter().map(|word| word.len() + 16).sum()
}

/// Writes keys, and counts those that the format cannot represent.
pub(super) struct RowWriter<W: Write> {
    output: Output<W>,
    /// Whether clients supply the timestamps of strings.
    has_timestamps: bool,
    left_out: LeftOut,
}

enum Output<W: Write> {
    Tsv(Box<tsv::Writer<W>>),
    Jsonl(W),
    Commands(CommandWriter<W>),
}

/// Writes commands as clients send them, and counts them for the end marker.
struct CommandWriter<W> {
    output: W,
    commands: u64,
}

impl<W: Write> RowWriter<W> {
    pub(super) fn new(format: Format, output: W, has_timestamps: bool) -> io::Result<Self> {
        let output = match format {
            Format::Tsv => Output::Tsv(Box::new(tsv::Writer::new(output))),
            Format::Jsonl => Output::Jsonl(output),
            Format::Commands => {
                let mut writer = CommandWriter {
                    output,
                    commands: 0,
                };
                writer.marker(Marker::Begin)?;
                Output::Commands(writer)
            }
        };
        Ok(Self {
            output,
            has_timestamps,
            left_out: LeftOut::default(),
        })
    }

    pub(super) fn string(
        &mut self,
        key: &[u8],
        value: &[u8],
        timestamp: Option<&[u8]>,
        deadline: Deadline,
    ) -> io::Result<()> {
        let timestamp = timestamp.filter(|_| self.has_timestamps);
        if let (Output::Commands(output), Some(timestamp)) = (&mut self.output, timestamp) {
            output.command(&[b"R.PUT", key, value, b"TIMESTAMP", timestamp])?;
            return output.expire(key, deadline);
        }
        self.left_out.timestamps += u64::from(timestamp.is_some());
        match (&mut self.output, deadline) {
            (Output::Tsv(writer), Deadline::Never) => writer.row(key, value),
            (Output::Tsv(_), Deadline::At(_)) => {
                self.left_out.expiring += 1;
                Ok(())
            }
            (Output::Jsonl(output), _) => {
                let mut row = JsonObject::row(key, deadline);
                (row.value, row.value_base64) = text_or_base64(value);
                row.write(output)
            }
            (Output::Commands(output), Deadline::Never) => output.command(&[b"SET", key, value]),
            (Output::Commands(output), Deadline::At(ms)) => {
                output.command(&[b"SET", key, value, b"PXAT", ms.to_string().as_bytes()])
            }
        }
    }

    /// Writes each sibling with an empty context, so that it replaces none of the others.
    pub(super) fn siblings(&mut self, key: &[u8], values: &[Value]) -> io::Result<()> {
        let Output::Commands(output) = &mut self.output else {
            self.left_out.siblings += 1;
            return Ok(());
        };
        let nothing = context_text(key, &Floor::default());
        for value in values {
            if let Value::Bytes(value) = value {
                output.command(&[b"R.SET", key, value, b"CONTEXT", nothing.as_bytes()])?;
            }
        }
        Ok(())
    }

    pub(super) fn counter(&mut self, key: &[u8], sum: i64, deadline: Deadline) -> io::Result<()> {
        let Output::Commands(output) = &mut self.output else {
            self.left_out.counters += 1;
            return Ok(());
        };
        if sum == 0 {
            // Adding 0 creates no counter.
            output.command(&[b"INCR", key])?;
            output.command(&[b"DECR", key])?;
        } else {
            output.command(&[b"INCRBY", key, sum.to_string().as_bytes()])?;
        }
        output.expire(key, deadline)
    }

    /// Adds a page to a collection. Returns `false` if the format omits the collection.
    pub(super) fn add(&mut self, to: &mut Collection<'_>, page: &[Bytes]) -> io::Result<bool> {
        let omitted = match (&self.output, to.kind) {
            (Output::Commands(_), _) | (Output::Jsonl(_), Kind::Hash) => None,
            (_, Kind::Set) => Some(&mut self.left_out.sets),
            (_, Kind::Hash) => Some(&mut self.left_out.hashes),
        };
        if let Some(count) = omitted {
            *count += 1;
            return Ok(false);
        }
        for item in page.chunks(to.kind.add().1) {
            if to.weight + weight(item) > PIECE_WEIGHT && !to.piece.is_empty() {
                self.piece(to)?;
            }
            to.weight += weight(item);
            to.piece.extend_from_slice(item);
        }
        Ok(true)
    }

    /// Writes the last piece of a collection.
    pub(super) fn close(&mut self, mut collection: Collection<'_>) -> io::Result<()> {
        if collection.piece.is_empty() {
            Ok(())
        } else {
            self.piece(&mut collection)
        }
    }

    /// Ends the output, and returns what it omits.
    pub(super) fn finish(self) -> io::Result<LeftOut> {
        match self.output {
            Output::Tsv(mut writer) => writer.flush()?,
            Output::Jsonl(mut output) => output.flush()?,
            Output::Commands(mut writer) => writer.marker(Marker::End(writer.commands))?,
        }
        Ok(self.left_out)
    }

    /// Writes a piece with the deadline, so that every piece can be loaded by itself.
    fn piece(&mut self, of: &mut Collection<'_>) -> io::Result<()> {
        let piece = std::mem::take(&mut of.piece);
        of.weight = 0;
        match &mut self.output {
            Output::Commands(output) => {
                let mut words = vec![of.kind.add().0, of.key];
                words.extend(piece.iter().map(|word| &word[..]));
                output.command(&words)?;
                output.expire(of.key, of.deadline)
            }
            Output::Jsonl(output) => {
                let mut row = JsonObject::row(of.key, of.deadline);
                let (pairs, _) = piece.as_chunks();
                row.fields = pairs.iter().map(JsonObject::field).collect();
                row.write(output)
            }
            Output::Tsv(_) => unreachable!("`add` keeps no items for TSV"),
        }
    }
}

impl<W: Write> CommandWriter<W> {
    fn command(&mut self, words: &[&[u8]]) -> io::Result<()> {
        self.commands += 1;
        self.write(words)
    }

    fn expire(&mut self, key: &[u8], deadline: Deadline) -> io::Result<()> {
        match deadline {
            Deadline::Never => Ok(()),
            Deadline::At(ms) => self.command(&[b"PEXPIREAT", key, ms.to_string().as_bytes()]),
        }
    }

    fn marker(&mut self, marker: Marker) -> io::Result<()> {
        self.write(&[b"ECHO", marker.to_string().as_bytes()])?;
        // If the dump is killed, its reader must already have the begin marker.
        self.output.flush()
    }

    fn write(&mut self, words: &[&[u8]]) -> io::Result<()> {
        let mut command = BytesMut::new();
        encode(words, &mut command);
        self.output.write_all(&command)
    }
}

/// A row of JSON Lines, or one field of a hash within a row.
#[derive(Default, Serialize)]
struct JsonObject<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fields: Vec<JsonObject<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pxat: Option<i64>,
}

impl<'a> JsonObject<'a> {
    /// Creates a row that has no value yet.
    fn row(key: &'a [u8], deadline: Deadline) -> Self {
        let (key, key_base64) = text_or_base64(key);
        Self {
            key,
            key_base64,
            pxat: match deadline {
                Deadline::Never => None,
                Deadline::At(ms) => Some(ms),
            },
            ..Self::default()
        }
    }

    fn field([name, value]: &'a [Bytes; 2]) -> Self {
        let mut field = Self::row(name, Deadline::Never);
        (field.value, field.value_base64) = text_or_base64(value);
        field
    }

    fn write(&self, mut output: impl Write) -> io::Result<()> {
        serde_json::to_writer(&mut output, self)?;
        output.write_all(b"\n")
    }
}

fn text_or_base64(bytes: &[u8]) -> (Option<&str>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}
