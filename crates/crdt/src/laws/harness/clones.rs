//! Detects clones that share data with their original, which would hide every bug of a merge.

use alloc::format;
use core::fmt::Debug;

use super::Harness;
use crate::laws::panics::catching;
use crate::laws::run::Checked;
use crate::laws::tracker::{Tracker, id_of};
use crate::laws::{Choice, LawViolation, Script, Step};

/// The operations that the check performs after those of a script. With them, a script that fails
/// because of shared data gets this report even if it has no operations.
pub(super) const EXTRA_CHANGES: u8 = 12;

const LAW: &str = "a clone is independent of its original";

impl<T: Debug, Op: Debug> Harness<T, Op> {
    /// Checks that a clone stays equal to a twin of its original, which has performed the same
    /// operations except the last. Shared data that the harness's equality ignores is allowed.
    pub(super) fn check_clones(
        &self,
        script: &Script,
        extra_changes: u8,
        op: &dyn Fn(Choice) -> Op,
    ) -> Checked {
        let Some(clone) = self.clone else {
            return Ok(());
        };
        let mut check = || {
            let mut tracker = Tracker::new(1, false);
            let mut original = (self.new)(id_of(0_u8));
            let mut twin = (self.new)(id_of(0_u8));
            let more = (0..extra_changes).map(|which| Step::change(0, 0, which));
            let steps = script.steps.iter().copied().chain(more);
            for step in Script::new(script.replicas, steps).resolved().steps {
                let Step::Change { what, which, .. } = step else {
                    continue;
                };
                let event = tracker.change(0, what, which).map(op);
                let copy = clone(&original);
                let was_equal = (self.equal)(&copy, &twin);
                (self.apply)(&mut original, &event)?;
                if was_equal && !(self.equal)(&copy, &twin) {
                    return Err(shared(&twin, &format!("{:?}", event.op), &copy));
                }
                (self.apply)(&mut twin, &event)?;
            }
            let Some(merge) = &self.merge else {
                return Ok(());
            };
            // The operations may replace the shared data, so that only the merge changes it.
            let mut receiver = (self.new)(id_of(1_u8));
            let empty = (self.new)(id_of(1_u8));
            let copy = clone(&receiver);
            let was_equal = (self.equal)(&copy, &empty);
            merge(&mut receiver, &original);
            if was_equal && !(self.equal)(&copy, &empty) {
                return Err(shared(&empty, "a merge", &copy));
            }
            Ok(())
        };
        // The script reports any other failure, with a history.
        match catching(&mut check) {
            Err(violation) if violation.law == LAW => Err(LawViolation {
                script: Some(script.clone()),
                ..violation
            }),
            _ => Ok(()),
        }
    }
}

fn shared(before: &dyn Debug, change: &str, after: &dyn Debug) -> LawViolation {
    LawViolation::new(
        LAW,
        format!(
            "  clone = {before:?}\n  clone after {change} on its original = {after:?}\n\
             clones that share data, as through `Rc` or `Arc`, hide every bug of a merge; make \
             `Clone` copy the data, or use `Harness::without_clone`"
        ),
    )
}
