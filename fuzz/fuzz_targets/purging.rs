//! Takes as input writes, messages, purges, restarts and lost disks of two to four `LwwReplica`s.
//!
//! Checks: No removed key returns, and no write is dropped. Once the network heals, the replicas
//! converge and purge every tombstone.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    crdt_model::purging(bytes);
});
