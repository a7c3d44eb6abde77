//! Storage that breaks as disks do, on command or from a seed.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, VecDeque};

use replica_proto::storage::{MemoryStorage, Storage, StorageError, Table, Visitor, WriteBatch};

/// The effect that an injected commit failure has on the disk.
///
/// The commit returns an error in every case. Any surviving changes become visible after the next
/// crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitFault {
    /// No change of the batch reaches the disk.
    Gone,
    /// The whole batch reaches the disk, although the commit reports an error.
    Whole,
    /// The first `n` changes of the batch reach the disk. A partly written batch violates rule S1
    /// (atomic) of [`Storage`].
    Prefix(usize),
}

impl CommitFault {
    /// Returns the part of `batch` that reaches the disk.
    pub(crate) fn surviving(self, batch: &WriteBatch) -> WriteBatch {
        let changes = match self {
            Self::Gone => Vec::new(),
            Self::Whole => batch.changes.clone(),
            Self::Prefix(kept) => batch.changes.iter().take(kept).cloned().collect(),
        };
        WriteBatch { changes }
    }
}

/// The effect that a simulated crash has on the commits that have not been flushed.
///
/// The unflushed commits are those in the write cache of a [`FaultyStorage`]. The cache holds
/// commits that returned `Ok`. Its last entry may instead be a commit that failed with
/// [`CommitFault::Whole`] or [`CommitFault::Prefix`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CrashFault {
    /// All unflushed commits survive, as the [`Storage`] contract requires.
    #[default]
    Clean,
    /// The last `n` unflushed commits are lost, as can happen under a weak fsync policy. This
    /// violates rule S2 (durable) of [`Storage`].
    LoseTail(usize),
    /// Only the first `n` changes of the last unflushed commit survive. This violates rule S1
    /// (atomic) of [`Storage`].
    #[doc(alias = "torn write")]
    Tear(usize),
    /// The commit `n` positions before the last one is lost, and the later commits survive. This
    /// violates rule S3 (ordered) of [`Storage`]. `Skip(0)` is the same as `LoseTail(1)`.
    Skip(usize),
}

/// The probabilities of the random faults of a [`FaultyStorage`], in thousandths.
///
/// The commit rates (`commit_gone`, `commit_whole`, `commit_prefix`) must add up to at most 1000,
/// and so must the crash rates (`lose_tail`, `tear`, `skip`). The remaining commits and crashes
/// have no fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FaultRates {
    /// Commits per thousand that fail and [write nothing](CommitFault::Gone).
    pub commit_gone: u16,
    /// Commits per thousand that fail but [write the whole batch](CommitFault::Whole).
    pub commit_whole: u16,
    /// Commits per thousand that fail and [write a prefix of the batch](CommitFault::Prefix).
    pub commit_prefix: u16,
    /// Crashes per thousand that [lose the latest commits](CrashFault::LoseTail).
    pub lose_tail: u16,
    /// Crashes per thousand that [keep only part of the last commit](CrashFault::Tear).
    pub tear: u16,
    /// Crashes per thousand that [lose one commit and keep the later ones](CrashFault::Skip).
    pub skip: u16,
}

/// A [`Storage`] wrapper that injects disk faults. It models a volatile write cache in front of the
/// underlying storage.
///
/// Commits go to the cache and are visible to scans. A [crash](Self::crash) writes the surviving
/// commits to the underlying storage in order, discards the others, and reopens the storage. After
/// a failed commit, the wrapper rejects further commits until the next crash. If no faults are
/// injected, the wrapper follows the [`Storage`] contract.
///
/// The cache holds at most [`CACHED_COMMITS`](Self::CACHED_COMMITS) commits. Older commits are
/// written to the underlying storage, where no crash can lose them. Dropping the wrapper loses the
/// whole cache.
///
/// ```
/// use replica::storage::{CrashFault, FaultyStorage};
/// use replica::storage::{MemoryStorage, Storage, Table, WriteBatch};
///
/// let mut disk = FaultyStorage::new(MemoryStorage::default())?;
/// for name in ["first", "second"] {
///     disk.commit(&WriteBatch { changes: vec![(Table::Meta, name.into(), Some(vec![1]))] })?;
/// }
/// disk.crash(CrashFault::LoseTail(1))?;
/// let mut left = Vec::new();
/// disk.scan(Table::Meta, &mut |key, _| Ok(left.push(key.to_vec())))?;
/// assert_eq!(left, [b"first"]);
/// # Ok::<(), replica::storage::StorageError>(())
/// ```
#[doc(alias = "fault injection")]
#[derive(Debug)]
pub struct FaultyStorage<S = MemoryStorage> {
    durable: S,
    /// The contents that scans see: all commits that returned `Ok`.
    volatile: MemoryStorage,
    /// Commits that the storage below does not have, oldest first.
    cached: VecDeque<WriteBatch>,
    /// By number of commit.
    script: BTreeMap<u64, CommitFault>,
    chance: Option<(ChaCha8Rng, FaultRates)>,
    commits: u64,
    has_failed: bool,
    scans_fail_after: Option<usize>,
}

impl<S: Storage> FaultyStorage<S> {
    /// The capacity of the write cache, and so the maximum number of commits that one crash can
    /// lose.
    pub const CACHED_COMMITS: usize = 64;

    /// Wraps the storage `durable`. No faults are configured initially.
    ///
    /// # Errors
    /// Fails if `durable` cannot be read.
    pub fn new(durable: S) -> Result<Self, StorageError> {
        Ok(Self {
            volatile: copy(&durable)?,
            durable,
            cached: VecDeque::new(),
            script: BTreeMap::new(),
            chance: None,
            commits: 0,
            has_failed: false,
            scans_fail_after: None,
        })
    }

    /// Enables random faults, at the given `rates`, in commits and in
    /// [`crash_at_random`](Self::crash_at_random).
    ///
    /// The same `seed` and the same sequence of calls produce the same faults.
    #[must_use]
    pub fn with_seed(mut self, seed: u64, rates: FaultRates) -> Self {
        self.chance = Some((ChaCha8Rng::seed_from_u64(seed), rates));
        self
    }

    /// Schedules failures of specific commits, given as pairs of commit number and fault.
    ///
    /// Commits are numbered from 1. A scheduled fault takes precedence over a random one.
    #[must_use]
    pub fn with_script(mut self, faults: impl IntoIterator<Item = (u64, CommitFault)>) -> Self {
        self.script.extend(faults);
        self
    }

    /// Returns the number of commits so far, including those that failed with an injected fault.
    pub const fn commits(&self) -> u64 {
        self.commits
    }

    /// Returns the number of unflushed commits, which a crash could lose.
    pub fn cached(&self) -> usize {
        self.cached.len()
    }

    /// Returns the underlying storage, which holds the data that would survive the loss of the
    /// whole cache.
    pub const fn durable(&self) -> &S {
        &self.durable
    }

    /// Makes the next commit fail with `fault`.
    pub fn fail_next_commit(&mut self, fault: CommitFault) {
        self.script.insert(self.commits + 1, fault);
    }

    /// Makes every scan fail after it has visited at most `after` entries. Pass `None` to let scans
    /// succeed again.
    pub const fn fail_scans(&mut self, after: Option<usize>) {
        self.scans_fail_after = after;
    }

    /// Turns off all scheduled commit faults, random faults and scan failures.
    pub fn heal(&mut self) {
        self.script.clear();
        self.chance = None;
        self.scans_fail_after = None;
    }

    /// Writes all cached commits to the underlying storage, so that a crash cannot lose them.
    ///
    /// # Errors
    /// Fails if the underlying storage fails, or if a commit has failed since the last crash.
    pub fn flush(&mut self) -> Result<(), StorageError> {
        if self.has_failed {
            return Err(refused("flush"));
        }
        while let Some(batch) = self.cached.pop_front() {
            self.durable.commit(&batch)?;
        }
        Ok(())
    }

    /// Simulates a crash that applies `fault` to the unflushed commits, and then reopens the
    /// storage.
    ///
    /// # Errors
    /// Fails if the underlying storage fails.
    pub fn crash(&mut self, fault: CrashFault) -> Result<(), StorageError> {
        match fault {
            CrashFault::Clean => {}
            CrashFault::LoseTail(lost) => {
                self.cached.truncate(self.cached.len().saturating_sub(lost));
            }
            CrashFault::Tear(kept) => {
                if let Some(last) = self.cached.back_mut() {
                    last.changes.truncate(kept);
                }
            }
            CrashFault::Skip(before_last) => {
                if let Some(at) = self.cached.len().checked_sub(before_last + 1) {
                    self.cached.remove(at);
                }
            }
        }
        self.has_failed = false;
        self.flush()?;
        self.volatile = copy(&self.durable)?;
        Ok(())
    }

    /// Simulates a crash with a randomly chosen fault, and returns that fault.
    ///
    /// The fault is always [`CrashFault::Clean`], which loses nothing, unless
    /// [`with_seed`](Self::with_seed) has enabled random faults.
    ///
    /// # Errors
    /// Fails if the underlying storage fails.
    pub fn crash_at_random(&mut self) -> Result<CrashFault, StorageError> {
        let fault = self.draw_crash();
        self.crash(fault)?;
        Ok(fault)
    }

    fn draw_crash(&mut self) -> CrashFault {
        let cached = self.cached.len();
        let changes = self.cached.back().map_or(0, |batch| batch.changes.len());
        let Some((rng, rates)) = &mut self.chance else {
            return CrashFault::Clean;
        };
        match drawn(rng, [rates.lose_tail, rates.tear, rates.skip]) {
            Some(0) => CrashFault::LoseTail(rng.random_range(0..=cached)),
            Some(1) => CrashFault::Tear(rng.random_range(0..=changes)),
            Some(_) => CrashFault::Skip(rng.random_range(0..=cached)),
            None => CrashFault::Clean,
        }
    }

    fn draw_commit(&mut self, changes: usize) -> Option<CommitFault> {
        let (rng, rates) = self.chance.as_mut()?;
        let rates = [rates.commit_gone, rates.commit_whole, rates.commit_prefix];
        Some(match drawn(rng, rates)? {
            0 => CommitFault::Gone,
            1 => CommitFault::Whole,
            _ => CommitFault::Prefix(rng.random_range(0..=changes)),
        })
    }
}

impl<S: Storage> Storage for FaultyStorage<S> {
    fn commit(&mut self, batch: &WriteBatch) -> Result<(), StorageError> {
        if self.has_failed {
            return Err(refused("commit"));
        }
        self.commits += 1;
        let drawn = self.draw_commit(batch.changes.len());
        if let Some(fault) = self.script.remove(&self.commits).or(drawn) {
            let kept = fault.surviving(batch);
            if !kept.changes.is_empty() {
                self.cached.push_back(kept);
            }
            self.has_failed = true;
            return Err(StorageError::new("commit", "injected fault"));
        }
        self.volatile.commit(batch)?;
        self.cached.push_back(batch.clone());
        if self.cached.len() > Self::CACHED_COMMITS {
            let oldest = self.cached.pop_front().unwrap_or_default();
            self.durable.commit(&oldest)?;
        }
        Ok(())
    }

    fn scan(&self, table: Table, visit: &mut Visitor<'_>) -> Result<(), StorageError> {
        let Some(limit) = self.scans_fail_after else {
            return self.volatile.scan(table, visit);
        };
        let failed = || StorageError::new("scan", "injected fault");
        let mut visited = 0;
        self.volatile.scan(table, &mut |key, value| {
            if visited == limit {
                return Err(failed());
            }
            visited += 1;
            visit(key, value)
        })?;
        Err(failed())
    }
}

/// Copies the contents of a storage into memory.
fn copy(storage: &impl Storage) -> Result<MemoryStorage, StorageError> {
    let mut batch = WriteBatch::default();
    for table in Table::ALL {
        storage.scan(table, &mut |key, value| {
            batch
                .changes
                .push((table, key.to_vec(), Some(value.to_vec())));
            Ok(())
        })?;
    }
    let mut copy = MemoryStorage::default();
    copy.commit(&batch)?;
    Ok(copy)
}

fn refused(operation: &'static str) -> StorageError {
    StorageError::new(
        operation,
        "an earlier commit failed; call `crash` to reopen the storage",
    )
}

/// Which of the faults happens, if any.
fn drawn(rng: &mut ChaCha8Rng, rates: [u16; 3]) -> Option<usize> {
    let mut draw = rng.random_range(0..1000_u32);
    rates.into_iter().position(|rate| {
        let hit = draw < u32::from(rate);
        draw = draw.saturating_sub(u32::from(rate));
        hit
    })
}

#[cfg(test)]
mod tests {
    use super::super::conformance::{self, Breach, Rule};
    use super::*;

    fn faulty() -> FaultyStorage {
        FaultyStorage::new(MemoryStorage::default()).expect("memory is read")
    }

    fn reopened(mut storage: FaultyStorage, fault: CrashFault) -> FaultyStorage {
        storage.crash(fault).expect("memory takes everything");
        storage
    }

    fn put(names: &[&str]) -> WriteBatch {
        let entry = |name: &&str| (Table::Cells, name.as_bytes().to_vec(), Some(vec![7]));
        WriteBatch {
            changes: names.iter().map(entry).collect(),
        }
    }

    fn names(storage: &FaultyStorage) -> Vec<String> {
        let mut names = Vec::new();
        let scanned = storage.scan(Table::Cells, &mut |key, _| {
            names.push(String::from_utf8_lossy(key).into_owned());
            Ok(())
        });
        assert_eq!(scanned, Ok(()));
        names
    }

    /// The rules that a storage breaks which crashes in this way.
    fn broken_by(fault: CrashFault) -> Vec<Rule> {
        conformance::check(faulty, |s| reopened(s, fault))
            .expect_err("the suite catches it")
            .rules()
    }

    #[test]
    fn without_faults_it_keeps_the_rules_of_storage() {
        let reopen = |s| reopened(s, CrashFault::Clean);
        assert_eq!(conformance::check(faulty, reopen), Ok(()));
        for fault in [CommitFault::Gone, CommitFault::Whole] {
            let checked = conformance::check_failed_commit(
                faulty,
                |storage| storage.fail_next_commit(fault),
                reopen,
            );
            assert_eq!(checked, Ok(()), "{fault:?}");
        }
        for after in 0..3 {
            let fail = |storage: &mut FaultyStorage| storage.fail_scans(Some(after));
            assert_eq!(conformance::check_failed_scan(faulty, fail), Ok(()));
        }
    }

    #[test]
    fn the_suite_catches_torn_commits() {
        for kept in 1..3 {
            let reopen = |s| reopened(s, CrashFault::Tear(kept));
            let breaches = conformance::check(faulty, reopen).expect_err("the suite catches it");
            for case in ["batches before a crash", "a large batch before a crash"] {
                let is_case = |breach: &&Breach| breach.case == case;
                let rule = breaches.0.iter().find(is_case).map(|breach| breach.rule);
                assert_eq!(rule, Some(Rule::Atomic), "{case}: {breaches}");
            }
        }
        let left_over = conformance::check_failed_commit(
            faulty,
            |storage| storage.fail_next_commit(CommitFault::Prefix(2)),
            |s| reopened(s, CrashFault::Clean),
        );
        let breaches = left_over.expect_err("a failed commit left a part");
        assert_eq!(breaches.rules(), [Rule::FailedCommit]);
    }

    #[test]
    fn the_suite_catches_lost_tails() {
        for lost in [1, 2, 1000] {
            let rules = broken_by(CrashFault::LoseTail(lost));
            assert!(rules.contains(&Rule::Durable), "{lost}: {rules:?}");
            assert!(!rules.contains(&Rule::Atomic), "{lost}: {rules:?}");
            assert!(!rules.contains(&Rule::Ordered), "{lost}: {rules:?}");
        }
    }

    #[test]
    fn the_suite_catches_reordered_writes() {
        for before_last in 1..4 {
            let rules = broken_by(CrashFault::Skip(before_last));
            assert!(rules.contains(&Rule::Ordered), "{before_last}: {rules:?}");
            assert!(!rules.contains(&Rule::Atomic), "{before_last}: {rules:?}");
        }
    }

    #[test]
    fn a_failed_commit_does_not_show_and_nothing_follows_it_before_a_crash() {
        let left = [
            (CommitFault::Gone, vec!["a"]),
            (CommitFault::Prefix(1), vec!["a", "b"]),
            (CommitFault::Whole, vec!["a", "b", "c"]),
        ];
        for (fault, expected) in left {
            let mut storage = faulty().with_script([(2, fault)]);
            assert_eq!(storage.commit(&put(&["a"])), Ok(()));
            assert!(storage.commit(&put(&["b", "c"])).is_err());
            assert!(storage.commit(&put(&["d"])).is_err());
            assert!(storage.flush().is_err());
            assert_eq!(names(&storage), ["a"]);
            let mut storage = reopened(storage, CrashFault::Clean);
            assert_eq!(names(&storage), expected, "{fault:?}");
            assert_eq!(storage.commit(&put(&["d"])), Ok(()));
        }
    }

    #[test]
    fn a_healed_storage_fails_no_more() {
        let rates = FaultRates {
            commit_gone: 1000,
            lose_tail: 1000,
            ..FaultRates::default()
        };
        let mut storage = faulty()
            .with_seed(1, rates)
            .with_script([(2, CommitFault::Gone)]);
        storage.fail_scans(Some(0));
        storage.heal();
        for name in ["a", "b"] {
            assert_eq!(storage.commit(&put(&[name])), Ok(()));
        }
        assert_eq!(storage.crash_at_random(), Ok(CrashFault::Clean));
        assert_eq!(names(&storage), ["a", "b"]);
    }

    #[test]
    fn commit_that_has_left_the_cache_survives_a_crash() {
        let mut storage = faulty();
        let all: Vec<String> = (100..200).map(|n| n.to_string()).collect();
        for name in &all {
            assert_eq!(storage.commit(&put(&[name])), Ok(()));
        }
        assert_eq!(
            storage.cached(),
            FaultyStorage::<MemoryStorage>::CACHED_COMMITS
        );
        let storage = reopened(storage, CrashFault::LoseTail(usize::MAX));
        assert_eq!(names(&storage), all[..36]);
        let mut storage = faulty();
        assert_eq!(storage.commit(&put(&["a"])), Ok(()));
        assert_eq!(storage.flush(), Ok(()));
        assert_eq!(names(&reopened(storage, CrashFault::LoseTail(1))), ["a"]);
    }

    #[test]
    fn equal_seeds_give_equal_faults_and_every_kind_is_drawn() {
        let rates = FaultRates {
            commit_gone: 100,
            commit_whole: 100,
            commit_prefix: 100,
            lose_tail: 250,
            tear: 250,
            skip: 250,
        };
        let run = |seed| {
            let mut storage = faulty().with_seed(seed, rates);
            let mut trace = Vec::new();
            for round in 0..200 {
                let name = round.to_string();
                let committed = storage.commit(&put(&[&name, "x", "y"])).is_ok();
                let crash = (!committed || round % 3 == 0)
                    .then(|| storage.crash_at_random().expect("memory takes everything"));
                trace.push((committed, crash, names(&storage).len()));
            }
            trace
        };
        let trace = run(1);
        assert_eq!(trace, run(1));
        assert_ne!(trace, run(2));
        let kinds = [
            |fault: CrashFault| fault == CrashFault::Clean,
            |fault| matches!(fault, CrashFault::LoseTail(_)),
            |fault| matches!(fault, CrashFault::Tear(_)),
            |fault| matches!(fault, CrashFault::Skip(_)),
        ];
        for kind in kinds {
            assert!(trace.iter().any(|(_, crash, _)| crash.is_some_and(kind)));
        }
        assert!(trace.iter().any(|(committed, ..)| !committed));
    }
}
