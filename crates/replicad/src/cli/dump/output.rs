//! Writes the keys of a dump in one of the formats, and counts those that the format cannot hold.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::BytesMut;
use replica::Floor;
use serde::Serialize;
use std::fmt;
use std::io::{self, Write};

use crate::cli::markers::Marker;
use crate::cli::{Format, tsv};
use crate::client::{Value, encode};
use crate::commands::context_text;

/// What a format has no form for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::cli) struct LeftOut {
    pub(in crate::cli) counters: u64,
    pub(in crate::cli) sets: u64,
    /// Keys with several concurrent values.
    pub(in crate::cli) siblings: u64,
    /// Those that callers gave, which decide there.
    pub(in crate::cli) timestamps: u64,
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            counters,
            sets,
            siblings,
            timestamps,
        } = self;
        let all = [
            ("counters", counters),
            ("sets", sets),
            ("keys with siblings", siblings),
            ("timestamps", timestamps),
        ];
        let some = all.iter().filter(|(_, count)| **count > 0);
        let some: Vec<String> = some
            .map(|(name, count)| format!("{name}: {count}"))
            .collect();
        write!(
            f,
            "the dump omits data that this format cannot represent: {}; use --format commands to \
             export everything",
            some.join(", ")
        )
    }
}

/// Writes rows, and counts what has no form.
pub(super) struct RowWriter<W: Write> {
    pub(super) output: Output<W>,
    /// Whether the timestamps of strings are their callers'.
    pub(super) has_timestamps: bool,
    pub(super) left_out: LeftOut,
}

pub(super) enum Output<W: Write> {
    Tsv(Box<tsv::Writer<W>>),
    Jsonl(W),
    Commands(CommandWriter<W>),
}

/// Writes commands as clients send them, and counts them for the end marker.
pub(super) struct CommandWriter<W> {
    output: W,
    commands: u64,
}

impl<W: Write> RowWriter<W> {
    pub(super) fn string(
        &mut self,
        key: &[u8],
        value: &[u8],
        timestamp: Option<&[u8]>,
    ) -> io::Result<()> {
        let timestamp = timestamp.filter(|_| self.has_timestamps);
        if let (Output::Commands(output), Some(timestamp)) = (&mut self.output, timestamp) {
            return output.command(&[b"R.PUT", key, value, b"TIMESTAMP", timestamp]);
        }
        self.left_out.timestamps += u64::from(timestamp.is_some());
        self.output.row(key, value)
    }

    /// Each as a write that has seen nothing, and so replaces none of the others.
    pub(super) fn siblings(&mut self, key: &[u8], values: &[Value]) -> io::Result<()> {
        let Output::Commands(output) = &mut self.output else {
            self.left_out.siblings += 1;
            return Ok(());
        };
        let nothing = context_text(key, &Floor::default());
        bytes_of(values).try_for_each(|value| {
            output.command(&[b"R.SET", key, value, b"CONTEXT", nothing.as_bytes()])
        })
    }

    pub(super) fn counter(&mut self, key: &[u8], sum: i64) -> io::Result<()> {
        let Output::Commands(output) = &mut self.output else {
            self.left_out.counters += 1;
            return Ok(());
        };
        if sum != 0 {
            return output.command(&[b"INCRBY", key, sum.to_string().as_bytes()]);
        }
        // Adding 0 makes no counter.
        output.command(&[b"INCR", key])?;
        output.command(&[b"DECR", key])
    }

    pub(super) fn set(&mut self, key: &[u8], members: &[Value]) -> io::Result<()> {
        let Output::Commands(output) = &mut self.output else {
            self.left_out.sets += 1;
            return Ok(());
        };
        let words: Vec<&[u8]> = [b"SADD", key]
            .into_iter()
            .chain(bytes_of(members))
            .collect();
        match words.len() {
            // It was emptied on the way.
            2 => Ok(()),
            _ => output.command(&words),
        }
    }
}

fn bytes_of(values: &[Value]) -> impl Iterator<Item = &[u8]> {
    values.iter().filter_map(|value| match value {
        Value::Bytes(bytes) => Some(&bytes[..]),
        _ => None,
    })
}

impl<W: Write> CommandWriter<W> {
    fn command(&mut self, words: &[&[u8]]) -> io::Result<()> {
        self.commands += 1;
        self.write(words)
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

impl<W: Write> Output<W> {
    pub(super) fn new(format: Format, output: W) -> io::Result<Self> {
        Ok(match format {
            Format::Tsv => Self::Tsv(Box::new(tsv::Writer::new(output))),
            Format::Jsonl => Self::Jsonl(output),
            Format::Commands => {
                let mut writer = CommandWriter {
                    output,
                    commands: 0,
                };
                writer.marker(Marker::Begin)?;
                Self::Commands(writer)
            }
        })
    }

    /// Writes a key and its value.
    fn row(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        match self {
            Self::Tsv(writer) => writer.row(key, value),
            Self::Jsonl(output) => {
                serde_json::to_writer(&mut *output, &JsonRow::new(key, value))?;
                output.write_all(b"\n")
            }
            Self::Commands(output) => output.command(&[b"SET", key, value]),
        }
    }

    pub(super) fn finish(self) -> io::Result<()> {
        match self {
            Self::Tsv(mut writer) => writer.flush(),
            Self::Jsonl(mut output) => output.flush(),
            Self::Commands(mut writer) => writer.marker(Marker::End(writer.commands)),
        }
    }
}

#[derive(Default, Serialize)]
struct JsonRow<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl<'a> JsonRow<'a> {
    fn new(key: &'a [u8], value: &'a [u8]) -> Self {
        let (key, key_base64) = text_or_base64(key);
        let (value, value_base64) = text_or_base64(value);
        Self {
            key,
            key_base64,
            value,
            value_base64,
        }
    }
}

fn text_or_base64(bytes: &[u8]) -> (Option<&str>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}
