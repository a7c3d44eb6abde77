//! Takes as input a type, then a script of the law kit.
//!
//! Checks: Every built-in type matches its specification and obeys the laws.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::laws(bytes));
