//! The oracle of registers with deadlines.

use bytes::Bytes;
use crdt::causal::{Cell as _, Dot, DotStore as _, Knows as _};
use std::collections::BTreeMap;

use super::{Minted, Oracle, Simulated, is_doubtful};
use replica_proto::policies::register::{Register, RegisterCell};
use replica_proto::protocol::Partition;

/// The [`Oracle`] for [`Register`]. It keeps all entries of each key.
#[derive(Debug, Default)]
pub struct RegisterOracle {
    /// An entry is `None` if its writer replaced it in the same step, until a replica holds it.
    by_key: BTreeMap<Bytes, BTreeMap<Dot, Option<RegisterCell>>>,
    minted: Minted,
}

impl Simulated for Register {
    type Oracle = RegisterOracle;

    fn shown(cell: &RegisterCell) -> Option<Bytes> {
        cell.value().cloned()
    }
}

impl Oracle<Register> for RegisterOracle {
    fn note_sent(&mut self, dot: Dot, key: &Bytes) {
        self.minted.note_sent(dot, key);
    }

    fn note_minted(&mut self, partition: &Partition<Register>) -> Result<(), String> {
        for (dot, key) in self.minted.news(partition)? {
            self.by_key.entry(key).or_default().insert(dot, None);
        }
        for (key, cell) in partition.replica().map().entries() {
            let entries = self.by_key.get_mut(key).zip(cell.dot());
            let entry = entries.and_then(|(entries, dot)| entries.get_mut(&dot));
            if entry.is_none_or(|entry| entry.get_or_insert_with(|| cell.clone()) != cell) {
                return Err(format!("I5: no node has written {cell:?} to {key:?}"));
            }
        }
        Ok(())
    }

    /// Checks that each key holds the winner among the entries that the replica has seen. If the
    /// winner is a tombstone, the key may be absent.
    fn check_node(&self, partition: &Partition<Register>) -> Result<(), String> {
        let node = partition.config().node;
        let replica = partition.replica();
        let invariants = replica.check_invariants();
        invariants.map_err(|violation| format!("{node}: {violation}"))?;
        for (key, entries) in &self.by_key {
            let known = replica.events_of_key(key);
            let recorded = entries
                .iter()
                .filter_map(|(dot, e)| Some((*dot, e.as_ref()?)));
            let seen = recorded.clone().filter(|(dot, _)| known.knows(*dot));
            let winner = seen.map(|(_, entry)| entry);
            let winner = winner.reduce(|a, b| if wins(b, a) { b } else { a });
            let live = replica.map().get(key);
            let is_purged = |winner: &RegisterCell| {
                entries.iter().any(|(dot, entry)| match entry {
                    Some(entry) => wins(entry, winner) && is_doubtful(partition, key, *dot),
                    None => replica.knowledge().of_key(key).knows(*dot),
                })
            };
            let may_be_absent = |winner: &RegisterCell| !winner.is_visible() || is_purged(winner);
            if live != winner && !(live.is_none() && winner.is_some_and(may_be_absent)) {
                return Err(format!(
                    "I5: {node} holds {live:?} for {key:?}, but has seen {winner:?}"
                ));
            }
        }
        Ok(())
    }
}

fn wins(entry: &RegisterCell, other: &RegisterCell) -> bool {
    !entry.losers_in(other).is_empty()
}
