//! The laws of a type as a `Document`: saving, syncing, patches and undo.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::fmt::Display;
use core::marker::PhantomData;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::generate::change;
use super::run::{Checked, Driver, Run, Traits};
use super::shrink::{attempt, shrinking};
use super::{Choice, Choices, Event, Generate, Generated};
use super::{History, LawViolation, Script, check_equal, check_script};
use crate::causal::inspect::{Inspection, found_dots};
use crate::causal::{Causal, ObjectId, ReplicaId};
use crate::codec::Shape;
use crate::document::{Document, SavePoint};
use crate::lattice::Lattice as _;
use crate::sequence::Unit;
use crate::undo::{self, Undo};
use crate::view::{Observer, View};

const SAVING: &str = "saved bytes reopen";
const CHUNKS: &str = "chunks add up to the whole";
const SYNC: &str = "sync delivers the sender's state";
const PATCHES: &str = "patches turn the old view into the new view";
const UNDO: &str = "undo and redo revisit the earlier views";

/// The most round trips that a sync without losses may take.
const ROUND_TRIPS: usize = 8;

/// A type that a document can save and show. Public signatures spell out these bounds.
pub(super) trait Stored: View + Shape + Serialize + DeserializeOwned {}

impl<T: View + Shape + Serialize + DeserializeOwned> Stored for T {}

/// Checks the laws of [`check`](super::check), and that `T` works in a [`Document`].
///
/// The function runs 32 fixed [`Script`]s (sequences of changes and message deliveries). After each
/// step, it checks that:
///
/// - Saved bytes reopen as the same state.
/// - The concatenated incremental saves from [`Document::changes_since`] reopen as that state too.
/// - Sync messages deliver the sender's state.
/// - An [`Observer`]'s patches turn the old view into the new view.
/// - Without remote changes, [undo and redo](crate::undo) revisit the earlier views. Undo and
///   redo of an edit from before a remote change only have to obey the other laws. The views
///   leave out [`Merged`](crate::Merged) fields, whose edits are not undone.
/// - The merge function of each `Merged` field obeys the merge laws. A failure names the field.
///
/// ```
/// use crdt::{RecordList, Text};
///
/// crdt::laws::check_document::<RecordList<Text>>()?;
/// # Ok::<(), crdt::laws::LawViolation>(())
/// ```
///
/// # Errors
/// A violated law, with a script from which no single step can be removed.
pub fn check_document<T>() -> Result<(), LawViolation>
where
    T: Generate + View + Undo + Shape + Serialize + DeserializeOwned,
{
    (0..32).try_for_each(|seed| check_document_script::<T>(&Script::from_seed(seed)))
}

/// Checks the laws of [`check_document`] on one script from proptest, quickcheck or a fuzzer.
///
/// # Errors
/// A violated law, with a script from which no single step can be removed.
pub fn check_document_script<T>(script: &Script) -> Result<(), LawViolation>
where
    T: Generate + View + Undo + Shape + Serialize + DeserializeOwned,
{
    shrinking(script, &|script| {
        check_script::<Generated<T>>(script)?;
        attempt(&Devices::<T>(PhantomData), script)
    })
}

struct Devices<T>(PhantomData<T>);

/// A document with the file and the view that follow it.
struct Device<T> {
    document: Document<T>,
    file: Vec<u8>,
    saved: SavePoint,
    observer: Observer<T>,
    /// `None` before the first step.
    view: Option<Value>,
    /// The latest of the replica IDs that this device has used. No other device uses them.
    last_id: u64,
    /// `None` on every second device, until it reopens its file. Such a device records no steps.
    history: Option<undo::History<T>>,
    /// The view at each number of undoable steps, since the last remote change.
    views: BTreeMap<usize, Value>,
}

impl<T: Generate + Undo + Stored> Driver for Devices<T> {
    type Replica = Device<T>;
    type State = Causal<T>;
    type Delta = Causal<T>;
    type Op = Choice;

    fn traits(&self) -> Traits {
        Traits {
            reopens: true,
            ..Traits::default()
        }
    }

    fn replica(&self, ReplicaId(id): ReplicaId) -> Device<T> {
        let unit = [Unit::Char, Unit::Utf8, Unit::Utf16][id as usize % 3];
        let document = Document::<T>::new_with_random(ObjectId(1), id);
        Device {
            observer: Observer::new(&document, unit),
            history: (id % 2 == 1).then(|| undo::History::of(&document)),
            views: BTreeMap::new(),
            document,
            file: Vec::new(),
            saved: SavePoint::default(),
            view: None,
            last_id: id << 56,
        }
    }

    fn state(device: &Device<T>) -> &Causal<T> {
        device.document.replica.state()
    }

    fn op(&self, choice: Choice) -> Choice {
        choice
    }

    fn apply(&self, device: &mut Device<T>, event: &Event<Choice>) -> Checked<Causal<T>> {
        match device.history.take() {
            Some(mut history) => {
                device.change_and_undo(&mut history, event.op)?;
                device.history = Some(history);
            }
            None => device.document.change(|edit| change(edit, event.op)),
        }
        device.check()?;
        Ok(Self::state(device).clone())
    }

    fn receive(&self, device: &mut Device<T>, sent: &Causal<T>) -> Checked {
        device.views.clear();
        let expected = Self::state(device).clone().joined(sent);
        let mut sender = Document::<T>::new_with_random(ObjectId(1), device.next_id());
        required(SYNC, sender.join(None, sent, None))?;
        let mut ends = [&mut sender, &mut device.document];
        for _ in 0..2 * ROUND_TRIPS {
            if let Some(message) = required(SYNC, ends[0].sync_message("peer"))? {
                required(SYNC, ends[1].receive("peer", &message))?;
            }
            ends.reverse();
        }
        let after = ("state after sync", Self::state(device));
        check_equal(SYNC, &[], after, ("join(before, sent)", &expected))?;
        device.check()
    }

    fn deliver(&self, device: &mut Device<T>, sent: &Causal<T>) -> Checked {
        self.receive(device, sent)
    }

    fn reopen(&self, device: &mut Device<T>) -> Checked {
        let id = device.next_id();
        if device.file.is_empty() {
            device.file = required(SAVING, device.document.save())?;
        }
        device.document = required(CHUNKS, Document::<T>::open_with_random(&device.file, id))?;
        device.saved = required(CHUNKS, device.document.resume_saving(&device.file))?;
        device.history = Some(undo::History::of(&device.document));
        device.views.clear();
        device.check()
    }

    fn includes(&self, _: &Causal<T>, _: &Causal<T>, _: &Causal<T>) -> bool {
        true
    }

    fn check_value(&self, _: &Causal<T>, _: &History<'_, Choice>) -> Checked {
        Ok(())
    }

    fn finish(&self, run: &mut Run<'_, Self>) -> Checked {
        run.exchange_all()
    }
}

impl<T: Generate + Undo + Stored> Device<T> {
    const fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Records a change, and then undoes and redoes a few steps.
    fn change_and_undo(&mut self, history: &mut undo::History<T>, op: Choice) -> Checked {
        let mut choices = Choices::new(!u64::from(op.number()));
        self.check_revisited(history)?;
        match choices.pick(4) {
            0 => history.amend(&mut self.document, |edit| change(edit, op)),
            _ => history.change(&mut self.document, |edit| change(edit, op)),
        }
        self.views.retain(|steps, _| *steps < history.undo_len());
        self.check_revisited(history)?;
        let undos = [0, 1, 2, 6][choices.pick(4)];
        for step in 0..2 * undos - [0, 0, 1][choices.pick(3)] {
            if step < undos {
                history.undo(&mut self.document);
            } else {
                history.redo(&mut self.document);
            }
            // The law does not cover a step that precedes a remote change.
            if !self.views.contains_key(&history.undo_len()) {
                self.views.clear();
            }
            self.check_revisited(history)?;
            self.check_patches()?;
        }
        Ok(())
    }

    fn check_revisited(&mut self, history: &undo::History<T>) -> Checked {
        // The edits of `Merged` fields are not undone.
        let state = self.document.replica.state();
        let merged = found_dots(state.store(), state.context(), Inspection::Read);
        let view = if merged.is_empty() {
            self.document.to_json()
        } else {
            state.store().unknown_to(&merged).to_json()
        };
        let view = required(UNDO, view)?;
        let earlier = self.views.entry(history.undo_len());
        let earlier = earlier.or_insert_with(|| view.clone());
        check_equal(UNDO, &[], ("view", &view), ("earlier view", earlier))
    }

    /// Brings the file and the view up to date, and compares them with the document.
    fn check(&mut self) -> Checked {
        self.check_bytes(SAVING, &required(SAVING, self.document.save())?)?;
        self.check_chunks()?;
        self.check_patches()
    }

    fn check_chunks(&mut self) -> Checked {
        let chunk = self
            .document
            .changes_since(self.saved, self.file.len() as u64);
        if let Some(chunk) = required(CHUNKS, chunk)? {
            if chunk.is_whole {
                self.file.clear();
            }
            self.file.extend(chunk.bytes);
            self.saved = chunk.saved;
            self.check_bytes(CHUNKS, &self.file)?;
        }
        Ok(())
    }

    fn check_patches(&mut self) -> Checked {
        let old = self.view.take().map_or_else(|| T::default().to_json(), Ok);
        let old = required(PATCHES, old)?;
        let patches = required(PATCHES, self.observer.patches(&self.document))?;
        let view = self.view.insert(old.clone());
        let patched = patches.iter().try_for_each(|patch| patch.apply(view));
        check_equal(
            PATCHES,
            &[("old view", &old), ("patches", &patches)],
            ("patched view", &patched.map(|()| view.clone())),
            ("new view", &self.document.to_json()),
        )
    }

    fn check_bytes(&self, law: &'static str, bytes: &[u8]) -> Checked {
        let opened = required(law, Document::<T>::open_with_random(bytes, 0))?;
        let state = ("state", self.document.replica.state());
        check_equal(law, &[], ("open(bytes)", opened.replica.state()), state)
    }
}

/// Reports an error as a violation of `law`.
pub(super) fn required<V>(law: &'static str, result: Result<V, impl Display>) -> Checked<V> {
    result.map_err(|error| LawViolation::new(law, format!("  error: {error}")))
}
