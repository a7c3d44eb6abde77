//! Ready-made stores that run all of their nodes in your process.
//!
//! The [crate documentation](crate#in-process-stores) compares them.

mod causal;
mod gossip;
mod majority;
pub mod siblings;
mod timestamped;

pub use causal::{CausalSession, CausalStore, SessionError};
pub use gossip::{GossipError, GossipNode, GossipStore};
pub use majority::{MajorityError, MajorityNode, MajorityStore};
pub use timestamped::{ReadMode, TimestampedNode, TimestampedStore};
