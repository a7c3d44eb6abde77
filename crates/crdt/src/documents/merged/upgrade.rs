//! The law of a `Merged` field that two versions of its type edit.

use alloc::format;

use super::loss::Loss;
use super::{Merge, Merged};
use crate::causal::inspect::{Finding, Outcome, Rewriter};
use crate::causal::search::has_any;
use crate::codec::cbor::tree::{self, Keys};
use crate::laws::LawViolation;

const LAW: &str = "an edit leaves the other version's data as it is";

impl<T: Merge> Merged<T> {
    /// Returns the value that this version writes in an `update` that changes nothing.
    pub(super) fn rewritten(&self) -> Outcome {
        let mut replaces_all = true;
        for value in self.stored().values() {
            let (loss, name) = value.find_loss::<T>();
            if loss == Loss::Variant {
                let cause =
                    format!("  one version reads `{name}` as another variant, so its edits fail");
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

    /// Checks that this field reads the same after another version has written it again.
    pub(super) fn check_rewrite(
        &self,
        rewrites: &[Finding],
        rewriter: Rewriter,
    ) -> Result<(), LawViolation> {
        let found = rewrites.iter().find(|field| has_any(self, &field.dots));
        let Some(Outcome::Rewritten {
            bytes,
            replaces_all,
        }) = found.map(|field| &field.outcome)
        else {
            return Ok(());
        };

        let read = tree::parse(bytes).and_then(|tree| tree::read_counting::<T>(&tree));
        let (written, _) =
            read.map_err(|error| LawViolation::new(LAW, format!("  error: {error}")))?;
        let before: &T = self;
        let mut after = T::default();
        after.merge(&written);
        // The new version must read all data, and not only keep it.
        if !replaces_all && rewriter == Rewriter::Old {
            after.merge(before);
        }
        if after == *before {
            return Ok(());
        }

        let (reader, advice) = match rewriter {
            Rewriter::Old => (
                "new",
                "put new data into a new field that merges on its own",
            ),
            Rewriter::New => (
                "old",
                "keep each field, and its name with `#[serde(rename)]`",
            ),
        };
        let states = format!(
            "  the {reader} version reads {before:?}\n  with the other version's copy of that \
             value, it reads {after:?}\n  {advice}"
        );
        Err(LawViolation::new(LAW, states))
    }
}
