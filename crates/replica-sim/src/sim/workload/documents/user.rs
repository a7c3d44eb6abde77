//! A device, driven as `crdt-client` drives it, and its faults.

use crdt::document::SavePoint;
use crdt::document::cluster::internal::{Action, Handle as _, Job, Outcome, SavedCopy, Synced};
use crdt::document::cluster::{Status, SyncError};
use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::disk::Disk;
use super::driver::{Driver, Shared};
use super::host::Host;
use super::ledger::{Edits, Ledger, edits_in};
use super::program::{Launch, Program};
use super::socket::Socket;
use super::{Application, Cluster, DEVICE_SPEED, NAME, TICK_MS};
use replica_proto::api::NodeId;

/// The number of the device that may only read.
const READER: u64 = 3;

pub(super) struct User<A: Application> {
    /// Counts the devices from 1. A device that replaces another keeps its number.
    number: u64,
    launch: Launch<A>,
    driver: Driver,
    /// The document that the application has opened last, and whether it still uses it.
    open: Box<dyn Program<A, A::Document>>,
    is_in_use: bool,
    /// That document, or the saved copy that the device has read since.
    current: Shared,
    disk: Disk,
    saved: SavePoint,
    job: Option<Job>,
    /// An older state of the disk.
    backup: Option<Disk>,
    socket: Option<Rc<Socket>>,
    can_write: bool,
    /// Whether the reader's token has come to allow writing.
    is_promoted: bool,
    /// Whether the copy has an edit that the application made while it knew that it could only
    /// read, and has not asked to upload.
    must_withhold: bool,
    /// The edits of the copy and its revision, when it was last checked.
    seen: (Edits, u64),
    /// The edits that were stored before the device connected, until it has opened the document.
    required: Option<Edits>,
    /// The edits of the copy after each local edit that is not stored yet, by its number.
    unconfirmed: BTreeMap<u64, Edits>,
    /// The edits of the copy after its latest local edit, and after any since the last crash.
    owed: Edits,
    ever_owed: Edits,
    /// The application's presence, and the one that it has set in the open document.
    cursor: u64,
    shown_cursor: Option<u64>,
    offline_until_ms: u64,
    /// Whether a new device replaces this one as soon as an edit is stored.
    vanishes: bool,
}

impl<A: Application> User<A> {
    pub(super) fn new(launch: &Launch<A>, number: u64, random: u64) -> Self {
        let mut user = Self::boot(launch, number, Disk::default(), random);
        user.open(random);
        user
    }

    /// Starts the device's program, which has not opened the document yet.
    fn boot(launch: &Launch<A>, number: u64, disk: Disk, random: u64) -> Self {
        let (open, saved) = launch(&Disk::default(), random);
        Self {
            number,
            launch: Rc::clone(launch),
            driver: Driver::new(random),
            current: open.handle(),
            open,
            is_in_use: false,
            owed: Edits::new(),
            ever_owed: disk.owed.clone(),
            disk,
            saved,
            job: None,
            backup: None,
            socket: None,
            can_write: number != READER,
            is_promoted: false,
            must_withhold: false,
            seen: (Edits::new(), 0),
            required: None,
            unconfirmed: BTreeMap::new(),
            cursor: random,
            shown_cursor: None,
            offline_until_ms: 0,
            vanishes: random.is_multiple_of(2),
        }
    }

    /// Lets the application use the document.
    pub(super) fn open(&mut self, random: u64) {
        let was_in_use = std::mem::replace(&mut self.is_in_use, true);
        if was_in_use || self.driver.input().acquire(NAME).is_some() {
            return;
        }
        let (open, saved) = (self.launch)(&self.disk, random);
        self.open = open;
        self.saved = saved;
        self.owed.clone_from(&self.disk.owed);
        self.must_withhold = self.disk.must_withhold;
        self.seen = (edits_in(A::marks(&self.open.contents())), 0);
        self.follow(self.open.handle());
        self.driver.input().insert(NAME, self.current.clone());
    }

    /// Tracks the confirmation of a copy that was just read from the disk.
    fn follow(&mut self, copy: Shared) {
        self.current = copy;
        self.unconfirmed.clear();
        if self.disk.marks.is_unconfirmed {
            self.unconfirmed.insert(1, self.disk.owed.clone());
        }
    }

    fn name(&self) -> String {
        let access = if self.can_write { "" } else { " (read-only)" };
        format!("device {}{access}", self.number)
    }

    pub(super) fn status(&self) -> Status {
        self.current.with(|it| it.status())
    }

    /// Returns the edits that the cluster must have, once the device has nothing more to upload.
    pub(super) fn uploaded(&self, ledger: &Ledger<A>) -> Option<Edits> {
        let is_lost = ledger.is_restored && !self.disk.knows_old_cluster;
        if !self.can_write || ledger.is_deleted() || is_lost {
            return Some(Edits::new());
        }
        let is_checked = !ledger.is_restored || self.disk.knows_new_cluster;
        let is_stored = match self.driver.device.get(NAME) {
            Some(copy) => copy.with(|it| it.status().is_stored),
            None => !self.disk.marks.is_unconfirmed,
        };
        // A restore loses the confirmed edits that a broken disk has not saved.
        let owed = if ledger.is_restored {
            &self.disk.owed
        } else {
            &self.ever_owed
        };
        (is_checked && is_stored).then(|| owed.clone())
    }

    /// Returns whether the device is stored, and has the contents and the presence of all others.
    pub(super) fn is_settled(&self, all: &[Self], ledger: &Ledger<A>) -> bool {
        let status = self.status();
        if ledger.is_deleted() {
            return status.error == Some(SyncError::Deleted);
        }
        let others = all.iter().filter(|it| it.number != self.number);
        let handle = |it: &Self| it.open.handle().with(|it| it.document.version().0.0);
        let present = others.map(|it| (handle(it), it.cursor.to_string().into()));
        let is_equal = self.open.contents() == all[0].open.contents();
        status.is_online
            && self.open.handle().with(|it| it.others().clone()) == present.collect()
            && self.seen.0.is_superset(&all[0].seen.0)
            && self.seen.0.is_superset(&ledger.stored)
            && (!self.can_write || (status.is_stored && is_equal))
    }

    pub(super) fn edit(&mut self, rng: &mut ChaCha8Rng, ledger: &mut Ledger<A>) {
        if !self.is_in_use && rng.random_bool(0.1) {
            self.open(rng.random());
        }
        if !self.is_in_use || (!self.can_write && rng.random_bool(0.8)) {
            return;
        }
        let mark = self.open.edit(&self.name(), ledger, rng);
        let edits = ledger.note_edit(&self.name(), &self.open.contents(), mark, self.can_write);
        let handle = self.open.handle();
        let open = &mut *handle.0.borrow_mut();
        self.must_withhold |= open.status().is_read_only;
        if !self.can_write && rng.random() {
            open.upload_withheld();
            self.must_withhold = false;
        }
        self.driver.input().touch(NAME.into());
        self.unconfirmed.insert(open.edit_count(), edits.clone());
        self.owed.clone_from(&edits);
        self.ever_owed.extend(&edits);
        self.seen = (edits, open.revision());
        self.cursor = rng.random();
        if rng.random_bool(0.05) {
            self.backup = Some(self.disk.clone());
        }
    }

    /// Gives write access to a reader with withheld edits, which must still reach nobody.
    pub(super) fn promote(&mut self, ledger: &mut Ledger<A>) {
        if self.must_withhold || self.current.with(|it| it.marks().is_withheld) {
            self.is_promoted = true;
            self.driver.input().reconnect();
            ledger.count("withheld edits of new writers");
        }
    }

    /// Restarts a reader that has saved withheld edits, with write access and its document closed.
    pub(super) fn restart_promoted(&mut self, random: u64) {
        if self.disk.must_withhold {
            *self = Self::boot(&self.launch, self.number, self.disk.clone(), random);
            self.is_promoted = true;
        }
    }

    pub(super) fn reconnect(&mut self) {
        self.required = None;
        self.driver.input().reconnect();
    }

    /// Injects a random fault.
    pub(super) fn disturb(&mut self, cluster: &mut Cluster, ledger: &mut Ledger<A>) {
        let now_ms = cluster.now_ms();
        let rng = cluster.rng();
        let fault = match (rng.random_range(0..8), &self.socket) {
            (0, Some(socket)) => {
                socket.is_silent.set(true);
                "has a connection that goes silent"
            }
            (1, _) => {
                self.driver.input().reconnect();
                "reconnects"
            }
            (2 | 3, _) => {
                self.offline_until_ms = now_ms + rng.random_range(0..TICK_MS / 2);
                self.driver
                    .input()
                    .handle_failure("offline", now_ms * DEVICE_SPEED);
                "goes offline"
            }
            (4 | 5, _) => {
                let backup = self.backup.take().filter(|_| rng.random());
                let fault = match backup {
                    Some(_) => "restarts from an older disk",
                    None => "crashes and restarts",
                };
                let disk = backup.unwrap_or_else(|| self.disk.clone());
                *self = Self::boot(&self.launch, self.number, disk, rng.random());
                if rng.random() {
                    self.open(rng.random());
                }
                ledger.count("devices restarted");
                fault
            }
            (6, _) if self.is_in_use => {
                self.is_in_use = false;
                self.shown_cursor = None;
                self.driver.input().release(NAME);
                "closes the document"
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
        // A reconnect drops the socket before it passes any further frame.
        self.act(cluster, hosts, ledger);
        if let Some(socket) = &self.socket {
            match socket.receive(&socket.to_device, cluster.rng()) {
                Some(frame) if frame.is_empty() => {}
                Some(frame) => self.driver.input().handle_frame(&frame, now_ms),
                None => self.driver.input().handle_failure("closed", now_ms),
            }
        }
        if self.job.is_some() && cluster.rng().random() {
            let outcome = self.run_job(cluster.rng(), ledger);
            self.driver.input().handle_outcome(outcome, now_ms);
        }
        self.check(ledger);
        if self.report_stored(ledger) && self.vanishes {
            *self = Self::new(&self.launch, self.number, cluster.rng().random());
            let replaced = "is wiped, after the cluster has confirmed one of its edits";
            ledger.application.note(&self.name(), replaced);
            ledger.count("devices gone once stored");
        }
        if self.is_in_use && self.shown_cursor.replace(self.cursor) != Some(self.cursor) {
            let cursor = Some(self.cursor.to_string().into());
            assert_eq!(
                self.open.handle().with(|it| it.set_presence(cursor)),
                Ok(())
            );
            self.driver.input().touch(NAME.into());
        }
        self.act(cluster, hosts, ledger);
    }

    /// Checks the copy once more, although it has not changed.
    pub(super) fn check_finally(&self, ledger: &mut Ledger<A>) {
        ledger.check(&self.name(), &self.open.contents(), &self.seen.0);
    }

    fn act(
        &mut self,
        cluster: &Cluster,
        hosts: &mut BTreeMap<NodeId, Host>,
        ledger: &mut Ledger<A>,
    ) {
        while let Some(action) = self.driver.poll(cluster.now_ms() * DEVICE_SPEED) {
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
                Action::FetchToken => {
                    let can_write = self.can_write || self.is_promoted;
                    self.driver.input().handle_token(&can_write.to_string());
                }
                Action::Send(frame) => {
                    let socket = self.socket.as_ref().expect("the device has connected");
                    socket.to_node.borrow_mut().extend(frame);
                }
                Action::Run(job) => assert_eq!(self.job.replace(job), None, "two jobs at once"),
            }
        }
    }

    fn run_job(&mut self, rng: &mut ChaCha8Rng, ledger: &mut Ledger<A>) -> Outcome<Shared> {
        let job = self.job.take();
        if !ledger.is_final && rng.random_bool(0.03) {
            return Outcome::Failed;
        }
        match job.expect("the caller has found a job") {
            Job::Save { is_whole, .. } => self.save(is_whole),
            Job::List => {
                let is_unconfirmed = self.disk.marks.is_unconfirmed;
                return Outcome::Listed {
                    unconfirmed: Vec::from_iter(is_unconfirmed.then(|| NAME.into())),
                    replicas: self.disk.replicas.clone(),
                };
            }
            Job::Read(_) => {
                let copy = SavedCopy::new(self.disk.chunks.clone()).expect("a sound file");
                let copy = Synced::new(NAME, copy, Some(self.disk.marks));
                let copy = Shared(Rc::new(RefCell::new(copy.expect("the name is short"))));
                if self.driver.device.get(NAME).is_none() {
                    self.follow(copy.clone());
                    ledger.count("uploads of saved copies");
                }
                return Outcome::Read(copy);
            }
            Job::Record {
                replicas,
                is_restored,
            } => {
                if is_restored {
                    assert!(ledger.is_restored, "a device imagines a restore");
                    self.disk.knows_new_cluster = true;
                    ledger.count("restores noticed by devices");
                }
                self.disk.knows_old_cluster |= !ledger.is_restored;
                self.disk.record(replicas, is_restored);
            }
        }
        Outcome::Done
    }

    fn save(&mut self, is_whole: bool) {
        let Some(copy) = self.driver.device.get(NAME) else {
            return;
        };
        if is_whole {
            self.saved = SavePoint::default();
        }
        copy.with(|it| self.disk.save(it, &mut self.saved));
        if copy.with(|it| it.document.summary().is_some()) {
            self.disk.owed.clone_from(&self.owed);
            self.disk.must_withhold = self.must_withhold;
        }
    }

    fn check(&mut self, ledger: &mut Ledger<A>) {
        let handle = self.open.handle();
        let open = handle.0.borrow();
        if open.revision() != self.seen.1 {
            if open.status().is_online {
                self.seen.0.extend(self.required.take().unwrap_or_default());
            }
            let seen = ledger.check(&self.name(), &self.open.contents(), &self.seen.0);
            self.seen = (seen, open.revision());
        }
    }

    /// Records the edits that the device newly shows as stored. Returns whether there are any.
    fn report_stored(&mut self, ledger: &mut Ledger<A>) -> bool {
        let before = self.unconfirmed.len();
        while let Some(first) = self.unconfirmed.first_entry()
            && self.current.with(|it| it.stored(*first.key())) == Some(Ok(()))
        {
            ledger.note_stored("stored edits of devices", first.remove());
        }
        self.unconfirmed.len() < before
    }
}
