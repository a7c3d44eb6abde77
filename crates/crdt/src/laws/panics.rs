//! Turns a panic of the code under test into a violation, so that it gets a report.

use super::run::Checked;

/// Whether a program survives a panic within [`catching`]. A fuzzer aborts on the first.
pub(super) const CAN_CATCH: bool = cfg!(all(panic = "unwind", any(unix, windows), not(fuzzing)));

/// Runs `check`, and turns a panic into a violation. A program that unwinds on Unix or Windows
/// links `std`, whatever the features of this crate.
#[cfg(all(panic = "unwind", any(unix, windows)))]
pub(super) fn catching(check: &mut dyn FnMut() -> Checked) -> Checked {
    extern crate std;
    use alloc::string::String;

    std::panic::catch_unwind(core::panic::AssertUnwindSafe(check)).unwrap_or_else(|panic| {
        let message = panic.downcast_ref().map(String::as_str);
        let message = message.or(panic.downcast_ref().copied());
        Err(super::LawViolation::new(
            PANIC,
            alloc::format!("  panic = {:?}", message.unwrap_or_default()),
        ))
    })
}

#[cfg(not(all(panic = "unwind", any(unix, windows))))]
pub(super) fn catching(check: &mut dyn FnMut() -> Checked) -> Checked {
    check()
}

/// The law that a panic violates.
pub(super) const PANIC: &str = "the code under test does not panic";
