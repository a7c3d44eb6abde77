//! Whether the disk of a node has room for writes.
//!
//! Where it has little, writes of clients are refused before they are made, forwarded ones too, and messages of peers that
//! bring entries are dropped, as if they were lost. Reads go on. When there is room again, what was missed comes by
//! synchronisation.
//!
//! Deletes are still accepted, because an operator needs them to free space. They take some space
//! too, so they stop before they could use up the space that the store has preallocated.

use replica::{NodeId, RequestError};
use std::time::{Duration, Instant};

use super::disk::Disk;
use crate::storage::Room;

/// How often the system is asked how much room there is: a disk takes less in that time than is kept in reserve.
const INTERVAL: Duration = Duration::from_millis(20);

/// The same while there is too little.
const LOW_INTERVAL: Duration = Duration::from_millis(500);

/// Deletes are accepted while at least the reserve divided by this number is free. That is half of
/// the preallocated space.
const RESERVE_PART_FOR_READS: u64 = 8;

/// What the system has said last.
#[derive(Debug)]
pub(super) struct KnownRoom {
    node: NodeId,
    room: Room,
    asked: Instant,
}

impl KnownRoom {
    /// It has just said so.
    pub(super) fn new(node: NodeId, room: Room) -> Self {
        let mut known = Self {
            node,
            room: Room::Enough,
            asked: Instant::now(),
        };
        known.update(room);
        known
    }

    /// Asks again if it is time, and logs a change.
    pub(super) fn look(&mut self, disk: &dyn Disk) {
        let interval = match self.room {
            Room::Enough => INTERVAL,
            Room::Low { .. } => LOW_INTERVAL,
        };
        if self.asked.elapsed() < interval {
            return;
        }
        self.asked = Instant::now();
        self.update(disk.room());
    }

    fn update(&mut self, room: Room) {
        let node = self.node;
        match (self.room, room) {
            (Room::Enough, Room::Low { free, reserve }) => {
                tracing::error!(%node, free, reserve, "the disk is nearly full: rejecting writes");
            }
            (Room::Low { .. }, Room::Enough) => {
                tracing::info!(%node, "the disk has free space again: accepting writes");
            }
            _ => {}
        }
        self.room = room;
    }

    /// Returns whether the disk is nearly full.
    pub(super) const fn is_low(&self) -> bool {
        matches!(self.room, Room::Low { .. })
    }

    /// Returns the error for a write that the disk has no space for. `is_removal` tells whether the
    /// write only removes data.
    pub(super) fn refusal(&self, is_removal: impl FnOnce() -> bool) -> Option<RequestError> {
        let Room::Low { free, reserve } = self.room else {
            return None;
        };
        let is_accepted = free >= reserve / RESERVE_PART_FOR_READS && is_removal();
        (!is_accepted).then_some(RequestError::NoRoom {
            node: self.node,
            free,
            reserve,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Seek as _};
    use std::sync::Arc;

    fn low(free: u64) -> KnownRoom {
        KnownRoom::new(NodeId(1), Room::Low { free, reserve: 80 })
    }

    #[test]
    fn a_disk_that_is_already_full_at_startup_is_logged() {
        let file = Arc::new(tempfile::tempfile().expect("a file"));
        let logger = tracing_subscriber::fmt().with_writer(Arc::clone(&file));
        tracing::subscriber::with_default(logger.finish(), || low(10));
        let (mut file, mut log) = (&*file, String::new());
        file.rewind().expect("a file can seek");
        file.read_to_string(&mut log).expect("text");
        assert!(log.contains("the disk is nearly full"), "{log}");
    }

    #[test]
    fn deletes_stop_before_they_use_up_the_preallocated_space() {
        assert!(low(10).refusal(|| false).is_some());
        assert!(low(10).refusal(|| true).is_none());
        assert!(low(9).refusal(|| true).is_some());
    }
}
