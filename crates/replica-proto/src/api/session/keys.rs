//! Records in a token which key a write has changed, so that other keys do not wait for it.
//!
//! The token keeps the dots of a key under a partition ID that no cluster has. An entry only
//! states a fact about its dots, so no later request invalidates it. Without the entry, the dots
//! count for the whole partition.

use crdt::causal::{CausalContext, Cell};
use crdt::{Lattice as _, Timestamp};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::{RangeFrom, RangeInclusive, RangeTo};
use twox_hash::XxHash3_64;

use super::{Session, Token, TokenTooLarge, epochs};
use crate::api::{MAX_PARTITIONS, Outcome, PartitionId};

/// The lowest ID of a key's entry. The partition and a hash of the key make up the other bits.
const FIRST: PartitionId = PartitionId(1 << 31);

/// The partition IDs under which a token stores the entries of whole partitions, and those of keys.
pub(super) const OF_PARTITIONS: RangeTo<PartitionId> = ..FIRST;
pub(super) const OF_KEYS: RangeFrom<PartitionId> = FIRST..;

/// Keys with equal hashes share an entry, and so depend on each other's writes.
const HASHES: u32 = FIRST.0 / MAX_PARTITIONS;

/// Separates the hash from the one that chooses the partition.
const SEED: u64 = 0x6b65_7973;

/// The number of ranges of dots whose keys a token records. They take about 3 KB.
const MAX_RANGES: usize = 128;

/// Returns the IDs of the entries of all keys in `partition`.
pub(super) const fn of_partition(partition: PartitionId) -> RangeInclusive<PartitionId> {
    let first = FIRST.0 + partition.0 % MAX_PARTITIONS * HASHES;
    PartitionId(first)..=PartitionId(first + (HASHES - 1))
}

fn of_key(partition: PartitionId, key: &[u8]) -> PartitionId {
    let hash = XxHash3_64::oneshot_with_seed(SEED, key) as u32;
    PartitionId(of_partition(partition).start().0 + hash % HASHES)
}

impl Token {
    pub(super) const fn has_room_for_keys(&self) -> bool {
        self.partitions.key_ranges() < MAX_RANGES
    }

    /// Records that the writes `dots` have changed `key`.
    fn note_key(&mut self, partition: PartitionId, key: &[u8], dots: &CausalContext) {
        self.make_room_for_key(partition);
        self.partitions.change(of_key(partition, key), |position| {
            position.written.join(dots);
        });
    }

    /// Drops entries until one for a key in `partition` fits.
    ///
    /// The entries of other partitions go first. Only a reply from its own partition prunes an
    /// entry, so their writes may long be stable.
    fn make_room_for_key(&mut self, partition: PartitionId) {
        let last = *of_partition(partition).end();
        while !self.has_room_for_keys() {
            let later = self.partitions.range((Excluded(last), Unbounded));
            let Some((&entry, _)) = later.chain(self.partitions.range(OF_KEYS)).next() else {
                return;
            };
            self.partitions.remove(entry);
        }
    }

    /// Removes from `context` the writes that are known to have changed other keys than `key`.
    pub(super) fn without_other_keys(
        &self,
        context: CausalContext,
        partition: PartitionId,
        key: &[u8],
    ) -> CausalContext {
        if context.is_empty() {
            return context;
        }
        let own = of_key(partition, key);
        let entries = self.partitions.range(of_partition(partition));
        let others = entries.filter(|(entry, _)| **entry != own);
        context.difference(&others.flat_map(|(_, it)| it.written.ranges()).collect())
    }
}

impl Session {
    /// Records an outcome like [`note`](Self::note), but makes only later requests for `key` depend
    /// on a last-writer-wins value. If that write is lost, the session can still use other keys.
    ///
    /// The outcome counts for the whole partition of `key` if it has another policy, finds no
    /// value, or comes from [`Command::Execute`](crate::api::Command::Execute). The token keeps the
    /// keys of 128 ranges of writes. A write whose key makes room for another counts for its
    /// partition.
    ///
    /// # Errors
    /// Fails if the token now exceeds its size limit. The outcome is recorded anyway, and the
    /// request itself has succeeded.
    pub fn note_per_key<C: Cell>(
        &mut self,
        key: &[u8],
        outcome: &Outcome<C>,
    ) -> Result<(), TokenTooLarge> {
        if !C::PROVES_ITSELF || !self.has_room_for_dots() {
            return self.note(key, outcome);
        }
        // A replica that has seen the winning write holds that write or a later one.
        let (dots, has_won): (CausalContext, _) = match outcome {
            Outcome::Read { cell, .. } => (cell.dots().collect(), cell.is_visible()),
            Outcome::Written {
                event: Some(event),
                timestamp,
                took_effect,
                seen,
                ..
            } => (
                [*event].into_iter().collect(),
                *took_effect && *timestamp == seen.time,
            ),
            _ => return self.note(key, outcome),
        };
        let mut seen = outcome.seen().clone();
        if has_won {
            seen.context = epochs::only(&seen.context).joined(&dots);
        }
        if !outcome.stable().includes(&dots) {
            self.token
                .note_key(self.placement.partition_of(key), key, &dots);
        }
        self.note_seen(key, &seen, outcome.stable(), outcome.is_write())
    }

    /// Returns whether the session records single dots, which take more ranges than a whole causal
    /// context.
    pub(crate) fn has_room_for_dots(&self) -> bool {
        self.token.range_count() < self.max_ranges / 2
    }

    /// Records that a read of `key` has found the last-writer-wins value `cell`, written at `time`.
    /// Removes nothing from the token.
    pub(crate) fn note_value(
        &mut self,
        partition: PartitionId,
        key: &[u8],
        cell: &impl Cell,
        time: Timestamp,
        stable: &CausalContext,
    ) {
        self.token.read = time.max(self.token.read);
        if cell.dots().all(|dot| stable.contains(dot)) {
            return;
        }
        let dots = cell.dots().collect();
        self.token.note_key(partition, key, &dots);
        self.token
            .partitions
            .change(partition, |position| _ = position.read.join(&dots));
    }
}
