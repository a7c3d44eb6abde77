//! Takes as input a policy and a replication factor, then bytes from a client.
//!
//! Checks: Three nodes in memory never panic or break an invariant. Each command gets one reply in
//! the negotiated protocol version.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| replicad::fuzzing::commands(bytes));
