//! Takes as input a split position, then bytes from a client.
//!
//! Checks: The RESP parser gives the same result however the bytes arrive, and enforces its limits.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| replicad::fuzzing::client(bytes));
