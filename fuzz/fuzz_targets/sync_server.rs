//! Takes as input a memory limit and a frame size, then the byte stream of a device.
//!
//! Checks: A node's end of document sync holds no more heap than its memory limit allows, and the
//! chunks that it stores open again.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| crdt_model::sync_server(bytes));
