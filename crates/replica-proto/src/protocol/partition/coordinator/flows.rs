//! How a request moves between the coordinator's parts. Only these methods change more than one.

mod executing;
mod interruptions;
mod reading;
mod writing;

use super::expiry::Sweep;
use super::jobs::Jobs;
use super::pending_reads::PendingReads;
use super::writes::Writes;
use crate::api::Policy;

/// The requests in flight at this node, and the idempotency keys that the node remembers.
#[derive(Debug)]
pub(crate) struct Coordinator<P: Policy> {
    pub(crate) writes: Writes<P>,
    pub(crate) reads: PendingReads<P>,
    pub(crate) jobs: Jobs<P>,
    pub(super) sweep: Sweep,
}
