//! The types that every layer shares: requests, outcomes, sessions, configuration and policies.

pub(crate) mod config;
pub(crate) mod execution;
pub(crate) mod identity;
pub(crate) mod operation;
pub(crate) mod panics;
pub(crate) mod policy;
pub(crate) mod request;
pub(crate) mod session;
