//! The merge laws and other properties, on random and exhaustively enumerated histories.

mod carts;
mod catalogue;
mod corpus;
mod forgetting;
mod histories;
mod law_kit;
mod laws;
mod long_runs;
mod merge_report;
mod purging;
mod small_scope;
mod stability;
mod strategies;
mod types;

use proptest::test_runner::Config;

/// Whether `tests/full` is running. `cargo test` is not optimised, and searches smaller scopes.
fn is_full() -> bool {
    std::env::var_os("FULL_TESTS").is_some()
}

/// Returns how many cases to run of a costly search that has `full` cases in the long checks.
/// Setting `PROPTEST_CASES` scales that number instead, with 256 standing for all of them.
fn cases(full: u32) -> u32 {
    let is_sampled = !is_full() && std::env::var_os("PROPTEST_CASES").is_none();
    let of_256 = if is_sampled {
        4
    } else {
        Config::default().cases
    };
    let cases = (u64::from(full) * u64::from(of_256)).div_ceil(256);
    u32::try_from(cases).unwrap_or(u32::MAX)
}

/// The configuration of the merge laws, which are never sampled: 256 cases, or `PROPTEST_CASES`.
fn law_config() -> Config {
    Config {
        failure_persistence: None,
        ..Config::default()
    }
}

/// The configuration of costly `proptest!` blocks.
fn config() -> Config {
    Config::with_cases(cases(256).max(16))
}
