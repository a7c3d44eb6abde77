//! The messages of flow control.

use serde::{Deserialize, Serialize};

use super::Size;
use crate::api::PartitionId;
use crate::protocol::{Message, NodeMessage};

/// The content of a [`NodeMessage::Signal`]. Drivers only carry it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    /// Follows the messages of one lane, and asks for an acknowledgement.
    Mark(Size, u64),
    /// Reports that everything before this mark has been committed or lost.
    Acknowledgement(Size, u64),
    /// Reports that the sender's messages to the receiver wait in a queue, for so many milliseconds.
    Congested(u64),
    /// Reports that other nodes wait so many milliseconds for the sender. Precedes an acknowledgement.
    Slow(u64),
    /// Asks for no pushed writes of a partition for a while, because the sender is fetching.
    Pause(PartitionId),
}

impl<C, W> NodeMessage<C, W> {
    /// Returns whether this small message must not overtake the large messages before it.
    ///
    /// Such a message either measures their progress, or carries fetched entries that no client
    /// awaits. A driver with a separate connection for messages of 16 KiB or more sends it on that
    /// connection. Otherwise the node cannot limit the large messages in flight. Safety never
    /// depends on this.
    pub fn follows_large_messages(&self) -> bool {
        match self.envelope().map(|(_, envelope)| &envelope.message) {
            Some(Message::SyncAnswer(it)) => !it.listings.is_empty(),
            Some(Message::TransferAnswer { .. }) => true,
            _ => matches!(self, Self::Signal(Signal::Mark(Size::Large, _))),
        }
    }
}
