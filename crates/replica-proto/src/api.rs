//! The types that every layer shares: requests, outcomes, sessions, configuration and policies.

pub(crate) mod config;
pub(crate) mod execution;
pub(crate) mod identity;
pub(crate) mod operation;
pub(crate) mod panics;
mod placement;
pub(crate) mod policy;
pub(crate) mod request;
pub(crate) mod session;

pub use config::{
    ClockKind, Config, ConfigError, GivenUp, Gossip, MAX_NODES, MAX_OPERATION_MEMORY,
    MAX_PARTITIONS,
};
pub use execution::{Execution, Mode};
pub use identity::{NodeId, incarnation, incarnation_number, node_of};
pub use operation::{Operation, OperationAnswer, OperationId};
pub use placement::{PartitionId, Placement};
pub use policy::{
    CausalValue, CausalWrite, Lww, LwwWrite, MultiValue, Policy, SiblingWrite, StoredCell, Verdict,
};
pub use request::{Command, Floor, Level, Met, Outcome, Request, RequestError, RequestId};
pub use session::{Guarantees, InvalidToken, Session, Token, TokenTooLarge};
