//! Recognises the peer messages that remove data, which a node with a nearly full disk accepts.

use crdt::Listing;
use replica::{Command, Message, MessageOf, Node, NodeMessage};

use super::spaces::{Spaces, partition_of};
use super::wire::SpaceMessage;
use crate::policies::{StorePolicy, StringPolicy};

impl<S: StringPolicy> Spaces<S> {
    /// Returns whether a message is a forwarded or replicated write that removes data.
    pub(super) fn is_removal(&self, message: &SpaceMessage<S>) -> bool {
        match message {
            SpaceMessage::Strings(message) => is_removal(&self.strings, message),
            SpaceMessage::Types(message) => is_removal(&self.types, message),
        }
    }
}

fn is_removal<P: StorePolicy>(node: &Node<P>, message: &MessageOf<P>) -> bool {
    match message {
        NodeMessage::Forward { request, .. } => {
            matches!(&request.command, Command::Write { write, .. } if P::is_removal(write))
        }
        NodeMessage::Partition { envelope, .. } => {
            let Message::Write { listing, .. } = &envelope.message else {
                return false;
            };
            let Listing::Key(delta) = &**listing else {
                return false;
            };
            // A replicated write carries the key's new state, not the operation.
            let (key, new) = (delta.key(), delta.cell());
            let held = partition_of(node, key).and_then(|held| held.replica().map().get(key));
            P::contents(new).is_empty() || held.is_some_and(|old| P::weight(new) < P::weight(old))
        }
        _ => false,
    }
}
