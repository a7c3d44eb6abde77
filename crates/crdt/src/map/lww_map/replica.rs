//! One replica of an `LwwMap` among known members, which purges tombstones safely.

mod changes;
mod checksum;
mod entries;
mod error;
mod index;
#[cfg(feature = "serde")]
mod lossless;
mod message;
mod progress;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::ops::Deref;

use super::{LwwMap, LwwWrite};
use crate::causal::VersionVector;
use crate::clock::HybridClock;
use crate::lattice::Lattice as _;
pub use changes::LwwChanges;
use changes::Unsaved;
use entries::Entries;
pub use error::LwwReplicaError;
pub use message::LwwMessage;
use progress::{Progress, counts, covers};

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
/// let group = 7;
/// let mut ada = LwwReplica::in_group(group, 1, [1, 2])?;
/// let mut ben = LwwReplica::in_group(group, 2, [1, 2])?;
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
/// **Restarts.** Save the replica **before you make its messages**, because they promise that it
/// keeps what it has. With the feature `serde`, append its [changes](Self::take_changes) to a log,
/// or save it whole. A replica that was saved this way simply continues after a restart. Any other
/// must call [`recover`](Self::recover).
///
/// **Cost.** A write takes O(log n), and so does each entry of a message or a purge. The index that
/// allows this copies the keys of recent writes, of tombstones and of their neighbours. A message
/// that later ones have overtaken, or one for a member that recovers, can take a pass over the map.
/// Until [`take_changes`](Self::take_changes) is called, a replica keeps a copy of its changed
/// entries, up to half of the map. A message holds the entries that its recipient has not
/// acknowledged, and three integers for each pair of members. A clone shares its entries with the
/// original; use it only as a snapshot to save and to make messages from.
///
/// **Clocks.** Keep the wall clocks roughly right. Members accept any timestamp, because a refusal
/// would stop all purging. After a write from a clock that is far ahead, concurrent writes are
/// ordered as by a Lamport clock until that time comes.
///
/// **Not for** members that come and go, or that do not trust each other.
#[doc(alias("garbage collection", "tombstones"))]
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct LwwReplica<K: Ord + Clone, V: Ord + Clone> {
    map: Entries<K, V>,
    progress: Progress,
    phase: Phase,
    /// The peers whose messages contradict this replica. While there are any, it sends whole maps.
    diverged: BTreeSet<u16>,
    #[cfg_attr(feature = "serde", serde(skip))]
    unsaved: Unsaved<K, V>,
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

impl Phase {
    /// Returns whether `later` can follow this phase while no member starts a recovery.
    fn can_become(self, later: Self) -> bool {
        self == Self::Recovering || later == Self::Lost
    }
}

impl<K: Ord + Clone + Debug, V: Ord + Clone + Debug> LwwReplica<K, V> {
    /// Creates the empty replica of member `id`. All members must pass the same `group` and
    /// `members`, which include `id`.
    ///
    /// Members refuse the messages of other groups. Give each map its own `group`, and take a new
    /// one whenever you start a new set of members, so that no backup of an earlier set can join
    /// it.
    ///
    /// # Errors
    /// Fails if an ID is above 1,023, or `id` is not a member.
    pub fn in_group(
        group: u64,
        id: u16,
        members: impl IntoIterator<Item = u16>,
    ) -> Result<Self, LwwReplicaError> {
        let members: BTreeSet<u16> = members.into_iter().collect();
        for member in &members {
            clock_of(*member)?;
        }
        let progress = Progress::new(id, members, Some(group));
        let replica = Self::of_saved(LwwMap::new(), progress, Phase::Serving, BTreeSet::new());
        replica.check_member(id)?;
        Ok(replica)
    }

    /// Returns the ID of this member.
    pub const fn id(&self) -> u16 {
        self.progress.id
    }

    /// Returns the group, or `None` if the replica was stored without one.
    pub const fn group(&self) -> Option<u64> {
        self.progress.group
    }

    /// Iterates over the IDs of all members, including this one, in ascending order.
    pub fn members(&self) -> impl ExactSizeIterator<Item = u16> + '_ {
        self.progress.members()
    }

    /// Returns whether this replica refuses writes, because its [recovery](Self::recover) is
    /// unfinished.
    pub fn is_recovering(&self) -> bool {
        self.phase == Phase::Recovering
    }

    /// Returns the members, possibly including this one, that may lack a write that this replica
    /// knows of.
    ///
    /// A replica cannot know of writes that no message has reported. Once all members have stopped
    /// writing and the result is empty **on each of them**, all have the same values.
    #[doc(alias("is_synced", "converged"))]
    pub fn members_behind(&self) -> Vec<u16> {
        let counts_of = |member| self.progress.row(member).map(counts);
        let mut all = VersionVector::new();
        for counts in self.members().filter_map(counts_of) {
            all.join(&counts);
        }
        let is_behind = |member: &u16| {
            counts_of(*member).is_none_or(|counts| counts != all)
                || self.diverged.contains(member)
                || (*member == self.id() && self.phase != Phase::Serving)
        };
        self.members().filter(is_behind).collect()
    }

    /// Returns the members from which this replica needs a newer message, to finish its recovery or
    /// else to purge all its tombstones.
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

        let Some(newest) = self.map.newest_tombstone() else {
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

    /// Discards the tombstones that no member needs any more, and returns their number. It is safe
    /// to call at any time.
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
            Some(Some(horizon)) => self.map.purge(horizon.time()),
            _ => 0,
        }
    }

    /// Starts to recover a replica that may be older than a message that it has sent.
    ///
    /// Call this first on the newest state that you have: a backup, or an empty replica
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
        let to_beat = self.timestamp(&key).max(self.purged_up_to());
        let mut clock = clock_of(self.id())?;
        clock.resume(self.progress.latest().max(to_beat.unwrap_or_default()));
        let timestamp = clock.tick(now_unix_ms).map_err(LwwReplicaError::Clock)?;
        self.progress.promise(1, timestamp);
        self.map
            .set(key.clone(), Some(LwwWrite { timestamp, value }));
        self.unsaved.note(key, self.map.map());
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

    fn check_member(&self, id: u16) -> Result<(), LwwReplicaError> {
        if self.progress.members().any(|member| member == id) {
            return Ok(());
        }
        let members = self.progress.members().collect();
        Err(LwwReplicaError::NotAMember { id, members })
    }

    /// Checks that `peer` has this replica's group and members.
    fn check_peer(&self, peer: &Progress) -> Result<(), LwwReplicaError> {
        if peer.group != self.group() {
            return Err(LwwReplicaError::DifferentGroup {
                ours: self.group(),
                theirs: peer.group,
            });
        }
        if !peer.members().eq(self.members()) {
            return Err(LwwReplicaError::DifferentMembers {
                ours: self.members().collect(),
                theirs: peer.members().collect(),
            });
        }
        Ok(())
    }
}

impl<K: Ord + Clone, V: Ord + Clone> LwwReplica<K, V> {
    fn of_saved(
        map: LwwMap<K, V>,
        mut progress: Progress,
        phase: Phase,
        diverged: BTreeSet<u16>,
    ) -> Self {
        progress.has_checksum = true;
        Self {
            map: Entries::new(map, &progress),
            unsaved: Unsaved::nothing(&progress, phase, &diverged),
            progress,
            phase,
            diverged,
        }
    }
}

impl<K: Ord + Clone, V: Ord + Clone> Deref for LwwReplica<K, V> {
    type Target = LwwMap<K, V>;

    fn deref(&self) -> &Self::Target {
        self.map.map()
    }
}

#[cfg(feature = "serde")]
impl<'de, K, V> serde::Deserialize<'de> for LwwReplica<K, V>
where
    K: serde::Deserialize<'de> + Ord + Clone,
    V: serde::Deserialize<'de> + Ord + Clone,
{
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(serde::Deserialize)]
        #[serde(rename = "LwwReplica")]
        struct Saved<K: Ord + Clone, V: Ord + Clone> {
            map: LwwMap<K, V>,
            progress: Progress,
            phase: Phase,
            diverged: BTreeSet<u16>,
        }
        let saved = Saved::deserialize(deserializer)?;
        Ok(Self::of_saved(
            saved.map,
            saved.progress,
            saved.phase,
            saved.diverged,
        ))
    }
}

/// Returns a clock without a drift bound: refusing a member's writes would stop all purging.
fn clock_of(member: u16) -> Result<HybridClock, LwwReplicaError> {
    HybridClock::new(member, u64::MAX).map_err(|_| LwwReplicaError::IdTooLarge(member))
}
