//! Finds out which counter, set or hash a key holds, for commands that are meant for any type.

use bytes::Bytes;
use replica::api::Floor;
use replica::policies::register::Step;

use super::Asker;
use super::steps::{Executed, Pending};
use crate::commands::errors::{self, although};
use crate::model::now_ms;
use crate::model::policies::{RecordReply, RecordResult, RecordStep, RecordSummary};
use crate::model::store::{Operation, RecordProbe, Space, StoreRequest, has_string_steps};
use crate::resp::reply::Reply;

/// How far the clock of a key's coordinator is assumed to be ahead of this node's at most.
const MAX_SKEW_MS: u64 = 2_000;

/// How often one command deletes a hidden record to which concurrent commands still write.
const MAX_REMOVALS: usize = 4;

/// Whether the writes that a read of a record has found precede the key's string.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::commands) enum Age {
    Older,
    Unknown,
    /// The string goes by itself at this Unix time. Its absence then no longer shows that another
    /// client has replaced it, and the writes count as older.
    UnknownUntil(u64),
}

impl Age {
    fn is_older(self) -> bool {
        match self {
            Self::Older => true,
            Self::Unknown => false,
            Self::UnknownUntil(end_ms) => end_ms.saturating_sub(MAX_SKEW_MS) <= now_ms(),
        }
    }
}

/// A read of a key's record.
pub(in crate::commands) enum RecordRead {
    Summary(Pending<RecordResult>),
    /// The read of the key's string reports whether the record must be read at all.
    Probed(RecordProbe),
}

impl RecordRead {
    /// Starts a read at the connection's level.
    pub(in crate::commands) fn start(asker: &Asker, key: &Bytes) -> Self {
        Self::after(asker, key, Floor::default())
    }

    /// Starts a read that observes `floor`.
    pub(in crate::commands) fn after(asker: &Asker, key: &Bytes, floor: Floor) -> Self {
        Self::Summary(describe(asker, key, floor))
    }

    /// Starts a request for the key's string with `ask_string`, together with a read of the record.
    ///
    /// If the local replica has no record, a probe on that request replaces the read. The
    /// caller must therefore await the string first.
    pub(in crate::commands) fn beside<T>(
        asker: &Asker,
        key: &Bytes,
        ask_string: impl FnOnce(Option<RecordProbe>) -> T,
    ) -> (T, Self) {
        if !asker.shared.backend.peek(Space::Types, key) {
            let probe = asker.probe(key);
            (ask_string(Some(probe.clone())), Self::Probed(probe))
        } else {
            (ask_string(None), Self::start(asker, key))
        }
    }

    /// Returns whether each replica that replied for the string had no record at that instant.
    pub(in crate::commands) fn is_ruled_out(&self) -> bool {
        matches!(self, Self::Probed(probe) if probe.absence().is_some())
    }

    /// Awaits a summary of the record, and the writes that the read observed.
    pub(in crate::commands) async fn summary(
        self,
        asker: &Asker,
        key: &Bytes,
    ) -> Result<(RecordSummary, Floor), Reply> {
        let pending = match self {
            Self::Summary(pending) => pending,
            Self::Probed(probe) => {
                if let Some(absence) = probe.absence() {
                    asker.note(Space::Types, key, false, &absence.seen, &absence.stable);
                    return Ok((RecordSummary::default(), absence.seen.clone()));
                }
                describe(asker, key, Floor::default())
            }
        };
        let Executed { results, seen, .. } = pending.await?;
        match results[..] {
            [Ok(RecordReply::Summary(summary))] => Ok((summary, seen)),
            _ => Err(errors::mismatch()),
        }
    }

    /// Deletes the record that the read finds, after a string has been written over it.
    pub(in crate::commands) async fn remove(
        self,
        asker: &Asker,
        key: &Bytes,
        age: Age,
    ) -> Result<(), Reply> {
        let (record, seen) = self.summary(asker, key).await.map_err(record_remains)?;
        if record.kinds.has_record() {
            remove_hidden(asker, key, seen, age)
                .await
                .map_err(record_remains)?;
        }
        Ok(())
    }
}

fn describe(asker: &Asker, key: &Bytes, floor: Floor) -> Pending<RecordResult> {
    asker.record_steps(key, vec![RecordStep::Describe], floor)
}

/// Deletes the record that a string hides, so that it cannot reappear when the string goes. `seen`
/// comes from a completed read of the record. Returns the writes that were observed.
///
/// Another client may be replacing the string with a new record. So only writes are deleted that
/// are older than the string, or that were read before the string was found again.
pub(in crate::commands) async fn remove_hidden(
    asker: &Asker,
    key: &Bytes,
    mut seen: Floor,
    mut age: Age,
) -> Result<Floor, Reply> {
    let backend = &asker.shared.backend;
    for _ in 0..MAX_REMOVALS {
        if age != Age::Older && !has_string(asker, key).await? && !age.is_older() {
            break;
        }
        let drop =
            StoreRequest::new(key.clone(), Operation::Drop).having_read(seen.context.clone());
        let drop = asker.send(drop.at(asker.record_level()).after(seen));
        seen = drop.written().await?.seen;
        if backend.owns(key) && !backend.peek(Space::Types, key) {
            break;
        }
        // A concurrent increment keeps its writer's whole total.
        let (rest, later) = RecordRead::after(asker, key, seen)
            .summary(asker, key)
            .await?;
        seen = later;
        age = Age::Unknown;
        if !rest.kinds.has_record() {
            break;
        }
    }
    Ok(seen)
}

async fn has_string(asker: &Asker, key: &Bytes) -> Result<bool, Reply> {
    if has_string_steps(asker.shared.backend.conflict()) {
        let found = asker.string_steps(key, vec![Step::Exists], Floor::default(), None);
        return Ok(found.await?.results.iter().any(|exists| exists.applied));
    }
    Ok(!asker.get(key, None).values().await?.is_empty())
}

pub(in crate::commands) fn record_remains(error: Reply) -> Reply {
    let done = "the value was written, but a counter, set or hash may remain under the same key";
    although(error, done)
}
