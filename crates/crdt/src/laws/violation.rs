//! Reports of violated laws.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Debug};

use super::report::place::side_by_side;
use super::report::{REPLAY, write_replay};
use super::{History, Script};

/// A failed law check, with a counterexample.
///
/// `Display` and `Debug` both print the full report, so `unwrap` and `?` show it in a test.
#[doc(alias = "counterexample")]
#[derive(Clone, PartialEq, Eq)]
pub struct LawViolation {
    /// The name of the violated law.
    pub law: &'static str,
    /// The law as a formula, followed by one `label = value` line for each input and result, and
    /// one line for each step of the script. Long lines are truncated, and followed by the place
    /// where the two sides differ.
    ///
    /// A [`Harness`](super::Harness) adds a regression test. An operation that contains a lattice,
    /// or a type with your own `Sample`, appears there in its `Debug` form. The history of a large
    /// run is shortened within a budget, and the longer runs of `sequential` and `replicas` are not
    /// shortened.
    pub states: String,
    /// The script that reproduces the violation, up to the failing step. `None` if the check ran no
    /// script.
    pub script: Option<Script>,
}

impl LawViolation {
    /// Creates a violation without a script.
    pub(crate) const fn new(law: &'static str, states: String) -> Self {
        Self {
            law,
            states,
            script: None,
        }
    }
}

impl Debug for LawViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for LawViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the law \"{}\" does not hold\n{}", self.law, self.states)?;
        match &self.script {
            Some(script) if !self.states.contains(REPLAY) => write_replay(script, f),
            _ => Ok(()),
        }
    }
}

impl core::error::Error for LawViolation {}

/// The values that a formula refers to, each with its name in the formula.
pub(super) type Inputs<'a> = [(&'a str, &'a dyn Debug)];

/// One side of a formula: an expression and its result.
type Side<'a, T> = (&'a str, &'a T);

/// Checks the law `left == right`.
pub(crate) fn check_equal<T: PartialEq + Debug>(
    law: &'static str,
    inputs: &Inputs<'_>,
    left: Side<'_, T>,
    right: Side<'_, T>,
) -> Result<(), LawViolation> {
    if left.1 == right.1 {
        return Ok(());
    }
    Err(violated(
        law,
        inputs,
        (left.0, left.1),
        "==",
        (right.0, right.1),
    ))
}

/// Checks the law `left <= right`.
pub(super) fn check_below<T: PartialOrd + Debug>(
    law: &'static str,
    inputs: &Inputs<'_>,
    left: Side<'_, T>,
    right: Side<'_, T>,
) -> Result<(), LawViolation> {
    if left.1 <= right.1 {
        return Ok(());
    }
    Err(violated(
        law,
        inputs,
        (left.0, left.1),
        "<=",
        (right.0, right.1),
    ))
}

/// Checks that the `value` of `state` is the one that is `expected` for `history`.
pub(super) fn check_specified<V: PartialEq + Debug>(
    state: &dyn Debug,
    history: &History<'_, impl Debug>,
    value: &V,
    expected: &V,
) -> Result<(), LawViolation> {
    let events: Vec<_> = history.events().map(|it| (it.dot, &it.op)).collect();
    check_equal(
        "a replica shows what its history specifies",
        &[("state", state), ("history", &events)],
        ("value(state)", value),
        ("expected(history)", expected),
    )
}

/// Reports that the law `left relation right` does not hold.
pub(super) fn violated(
    law: &'static str,
    inputs: &Inputs<'_>,
    left: (&str, &dyn Debug),
    relation: &str,
    right: (&str, &dyn Debug),
) -> LawViolation {
    let formula = format!("  required: {} {relation} {}", left.0, right.0);
    let values = side_by_side(&[inputs, &[left, right]].concat());
    LawViolation::new(law, formula + &values)
}
