//! Takes as input a check, then a clock, maps, watermarks or keys.
//!
//! Checks: Clocks advance. Merge reports match a comparison. No tombstone is purged early. Sealed
//! writers get no new events. Byte keys stay complete and ordered.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::upkeep(bytes));
