//! Takes as input maps and deltas as a hostile peer could encode them.
//!
//! Checks: Nothing panics. Live dots are in the context (I1). Join order does not matter. Values
//! survive encoding. The replica can still write and never reuses a dot.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::join_decoded(bytes));
