//! A deterministic simulator that runs a whole cluster in one thread, in virtual time, with random
//! faults.
//!
//! One seed determines the entire run, including every message. The simulator checks four kinds of
//! properties:
//!
//! - **Invariants.** After each step, it checks the replica invariants at the node that took the
//!   step. They are listed as I1 to I5 in `docs/internals/architecture.md`.
//! - **Safety.** After the run, it checks the history of client operations for acknowledged writes
//!   that were lost and for deleted values that reappeared.
//! - **Liveness.** After all faults have ended, every node must serve new requests at every
//!   consistency level, and the replicas must converge within a time limit. Without this check, a
//!   cluster that does nothing would pass.
//! - **Cost.** In a run of a store with limited [`Capacity`], one node finally misses large writes
//!   or loses its disk. It may be sent 1.5 times the data that it lacks, plus two chunks.
//!
//! To test your own document type on devices and a cluster, use `DocumentTest`, which needs the
//! Cargo feature `documents`.
//!
//! [`Shipped`] simulates a [`System`] or a [`Feature`], with or without layout changes, on nodes
//! that run as they are deployed. [`Simulation::shipped`] gives you such nodes for a test of your own.
//!
//! [`run_seed`], [`Feature::record_seed`] and [`record_layout_seed`] run nodes with the default
//! options of the protocol instead, as a driver of your own does.
//!
//! ```
//! use replica::sim::{SimConfig, Simulation};
//! use replica::{Command, Config, NodeId};
//!
//! let mut simulation = Simulation::shipped(SimConfig::new(Config::new(NodeId(1), 3), 7));
//! simulation.fail(NodeId(3));
//! let put = simulation.request(NodeId(1), Command::put("key".into(), "value".into()));
//! assert!(simulation.wait(put).is_ok());
//! assert_eq!(simulation.violations(), Vec::<String>::new());
//! ```

#![doc(alias = "deterministic simulation")]

mod campaign;
mod capacity;
#[cfg(feature = "documents")]
mod document_test;
mod feature;
mod history;
mod layouts;
mod mints;
mod network;
mod oracle;
mod player;
mod probes;
mod report;
mod run;
mod schedule;
mod shipped;
mod shrink;
mod simulation;
mod swarm;
mod system;
mod workload;

pub use campaign::{Campaign, record_seed, run_seed};
pub use capacity::Capacity;
#[cfg(feature = "documents")]
pub use document_test::{DocumentFailure, DocumentTest};
pub use feature::Feature;
pub use history::{Action, History, Operation};
pub use layouts::record_layout_seed;
pub use network::Network;
pub use oracle::{CausalOracle, LwwOracle, Oracle, RegisterOracle, Simulated};
pub use probes::Probes;
pub use report::{Course, DiskFaults, LayoutChanges, NamedWrites, Report};
pub use schedule::{Edit, Schedule, Step};
pub use shipped::Shipped;
pub use shrink::shrink;
pub use simulation::{Disk, Lag, Round, SimConfig, Simulation, Ticket};
pub use system::System;
