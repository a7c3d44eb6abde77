//! What a coordinator remembers about the requests in flight. The other modules move a request
//! between these tables.

mod attempt;
mod hedging;
mod jobs;
mod operations;
mod pending_reads;
mod pending_writes;
mod requests;
mod retry;
mod timer;
mod turns;
mod write_back;

use bytes::Bytes;
use std::collections::BTreeMap;

use crate::api::{NodeId, Policy};
pub(super) use attempt::{Attempt, EventStatus, Issued, Objection};
pub(super) use hedging::Hedge;
pub(super) use jobs::{Executed, Jobs, Round};
pub(super) use operations::{Operations, Record};
pub(super) use pending_reads::{PendingRead, PendingReads, Purpose, SloppyRead};
pub(super) use pending_writes::{Completed, PendingWrites};
pub(super) use requests::{Job, NewWrite, PendingWrite, Reader};
pub(super) use retry::{Resolution, Retry, has_arrived};
pub(super) use timer::Timer;
pub(super) use turns::Attempted;
pub(super) use write_back::WriteBack;

/// The requests in flight at this node, and the idempotency keys that the node remembers.
#[derive(Debug)]
pub(crate) struct Coordinator<P: Policy> {
    pub(crate) writes: Writes<P>,
    pub(crate) reads: PendingReads<P>,
    pub(crate) jobs: Jobs<P>,
    pub(super) sweep: Sweep,
}

/// The writes that this node coordinates.
#[derive(Debug)]
pub(crate) struct Writes<P: Policy> {
    pub(super) pending: PendingWrites<P::Write, P::Cell>,
    pub(super) catch_ups: CatchUps,
    pub(crate) operations: Operations,
}

/// The latest catch-up of each replica and key.
///
/// A replica that has missed one delta refuses all later ones. One catch-up covers them all.
pub(super) type CatchUps = BTreeMap<(NodeId, Bytes), CatchUp>;

#[derive(Debug)]
pub(super) struct CatchUp {
    /// Refusals of this node's events up to this counter are ignored until the time `until_ms`.
    pub(super) counter: u64,
    pub(super) until_ms: u64,
}

/// The progress of the removals.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// When the next batch starts, if that is before the next sync interval.
    pub(super) due_ms: Option<u64>,
    /// The last key whose remains were examined.
    pub(super) cursor: Option<Bytes>,
}
