//! The messages between the node of a command and the replicas of its key.

use replica::NodeId;
use replica::api::PartitionId;
use serde::{Deserialize, Serialize};

/// The messages about locks that one node sends to another at one time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The sender's Lamport clock: the youngest priority that it has seen.
    pub(super) clock: u64,
    pub(super) messages: Vec<Message>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Message {
    pub(super) name: Name,
    pub(super) ticket: Ticket,
    pub(super) kind: Kind,
}

/// Identifies a lock. Keys with the same hash have one lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Name {
    pub(super) hash: u64,
    pub(super) partition: PartitionId,
    pub(super) epoch: u32,
}

/// Identifies one attempt to get a lock. Older commands have lower tickets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Ticket {
    pub(super) priority: u64,
    pub(super) node: NodeId,
    pub(super) claim: u64,
    pub(super) attempt: u32,
}

/// Selects the commands that may hold a lock together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Sharing {
    /// The command holds the lock exclusively.
    Alone,
    /// Commands that only compare and set or increment the key's string share the lock. Ballots
    /// order them.
    Strings,
    /// Commands that create no string share the lock if this replica executes all their writes,
    /// which orders them. If the replica refuses a command, that command takes the lock alone.
    Coordinator(NodeId),
    /// Transactions that add to the key through this replica share the lock if their steps and
    /// deadlines have this hash. Such additions commute.
    Additions(NodeId, u64),
    /// The `MSET` and `DEL` commands of this connection share the lock. The connection orders them.
    Connection(NodeId, u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    /// Asks a replica for the lock, or renews its grant. `sent_ms` is by the sender's clock.
    Reserve { sharing: Sharing, sent_ms: u64 },
    /// Ends a grant, or the wait for one.
    Release,
    /// Grants the lock in reply to the request of `sent_ms`. A renewed grant keeps its `serial`.
    Granted { serial: u64, sent_ms: u64 },
    /// Tells a holder that an older command waits.
    Wanted,
    /// Asks a silent holder to renew or release its grant.
    Probe,
}

impl Sharing {
    pub(super) fn admits(self, other: Self) -> bool {
        self == other && self != Self::Alone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        let node = NodeId(6);
        let reserve = |sharing| Kind::Reserve {
            sharing,
            sent_ms: 9,
        };
        let granted = Kind::Granted {
            serial: 10,
            sent_ms: 9,
        };
        let kinds: [(Kind, &[u8]); 9] = [
            (reserve(Sharing::Alone), &[0, 0, 9]),
            (reserve(Sharing::Strings), &[0, 1, 9]),
            (reserve(Sharing::Coordinator(node)), &[0, 2, 6, 9]),
            (reserve(Sharing::Additions(node, 10)), &[0, 3, 6, 10, 9]),
            (reserve(Sharing::Connection(node, 10)), &[0, 4, 6, 10, 9]),
            (Kind::Release, &[1]),
            (granted, &[2, 10, 9]),
            (Kind::Wanted, &[3]),
            (Kind::Probe, &[4]),
        ];
        let name = Name {
            hash: 2,
            partition: PartitionId(3),
            epoch: 4,
        };
        let ticket = Ticket {
            priority: 5,
            node,
            claim: 7,
            attempt: 8,
        };
        for (kind, bytes) in kinds {
            let messages = vec![Message { name, ticket, kind }];
            let batch = postcard::to_stdvec(&Batch { clock: 0, messages });
            assert_eq!(batch, Ok([&[0, 1, 2, 3, 4, 5, 6, 7, 8], bytes].concat()));
        }
    }
}
