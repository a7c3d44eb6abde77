//! `replicad dump`: writes what a cluster holds, in a form that `replicad load` reads.

mod output;

use bytes::Bytes;
use clap::Args;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use super::keys::Keys;
use super::{CliError, Format, Target, info};
use crate::client::{Client, Value};
use crate::commands::read_command;
use crate::model::store::ConflictPolicy;
use crate::telemetry::logs::shown;
pub(super) use output::LeftOut;
use output::{Output, RowWriter};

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
