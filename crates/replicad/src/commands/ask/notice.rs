//! Tells readers that a transaction is replacing a key's string with a counter, a set or a hash.
//!
//! Such a transaction must delete the string first, because a concurrent command may delete
//! whatever a string hides. Until it has written the record, it keeps a *notice* under another key.
//! A read that finds neither value waits for that notice to go. The notice is only a hint, so its
//! failures are ignored, and older nodes need not know it.

use bytes::Bytes;
use replica::Floor;
use replica::policies::register::{DeadlineCondition, Expiry};
use std::time::{Duration, Instant};
use twox_hash::XxHash3_64;

use super::Asker;
use super::records::RecordRead;
use crate::model::policies::RecordStep;

/// The start of a notice's key. It is not UTF-8, and the nodes of a cluster must agree on it.
const PREFIX: &[u8] = b"\xff\0retype\0";

/// The time for which the notice of a failed transaction lasts.
const LIFETIME_MS: u64 = 2_000;

pub(in crate::commands) struct Notice {
    key: Bytes,
    seen: Floor,
}

impl Notice {
    pub(in crate::commands) async fn post(asker: &Asker, key: &Bytes) -> Option<Self> {
        let key = key_of_notice(key);
        let expiry = Expiry::After(LIFETIME_MS);
        let condition = DeadlineCondition::Always;
        let steps = vec![
            RecordStep::SetAdd(vec![Bytes::new()]),
            RecordStep::SetDeadline { expiry, condition },
        ];
        let posted = asker.record_steps(&key, steps, Floor::default()).await;
        let seen = posted.ok()?.seen;
        Some(Self { key, seen })
    }

    pub(in crate::commands) async fn remove(self, asker: &Asker) {
        let removal = asker.record_steps(&self.key, vec![RecordStep::Delete], self.seen);
        let _expires_anyway = removal.await;
    }
}

/// Waits until `key` has no notice.
pub(super) async fn await_replacement(asker: &Asker, key: &Bytes) {
    let key = key_of_notice(key);
    let started = Instant::now();
    while started.elapsed() < Duration::from_millis(LIFETIME_MS) {
        let notice = RecordRead::start(asker, &key).summary(asker, &key).await;
        if !notice.is_ok_and(|(it, _)| it.kinds.has_record()) {
            return;
        }
        if tokio::runtime::Handle::try_current().is_ok() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

pub(in crate::commands) fn is_notice(key: &[u8]) -> bool {
    key.len() == PREFIX.len() + size_of::<u64>() && key.starts_with(PREFIX)
}

fn key_of_notice(key: &[u8]) -> Bytes {
    let hash = XxHash3_64::oneshot(key);
    [PREFIX, &hash.to_le_bytes()].concat().into()
}
