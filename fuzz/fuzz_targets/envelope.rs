//! Takes as input a kind, then an envelope, its payload or packets.
//!
//! Checks: Envelopes round-trip. Truncated, extended or damaged envelopes are rejected. Delta
//! buffers join nothing after a gap, and a restarted peer receives everything.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::envelope(bytes));
