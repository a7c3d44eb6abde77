//! Takes as input a setup, then operations of four bytes each.
//!
//! Checks: Replicas agree with a naive model (I1, I3, I4, I5, convergence), for every kind of cell.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::map_script(bytes));
