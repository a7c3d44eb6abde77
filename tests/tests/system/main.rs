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
mod own_merge;
mod siblings;
mod timestamped;

/// Returns `full` under `tests/full`, and otherwise `usual`.
fn sample<T>(usual: T, full: T) -> T {
    std::env::var_os("FULL_TESTS").map_or(usual, |_| full)
}
