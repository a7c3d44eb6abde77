//! Rewrites a range of keys in one pass if most of its entries change.
//!
//! An insert into redb descends the tree and shifts the entries of a page. Clearing a range and
//! filling it through a cursor takes about half as many instructions per entry.

use redb::ReadableTable as _;
use std::ops::{Bound, RangeInclusive};

use super::changes::Change;
use super::entry::{OpenTable, TableName};

/// Fewer changes do not repay the work at the two ends of a range.
const MIN_CHANGES: usize = 32;

/// A range may have this many more unchanged entries than changes.
const SLACK_ENTRIES: usize = 8;

/// Larger entries gain nothing, and may be [split](super::long_values).
const MAX_ENTRY_BYTES: usize = 1 << 10;

/// An unchanged entry inside a range.
struct Kept {
    /// The index of the next change.
    before: usize,
    key: Vec<u8>,
    sealed: Vec<u8>,
}

/// Applies the leading `changes` that lie close together, and returns their number. The changes
/// must be in key order.
pub(super) fn rewrite(
    table: &mut OpenTable<'_>,
    name: &TableName,
    changes: &[Change<'_>],
) -> Result<usize, redb::Error> {
    let small = changes.iter();
    let small = small.take_while(|(key, value)| is_small(key, value.unwrap_or_default()));
    let changes = &changes[..small.count()];
    if changes.len() < MIN_CHANGES {
        return Ok(0);
    }
    let mut kept = Vec::new();
    let changes = &changes[..count_dense(table, name, changes, &mut kept)?];
    if changes.len() < MIN_CHANGES {
        return Ok(0);
    }
    table.retain_in(keys(changes), |_, _| false)?;
    let mut cursor = table.lower_bound_mut(Bound::Included(changes[0].0))?;
    let mut kept = kept.iter().peekable();
    let mut sealed = Vec::new();
    for (index, &(key, value)) in changes.iter().enumerate() {
        while let Some(entry) = kept.next_if(|entry| entry.before == index) {
            cursor.insert_before(&*entry.key, &*entry.sealed)?;
        }
        if let Some(value) = value {
            name.seal_into(key, value, &mut sealed);
            cursor.insert_before(key, &*sealed)?;
        }
    }
    cursor.close()?;
    Ok(changes.len())
}

/// Counts the leading `changes` that are worth a rewrite, and copies the entries between them.
fn count_dense(
    table: &OpenTable<'_>,
    name: &TableName,
    changes: &[Change<'_>],
    kept: &mut Vec<Kept>,
) -> Result<usize, redb::Error> {
    let mut next = 0;
    'entries: for entry in table.range(keys(changes))? {
        let (key, sealed) = entry?;
        let key = key.value();
        let sealed = sealed.value();
        if !is_small(key, sealed) || kept.len() > next + SLACK_ENTRIES {
            return Ok(next);
        }
        // A corrupt key may be out of order. It must stay, so that a check finds it.
        if name.open(key, sealed).is_none() {
            return Ok(0);
        }
        while let Some(order) = changes.get(next).map(|change| change.0.cmp(key))
            && order.is_le()
        {
            next += 1;
            if order.is_eq() {
                continue 'entries;
            }
        }
        kept.push(Kept {
            before: next,
            key: key.to_vec(),
            sealed: sealed.to_vec(),
        });
    }
    Ok(changes.len())
}

fn keys<'c>(changes: &[Change<'c>]) -> RangeInclusive<&'c [u8]> {
    changes[0].0..=changes[changes.len() - 1].0
}

const fn is_small(key: &[u8], value: &[u8]) -> bool {
    key.len() + value.len() <= MAX_ENTRY_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::long_values::TableWriter;
    use rand::{RngExt as _, SeedableRng as _, rngs::ChaCha8Rng};
    use redb::backends::InMemoryBackend;
    use redb::{Database, WriteTransaction};

    fn database() -> Database {
        let database = Database::builder().create_with_backend(InMemoryBackend::new());
        database.expect("created")
    }

    fn entries(transaction: &WriteTransaction, name: &TableName) -> Vec<[Vec<u8>; 2]> {
        let table = transaction.open_table(name.definition()).expect("opened");
        let entries = table.iter().expect("read").map(|it| it.expect("read"));
        let entries = entries.map(|(key, value)| [key, value].map(|it| it.value().to_vec()));
        entries.collect()
    }

    #[test]
    fn rewrite_gives_the_same_entries_as_single_changes() -> Result<(), redb::Error> {
        let random = &mut ChaCha8Rng::seed_from_u64(1);
        let name = TableName::of("table");
        let keys: Vec<_> = (0..2_000_u16).map(u16::to_be_bytes).collect();
        let mut databases = [database(), database()];
        let mut rewritten = 0;
        for round in 0..100 {
            let value = [round; 17_000];
            let density = random.random_range(0.1..1.0);
            let mut changes = Vec::new();
            for key in keys.iter().skip(random.random_range(0..2_000)).take(400) {
                let value = match random.random_range(0..500) {
                    0 => Some(&value[..]),
                    1..100 => None,
                    length => Some(&value[..length - 100]),
                };
                if random.random_bool(density) {
                    changes.push((&key[..], value));
                }
            }
            let dense = databases[0].begin_write()?;
            let single = databases[1].begin_write()?;
            let done = rewrite(&mut dense.open_table(name.definition())?, &name, &changes)?;
            rewritten += done;
            for (transaction, changes) in [(&dense, &changes[done..]), (&single, &changes[..])] {
                let mut table = TableWriter::open(transaction, &name)?;
                for &(key, value) in changes {
                    table.put(key, value)?;
                }
            }
            for name in [&name, &name.of_rests()] {
                assert!(entries(&dense, name) == entries(&single, name), "{round}");
            }
            dense.commit()?;
            single.commit()?;
        }
        assert!(rewritten > 5_000, "{rewritten}");
        assert!(databases[0].check_integrity()?);
        Ok(())
    }
}
