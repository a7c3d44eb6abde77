//! The identity of a cluster, the settings that its nodes must share, its bootstrap, and joining it.

mod formation;
mod id;
mod invitation;
mod seed;
mod terms;
mod wire_version;

pub use formation::{ClusterStanding, Offer};
pub(crate) use formation::{Formation, Step};
pub use id::{ClusterId, ParseClusterIdError};
pub use invitation::{Invitation, JoinError};
pub(crate) use seed::Seed;
pub use terms::{ConflictPolicy, StoreTerms, TermsDifference};
pub use wire_version::{WIRE_VERSION, WireMismatch};
