//! Reports of violated laws.

use alloc::format;
use alloc::string::String;
use core::fmt::{self, Debug};

use super::Script;

/// A failed law check, with a counterexample.
#[doc(alias = "counterexample")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LawViolation {
    /// The name of the violated law.
    pub law: &'static str,
    /// The law as a formula, followed by one `label = value` line for each input and result.
    pub states: String,
    /// The script that reproduces the violation, up to the failing step. `None` if the check ran no
    /// script.
    pub script: Option<Script>,
}

impl LawViolation {
    /// Attaches the first `steps` steps of `script`, which reproduce the violation.
    pub(super) fn in_script(mut self, script: &Script, steps: usize) -> Self {
        let steps = script.steps.iter().take(steps).copied();
        self.script = Some(Script::new(script.replicas, steps));
        self
    }
}

impl fmt::Display for LawViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the law \"{}\" does not hold\n{}", self.law, self.states)?;
        match &self.script {
            Some(script) => write!(f, "\nin {script}"),
            None => Ok(()),
        }
    }
}

impl core::error::Error for LawViolation {}

/// The values that a formula refers to, each with its name in the formula.
pub(super) type Inputs<'a> = [(&'a str, &'a dyn Debug)];

/// One side of a formula: an expression and its result.
type Side<'a, T> = (&'a str, &'a T);

/// Checks the law `left == right`.
pub(super) fn check_equal<T: PartialEq + Debug>(
    law: &'static str,
    inputs: &Inputs<'_>,
    left: Side<'_, T>,
    right: Side<'_, T>,
) -> Result<(), LawViolation> {
    match left.1 == right.1 {
        true => Ok(()),
        false => Err(violated(law, inputs, left, "==", right)),
    }
}

/// Checks the law `left <= right`.
pub(super) fn check_below<T: PartialOrd + Debug>(
    law: &'static str,
    inputs: &Inputs<'_>,
    left: Side<'_, T>,
    right: Side<'_, T>,
) -> Result<(), LawViolation> {
    match left.1 <= right.1 {
        true => Ok(()),
        false => Err(violated(law, inputs, left, "<=", right)),
    }
}

/// Reports that the law `left relation right` does not hold.
pub(super) fn violated<T: Debug>(
    law: &'static str,
    inputs: &Inputs<'_>,
    left: Side<'_, T>,
    relation: &str,
    right: Side<'_, T>,
) -> LawViolation {
    let mut states = format!("  required: {} {relation} {}", left.0, right.0);
    let sides: &Inputs<'_> = &[(left.0, left.1), (right.0, right.1)];
    for (label, value) in inputs.iter().chain(sides) {
        states += &format!("\n  {label} = {value:?}");
    }
    LawViolation {
        law,
        states,
        script: None,
    }
}
