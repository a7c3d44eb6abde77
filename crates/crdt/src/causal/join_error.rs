//! The error of the joins that validate their input.

use crate::causal::{BehindFrontier, DotConflict, IdentityReused};

/// The reason why a validating join, such as
/// [`CausalReplica::join_checked`](crate::CausalReplica::join_checked) or
/// [`CausalReplica::join_state`](crate::CausalReplica::join_state), rejected a state.
///
/// The replica is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// Another writer uses this replica's ID, or this replica has lost part of its state.
    #[error(transparent)]
    IdentityReused(#[from] IdentityReused),
    /// The two states use the same dot for different events, so two writers share a replica ID.
    #[error(transparent)]
    DotConflict(#[from] DotConflict),
    /// The peer lacks events that every member had seen when this replica purged tombstones.
    #[error(transparent)]
    BehindFrontier(#[from] BehindFrontier),
}
