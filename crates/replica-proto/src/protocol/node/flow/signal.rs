//! The messages of flow control.
//!
//! They travel as a [`NodeMessage::Life`] whose request number no forwarded request has. Every
//! release ignores such a message, so a node needs no handshake to find out whether a peer takes
//! part. It sends a mark, and sees whether an acknowledgement comes.

use super::Size;
use crate::api::PartitionId;
use crate::protocol::NodeMessage;

/// The request numbers of the signals. Those of forwarded requests start below 2^63.
const SMALL_MARK: u64 = u64::MAX;
const LARGE_MARK: u64 = u64::MAX - 1;
const SMALL_ACKNOWLEDGEMENT: u64 = u64::MAX - 2;
const LARGE_ACKNOWLEDGEMENT: u64 = u64::MAX - 3;
const CONGESTED: u64 = u64::MAX - 4;
const PAUSE: u64 = u64::MAX - 5;
const SLOW: u64 = u64::MAX - 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signal {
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

impl Signal {
    pub(crate) fn of<C, W>(message: &NodeMessage<C, W>) -> Option<Self> {
        let &NodeMessage::Life { number, life } = message else {
            return None;
        };
        Some(match number {
            SMALL_MARK => Self::Mark(Size::Small, life),
            LARGE_MARK => Self::Mark(Size::Large, life),
            SMALL_ACKNOWLEDGEMENT => Self::Acknowledgement(Size::Small, life),
            LARGE_ACKNOWLEDGEMENT => Self::Acknowledgement(Size::Large, life),
            CONGESTED => Self::Congested(life),
            SLOW => Self::Slow(life),
            PAUSE => Self::Pause(PartitionId(life.try_into().ok()?)),
            _ => return None,
        })
    }

    pub(crate) fn into_message<C, W>(self) -> NodeMessage<C, W> {
        let (number, life) = match self {
            Self::Mark(Size::Small, mark) => (SMALL_MARK, mark),
            Self::Mark(Size::Large, mark) => (LARGE_MARK, mark),
            Self::Acknowledgement(Size::Small, mark) => (SMALL_ACKNOWLEDGEMENT, mark),
            Self::Acknowledgement(Size::Large, mark) => (LARGE_ACKNOWLEDGEMENT, mark),
            Self::Congested(delay_ms) => (CONGESTED, delay_ms),
            Self::Slow(delay_ms) => (SLOW, delay_ms),
            Self::Pause(partition) => (PAUSE, partition.0.into()),
        };
        NodeMessage::Life { number, life }
    }
}

impl<C, W> NodeMessage<C, W> {
    /// Returns whether this small message must not overtake the large messages before it.
    ///
    /// The message measures their progress. A driver with a separate connection for messages of
    /// 64 KiB or more sends it on that connection. Otherwise the node cannot limit the large
    /// messages in flight. Safety never depends on this.
    pub fn follows_large_messages(&self) -> bool {
        matches!(Signal::of(self), Some(Signal::Mark(Size::Large, _)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Later releases must give these numbers the same meaning.
    #[test]
    fn signals_keep_their_numbers() {
        let rows = [
            (Signal::Mark(Size::Small, 7), 0xffff_ffff_ffff_ffff, 7),
            (Signal::Mark(Size::Large, 7), 0xffff_ffff_ffff_fffe, 7),
            (
                Signal::Acknowledgement(Size::Small, 7),
                0xffff_ffff_ffff_fffd,
                7,
            ),
            (
                Signal::Acknowledgement(Size::Large, 7),
                0xffff_ffff_ffff_fffc,
                7,
            ),
            (Signal::Congested(7), 0xffff_ffff_ffff_fffb, 7),
            (Signal::Pause(PartitionId(7)), 0xffff_ffff_ffff_fffa, 7),
            (Signal::Slow(7), 0xffff_ffff_ffff_fff9, 7),
        ];
        for (signal, number, life) in rows {
            assert_eq!(
                Signal::of::<(), ()>(&NodeMessage::Life { number, life }),
                Some(signal)
            );
            assert_eq!(Signal::of::<(), ()>(&signal.into_message()), Some(signal));
        }
    }
}
