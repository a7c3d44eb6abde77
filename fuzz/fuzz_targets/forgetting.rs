//! Takes as input writes, removals and partial, delayed replies among four replicas of a gossip store.
//!
//! Checks: Equal causal contexts imply equal entries. No replaced value returns, and the latest write
//! stays.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    crdt_model::forgetting(bytes);
});
