//! The in-process [`Cluster`], and parts for writing your own driver of the protocol.

pub(crate) mod cluster;
pub mod codec;
pub mod liveness;
pub(crate) mod threading;

pub use cluster::{
    Cluster, ClusterBuilder, ClusterError, NodeHandle, RecoverError, Subscription,
    SubscriptionError, WaitTimeout,
};
