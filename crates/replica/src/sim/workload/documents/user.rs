//! A device, driven as `crdt-client` drives it, and its faults.

use crdt::document::cluster::internal::{
    Action, Device, Handle, SavedCopy, Syncable, Synced, object_id,
};
use crdt::document::cluster::{Status, SyncError};
use crdt::document::{Format, SavePoint};
use crdt::{Document, Text};
use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::host::Host;
use super::ledger::{Edits, Ledger, edits_in};
use super::socket::Socket;
use super::{Cluster, DEVICE_SPEED, NAME, TICK_MS};
use crate::api::NodeId;

pub(super) struct User {
    device: Device<Shared>,
    open: Rc<RefCell<Synced<Document<Text>>>>,
    socket: Option<Rc<Socket>>,
    can_write: bool,
    /// The edits of the copy and its revision, when it was last checked.
    seen: (Edits, u64),
    /// The edits that were stored before the device connected, until it has opened the document.
    required: Option<Edits>,
    /// The edits of the copy after each local edit that is not stored yet, by its number.
    unconfirmed: BTreeMap<u64, Edits>,
    /// An older file, and whether its edits were stored.
    backup: Option<(Vec<u8>, bool)>,
    cursor: u64,
    offline_until_ms: u64,
    /// Whether a new device replaces this one as soon as an edit is stored.
    vanishes: bool,
    /// Whether the device uploads a saved copy in place of the open document.
    is_uploading: bool,
}

struct Shared(Rc<RefCell<Synced<dyn Syncable>>>);

impl Handle for Shared {
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R {
        access(&mut *self.0.borrow_mut())
    }
}

impl User {
    pub(super) fn new(random: u64, can_write: bool) -> Self {
        let document = Document::<Text>::new_with_random(object_id(NAME), random);
        let document = document.with_format(Format::Compact);
        Self::start(document, None, random, can_write)
    }

    fn start(copy: Document<Text>, is_stored: Option<bool>, random: u64, can_write: bool) -> Self {
        let (seen, mut device) = (edits_in(&copy), Device::new(random));
        let unconfirmed = (is_stored == Some(false)).then(|| (1, seen.clone()));
        let open = share(copy, is_stored);
        device.insert(NAME, Shared(open.clone()));
        Self {
            device,
            open,
            socket: None,
            can_write,
            seen: (seen, 0),
            required: None,
            unconfirmed: BTreeMap::from_iter(unconfirmed),
            backup: None,
            cursor: random,
            offline_until_ms: 0,
            vanishes: random.is_multiple_of(2),
            is_uploading: false,
        }
    }

    pub(super) fn status(&self) -> Status {
        self.device.documents()[NAME].with(|it| it.status())
    }

    /// Returns whether the device is stored, and has the text and the presence of all others.
    pub(super) fn is_settled(&self, all: &[Self], ledger: &Ledger) -> bool {
        let (status, open) = (self.status(), self.open.borrow());
        if ledger.is_deleted() {
            return status.error == Some(SyncError::Deleted);
        }
        let others = all.iter().filter(|it| !Rc::ptr_eq(&it.open, &self.open));
        let handle = |it: &Self| Syncable::version(&it.open.borrow().document).0.0;
        let present = others.map(|it| (handle(it), it.cursor.to_string().into()));
        let is_equal = open
            .document
            .chars()
            .eq(all[0].open.borrow().document.chars());
        status.is_online
            && *open.others() == present.collect()
            && self.seen.0.is_superset(&all[0].seen.0)
            && self.seen.0.is_superset(&ledger.stored)
            && (!self.can_write || (status.is_stored && is_equal))
    }

    pub(super) fn edit(&mut self, rng: &mut ChaCha8Rng, ledger: &mut Ledger) {
        if self.is_uploading || (!self.can_write && rng.random_bool(0.8)) {
            return;
        }
        let open = &mut *self.open.borrow_mut();
        let edits = open
            .document
            .change(|text| ledger.edit(text, self.can_write, rng));
        self.unconfirmed.insert(open.edit_count(), edits.clone());
        (self.seen, self.cursor) = ((edits, open.revision()), rng.random());
        if rng.random_bool(0.05) {
            self.backup = Some(save(open));
        }
    }

    /// Injects a random fault.
    pub(super) fn disturb(&mut self, cluster: &mut Cluster, ledger: &mut Ledger) {
        let (now_ms, rng) = (cluster.now_ms(), cluster.rng());
        match (rng.random_range(0..8), &self.socket) {
            (0, Some(socket)) => socket.is_silent.set(true),
            (1, _) => self.device.reconnect(),
            (2 | 3, _) => {
                self.offline_until_ms = now_ms + rng.random_range(0..TICK_MS / 2);
                self.device.handle_failure("offline", now_ms * DEVICE_SPEED);
            }
            (4 | 5, _) => {
                let backup = self.backup.take().filter(|_| rng.random());
                let (file, is_stored) = backup.unwrap_or_else(|| save(&self.open.borrow()));
                let copy = Document::open_with_random(&file, rng.random()).expect("a sound file");
                *self = Self::start(copy, Some(is_stored), rng.random(), self.can_write);
                ledger.count("devices restarted");
            }
            (6, _) if self.can_write => {
                let copy = SavedCopy::new(save(&self.open.borrow()).0).expect("a sound file");
                self.device.insert(NAME, Shared(share(copy, Some(false))));
                self.unconfirmed = [(1, self.seen.0.clone())].into();
                (self.is_uploading, self.vanishes) = (true, true);
                ledger.count("uploads of saved copies");
            }
            _ => self.vanishes = true,
        }
    }

    pub(super) fn take_turn(
        &mut self,
        cluster: &mut Cluster,
        hosts: &mut BTreeMap<NodeId, Host>,
        ledger: &mut Ledger,
    ) {
        let now_ms = cluster.now_ms() * DEVICE_SPEED;
        if let Some(socket) = &self.socket {
            match socket.receive(&socket.to_device, cluster.rng()) {
                Some(frame) if frame.is_empty() => {}
                Some(frame) => self.device.handle_frame(&frame, now_ms),
                None => self.device.handle_failure("closed", now_ms),
            }
        }
        self.check(ledger);
        if self.report_stored(ledger) && self.vanishes {
            *self = Self::new(cluster.rng().random(), self.can_write);
            ledger.count("devices gone once stored");
        }
        let cursor = Some(self.cursor.to_string().into());
        assert_eq!(self.open.borrow_mut().set_presence(cursor), Ok(()));
        while let Some(action) = self.device.poll(now_ms) {
            match action {
                Action::Connect(index) => {
                    let socket = self.socket.insert(Rc::default());
                    let node = cluster
                        .node_ids()
                        .nth(index as usize % cluster.node_ids().count());
                    let node = node.filter(|_| cluster.now_ms() >= self.offline_until_ms);
                    if let Some(host) = node.and_then(|node| hosts.get_mut(&node)) {
                        host.accept(Rc::clone(socket), cluster.now_ms());
                    }
                    if self.required.replace(ledger.stored.clone()).is_none()
                        && self.status().error.is_some()
                    {
                        ledger.count("fail-overs of devices");
                    }
                }
                Action::Disconnect => self.socket = None,
                Action::FetchToken => self.device.handle_token(&self.can_write.to_string()),
                Action::Send(frame) => {
                    let socket = self.socket.as_ref().expect("the device has connected");
                    socket.to_node.borrow_mut().extend(frame);
                }
            }
        }
    }

    fn check(&mut self, ledger: &mut Ledger) {
        let open = self.open.borrow();
        if open.revision() != self.seen.1 {
            let required = self.required.take_if(|_| open.status().is_online);
            self.seen.0.extend(required.into_iter().flatten());
            let seen = ledger.check("a device", &open.document, &self.seen.0);
            self.seen = (seen, open.revision());
        }
    }

    /// Records the edits that the device newly shows as stored. Returns whether there are any.
    fn report_stored(&mut self, ledger: &mut Ledger) -> bool {
        let (synced, before) = (&self.device.documents()[NAME], self.unconfirmed.len());
        while let Some(first) = self.unconfirmed.first_entry()
            && synced.with(|it| it.stored(*first.key())) == Some(Ok(()))
        {
            ledger.note_stored("stored edits of devices", first.remove());
        }
        self.unconfirmed.len() < before
    }
}

fn share<D: Syncable>(copy: D, is_stored: Option<bool>) -> Rc<RefCell<Synced<D>>> {
    let synced = Synced::new(NAME, copy, is_stored).expect("the name is short");
    Rc::new(RefCell::new(synced))
}

fn save(open: &Synced<Document<Text>>) -> (Vec<u8>, bool) {
    let chunk = open.document.changes_since(SavePoint::default(), 0);
    let chunk = chunk.ok().flatten().expect("a text can be saved");
    (chunk.bytes, open.status().is_stored)
}
