//! The records of a replica's log.
//!
//! A record is joined like a message, so records that a snapshot already includes do no harm. The
//! replica therefore needs no sequence number, for which its stored form has no place.

use alloc::collections::BTreeSet;
use core::fmt::{self, Debug};

use super::progress::Progress;
use super::{LwwReplica, LwwReplicaError, Phase};
use crate::causal::{OwnerView, Promises};
use crate::clock::Timestamp;
use crate::map::LwwMap;
use crate::register::lww_order::LwwWrite;

/// One record of an [`LwwReplica`]'s log, from [`take_changes`](LwwReplica::take_changes). The
/// feature `serde` makes it serialisable.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[must_use = "append the changes to the log; the replica does not return them again"]
pub struct LwwChanges<K: Ord + Clone, V: Ord + Clone> {
    /// The writes that the earlier records must have supplied.
    since: Promises,
    entries: LwwMap<K, V>,
    purged_up_to: Option<Timestamp>,
    progress: Progress,
    phase: Phase,
    diverged: BTreeSet<u16>,
}

/// The changes since the latest record, or since the replica was created or decoded.
#[derive(Clone)]
pub(super) struct Unsaved<K: Ord + Clone, V: Ord + Clone> {
    /// `None` if the next record has the whole map.
    entries: Option<LwwMap<K, V>>,
    saved: Commitments,
}

/// The state that a replica must persist, besides its entries. Losing a purge or another member's
/// progress is harmless, so those are saved only together with other changes.
#[derive(Clone, PartialEq)]
struct Commitments {
    view: OwnerView,
    own: Promises,
    phase: Phase,
    diverged: BTreeSet<u16>,
}

impl<K: Ord + Clone + Debug, V: Ord + Clone + Debug> LwwReplica<K, V> {
    /// Returns what has changed since the previous call, or `None` if nothing needs saving.
    ///
    /// Append the result to a log **before you make the next message**. If that fails, cut off
    /// what was written and append it again, or save the whole replica. After you have saved the
    /// whole replica, you may drop the records that you had taken before.
    ///
    /// The result holds the changed entries, and three integers for each pair of members. It holds
    /// the whole map if over half of the entries have changed, or after a peer has sent its whole
    /// map.
    ///
    /// ```
    /// use crdt::LwwReplica;
    ///
    /// let mut replica = LwwReplica::in_group(7, 1, [1, 2])?;
    /// let mut log = Vec::new();
    /// replica.insert("tea", 3, 0)?;
    /// log.extend(replica.take_changes());
    ///
    /// let mut restarted = LwwReplica::in_group(7, 1, [1, 2])?; // or the latest snapshot
    /// for changes in &log {
    ///     restarted.replay(changes)?;
    /// }
    /// assert_eq!(restarted.get("tea"), Some(&3));
    /// # Ok::<(), crdt::map::LwwReplicaError>(())
    /// ```
    #[doc(alias("log", "journal", "incremental save"))]
    #[must_use = "append the changes to the log; the replica does not return them again"]
    pub fn take_changes(&mut self) -> Option<LwwChanges<K, V>> {
        let fresh = Unsaved::nothing(&self.progress, self.phase, &self.diverged);
        let unsaved = core::mem::replace(&mut self.unsaved, fresh);
        let is_unchanged = unsaved.saved == self.unsaved.saved;
        let (since, entries) = match unsaved.entries {
            Some(entries) if is_unchanged && entries.entries.len() == 0 => return None,
            Some(entries) => (unsaved.saved.own, entries),
            None => (Promises::default(), self.map.map().clone()),
        };
        Some(LwwChanges {
            since,
            entries,
            purged_up_to: self.purged_up_to(),
            progress: self.progress.clone(),
            phase: self.phase,
            diverged: self.diverged.clone(),
        })
    }

    /// Applies one record of this member's log, after a restart.
    ///
    /// Replay all records in order, before any other call. Records that the replica already
    /// includes are skipped, so a crash between saving a snapshot and emptying the log does no
    /// harm. Cut off a last record that was only partly written: no message was made from it. Then
    /// fsync the log, because the process may have crashed before its own fsync.
    ///
    /// This method cannot detect that whole records are missing from the end of the log. The
    /// replica then has an older state, and must [`recover`](Self::recover).
    ///
    /// # Errors
    /// Fails if the record is from another member or group, or if it needs the writes of a missing
    /// record.
    pub fn replay(&mut self, changes: &LwwChanges<K, V>) -> Result<(), LwwReplicaError> {
        let logged = &changes.progress;
        if logged.id != self.id() || self.check_peer(logged).is_err() {
            return Err(LwwReplicaError::ForeignLog { id: logged.id });
        }
        let own = &self.progress.own;
        let is_same_view = logged.view == self.progress.view;
        let is_older = !self.progress.is_current(logged) || (is_same_view && logged.own < *own);
        if is_older {
            return Ok(());
        }
        let follows = changes.since <= *own && *own <= logged.own;
        if !follows {
            return Err(LwwReplicaError::GapInLog);
        }
        // A record with the same view and progress can be older or newer than the snapshot, so it
        // must not clear the set of diverged peers.
        let may_be_older = is_same_view && logged.own == *own;

        self.map.join(&changes.entries);
        if let Some(time) = changes.purged_up_to {
            self.map.purge(time);
        }
        self.progress.learn(logged);
        self.progress.own.clone_from(&logged.own);
        self.map.trim_index(&self.progress);
        if !is_same_view || self.phase.can_become(changes.phase) {
            self.phase = changes.phase;
        }
        if !may_be_older {
            self.diverged.clear();
        }
        self.diverged.extend(&changes.diverged);
        self.unsaved = Unsaved::nothing(&self.progress, self.phase, &self.diverged);
        Ok(())
    }
}

impl<K: Ord + Clone, V: Ord + Clone> Unsaved<K, V> {
    pub(super) fn nothing(progress: &Progress, phase: Phase, diverged: &BTreeSet<u16>) -> Self {
        Self {
            entries: Some(LwwMap::new()),
            saved: Commitments {
                view: progress.view.clone(),
                own: progress.own.clone(),
                phase,
                diverged: diverged.clone(),
            },
        }
    }

    /// Notes the new entry of `key` in `map`.
    pub(super) fn note(&mut self, key: K, map: &LwwMap<K, V>) {
        let Some(entries) = &mut self.entries else {
            return;
        };
        let write: Option<LwwWrite<V>> = map.entries.get(&key).cloned();
        entries.set(key, write);
        // This also bounds the memory of a program that keeps no log.
        if entries.entries.len() > map.entries.len() / 2 {
            self.note_whole_map();
        }
    }

    pub(super) fn note_whole_map(&mut self) {
        self.entries = None;
    }
}

/// Unsaved changes do not affect the equality of replicas.
impl<K: Ord + Clone, V: Ord + Clone> PartialEq for Unsaved<K, V> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<K: Ord + Clone, V: Ord + Clone> Eq for Unsaved<K, V> {}

impl<K: Ord + Clone, V: Ord + Clone> Debug for Unsaved<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}
