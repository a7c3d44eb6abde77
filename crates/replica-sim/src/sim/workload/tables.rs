//! Tables with batches of writes and paged range reads.
//!
//! The batch `n` writes the value `n` under two sort keys of its own, which lie far apart, and under
//! two that all batches share.

use bytes::Bytes;
use rand::RngExt as _;
use std::collections::BTreeMap;

use super::Operation;
use super::clients::{CellOf, CommandOf, Draw, Model, Record};
use super::deadlines::number_of;
use super::elements::{Effect, Found, Rules};
use replica_proto::api::{Command, Outcome};
use replica_proto::policies::expiring::KeyStep;
use replica_proto::policies::table::{self, KeyRange, Reply, Scan, Step, Table};

const OWN_PREFIXES: [&str; 2] = ["b", "y"];
const SHARED_KEYS: [&str; 2] = ["a", "z"];

/// The length of a value. A few batches make a table large enough for deltas.
const VALUE_BYTES: usize = 48;

#[derive(Debug, Default)]
pub(in crate::sim) struct Tables {
    batches: u64,
}

/// The progress of a range read.
#[derive(Debug)]
pub(super) struct Pages {
    key: Bytes,
    scan: Scan,
    /// The number of entries of each batch so far.
    counts: BTreeMap<u64, usize>,
}

impl Model for Tables {
    type Policy = Table;
    type Action = Effect;
    const ROTATES_KEYS: bool = false;

    fn draw(&mut self, draw: &mut Draw<'_, CellOf<Self>>) -> (CommandOf<Self>, Effect) {
        let key = draw.key.clone();
        let rng = &mut *draw.rng;
        let mut effect = Effect::default();
        let steps = match draw.operation {
            Operation::Put(_) => {
                self.batches += 1;
                effect.adds.push(self.batches);
                let value = Bytes::from(format!("{:0VALUE_BYTES$}", self.batches));
                let keys = own_keys(self.batches).into_iter();
                let keys = keys.chain(SHARED_KEYS.map(Bytes::from));
                keys.map(|key| Step::Put(key, value.clone())).collect()
            }
            Operation::Delete if rng.random_bool(0.2) => {
                effect.clears = true;
                let all = [
                    Step::Key(KeyStep::Delete),
                    Step::DeleteRange(KeyRange::new(..)),
                ];
                vec![all[rng.random_range(0..2)].clone()]
            }
            Operation::Delete => {
                let held = count_batches(draw.held.store.iter()).into_keys();
                effect.removes = held.filter(|_| rng.random_bool(0.3)).collect();
                effect.removes.push(self.batches);
                let keys = effect.removes.iter().copied().flat_map(own_keys);
                keys.map(Step::Delete).collect()
            }
            Operation::Get => {
                let limit = if draw.is_trial {
                    u32::MAX
                } else {
                    rng.random_range(2..16)
                };
                let scan = Scan::new(KeyRange::new(..)).limit(limit);
                let scan = if rng.random() { scan.reverse() } else { scan };
                effect.pages = Some(Pages {
                    key: key.clone(),
                    scan: scan.clone(),
                    counts: BTreeMap::new(),
                });
                vec![Step::Scan(scan)]
            }
        };
        (command(key, steps), effect)
    }

    fn note(effect: &mut Effect, outcome: &Outcome<CellOf<Self>>) -> Option<CommandOf<Self>> {
        let mut pages = effect.pages.take()?;
        let replies = Reply::from_outcome(outcome);
        let Ok([Reply::Page(page)]) = replies.as_deref() else {
            panic!("the reply to a scan is no page: {outcome:?}");
        };
        let entries = page.entries.iter().map(|(key, value)| (key, value.clone()));
        for (batch, count) in count_batches(entries) {
            *pages.counts.entry(batch).or_default() += count;
        }
        if let Some(next) = page.next.clone() {
            let step = Step::Scan(pages.scan.clone().resume(next));
            return Some(command(effect.pages.insert(pages).key.clone(), vec![step]));
        }
        let found = effect.found.insert(Found::default());
        for (batch, count) in pages.counts {
            assert!(count <= OWN_PREFIXES.len(), "pages repeat batch {batch}");
            if count == OWN_PREFIXES.len() {
                found.whole.insert(batch);
            } else {
                found.partial.insert(batch);
            }
        }
        None
    }

    fn judge(&self, records: &[&Record<Effect>]) -> Option<Vec<String>> {
        Some(Rules::new(records).of_collection())
    }

    fn removal(key: Bytes) -> CommandOf<Self> {
        command(key, vec![Step::Key(KeyStep::Delete)])
    }

    /// Checks that the replica has all entries of each batch or none. Every read returns a part of
    /// such a state, at every level.
    fn check_cell(cell: &CellOf<Self>) -> Result<(), String> {
        let counts = count_batches(cell.store.iter());
        let [first, last] = SHARED_KEYS.map(|key| cell.store.get(key.as_bytes()));
        if first == last && counts.values().all(|count| *count == OWN_PREFIXES.len()) {
            Ok(())
        } else {
            Err(format!("a batch is torn: {counts:?}, {first:?}, {last:?}"))
        }
    }
}

fn command(key: Bytes, steps: Vec<Step>) -> Command<table::Operation> {
    table::Operation::from_iter(steps).into_command(key)
}

fn own_keys(batch: u64) -> [Bytes; 2] {
    OWN_PREFIXES.map(|prefix| format!("{prefix}{batch}").into())
}

/// Counts the entries of each batch, without those under the shared sort keys.
fn count_batches<'a>(entries: impl Iterator<Item = (&'a Bytes, Bytes)>) -> BTreeMap<u64, usize> {
    let mut counts = BTreeMap::new();
    for (_, value) in entries.filter(|(key, _)| key.len() > 1) {
        *counts.entry(number_of(&value)).or_default() += 1;
    }
    counts
}
