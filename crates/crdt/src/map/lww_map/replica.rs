//! One replica of an `LwwMap` among known members, which purges tombstones safely.

mod error;
mod progress;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::ops::Deref;

use super::{LwwMap, LwwWrite};
use crate::causal::MergeReport;
use crate::clock::{HybridClock, Timestamp};
use crate::lattice::Lattice as _;
use crate::store::Promises;
pub use error::LwwReplicaError;
use progress::{Progress, continues, counts, covers, covers_write};

/// One replica of an [`LwwMap`] among a fixed set of members. It timestamps the writes, sends each
/// member the entries that it lacks, and purges tombstones once that is safe.
///
/// Read it like the map, to which it dereferences. Messages may be lost, duplicated, reordered and
/// delayed. Members pass on each other's writes, so not every pair needs a connection.
///
/// ```
/// use crdt::map::LwwReplica;
///
/// let now_unix_ms = 1_800_000_000_000;
/// let mut ada = LwwReplica::new(1, [1, 2])?;
/// let mut ben = LwwReplica::new(2, [1, 2])?;
/// ada.insert("tea", 3, now_unix_ms)?;
/// ada.remove("tea", now_unix_ms)?;
/// assert_eq!(ada.purge(), 0, "Ben may still have an older write of the key");
///
/// ben.receive(&ada.message_for(2)?)?;
/// ada.receive(&ben.message_for(1)?)?;
/// assert_eq!(ada.purge(), 1);
/// # Ok::<(), crdt::map::LwwReplicaError>(())
/// ```
///
/// **Invariants.** A tombstone is purged only when every member has it, has all older writes, and
/// can make no older write. A removed key therefore never returns, and no write is dropped. A
/// member that is away delays only purging, and other members' recoveries.
///
/// **Restarts.** With the feature `serde`, save the whole replica **before you send its messages**,
/// because they promise that it keeps what it has. A replica that was saved this way simply
/// continues after a restart. Any other must call [`recover`](Self::recover).
///
/// **Cost.** A write takes O(log n). Making or receiving a message takes O(n), even if idle. A
/// message holds the entries that its recipient has not acknowledged, and three integers for each
/// pair of members. A clone shares its entries with the original; use it only as a snapshot to
/// save and to make messages from.
///
/// **Not for** members that come and go, or that do not trust each other.
#[doc(alias("garbage collection", "tombstones"))]
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LwwReplica<K: Ord + Clone, V: Ord + Clone> {
    map: LwwMap<K, V>,
    progress: Progress,
    phase: Phase,
    /// The peers whose messages contradict this replica. While there are any, it sends whole maps.
    diverged: BTreeSet<u16>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
enum Phase {
    Serving,
    /// A message has shown that this member has lost state.
    Lost,
    /// The other members may know writes or promises of this one that it has lost.
    Recovering,
}

/// A message from one [`LwwReplica`] to another. The feature `serde` makes it serialisable.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[must_use = "the recipient must receive the message"]
pub struct LwwMessage<K: Ord + Clone, V: Ord + Clone> {
    to: u16,
    progress: Progress,
    /// The entries beyond the recipient's row in `progress`. Empty if there is no such row.
    entries: LwwMap<K, V>,
    /// Of the sender's whole map.
    checksum: u32,
}

impl<K: Ord + Clone + Debug, V: Ord + Clone + Debug> LwwReplica<K, V> {
    /// Creates the empty replica of member `id`. All members must pass the same `members`, which
    /// include `id`.
    ///
    /// # Errors
    /// Fails if an ID is above 1,023, or `id` is not a member.
    pub fn new(id: u16, members: impl IntoIterator<Item = u16>) -> Result<Self, LwwReplicaError> {
        let members: BTreeSet<u16> = members.into_iter().collect();
        for member in &members {
            clock_of(*member)?;
        }
        let replica = Self {
            map: LwwMap::default(),
            progress: Progress::new(id, members),
            phase: Phase::Serving,
            diverged: BTreeSet::new(),
        };
        replica.check_member(id)?;
        Ok(replica)
    }

    /// Returns the ID of this member.
    pub const fn id(&self) -> u16 {
        self.progress.id
    }

    /// Returns whether this replica refuses writes, because its [recovery](Self::recover) is
    /// unfinished.
    pub fn is_recovering(&self) -> bool {
        self.phase == Phase::Recovering
    }

    /// Returns a message with everything that `peer` is not known to have.
    ///
    /// Send one in each direction from time to time, even without new writes, because messages
    /// also acknowledge entries. Each message makes the earlier ones redundant.
    ///
    /// # Errors
    /// Fails if `peer` is not a member.
    pub fn message_for(&self, peer: u16) -> Result<LwwMessage<K, V>, LwwReplicaError> {
        self.check_member(peer)?;

        // Only the whole map tells a recovering peer of the removals whose tombstones are gone.
        let complete_up_to = self.progress.horizon_of(peer).map(|horizon| horizon.time());
        let needs_all = complete_up_to < self.map.purged_up_to || !self.diverged.is_empty();
        let entries = match self.progress.row(peer) {
            None => LwwMap::default(),
            Some(_) if needs_all => self.map.clone(),
            Some(row) => {
                let writes = self.map.writes();
                let lacked = writes.filter(|(_, write)| !covers_write(row, write.timestamp));
                LwwMap::of_ascending(lacked.map(|(key, write)| (key.clone(), write.clone())))
            }
        };
        Ok(LwwMessage {
            to: peer,
            progress: self.progress.clone(),
            entries,
            checksum: checksum(&self.map),
        })
    }

    /// Returns the members from which this replica needs news, to finish its recovery or else to
    /// purge all its tombstones. Takes O(n).
    pub fn waiting_for(&self) -> Vec<u16> {
        let progress = &self.progress;
        let members_that_fail = |test: &dyn Fn(u16) -> bool| -> Vec<u16> {
            progress.members().filter(|member| !test(*member)).collect()
        };
        if self.is_recovering() {
            return members_that_fail(&|member| progress.has_writes_of(member));
        }
        if !self.diverged.is_empty() {
            return self.diverged.iter().copied().collect();
        }

        let writes = self.map.writes().map(|(_, write)| write);
        let tombstones = writes.filter(|write| write.value.is_none());
        let Some(newest) = tombstones.map(|write| write.timestamp).max() else {
            return Vec::new();
        };

        // A member without a promise holds back every horizon, so the others are not to blame.
        let silent = members_that_fail(&|member| covers(&progress.own, member, newest));
        if !silent.is_empty() {
            return silent;
        }
        members_that_fail(&|member| {
            let horizon = progress.horizon_of(member);
            horizon.is_some_and(|horizon| horizon.time() >= newest)
        })
    }

    /// Writes `value` to `key`.
    ///
    /// The write replaces every write of the key that this replica has seen, whatever the clocks
    /// say. `now_unix_ms`, the milliseconds since 1970, orders only concurrent writes. All times
    /// before 2020 count as equal, so pass 0 if you have no clock.
    ///
    /// # Errors
    /// Fails while the replica [recovers](Self::recover), or if the time is after the year 2159.
    pub fn insert(&mut self, key: K, value: V, now_unix_ms: u64) -> Result<(), LwwReplicaError> {
        self.write(key, Some(value), now_unix_ms)
    }

    /// Removes `key` by writing a tombstone, which is ordered like an [`insert`](Self::insert).
    ///
    /// # Errors
    /// Fails while the replica [recovers](Self::recover), or if the time is after the year 2159.
    pub fn remove(&mut self, key: K, now_unix_ms: u64) -> Result<(), LwwReplicaError> {
        self.write(key, None, now_unix_ms)
    }

    /// Merges a message from another member, and reports the keys that changed. The report's
    /// `grew` is `true` if there is anything new to save.
    ///
    /// A message does not name its map, so keep the messages of different maps apart.
    ///
    /// # Errors
    /// Fails if the message is for another member or set of members, or shows that a member has
    /// lost state without calling [`recover`](Self::recover).
    pub fn receive(
        &mut self,
        message: &LwwMessage<K, V>,
    ) -> Result<MergeReport<K>, LwwReplicaError> {
        self.check_recipient(message)?;
        let sender = &message.progress;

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
        report.grew |= self.progress != before;
        Ok(report)
    }

    /// Discards the tombstones that no member needs any more, and returns their number. It is safe
    /// to call at any time, and takes O(n).
    ///
    /// A tombstone qualifies after about three rounds of messages among all members.
    pub fn purge(&mut self) -> usize {
        // Otherwise some promise may be false.
        if self.phase != Phase::Serving || !self.diverged.is_empty() {
            return 0;
        }

        let members = self.progress.members();
        let horizons = members.map(|member| self.progress.horizon_of(member));
        // An unknown horizon is `None`, which is the least.
        match horizons.min() {
            Some(Some(horizon)) => self.map.purge(&horizon),
            _ => 0,
        }
    }

    /// Starts to recover a replica that may be older than a message that it has sent.
    ///
    /// Call this first on the newest state that you have: a backup, or a [`new`](Self::new) replica
    /// after a lost disk. Then exchange messages as usual. Reads may be stale and writes fail until
    /// the replica has heard from all members, because any of them may hold its lost writes.
    ///
    /// If a newer state turns up afterwards, discard it: its writes have been numbered again.
    ///
    /// `nonce` tells new messages from old ones, so it must differ in each recovery of this member.
    /// Use a random number. Each recovery adds it to all later messages.
    ///
    /// # Errors
    /// Fails if this state knows of a recovery with the same `nonce`.
    pub fn recover(&mut self, nonce: u64) -> Result<(), LwwReplicaError> {
        if !self.progress.add_incarnation(nonce) {
            return Err(LwwReplicaError::NonceReused(nonce));
        }
        self.phase = Phase::Recovering;
        self.renew_promise();
        Ok(())
    }

    fn write(&mut self, key: K, value: Option<V>, now_unix_ms: u64) -> Result<(), LwwReplicaError> {
        match self.phase {
            Phase::Serving => {}
            Phase::Lost => return Err(LwwReplicaError::StateLost),
            Phase::Recovering => {
                let waiting_for = self.waiting_for();
                return Err(LwwReplicaError::Recovering { waiting_for });
            }
        }

        // The promises bound the map's timestamps, unless decoded bytes were corrupt.
        let to_beat = self.map.timestamp(&key).max(self.map.purged_up_to);
        let mut clock = clock_of(self.id())?;
        clock.resume(self.progress.latest().max(to_beat.unwrap_or_default()));
        let timestamp = clock.tick(now_unix_ms).map_err(LwwReplicaError::Clock)?;
        self.progress.promise(1, timestamp);
        self.map.write(key, LwwWrite { timestamp, value });
        Ok(())
    }

    /// Promises to write only above all that is here, so that an idle member holds back no purge.
    /// A recovering member promises nothing, because it may lack writes of its own.
    fn renew_promise(&mut self) {
        let progress = &mut self.progress;
        if progress
            .members()
            .all(|member| progress.has_writes_of(member))
        {
            self.phase = Phase::Serving;
        }
        if self.phase == Phase::Serving {
            progress.promise(0, progress.latest());
        }
    }

    /// Takes over the entries of `message`, and the promises that they fulfil.
    fn join_entries(
        &mut self,
        message: &LwwMessage<K, V>,
    ) -> Result<MergeReport<K>, LwwReplicaError> {
        let sender = &message.progress;
        let promises = self.progress.own.clone().joined(&sender.own);
        let mut map = self.map.clone();
        let mut report = map.join_report(&message.entries);

        // A member that has lost state numbers two writes alike. The counters show that at once,
        // unless writes were overwritten. The checksums show it when both sides have all writes.
        let timestamps = || map.writes().map(|(_, write)| write.timestamp);
        let is_continued =
            |row: &Promises| *row == promises || continues(&promises, row, timestamps());
        let is_comparable = counts(&promises) == counts(&sender.own);
        let is_consistent = is_continued(&self.progress.own)
            && is_continued(&sender.own)
            && (!is_comparable || checksum(&map) == message.checksum);
        if !is_consistent && self.diverged.insert(sender.id) {
            return Err(LwwReplicaError::Diverged { peer: sender.id });
        }
        if is_consistent && is_comparable {
            report.grew |= self.diverged.remove(&sender.id);
        }

        // A repair brings back writes of this member that its counter must cover again.
        let has_returned = |(key, write): (&K, &LwwWrite<V>)| {
            HybridClock::slot_of(write.timestamp) == self.id()
                && covers_write(&self.progress.own, write.timestamp)
                && map.timestamp(key) > self.map.timestamp(key)
        };
        let is_repaired = message.entries.writes().any(has_returned);

        self.map = map;
        self.progress.own = promises;
        if is_repaired {
            self.progress.raise_counter(self.map.entries.len() as u64);
        }
        Ok(report)
    }

    fn check_member(&self, id: u16) -> Result<(), LwwReplicaError> {
        if self.progress.members().any(|member| member == id) {
            return Ok(());
        }
        let members = self.progress.members().collect();
        Err(LwwReplicaError::NotAMember { id, members })
    }

    fn check_recipient(&self, message: &LwwMessage<K, V>) -> Result<(), LwwReplicaError> {
        if !message.progress.members().eq(self.progress.members()) {
            return Err(LwwReplicaError::DifferentMembers {
                ours: self.progress.members().collect(),
                theirs: message.progress.members().collect(),
            });
        }
        if message.to != self.id() {
            return Err(LwwReplicaError::WrongRecipient {
                to: message.to,
                id: self.id(),
            });
        }
        self.check_member(message.progress.id)
    }
}

impl<K: Ord + Clone, V: Ord + Clone> Deref for LwwReplica<K, V> {
    type Target = LwwMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.map
    }
}

/// Hashes the timestamps of the values, which identify their writes.
fn checksum<K: Ord + Clone, V: Ord + Clone>(map: &LwwMap<K, V>) -> u32 {
    /// 2^64 divided by the golden ratio, as in Fibonacci hashing.
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

    let mut hash = 0_u64;
    for (_, write) in map.writes().filter(|(_, write)| write.value.is_some()) {
        let Timestamp(time) = write.timestamp;
        hash = (hash.rotate_left(32) ^ time).wrapping_mul(FACTOR);
    }
    (hash >> 32) as u32
}

/// Returns a clock without a drift bound: refusing a member's writes would stop all purging.
fn clock_of(member: u16) -> Result<HybridClock, LwwReplicaError> {
    HybridClock::new(member, u64::MAX).map_err(|_| LwwReplicaError::IdTooLarge(member))
}
