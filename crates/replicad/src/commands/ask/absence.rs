//! Confirms that a key is absent from both keyspaces at one time.
//!
//! A command that changes a key's type writes the new value before it deletes the old one, or else
//! posts a [notice](super::notice). The reads of the two keyspaces can still miss both values,
//! because they are not one snapshot.

use bytes::Bytes;
use crdt::Timestamp;
use replica::Level;
use replica::api::Floor;
use replica::policies::register::Step;

use super::Asker;
use super::notice::Wait;
use super::records::RecordRead;
use crate::model::store::has_string_steps;
use crate::resp::reply::Reply;

/// How often a command reads a key again. A key that is written and deleted without pause could
/// otherwise delay the command for ever.
const MAX_REPEATS: usize = 32;

/// Counts the repeated reads of one key.
#[derive(Default)]
pub(in crate::commands) struct Repeats {
    count: usize,
    wait: Wait,
}

impl Repeats {
    /// Counts a repeat, and returns whether it is within the limit.
    pub(in crate::commands) const fn try_add(&mut self) -> bool {
        self.count += 1;
        self.count <= MAX_REPEATS
    }

    /// Returns whether a read that has found neither a string nor a record must start again.
    /// `string` is the timestamp of the string's tombstone, or zero.
    ///
    /// The key is absent if it has no record between two reads that find the same tombstone. A
    /// probe that has ruled out the record suffices only without a tombstone, which may be newer
    /// than a peer's reply.
    pub(in crate::commands) async fn is_needed(
        &mut self,
        asker: &Asker,
        key: &Bytes,
        string: Timestamp,
        is_ruled_out: bool,
    ) -> Result<bool, Reply> {
        if is_ruled_out && string == Timestamp::default() {
            return Ok(false);
        }
        let has_steps = has_string_steps(asker.shared.backend.conflict());
        if !has_steps || asker.level == Level::One || !self.try_add() {
            return Ok(false);
        }
        loop {
            let has_notice = string != Timestamp::default() && self.wait.pause(asker, key).await;
            let (record, _) = RecordRead::start(asker, key).summary(asker, key).await?;
            if record.kinds.has_record() {
                return Ok(true);
            }
            let again = asker.string_steps(key, vec![Step::Exists], Floor::default(), None);
            let again = again.await?;
            if again.seen.time != string || again.results.iter().any(|exists| exists.applied) {
                return Ok(true);
            }
            if !has_notice {
                return Ok(false);
            }
        }
    }
}
