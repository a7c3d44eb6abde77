//! `replicad dump`: writes what a cluster holds, in a form that `replicad load` reads.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Bytes, BytesMut};
use clap::Args;
use replica::Floor;
use serde::Serialize;
use std::fmt;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use super::keys::Keys;
use super::markers::Marker;
use super::{CliError, Format, Target, info, tsv};
use crate::client::{Client, Value, encode};
use crate::commands::{context_text, read_command};
use crate::model::store::ConflictPolicy;
use crate::telemetry::logs::shown;

/// Keys that are read at a time.
const BATCH_KEYS: usize = 256;

#[derive(Debug, Args)]
pub(super) struct DumpOptions {
    /// Output format. Only `commands` can represent all data.
    #[arg(long, value_enum, default_value = "tsv")]
    format: Format,
    #[command(flatten)]
    target: Target,
}

/// What a format has no form for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LeftOut {
    pub(super) counters: u64,
    pub(super) sets: u64,
    /// Keys with several concurrent values.
    pub(super) siblings: u64,
    /// Those that callers gave, which decide there.
    pub(super) timestamps: u64,
}

/// The exit status is that of a failure also if something was left out.
pub(super) async fn dump(options: &DumpOptions) -> Result<ExitCode, CliError> {
    let client = options.target.connect().await?;
    let keys = Keys::of_cluster(&options.target).await?;
    let output = BufWriter::new(io::stdout().lock());
    match dump_rows(client, keys, options.format, output).await {
        Ok(left_out) if left_out == LeftOut::default() => Ok(ExitCode::SUCCESS),
        Ok(left_out) => Err(CliError::Other(left_out.to_string())),
        // The program at the other end of the pipe has seen enough.
        Err(CliError::File { cause, .. }) if cause.kind() == io::ErrorKind::BrokenPipe => {
            Ok(ExitCode::SUCCESS)
        }
        Err(error) => Err(error),
    }
}

/// Writes what a quorum has of every key, and returns what the format has no form for. A key that is deleted on the way is
/// passed over. Holds the keys of a batch and one value at a time.
pub(super) async fn dump_rows(
    mut client: Client,
    mut keys: Keys,
    format: Format,
    output: impl Write,
) -> Result<LeftOut, CliError> {
    let conflict = info(&mut client, "conflict").await?;
    let mut rows = RowWriter {
        output: Output::new(format, output).map_err(cannot_write)?,
        has_timestamps: conflict == ConflictPolicy::Caller.as_str(),
        left_out: LeftOut::default(),
    };
    loop {
        let batch = keys.next(BATCH_KEYS).await?;
        if batch.is_empty() {
            rows.output.finish().map_err(cannot_write)?;
            return Ok(rows.left_out);
        }
        let others = dump_strings(&mut client, batch, &mut rows).await?;
        dump_types(&mut client, others, &mut rows).await?;
    }
}

/// Writes the strings under some keys, and returns the keys that hold none.
async fn dump_strings<W: Write>(
    client: &mut Client,
    keys: Vec<Bytes>,
    rows: &mut RowWriter<W>,
) -> Result<Vec<Bytes>, CliError> {
    for key in &keys {
        client.queue(&[b"R.GET", key]);
    }
    let mut others = Vec::new();
    for key in keys {
        let reply = client.receive().await?.accepted()?;
        let unexpected = || reply.unexpected("R.GET");
        match field(&reply, b"values").ok_or_else(unexpected)? {
            Value::Array(values) => match &values[..] {
                [] => others.push(key),
                [Value::Bytes(value)] => {
                    let timestamp = match field(&reply, b"timestamp") {
                        Some(Value::Bytes(timestamp)) => Some(&timestamp[..]),
                        _ => None,
                    };
                    let written = rows.string(&key, value, timestamp);
                    written.map_err(cannot_write)?;
                }
                several => rows.siblings(&key, several).map_err(cannot_write)?,
            },
            _ => return Err(unexpected().into()),
        }
    }
    Ok(others)
}

/// Writes the counters and sets under some keys: of each what its type says.
async fn dump_types<W: Write>(
    client: &mut Client,
    keys: Vec<Bytes>,
    rows: &mut RowWriter<W>,
) -> Result<(), CliError> {
    for key in &keys {
        client.queue(&[b"TYPE", key]);
    }
    let mut typed = Vec::new();
    for key in keys {
        let reply = client.receive().await?.accepted()?;
        let command = match &reply {
            Value::Bytes(name) if &name[..] == b"none" => continue,
            Value::Bytes(name) => read_command(name),
            _ => None,
        };
        typed.push((key, command.ok_or_else(|| reply.unexpected("TYPE"))?));
    }
    for (key, command) in &typed {
        client.queue(&[command.as_bytes(), key]);
    }
    for (key, _) in typed {
        let written = match client.receive().await?.accepted()? {
            Value::Bytes(sum) => match str::from_utf8(&sum).map(str::parse) {
                Ok(Ok(sum)) => rows.counter(&key, sum),
                _ => return Err(replaced(&key)),
            },
            Value::Array(members) => rows.set(&key, &members),
            Value::Null => Ok(()),
            other => return Err(other.unexpected("GET or SMEMBERS").into()),
        };
        written.map_err(cannot_write)?;
    }
    Ok(())
}

/// A field of a map.
fn field<'a>(reply: &'a Value, name: &[u8]) -> Option<&'a Value> {
    let Value::Array(fields) = reply else {
        return None;
    };
    let (pairs, _) = fields.as_chunks::<2>();
    let named = |[field, _]: &&[Value; 2]| matches!(field, Value::Bytes(field) if field == name);
    pairs.iter().find(named).map(|[_, value]| value)
}

fn replaced(key: &[u8]) -> CliError {
    let key = shown(key);
    CliError::Other(format!(
        "the counter '{key}' was replaced by a string during the dump; run the dump again"
    ))
}

fn cannot_write(cause: io::Error) -> CliError {
    CliError::File {
        action: "write to",
        path: "standard output".into(),
        cause,
    }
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
struct RowWriter<W: Write> {
    output: Output<W>,
    /// Whether the timestamps of strings are their callers'.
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
    fn string(&mut self, key: &[u8], value: &[u8], timestamp: Option<&[u8]>) -> io::Result<()> {
        let timestamp = timestamp.filter(|_| self.has_timestamps);
        if let (Output::Commands(output), Some(timestamp)) = (&mut self.output, timestamp) {
            return output.command(&[b"R.PUT", key, value, b"TIMESTAMP", timestamp]);
        }
        self.left_out.timestamps += u64::from(timestamp.is_some());
        self.output.row(key, value)
    }

    /// Each as a write that has seen nothing, and so replaces none of the others.
    fn siblings(&mut self, key: &[u8], values: &[Value]) -> io::Result<()> {
        let Output::Commands(output) = &mut self.output else {
            self.left_out.siblings += 1;
            return Ok(());
        };
        let nothing = context_text(key, &Floor::default());
        bytes_of(values).try_for_each(|value| {
            output.command(&[b"R.SET", key, value, b"CONTEXT", nothing.as_bytes()])
        })
    }

    fn counter(&mut self, key: &[u8], sum: i64) -> io::Result<()> {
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

    fn set(&mut self, key: &[u8], members: &[Value]) -> io::Result<()> {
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
    fn new(format: Format, output: W) -> io::Result<Self> {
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

    fn finish(self) -> io::Result<()> {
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
