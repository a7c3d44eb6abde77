//! Finds out which counter, set or hash a key holds, for commands that are meant for any type.

use bytes::Bytes;
use replica::Floor;
use replica::policies::register::Step;

use super::steps::Executed;
use super::{Asked, Asker};
use crate::backend::BoxFuture;
use crate::commands::errors::{self, although};
use crate::model::policies::{RecordReply, RecordResult, RecordStep, RecordSummary};
use crate::model::store::{
    ConflictPolicy, Operation, RecordProbe, Space, StoreAnswer, StoreRequest,
};
use crate::resp::reply::Reply;

/// A read of a key's record.
pub(in crate::commands) enum RecordRead {
    /// A read of the whole record, in a cluster that is not upgraded.
    Whole(Asked),
    Summary(BoxFuture<Result<Executed<RecordResult>, Reply>>),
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
        match asker.is_upgraded {
            true => Self::Summary(asker.record_steps(key, vec![RecordStep::Describe], floor)),
            false => Self::Whole(asker.ask_beside(key, Operation::Look, floor)),
        }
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
        match asker.is_upgraded && !asker.shared.backend.peek(Space::Types, key) {
            true => {
                let probe = asker.probe(key);
                (ask_string(Some(probe.clone())), Self::Probed(probe))
            }
            false => (ask_string(None), Self::start(asker, key)),
        }
    }

    /// Takes the record from the local replica if the reply to a whole read was dropped. See
    /// [`Asked::without_repeat`].
    pub(in crate::commands) fn without_repeat(self) -> Self {
        match self {
            Self::Whole(asked) => Self::Whole(asked.without_repeat()),
            other => other,
        }
    }

    /// Awaits a summary of the record, and the writes that the read observed.
    pub(in crate::commands) async fn summary(
        mut self,
        asker: &Asker,
        key: &Bytes,
    ) -> Result<(RecordSummary, Floor), Reply> {
        let mut summary = RecordSummary::default();
        if let Self::Probed(probe) = &self {
            if let Some(absence) = probe.absence() {
                asker.note(Space::Types, key, false, &absence.seen, &absence.stable);
                return Ok((summary, absence.seen.clone()));
            }
            self = Self::start(asker, key);
        }
        match self {
            Self::Summary(pending) => {
                let Executed { results, seen, .. } = pending.await?;
                match results[..] {
                    [Ok(RecordReply::Summary(summary))] => Ok((summary, seen)),
                    _ => Err(errors::mismatch()),
                }
            }
            Self::Whole(asked) => {
                let answer = asked.answer().await?;
                (summary.kinds, summary.counter) = match &answer {
                    StoreAnswer::Record { record, .. } => {
                        (record.contents().into(), record.counter)
                    }
                    _ => (asker.shared.backend.kinds(key), None),
                };
                Ok((summary, answer.seen().clone()))
            }
            Self::Probed(_) => Err(errors::mismatch()),
        }
    }

    /// Deletes the record that the read finds, after a string has been written over it.
    pub(in crate::commands) async fn remove(self, asker: &Asker, key: &Bytes) -> Result<(), Reply> {
        match self.summary(asker, key).await.map_err(record_remains)? {
            (record, seen) if record.kinds.has_record() => {
                remove_record(asker, key, seen).await.map(drop)
            }
            _ => Ok(()),
        }
    }
}

/// Deletes the writes in `seen` from a record, after a string has been written over it. Returns
/// what the delete has observed.
pub(in crate::commands) async fn remove_record(
    asker: &Asker,
    key: &Bytes,
    seen: Floor,
) -> Result<Floor, Reply> {
    remove_seen(asker, key, seen).await.map_err(record_remains)
}

/// Deletes the record that a string hides, so that it cannot reappear when the string goes. `seen`
/// comes from a completed read of the record.
///
/// The string must still exist after that read. Otherwise the record may be its replacement.
pub(in crate::commands) async fn remove_hidden(
    asker: &Asker,
    key: &Bytes,
    seen: Floor,
) -> Result<(), Reply> {
    let has_string = match asker.shared.backend.conflict() {
        ConflictPolicy::Hybrid | ConflictPolicy::Lamport if asker.is_upgraded => {
            let found = asker.string_steps(key, vec![Step::Exists], Floor::default(), None);
            found.await?.results.iter().any(|exists| exists.applied)
        }
        _ => !asker.get(key, None).values().await?.is_empty(),
    };
    if has_string {
        remove_seen(asker, key, seen).await?;
    }
    Ok(())
}

async fn remove_seen(asker: &Asker, key: &Bytes, seen: Floor) -> Result<Floor, Reply> {
    let request = StoreRequest::new(key.clone(), Operation::Drop).having_read(seen.context.clone());
    let removed = asker.send(request.at(asker.record_level()).after(seen));
    Ok(removed.written().await?.seen)
}

fn record_remains(error: Reply) -> Reply {
    let done = "the value was written, but a counter, set or hash may remain under the same key";
    although(error, done)
}
