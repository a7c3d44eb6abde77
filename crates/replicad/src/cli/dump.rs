//! `replicad dump`: writes what a cluster holds, in a form that `replicad load` reads.

mod output;

use bytes::Bytes;
use clap::Args;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use super::keys::Keys;
use super::{CliError, FileError, Format, Target, cannot, info};
use crate::client::{Client, ClientError, Value};
use crate::model::store::ConflictPolicy;
use crate::telemetry::logs::shown;
pub(super) use output::LeftOut;
use output::{Collection, Deadline, Kind, RowWriter};

/// Keys that are read at a time.
const BATCH_KEYS: usize = 256;

/// Members of a set, or fields of a hash, that are requested at a time.
const PAGE_ITEMS: &[u8] = b"1000";

/// How often a key is read if clients keep changing its type.
const ATTEMPTS: usize = 5;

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
    let keys = Keys::of_cluster(&options.target).await?;
    let output = BufWriter::new(io::stdout().lock());
    match dump_rows(&options.target, keys, options.format, output).await {
        Ok(left_out) if left_out == LeftOut::default() => Ok(ExitCode::SUCCESS),
        Ok(left_out) => Err(left_out.to_string().into()),
        // The program at the other end of the pipe has seen enough.
        Err(error) if error.downcast_ref().is_some_and(FileError::is_broken_pipe) => {
            Ok(ExitCode::SUCCESS)
        }
        Err(error) => Err(error),
    }
}

/// Writes what a quorum has of every key, and returns what the format cannot represent.
///
/// Skips a key that is deleted or expires during the dump. Holds the keys of one batch, and one
/// value or one piece of a collection, at a time.
pub(super) async fn dump_rows(
    target: &Target,
    mut keys: Keys,
    format: Format,
    output: impl Write,
) -> Result<LeftOut, CliError> {
    let mut client = target.connect().await?;
    let has_timestamps = info(&mut client, "conflict").await? == ConflictPolicy::Caller.as_str();
    let mut dump = Dump {
        rows: RowWriter::new(format, output, has_timestamps).map_err(cannot_write)?,
        target,
        client,
    };
    loop {
        let batch = keys.next(BATCH_KEYS).await?;
        if batch.is_empty() {
            return dump.rows.finish().map_err(cannot_write);
        }
        dump.batch(batch).await?;
    }
}

/// A dump in progress.
struct Dump<'a, W: Write> {
    target: &'a Target,
    client: Client,
    rows: RowWriter<W>,
}

/// A key that holds a counter, a set or a hash.
struct Typed {
    key: Bytes,
    /// `None` for a counter.
    kind: Option<Kind>,
}

impl<W: Write> Dump<'_, W> {
    /// Writes some keys. Reads a key again if its type changes between two reads.
    async fn batch(&mut self, mut keys: Vec<Bytes>) -> Result<(), CliError> {
        for _ in 0..ATTEMPTS {
            let others = self.strings(keys).await?;
            let typed = self.types_of(others).await?;
            keys = self.typed_values(typed).await?;
            if keys.is_empty() {
                return Ok(());
            }
        }
        Err(format!(
            "the key '{}' changed its type during each of {ATTEMPTS} reads; run the dump again",
            shown(&keys[0])
        )
        .into())
    }

    /// Writes the strings under some keys, and returns the keys that hold none.
    async fn strings(&mut self, keys: Vec<Bytes>) -> Result<Vec<Bytes>, CliError> {
        for key in &keys {
            self.client.queue(&[b"R.GET", key]);
            self.client.queue(&[b"PEXPIRETIME", key]);
        }
        let mut others = Vec::new();
        for key in keys {
            let reply = self.client.receive().await?.accepted()?;
            let Some(Value::Array(values)) = field(&reply, b"values") else {
                return Err(reply.unexpected("R.GET").into());
            };
            let timestamp = match field(&reply, b"timestamp") {
                Some(Value::Bytes(timestamp)) => Some(&timestamp[..]),
                _ => None,
            };
            match (&values[..], self.receive_deadline().await?) {
                ([], _) => others.push(key),
                (_, None) => {}
                ([Value::Bytes(value)], Some(deadline)) => {
                    let written = self.rows.string(&key, value, timestamp, deadline);
                    written.map_err(cannot_write)?;
                }
                (several, _) => self.rows.siblings(&key, several).map_err(cannot_write)?,
            }
        }
        Ok(others)
    }

    /// Returns the types of those keys that exist.
    async fn types_of(&mut self, keys: Vec<Bytes>) -> Result<Vec<Typed>, ClientError> {
        for key in &keys {
            self.client.queue(&[b"TYPE", key]);
        }
        let mut typed = Vec::new();
        for key in keys {
            let reply = self.client.receive().await?.accepted()?;
            let kind = match &reply {
                Value::Bytes(name) if name == "none" => continue,
                Value::Bytes(name) if name == "string" => None,
                Value::Bytes(name) if name == "set" => Some(Kind::Set),
                Value::Bytes(name) if name == "hash" => Some(Kind::Hash),
                _ => return Err(reply.unexpected("TYPE")),
            };
            typed.push(Typed { key, kind });
        }
        Ok(typed)
    }

    /// Writes counters, sets and hashes, and returns the keys that have another type by now.
    async fn typed_values(&mut self, keys: Vec<Typed>) -> Result<Vec<Bytes>, CliError> {
        for Typed { key, kind } in &keys {
            match *kind {
                Some(kind) => queue_page(&mut self.client, kind, key, b"0"),
                None => self.client.queue(&[b"GET", key]),
            }
            self.client.queue(&[b"PEXPIRETIME", key]);
        }
        let mut changed = Vec::new();
        for Typed { key, kind } in keys {
            let reply = self.client.receive().await?;
            let Some(deadline) = self.receive_deadline().await? else {
                continue;
            };
            match (kind, reply) {
                (_, Value::Error(why)) if why.starts_with("WRONGTYPE") => changed.push(key),
                (Some(kind), reply) => self.collection(kind, &key, reply, deadline).await?,
                (None, Value::Bytes(sum)) => match str::from_utf8(&sum).map(str::parse) {
                    Ok(Ok(sum)) => self
                        .rows
                        .counter(&key, sum, deadline)
                        .map_err(cannot_write)?,
                    _ => changed.push(key),
                },
                (None, Value::Null) => {}
                (None, other) => return Err(other.accepted()?.unexpected("GET").into()),
            }
        }
        Ok(changed)
    }

    /// Writes a set or a hash, given the reply with its first page.
    async fn collection(
        &mut self,
        kind: Kind,
        key: &[u8],
        mut reply: Value,
        deadline: Deadline,
    ) -> Result<(), CliError> {
        let mut collection = Collection::new(kind, key, deadline);
        // The replies for the following keys are waiting on the main connection.
        let mut pager = None;
        loop {
            let page = reply.accepted()?;
            let (cursor, words) = page.page().ok_or_else(|| page.unexpected(kind.scan()))?;
            let wants_more = self.rows.add(&mut collection, &words);
            if !wants_more.map_err(cannot_write)? || cursor == "0" {
                return self.rows.close(collection).map_err(cannot_write);
            }
            let pager = match &mut pager {
                Some(pager) => pager,
                None => pager.insert(self.target.connect().await?),
            };
            queue_page(pager, kind, key, &cursor);
            reply = pager.receive().await?;
        }
    }

    /// Receives a reply to `PEXPIRETIME`. Returns `None` if the key does not exist any more.
    async fn receive_deadline(&mut self) -> Result<Option<Deadline>, ClientError> {
        match self.client.receive().await? {
            Value::Integer(-2) => Ok(None),
            Value::Integer(-1) => Ok(Some(Deadline::Never)),
            Value::Integer(ms @ 0..) => Ok(Some(Deadline::At(ms))),
            other => Err(other.accepted()?.unexpected("PEXPIRETIME")),
        }
    }
}

fn queue_page(client: &mut Client, kind: Kind, key: &[u8], cursor: &[u8]) {
    client.queue(&[kind.scan().as_bytes(), key, cursor, b"COUNT", PAGE_ITEMS]);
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

fn cannot_write(cause: io::Error) -> CliError {
    cannot("write to", "standard output")(cause)
}
