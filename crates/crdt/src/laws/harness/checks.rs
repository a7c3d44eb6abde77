//! The runs that a [`Harness`] makes of a script.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::fmt::Debug;

use super::driver::{Mode, Pass};
use super::{Harness, MAX_CROWD};
use crate::laws::action::into_steps;
use crate::laws::run::{Checked, Run};
use crate::laws::shrink::{attempt, catching, shrinking};
use crate::laws::{Action, Choice, LawViolation, Sample, Script, Step};

/// The number of operations in a run on one replica.
const SOLO_CHANGES: usize = 40;

type Literal<Op> = fn(&Op) -> Option<String>;

impl<T: Debug + PartialEq, Op: Debug> Harness<T, Op> {
    /// Checks the laws on 256 fixed [`Script`]s (sequences of changes and message deliveries). This
    /// needs no property-testing framework.
    ///
    /// # Errors
    /// A violated law, with a script from which no single step can be removed.
    pub fn check(&self) -> Result<(), LawViolation>
    where
        Op: Sample,
    {
        (0..256).try_for_each(|seed| self.check_script(&Script::from_seed(seed)))
    }

    /// Checks one script. [`Choice::sample`] generates its operations.
    ///
    /// # Errors
    /// A violated law, with a script from which no single step can be removed.
    pub fn check_script(&self, script: &Script) -> Result<(), LawViolation>
    where
        Op: Sample,
    {
        self.run(script, &Choice::sample, Op::literal)
    }

    /// Checks one script with operations from your own generator.
    ///
    /// Each change step of the script selects one of `operations`, so an operation can run several
    /// times and on several replicas. If `operations` is empty, the check covers only replicas in
    /// their initial state.
    ///
    /// # Errors
    /// A violated law, with a script from which no single step can be removed. Its regression
    /// test has the `Debug` form of each operation.
    pub fn check_script_with(&self, script: &Script, operations: &[Op]) -> Result<(), LawViolation>
    where
        Op: Clone,
    {
        let select = |it: Choice| operations[usize::from(it.number()) % operations.len()].clone();
        if operations.is_empty() {
            return self.attempt(&Script::new(script.replicas, []), &select, |_| None);
        }
        self.run(script, &select, |_| None)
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
        for mode in self.modes() {
            let unused = RefCell::new(operations.into_iter());
            let next = |_| {
                unused
                    .borrow_mut()
                    .next()
                    .expect("each change has an operation")
            };
            let pass = self.pass(mode, &next, None);
            let mut run = Run::among(&pass, replicas.into());
            catching(&mut || run.replay(&steps)).map_err(|violation| LawViolation {
                script: None,
                ..run.report(violation)
            })?;
            operations = run.events.into_iter().map(|event| event.op).collect();
        }
        Ok(())
    }

    /// Checks a script, and shrinks it if it fails.
    fn run(&self, script: &Script, op: &dyn Fn(Choice) -> Op, literal: Literal<Op>) -> Checked {
        shrinking(script, &|script| {
            self.check_clones(script, op)?;
            self.attempt(script, op, literal)
        })
    }

    fn attempt(&self, script: &Script, op: &dyn Fn(Choice) -> Op, literal: Literal<Op>) -> Checked {
        for mode in self.modes() {
            attempt(&self.pass(mode, op, Some(literal)), script).map_err(advise_equality)?;
        }
        let script = script.resolved();
        let changes = script.steps.iter();
        let changes = changes.filter(|step| matches!(step, Step::Change { .. }));
        if changes.clone().next().is_none() {
            return Ok(());
        }
        for mode in self.modes() {
            let pass = self.pass(mode, op, Some(literal));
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

    fn modes(&self) -> impl Iterator<Item = Mode> {
        let has_deltas = self.has_deltas || self.delivery.is_some();
        let deltas = has_deltas.then_some(Mode::Deltas);
        deltas
            .into_iter()
            .chain(self.merge.as_ref().map(|_| Mode::States))
    }

    fn pass<'a>(
        &'a self,
        mode: Mode,
        op: &'a dyn Fn(Choice) -> Op,
        literal: Option<Literal<Op>>,
    ) -> Pass<'a, T, Op> {
        Pass {
            harness: self,
            op,
            literal,
            mode,
        }
    }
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
fn advise_equality(mut violation: LawViolation) -> LawViolation {
    let is_at_start = (violation.script.as_ref()).is_some_and(|it| it.steps.is_empty());
    if is_at_start && (violation.law == "commutativity" || violation.law.ends_with("are equal")) {
        violation.states += "\nif `==` compares a replica's own ID, pass `Harness::equality` a \
                             function that compares all other fields";
    }
    violation
}
