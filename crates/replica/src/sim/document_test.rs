//! The simulator for a user's own document type.

use crdt::document::cluster::DocumentType;
use crdt::laws::Sample;
use crdt::{Edit, Text};
use std::cell::RefCell;
use std::fmt::{self, Debug};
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

type Apply<T, Op> = dyn Fn(&mut Edit<'_, T>, Op);
type Invariant<T> = (&'static str, Rc<dyn Fn(&T) -> bool>);

/// Runs your document type on simulated devices and a cluster, under random faults.
///
/// One to five devices and server code perform random operations. Devices go offline and restart
/// from older files, nodes crash and lose their disks, and the network splits. Devices and nodes
/// run the sync protocol that ships. Each run checks that:
///
/// - The copies converge once the faults have ended.
/// - No edit that was confirmed as stored is lost, and no encoding has changed it.
/// - Each invariant holds in every copy that a device or server code reads.
/// - The merge function of each `Merged` field obeys the merge laws.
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
            launch: program::current(),
        }
    }

    /// Adds an invariant, which must hold in the empty document and after any merge of edits.
    pub fn invariant(mut self, name: &'static str, holds: impl Fn(&T) -> bool + 'static) -> Self {
        self.invariants.push((name, Rc::new(holds)));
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
                return Err(self.explain(&schedule, violation));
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
            launch: Rc::clone(&self.launch),
        };
        Documents::new(Own::new(test, Rc::clone(log)))
    }

    /// Shrinks a schedule for as long as it has the same kind of violation.
    fn explain(&self, schedule: &Schedule, violation: String) -> DocumentFailure {
        let original = kind(&violation);
        let fails = |it: &Schedule| {
            self.replay(it)
                .violation
                .is_some_and(|it| kind(&it) == original)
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
        Step::Write { .. } | Step::WriteOne { .. } | Step::Read { .. } | Step::UpgradeAll => None,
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
