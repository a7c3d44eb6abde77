//! Long histories with distinct values, for the bugs that only large states have.
//!
//! A script's own values collide on purpose, so its states stay small. Some scripts therefore also
//! seed a *large run*. That leaves the meaning of their steps as it is, and needs nothing of the
//! framework that generates them.

use alloc::format;
use alloc::vec::Vec;
use core::fmt::Debug;

use super::Harness;
use super::checks::Operations;
use super::driver::{Pass, Scale};
use crate::laws::panics::{CAN_CATCH, PANIC, catching};
use crate::laws::run::{Checked, Run};
use crate::laws::shrink::shorten;
use crate::laws::tracker::{Tracker, id_of};
use crate::laws::{Choice, Choices, LawViolation, Script, Step};
use crate::traits::sample::Spread;

/// Of this many scripts, two have a large run over many keys, and one has a run under one key.
const SCRIPTS_PER_CYCLE: usize = 16;

const SPREADS: [Spread; 4] = [
    Spread::Dozens,
    Spread::Hundreds,
    Spread::Mixed,
    Spread::Whole,
];

/// The value distributions for runs under one key. Most hold the first value constant, because
/// operations usually name their key first.
const ONE_KEY_SPREADS: [Spread; 5] = [
    Spread::OneKey(0b1),
    Spread::OneKey(0b1),
    Spread::OneKey(0b10),
    Spread::OneKey(0b11),
    Spread::OneKey(0b100),
];

const REPLICAS: usize = 3;

/// How many operations are tried to find one that makes the state larger.
const TRIES: usize = 8;

/// An operation is tried on the state that this many earlier ones build.
const TRIAL_CHANGES: usize = 2;

/// The `what` and `which` of a change.
type Seed = [u8; 2];

impl<T: Debug + PartialEq, Op: Debug> Harness<T, Op> {
    /// Checks the large run of `script`, if it has one, and shortens a failure.
    pub(super) fn check_large(&self, script: &Script, operations: &Operations<'_, Op>) -> Checked {
        let mut choices = choices_of(script);
        // A saved script must keep its run, so these numbers never change.
        let (scale, spreads): (_, &[Spread]) = match choices.pick(SCRIPTS_PER_CYCLE) {
            0 | 8 => (Scale::Large, &SPREADS),
            1 if CAN_CATCH => (Scale::LargeUnderOneKey, &ONE_KEY_SPREADS),
            _ => return Ok(()),
        };
        // Random scripts have indices that wrap around. Those from a person or a shrinker do not.
        if *script == script.resolved() || self.large_changes == 0 {
            return Ok(());
        }

        let spread = spreads[choices.pick(spreads.len())];
        let op = |choice| (operations.select)(choice, Some(spread));
        let steps = self.large_steps(&mut choices, &op);

        for mode in self.modes() {
            let pass = Pass {
                scale,
                ..operations.reported(self.pass(mode, &op))
            };
            let play = |steps: &[Step]| {
                let mut run = Run::among(&pass, REPLICAS);
                scale
                    .excuse(catching(&mut || run.check(steps)))
                    .map_err(|it| run.report(it))
            };
            play(&steps).map_err(|violation| LawViolation {
                script: Some(script.clone()),
                ..shorten(steps.clone(), violation, &play)
            })?;
        }
        Ok(())
    }

    /// Returns bursts of changes on one replica each, with joins between them.
    fn large_steps(&self, choices: &mut Choices, op: &dyn Fn(Choice) -> Op) -> Vec<Step> {
        // With rare joins, large states meet that have little in common.
        let bursts_per_join = [1, 2, 8][choices.pick(3)];
        // A history with only short forks has few enough orders for `some_order` to search.
        let has_short_forks = choices.pick(4) == 0;
        // Removals would keep the state small, so most runs leave them to the end.
        let growing = self.large_changes * [0, 6, 7, 7][choices.pick(4)] / 8;

        let mut steps = Vec::new();
        let mut seeds: Vec<Seed> = Vec::new();
        while seeds.len() < self.large_changes {
            let at = choices.pick(REPLICAS);
            let burst = 1 + choices.pick(self.large_changes / 8);
            for _ in 0..burst.min(self.large_changes - seeds.len()) {
                let mut draw = || [(); 2].map(|()| choices.pick(256) as u8);
                let tries = if seeds.len() < growing { TRIES } else { 0 };
                let grower = (0..tries)
                    .map(|_| draw())
                    .find(|seed| self.grows(&seeds, *seed, op));
                let [what, which] = grower.unwrap_or_else(draw);
                seeds.push([what, which]);
                steps.push(Step::change(at as u8, what, which));
            }
            if has_short_forks {
                fork_and_share(&mut steps, at as u8);
            } else if choices.pick(bursts_per_join) == 0 {
                steps.push(Step::join(at as u8, choices.pick(REPLICAS) as u8));
            }
        }
        steps
    }

    /// Returns whether the operation of `seed` lengthens the `Debug` form of a small state.
    fn grows(&self, earlier: &[Seed], seed: Seed, op: &dyn Fn(Choice) -> Op) -> bool {
        let mut is_longer = false;
        let result = catching(&mut || {
            let mut tracker = Tracker::new(1, false);
            let mut state = (self.new)(id_of(0_u8));
            let mut apply = |state: &mut T, [what, which]: Seed| {
                (self.apply)(state, &tracker.change(0, what, which).map(op))
            };
            for seed in earlier.iter().take(TRIAL_CHANGES) {
                apply(&mut state, *seed)?;
            }
            let before = format!("{state:?}").len();
            apply(&mut state, seed)?;
            is_longer = format!("{state:?}").len() > before;
            Ok(())
        });
        // Select an operation that breaks a law too, so that the run reports it. Skip one that
        // panics, because the panic would end the run.
        is_longer || result.is_err_and(|violation| violation.law != PANIC)
    }
}

/// Moves the last change of a burst from `at` to another replica, and brings all up to date.
fn fork_and_share(steps: &mut Vec<Step>, at: u8) {
    let [second, third] = [1, 2].map(|offset| (at + offset) % REPLICAS as u8);
    if let Some(last) = steps.last_mut() {
        *last = last.map_replicas(|_| second);
    }
    steps.extend([
        Step::join(second, at),
        Step::join(at, second),
        Step::join(at, third),
    ]);
}

/// Returns a generator that depends on all steps of `script`, and on nothing else.
fn choices_of(script: &Script) -> Choices {
    let mut seed = 0_u64;
    for step in &script.steps {
        let bytes = match *step {
            Step::Change { at, what, which } => [0, at, what, which],
            Step::Join { from, to } => [1, from, to, 0],
            Step::Deliver { delta, to } => [2, delta, to, 0],
        };
        let mixed = seed << 32 | u64::from(u32::from_le_bytes(bytes));
        seed = Choices::new(mixed ^ seed).pick(1 << 31) as u64;
    }
    Choices::new(seed)
}
