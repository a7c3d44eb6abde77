//! Which messages count against the limit of a link, and with how many bytes.

use crdt::store::{Claim, Listing};

use crate::api::panics::caught;
use crate::api::{Mode, Outcome, Policy};
use crate::protocol::message::is_bulk;
use crate::protocol::node::flow::{HEADER_BYTES, Signal, Traffic};
use crate::protocol::{HintMessage, Message, MessageOf, NodeMessage, StoreListing};

/// The approximate size of a range of events.
pub(super) const RANGE_BYTES: usize = 8;

/// A message and its size.
pub(super) type Measured<P> = (MessageOf<P>, usize);

pub(super) fn measure<P: Policy>(message: MessageOf<P>) -> Measured<P> {
    let bytes = caught::<P, _>(|| bytes_of::<P>(&message));
    (message, bytes.unwrap_or(HEADER_BYTES))
}

impl<C, W> NodeMessage<C, W> {
    /// Returns whether a driver should drop this message once it has waited for
    /// [`request_timeout_ms`](crate::api::Config::request_timeout_ms) to be sent.
    ///
    /// Its request has then ended, and the receiver can fetch any write that it carries. When a link
    /// narrows, new requests would otherwise wait behind all such messages.
    pub const fn expires(&self) -> bool {
        self.traffic().is_some()
    }

    /// Returns whether this message only confirms or reports something, so that a driver should let it
    /// overtake the data that waits for a full link.
    ///
    /// Each phase of a request would otherwise wait for the queues of both directions.
    pub const fn is_control(&self) -> bool {
        let is_reply = match self {
            Self::Partition { envelope, .. } | Self::Replication { envelope, .. } => {
                !is_bulk(&envelope.message) && !matches!(envelope.message, Message::Prepare { .. })
            }
            Self::Signal(signal) => !matches!(signal, Signal::Mark(..)),
            _ => matches!(
                self,
                Self::Answer { .. } | Self::AskLife { .. } | Self::Life { .. } | Self::Layout(_)
            ),
        };
        is_reply && self.traffic().is_none()
    }

    /// Returns `None` if the message needs no room on its link.
    ///
    /// A small reply needs none, because the room of its request bounds it. Fetched entries have taken
    /// room at their receiver.
    pub(super) const fn traffic(&self) -> Option<Traffic> {
        match self {
            Self::Partition { envelope, .. } | Self::Replication { envelope, .. } => {
                of_replication(&envelope.message)
            }
            Self::Forward { .. }
            | Self::Answer {
                result:
                    Ok(
                        Outcome::Read { .. }
                        | Outcome::Executed {
                            mode: Mode::Read, ..
                        },
                    ),
                ..
            } => Some(Traffic::Awaited),
            _ => None,
        }
    }
}

const fn of_replication<C>(message: &Message<C>) -> Option<Traffic> {
    match message {
        Message::Repair { .. } | Message::Repairs { .. } => Some(Traffic::Push),
        Message::Write { .. }
        | Message::Writes { .. }
        | Message::Delta { .. }
        | Message::WriteBack { .. }
        | Message::Read { .. }
        | Message::ReadSince { .. }
        | Message::Prepare {
            is_withdrawn: false,
            ..
        }
        | Message::ReadAnswer {
            listing: Some(_), ..
        }
        | Message::Hint(
            HintMessage::Keep { .. }
            | HintMessage::HandOff { .. }
            | HintMessage::Read { .. }
            | HintMessage::ReadAnswer {
                listing: Some(_), ..
            },
        ) => Some(Traffic::Awaited),
        _ => None,
    }
}

fn bytes_of<P: Policy>(message: &MessageOf<P>) -> usize {
    let payload = match message {
        NodeMessage::Forward { request, .. } => {
            request.command.key().len() + request.command.written().map_or(0, P::size)
        }
        NodeMessage::Answer {
            result: Ok(Outcome::Read { cell, .. }),
            ..
        } => P::weight(cell),
        NodeMessage::Answer {
            result: Ok(Outcome::Executed { reply, .. }),
            ..
        } => reply.len(),
        _ => {
            let listings = message
                .envelope()
                .map(|(_, envelope)| envelope.message.listings());
            listings.into_iter().flatten().map(listing_bytes::<P>).sum()
        }
    };
    HEADER_BYTES + payload
}

fn listing_bytes<P: Policy>(listing: &StoreListing<P::Cell>) -> usize {
    let Listing::Key(listing) = listing else {
        return 0;
    };
    let ranges = match listing.claim() {
        Claim::Context(known) => known.range_count(),
        Claim::Itself => 0,
    };
    listing.key().len() + P::weight(listing.cell()) + ranges * RANGE_BYTES
}
