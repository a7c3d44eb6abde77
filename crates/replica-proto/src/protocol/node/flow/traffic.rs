//! Which messages take room on a link, and how much.

use crdt::store::{Claim, Listing};

use crate::api::panics::caught;
use crate::api::{Mode, Outcome, Policy};
use crate::protocol::{HintMessage, Message, MessageOf, NodeMessage, StoreListing};

/// The approximate size of a request or a write without its key and value.
pub(crate) const HEADER_BYTES: usize = 128;

/// The approximate size of a range of events.
pub(super) const RANGE_BYTES: usize = 8;

/// Why a message is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Traffic {
    /// A request may wait for the message.
    Awaited,
    /// No request waits for the message, and the receiver can fetch its contents.
    Push,
}

/// Returns the kind and the size of a message, or `None` if it needs no room.
///
/// A small reply needs none, because the room of its request bounds it. Neither do the messages of
/// anti-entropy, which their receiver paces, nor those about the layout.
pub(super) fn of<P: Policy>(message: &MessageOf<P>) -> Option<(Traffic, usize)> {
    let traffic = message.traffic()?;
    let bytes = caught::<P, _>(|| bytes_of::<P>(message));
    Some((traffic, bytes.unwrap_or(HEADER_BYTES)))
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

    const fn traffic(&self) -> Option<Traffic> {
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
