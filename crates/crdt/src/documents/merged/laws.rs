//! Random edits of a `Merged` field, and the laws of its merge function.

use alloc::format;
use alloc::vec::Vec;

use super::{Encoded, Merge, Merged, copy_of, merge_of};
use crate::causal::Edit;
use crate::laws::{LawViolation, check_equal, check_merge};
use crate::traits::{Choices, Generate, SampleEdit};

/// The most stored values of a field that one check compares.
const MAX_VALUES: usize = 3;

impl<T: Merge + SampleEdit> Generate for Merged<T> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let edited = match choices.pick(12) {
            0 => return edit.clear(),
            // The edit of a `Sample` replaces the copy with a small delta.
            1..4 => edit.update_delta_as(|value, actor| {
                let mut copy = copy_of(value);
                copy.sample_edit(actor, choices);
                // Like `update`, let the merge bring a sample into its normal form.
                copy_of(&copy)
            }),
            _ => edit.update_as(|value, actor| value.sample_edit(actor, choices)),
        };
        edited.expect("a sample must be storable");
    }
}

impl<T: Merge> Merged<T> {
    /// Checks the merge laws on the stored values and the empty state, and the last delta edit.
    pub(super) fn check_laws(&self) -> Result<(), LawViolation> {
        // `T` need not be `Clone`, and a copy must not depend on the merge under test.
        let join = |a: &T, b: &T| {
            let (_, mut joined) = Encoded::exactly(a).map_err(|error| {
                LawViolation::new(
                    "a state survives a round trip",
                    format!("  state = {a:?}\n  error: {error}"),
                )
            })?;
            joined.merge(b);
            Ok(joined)
        };
        let stored = self.stored().values().take(MAX_VALUES);
        let values: Vec<T> = stored.map(Encoded::decode).collect();
        let empty = T::default();
        for (index, a) in values.iter().enumerate() {
            check_merge([a, &empty, a], &join)?;
            let joined = ("join(default(), a)", &join(&empty, a)?);
            check_equal("default is bottom", &[], joined, ("a", a))?;
            for b in &values[..index] {
                let c = &values[(index + 1) % values.len()];
                check_merge([a, b, c], &join)?;
            }
        }

        self.scratch.as_ref().map_or(Ok(()), |scratch| {
            check_equal(
                "a delta includes the whole change, and deltas merge in any order",
                &[],
                ("the closure's copy", &*scratch.value),
                ("join(before, delta)", &merge_of(scratch.basis.values())),
            )
        })
    }
}
