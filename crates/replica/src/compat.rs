//! The names that earlier releases had at the crate root. They are documented in their modules.

pub use crate::driver::{RecoverError, SubscriptionError, WaitTimeout, codec, liveness};
pub use crate::storage::{MemoryStorage, Storage, StorageError, Table, Visitor, WriteBatch};
pub use crate::stores::{
    CausalSession, GossipError, GossipNode, MajorityError, MajorityNode, SessionError,
    TimestampedNode,
};
pub use replica_proto::api::{
    Execution, Floor, GivenUp, Gossip, InvalidToken, LwwWrite, MAX_NODES, MAX_OPERATION_MEMORY,
    MAX_PARTITIONS, Met, Mode, Operation, OperationAnswer, OperationId, PartitionId, Placement,
    RequestId, SiblingWrite, StoredCell, TokenTooLarge, Verdict, incarnation, incarnation_number,
    node_of,
};
pub use replica_proto::protocol::{
    Counters, Envelope, Explanation, Extent, Header, HintMessage, HistoryMessage, LayoutMessage,
    Message, MessageOf, Node, NodeMessage, NodeOutput, NodeReady, Now, Output, Partition, Ready,
    Requester, StandIn, Start, State, Status, StoreListing, SyncAnswer, TombstoneReport, checksum,
    checksum_of, map_values, visit_values,
};
