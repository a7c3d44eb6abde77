//! Runs a sample of each costly search, or all of it in the long checks. Properties have their own
//! runner here, because `PROPTEST_CASES` replaces the number of cases of a `proptest!` block.

use crdt::laws::{Choices, LawViolation, Script, Step};
use proptest::prelude::{Strategy, any};
use proptest::test_runner::{Config, TestCaseResult, TestRunner};

/// Whether `FULL_TESTS` is set, as in the long checks. Only their volume reaches every rare case.
pub(crate) fn is_full() -> bool {
    std::env::var_os("FULL_TESTS").is_some()
}

/// Returns `full` in the long checks, and otherwise `usual`.
pub(crate) fn sample<T>(usual: T, full: T) -> T {
    if is_full() { full } else { usual }
}

/// Checks `usual` values, or `full` values in the long checks.
pub(crate) fn check_values<S: Strategy>(
    [usual, full]: [u32; 2],
    values: &S,
    check: &dyn Fn(S::Value) -> TestCaseResult,
) {
    let config = Config {
        failure_persistence: None,
        ..Config::with_cases(sample(usual, full))
    };
    let result = TestRunner::new(config).run(values, check);
    result.unwrap_or_else(|error| panic!("{error}"));
}

pub(crate) fn check_scripts(cases: [u32; 2], check: fn(&Script) -> Result<(), LawViolation>) {
    check_values(cases, &any::<Script>(), &|script| Ok(check(&script)?));
}

/// Runs `all`, a one-line check of the law kit, in the long checks. Otherwise runs `one` on the
/// first four scripts of that check.
pub(crate) fn check_seeded(
    all: fn() -> Result<(), LawViolation>,
    one: fn(&Script) -> Result<(), LawViolation>,
) {
    let result = if is_full() {
        all()
    } else {
        (0..4).try_for_each(|seed| one(&seeded_script(seed)))
    };
    result.unwrap_or_else(|violation| panic!("{violation}"));
}

fn seeded_script(seed: u64) -> Script {
    let mut choices = Choices::new(seed);
    let steps = (0..24).map(|_| {
        let [a, b, c] = [(); 3].map(|()| choices.pick(256) as u8);
        match choices.pick(4) {
            0 => Step::join(a, b),
            1 => Step::deliver(a, b),
            _ => Step::change(a, b, c),
        }
    });
    Script::new(3, steps)
}
