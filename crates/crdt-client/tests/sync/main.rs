//! Tests of the sync between devices and a cluster.
//!
//! Most tests use real nodes, sockets and clients, and wait for conditions. The tests of timing
//! drive the state machines in virtual time.

#![cfg(feature = "native")]

mod authorisation;
mod budgets;
mod client;
mod fairness;
mod golden;
mod history;
mod isolation;
mod keeping;
mod many;
mod mutation;
mod operations;
mod presence;
mod reconnection;
mod renewal;
mod restores;
mod scenarios;
mod server_code;
mod slow_links;
mod support;
mod timing;
mod tls;
mod trust;
mod types;
