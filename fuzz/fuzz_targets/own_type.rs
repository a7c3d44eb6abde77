//! Takes as input a script of the law kit.
//!
//! Checks: The example type `HighScores` obeys the laws.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::own_type(bytes));
