//! The replicated list of members, and this node's verdicts on them.
//!
//! A node dials former members, and accepts only the same ID at the address. Another cluster that
//! has taken over the address is thus merged only if it has the same name and ID there.

use litemap::LiteMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use super::profiles::Edition;
use super::rings::mix;
use crate::api::NodeId;

/// How long a member may be suspected before it counts as down.
const DOWN_MS: u64 = 7_000;

/// How long a member may be suspected if another member has taken over its address. A member that
/// still runs can refute the suspicion in this time.
const REPLACED_MS: u64 = 500;

/// How long a former member is remembered. After a longer partition, only a seed joins the sides.
const RETENTION_MS: u64 = 24 * 3_600_000;

/// The most members that have failed, and the most that have left. The oldest are forgotten first.
pub(super) const MOST_LOST: usize = 1_024;

/// The most records. Further members are ignored.
const MOST_RECORDS: usize = 16_384;

/// The longest `host:port` address.
const MAX_ADDRESS_BYTES: usize = 260;

const BUCKETS: usize = 32;

/// For each part of the IDs, a hash of the records that are alive.
pub(super) type Buckets = [u32; BUCKETS];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum State {
    Alive,
    Suspect,
    Left,
}

/// What the cluster knows about one node. The greater of two records wins, so the order of the
/// fields matters.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Record {
    /// The version of the record, which only the node itself raises.
    pub(super) version: u64,
    pub(super) state: State,
    /// A random number that distinguishes the processes with one ID.
    pub(super) boot_id: u32,
    pub(super) has_synced: bool,
    pub(super) address: Option<String>,
    /// The number of the process's [profile](super::profiles).
    pub(super) profile: u32,
}

/// The result of merging a record.
#[derive(Debug)]
pub(super) enum Merge {
    Changed,
    Unchanged,
    /// The list has this greater record.
    Outdated(Record),
}

#[derive(Debug, Default)]
pub(super) struct List {
    entries: LiteMap<NodeId, Entry>,
    buckets: Buckets,
    /// The nodes that are alive, by a hash of their addresses.
    addresses: BTreeSet<(u64, NodeId)>,
    /// The nodes with each verdict but `Up`, by the time of that verdict.
    suspected: Timeline,
    failed: Timeline,
    departed: Timeline,
    revision: u64,
}

type Timeline = BTreeSet<(u64, NodeId)>;

#[derive(Debug)]
struct Entry {
    record: Record,
    verdict: Verdict,
    since_ms: u64,
}

/// What this node concludes from a record. If verdicts were replicated, each side of a healed
/// partition would learn from the other that its own members are down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Up,
    Suspected,
    Failed,
    Departed,
}

impl Record {
    /// Returns whether the record is well-formed, as one from a peer must be.
    pub(super) fn is_valid(&self) -> bool {
        self.address.as_deref().is_none_or(is_address)
    }

    pub(super) const fn edition(&self) -> Edition {
        Edition {
            boot_id: self.boot_id,
            number: self.profile,
        }
    }

    /// Returns whether digests cover the record. They omit the records that nodes forget at
    /// different times.
    fn is_compared(&self) -> bool {
        self.state == State::Alive
    }
}

impl Entry {
    /// Returns the entry's place in [`List::addresses`], if it has one.
    fn place(&self, id: NodeId) -> Option<(u64, NodeId)> {
        let address = self
            .record
            .address
            .as_deref()
            .filter(|_| self.verdict == Verdict::Up)?;
        Some((hash_address(address), id))
    }

    const fn is_member(&self) -> bool {
        matches!(self.verdict, Verdict::Up | Verdict::Suspected)
    }
}

impl List {
    /// Returns the number of records, including those of former members.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns a number that changes with the members and their addresses.
    pub(super) const fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn get(&self, id: NodeId) -> Option<&Record> {
        Some(&self.entries.get(&id)?.record)
    }

    /// Returns the record of a member that is not down.
    pub(super) fn member(&self, id: NodeId) -> Option<&Record> {
        let entry = self.entries.get(&id).filter(|it| it.is_member())?;
        Some(&entry.record)
    }

    /// Iterates over the members that are alive at `address`.
    pub(super) fn alive_at(&self, address: &str) -> impl Iterator<Item = NodeId> + use<'_> {
        let hash = hash_address(address);
        let found = self
            .addresses
            .range((hash, NodeId(0))..=(hash, NodeId(u32::MAX)));
        found.map(|(_, id)| *id)
    }

    pub(super) fn is_alive(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(|it| it.state == State::Alive)
    }

    pub(super) fn members(&self) -> impl Iterator<Item = (NodeId, &Record)> {
        let members = self.entries.iter().filter(|(_, entry)| entry.is_member());
        members.map(|(id, entry)| (*id, &entry.record))
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &Record> {
        self.entries.values().map(|entry| &entry.record)
    }

    pub(super) fn departed(&self) -> impl Iterator<Item = NodeId> {
        self.departed.iter().map(|(_, id)| *id)
    }

    pub(super) const fn buckets(&self) -> &Buckets {
        &self.buckets
    }

    pub(super) fn digest(&self) -> u32 {
        self.buckets.iter().fold(0, |all, hash| all ^ hash)
    }

    /// Returns the records in the buckets that differ from `theirs`. The peer replies with those of
    /// its records that are greater.
    pub(super) fn differing(&self, theirs: &Buckets) -> Vec<(NodeId, Record)> {
        let differs = |id| self.buckets[bucket(id)] != theirs[bucket(id)];
        self.members()
            .filter(|(id, record)| record.is_compared() && differs(*id))
            .map(|(id, record)| (id, record.clone()))
            .collect()
    }

    /// Chooses a former member to dial. Recent ones are more likely, because they are more likely
    /// to run: the one of rank `r` is chosen about `r` times as rarely as the latest.
    pub(super) fn choose_lost(&self, random: u64) -> Option<(NodeId, &Record)> {
        let prefers_failed = !random.is_multiple_of(4) && !self.failed.is_empty();
        let lost = if prefers_failed || self.departed.is_empty() {
            &self.failed
        } else {
            &self.departed
        };
        let uniform = f64::from((random >> 32) as u32) / 2_f64.powi(32);
        let rank = (lost.len() as f64 + 1.0).powf(uniform) as usize;
        let (_, id) = lost.iter().nth_back(rank - 1)?;
        Some((*id, self.get(*id)?))
    }

    /// Merges a peer's record. Ignores a record that only says that an unknown node is gone, so
    /// that peers cannot bring back a forgotten record.
    pub(super) fn merge(&mut self, id: NodeId, record: Record, now_ms: u64) -> Merge {
        match self.get(id) {
            Some(known) if *known > record => return Merge::Outdated(known.clone()),
            Some(known) if *known == record => return Merge::Unchanged,
            None if record.state != State::Alive || self.len() >= MOST_RECORDS => {
                return Merge::Unchanged;
            }
            _ => {}
        }
        self.set(id, record, now_ms);
        Merge::Changed
    }

    /// Marks a member as suspected. Returns whether that has changed its record.
    pub(super) fn suspect(&mut self, id: NodeId, now_ms: u64) -> bool {
        let Some(alive) = self.get(id).filter(|it| it.state == State::Alive) else {
            return false;
        };
        let record = Record {
            state: State::Suspect,
            ..alive.clone()
        };
        self.set(id, record, now_ms);
        true
    }

    /// Replaces a record, whether or not the new one is greater.
    pub(super) fn set(&mut self, id: NodeId, record: Record, now_ms: u64) {
        let old = self.take(id);
        let member = old.as_ref().filter(|it| it.is_member());
        let verdict = match record.state {
            State::Alive => Verdict::Up,
            State::Suspect if member.is_some() => Verdict::Suspected,
            State::Suspect => Verdict::Failed,
            State::Left => Verdict::Departed,
        };
        let entry = Entry {
            record,
            verdict,
            since_ms: now_ms,
        };
        let shown = |it: &Entry| it.record.address.clone();
        let is_same = member.map(shown) == entry.is_member().then(|| shown(&entry));
        self.revision += u64::from(!is_same);
        self.put(id, entry);
    }

    pub(super) fn remove(&mut self, id: NodeId) {
        self.take(id);
        self.revision += 1;
    }

    /// Declares a suspected member down if the suspicion has lasted long enough, or if another
    /// member has taken over its address. Also forgets old records.
    pub(super) fn expire(&mut self, allowance_ms: u64, now_ms: u64) {
        let is_replaced = |id| {
            let address = self.get(id).and_then(|it| it.address.as_deref());
            address.is_some_and(|it| self.alive_at(it).next().is_some())
        };
        let is_down = |(since_ms, id): &&(u64, NodeId)| {
            let has_lasted = |ms| since_ms + ms + allowance_ms <= now_ms;
            has_lasted(DOWN_MS) || (has_lasted(REPLACED_MS) && is_replaced(*id))
        };
        let down: Vec<NodeId> = self
            .suspected
            .iter()
            .filter(is_down)
            .map(|(_, id)| *id)
            .collect();
        for id in down {
            if let Some(mut entry) = self.take(id) {
                entry.verdict = Verdict::Failed;
                entry.since_ms = now_ms;
                self.put(id, entry);
                self.revision += 1;
            }
        }
        for verdict in [Verdict::Failed, Verdict::Departed] {
            while let Some(lost) = self.timeline(verdict)
                && let Some(&(since_ms, id)) = lost.first()
                && (since_ms + RETENTION_MS <= now_ms || lost.len() > MOST_LOST)
            {
                self.take(id);
            }
        }
    }

    fn put(&mut self, id: NodeId, entry: Entry) {
        self.toggle_hash(id, &entry.record);
        self.addresses.extend(entry.place(id));
        if let Some(timeline) = self.timeline(entry.verdict) {
            timeline.insert((entry.since_ms, id));
        }
        let replaced = self.entries.insert(id, entry);
        debug_assert!(replaced.is_none(), "the hashes still cover {id}");
    }

    fn take(&mut self, id: NodeId) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        self.toggle_hash(id, &entry.record);
        if let Some(place) = entry.place(id) {
            self.addresses.remove(&place);
        }
        if let Some(timeline) = self.timeline(entry.verdict) {
            timeline.remove(&(entry.since_ms, id));
        }
        Some(entry)
    }

    fn toggle_hash(&mut self, id: NodeId, record: &Record) {
        if record.is_compared() {
            let process = u64::from(id.0) << 32 | u64::from(record.boot_id);
            self.buckets[bucket(id)] ^= mix(mix(record.version) ^ process) as u32;
        }
    }

    const fn timeline(&mut self, verdict: Verdict) -> Option<&mut Timeline> {
        match verdict {
            Verdict::Up => None,
            Verdict::Suspected => Some(&mut self.suspected),
            Verdict::Failed => Some(&mut self.failed),
            Verdict::Departed => Some(&mut self.departed),
        }
    }
}

/// Returns whether a peer's text is safe to keep and to log as an address.
pub fn is_address(text: &str) -> bool {
    text.len() <= MAX_ADDRESS_BYTES && !text.contains(char::is_control)
}

fn hash_address(address: &str) -> u64 {
    twox_hash::XxHash3_64::oneshot(address.as_bytes())
}

const fn bucket(id: NodeId) -> usize {
    id.0 as usize % BUCKETS
}
