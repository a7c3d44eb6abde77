//! Shrinks a failing script. The kit, proptest and quickcheck all try the same candidates.

use alloc::vec::Vec;
use core::iter;
use core::ops::Range;

use super::panics::catching;
use super::run::{Checked, Driver, Run};
use super::{LawViolation, Script, Step};
use crate::traits::sample::WIDE;

/// Runs `check` on `script`. If it fails, returns the violation of a script that has no failing
/// candidate.
pub(super) fn shrinking(script: &Script, check: &dyn Fn(&Script) -> Checked) -> Checked {
    check(script).map_err(|mut violation| {
        let smaller = |script: &Script| candidates(script).find_map(|it| check(&it).err());
        while let Some(smaller) = violation.script.as_ref().and_then(smaller) {
            violation = smaller;
        }
        violation
    })
}

/// Shortens the changes and joins of a large run that fails with `violation`, within a budget.
pub(super) fn shorten(
    mut steps: Vec<Step>,
    mut violation: LawViolation,
    play: &dyn Fn(&[Step]) -> Checked,
) -> LawViolation {
    /// The most steps of all attempts together.
    const BUDGET: usize = 30_000;

    let mut spent = 0;
    let mut adopt = |steps: &mut Vec<Step>, candidate: Vec<Step>| {
        spent += candidate.len();
        if spent > BUDGET || candidate == *steps {
            return false;
        }
        let Err(simpler) = play(&candidate) else {
            return false;
        };
        violation = simpler;
        *steps = candidate;
        true
    };

    loop {
        let before = steps.len();

        // Fewer joins and replicas shorten the report the most, so they come first.
        for index in (0..steps.len()).rev() {
            if matches!(steps[index], Step::Join { .. }) {
                let candidate = [&steps[..index], &steps[index + 1..]].concat();
                adopt(&mut steps, candidate);
            }
        }
        for (old, new) in [(2, 1), (2, 0), (1, 0)] {
            let moved = |step: &Step| step.map_replicas(|at| if at == old { new } else { at });
            let candidate = steps.iter().map(moved).collect();
            adopt(&mut steps, candidate);
        }
        let candidate = grouped_by_replica(&steps);
        adopt(&mut steps, candidate);

        let mut size = steps.len().div_ceil(2);
        while size > 0 {
            let mut start = 0;
            while start + size <= steps.len() {
                let candidate = [&steps[..start], &steps[start + size..]].concat();
                if !adopt(&mut steps, candidate) {
                    start += size;
                }
            }
            size /= 2;
        }
        if steps.len() == before {
            return violation;
        }
    }
}

/// Sorts the changes between two joins by their replicas, which changes no state.
fn grouped_by_replica(steps: &[Step]) -> Vec<Step> {
    let mut grouped = steps.to_vec();
    for changes in grouped.split_mut(|step| step.author().is_none()) {
        changes.sort_by_key(Step::author);
    }
    grouped
}

/// Checks `script`. A panic is a violation too.
pub(super) fn attempt(driver: &impl Driver, script: &Script) -> Checked {
    let mut run = Run::new(driver, script.replicas);
    catching(&mut || run.check(&script.steps)).map_err(|violation| run.report(violation))
}

/// Iterates over simpler scripts: with fewer steps, then fewer replicas, then smaller choices.
///
/// Repeated shrinking ends. The candidates of its result include the removal of each single step,
/// unless a failure needs a thousand steps.
pub(super) fn candidates(script: &Script) -> impl Iterator<Item = Script> + use<> {
    let resolved = script.resolved();
    let mut all = Vec::new();
    if resolved != *script {
        all.push(resolved.clone());
    }
    let script = &resolved;
    let count = resolved.steps.len();
    let sizes = iter::successors(Some(count), |size| Some(size / 2));
    // A very long script first has to shrink by larger parts, which bounds the memory.
    for size in sizes.take_while(|&size| size > count / 1_024) {
        let starts = (0..count).step_by(size);
        all.extend(starts.map(|start| without_steps(script, start..start + size)));
    }
    // Without renumbering, later deliveries refer to other changes, which may fail too.
    for index in 0..count {
        let mut shorter = script.clone();
        if let Step::Change { .. } = shorter.steps.remove(index) {
            all.push(shorter.resolved());
        }
    }
    for removed in (1..script.replicas).rev() {
        // The replica before it takes over its steps.
        let moved = |at: u8| at - u8::from(at >= removed);
        let steps = script.steps.iter().map(|step| step.map_replicas(moved));
        let counts = (script.replicas - 1).max(2)..=script.replicas;
        all.extend(
            counts
                .map(|count| Script::new(count, steps.clone()))
                .filter(|it| it != script),
        );
    }
    for (index, step) in script.steps.iter().enumerate() {
        let Step::Change { at, what, which } = *step else {
            continue;
        };
        let choices = [(0, 0), (0, which), (what, 0), (what & !WIDE, which)];
        for (what, which) in choices.into_iter().filter(|&it| it != (what, which)) {
            let mut simpler = script.clone();
            simpler.steps[index] = Step::change(at, what, which);
            all.push(simpler);
        }
    }
    all.into_iter()
}

/// Removes a range of steps from a resolved script, and the deliveries of the removed changes.
fn without_steps(script: &Script, removed: Range<usize>) -> Script {
    let mut new_indices = Vec::new();
    let mut unused = 0..;
    let steps = script.steps.iter().enumerate().filter_map(|(index, step)| {
        let kept = (!removed.contains(&index)).then_some(*step);
        if let Step::Change { .. } = step {
            new_indices.push(kept.and_then(|_| unused.next()));
        }
        match kept? {
            Step::Deliver { delta, to } => {
                Some(Step::deliver(new_indices[usize::from(delta)]?, to))
            }
            other => Some(other),
        }
    });
    Script::new(script.replicas, steps)
}

/// Runs `check` on the resolved steps of `script`, and shrinks a failure.
#[cfg(feature = "json")]
pub(super) fn shrinking_steps(script: &Script, check: fn(&Script) -> Checked) -> Checked {
    shrinking(script, &|script| {
        catching(&mut || check(&script.resolved())).map_err(|violation| LawViolation {
            script: Some(script.clone()),
            ..violation
        })
    })
}
