//! Counters and sets in a cluster that is not upgraded.
//!
//! A node of version 0.1.0 cannot execute steps, and neither can a [`Backend`](crate::backend::Backend)
//! that implements only the required methods. These commands use plain requests instead.

pub(super) mod counters;
pub(super) mod sets;
