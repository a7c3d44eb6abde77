//! The runs that a [`Harness`] makes of a script.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::fmt::Debug;
use core::slice::from_ref;

use super::clones::EXTRA_CHANGES;
use super::driver::{Mode, Pass, Scale};
use super::summary::{Summary, Tally};
use super::{Harness, MAX_CROWD};
use crate::laws::action::into_steps;
use crate::laws::panics::catching;
use crate::laws::run::{Checked, Run};
use crate::laws::shrink::{attempt, shrinking};
use crate::laws::tracker::Tracker;
use crate::laws::{Action, Choice, Choices, Event, LawViolation, Sample, Script, Step};
use crate::traits::sample::Spread;

/// The number of operations in a run on one replica.
const SOLO_CHANGES: usize = 40;

/// A replay up to this length may come from a small scope, and so checks all triples of states too.
const MAX_EXHAUSTIVE_STEPS: usize = 12;

/// The number of fixed scripts.
const SCRIPTS: u64 = 256;

type Literal<Op> = fn(&Op) -> Option<String>;

/// Returns the operation of a change. A large run also says how to spread its values.
type Select<'a, Op> = dyn Fn(Choice, Option<Spread>) -> Op + 'a;

/// Where the operations of a check come from, and how they are reported.
pub(super) struct Operations<'a, Op> {
    pub(super) select: &'a Select<'a, Op>,
    literal: Literal<Op>,
    tally: Option<&'a RefCell<Tally>>,
}

impl<'a, Op> Operations<'a, Op> {
    fn listed(select: &'a Select<'a, Op>) -> Self {
        Self {
            select,
            literal: |_| None,
            tally: None,
        }
    }

    fn sampled(tally: Option<&'a RefCell<Tally>>) -> Self
    where
        Op: Sample,
    {
        Self {
            select: &|choice, spread| {
                Op::sample(&mut Choices::of_change(choice.what, choice.which).spread(spread))
            },
            literal: Op::literal,
            tally,
        }
    }

    /// Returns `pass` with the reports of these operations.
    pub(super) const fn reported<T>(&self, mut pass: Pass<'a, T, Op>) -> Pass<'a, T, Op> {
        pass.literal = Some(self.literal);
        pass.tally = self.tally;
        pass
    }
}

impl<T: Debug + PartialEq, Op: Debug> Harness<T, Op> {
    /// Checks the laws on 256 fixed [`Script`]s (sequences of changes and message deliveries). This
    /// needs no property-testing framework.
    ///
    /// # Errors
    /// A violated law, with a script from which no single step can be removed. After a
    /// [large run](Self::large_runs), the history is shortened, and the script is its seed.
    pub fn check(&self) -> Result<(), LawViolation>
    where
        Op: Sample,
    {
        self.run_fixed(&Operations::sampled(None))
    }

    /// Runs [`check`](Self::check), and returns what it has covered. Print the result to see what
    /// a pass means: operations that never change anything, for example, have tested nothing.
    ///
    /// # Errors
    /// The error of `check`.
    pub fn summary(&self) -> Result<Summary, LawViolation>
    where
        Op: Sample,
    {
        let tally = RefCell::default();
        self.run_fixed(&Operations::sampled(Some(&tally)))?;
        Ok(tally.into_inner().finish())
    }

    /// Checks one script. [`Choice::sample`] generates its operations.
    ///
    /// # Errors
    /// A violated law, with a script from which no single step can be removed. After a
    /// [large run](Self::large_runs), the history is shortened, and the script is its seed.
    pub fn check_script(&self, script: &Script) -> Result<(), LawViolation>
    where
        Op: Sample,
    {
        self.run(from_ref(script), &Operations::sampled(None))
    }

    /// Checks one script with operations from your own generator.
    ///
    /// Each change step of the script selects one of `operations`, so an operation can run several
    /// times and on several replicas. If `operations` is empty, the check covers only replicas in
    /// their initial state.
    ///
    /// # Errors
    /// A violated law, as from `check_script`. Its regression test has the `Debug` form of each
    /// operation.
    pub fn check_script_with(&self, script: &Script, operations: &[Op]) -> Result<(), LawViolation>
    where
        Op: Clone,
    {
        let select = |choice, _| select(operations, choice);
        let listed = Operations::listed(&select);
        if operations.is_empty() {
            return self.attempt(&Script::new(script.replicas, []), &listed);
        }
        self.run(from_ref(script), &listed)
    }

    /// Checks one history with literal operations. A report ends with such a call, which you can
    /// paste into a regression test.
    ///
    /// ```
    /// use crdt::laws::{Action, Harness};
    ///
    /// // Of two writes with one timestamp, each replica keeps its own.
    /// let harness: Harness<(u64, char), char> = Harness::new(
    ///     |_replica| (0, ' '),
    ///     |register, other| if other.0 > register.0 { *register = *other },
    ///     |register, event| *register = (event.time().0, event.op),
    /// );
    /// let result = harness.replay(2, [
    ///     Action::Change { at: 1, op: 'a' },
    ///     Action::Change { at: 2, op: 'b' },
    /// ]);
    /// assert_eq!(result.unwrap_err().law, "commutativity");
    /// ```
    ///
    /// # Errors
    /// A violated law, without a script. It is also an error if `replicas` is not from 1 to 64, or
    /// if an action names a replica or a change that does not exist.
    pub fn replay(
        &self,
        replicas: u8,
        actions: impl IntoIterator<Item = Action<Op>>,
    ) -> Result<(), LawViolation> {
        if !(1..=MAX_CROWD).contains(&replicas) {
            return Err(LawViolation::new(
                "a replay has 1 to 64 replicas",
                alloc::format!("  replicas = {replicas}"),
            ));
        }
        let (steps, mut operations) = into_steps(replicas, actions)?;
        let plain: Vec<Step> = steps.iter().map(|replayed| replayed.step).collect();

        let play = |mode, scale, operations: Vec<Op>| {
            let is_large = scale == Scale::Large;
            let unused = RefCell::new(operations.into_iter());
            let next = |_| {
                unused
                    .borrow_mut()
                    .next()
                    .expect("each change has an operation")
            };
            let pass = Pass {
                scale,
                is_exhaustive: !is_large && steps.len() <= MAX_EXHAUSTIVE_STEPS,
                ..self.pass(mode, &next)
            };
            let mut run = Run::among(&pass, replicas.into());
            let result = catching(&mut || {
                if is_large {
                    run.check(&plain)
                } else {
                    run.replay(&steps)
                }
            });
            scale.excuse(result).map_err(|violation| LawViolation {
                script: None,
                ..run.report(violation)
            })?;
            let has_whole_times = self.stores_whole_times(&mut run.events);
            let used = run.events.into_iter().map(|event| event.op);
            Ok((used.chain(unused.take()).collect(), has_whole_times))
        };

        // The history may come from a large run, which compares other states.
        let may_be_large = !plain
            .iter()
            .any(|step| matches!(step, Step::Deliver { .. }));
        for mode in self.modes() {
            let has_whole_times;
            (operations, has_whole_times) = play(mode, Scale::Ordinary, operations)?;
            if has_whole_times {
                (operations, _) = play(mode, Scale::RealisticTimes, operations)?;
            }
        }
        for mode in self.modes().filter(|_| may_be_large) {
            (operations, _) = play(mode, Scale::Large, operations)?;
        }
        Ok(())
    }

    fn run_fixed(&self, operations: &Operations<'_, Op>) -> Checked {
        let scripts: Vec<Script> = (0..SCRIPTS).map(Script::from_seed).collect();
        self.run(&scripts, operations)
    }

    /// Checks scripts, and shrinks a failure. Their large runs come last, because a bug that shows
    /// without them gets a shorter report.
    fn run(&self, scripts: &[Script], operations: &Operations<'_, Op>) -> Checked {
        for script in scripts {
            shrinking(script, &|script| {
                self.check_clones(script, EXTRA_CHANGES, &|choice| {
                    (operations.select)(choice, None)
                })?;
                self.attempt(script, operations)
            })?;
        }
        scripts
            .iter()
            .try_for_each(|script| self.check_large(script, operations))
    }

    fn attempt(&self, script: &Script, operations: &Operations<'_, Op>) -> Checked {
        let op = |choice| (operations.select)(choice, None);
        for mode in self.modes() {
            attempt(&operations.reported(self.pass(mode, &op)), script).map_err(advise_equality)?;
        }
        let script = script.resolved();
        let changes = script.steps.iter();
        let changes = changes.filter(|step| matches!(step, Step::Change { .. }));
        if changes.clone().next().is_none() {
            return Ok(());
        }
        if self.stores_whole_times(&mut events_of(&script, &op)) {
            for mode in self.modes() {
                let pass = Pass {
                    scale: Scale::RealisticTimes,
                    ..operations.reported(self.pass(mode, &op))
                };
                pass.scale.excuse(attempt(&pass, &script))?;
            }
        }
        for mode in self.modes() {
            let pass = operations.reported(self.pass(mode, &op));
            let reported = |run: &Run<'_, _>, violation| LawViolation {
                script: Some(script.clone()),
                ..run.report(violation)
            };
            if self.has_sequential_model {
                let solo = changes.clone().cycle().take(SOLO_CHANGES);
                let steps: Vec<Step> = solo.map(|step| step.map_replicas(|_| 0)).collect();
                let mut run = Run::among(&pass, 1);
                catching(&mut || run.play(&steps)).map_err(|it| reported(&run, it))?;
            }
            if self.crowd > script.replicas {
                let steps = in_a_crowd(&script, changes.clone().cycle(), self.crowd);
                let mut run = Run::among(&pass, self.crowd.into());
                catching(&mut || run.check(&steps)).map_err(|it| reported(&run, it))?;
            }
        }
        Ok(())
    }

    pub(super) fn modes(&self) -> impl Iterator<Item = Mode> {
        let has_deltas = self.has_deltas || self.delivery.is_some();
        let deltas = has_deltas.then_some(Mode::Deltas);
        deltas
            .into_iter()
            .chain(self.merge.as_ref().map(|_| Mode::States))
    }

    pub(super) fn pass<'a>(&'a self, mode: Mode, op: &'a dyn Fn(Choice) -> Op) -> Pass<'a, T, Op> {
        Pass {
            harness: self,
            op,
            literal: None,
            mode,
            scale: Scale::Ordinary,
            is_exhaustive: false,
            tally: None,
        }
    }
}

/// Returns the one of `operations` that `choice` selects.
pub(super) fn select<Op: Clone>(operations: &[Op], choice: Choice) -> Op {
    operations[usize::from(choice.number()) % operations.len()].clone()
}

/// Returns an event for each change of a resolved script.
fn events_of<Op>(script: &Script, op: &dyn Fn(Choice) -> Op) -> Vec<Event<Op>> {
    let mut tracker = Tracker::new(script.replica_count(), false);
    let mut events = Vec::new();
    for step in &script.steps {
        if let Step::Change { at, what, which } = *step {
            events.push(tracker.change(at.into(), what, which).map(op));
        }
    }
    events
}

/// Returns the steps of a resolved script, after one of the `changes` on each further replica.
fn in_a_crowd<'a>(
    script: &Script,
    changes: impl Iterator<Item = &'a Step>,
    count: u8,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for (at, change) in (script.replicas..count).zip(changes) {
        steps.push(change.map_replicas(|_| at));
        steps.push(Step::join(at, at % script.replicas));
    }
    for step in &script.steps {
        steps.push(match *step {
            Step::Deliver { delta, to } => Step::deliver(delta + count - script.replicas, to),
            other => other,
        });
    }
    steps
}

/// Adds advice if new replicas already differ.
pub(super) fn advise_equality(mut violation: LawViolation) -> LawViolation {
    let is_at_start = (violation.script.as_ref()).is_some_and(|it| it.steps.is_empty());
    if is_at_start && (violation.law == "commutativity" || violation.law.ends_with("are equal")) {
        violation.states += "\nif `==` compares a replica's own ID, pass `Harness::equality` a \
                             function that compares all other fields";
    }
    violation
}
