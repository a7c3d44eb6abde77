//! Takes as input a script of the law kit.
//!
//! A copy of `HighScores` has a planted bug, which the fuzzer finds within seconds. This target has
//! no corpus.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::own_type_planted(bytes));
