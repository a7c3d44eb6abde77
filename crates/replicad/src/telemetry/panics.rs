//! Logs panics.

use replica_runtime::disk::is_panic_caught;
use std::any::Any;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::{self, PanicHookInfo};
use std::thread;

/// Logs panics instead of printing them. The store reports the panics of its engine itself.
pub(crate) fn log_panics() {
    panic::set_hook(Box::new(|panic| {
        if !is_panic_caught() {
            log(panic);
            // The process may end with it.
            crate::telemetry::logs::flush();
        }
    }));
}

fn log(panic: &PanicHookInfo<'_>) {
    let thread = thread::current();
    let thread = thread.name().unwrap_or("unnamed");
    let place = panic.location().map(ToString::to_string);
    let place = place.unwrap_or_default();
    let cause = message(panic.payload());
    // Taken only if RUST_BACKTRACE says so.
    let backtrace = Backtrace::capture();
    match backtrace.status() {
        BacktraceStatus::Captured => {
            tracing::error!(thread, place, cause, %backtrace, "a thread has panicked");
        }
        _ => tracing::error!(thread, place, cause, "a thread has panicked"),
    }
}

fn message(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<&'static str>().copied();
    let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("it does not say why")
}
