//! Moves documents between the device and the directory. Hold `Shared::disk` during each call.

use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{
    Handle as _, Job, Marks, Outcome, SavedCopy, Syncable, Synced, object_id,
};
use crdt::document::{DocumentError, SavePoint};
use crdt::{Doc, Document};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use super::directory::{Directory, Files};
use super::shared::Shared;
use super::slot::{AnySlot, Open, Slot};
use super::{Error, lock};

pub(super) fn run(shared: &Shared, job: &Job) -> Result<Outcome<AnySlot>, Error> {
    let directory = shared.directory.as_ref().ok_or(Error::InMemory)?;
    if shared.stopped.is_cancelled() {
        return Err(Error::Closed);
    }
    match job {
        Job::Save { name, is_whole } => {
            let is_last = shared.closing.is_cancelled();
            let slot = shared.device().get(name).map(|it| Arc::clone(&it.slot));
            let result = slot.map_or(Ok(()), |it| save(&it, &directory.files(name), *is_whole));
            if let Err(error) = &result
                && is_last
            {
                *lock(&shared.failure) = Some(error.clone());
            }
            result?;
        }
        Job::List => {
            return Ok(Outcome::Listed {
                unconfirmed: directory.unsent()?.into_iter().map(Into::into).collect(),
                replicas: directory.replicas()?,
            });
        }
        Job::Read(name) => {
            let files = directory.files(name);
            // Opening the document reports a damaged file.
            let copy = saved_copy(name, files.read()?, files.marks());
            return Ok(copy.map_or(Outcome::Done, Outcome::Read));
        }
        Job::Record {
            replicas,
            is_restored,
        } => {
            if *is_restored {
                for name in directory.names()? {
                    directory.files(&name).doubt()?;
                }
            }
            directory.set_replicas(replicas)?;
        }
    }
    Ok(Outcome::Done)
}

/// Loads a document, and gives it to the device with one user.
pub(super) fn open<T: DocumentType + Send>(
    shared: &Shared,
    name: &str,
) -> Result<Arc<Open<T>>, Error> {
    let files = shared.directory.as_ref().map(|it| it.files(name));
    let open = Arc::new(Open {
        name: name.into(),
        slot: load::<T>(name, files.as_ref())?,
        record: OnceLock::new(),
    });
    let document = AnySlot {
        slot: open.slot.clone(),
        open: Some(open.clone()),
    };
    shared.input(|device| device.insert(name, document));
    Ok(open)
}

pub(super) fn forget(shared: &Shared, name: &str) -> Result<(), Error> {
    shared.input(|device| {
        if device.is_in_use(name) {
            return Err(Error::InUse(name.into()));
        }
        device.remove(name);
        Ok(())
    })?;
    let mut directory = shared.directory.iter();
    directory.try_for_each(|it| it.files(name).remove())
}

pub(super) fn unconfirmed(shared: &Shared) -> Result<BTreeSet<String>, Error> {
    let mut names = listed(shared, Directory::unsent)?;
    // The markers lag behind the documents that are being synced.
    for (name, document) in shared.device().documents() {
        if document.with(|it| it.status().is_stored) {
            names.remove(&**name);
        } else {
            names.insert(name.to_string());
        }
    }
    Ok(names)
}

pub(super) fn names(shared: &Shared) -> Result<BTreeSet<String>, Error> {
    let mut names = listed(shared, Directory::names)?;
    for (name, document) in shared.device().documents() {
        if document.with(|it| has_contents(it)) {
            names.insert(name.to_string());
        }
    }
    Ok(names)
}

fn listed(
    shared: &Shared,
    list: fn(&Directory) -> Result<BTreeSet<String>, Error>,
) -> Result<BTreeSet<String>, Error> {
    shared.directory.as_ref().map_or(Ok(BTreeSet::new()), list)
}

/// Returns `false` for a document that was only asked for, which needs no file.
fn has_contents(synced: &Synced<impl Syncable + ?Sized>) -> bool {
    !synced.marks().is_loading || synced.edit_count() > 0
}

fn load<T: DocumentType>(name: &str, files: Option<&Files>) -> Result<Arc<Slot<Doc<T>>>, Error> {
    let expected = object_id(name);
    let stored = files.map(Files::read).transpose()?.unwrap_or_default();
    let Some(files) = files.filter(|_| !stored.is_empty()) else {
        let document = Doc::<T>::with_id(expected)?;
        let synced = Synced::new(name, document, None)?;
        return Ok(Slot::new(synced, SavePoint::default()));
    };
    let unreadable = |cause| Error::LocalCopy {
        path: files.chunks.clone(),
        cause,
    };
    let mut document = Document::<T>::open(&stored).map_err(unreadable)?;
    let found = document.id();
    if found != expected {
        return Err(unreadable(DocumentError::WrongDocument { expected, found }));
    }
    let saved = document.resume_saving(&stored).map_err(unreadable)?;
    // Version 0.1.2 did not record names. The next save repeats a failed attempt, and reports it.
    let _repeated_later = files.record_name();
    let synced = Synced::new(name, Doc::from(document), Some(files.marks()))?;
    Ok(Slot::new(synced, saved))
}

fn saved_copy(name: &str, chunks: Vec<u8>, marks: Marks) -> Option<AnySlot> {
    let copy = SavedCopy::new(chunks).ok()?;
    let synced = Synced::new(name, copy, Some(marks)).ok()?;
    Some(AnySlot {
        slot: Slot::new(synced, SavePoint::default()),
        open: None,
    })
}

fn save(slot: &Slot<dyn Syncable + Send>, files: &Files, is_whole: bool) -> Result<(), Error> {
    let mut save_point = lock(&slot.save_point);
    // After a failed fsync, only a new file is sure to reach the disk.
    let before = std::mem::take(&mut *save_point);
    let since = if is_whole {
        SavePoint::default()
    } else {
        before
    };
    let len = files.len();
    let (edits, marks, chunk) = slot.with(|it| {
        let chunk = has_contents(it).then(|| it.document.unsaved(since, len));
        (it.edit_count(), it.marks(), chunk.unwrap_or(Ok(None)))
    });
    let result = chunk.map_err(Error::from).and_then(|chunk| {
        files.write(chunk.as_ref(), marks)?;
        *save_point = chunk.map_or(before, |chunk| chunk.saved);
        Ok(())
    });
    let (_, previous) = slot.saved.send_replace((edits, result.clone()));
    if previous.is_ok() != result.is_ok() {
        slot.changes.send_replace(());
    }
    result
}
