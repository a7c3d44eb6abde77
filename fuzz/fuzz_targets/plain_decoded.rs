//! Takes as input a type, three states, then changes of two bytes each.
//!
//! Checks: Decoded lattices, contexts and version vectors obey the laws before and after the
//! changes.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::plain_decoded(bytes));
