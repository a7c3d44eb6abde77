//! The laws of saved versions: restoring and comparing.

use alloc::vec::Vec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::document::{Stored, required};
use super::generate::change;
use super::run::Checked;
use super::shrink::shrinking_steps;
use super::violation::Inputs;
use super::{Choice, Generate, LawViolation, Script, Step, check_equal};
use crate::causal::ObjectId;
use crate::causal::inspect::{Inspection, inspect};
use crate::clock::Timestamp;
use crate::codec::Shape;
use crate::document::Document;
use crate::document::versions::with_merged_fields;
use crate::sequence::Unit;
use crate::traits::undo::live;
use crate::undo::{History, Undo};
use crate::view::View;

const RESTORE: &str = "a restore gives the view of the version";
const UNDO: &str = "undo and redo of a restore revisit the earlier views";
const COMPARE: &str = "patches turn the view of one version into that of another";
const DELTA: &str = "the deltas of restores add up to the state";

/// Checks that [`Document::restore_version`] and [`Document::patches_to`] work for `T`.
///
/// The function runs 32 fixed [`Script`]s, and saves a version after each change. A delivery in a
/// script restores the version of that change. These laws hold after changes by any replica:
///
/// - The view after a restore equals the version's view, except in [`Merged`](crate::Merged) fields.
/// - Undo and redo of the restore revisit the two views. This is not checked while edits that
///   outlived the removal of their text or list are out of place, because a restore places them.
/// - The patches between the version and the document turn each view into the other.
///
/// ```
/// crdt::laws::check_versions::<crdt::RecordList<crdt::TotalWinsCounter>>()?;
/// # Ok::<(), crdt::laws::LawViolation>(())
/// ```
///
/// # Errors
/// A violated law, with a script from which no single step can be removed.
pub fn check_versions<T>() -> Result<(), LawViolation>
where
    T: Generate + View + Undo + Shape + Serialize + DeserializeOwned,
{
    (0..32).try_for_each(|seed| check_versions_script::<T>(&Script::from_seed(seed)))
}

/// Checks the laws of [`check_versions`] on one script from proptest, quickcheck or a fuzzer.
///
/// # Errors
/// A violated law, with a script from which no single step can be removed.
pub fn check_versions_script<T>(script: &Script) -> Result<(), LawViolation>
where
    T: Generate + View + Undo + Shape + Serialize + DeserializeOwned,
{
    shrinking_steps(script, |script| {
        let mut devices = Vec::from_iter((0..script.replicas).map(device::<T>));
        let mut versions = Vec::new();
        for step in &script.steps {
            match *step {
                Step::Change { at, what, which } => {
                    let device = &mut devices[usize::from(at)];
                    let time = Timestamp(0);
                    device.change(|edit| change(edit, Choice { what, which, time }));
                    versions.push(required(RESTORE, device.save())?);
                }
                Step::Join { from, to } => {
                    let file = required(RESTORE, devices[usize::from(from)].save())?;
                    required(RESTORE, devices[usize::from(to)].merge(&file))?;
                }
                Step::Deliver { delta, to } => {
                    let undoes = (usize::from(delta) + versions.len()) % 2 == 0;
                    let version = &versions[usize::from(delta)];
                    check_restore(&mut devices[usize::from(to)], version, undoes)?;
                }
            }
        }
        Ok(())
    })
}

/// Creates a document whose writer is as far from the others as random IDs are.
pub(super) fn device<T: Stored>(index: u8) -> Document<T> {
    Document::<T>::new_with_random(ObjectId(1), (u64::from(index) + 1) << 56)
}

/// Compares two views, except for their `Merged` fields.
pub(super) fn check_view<T: View + Shape>(law: &'static str, found: &T, expected: &T) -> Checked {
    let view = required(law, found.to_json())?;
    let wanted = required(law, with_merged_fields(expected.clone(), found).to_json())?;
    let states: &Inputs<'_> = &[("state", found), ("expected state", expected)];
    check_equal(law, states, ("view", &view), ("expected view", &wanted))
}

fn check_restore<T: Undo + Stored>(
    device: &mut Document<T>,
    bytes: &[u8],
    undoes: bool,
) -> Checked {
    let version = required(RESTORE, Document::<T>::open_with_random(bytes, 0))?;
    for [from, to] in [[&version, &*device], [&*device, &version]] {
        let patches = required(COMPARE, from.patches_to(to, Unit::Char))?;
        let mut view = required(COMPARE, from.to_json())?;
        let patched = patches.iter().try_for_each(|patch| patch.apply(&mut view));
        let patched = ("patched view", &patched.map(|()| view));
        check_equal(
            COMPARE,
            &[("patches", &patches)],
            patched,
            ("other view", &to.to_json()),
        )?;
    }
    required(RESTORE, device.merge(bytes))?;
    let before = T::clone(device);
    let mut history = History::of(device);
    required(RESTORE, history.restore_version(device, bytes))?;
    check_view::<T>(RESTORE, device, &version)?;
    let has_orphans = |it: &T| !inspect(it, &live(it), Inspection::Orphans).is_empty();
    if undoes && !has_orphans(&before) && !has_orphans(&version) {
        history.undo(device);
        check_view::<T>(UNDO, device, &before)?;
        history.redo(device);
        check_view::<T>(UNDO, device, &version)?;
    }
    let joined = ("join(before, deltas)", &history.seen.state);
    check_equal(DELTA, &[], joined, ("state", device.replica.state()))
}
