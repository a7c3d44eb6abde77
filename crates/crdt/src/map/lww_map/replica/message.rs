//! The messages between replicas: what they hold, and how a recipient checks and joins them.

use core::fmt::Debug;

use super::progress::{Progress, continues, counts, covers_write};
use super::{LwwReplica, LwwReplicaError, Phase};
use crate::causal::MergeReport;
use crate::causal::Promises;
use crate::clock::HybridClock;
use crate::lattice::Lattice as _;
use crate::map::LwwMap;

/// A message from one [`LwwReplica`] to another. The feature `serde` makes it serialisable.
///
/// The header grows with the square of the number of members. In postcard it takes about 130 bytes
/// for three members, and 1.2 KB for ten.
///
/// Decoding fails if a key or value has a field that this version of its type lacks. The recipient
/// would otherwise acknowledge the write, and keep another value under its timestamp for good.
/// Serde hides the unknown fields of flattened structs, and of untagged or internally tagged enums.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[must_use = "the recipient must receive the message"]
pub struct LwwMessage<K: Ord + Clone, V: Ord + Clone> {
    to: u16,
    progress: Progress,
    /// The entries beyond the recipient's row in `progress`. Empty if there is no such row.
    #[cfg_attr(
        feature = "serde",
        serde(
            deserialize_with = "super::lossless::deserialize",
            bound(deserialize = "LwwMap<K, V>: serde::Serialize + serde::Deserialize<'de>")
        )
    )]
    entries: LwwMap<K, V>,
    /// The checksum of the sender's whole map.
    checksum: u32,
}

impl<K: Ord + Clone, V: Ord + Clone> LwwMessage<K, V> {
    /// Returns the ID of the member that made this message.
    pub const fn sender(&self) -> u16 {
        self.progress.id
    }

    /// Returns the ID of the member that this message is for.
    pub const fn recipient(&self) -> u16 {
        self.to
    }

    /// Returns whether this message holds values or tombstones.
    ///
    /// A message without any is less urgent, but its acknowledgements must still be sent.
    pub const fn has_entries(&self) -> bool {
        self.entries.entries.len() > 0
    }
}

impl<K: Ord + Clone + Debug, V: Ord + Clone + Debug> LwwReplica<K, V> {
    /// Returns a message with everything that `peer` is not known to have.
    ///
    /// Send one in each direction from time to time, even without new writes, because messages also
    /// acknowledge entries. Each message makes the earlier ones redundant.
    ///
    /// Each message repeats the unacknowledged entries, so the first one to an empty member holds
    /// the whole map. On a slow link, make the next message only when the peer has replied to the
    /// previous one, or after a timeout.
    ///
    /// # Errors
    /// Fails if `peer` is not a member.
    pub fn message_for(&self, peer: u16) -> Result<LwwMessage<K, V>, LwwReplicaError> {
        self.check_member(peer)?;

        // Only the whole map tells a recovering peer of the removals whose tombstones are gone.
        let complete_up_to = self.progress.horizon_of(peer).map(|horizon| horizon.time());
        let needs_all = complete_up_to < self.purged_up_to() || !self.diverged.is_empty();
        let entries = match self.progress.row(peer) {
            None => LwwMap::new(),
            Some(_) if needs_all => self.map.map().clone(),
            Some(row) => self.map.lacked_by(row),
        };
        Ok(LwwMessage {
            to: peer,
            progress: self.progress.clone(),
            entries,
            checksum: self.map.checksum(),
        })
    }

    /// Merges a message from another member, and reports the keys that changed. The report's
    /// `grew` is `true` if this replica has learned anything.
    ///
    /// # Errors
    /// Fails if the message is for another member, group or set of members, or shows that a member
    /// has lost state without calling [`recover`](Self::recover).
    pub fn receive(
        &mut self,
        message: &LwwMessage<K, V>,
    ) -> Result<MergeReport<K>, LwwReplicaError> {
        let sender = &message.progress;
        self.check_peer(sender)?;
        if message.to != self.id() {
            return Err(LwwReplicaError::WrongRecipient {
                to: message.to,
                id: self.id(),
            });
        }
        self.check_member(sender.id)?;

        // A message from before a recovery may hold writes that their author no longer knows.
        let is_current = self.progress.is_current(sender);
        let assumed = sender.row(self.id()).filter(|_| is_current);
        let has_assumed = assumed.is_none_or(|row| *row <= self.progress.own);
        if !has_assumed || self.phase == Phase::Lost {
            self.phase = Phase::Lost;
            return Err(LwwReplicaError::StateLost);
        }

        let before = self.progress.clone();
        let mut report = match assumed {
            Some(_) => self.join_entries(message)?,
            None => MergeReport::default(),
        };
        self.progress.learn(sender);
        self.renew_promise();
        self.map.trim_index(&self.progress);
        report.grew |= self.progress != before;
        Ok(report)
    }

    /// Takes over the entries of `message`, and the promises that they fulfil.
    fn join_entries(
        &mut self,
        message: &LwwMessage<K, V>,
    ) -> Result<MergeReport<K>, LwwReplicaError> {
        let sender = &message.progress;
        let promises = self.progress.own.clone().joined(&sender.own);
        let (mut report, replaced) = self.map.join(&message.entries);

        // A member that has lost state numbers two writes alike. The counters show that at once,
        // unless writes were overwritten. The checksums show it when both sides have all writes.
        let is_continued = |row: &Promises| {
            let timestamps = self.map.beyond(row).map(|(_, timestamp)| timestamp);
            *row == promises || continues(&promises, row, timestamps)
        };
        let is_comparable = sender.has_checksum && counts(&promises) == counts(&sender.own);
        let is_consistent = is_continued(&self.progress.own)
            && is_continued(&sender.own)
            && (!is_comparable || self.map.checksum() == message.checksum);
        if !is_consistent && self.diverged.insert(sender.id) {
            self.map.restore(replaced);
            return Err(LwwReplicaError::Diverged { peer: sender.id });
        }

        // A join with a purged map can drop entries, and add some in the purged range.
        if report.grew && message.entries.purged_up_to.is_some() {
            self.unsaved.note_whole_map();
        }
        let mut is_repaired = false;
        for (key, old) in &replaced.entries {
            self.unsaved.note(key.clone(), self.map.map());
            // A repair brings back writes of this member that its counter must cover again.
            is_repaired |= self.timestamp(key).is_some_and(|new| {
                HybridClock::slot_of(new) == self.id()
                    && covers_write(&self.progress.own, new)
                    && old.as_ref().is_none_or(|old| old.timestamp < new)
            });
        }
        if is_consistent && is_comparable {
            report.grew |= self.diverged.remove(&sender.id);
        }

        self.progress.own = promises;
        if is_repaired {
            let entries = self.map.map().entries.len();
            self.progress.raise_counter(entries as u64);
        }
        Ok(report)
    }
}
