//! Takes as input a type, byte replacements, then a script of the law kit.
//!
//! Checks: Text, lists, JSON and a derived struct obey the laws. Damaged states that still decode
//! are safe to join and edit. A `Document` that refuses a message is unchanged.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::application(bytes));
