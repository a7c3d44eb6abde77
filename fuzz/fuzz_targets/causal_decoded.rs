//! Takes as input a causal type, hostile states and a digest, then local edits.
//!
//! Checks: Nothing panics. Live dots are in the context (I1). The laws hold if the states agree on
//! every dot. Purges, digests, deltas and look-ups match the state.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::causal_decoded(bytes));
