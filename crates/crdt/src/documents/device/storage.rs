//! The order of a device's work on its storage: saves, uploads, and the check for a restore.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::saving::{RETRY_MS, Saver};
use super::shelf::{Care, Handle, Name, Queue, Shelf};

/// The most closed documents that are uploaded at once.
const MAX_UPLOADS: usize = 4;

/// The time that another client of the storage, such as a browser tab, gets to upload its own edits.
const GRACE_MS: u64 = 2_000;

/// The time between two checks for a restore, on a device that needs no connection otherwise.
const CHECK_MS: u64 = 3_600_000;

/// The most replicas that a device remembers.
const MAX_REPLICAS: usize = 256;

/// A task on a device's storage. One runs at a time, and ends with `Device::handle_outcome`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Job {
    /// Save the unsaved changes and the marks of this document, if the device still has it.
    Save {
        /// The name of the document.
        name: Name,
        /// Whether to replace the saved chunks with one.
        is_whole: bool,
    },
    /// Return [`Outcome::Listed`].
    List,
    /// Return [`Outcome::Read`] with the saved copy of this document, or [`Outcome::Done`] if there
    /// is no readable copy.
    Read(Name),
    /// Save these bytes for the next [`Outcome::Listed`].
    Record {
        /// The replicas that the device has met.
        replicas: Vec<u8>,
        /// Whether to first mark every copy as unconfirmed, except the read-only ones.
        is_restored: bool,
    },
}

/// The result of a [`Job`].
#[derive(Debug)]
pub enum Outcome<H> {
    /// The job has succeeded.
    Done,
    /// The storage has failed. The device repeats the job after a pause.
    Failed,
    /// The contents of the storage.
    Listed {
        /// The documents that are marked as unconfirmed.
        unconfirmed: Vec<Name>,
        /// The bytes of the latest [`Job::Record`], or none.
        replicas: Vec<u8>,
    },
    /// A `SavedCopy` with its marks.
    Read(H),
}

/// The incarnation of each replica, by its key.
type Replicas = BTreeMap<u64, u64>;

#[derive(Debug, Default)]
pub(super) struct Storage {
    /// Whether the device has storage, and is not closing.
    pub(super) is_active: bool,
    pub(super) job: Option<Job>,
    was_saving: bool,
    /// Whether the copy that the job reads has since been replaced or removed.
    is_job_outdated: bool,
    pub(super) needs_list: bool,
    /// The closed documents to upload, and the earliest time for each.
    uploads: BTreeMap<Name, u64>,
    /// The replicas in the storage, once they are read, and those that a node has reported since.
    recorded: Option<Replicas>,
    reported: Replicas,
    /// The time from which the cluster may have been restored since a node's latest report.
    pub(super) doubt_ms: u64,
    /// The earliest time for a job other than a save.
    retry_ms: u64,
}

impl Storage {
    pub(super) fn new(is_active: bool) -> Self {
        Self {
            is_active,
            needs_list: true,
            ..Self::default()
        }
    }

    pub(super) fn note_replicas(&mut self, replicas: Vec<(u64, u64)>, now_ms: u64) {
        // `collect` would add a sorting routine to the WebAssembly module.
        self.reported.clear();
        self.reported
            .extend(replicas.into_iter().take(MAX_REPLICAS));
        self.doubt_ms = now_ms + CHECK_MS;
    }

    /// Returns the time at which the device connects even without a document, to check for a restore.
    pub(super) fn report_ms(&self) -> Option<u64> {
        let has_record = self.recorded.as_ref().is_some_and(|it| !it.is_empty());
        (self.is_active && has_record).then_some(self.doubt_ms)
    }

    /// Gives up the upload of a document's saved copy.
    pub(super) fn cancel_upload(&mut self, name: &str) {
        self.uploads.remove(name);
        self.is_job_outdated |= matches!(&self.job, Some(Job::Read(read)) if **read == *name);
    }

    pub(super) fn upload_later(&mut self, name: &str, now_ms: u64) {
        self.uploads.insert(name.into(), now_ms + GRACE_MS);
    }

    pub(super) fn start_job<H: Handle>(&mut self, shelf: &mut Shelf<H>) -> Option<Job> {
        if self.job.is_some() {
            return None;
        }
        self.is_job_outdated = false;
        // Saves and other jobs take turns, so that neither can starve the other.
        if self.was_saving || shelf.len(Queue::Unsaved) == 0 {
            self.job = self.next_chore(shelf);
        }
        self.was_saving = self.job.is_none();
        if self.was_saving {
            let (_, name) = shelf.first(Queue::Unsaved)?;
            let is_whole = shelf.visit(&name, |_, care, _| care.saver.start())?;
            self.job = Some(Job::Save { name, is_whole });
        }
        self.job.clone()
    }

    pub(super) fn end_job<H: Handle>(&mut self, outcome: Outcome<H>, shelf: &mut Shelf<H>) {
        let now_ms = shelf.outbox.now_ms;
        let Some(job) = self.job.take() else {
            return;
        };
        match (job, outcome) {
            (Job::Save { name, .. }, outcome) => {
                let is_ok = matches!(outcome, Outcome::Done);
                shelf.visit(&name, |_, care, _| care.saver.end(is_ok, now_ms));
            }
            (Job::Read(name), Outcome::Failed) => self.upload_later(&name, now_ms),
            (job, Outcome::Failed) => {
                self.needs_list |= job == Job::List;
                self.retry_ms = now_ms + RETRY_MS;
            }
            (
                Job::Record {
                    replicas,
                    is_restored,
                },
                _,
            ) => {
                self.recorded = Some(decode(&replicas));
                if is_restored {
                    self.needs_list = true;
                    // The next save of a document in memory would otherwise clear its new mark.
                    shelf.visit_all(|it, _| {
                        if it.link.is_loaded && !it.link.is_read_only {
                            it.count_edit(false);
                        }
                    });
                }
            }
            (
                _,
                Outcome::Listed {
                    unconfirmed,
                    replicas,
                },
            ) => {
                self.uploads.clear();
                self.uploads
                    .extend(unconfirmed.into_iter().map(|name| (name, 0)));
                self.recorded = Some(decode(&replicas));
            }
            (Job::Read(name), Outcome::Read(copy)) if self.is_active && !self.is_job_outdated => {
                let care = Care {
                    users: 0,
                    is_upload: true,
                    saver: Saver::new(true),
                };
                shelf.insert(&name, copy, care);
            }
            _ => {}
        }
    }

    /// Returns the time at which a job other than a save becomes due.
    pub(super) fn deadline<H: Handle>(&self, shelf: &Shelf<H>) -> Option<u64> {
        if !self.is_active || self.job.is_some() {
            return None;
        }
        if shelf.outbox.now_ms < self.retry_ms {
            return Some(self.retry_ms);
        }
        let has_room = shelf.len(Queue::Uploading) < MAX_UPLOADS;
        has_room.then(|| self.uploads.values().copied().min())?
    }

    fn next_chore<H: Handle>(&mut self, shelf: &Shelf<H>) -> Option<Job> {
        let now_ms = shelf.outbox.now_ms;
        if !self.is_active || now_ms < self.retry_ms {
            return None;
        }
        if core::mem::take(&mut self.needs_list) {
            return Some(Job::List);
        }
        if let Some(job) = self.compare_replicas() {
            return Some(job);
        }
        while shelf.len(Queue::Uploading) < MAX_UPLOADS {
            let (name, _) = self.uploads.iter().find(|(_, at_ms)| **at_ms <= now_ms)?;
            let name = Name::clone(name);
            self.uploads.remove(&name);
            if !shelf.documents.contains_key(&name) {
                return Some(Job::Read(name));
            }
        }
        None
    }

    /// A cluster has lost confirmed edits only if most of its replicas have lost their data. Until
    /// then the old incarnations stay on record, because nodes learn of the new ones one by one.
    fn compare_replicas(&mut self) -> Option<Job> {
        let recorded = self
            .recorded
            .as_ref()
            .filter(|_| !self.reported.is_empty())?;
        let mut replicas = recorded.clone();
        let mut surplus_of_changed = 0;
        for (key, incarnation) in &self.reported {
            match recorded.get(key) {
                Some(known) if known == incarnation => surplus_of_changed -= 1,
                Some(_) => surplus_of_changed += 1,
                None if replicas.len() < MAX_REPLICAS => {
                    replicas.insert(*key, *incarnation);
                }
                None => {}
            }
        }
        let is_restored = surplus_of_changed > 0;
        if is_restored {
            replicas = self.reported.clone();
        }
        if replicas == *recorded {
            self.reported.clear();
            return None;
        }
        let replicas = postcard::to_allocvec(&replicas).expect("plain data serialises");
        Some(Job::Record {
            replicas,
            is_restored,
        })
    }
}

/// A damaged record counts as none.
fn decode(bytes: &[u8]) -> Replicas {
    postcard::from_bytes(bytes).unwrap_or_default()
}
