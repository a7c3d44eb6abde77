//! A replicated key-value server that speaks the Redis protocol.
//!
//! This crate implements the `replicad` program. It adds networking, durable storage and a command
//! line to the replication protocol of the [`replica`] crate. To operate a cluster, see
//! `docs/operations.md` in the repository. For the supported commands, see `docs/commands.md`.
//!
//! # How a request is handled
//!
//! 1. [`server`] accepts client connections on one port per node and parses the commands.
//! 2. The server passes each request to a [`backend::Backend`], the interface between the Redis
//!    front end and a node. [`store`] defines the request and reply types.
//! 3. [`node`] implements the backend by running the replication protocol. A node persists its data
//!    through [`storage`] and reaches nodes in other processes through [`transport`].
//!
//! # Other modules
//!
//! | Module | Purpose |
//! |---|---|
//! | [`cli`] | The command line and its subcommands |
//! | [`start`] | Runs one node of a multi-process cluster |
//! | [`run`] | Runs a whole cluster in one process |
//! | [`client`] | The small Redis client that the subcommands use |
//! | [`config`] | Reads and validates a node's settings |
//! | [`terms`] | The cluster-wide settings that all nodes must share |
//! | [`limits`] | Limits on client connections, commands and buffers |
//! | [`policies`] | Conflict resolution for strings, counters and sets |
//! | [`certificates`], [`password`] | TLS certificates and client authentication |
//! | [`logs`], [`metrics`] | Logging, Prometheus metrics and health checks |
//! | [`explanation`], [`verification`] | The reports of `replicad explain` and `replicad verify` |
//! | [`fuzzing`] | Entry points for the fuzz targets |

pub mod backend;
pub mod cli;
pub mod client;
mod commands;
mod compat;
pub mod config;
mod connection;
mod descriptors;
pub mod explanation;
#[cfg(test)]
mod fake;
pub mod fuzzing;
pub mod limits;
pub mod logs;
mod memory;
pub mod metrics;
pub mod node;
mod output;
mod panics;
pub mod password;
pub mod policies;
mod resp;
mod rota;
pub mod run;
pub mod server;
mod spool;
pub mod start;
pub mod store;
mod throttle;
pub mod verification;

pub use compat::{certificates, storage, terms, transport};
