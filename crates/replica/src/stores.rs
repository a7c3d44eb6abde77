//! Ready-made stores that run all of their nodes in your process.
//!
//! The [crate documentation](crate#in-process-stores) compares them. For the
//! [policies](crate::policies) with expiry, compare-and-set and two-part keys, use a
//! [`Cluster`](crate::Cluster) and [`NodeHandle::run`](crate::NodeHandle::run).

mod causal;
mod gossip;
mod majority;
pub mod siblings;
mod steps;
mod timestamped;

pub use causal::{CausalSession, CausalStore, SessionError};
pub use gossip::{GossipError, GossipNode, GossipStore};
pub use majority::{MajorityError, MajorityNode, MajorityStore};
pub use steps::StepPolicy;
pub use timestamped::{ReadMode, TimestampedNode, TimestampedStore};

/// Converts a key or value of a store with a text interface to bytes.
fn bytes_of(text: &str) -> bytes::Bytes {
    bytes::Bytes::copy_from_slice(text.as_bytes())
}
