//! A plain model of `docs/guarantees.md`, which judges each key's reads and its final values.
//!
//! The model knows no clocks and no causal contexts. It derives from the history which writes a
//! request must observe, and from that which writes override which others. A read must not return
//! an invented or overridden value, and must not lose a write that it has to observe.

pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Instant;

use super::history::{History, Record};
use super::messages::{Action, Contents, Id, Store};
use super::shape::Shape;

/// Checks all reads in `history`, and the contents on which the replicas have converged.
pub(super) fn check(shape: Shape, history: &History, contents: &Contents) -> Result<(), String> {
    let mut keys: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
    for key in contents.keys() {
        keys.insert(key, Vec::new());
    }
    for record in history.records.values() {
        keys.entry(&record.request.key).or_default().push(record);
    }
    for (name, records) in keys {
        let mut key = Key {
            shape,
            history,
            records,
            overridden: BTreeMap::new(),
        };
        let last = contents.get(name).map_or(&[][..], Vec::as_slice);
        key.check(last)
            .map_err(|violation| format!("key {name}: {violation}\n{}", key.describe()))?;
    }
    Ok(())
}

struct Key<'a> {
    shape: Shape,
    history: &'a History,
    records: Vec<&'a Record>,
    /// The writes that each write is known to override directly.
    overridden: BTreeMap<Id, BTreeSet<Id>>,
}

impl<'a> Key<'a> {
    fn check(&mut self, last: &[Id]) -> Result<(), String> {
        for write in self.writes() {
            self.overridden.insert(write.id, self.overridden_by(write));
        }
        for read in self.records.clone() {
            if let Some((found, end)) = read.found().zip(read.succeeded()) {
                self.check_read(&self.must_observe(read), found, Some(end))
                    .map_err(|violation| format!("request {} {violation}", read.id))?;
            }
        }

        let is_promised = |write: &&Record| write.succeeded().is_some() && self.is_durable(write);
        let promised = self.writes().filter(is_promised).map(|write| write.id);
        self.check_read(&promised.collect(), last, None)
            .map_err(|violation| format!("the final read of {last:?} {violation}"))
    }

    /// Checks a read that must observe the writes in `known`. The final read has no `end`.
    fn check_read(
        &mut self,
        known: &BTreeSet<Id>,
        found: &[Id],
        end: Option<Instant>,
    ) -> Result<(), String> {
        let has_begun = |write: &&Record| end.is_none_or(|end| write.invoked < end);
        let begun: Vec<&Record> = self.writes().filter(has_begun).collect();
        let stale = self.overridden_by_any(known);
        let is_delete = |write: &Record| write.request.action == Action::Delete;
        for value in found {
            if !begun.iter().any(|put| put.id == *value && !is_delete(put)) {
                return Err(format!(
                    "returns {value}, which was refused or never written"
                ));
            }
            if stale.contains(value) {
                return Err(format!("returns {value}, which one of {known:?} overrides"));
            }
        }

        let may_be_deleted = begun
            .iter()
            .any(|write| is_delete(write) && !stale.contains(&write.id));
        if found.is_empty() && !known.is_empty() && !may_be_deleted {
            return Err(format!("has lost {known:?}"));
        }

        if self.shape.keeps_siblings() {
            let missing = known.iter().filter(|id| !found.contains(id));
            for put in missing.map(|id| &self.history.records[id]) {
                if !is_delete(put) && !begun.iter().any(|write| self.may_replace(write, put)) {
                    return Err(format!("has lost the sibling {}", put.id));
                }
            }
        } else if let [winner] = found {
            // Later reads must agree with the order that this read has revealed.
            let losers = known.iter().filter(|id| *id != winner);
            self.overridden.entry(*winner).or_default().extend(losers);
        }
        Ok(())
    }

    fn writes(&self) -> impl Iterator<Item = &'a Record> + use<'a> {
        let records = self.records.clone();
        records.into_iter().filter(|record| record.may_write())
    }

    fn overridden_by(&self, write: &Record) -> BTreeSet<Id> {
        if self.shape.store != Store::Timestamped {
            return self.must_observe(write);
        }
        let is_older = |other: &&Record| other.request.timestamp < write.request.timestamp;
        self.writes()
            .filter(is_older)
            .map(|older| older.id)
            .collect()
    }

    /// Returns the writes that `writes` override, directly or through others.
    fn overridden_by_any(&self, writes: &BTreeSet<Id>) -> BTreeSet<Id> {
        let mut found = BTreeSet::new();
        let mut unvisited: Vec<Id> = writes.iter().copied().collect();
        while let Some(write) = unvisited.pop() {
            for older in self.overridden.get(&write).into_iter().flatten() {
                if found.insert(*older) {
                    unvisited.push(*older);
                }
            }
        }
        found
    }

    /// Returns the writes that `request` must observe, unless others have overridden them.
    fn must_observe(&self, request: &Record) -> BTreeSet<Id> {
        let mut known = BTreeSet::new();
        for earlier in &self.records {
            if earlier.succeeded().is_none_or(|end| end >= request.invoked) {
                continue;
            }
            let shares_session = request.session.is_some() && earlier.session == request.session;
            let shares_replica = self.shape.store == Store::Majority
                || (earlier.node == request.node && !self.shape.is_sharded());
            match earlier.found() {
                Some(values) if shares_session => known.extend(values),
                None if shares_session || shares_replica => known.extend([earlier.id]),
                _ => {}
            }
        }
        let records = &self.history.records;
        known.retain(|id| records.get(id).is_some_and(|write| self.is_durable(write)));
        known
    }

    /// Returns whether a write must survive the faults of this history once it has taken effect.
    fn is_durable(&self, write: &Record) -> bool {
        let Some(loss) = &self.history.disk_loss else {
            return true;
        };
        let has_second_copy = match self.shape.store {
            Store::Majority => true,
            // The second copy may be a hint, which a restart loses.
            Store::Timestamped => {
                let write_quorum = self.shape.replication_factor() / 2 + 1;
                write_quorum > 1 && write.succeeded().is_some() && !self.history.has_restart
            }
            _ => false,
        };
        let replicas = self.shape.replicas(&write.request.key);
        let may_have_coordinated = if self.shape.is_sharded() {
            replicas.contains(&loss.node)
        } else {
            write.node == loss.node
        };
        has_second_copy || !may_have_coordinated || !loss.unreplicated.contains(&write.invoked)
    }

    /// Returns whether `write` can have seen the value of `put`.
    fn may_replace(&self, write: &Record, put: &Record) -> bool {
        let Some(end) = write.succeeded() else {
            return write.id != put.id;
        };
        let is_cut_off = self.history.partition.as_ref().is_some_and(|partition| {
            partition.side.contains(&write.node) != partition.side.contains(&put.node)
                && partition.during.contains(&put.invoked)
                && partition.during.contains(&end)
        });
        write.id != put.id && put.invoked < end && !is_cut_off
    }

    /// Lists the key's requests, with times in milliseconds from the first request of the history.
    fn describe(&self) -> String {
        let origin = self.history.records.values().map(|it| it.invoked).min();
        let ms = |time: Instant| origin.map_or(0, |origin| (time - origin).as_millis());
        let mut text = String::new();
        for record in &self.records {
            let _infallible = writeln!(
                text,
                "  {}: {:?} through node {}, session {:?}, timestamp {}, {}..{:?}: {:?} {}",
                record.id,
                record.request.action,
                record.node,
                record.session,
                record.request.timestamp,
                ms(record.invoked),
                record.reply.as_ref().map(|(time, _)| ms(*time)),
                record.found().unwrap_or_default(),
                record.error().unwrap_or_default(),
            );
        }
        text
    }
}
