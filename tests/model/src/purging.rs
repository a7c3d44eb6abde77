//! Replicas of an `LwwMap` that purge, against a model that keeps every write.
//!
//! The model knows nothing of promises or horizons. Each write has a value of its own, and the
//! order of two writes is that of the timestamps with which they first appeared.

mod disk;

use crdt::Timestamp;
use crdt::map::{LwwMessage, LwwReplica, LwwReplicaError};
use serde::{Serialize, de::DeserializeOwned};
use std::collections::{BTreeMap, BTreeSet};

use disk::Disk;

const KEYS: u8 = 4;
const START_UNIX_MS: u64 = 1_800_000_000_000;
const MAX_STEPS: usize = 400;

type Replica = LwwReplica<u8, u64>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    timestamp: Timestamp,
    key: u8,
    value: Option<u64>,
}

#[derive(Clone)]
struct Member {
    replica: Replica,
    /// `None` if the member saves its replica whole.
    disk: Option<Disk>,
    /// The writes that this member has made, or has taken from a message.
    writes: BTreeSet<Write>,
    /// The removals that messages have offered. A member can take a purged removal of a key that it
    /// lacks, which shows only when an older write of that key arrives.
    offered_removals: BTreeSet<Write>,
}

struct Sent {
    to: usize,
    message: LwwMessage<u8, u64>,
    /// The writes that the sender had.
    writes: BTreeSet<Write>,
    offered_removals: BTreeSet<Write>,
}

struct World {
    members: Vec<Member>,
    /// Each member's saved states, oldest first. The first is empty.
    backups: Vec<Vec<Member>>,
    /// Every message that was sent. Any may arrive at any time.
    network: Vec<Sent>,
    /// The wall clocks' time at the start, or 0 if there are none.
    start_unix_ms: u64,
    has_lost_state: bool,
    step: u64,
}

/// Plays `bytes` as writes, purges, crashes and lost disks on a network that loses,
/// repeats and reorders messages. Returns how many tombstones were purged before the network
/// healed.
///
/// # Panics
/// If a removed key returns, a write is dropped, or the healed replicas keep a tombstone.
pub fn purging(bytes: &[u8]) -> usize {
    let Some((&setup, steps)) = bytes.split_first() else {
        return 0;
    };
    let count = 2 + usize::from(setup % 3);
    let loses_state = setup >= 128;
    let has_logs = setup & 32 != 0;
    let has_group = setup >> 3 & 3 == 1;
    let mut world = World::new(count, setup & 64 == 0, has_logs, has_group);

    let mut purged = 0;
    for &[action, who, choice] in steps.as_chunks().0.iter().take(MAX_STEPS) {
        world.step += 1;
        let member = usize::from(who) % count;
        let peer = (member + 1 + usize::from(choice) % (count - 1)) % count;
        match action % 32 {
            0..4 => world.write(member, choice, Some(world.step)),
            4..7 => world.write(member, choice, None),
            7..9 => world.send(member, peer),
            9 => world.send_saved(member, peer),
            10..14 => world.deliver(usize::from(choice) >> (who % 8)),
            14..19 => purged += world.members[member].replica.purge(),
            19 => world.restart(member),
            20 if loses_state => world.restore(member, choice.into()),
            22 if has_logs => world.save(member),
            23 if has_logs => world.crash_while_appending(member, choice.into()),
            24 if has_logs => world.save_snapshot(member, choice % 2 == 0),
            _ => world.sync(member, peer),
        }
        world.members[member].check(&BTreeSet::new());
    }
    world.heal();
    purged
}

/// Returns an empty replica as a release stored it before there were groups.
pub fn without_group<K, V>(id: u16, members: impl IntoIterator<Item = u16>) -> LwwReplica<K, V>
where
    K: Ord + Clone + std::fmt::Debug + Serialize + DeserializeOwned,
    V: Ord + Clone + std::fmt::Debug + Serialize + DeserializeOwned,
{
    let replica = LwwReplica::<K, V>::in_group(7, id, members).expect("valid members");
    let mut stored = serde_json::json!(replica);
    let positions = stored["progress"]["view"]["positions"].as_object_mut();
    let group = positions.and_then(|it| it.remove("1025"));
    assert!(group.is_some(), "this position holds the group");
    serde_json::from_value(stored).expect("it decodes")
}

impl World {
    fn new(count: usize, has_clocks: bool, has_logs: bool, has_group: bool) -> Self {
        let ids = 0..count as u16;
        let empty = |id| {
            let replica = if has_group {
                Replica::in_group(7, id, ids.clone()).expect("valid members")
            } else {
                without_group(id, ids.clone())
            };
            Member {
                disk: has_logs.then(|| Disk::new(&replica)),
                replica,
                writes: BTreeSet::new(),
                offered_removals: BTreeSet::new(),
            }
        };
        Self {
            members: ids.clone().map(empty).collect(),
            backups: ids.clone().map(|id| vec![empty(id)]).collect(),
            network: Vec::new(),
            start_unix_ms: if has_clocks { START_UNIX_MS } else { 0 },
            has_lost_state: false,
            step: 0,
        }
    }

    /// Writes with a clock that jumps back and forth.
    fn write(&mut self, member: usize, choice: u8, value: Option<u64>) {
        let Member {
            replica, writes, ..
        } = &mut self.members[member];
        let key = choice % KEYS;
        let now_ms = self.start_unix_ms + self.step + u64::from(choice / KEYS);
        let result = match value {
            Some(value) => replica.insert(key, value, now_ms),
            None => replica.remove(key, now_ms),
        };
        if self.has_lost_state && matches!(result, Err(LwwReplicaError::Recovering { .. })) {
            return;
        }

        result.expect("the write is accepted");
        assert_eq!(replica.get(&key).copied(), value, "a write has no effect");
        let timestamp = replica.timestamp(&key).expect("a write leaves an entry");
        let write = Write {
            timestamp,
            key,
            value,
        };
        writes.insert(write);
    }

    fn save(&mut self, member: usize) {
        let Member { replica, disk, .. } = &mut self.members[member];
        if let Some(disk) = disk {
            disk.append(replica);
        }
        self.backups[member].push(self.members[member].clone());
    }

    fn save_snapshot(&mut self, member: usize, empties_log: bool) {
        let Member { replica, disk, .. } = &mut self.members[member];
        let disk = disk.as_mut().expect("the member keeps a log");
        disk.save(replica, empties_log);
        self.backups[member].push(self.members[member].clone());
    }

    fn crash_while_appending(&mut self, member: usize, bytes: usize) {
        let saved = self.backups[member].last_mut().expect("a backup");
        let disk = saved.disk.as_mut().expect("the member keeps a log");
        disk.append_torn(&mut self.members[member].replica, bytes);
        self.restart(member);
    }

    fn send(&mut self, from: usize, to: usize) {
        self.save(from);
        self.send_saved(from, to);
    }

    fn send_saved(&mut self, from: usize, to: usize) {
        let saved = self.backups[from].last().expect("a backup");
        let message = saved.replica.message_for(to as u16).expect("a member");
        self.network.push(Sent {
            to,
            message: through_bytes(&message),
            writes: saved.writes.clone(),
            offered_removals: saved.offered_removals.clone(),
        });
    }

    /// Delivers the message that was sent `age` messages ago.
    fn deliver(&mut self, age: usize) {
        let Some(sent) = self.network.iter().rev().nth(age) else {
            return;
        };
        let member = &mut self.members[sent.to];
        let result = member.replica.receive(&sent.message);
        result.expect("the message is accepted");

        // Only a recovery may make a member leave out the writes that a message offers.
        if !self.has_lost_state {
            member.writes.extend(&sent.writes);
        }
        let removals = sent.writes.iter().filter(|write| write.value.is_none());
        member.offered_removals.extend(removals);
        member.offered_removals.extend(&sent.offered_removals);
        member.check(&sent.writes);
    }

    fn sync(&mut self, from: usize, to: usize) {
        self.send(from, to);
        self.deliver(0);
    }

    /// Restarts from the state that was saved before the latest message.
    fn restart(&mut self, member: usize) {
        let saved = self.backups[member].last_mut().expect("a backup");
        saved.replica = match &mut saved.disk {
            Some(disk) => disk.load(),
            None => through_bytes(&saved.replica),
        };
        self.members[member] = saved.clone();
    }

    /// Restarts from an older state, or from an empty disk.
    fn restore(&mut self, member: usize, choice: usize) {
        let backups = &mut self.backups[member];
        backups.truncate(1 + choice % backups.len());
        self.restart(member);
        let result = self.members[member].replica.recover(self.step - 1);
        result.expect("a new nonce");
        self.save(member);
        self.has_lost_state = true;
    }

    /// Syncs around a ring, and compares every member with the writes that any member has.
    fn heal(&mut self) {
        let count = self.members.len();
        for from in (0..count).cycle().take(10 * count) {
            self.sync(from, (from + 1) % count);
            self.members[from].replica.purge();
        }

        let writes = self.members.iter().flat_map(|member| &member.writes);
        let writes: BTreeSet<Write> = writes.copied().collect();
        let mut expected = BTreeMap::new();
        for write in writes {
            expected.insert(write.key, write.value);
        }

        for Member { replica, .. } in &mut self.members {
            assert_eq!(replica.waiting_for(), [0_u16; 0]);
            assert_eq!(replica.members_behind(), [0_u16; 0]);
            replica.purge();
            assert_eq!(replica.tombstone_count(), 0, "a tombstone stays");
            for key in 0..KEYS {
                let expected = expected.get(&key).copied().flatten();
                assert_eq!(replica.get(&key).copied(), expected, "key {key}");
            }
            replica.insert(0, 0, 0).expect("all have recovered");
        }
    }
}

impl Member {
    /// Checks that each key shows the member's latest write, or a later one that was `offered`.
    fn check(&mut self, offered: &BTreeSet<Write>) {
        for key in 0..KEYS {
            let latest =
                |writes: &BTreeSet<Write>| writes.iter().rfind(|write| write.key == key).copied();
            let own = latest(&self.writes);
            let value = self.replica.get(&key).copied();
            let timestamp = self.replica.timestamp(&key);

            // A purged tombstone has no timestamp.
            let is_shown = |write: Option<Write>| {
                value == write.and_then(|write| write.value)
                    && (timestamp.is_none() || timestamp == write.map(|write| write.timestamp))
            };
            if !is_shown(own) {
                let mut newest = own.max(latest(offered));
                if !is_shown(newest) {
                    let mut removals = self.offered_removals.iter().copied();
                    let is_later = |removal: &Write| removal.key == key && Some(*removal) > newest;
                    newest = removals.find(is_later).or(newest);
                }
                assert!(is_shown(newest), "key {key} is {value:?} after {newest:?}");
                self.writes.extend(newest);
            }
        }
    }
}

fn through_bytes<T: Serialize + DeserializeOwned>(value: &T) -> T {
    let bytes = postcard::to_stdvec(value).expect("the value encodes");
    postcard::from_bytes(&bytes).expect("the value decodes")
}
