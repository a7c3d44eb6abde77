//! Operations that compute their reply at the coordinator.

use bytes::Bytes;
use crdt::Timestamp;
use serde::{Deserialize, Serialize};

use crate::api::Level;

/// What the coordinator of a [`Command::Execute`](crate::api::Command::Execute) must know about the
/// key before it executes the operation.
///
/// | Mode | The operation sees | Rounds at `Quorum` |
/// |---|---|---|
/// | [`Read`](Self::Read) | what a read at the request's level returns | 1 |
/// | [`Blind`](Self::Blind) | the coordinator's own copy | 1 |
/// | [`AfterRead`](Self::AfterRead) | what a read at the request's level returns | 2 |
/// | [`Atomic`](Self::Atomic) | the latest value, which cannot change before the write | 2 |
///
/// A coordinator executes the operations on one key in the order of their arrival. Operations that
/// wait at the same time share their rounds of messages to the replicas. There is one exception to
/// the order: an operation in mode `Read` may also see the effect of a later operation that arrives
/// before the read completes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Mode {
    /// Reads the key, and replies with the result of [`Policy::query`](crate::api::Policy::query).
    Read,
    /// Writes the key like [`Command::Write`](crate::api::Command::Write).
    Blind,
    /// Reads the key, and then writes it. Another coordinator may write the key in between.
    ///
    /// An operation that changes nothing needs only the read round. It still takes the write round
    /// if it finds a causal CRDT value that too few replicas hold.
    ///
    /// A concurrent [atomic](Self::Atomic) operation may overwrite this operation's write without
    /// having seen it. Once the coordinator knows that no atomic operation has seen the write, it
    /// executes this operation again, atomically. The client gets the reply of the first execution.
    AfterRead,
    /// Reads and writes the key in one linearizable step, without a leader.
    ///
    /// This mode requires a policy that [offers it](crate::api::Policy::OFFERS_ATOMIC), in a store
    /// that offers [`Level::Linearizable`]. It needs a write quorum at every level, and all
    /// replicas at level `All`. At level `Linearizable`, every operation that may write is atomic.
    ///
    /// Two atomic operations on one key never see the same version of it. An atomic operation may
    /// overwrite a write at level `One` without having seen that write.
    ///
    /// Source: Rystsov, *CASPaxos: Replicated State Machines without logs*, 2018.
    #[doc(alias = "compare-and-set", alias = "CAS", alias = "read-modify-write")]
    Atomic,
}

impl Mode {
    pub(crate) fn is_atomic_at(self, level: Level) -> bool {
        self == Self::Atomic || (self != Self::Read && level == Level::Linearizable)
    }
}

/// The inputs and the reply of one call to [`Policy::execute`](crate::api::Policy::execute).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Execution {
    /// The timestamp of the write.
    pub timestamp: Timestamp,
    /// The coordinator's wall-clock time in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The operation's reply to the client. It starts empty, and
    /// [`Policy::execute`](crate::api::Policy::execute) can set it, in any encoding.
    pub reply: Bytes,
}

impl Execution {
    /// Creates an execution with an empty reply.
    pub const fn new(timestamp: Timestamp, unix_ms: u64) -> Self {
        Self {
            timestamp,
            unix_ms,
            reply: Bytes::new(),
        }
    }
}
