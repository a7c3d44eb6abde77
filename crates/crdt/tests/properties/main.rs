//! The merge laws and other properties, on random and exhaustively enumerated histories.

mod catalogue;
mod corpus;
mod histories;
mod law_kit;
mod laws;
mod long_runs;
mod merge_report;
mod small_scope;
mod stability;
mod strategies;
mod types;

use proptest::test_runner::Config;

/// Whether `tests/full` is running. `cargo test` is not optimised, and searches smaller scopes.
fn is_full() -> bool {
    std::env::var_os("FULL_TESTS").is_some()
}

/// Returns how many cases to run of a property that runs `full` cases when `PROPTEST_CASES` is 256.
/// Outside the long checks, it runs a quarter of them.
fn cases(full: u32) -> u32 {
    let of_256 = Config::default().cases;
    let divisor = if is_full() || of_256 >= 256 {
        256
    } else {
        4 * 256
    };
    let cases = (u64::from(full) * u64::from(of_256)).div_ceil(divisor);
    u32::try_from(cases).unwrap_or(u32::MAX)
}

/// The configuration of `proptest!` blocks.
fn config() -> Config {
    Config::with_cases(cases(256))
}
