//! The steps of a regression test, which name their operations instead of seeds.

use alloc::format;
use alloc::vec::Vec;

use super::history::MAX_RUN_CHANGES;
use super::run::Checked;
use super::tracker::Tracker;
use super::{LawViolation, Step};

/// One step of [`Harness::replay`](super::Harness::replay). Replicas are numbered from 1, as in a
/// report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action<Op> {
    /// A replica performs an operation.
    Change {
        /// The replica.
        at: u8,
        /// The operation.
        op: Op,
    },
    /// A replica merges the state of another, or else gets the messages that the other has. A
    /// replica that names itself [restarts](Step::Join).
    Join {
        /// The sending replica.
        from: u8,
        /// The receiving replica.
        to: u8,
    },
    /// A replica takes its pending delta, if it has made changes since the last time.
    Take {
        /// The replica.
        at: u8,
    },
    /// A replica receives the result of an earlier change: its delta, its message, or the state
    /// that it led to. The author first takes a delta that is still pending.
    Deliver {
        /// The replica that made the change, and its number among that replica's changes, from 1.
        change: (u8, u8),
        /// The receiving replica.
        to: u8,
    },
}

impl Action<usize> {
    /// Returns the meaning of a resolved step. The delivery of a pending delta only takes it.
    pub(super) fn of(step: Step, tracker: &Tracker) -> Self {
        match step {
            Step::Change { at, .. } => Self::Change {
                at: at + 1,
                op: tracker.changes.len(),
            },
            Step::Join { from, to } => Self::Join {
                from: from + 1,
                to: to + 1,
            },
            Step::Deliver { delta, to } => {
                let index = usize::from(delta);
                let at = tracker.author(index) as u8 + 1;
                if tracker.is_pending(step) {
                    return Self::Take { at };
                }
                let change = (at, tracker.changes[index].dot.counter as u8);
                Self::Deliver { change, to: to + 1 }
            }
        }
    }
}

/// A step of a replay. A take is a delivery that only takes the delta.
pub(super) struct Replayed {
    pub(super) step: Step,
    pub(super) is_take: bool,
}

/// Converts actions into steps and operations. Fails if an action names something that does not
/// exist, because skipping it could make a regression test pass.
pub(super) fn into_steps<Op>(
    replicas: u8,
    actions: impl IntoIterator<Item = Action<Op>>,
) -> Checked<(Vec<Replayed>, Vec<Op>)> {
    let mut steps = Vec::new();
    let mut operations = Vec::new();
    let mut authors = Vec::new();
    let index = |replica: u8| replica.checked_sub(1).filter(|index| *index < replicas);
    for (number, action) in (1..).zip(actions) {
        let changes_of = |author: u8| (0..u8::MAX).zip(&authors).filter(move |it| *it.1 == author);
        let is_take = matches!(action, Action::Take { .. });
        let step = match action {
            Action::Join { from, to } => {
                index(from).zip(index(to)).map(|it| Step::join(it.0, it.1))
            }
            Action::Take { at } => {
                let last = authors.iter().rposition(|author| *author == at);
                let last = last.filter(|index| *index < u8::MAX.into());
                last.map(|index| Step::deliver(index as u8, at - 1))
            }
            Action::Deliver { change, to } => {
                let delta = changes_of(change.0).nth(usize::from(change.1).wrapping_sub(1));
                delta.zip(index(to)).map(|(it, to)| Step::deliver(it.0, to))
            }
            Action::Change { at, op } => {
                authors.push(at);
                operations.push(op);
                let at = index(at).filter(|_| authors.len() <= MAX_RUN_CHANGES);
                at.map(|at| Step::change(at, 0, 0))
            }
        };
        let step = step.ok_or_else(|| {
            LawViolation::new(
                "a replay names only replicas and changes that exist",
                format!(
                    "  action {number} does not; there are {replicas} replicas, and at most \
                 {MAX_RUN_CHANGES} changes, of which only the first 255 can be delivered singly"
                ),
            )
        })?;
        steps.push(Replayed { step, is_take });
    }
    Ok((steps, operations))
}
