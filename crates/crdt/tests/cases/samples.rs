//! Runs the costly properties with their own numbers of cases. In a `proptest!` block,
//! `PROPTEST_CASES` would replace that number.

use crdt::laws::{LawViolation, Script};
use proptest::prelude::{Strategy, any};
use proptest::test_runner::{Config, TestCaseResult, TestRunner};

/// Checks `usual` values, or `full` values in the long checks.
pub(crate) fn check_values<S: Strategy>(
    [usual, full]: [u32; 2],
    values: &S,
    check: &dyn Fn(S::Value) -> TestCaseResult,
) {
    let config = Config {
        failure_persistence: None,
        ..Config::with_cases(std::env::var_os("FULL_TESTS").map_or(usual, |_| full))
    };
    let result = TestRunner::new(config).run(values, check);
    result.unwrap_or_else(|error| panic!("{error}"));
}

pub(crate) fn check_scripts(cases: [u32; 2], check: fn(&Script) -> Result<(), LawViolation>) {
    check_values(cases, &any::<Script>(), &|script| Ok(check(&script)?));
}
