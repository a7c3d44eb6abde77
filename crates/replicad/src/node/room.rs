//! Whether the disk of a node has room for writes.
//!
//! Where it has little, writes of clients are refused before they are made, forwarded ones too, and messages of peers that
//! bring entries are dropped, as if they were lost. Reads go on. When there is room again, what was missed comes by
//! synchronisation.

use replica::{NodeId, RequestError};
use std::time::{Duration, Instant};

use super::disk::Disk;
use crate::storage::Room;

/// How often the system is asked how much room there is: a disk takes less in that time than is kept in reserve.
const INTERVAL: Duration = Duration::from_millis(20);

/// The same while there is too little.
const LOW_INTERVAL: Duration = Duration::from_millis(500);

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
        let asked = Instant::now();
        Self { node, room, asked }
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
        let (node, room) = (self.node, disk.room());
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

    /// Why writes are refused, if they are.
    pub(super) const fn refusal(&self) -> Option<RequestError> {
        match self.room {
            Room::Enough => None,
            Room::Low { free, reserve } => Some(RequestError::NoRoom {
                node: self.node,
                free,
                reserve,
            }),
        }
    }
}
