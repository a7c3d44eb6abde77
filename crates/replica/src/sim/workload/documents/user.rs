//! A device, driven as `crdt-client` drives it, and its faults.

use crdt::Document;
use crdt::document::cluster::internal::{
    Action, Device, Handle, SavedCopy, Syncable, Synced, object_id,
};
use crdt::document::cluster::{DocumentType, Status, SyncError};
use crdt::document::{Format, SavePoint};
use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::host::Host;
use super::ledger::{Edits, Ledger, edits_in};
use super::socket::Socket;
use super::{Application, Cluster, DEVICE_SPEED, NAME, TICK_MS};
use crate::api::NodeId;

/// The number of the device that may only read.
const READER: u64 = 3;

pub(super) struct User<A: Application> {
    /// Counts the devices from 1. A device that replaces another keeps its number.
    number: u64,
    device: Device<Shared>,
    open: Rc<RefCell<Synced<Document<A::Document>>>>,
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

impl<A: Application> User<A> {
    pub(super) fn new(number: u64, random: u64) -> Self {
        let document = Document::<A::Document>::new_with_random(object_id(NAME), random);
        let document = document.with_format(Format::Compact);
        Self::start(number, document, None, random)
    }

    fn start(
        number: u64,
        copy: Document<A::Document>,
        is_stored: Option<bool>,
        random: u64,
    ) -> Self {
        let seen = edits_in(A::marks(&copy));
        let mut device = Device::new(random);
        let unconfirmed = (is_stored == Some(false)).then(|| (1, seen.clone()));
        let open = share(copy, is_stored);
        device.insert(NAME, Shared(open.clone()));
        Self {
            number,
            device,
            open,
            socket: None,
            can_write: number != READER,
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

    fn name(&self) -> String {
        let access = if self.can_write { "" } else { " (read-only)" };
        format!("device {}{access}", self.number)
    }

    pub(super) fn status(&self) -> Status {
        self.device.documents()[NAME].with(|it| it.status())
    }

    /// Returns whether the device is stored, and has the contents and the presence of all others.
    pub(super) fn is_settled(&self, all: &[Self], ledger: &Ledger<A>) -> bool {
        let (status, open) = (self.status(), self.open.borrow());
        if ledger.is_deleted() {
            return status.error == Some(SyncError::Deleted);
        }
        let others = all.iter().filter(|it| !Rc::ptr_eq(&it.open, &self.open));
        let handle = |it: &Self| Syncable::version(&it.open.borrow().document).0.0;
        let present = others.map(|it| (handle(it), it.cursor.to_string().into()));
        let is_equal = *open.document == *all[0].open.borrow().document;
        status.is_online
            && *open.others() == present.collect()
            && self.seen.0.is_superset(&all[0].seen.0)
            && self.seen.0.is_superset(&ledger.stored)
            && (!self.can_write || (status.is_stored && is_equal))
    }

    pub(super) fn edit(&mut self, rng: &mut ChaCha8Rng, ledger: &mut Ledger<A>) {
        if self.is_uploading || (!self.can_write && rng.random_bool(0.8)) {
            return;
        }
        let open = &mut *self.open.borrow_mut();
        let edits = open
            .document
            .change(|document| ledger.edit(&self.name(), document, self.can_write, rng));
        self.unconfirmed.insert(open.edit_count(), edits.clone());
        (self.seen, self.cursor) = ((edits, open.revision()), rng.random());
        if rng.random_bool(0.05) {
            self.backup = Some(save(open));
        }
    }

    /// Injects a random fault.
    pub(super) fn disturb(&mut self, cluster: &mut Cluster, ledger: &mut Ledger<A>) {
        let (now_ms, rng) = (cluster.now_ms(), cluster.rng());
        let fault = match (rng.random_range(0..8), &self.socket) {
            (0, Some(socket)) => {
                socket.is_silent.set(true);
                "has a connection that goes silent"
            }
            (1, _) => {
                self.device.reconnect();
                "reconnects"
            }
            (2 | 3, _) => {
                self.offline_until_ms = now_ms + rng.random_range(0..TICK_MS / 2);
                self.device.handle_failure("offline", now_ms * DEVICE_SPEED);
                "goes offline"
            }
            (4 | 5, _) => {
                let backup = self.backup.take().filter(|_| rng.random());
                let fault = match backup {
                    Some(_) => "restarts from an older file",
                    None => "restarts",
                };
                let (file, is_stored) = backup.unwrap_or_else(|| save(&self.open.borrow()));
                let copy = Document::open_with_random(&file, rng.random());
                let copy = copy.expect("a saved document opens");
                *self = Self::start(self.number, copy, Some(is_stored), rng.random());
                ledger.count("devices restarted");
                fault
            }
            (6, _) if self.can_write => {
                let copy = SavedCopy::new(save(&self.open.borrow()).0).expect("a sound file");
                self.device.insert(NAME, Shared(share(copy, Some(false))));
                self.unconfirmed = [(1, self.seen.0.clone())].into();
                (self.is_uploading, self.vanishes) = (true, true);
                ledger.count("uploads of saved copies");
                "closes the document, and uploads its file"
            }
            _ => {
                self.vanishes = true;
                return;
            }
        };
        ledger.application.note(&self.name(), fault);
    }

    pub(super) fn take_turn(
        &mut self,
        cluster: &mut Cluster,
        hosts: &mut BTreeMap<NodeId, Host>,
        ledger: &mut Ledger<A>,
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
            *self = Self::new(self.number, cluster.rng().random());
            let replaced = "is wiped, after the cluster has confirmed one of its edits";
            ledger.application.note(&self.name(), replaced);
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

    /// Checks the copy once more, although it has not changed.
    pub(super) fn check_finally(&self, ledger: &mut Ledger<A>) {
        ledger.check(&self.name(), &self.open.borrow().document, &self.seen.0);
    }

    fn check(&mut self, ledger: &mut Ledger<A>) {
        let open = self.open.borrow();
        if open.revision() != self.seen.1 {
            let required = self.required.take_if(|_| open.status().is_online);
            self.seen.0.extend(required.into_iter().flatten());
            let seen = ledger.check(&self.name(), &open.document, &self.seen.0);
            self.seen = (seen, open.revision());
        }
    }

    /// Records the edits that the device newly shows as stored. Returns whether there are any.
    fn report_stored(&mut self, ledger: &mut Ledger<A>) -> bool {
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

fn save<T: DocumentType>(open: &Synced<Document<T>>) -> (Vec<u8>, bool) {
    let chunk = open.document.changes_since(SavePoint::default(), 0);
    let chunk = chunk.expect("the document can be saved");
    let chunk = chunk.expect("a first save has a chunk");
    (chunk.bytes, open.status().is_stored)
}
