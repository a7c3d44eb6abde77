//! Takes as input a type, then steps of three bytes each.
//!
//! Checks: Deltas in any order, states, stale reads, merge reports and purges agree with a model
//! that keeps every change.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::causal_script(bytes));
