//! The documents that are open on one node.

use crdt::Dot;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{Announcement, Cache};
use replica::policies::chunks::Chunks;
use std::any::TypeId;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use super::room::{Applicant, Membership, Room};
use crate::node::Engine;
use crate::system::lock;

/// The most documents for which the node remembers its replica ID.
const MAX_WRITERS: usize = 1 << 16;

#[derive(Default)]
pub(crate) struct Registry {
    /// A call with the wrong type gets a room of its own, so that it disturbs no other caller.
    rooms: Mutex<HashMap<String, HashMap<TypeId, Arc<Room>>>>,
    /// The last dot of server code in closed documents. Each new replica ID stays in a document for
    /// ever, so a later room continues with this one.
    writers: Mutex<HashMap<String, Dot>>,
}

impl Registry {
    /// Adds a member to a document's room, which is started if necessary.
    pub(crate) fn join<T: DocumentType + Send>(
        engine: &Arc<Engine<Chunks>>,
        name: &str,
        mut applicant: Applicant,
    ) -> Membership {
        let (registry, kind) = (engine.documents(), TypeId::of::<T>());
        loop {
            let mut rooms = lock(&registry.rooms);
            let of_name = rooms.entry(name.into()).or_default();
            let Some(room) = of_name.get(&kind).cloned() else {
                let cache = Cache::new::<T>(name, engine.config.max_value_bytes);
                let writer = lock(&registry.writers).remove(name);
                let (room, first) = Room::start(engine, (name, kind), cache, writer, applicant);
                of_name.insert(kind, room);
                return first;
            };
            // A busy room must not block the others.
            drop(rooms);
            match room.admit(applicant) {
                Ok(membership) => return membership,
                Err(too_late) => applicant = *too_late,
            }
        }
    }

    /// Passes another node's announcement to the rooms of a document, without waiting.
    pub(crate) fn deliver(&self, name: &str, announcement: &Announcement) {
        for room in lock(&self.rooms)
            .get(name)
            .into_iter()
            .flat_map(HashMap::values)
        {
            room.deliver(announcement.clone());
        }
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.rooms).len()
    }

    pub(super) fn remove(&self, name: &str, kind: TypeId, writer: Option<Dot>) {
        let mut rooms = lock(&self.rooms);
        if let Some(of_name) = rooms.get_mut(name) {
            of_name.remove(&kind);
            if of_name.is_empty() {
                rooms.remove(name);
            }
        }
        if let Some(writer) = writer {
            let mut writers = lock(&self.writers);
            if writers.len() >= MAX_WRITERS {
                writers.clear();
            }
            writers.insert(name.into(), writer);
        }
    }
}
