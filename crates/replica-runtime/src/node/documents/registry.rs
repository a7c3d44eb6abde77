//! The documents that are open on one node, and the types that its sync servers serve.

use crdt::causal::Dot;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{Announcement, Cache};
use replica::policies::chunks::Chunks;
use std::any::TypeId;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::{Notify, mpsc};

use super::resources::Resources;
use super::room::{Membership, Room};
use super::state::{Application, Movement, Recipient, State};
use super::task::Task;
use crate::node::Engine;
use crate::system::lock;

/// The most documents for which the node remembers its replica ID.
const MAX_WRITERS: usize = 1 << 16;

/// The most queued announcements of other nodes. The next tick makes up for dropped ones.
const MAX_ANNOUNCEMENTS: usize = 256;

#[derive(Default)]
pub(crate) struct Registry {
    pub(crate) resources: Arc<Resources>,
    /// A call with the wrong type gets a room of its own, so that it disturbs no other caller.
    rooms: Mutex<HashMap<String, HashMap<TypeId, Arc<Room>>>>,
    next_member: AtomicU64,
    /// The last dot of server code in closed documents. Each new replica ID stays in a document for
    /// ever, so a later room continues with this one.
    writers: Mutex<HashMap<String, Dot>>,
    servers: Mutex<Vec<Weak<Types>>>,
}

/// The type of the documents under each prefix of one sync server.
#[derive(Debug, Default)]
pub(crate) struct Types(pub(crate) Mutex<BTreeMap<String, Served>>);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Served {
    pub(crate) shape: u32,
    pub(crate) join: Join,
}

type Join = fn(&Arc<Engine<Chunks>>, &str, Arc<dyn Recipient>, Option<Application>) -> Membership;

impl Registry {
    /// Adds a member to a document's room, which is started if necessary.
    pub(crate) fn join<T: DocumentType + Send>(
        engine: &Arc<Engine<Chunks>>,
        name: &str,
        recipient: Arc<dyn Recipient>,
        application: Option<Application>,
    ) -> Membership {
        let registry = engine.documents();
        let kind = TypeId::of::<T>();
        // A room is freed under this lock, and only while no member is about to join it.
        let mut rooms = lock(&registry.rooms);
        let room = rooms.entry(name.into()).or_default().entry(kind);
        let room = room.or_insert_with(|| {
            let cache = Cache::new::<T>(name, engine.config.max_value_bytes);
            registry.start(engine, name, kind, cache)
        });
        let membership = Membership {
            room: Arc::clone(room),
            member: registry.next_member.fetch_add(1, Relaxed),
        };
        membership.queue(Movement::Join(recipient, application));
        membership
    }

    /// Passes another node's announcement to the rooms of a document, without waiting.
    pub(crate) fn deliver(&self, name: &str, announcement: &Announcement) {
        for room in lock(&self.rooms)
            .get(name)
            .into_iter()
            .flat_map(HashMap::values)
        {
            let _full = room.announcements.try_send(announcement.clone());
        }
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.rooms).len()
    }

    /// Returns the types of a new sync server. They count until they are dropped.
    pub(crate) fn add_server(&self) -> Arc<Types> {
        let types = Arc::default();
        let mut servers = lock(&self.servers);
        servers.retain(|it| it.strong_count() > 0);
        servers.push(Arc::downgrade(&types));
        types
    }

    /// Returns whether this node serves `name` to devices, but never with the type `shape`.
    pub(crate) fn serves_other_type(&self, name: &str, shape: u32) -> bool {
        let servers = lock(&self.servers);
        let served = || servers.iter().filter_map(|it| it.upgrade()?.of(name));
        served().next().is_some() && served().all(|it| it.shape != shape)
    }

    /// Removes an idle room, unless a member is about to join it. Returns whether it is removed.
    pub(super) fn remove(&self, state: &mut State, kind: TypeId) -> bool {
        let mut rooms = lock(&self.rooms);
        if !state.movements.is_empty() {
            return false;
        }
        if let Some(of_name) = rooms.get_mut(&state.name) {
            of_name.remove(&kind);
            if of_name.is_empty() {
                rooms.remove(&state.name);
            }
        }
        if let Some(writer) = state.writer.take() {
            let mut writers = lock(&self.writers);
            if writers.len() >= MAX_WRITERS {
                writers.clear();
            }
            writers.insert(state.name.clone(), writer);
        }
        true
    }

    fn start(
        &self,
        engine: &Arc<Engine<Chunks>>,
        name: &str,
        kind: TypeId,
        cache: Cache,
    ) -> Arc<Room> {
        let (announcements, announced) = mpsc::channel(MAX_ANNOUNCEMENTS);
        let (movements, moved) = mpsc::unbounded_channel();
        let mut state = State::new(name, cache, &self.resources, moved);
        state.writer = lock(&self.writers).remove(name);
        let room = Arc::new(Room {
            state: Arc::new(state.into()),
            resources: Arc::clone(&self.resources),
            runtime: engine.runtime.clone(),
            turn: Default::default(),
            has_input: Notify::new(),
            movements,
            announcements,
        });
        let task = Task::new(engine, Arc::clone(&room), name, kind);
        engine.runtime.spawn(task.run(announced));
        room
    }
}

impl Types {
    /// Returns the type under the longest prefix of `name`.
    pub(crate) fn of(&self, name: &str) -> Option<Served> {
        let types = lock(&self.0);
        let longest = types.iter().rfind(|(it, _)| name.starts_with(*it));
        longest.map(|(_, served)| *served)
    }
}
