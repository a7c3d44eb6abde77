//! Tests of the server: as a process, over the network, and against recorded bytes. They share one
//! binary so that generic code is compiled once.

#[cfg_attr(not(unix), expect(dead_code, reason = "`process` needs Unix"))]
#[path = "../common/mod.rs"]
mod common;
mod corpus;
mod golden;
mod network;
// These tests and their shared helpers use signals, file modes and `sh`.
#[cfg(unix)]
mod process;
