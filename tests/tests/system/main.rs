//! Tests of the five stores, the examples and the design pages. They share one binary so that
//! generic code is compiled once.

mod application_state;
mod causal;
mod codecs;
mod design;
mod examples;
mod gossip;
mod majority;
mod mixed;
mod old_devices;
mod outages;
mod own_merge;
mod siblings;
mod timestamped;

/// Whether `FULL_TESTS` is set, as in the long checks. Only their volume reaches every rare case.
fn is_full() -> bool {
    std::env::var_os("FULL_TESTS").is_some()
}

/// Returns `full` in the long checks, and otherwise `usual`.
fn sample<T>(usual: T, full: T) -> T {
    if is_full() { full } else { usual }
}
