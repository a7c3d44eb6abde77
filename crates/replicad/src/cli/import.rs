//! `replicad import`: copies the keys of a running Redis server into a cluster.
//!
//! Each batch of keys is read from the source and from the cluster, and only the differences are
//! written. Repeating a batch, or the whole import, is therefore safe.

mod entry;
mod server;
mod source;
mod writing;

use bytes::Bytes;
use clap::Args;
use indicatif::ProgressBar;
use std::process::ExitCode;
use std::time::Instant;

use super::patience::{Patience, STALL_SECONDS};
use super::table::escaped;
use super::{CliError, Target, info, limit, say, styled};
use entry::{Found, Limits, Reader};
use server::{Server, ServerError};
use source::SourceOptions;
use writing::Outcome;

/// The most keys that are read and written together.
const BATCH_KEYS: usize = 256;

/// The most memory that the keys of one batch take in the source, unless the batch has one key.
const BATCH_BYTES: u64 = 16 << 20;

/// The most bytes of a key that are printed.
const SHOWN_KEY_BYTES: usize = 256;

#[derive(Debug, Args)]
pub(super) struct ImportOptions {
    #[command(flatten)]
    source: SourceOptions,
    /// Overwrite the keys that have another value or deadline in the cluster.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    target: Target,
}

struct Import {
    source: Reader,
    cluster: Reader,
    replaces: bool,
    bar: ProgressBar,
    copied: u64,
    present: u64,
    skipped: u64,
}

pub(super) async fn import(options: &ImportOptions) -> Result<ExitCode, CliError> {
    let started = Instant::now();
    let (mut source, keys) = source::connect(&options.source).await?;
    options.source.check_link(&mut source).await?;
    let (cluster, limits) = connect(&options.target).await?;
    let bar = styled(
        ProgressBar::new(keys),
        "{wide_bar} {pos} of {len} keys, {eta} left",
    );
    let mut import = Import {
        source: Reader::new(source, limits).await?,
        cluster: Reader::new(cluster, limits).await?,
        replaces: options.replace,
        bar,
        copied: 0,
        present: 0,
        skipped: 0,
    };
    let result = import.run(&options.source).await;
    import.bar.finish_and_clear();
    say(format_args!(
        "{} keys copied, {} already present, {} skipped in {:.2} s",
        import.copied,
        import.present,
        import.skipped,
        started.elapsed().as_secs_f64()
    ))?;
    match result {
        Ok(()) if import.skipped == 0 => Ok(ExitCode::SUCCESS),
        Ok(()) => Ok(ExitCode::FAILURE),
        Err(error) => Err(format!(
            "{error}\nthe import is incomplete; run it again to copy the remaining keys"
        )
        .into()),
    }
}

/// Connects to a cluster that can store everything that an import writes.
async fn connect(target: &Target) -> Result<(Server, Limits), CliError> {
    let refused = |problem| format!("cannot import into this cluster: {problem}");
    let mut client = (target.connect().await).map_err(|error| refused(error.to_string()))?;
    let state = info(&mut client, "state").await?;
    let conflict = info(&mut client, "conflict").await?;
    let problem = match (&*state, &*conflict) {
        ("up", "hybrid" | "lamport") => None,
        ("up", _) => Some(format!(
            "store.conflict is {conflict}, and must be hybrid or lamport"
        )),
        ("waiting", _) => {
            Some("the node is loading its store, or waits for `replicad bootstrap`".into())
        }
        _ => Some(format!("the node's state is {state}")),
    };
    if let Some(problem) = problem {
        return Err(refused(problem).into());
    }
    let limits = Limits {
        key_bytes: limit(&mut client, "max_key_bytes").await?,
        value_bytes: limit(&mut client, "max_value_bytes").await?,
        collection_bytes: limit(&mut client, "max_collection_bytes").await?,
    };
    Ok((Server::new("the cluster".into(), client), limits))
}

impl Import {
    async fn run(&mut self, options: &SourceOptions) -> Result<(), ServerError> {
        let mut cursor = Bytes::from_static(b"0");
        loop {
            let server = &mut self.source.server;
            let reply = server.scan(&[b"SCAN"], &cursor).await?;
            let (next, mut keys) = reply.page().ok_or_else(|| server.unexpected(&reply))?;
            keys.sort();
            keys.dedup();
            let sizes = self.source.estimate_sizes(&keys).await?;
            for batch in batches(&keys, &sizes) {
                for large in self.copy_with_retries(batch).await? {
                    self.copy_with_retries(&[large]).await?;
                }
            }
            cursor = next;
            if cursor == "0" {
                // The link may have gone down during the import.
                return options.check_link(&mut self.source.server).await;
            }
        }
    }

    /// Copies a batch and counts the outcomes. Returns the keys that need a batch of their own.
    async fn copy_with_retries(&mut self, keys: &[Bytes]) -> Result<Vec<Bytes>, ServerError> {
        // The stall timeout starts at the first failure, because one attempt at a large key can
        // exceed it.
        let mut patience = None;
        let outcomes = loop {
            let error = match self.copy(keys).await {
                Err(error) if error.is_transient() => error,
                result => break result?,
            };
            let patience = patience.get_or_insert_with(|| Patience::new(STALL_SECONDS));
            if !patience.wait().await {
                return Err(error);
            }
        };
        let mut large = Vec::new();
        for (key, outcome) in keys.iter().zip(outcomes) {
            self.bar.inc(u64::from(!matches!(outcome, Outcome::Large)));
            match outcome {
                Outcome::Copied => self.copied += 1,
                Outcome::Present => self.present += 1,
                Outcome::Skipped(reason) => self.skip(key, &reason),
                Outcome::Large => large.push(key.clone()),
                Outcome::Gone => {}
            }
        }
        Ok(large)
    }

    async fn copy(&mut self, keys: &[Bytes]) -> Result<Vec<Outcome>, ServerError> {
        let new = self.source.read(keys).await?;
        let old: Vec<Found> = self.cluster.read(keys).await?;
        let server = &mut self.cluster.server;
        writing::write(server, keys, &new, &old, self.cluster.limits, self.replaces).await
    }

    #[expect(clippy::print_stderr, reason = "skipped keys are reported to the user")]
    fn skip(&mut self, key: &[u8], reason: &str) {
        self.skipped += 1;
        let chunks = key[..key.len().min(SHOWN_KEY_BYTES)].utf8_chunks();
        let shown: String = chunks
            .map(|it| {
                format!(
                    "{}{}",
                    it.valid().escape_debug(),
                    it.invalid().escape_ascii()
                )
            })
            .collect();
        let more = if key.len() > SHOWN_KEY_BYTES {
            "..."
        } else {
            ""
        };
        let reason = escaped(reason);
        self.bar
            .suspend(|| eprintln!("skipped \"{shown}\"{more}: {reason}"));
    }
}

/// Splits the keys into batches within [`BATCH_KEYS`] and [`BATCH_BYTES`].
fn batches<'k>(keys: &'k [Bytes], sizes: &[u64]) -> Vec<&'k [Bytes]> {
    let mut batches = Vec::new();
    let mut start = 0;
    let mut bytes = 0_u64;
    for (at, &size) in sizes.iter().enumerate() {
        bytes = bytes.saturating_add(size);
        if at > start && (bytes > BATCH_BYTES || at - start == BATCH_KEYS) {
            batches.push(&keys[start..at]);
            start = at;
            bytes = size;
        }
    }
    if start < keys.len() {
        batches.push(&keys[start..]);
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_cover_all_keys_within_both_limits() {
        let half = BATCH_BYTES / 2;
        let cases: [(&[u64], &[usize]); 4] = [
            (&[], &[]),
            (&[0; BATCH_KEYS + 1], &[BATCH_KEYS, 1]),
            (&[half, half, 1, half], &[2, 2]),
            (&[u64::MAX, 1, u64::MAX], &[1, 1, 1]),
        ];
        for (sizes, lengths) in cases {
            let keys = Vec::from_iter((0..sizes.len()).map(|n| Bytes::from(n.to_string())));
            let batches = batches(&keys, sizes);
            assert_eq!(batches.concat(), keys);
            assert_eq!(Vec::from_iter(batches.iter().map(|it| it.len())), lengths);
        }
    }
}
