//! A test suite that checks an implementation of [`Storage`] against the trait's contract.
//!
//! [`check`] takes two functions. The first creates an empty store. The second crashes or closes a
//! store, and then reopens it. If your tests can inject I/O errors into the implementation, also
//! run [`check_failed_commit`] and [`check_failed_scan`].
//!
//! ```
//! use replica::storage::MemoryStorage;
//! use replica::storage::conformance;
//!
//! assert_eq!(conformance::check(MemoryStorage::default, |storage| storage), Ok(()));
//! ```

mod contents;

use std::fmt;

use contents::{Change, Contents, shown};
use replica_proto::internal::apply;
use replica_proto::storage::{Storage, StorageError, Table, WriteBatch};

/// One rule of the [`Storage`] contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// S1: either all changes of a batch survive a crash, or none do.
    Atomic,
    /// S2: every successfully committed batch survives a crash.
    Durable,
    /// S3: the batches that survive a crash are a prefix of the committed batches.
    Ordered,
    /// S4: a failed commit is invisible until the storage is reopened. It is then either fully
    /// present or fully absent.
    FailedCommit,
    /// S5: a scan visits every entry in ascending key order, and propagates errors.
    Scan,
    /// S6: keys and values may be arbitrary bytes, and the changes of a batch apply in order.
    AnyBytes,
    /// S7: a change to one table does not affect the other tables.
    Tables,
}

/// One violation of the [`Storage`] contract that the conformance suite found.
#[doc(alias = "violation")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Breach {
    /// The rule that the implementation violated.
    pub rule: Rule,
    /// A description of the test case that failed.
    pub case: &'static str,
    /// The incorrect behaviour that the test case observed.
    pub detail: String,
}

/// All violations of the [`Storage`] contract that one run of the conformance suite found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Breaches(pub Vec<Breach>);

impl Breaches {
    /// Returns the violated rules in ascending order, without duplicates.
    pub fn rules(&self) -> Vec<Rule> {
        let mut rules: Vec<Rule> = self.0.iter().map(|breach| breach.rule).collect();
        rules.sort_unstable();
        rules.dedup();
        rules
    }
}

impl std::error::Error for Breaches {}

/// Longest key that the suite stores, in bytes: the default limit of a node.
const LONG_KEY_BYTES: usize = 64 << 10;

/// Longest value that the suite stores, in bytes: above the default limit of a node's values, as the
/// node's own state is not bounded by it.
const LONG_VALUE_BYTES: usize = 3 << 20;

/// Commits of the cases that commit often.
const MANY_COMMITS: u32 = 150;

/// Changes of the large batch.
const MANY_CHANGES: u32 = 5_000;

/// Runs the conformance suite against a [`Storage`] implementation.
///
/// `make` creates an empty store. `reopen` crashes the given store and opens the surviving data.
///
/// # Errors
/// Returns one [`Breach`] for each test case that failed.
pub fn check<S: Storage>(
    mut make: impl FnMut() -> S,
    mut reopen: impl FnMut(S) -> S,
) -> Result<(), Breaches> {
    let mut case = |name| Case::new(name, make());
    collect([
        case("a new store").a_new_store_is_empty(&mut reopen),
        case("overwriting and removing").changes_apply_in_order(),
        case("a scan of keys that are prefixes of each other").scans_ascend(),
        case("one key in all tables").tables_are_apart(),
        case("empty, long and binary keys and values").any_bytes_are_kept(),
        case("a visitor that fails").the_visitors_error_stops_a_scan(),
        case("batches before a crash").the_last_batches_survive(&mut reopen),
        case("a crash after each commit").every_commit_survives(&mut reopen),
        case("many small commits before a crash").many_small_commits_survive(&mut reopen),
        case("a large batch before a crash").a_large_batch_survives(&mut reopen),
    ])
}

/// Checks rule S4: a failed commit must be invisible until the storage is reopened, and must then
/// be fully present or fully absent.
///
/// `fail` must cause the next commit of the given store to fail. `make` and `reopen` are the same
/// as for [`check`].
///
/// # Errors
/// Returns the first violation found.
pub fn check_failed_commit<S: Storage>(
    mut make: impl FnMut() -> S,
    mut fail: impl FnMut(&mut S),
    mut reopen: impl FnMut(S) -> S,
) -> Result<(), Breaches> {
    let wrong = |detail| Breach {
        rule: Rule::FailedCommit,
        case: "a commit that fails",
        detail,
    };
    let mut run = || -> Result<(), Breach> {
        let mut case = Case::new("a commit before the failure", make());
        case.commit(numbered(1).changes)?;
        fail(&mut case.storage);
        let second = numbered(2);
        if case.storage.commit(&second).is_ok() {
            return Err(wrong(
                "the commit succeeded although `fail` was called".into(),
            ));
        }
        let before = case.expected.clone();
        let mut after = case.expected.clone();
        apply(&mut after.0, &second);
        case.name = "a scan after a failed commit";
        let shown = case.read()?;
        if shown != before {
            let differs = shown.differs_from(&before);
            return Err(wrong(format!(
                "the batch is visible before reopening: {differs}"
            )));
        }
        case.name = "a scan after a failed commit and a crash";
        case.storage = reopen(case.storage);
        let left = case.read()?;
        if left != before && left != after {
            let differs = left.differs_from(&before);
            return Err(wrong(format!("only part of the batch survived: {differs}")));
        }
        case.name = "a commit after reopening";
        case.expected = left;
        case.commit(numbered(3).changes)?;
        case.expect(Rule::Durable)
    };
    collect([run()])
}

/// Checks that a scan returns an error when it cannot read all entries of a table.
///
/// `make` creates an empty store. The check writes at least two entries to each table and then
/// calls `fail`, which must cause the scans of that store to fail.
///
/// # Errors
/// Returns the first violation found.
pub fn check_failed_scan<S: Storage>(
    mut make: impl FnMut() -> S,
    mut fail: impl FnMut(&mut S),
) -> Result<(), Breaches> {
    let mut run = || -> Result<(), Breach> {
        let mut case = Case::new("a scan that cannot read", make());
        case.commit(numbered(1).changes)?;
        fail(&mut case.storage);
        for table in Table::ALL {
            if case.storage.scan(table, &mut |_, _| Ok(())).is_ok() {
                let detail = format!("the scan of {table:?} did not fail");
                return Err(case.breach(Rule::Scan, detail));
            }
        }
        Ok(())
    };
    collect([run()])
}

/// The storage of one test case, and the contents that it should have.
struct Case<S> {
    name: &'static str,
    storage: S,
    expected: Contents,
}

impl<S: Storage> Case<S> {
    fn new(name: &'static str, storage: S) -> Self {
        Self {
            name,
            storage,
            expected: Contents::default(),
        }
    }

    /// Reads all tables, and checks the order of each.
    fn read(&self) -> Result<Contents, Breach> {
        let mut contents = Contents::default();
        for table in Table::ALL {
            let mut keys: Vec<Vec<u8>> = Vec::new();
            let scanned = self.storage.scan(table, &mut |key, value| {
                contents.0.insert((table, key.to_vec()), value.to_vec());
                keys.push(key.to_vec());
                Ok(())
            });
            scanned.map_err(|error| self.breach(Rule::Scan, error.to_string()))?;
            if let Some(pair) = keys.windows(2).find(|pair| pair[0] >= pair[1]) {
                let first = shown(&pair[0]);
                let second = shown(&pair[1]);
                let detail =
                    format!("the scan of {table:?} is out of order: {first} before {second}");
                return Err(self.breach(Rule::Scan, detail));
            }
        }
        Ok(contents)
    }

    /// Reports a breach of `rule` unless the storage has the expected contents.
    fn expect(&self, rule: Rule) -> Result<(), Breach> {
        let found = self.read()?;
        if found == self.expected {
            return Ok(());
        }
        Err(self.breach(rule, found.differs_from(&self.expected)))
    }

    const fn breach(&self, rule: Rule, detail: String) -> Breach {
        Breach {
            rule,
            case: self.name,
            detail,
        }
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), Breach> {
        let batch = WriteBatch { changes };
        apply(&mut self.expected.0, &batch);
        let committed = self.storage.commit(&batch);
        committed.map_err(|error| self.breach(Rule::AnyBytes, error.to_string()))
    }
}

/// The cases of [`check`].
impl<S: Storage> Case<S> {
    fn a_new_store_is_empty(mut self, reopen: &mut impl FnMut(S) -> S) -> Result<(), Breach> {
        self.expect(Rule::Scan)?;
        self.storage = reopen(self.storage);
        self.expect(Rule::Scan)
    }

    fn changes_apply_in_order(mut self) -> Result<(), Breach> {
        let batches = [
            vec![put("a", "1"), put("b", "1"), put("c", "1")],
            vec![put("a", "2"), remove("b"), remove("never there")],
            vec![],
            vec![put("d", "1"), remove("d"), put("d", "2")],
            vec![remove("a"), put("a", "3"), put("e", "1"), remove("e")],
        ];
        for changes in batches {
            self.commit(changes)?;
            self.expect(Rule::AnyBytes)?;
        }
        Ok(())
    }

    fn scans_ascend(mut self) -> Result<(), Breach> {
        let keys: [&[u8]; 12] = [
            b"b",
            b"",
            b"ab",
            b"\xff\x00",
            b"a",
            b"\x00",
            b"aa",
            b"\xff",
            b"\x00\x00",
            b"a\xff",
            b"\xff\xff",
            b"a\x00",
        ];
        for table in Table::ALL {
            let changes = keys.map(|key| (table, key.to_vec(), Some(key.to_vec())));
            self.commit(changes.into())?;
        }
        self.expect(Rule::Scan)
    }

    fn tables_are_apart(mut self) -> Result<(), Breach> {
        let entry = |table, value: Option<&str>| {
            (table, b"key".to_vec(), value.map(|v| v.as_bytes().to_vec()))
        };
        let mut changes = vec![
            entry(Table::Cells, Some("cell")),
            entry(Table::Log, Some("log")),
            entry(Table::Meta, Some("meta")),
        ];
        for last in Table::ALL {
            self.commit(changes)?;
            self.expect(Rule::Tables)?;
            changes = vec![entry(last, None)];
        }
        Ok(())
    }

    fn any_bytes_are_kept(mut self) -> Result<(), Breach> {
        let all_bytes: Vec<u8> = (0..=u8::MAX).collect();
        let entries = [
            (Vec::new(), Vec::new()),
            (vec![0], vec![0]),
            (all_bytes.clone(), all_bytes),
            (vec![0xff; LONG_KEY_BYTES], Vec::new()),
            (b"long value".to_vec(), vec![0xa5; LONG_VALUE_BYTES]),
        ];
        for (key, value) in entries {
            self.commit(vec![(Table::Cells, key, Some(value))])?;
        }
        self.expect(Rule::AnyBytes)?;
        self.commit(vec![(Table::Cells, Vec::new(), None)])?;
        self.expect(Rule::AnyBytes)
    }

    fn the_visitors_error_stops_a_scan(mut self) -> Result<(), Breach> {
        self.commit(["a", "b", "c", "d"].map(|key| put(key, "1")).into())?;
        let error = StorageError::new("visiting", "enough");
        let mut visited = 0;
        let result = self.storage.scan(Table::Cells, &mut |_, _| {
            visited += 1;
            match visited {
                2 => Err(error.clone()),
                _ => Ok(()),
            }
        });
        if (visited, &result) != (2, &Err(error)) {
            let detail = format!(
                "expected the visitor's error after 2 entries, got {result:?} after {visited}"
            );
            return Err(self.breach(Rule::Scan, detail));
        }
        Ok(())
    }

    /// Each batch changes its own keys and one common key, so the contents after a crash show which
    /// batches were lost.
    fn the_last_batches_survive(mut self, reopen: &mut impl FnMut(S) -> S) -> Result<(), Breach> {
        let batches: Vec<WriteBatch> = (1..=8).map(numbered).collect();
        for batch in &batches {
            self.commit(batch.changes.clone())?;
        }
        self.storage = reopen(self.storage);
        let left = self.read()?;
        let found: Vec<usize> = batches
            .iter()
            .map(|batch| own_changes(batch).filter(|put| left.shows(put)).count())
            .collect();
        let detail = format!("number of surviving changes in each batch: {found:?}");
        let is_torn = |(found, batch): (&usize, &WriteBatch)| match *found {
            0 => left.shows(&batch.changes[0]),
            found => found != own_changes(batch).count(),
        };
        if found.iter().zip(&batches).any(is_torn) {
            return Err(self.breach(Rule::Atomic, detail));
        }
        if found.windows(2).any(|pair| pair[0] == 0 && pair[1] != 0) {
            return Err(self.breach(Rule::Ordered, detail));
        }
        if found.contains(&0) {
            return Err(self.breach(Rule::Durable, detail));
        }
        self.expect(Rule::Durable)
    }

    fn every_commit_survives(mut self, reopen: &mut impl FnMut(S) -> S) -> Result<(), Breach> {
        for n in 1..=10 {
            let mut batch = numbered(n);
            if n > 2 {
                let removed = numbered(n - 2).changes;
                let removals = removed
                    .into_iter()
                    .map(|(table, key, _)| (table, key, None));
                batch.changes.extend(removals.skip(1));
            }
            self.commit(batch.changes)?;
            self.storage = reopen(self.storage);
            self.expect(Rule::Durable)?;
        }
        Ok(())
    }

    fn many_small_commits_survive(mut self, reopen: &mut impl FnMut(S) -> S) -> Result<(), Breach> {
        for n in 0..MANY_COMMITS {
            let table = Table::ALL[n as usize % Table::ALL.len()];
            let value = (n % 7 != 6).then(|| n.to_be_bytes().to_vec());
            let key = (n % 50).to_be_bytes().to_vec();
            self.commit(vec![(table, key, value)])?;
        }
        self.expect(Rule::Scan)?;
        self.storage = reopen(self.storage);
        self.expect(Rule::Durable)
    }

    fn a_large_batch_survives(mut self, reopen: &mut impl FnMut(S) -> S) -> Result<(), Breach> {
        let entry = |n: u32| {
            let table = Table::ALL[n as usize % Table::ALL.len()];
            let key = n.wrapping_mul(0x9e37_79b9).to_be_bytes().to_vec();
            (table, key, Some(vec![n as u8; 100]))
        };
        self.commit((0..MANY_CHANGES).map(entry).collect())?;
        self.storage = reopen(self.storage);
        let left = self.read()?;
        if left == self.expected {
            return Ok(());
        }
        let rule = if left.0.is_empty() {
            Rule::Durable
        } else {
            Rule::Atomic
        };
        Err(self.breach(rule, left.differs_from(&self.expected)))
    }
}

fn put(key: &str, value: &str) -> Change {
    (Table::Cells, key.into(), Some(value.into()))
}

fn remove(key: &str) -> Change {
    (Table::Cells, key.into(), None)
}

/// A batch that changes one key common to all, and two keys of its own in each table.
fn numbered(n: u8) -> WriteBatch {
    let common = (Table::Cells, b"common".to_vec(), Some(vec![n]));
    let own = Table::ALL
        .into_iter()
        .flat_map(|table| [0, 1].map(|i| (table, vec![n, i], Some(vec![n, i, n]))));
    WriteBatch {
        changes: std::iter::once(common).chain(own).collect(),
    }
}

/// The changes of a numbered batch to keys of its own.
fn own_changes(batch: &WriteBatch) -> impl Iterator<Item = &Change> {
    batch.changes.iter().skip(1)
}

fn collect(results: impl IntoIterator<Item = Result<(), Breach>>) -> Result<(), Breaches> {
    let breaches: Vec<Breach> = results.into_iter().filter_map(Result::err).collect();
    if breaches.is_empty() {
        Ok(())
    } else {
        Err(Breaches(breaches))
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Atomic => "S1 (atomic)",
            Self::Durable => "S2 (durable)",
            Self::Ordered => "S3 (ordered)",
            Self::FailedCommit => "S4 (failed commits)",
            Self::Scan => "S5 (scans)",
            Self::AnyBytes => "S6 (any bytes)",
            Self::Tables => "S7 (tables)",
        })
    }
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.rule, self.case, self.detail)
    }
}

impl fmt::Display for Breaches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let breaches: Vec<_> = self.0.iter().map(Breach::to_string).collect();
        f.write_str(&breaches.join("; "))
    }
}

#[cfg(test)]
mod tests;
