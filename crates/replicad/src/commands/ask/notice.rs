//! Tells readers that a transaction is replacing a key's string with a counter, a set or a hash.
//!
//! Such a transaction must delete the string first, because a concurrent command may delete
//! whatever a string hides. Until it has written the record, it keeps a *notice* under another key.
//! A read that finds neither value tries again while that notice exists. The notice is only a
//! hint, so its failures are ignored.

use bytes::Bytes;
use replica::api::Floor;
use replica::policies::register::{DeadlineCondition, Expiry};
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};
use twox_hash::XxHash3_64;

use super::Asker;
use super::records::RecordRead;
use crate::model::policies::RecordStep;
use crate::model::store::Space;

/// The start of a notice's key. It is not UTF-8, and the nodes of a cluster must agree on it.
const PREFIX: &[u8] = b"\xff\0retype\0";

/// The time for which the notice of a failed transaction lasts.
const LIFETIME_MS: u64 = 2_000;

/// One member of the set that a key's transactions share.
pub(in crate::commands) struct Notice {
    asker: Asker,
    key: Bytes,
    member: Bytes,
    seen: Floor,
}

impl Notice {
    pub(in crate::commands) async fn post(asker: &Asker, key: &Bytes) -> Option<Self> {
        let key = key_of_notice(asker, key);
        let mut asker = asker.clone();
        asker.has_read = false;
        let member = Bytes::copy_from_slice(&RandomState::new().hash_one(()).to_le_bytes());
        let steps = vec![
            RecordStep::SetAdd(vec![member.clone()]),
            RecordStep::SetDeadline {
                expiry: Expiry::After(LIFETIME_MS),
                condition: DeadlineCondition::Always,
            },
        ];
        let posted = asker.record_steps(&key, steps, Floor::default()).await;
        Some(Self {
            seen: posted.ok()?.seen,
            asker,
            key,
            member,
        })
    }

    pub(in crate::commands) async fn remove(self) {
        let steps = vec![RecordStep::SetRemove(vec![self.member])];
        let _expires_anyway = self.asker.record_steps(&self.key, steps, self.seen).await;
    }
}

/// The time that one read has waited for notices.
#[derive(Default)]
pub(super) struct Wait(Option<Instant>);

impl Wait {
    /// Pauses if `key` has a notice, and returns whether it did. The notice of a failed transaction
    /// lasts while later ones renew the set, so the whole wait has a limit too.
    pub(super) async fn pause(&mut self, asker: &Asker, key: &Bytes) -> bool {
        let started = self.0.get_or_insert_with(Instant::now);
        if started.elapsed() >= Duration::from_millis(LIFETIME_MS) {
            return false;
        }
        let key = key_of_notice(asker, key);
        let notice = RecordRead::start(asker, &key).summary(asker, &key).await;
        let has_notice = notice.is_ok_and(|(it, _)| it.kinds.has_record());
        if has_notice && tokio::runtime::Handle::try_current().is_ok() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        has_notice
    }
}

pub(in crate::commands) fn is_notice(key: &[u8]) -> bool {
    key.len() == PREFIX.len() + size_of::<u64>() && key.starts_with(PREFIX)
}

/// Returns a key in the partition of `key`, so that a command depends on no further replicas.
fn key_of_notice(asker: &Asker, key: &[u8]) -> Bytes {
    let placement = asker.shared.backend.placement(Space::Types);
    let partition = placement.partition_of(key);
    let mut hash = XxHash3_64::oneshot(key);
    let mut notice = PREFIX.to_vec();
    loop {
        notice.extend(hash.to_le_bytes());
        if placement.partition_of(&notice) == partition {
            return notice.into();
        }
        notice.truncate(PREFIX.len());
        hash = hash.wrapping_add(1);
    }
}
