//! Finds the unknown fields of a state, or finds its `Merged` fields and runs their merge functions.
//!
//! A join never calls the application's merge, so that a stored document always opens. A node and
//! the law kit run it through this module, which follows [`Crdt::locate`].

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::path::{Path, Paths};
use super::unknown::Field;
use super::{CausalContext, Crdt};

/// The work that each field does when it is found.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Inspection {
    /// Computes the value that a reader gets.
    #[cfg_attr(
        not(any(feature = "cluster", feature = "json")),
        expect(dead_code, reason = "only nodes and the laws of documents read")
    )]
    Read,
    /// Measures how many more bytes the stored values take than their merge. Unless it `merges`
    /// them, the largest value stands for the merge.
    Surplus { merges: bool },
    /// Checks the merge laws on the field's values.
    Laws,
    /// Encodes the value that an `update` without a change would write.
    #[cfg(feature = "json")]
    Rewrite,
    /// Checks that the result of `Rewrite` in another version of the type changes nothing.
    #[cfg(feature = "json")]
    CheckRewrite(Rewriter),
    /// Finds the texts and lists in which a position lacks the one that it was inserted beside.
    #[cfg(feature = "json")]
    Orphans,
    /// Finds unknown fields and variants instead. The function selects the dots to report.
    Unknown(fn(&Field, &CausalContext) -> CausalContext),
}

/// The version of a type that has written a value again.
#[cfg(feature = "json")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rewriter {
    Old,
    New,
}

/// A field that an inspection has found.
#[derive(Debug)]
pub(crate) struct Finding {
    pub(crate) path: Path,
    pub(crate) dots: CausalContext,
    pub(crate) outcome: Outcome,
}

/// The result of an [`Inspection`] of one field.
#[derive(Debug)]
pub(crate) enum Outcome {
    Found,
    SurplusBytes(usize),
    /// The violated law, and its counterexample.
    Violation(&'static str, String),
    /// The bytes of the value, and whether it would replace all stored values.
    #[cfg(feature = "json")]
    Rewritten {
        bytes: Vec<u8>,
        replaces_all: bool,
    },
}

/// Inspects each such field of `store` that has an event in `dots`.
pub(crate) fn inspect(
    store: &impl Crdt,
    dots: &CausalContext,
    inspection: Inspection,
) -> Vec<Finding> {
    let mut paths = Paths::default();
    paths.inspection = Some(inspection);
    store.locate(dots, &mut paths);
    paths.findings
}

/// Returns a merge law that a `Merged` field violates on the values that it stores, with a
/// counterexample that names the field. Copies converge under any merge, so no other check fails.
#[cfg_attr(
    not(feature = "cluster"),
    expect(unreachable_pub, reason = "`cluster::internal` exports it")
)]
pub fn find_violation(store: &impl Crdt) -> Option<(&'static str, String)> {
    first_violation(inspect(
        store,
        &store.dot_ranges().collect(),
        Inspection::Laws,
    ))
}

/// Returns a `Merged` field of `original` whose value changes when `rewriter` writes it again.
/// `converted` is the same state in that version's type.
#[cfg(feature = "json")]
pub(crate) fn find_changed_by_rewrite(
    original: &impl Crdt,
    converted: &impl Crdt,
    rewriter: Rewriter,
) -> Option<(&'static str, String)> {
    let dots = original.dot_ranges().collect();
    let mut paths = Paths::default();
    paths.findings = inspect(converted, &dots, Inspection::Rewrite);
    paths.inspection = Some(Inspection::CheckRewrite(rewriter));
    original.locate(&dots, &mut paths);
    first_violation(paths.findings)
}

fn first_violation(fields: Vec<Finding>) -> Option<(&'static str, String)> {
    fields.into_iter().find_map(|field| {
        let Outcome::Violation(law, states) = field.outcome else {
            return None;
        };
        let place = format!("  in the merge of the `Merged` field at \"{}\"", field.path);
        Some((law, format!("{place}\n{states}")))
    })
}

/// Returns the sum of [`Inspection::Surplus`] over the fields that a reader sees.
pub(crate) fn surplus_bytes(store: &impl Crdt, dots: &CausalContext, merges: bool) -> usize {
    let mut paths = Paths::in_whole_state();
    paths.inspection = Some(Inspection::Surplus { merges });
    store.locate(dots, &mut paths);
    let bytes = |field: &Finding| match field.outcome {
        Outcome::SurplusBytes(bytes) => bytes,
        _ => 0,
    };
    paths.findings.iter().map(bytes).sum()
}

/// Returns the dots of all fields that [`inspect`] finds.
pub(crate) fn found_dots(
    store: &impl Crdt,
    dots: &CausalContext,
    inspection: Inspection,
) -> CausalContext {
    let fields = inspect(store, dots, inspection);
    fields.iter().flat_map(|it| it.dots.ranges()).collect()
}

/// Describes a field or variant that has an event in `dots`, and that the type of `store` lacks.
#[cfg(any(feature = "cluster", feature = "json"))]
pub(crate) fn find_unknown(store: &impl Crdt, dots: &CausalContext) -> Option<String> {
    let found = inspect(
        store,
        dots,
        Inspection::Unknown(|_, _| CausalContext::default()),
    );
    let path = crate::codec::compact::printable(&format!("{}", found.first()?.path));
    Some(format!(
        "the type lacks the added field or variant \"{path}\""
    ))
}
