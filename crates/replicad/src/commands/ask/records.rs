//! Finds out which counter, set or hash a key holds, for commands that are meant for any type.

use bytes::Bytes;
use replica::Floor;

use super::steps::Executed;
use super::{Asked, Asker};
use crate::backend::BoxFuture;
use crate::commands::errors::{self, although};
use crate::model::policies::{RecordReply, RecordResult, RecordStep, RecordSummary};
use crate::model::store::{Operation, RecordProbe, Space, StoreAnswer};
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
            (record, seen) if record.kinds.has_record() => remove_record(asker, key, seen).await,
            _ => Ok(()),
        }
    }
}

/// Deletes a record, including the writes in `seen`, after a string has been written over it.
pub(in crate::commands) async fn remove_record(
    asker: &Asker,
    key: &Bytes,
    seen: Floor,
) -> Result<(), Reply> {
    let removed = asker.ask_beside(key, Operation::Drop, seen).written().await;
    removed.map(drop).map_err(record_remains)
}

fn record_remains(error: Reply) -> Reply {
    let done = "the value was written, but a counter, set or hash may remain under the same key";
    although(error, done)
}
