//! Logs, metrics and health checks.

pub mod logs;
pub mod metrics;
mod panics;
mod spool;
