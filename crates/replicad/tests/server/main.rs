//! Tests of the server: as a process, over the network, and against recorded bytes. They share one
//! binary so that generic code is compiled once.

#[path = "../common/mod.rs"]
mod common;
mod corpus;
mod golden;
mod network;
mod process;
