//! A replicated key-value server that speaks the Redis protocol.
//!
//! This crate implements the `replicad` program: a Redis front end, a data model and a command line
//! on top of `replica_runtime`, which runs the replication protocol of `replica` over TCP and on
//! disk. To set up a cluster, see `docs/server/deployment.md` in the repository. For the supported
//! commands, see `docs/server/commands.md`.
//!
//! The library is an implementation detail of the program, and any release may change it.
//!
//! # How a request is handled
//!
//! 1. `server` accepts client connections on one port per node and parses the commands.
//! 2. A command sends requests to a `backend::Backend`, the interface between the Redis front end
//!    and a node. `store` defines the request and reply types.
//! 3. `node` implements the backend. It runs two keyspaces on the runtime, and `policies`
//!    resolves their conflicts.
//!
//! # Layout
//!
//! The source has these top-level modules. Each imports only from the rows above it.
//!
//! | Module | Purpose |
//! |---|---|
//! | `limits` | Limits on client connections, commands and buffers |
//! | `backpressure` | Memory budgets, and throttling of large values |
//! | `model` | Requests and replies (`store`), conflict resolution (`policies`) and `password` checks |
//! | `locks` | Locks on keys, which order the writes whose replies depend on a value |
//! | `resp` | Parses and encodes the Redis protocol |
//! | `client` | The small Redis client that the subcommands use |
//! | `config` | Reads and validates a node's settings |
//! | `telemetry` | `logs`, Prometheus `metrics` with health checks, and the status page |
//! | `backend` | The interface to a node, and its reports |
//! | `node` | Runs the keyspaces on `replica_runtime` |
//! | `commands` | One file per data type or group of commands |
//! | `server` | Accepts and serves client connections |
//! | `program` | Runs one node of a cluster (`start`) or a whole cluster (`run`) as a process |
//! | `cli` | The command line and its subcommands |
//! | `fuzzing` | Entry points for the fuzz targets, with the feature of that name |

#[doc(hidden)]
pub mod backend;
mod backpressure;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod client;
mod commands;
#[doc(hidden)]
pub mod config;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
mod layout_tests;
#[doc(hidden)]
pub mod limits;
mod locks;
mod model;
#[doc(hidden)]
pub mod node;
mod program;
mod resp;
#[doc(hidden)]
pub mod server;
mod telemetry;

#[doc(hidden)]
pub use model::{password, policies, store};
#[doc(hidden)]
pub use program::run;
#[doc(hidden)]
pub use telemetry::{logs, metrics};
