//! Finds the `Merged` fields of a state, and runs their merge functions.
//!
//! A join never calls the application's merge, so that a stored document always opens. A node and
//! the law kit run it through this module, which follows [`Crdt::locate`].

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::path::{Path, Paths};
use super::{CausalContext, Crdt};

/// The work that each field does when it is found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Inspection {
    /// Computes the value that a reader gets.
    #[cfg_attr(
        not(any(feature = "cluster", feature = "json")),
        expect(dead_code, reason = "only nodes and the laws of documents read")
    )]
    Read,
    /// Checks the merge laws on the field's values.
    Laws,
}

/// A field that an inspection has found.
#[derive(Debug)]
pub(crate) struct Finding {
    pub(crate) path: Path,
    #[cfg_attr(not(feature = "json"), expect(dead_code, reason = "for undo"))]
    pub(crate) dots: CausalContext,
    /// The violated law, and its counterexample.
    pub(crate) violation: Option<(&'static str, String)>,
}

/// Inspects each `Merged` field of `store` that has an event in `dots`.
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
    let fields = inspect(store, &store.dot_ranges().collect(), Inspection::Laws);
    fields.into_iter().find_map(|field| {
        let (law, states) = field.violation?;
        let place = format!("  in the merge of the `Merged` field at \"{}\"", field.path);
        Some((law, format!("{place}\n{states}")))
    })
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
