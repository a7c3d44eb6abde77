//! The identity of a cluster, the settings that its nodes must share, and its bootstrap.

mod formation;
mod id;
mod terms;

pub use formation::{ClusterStanding, Offer};
pub(crate) use formation::{Formation, Step};
pub use id::{ClusterId, ParseClusterIdError};
pub use terms::{ConflictPolicy, StoreTerms, TermsDifference};
