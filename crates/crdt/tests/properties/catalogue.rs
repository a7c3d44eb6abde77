//! At their default effort, proptest and quickcheck tell each bug of the catalogue from its twin.

use crdt::laws::{LawViolation, Script};
use crdt_model::catalogue::{ENTRIES, Entry};
use proptest::prelude::any;
use proptest::test_runner::{Config, RngSeed, TestError, TestRunner};
use quickcheck::{Arbitrary, Gen};

const PROPTEST_CASES: u32 = 256;
const QUICKCHECK_TESTS: u32 = 100;
const QUICKCHECK_SIZE: usize = 100;

/// Runs `test` on each entry and seed, and reports all failures together.
fn for_each_entry(test: impl Fn(&Entry, u64) -> Result<(), String>) {
    let seeds = if crate::is_full() { 0..5 } else { 0..1 };
    let mut failures = Vec::new();
    for seed in seeds {
        for entry in ENTRIES {
            if let Err(failure) = test(entry, seed) {
                failures.push(format!("{}, seed {seed}: {failure}", entry.name));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn run_proptest(
    cases: u32,
    seed: u64,
    check: impl Fn(&Script) -> Result<(), LawViolation>,
) -> Result<(), TestError<Script>> {
    let config = Config {
        rng_seed: RngSeed::Fixed(seed),
        failure_persistence: None,
        ..Config::with_cases(cases)
    };
    TestRunner::new(config).run(&any::<Script>(), |script| Ok(check(&script)?))
}

/// Checks the scripts that quickcheck generates. Its own runner accepts no closure.
fn run_quickcheck(
    tests: u32,
    seed: u64,
    check: impl Fn(&Script) -> Result<(), LawViolation>,
) -> Result<(), LawViolation> {
    let mut generator = Gen::from_size_and_seed(QUICKCHECK_SIZE, seed);
    (0..tests).try_for_each(|_| check(&Script::arbitrary(&mut generator)))
}

/// Requires that `script` needs each of its steps to expose the bug, unless it only seeds a large
/// run.
fn require_minimal(entry: &Entry, script: &Script) -> Result<(), String> {
    if !entry.fails_in_steps(script) {
        return Ok(());
    }
    for index in 0..script.steps.len() {
        let mut shorter = script.clone();
        shorter.steps.remove(index);
        if entry.fails_in_steps(&shorter) {
            return Err(format!("step {index} can be removed from {script}"));
        }
    }
    Ok(())
}

/// Requires that `violation` is a short report of a law, with a minimal script that reproduces it
/// and that the twin passes.
fn require_useful(entry: &Entry, violation: &LawViolation) -> Result<(), String> {
    if violation.law.contains("panic") || violation.to_string().lines().count() > 60 {
        return Err(violation.to_string());
    }
    let script = violation
        .script
        .as_ref()
        .ok_or("the report has no script")?;
    if entry.check_faulty(script).is_ok() {
        return Err(format!("the reported script passes: {script}"));
    }
    require_minimal(entry, script)?;
    entry
        .check_twin(script)
        .map_err(|it| format!("the twin fails too: {it}"))
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn proptest_rejects_each_faulty_type_with_a_minimal_script() {
    for_each_entry(|entry, seed| {
        match run_proptest(PROPTEST_CASES, seed, |script| entry.check_faulty(script)) {
            Err(TestError::Fail(_, script)) => {
                require_minimal(entry, &script)?;
                let violation = entry.check_faulty(&script).err();
                require_useful(entry, &violation.ok_or("the shrunk script passes")?)
            }
            other => Err(format!("proptest missed the bug: {other:?}")),
        }
    });
}

#[test]
fn quickcheck_rejects_each_faulty_type_with_a_minimal_script() {
    for_each_entry(|entry, seed| {
        match run_quickcheck(QUICKCHECK_TESTS, seed, |script| entry.check_faulty(script)) {
            Err(violation) => require_useful(entry, &violation),
            Ok(()) => Err("quickcheck missed the bug".into()),
        }
    });
}

#[test]
fn proptest_accepts_each_twin() {
    let cases = crate::cases(PROPTEST_CASES);
    for_each_entry(|entry, seed| {
        run_proptest(cases, seed, |script| entry.check_twin(script)).map_err(|it| it.to_string())
    });
}

#[test]
fn quickcheck_accepts_each_twin() {
    let tests = crate::cases(QUICKCHECK_TESTS);
    for_each_entry(|entry, seed| {
        run_quickcheck(tests, seed, |script| entry.check_twin(script)).map_err(|it| it.to_string())
    });
}
