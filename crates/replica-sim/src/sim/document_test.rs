//! The simulator for a user's own document type.

use crdt::document::cluster::DocumentType;
use crdt::laws::internal::{check_some_order, side_by_side};
use crdt::laws::{Event, History, Sample};
use crdt::{Edit, Text};
use std::cell::RefCell;
use std::fmt::{self, Debug};
use std::io::Write as _;
use std::ops::Range;
use std::rc::Rc;

use super::campaign::Campaign;
use super::feature::Feature;
use super::player::Player;
use super::report::Report;
use super::run::{Steps, play};
use super::schedule::{Schedule, Step};
use super::shrink::shrink_with;
use super::workload::program::{self, Launch};
use super::workload::{Documents, Log, Own};

/// The most runs that shrinking a failure may take.
const SHRINKING_RUNS: usize = 300;

/// The most operations in all of those runs, which are about as many as in ten whole runs on a
/// small document.
const SHRINKING_OPERATIONS: usize = 2_000;

type Apply<T, Op> = dyn Fn(&mut Edit<'_, T>, Op);
type Invariant<T> = (&'static str, Rc<dyn Fn(&T) -> bool>);
/// Checks a copy against its history. Returns `false` if it cannot decide.
type Model<T, Op> = dyn Fn(&T, &History<'_, Op>) -> Result<bool, String>;

/// Runs your document type on simulated devices and a cluster, under random faults.
///
/// One to five devices and server code perform random operations. Devices go offline and restart
/// from older files, nodes crash and lose their disks, and the network splits. Devices and nodes
/// run the sync protocol that ships. Each run checks that:
///
/// - The copies converge once the faults have ended.
/// - Each edit that was confirmed as stored reaches every copy, and no encoding has changed it.
/// - Each invariant holds in every copy that a device or server code reads.
/// - The merge function of each `Merged` field obeys the merge laws, and each delta edit of such a
///   field returns its whole change.
///
/// An edit can arrive and still have no effect, because your merge or a register discards it. To
/// find such lost updates, add a [`specification`](Self::specification) or
/// [`some_order`](Self::some_order).
///
/// ```
/// use crdt::{AddWinsSet, Edit};
/// use replica::sim::DocumentTest;
///
/// DocumentTest::new(|seats: &mut Edit<'_, AddWinsSet<u8>>, (seat, is_taken): (u8, bool)| {
///     if is_taken { seats.add(seat % 4) } else { seats.remove(&(seat % 4)) }
/// })
/// .invariant("at most four seats", |seats| seats.len() <= 4)
/// .check(0..2)?;
/// # Ok::<(), replica::sim::DocumentFailure>(())
/// ```
///
/// A run makes a few hundred edits, and takes a few seconds without optimisation. Its document must
/// stay below 1 MiB.
#[must_use = "a test runs nothing until you call `check`"]
pub struct DocumentTest<T, Op> {
    pub(super) apply: Rc<Apply<T, Op>>,
    pub(super) invariants: Vec<Invariant<T>>,
    pub(super) models: Vec<Rc<Model<T, Op>>>,
    pub(super) launch: Launch<Own<T, Op>, (T, Text)>,
}

impl<T: DocumentType + Send, Op: Sample + Debug + 'static> DocumentTest<T, Op> {
    /// Creates a test in which `apply` performs one operation on the document.
    ///
    /// `apply` must be deterministic, and should do nothing if the document does not allow the
    /// operation. A panic fails the test.
    pub fn new(apply: impl Fn(&mut Edit<'_, T>, Op) + 'static) -> Self {
        Self {
            apply: Rc::new(apply),
            invariants: Vec::new(),
            models: Vec::new(),
            launch: program::current(),
        }
    }

    /// Adds an invariant, which must hold in the empty document and after any merge of edits.
    pub fn invariant(mut self, name: &'static str, holds: impl Fn(&T) -> bool + 'static) -> Self {
        self.invariants.push((name, Rc::new(holds)));
        self
    }

    /// Adds a check like [`Harness::specification`](crdt::laws::Harness::specification): in each
    /// copy, `value` must equal what `expected` computes from the operations that the copy has
    /// seen.
    ///
    /// The history includes the operations that changed nothing, and those of old versions. With
    /// this check or [`some_order`](Self::some_order), a run performs at most 512 operations.
    pub fn specification<V: PartialEq + Debug>(
        mut self,
        value: impl Fn(&T) -> V + 'static,
        expected: impl Fn(&History<'_, Op>) -> V + 'static,
    ) -> Self {
        self.models.push(Rc::new(move |copy, history| {
            let value = value(copy);
            let expected = expected(history);
            (value == expected).then_some(true).ok_or_else(|| {
                let values = [
                    ("value(copy)", &value as _),
                    ("expected(history)", &expected as _),
                ];
                format!(
                    "the value differs from the specification{}",
                    side_by_side(&values)
                )
            })
        }));
        self
    }

    /// Adds a check like [`Harness::some_order`](crdt::laws::Harness::some_order), which says which
    /// types it suits. In each copy, some causal order of the operations must lead the sequential
    /// model from the `value` of an empty document to that of the copy.
    ///
    /// A search gives up if a history has too many orders, so the check can miss a loss late in a
    /// run. [`check`](Self::check) then prints a warning. A
    /// [`specification`](Self::specification) has no such limit.
    pub fn some_order<V: Clone + PartialEq + Debug>(
        mut self,
        value: impl Fn(&T) -> V + 'static,
        apply: impl Fn(&mut V, &Event<Op>) + 'static,
    ) -> Self {
        self.models.push(Rc::new(move |copy, history| {
            check_some_order(copy, history, value(&T::default()), &apply, &value(copy)).map_err(
                |error| format!("the law \"{}\" does not hold\n{}", error.law, error.states),
            )
        }));
        self
    }

    /// Lets half of the devices run `Old`, an earlier version of your type, in which `apply` performs
    /// an operation. A device may upgrade or roll back whenever it reopens the document. The nodes
    /// run the current version.
    pub fn old_version<Old: DocumentType>(mut self, apply: fn(&mut Edit<'_, Old>, Op)) -> Self {
        self.launch = program::either(apply);
        self
    }

    /// Runs one simulation for each seed. A seed gives the same run as long as your type, its
    /// operations and the version of this crate stay the same.
    ///
    /// A violation and its seed go to standard error at once. Shortening its schedule then performs
    /// at most about 2,000 operations, and fewer on a large document.
    ///
    /// # Errors
    /// The first failure, with its seed and a shortened schedule. It is also a failure if no
    /// operation has changed the document, because the runs have then tested nothing.
    pub fn check(&self, seeds: Range<u64>) -> Result<(), DocumentFailure> {
        let campaign = Campaign::default();
        let mut has_effect = false;
        for seed in seeds.clone() {
            let (mut schedule, faults) = Feature::Documents.draw(seed, &campaign);
            schedule.shipped = true;
            let steps = Steps::Random(faults, campaign.actions);
            let log = Rc::default();
            let (report, schedule) = play(schedule, steps, self.workload(&log));
            let log = conclude(&log, report);
            if let Some(violation) = log.violation {
                let headline = violation.lines().next().unwrap_or_default();
                announce(seed, format_args!("{headline}; shortening the schedule"));
                return Err(self.explain(&schedule, violation));
            }
            if let undecided @ 1.. = log.undecided {
                announce(
                    seed,
                    format_args!("`some_order` could not decide {undecided} copies"),
                );
            }
            has_effect |= log.has_effect;
        }
        if has_effect {
            return Ok(());
        }
        Err(DocumentFailure {
            seed: seeds.start,
            violation: format!("no operation has changed the document in the seeds {seeds:?}"),
            schedule: Vec::new(),
        })
    }

    fn workload(&self, log: &Rc<RefCell<Log>>) -> Documents<Own<T, Op>> {
        let test = Self {
            apply: Rc::clone(&self.apply),
            invariants: self.invariants.clone(),
            models: self.models.clone(),
            launch: Rc::clone(&self.launch),
        };
        Documents::new(Own::new(test, Rc::clone(log)))
    }

    /// Shrinks a schedule for as long as it has the same kind of violation.
    fn explain(&self, schedule: &Schedule, violation: String) -> DocumentFailure {
        let original = kind(&violation);
        let mut operations = 0;
        let fails = |candidate: &Schedule| {
            if operations >= SHRINKING_OPERATIONS {
                return false;
            }
            let log = self.replay(candidate);
            operations += log.work;
            log.violation.is_some_and(|found| kind(&found) == original)
        };
        let short = shrink_with(schedule, SHRINKING_RUNS, fails);
        let log = self.replay(short.as_ref().unwrap_or(schedule));
        DocumentFailure {
            seed: schedule.seed,
            violation: log.violation.unwrap_or(violation),
            schedule: log.lines,
        }
    }

    /// Runs recorded steps, and describes the faults and the operations.
    fn replay(&self, schedule: &Schedule) -> Log {
        let mut schedule = schedule.clone();
        let steps = std::mem::take(&mut schedule.steps);
        let setting = schedule.setting();
        let log: Rc<RefCell<Log>> = Rc::default();
        let player = Player::new(schedule, Box::new(self.workload(&log)));
        let (report, _) = player.play(&setting, |player| {
            for (random, step) in steps {
                log.borrow_mut().lines.extend(describe(&step));
                player.simulation.rng().set_word_pos(random.into());
                player.take(step);
            }
            let end = "all faults end, and the copies sync";
            log.borrow_mut().lines.push(end.into());
        });
        conclude(&log, report)
    }
}

/// Writes to standard error. A test would hold back the output of `eprintln!` until it ends.
fn announce(seed: u64, news: fmt::Arguments<'_>) {
    // The result of the test does not depend on this line.
    let _ = writeln!(std::io::stderr(), "DocumentTest, seed {seed}: {news}");
}

/// Returns the log of a run that has ended, with its first violation of any kind.
fn conclude(log: &RefCell<Log>, report: Report) -> Log {
    let mut log = log.take();
    log.violation = log.violation.or(report.violations.into_iter().next());
    log
}

/// Returns the first line of a violation without its numbers, which name devices and edits.
fn kind(violation: &str) -> String {
    let line = violation.lines().next().unwrap_or_default();
    line.replace(char::is_numeric, "")
}

/// Describes a step, unless the devices describe what it makes them do.
fn describe(step: &Step) -> Option<String> {
    match step {
        Step::Write { .. } | Step::WriteOne { .. } | Step::Read { .. } => None,
        Step::Run { ms } => Some(format!("{ms} ms pass")),
        Step::Fail(node) => Some(format!("node {} crashes", node.0)),
        Step::Restart(node) => Some(format!("node {} restarts", node.0)),
        Step::Recover(node) => Some(format!("node {} restarts with an empty disk", node.0)),
        fault => Some(format!("in the cluster: {fault:?}")),
    }
}

impl<T, Op> Debug for DocumentTest<T, Op> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DocumentTest").finish_non_exhaustive()
    }
}

/// A failed [`DocumentTest`]. `Display` and `Debug` both print the full report, so `unwrap` and `?`
/// show it in a test.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DocumentFailure {
    /// The seed of the run.
    pub seed: u64,
    /// The check that failed, with the copy in which it failed.
    pub violation: String,
    /// The operations and faults of a shortened run that fails in the same way, one per line.
    pub schedule: Vec<String>,
}

impl fmt::Display for DocumentFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.violation)?;
        if !self.schedule.is_empty() {
            writeln!(f, "in this schedule:")?;
        }
        for line in &self.schedule {
            writeln!(f, "  {line}")?;
        }
        let seed = self.seed;
        write!(
            f,
            "to replay it, call `.check({seed}..{})`",
            seed.saturating_add(1)
        )
    }
}

impl Debug for DocumentFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for DocumentFailure {}
