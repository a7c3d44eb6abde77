//! Tests that need something from the machine, such as `redis-server` or network namespaces.

use libtest_mimic::{Completion, Trial};

/// If this variable is set, a test that cannot run fails. `.ci/run` and `tests/faults` set it.
const REQUIRED: &str = "REPLICAD_TESTS_REQUIRED";

/// Builds a test whose body returns `Err(cause)` if the machine lacks something that it needs.
/// The harness then reports the test as ignored, with the cause.
pub(crate) fn trial(
    name: &str,
    body: impl FnOnce() -> Result<(), String> + Send + 'static,
) -> Trial {
    Trial::ignorable_test(name, move || match body() {
        Ok(()) => Ok(Completion::Completed),
        Err(cause) if std::env::var_os(REQUIRED).is_some() => {
            Err(format!("cannot run, and {REQUIRED} is set: {cause}").into())
        }
        Err(cause) => Ok(Completion::ignored_with(format!("NOT RUN: {cause}"))),
    })
}
