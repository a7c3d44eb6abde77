//! Keeps a key visible while a transaction replaces its string with a counter, a set or a hash.
//!
//! The transaction writes a *draft* of the new record, deletes the string, and then replaces the
//! draft with the record itself. The draft only serves reads. It cannot be the record, because a
//! concurrent command may delete whatever a string hides. A write waits for the record, which
//! would otherwise undo it.

use bytes::Bytes;
use replica::Floor;
use replica::policies::register::{DeadlineCondition, Expiry};
use std::time::{Duration, Instant};

use super::Asker;
use super::records::RecordRead;
use crate::model::policies::{RecordStep, RecordSummary};
use crate::resp::reply::Reply;

/// Marks a draft. It is an arbitrary time that never comes.
const DEADLINE_MS: u64 = 9_223_371_590_417_268_353;

/// The time after which a draft counts as that of a failed transaction.
const PATIENCE: Duration = Duration::from_secs(2);

pub(in crate::commands) fn is_draft(record: &RecordSummary) -> bool {
    record.deadline_ms == Some(DEADLINE_MS)
}

/// Returns the steps that write a draft of the result of `steps`. A record with a deadline gets no
/// draft, because a failure would leave the key without that deadline.
pub(in crate::commands) fn draft_of(steps: &[RecordStep]) -> Option<Vec<RecordStep>> {
    let writes = steps.iter().filter(|it| it.mode() != replica::Mode::Read);
    let mut writes: Vec<_> = writes.cloned().collect();
    let expires = |step: &RecordStep| matches!(step, RecordStep::SetDeadline { .. });
    if writes.iter().any(expires) || writes.iter().all(|it| *it == RecordStep::Delete) {
        return None;
    }
    writes.push(set_deadline(Expiry::At(DEADLINE_MS)));
    Some(writes)
}

/// Waits until the record of `key` is no draft. The draft of a failed transaction becomes the
/// record.
pub(in crate::commands) async fn await_record(
    asker: &Asker,
    key: &Bytes,
    mut seen: Floor,
) -> Result<Floor, Reply> {
    let started = Instant::now();
    while started.elapsed() < PATIENCE {
        if tokio::runtime::Handle::try_current().is_ok() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let read = RecordRead::after(asker, key, seen);
        let (record, later) = read.summary(asker, key).await?;
        if !is_draft(&record) {
            return Ok(later);
        }
        seen = later;
    }
    let adopted = asker.record_steps(key, vec![set_deadline(Expiry::Never)], seen);
    Ok(adopted.await?.seen)
}

const fn set_deadline(expiry: Expiry) -> RecordStep {
    let condition = DeadlineCondition::Always;
    RecordStep::SetDeadline { expiry, condition }
}
