//! Logs, metrics, health checks and the status page.

pub mod logs;
pub mod metrics;
pub(crate) mod page;
mod panics;
mod spool;
