//! The law of a `Merged` field that two versions of its type edit.

use alloc::format;

use super::loss::Loss;
use super::{Merge, Merged};
use crate::causal::inspect::{Finding, Outcome};
use crate::causal::search::has_any;
use crate::codec::cbor::tree::{self, Keys};
use crate::laws::LawViolation;

const LAW: &str = "an edit in the old version leaves newer data as it is";

impl<T: Merge> Merged<T> {
    /// Returns the value that this version writes in an `update` that changes nothing.
    pub(super) fn rewritten(&self) -> Outcome {
        let mut replaces_all = true;
        for value in self.stored().values() {
            let (loss, name) = value.find_loss::<T>();
            if loss == Loss::Variant {
                let cause = format!(
                    "  the old version reads `{name}` as another variant, so its edits fail"
                );
                return Outcome::Violation(LAW, cause);
            }
            replaces_all &= loss == Loss::Nothing;
        }
        let bytes = tree::encode(&**self, Keys::All);
        bytes.map_or(Outcome::Found, |bytes| Outcome::Rewritten {
            bytes,
            replaces_all,
        })
    }

    /// Checks that this field reads the same after an older version has written it again.
    pub(super) fn check_rewrite(&self, of_old_version: &[Finding]) -> Result<(), LawViolation> {
        let found = of_old_version.iter().find(|old| has_any(self, &old.dots));
        let Some(Outcome::Rewritten {
            bytes,
            replaces_all,
        }) = found.map(|old| &old.outcome)
        else {
            return Ok(());
        };

        let read = tree::parse(bytes).and_then(|tree| tree::read_counting::<T>(&tree));
        let (written, _) =
            read.map_err(|error| LawViolation::new(LAW, format!("  error: {error}")))?;
        let before: &T = self;
        let mut after = T::default();
        after.merge(&written);
        if !replaces_all {
            after.merge(before);
        }
        if after == *before {
            return Ok(());
        }

        let states = format!(
            "  the new version reads {before:?}\n  once the old version has written that back, it \
             reads {after:?}\n  keep new data in a new field that merges on its own, and not in \
             the elements, keys or variants that the old version has"
        );
        Err(LawViolation::new(LAW, states))
    }
}
