//! The documents of a device, indexed by what each waits for.
//!
//! A document's places in the queues follow from its state, and every access updates them. The cost
//! of an edit or a message therefore does not depend on the number of other documents.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use super::link::Stage;
use super::outbox::Outbox;
use super::saving::Saver;
use super::syncable::Syncable;
use super::synced::Synced;

/// The name of a document.
pub type Name = Arc<str>;

/// A shared reference to a document, such as an `Rc<RefCell<_>>`.
pub trait Handle {
    /// Calls `access` with the document.
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R;
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Queue {
    /// The documents with a deadline, by its time.
    Timer,
    /// The documents in the stages `Closed`, `Queued` and `Parked`. Those with work have the key 0.
    Closed,
    Queued,
    Parked,
    /// The documents with a channel, by its number.
    Channel,
    Opening,
    /// The documents with a request that the node has not replied to.
    Awaited,
    /// The open documents without work, by the time of their last edit.
    Idle,
    /// The documents to save, the most urgent first.
    Unsaved,
    /// The uploads of saved copies that are neither confirmed nor have failed.
    Uploading,
}

const QUEUES: usize = Queue::Uploading as usize + 1;

type Keys = [Option<u64>; QUEUES];

#[derive(Debug)]
pub(super) struct Shelf<H> {
    pub(super) documents: BTreeMap<Name, Kept<H>>,
    queues: [BTreeSet<(u64, Name)>; QUEUES],
    /// The documents whose revision has changed, or that have left.
    pub(super) changed: BTreeSet<Name>,
    pub(super) outbox: Outbox,
}

#[derive(Debug)]
pub(super) struct Kept<H> {
    pub(super) handle: H,
    pub(super) care: Care,
    keys: Keys,
    revision: u64,
    /// The count of edits, and the time at which it last grew.
    edits: u64,
    edited_ms: u64,
}

/// The reasons why a device keeps a document.
#[derive(Debug)]
pub(super) struct Care {
    /// The number of the application's handles.
    pub(super) users: usize,
    /// Whether the document is a saved copy, which the application cannot use.
    pub(super) is_upload: bool,
    pub(super) saver: Saver,
}

impl<H: Handle> Shelf<H> {
    pub(super) fn new(outbox: Outbox) -> Self {
        Self {
            documents: BTreeMap::new(),
            queues: Default::default(),
            changed: BTreeSet::new(),
            outbox,
        }
    }

    pub(super) fn len(&self, queue: Queue) -> usize {
        self.queues[queue as usize].len()
    }

    pub(super) fn first(&self, queue: Queue) -> Option<(u64, Name)> {
        self.queues[queue as usize].first().cloned()
    }

    pub(super) fn with_channel(&self, channel: u64) -> Option<Name> {
        let mut from = self.queues[Queue::Channel as usize].range((channel, Name::default())..);
        let (found, name) = from.next()?;
        (*found == channel).then(|| Name::clone(name))
    }

    /// Adds a document in place of any other with its name.
    pub(super) fn insert(&mut self, name: &str, handle: H, care: Care) {
        self.remove(name);
        let kept = Kept {
            revision: handle.with(|it| it.revision()),
            handle,
            care,
            keys: Keys::default(),
            edits: 0,
            edited_ms: self.outbox.now_ms,
        };
        self.documents.insert(name.into(), kept);
        self.visit(name, |_, _, _| ());
    }

    pub(super) fn remove(&mut self, name: &str) {
        let Some((name, kept)) = self.documents.remove_entry(name) else {
            return;
        };
        let outbox = &mut self.outbox;
        kept.handle
            .with(|it| it.link.close(Stage::Closed, None, outbox));
        self.file(&name, kept.keys, Keys::default());
        self.changed.insert(name);
    }

    /// Calls `access` with a document, and then does whatever is due for that document. Drops the
    /// document if nobody uses it and its edits are safe.
    pub(super) fn visit<R>(
        &mut self,
        name: &str,
        access: impl FnOnce(&mut Synced<dyn Syncable>, &mut Care, &mut Outbox) -> R,
    ) -> Option<R> {
        let name = Name::clone(self.documents.get_key_value(name)?.0);
        let kept = self.documents.get_mut(&name)?;
        let outbox = &mut self.outbox;
        let (result, keys, is_done) = kept.handle.with(|it| {
            let result = access(it, &mut kept.care, outbox);
            it.advance(outbox);
            kept.care.saver.observe(it, outbox.now_ms);
            if mem::replace(&mut kept.revision, it.revision()) != kept.revision {
                self.changed.insert(Name::clone(&name));
            }
            if mem::replace(&mut kept.edits, it.edit_count()) != kept.edits {
                kept.edited_ms = outbox.now_ms;
            }
            let keys = keys_of(it, &kept.care, kept.edited_ms);
            (result, keys, kept.care.is_done(it))
        });
        let before = mem::replace(&mut kept.keys, keys);
        self.file(&name, before, keys);
        if is_done {
            self.remove(&name);
        }
        Some(result)
    }

    pub(super) fn visit_all(&mut self, access: impl Fn(&mut Synced<dyn Syncable>, &mut Care)) {
        let names: Vec<Name> = self.documents.keys().cloned().collect();
        for name in names {
            self.visit(&name, |it, care, _| access(it, care));
        }
    }

    fn file(&mut self, name: &Name, before: Keys, after: Keys) {
        for (queue, (before, after)) in self.queues.iter_mut().zip(before.into_iter().zip(after)) {
            if before == after {
                continue;
            }
            if let Some(key) = before {
                queue.remove(&(key, Name::clone(name)));
            }
            if let Some(key) = after {
                queue.insert((key, Name::clone(name)));
            }
        }
    }
}

impl Care {
    fn is_done(&self, document: &Synced<dyn Syncable>) -> bool {
        // A withheld copy can go no further until the application opens it.
        let is_over = document.is_finished() || (self.is_upload && document.link.is_withheld);
        self.users == 0 && is_over && self.saver.allows_release()
    }
}

fn keys_of(document: &Synced<dyn Syncable>, care: &Care, edited_ms: u64) -> Keys {
    let link = &document.link;
    let has_work = document.has_work();
    let mut keys = Keys::default();
    let mut set = |queue: Queue, holds: bool, key: u64| keys[queue as usize] = holds.then_some(key);
    let rank = u64::from(!has_work);
    set(Queue::Closed, link.stage == Stage::Closed, rank);
    set(Queue::Queued, link.stage == Stage::Queued, rank);
    set(Queue::Parked, link.stage == Stage::Parked, rank);
    set(Queue::Channel, link.has_channel, link.channel);
    let is_opening = link.stage == Stage::Opening;
    let is_awaited = is_opening || (link.is_open() && !link.unconfirmed.is_empty());
    set(Queue::Opening, is_opening, 0);
    set(Queue::Awaited, is_awaited, 0);
    set(Queue::Idle, link.is_open() && !has_work, edited_ms);
    // An upload that has failed keeps trying, and lets the others go first.
    let has_failed = link.failures > 0 || matches!(link.stage, Stage::Ended { .. });
    let is_uploading = care.is_upload && !has_failed && !document.is_stored();
    set(Queue::Uploading, is_uploading, 0);
    keys[Queue::Unsaved as usize] = care.saver.urgency(document.is_stored());
    keys[Queue::Timer as usize] = link.deadline().into_iter().chain(care.saver.retry_ms).min();
    keys
}
