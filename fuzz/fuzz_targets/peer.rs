//! Takes as input a policy, then a frame or handshake from a peer.
//!
//! Checks: Frames round-trip, with and without zero-copy values. No message makes a node panic or
//! break an invariant.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| replicad::fuzzing::peer(bytes));
