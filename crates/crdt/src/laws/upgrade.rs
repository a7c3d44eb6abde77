//! The laws of two versions of one type.

use alloc::format;
use alloc::vec::Vec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::document::{Stored, required};
use super::generate::change;
use super::run::Checked;
use super::shrink::shrinking_steps;
use super::versions::{check_view, device};
use super::{Choice, Choices, Generate, LawViolation, Script, Step, check_equal};
use crate::causal::inspect::{Rewriter, find_changed_by_rewrite, find_unknown};
use crate::causal::{Causal, Crdt, Paths};
use crate::clock::Timestamp;
use crate::codec::Shape;
use crate::codec::budget::Budget;
use crate::codec::compact::{self, Tables};
use crate::document::Document;
use crate::lattice::{Difference as _, Lattice as _};
use crate::traits::sample::WIDE;
use crate::traits::undo::REISSUE_OFFSET;
use crate::undo::{History, Undo};
use crate::view::View;

const OLD_READS: &str = "the old version reads what the new version writes";
const NEW_READS: &str = "the new version reads what the old version writes";
const RELAY: &str = "changes that pass through the old version stay the same";
const UNDO: &str = "an undo in the old version restores the added fields";

/// The changes with which each version tries to reach all of its fields.
const PROBES: u16 = 2_000;

/// Further changes with values from the whole range of each type. Each starts from an empty
/// document, so that the application's sums do not overflow.
const WIDE_PROBES: u16 = 1_000;

/// Checks that programs with the types `Old` and `New` can edit one document. Run it before you
/// release `New`, against each version that is still in use.
///
/// The function makes 3,000 random changes in each version, and runs 32 fixed [`Script`]s in which
/// every second replica is old. It checks that:
///
/// - Each version reads what the other writes. This rejects a renamed or removed field, a changed
///   type, a wider integer, a new field without `#[crdt(added)]`, and an old struct without an
///   `Unknown` field.
/// - Changes that pass through old replicas give the same state as direct delivery.
/// - An undo in the old version restores the added fields.
/// - An `update` of a `Merged` field neither changes nor doubles the other version's data.
///
/// [`check_template_upgrade`](super::check_template_upgrade) checks the templates.
///
/// ```
/// use crdt::{Crdt, Text, Unknown};
///
/// #[derive(Crdt)]
/// #[crdt(rename = "Card")]
/// struct Released { title: Text, rest: Unknown }
///
/// #[derive(Crdt)]
/// struct Card { heading: Text, rest: Unknown }
///
/// let violation = crdt::laws::check_upgrade::<Released, Card>().unwrap_err();
/// assert!(violation.to_string().contains("`Card` has no field \"title\""));
/// ```
///
/// # Errors
/// A violated law. If the change of the schema is not safe, the error names the field.
pub fn check_upgrade<Old, New>() -> Result<(), LawViolation>
where
    Old: Generate + View + Undo + Shape + Serialize + DeserializeOwned,
    New: Generate + View + Shape + Serialize + DeserializeOwned,
{
    probe::<Old>(|delta| {
        check_rewrite(delta.store(), upgrade::<New>(delta)?.store(), Rewriter::New)
    })?;
    probe::<New>(|delta| {
        let old = convert::<Old>(OLD_READS, delta)?;
        recode::<New>(UNDO, &old.store().reissued(REISSUE_OFFSET))?;
        check_rewrite(delta.store(), old.store(), Rewriter::Old)?;
        let relayed = upgrade(&old)?;
        check_equal(RELAY, &[], ("relayed", &relayed), ("sent", delta))
    })?;
    (0..32).try_for_each(|seed| check_upgrade_script::<Old, New>(&Script::from_seed(seed)))
}

/// Checks the laws of [`check_upgrade`] on one script from proptest, quickcheck or a fuzzer.
///
/// # Errors
/// A violated law, with a script from which no single step can be removed.
pub fn check_upgrade_script<Old, New>(script: &Script) -> Result<(), LawViolation>
where
    Old: Generate + View + Undo + Shape + Serialize + DeserializeOwned,
    New: Generate + View + Shape + Serialize + DeserializeOwned,
{
    shrinking_steps(script, |script| {
        let mut replicas = Vec::from_iter((0..script.replicas).map(Replica::<Old, New>::new));
        let mut changes = Vec::new();
        let mut has_undone = false;
        for step in &script.steps {
            match *step {
                Step::Change { at, what, which } => {
                    let replica = &mut replicas[usize::from(at)];
                    let time = Timestamp(0);
                    replica.change(Choice { what, which, time }, &mut has_undone)?;
                    changes.push(replica.send()?);
                }
                Step::Join { from, to } => {
                    let sent = replicas[usize::from(from)].send()?;
                    replicas[usize::from(to)].receive(&sent, true)?;
                }
                Step::Deliver { delta, to } => {
                    replicas[usize::from(to)].receive(&changes[usize::from(delta)], false)?;
                }
            }
        }
        Ok(())
    })
}

/// A replica of the new version that gets all changes directly, and the old one that it stands for.
struct Replica<Old, New> {
    new: Document<New>,
    old: Option<Document<Old>>,
}

impl<Old: Generate + Undo + Stored, New: Generate + Stored> Replica<Old, New> {
    fn new(index: u8) -> Self {
        Self {
            new: device(2 * index),
            old: index.is_multiple_of(2).then(|| device(2 * index + 1)),
        }
    }

    fn change(&mut self, choice: Choice, has_undone: &mut bool) -> Checked {
        let Some(old) = &mut self.old else {
            self.new.change(|edit| change(edit, choice));
            return Ok(());
        };
        let before = old.replica.state().clone();
        let mut history = History::of(old);
        history.change(old, |edit| change(edit, choice));
        let removed = before.unknown_to(old.replica.state().digest().live());
        if choice.which.is_multiple_of(2) && find_unknown(&removed, before.context()).is_some() {
            history.undo(old);
            // A second undo may revert a move in an added list that was concurrent with the first.
            if !*has_undone {
                check_view::<New>(
                    UNDO,
                    upgrade::<New>(old.replica.state())?.store(),
                    &self.new,
                )?;
            }
            *has_undone = true;
        }
        let delta = upgrade(&old.replica.state().difference(&before))?;
        required(NEW_READS, self.new.join(None, &delta, None))?;
        self.check()
    }

    fn send(&self) -> Checked<(Causal<Old>, Causal<New>)> {
        let new = self.new.replica.state().clone();
        match &self.old {
            Some(old) => Ok((old.replica.state().clone(), new)),
            None => Ok((convert(OLD_READS, &new)?, new)),
        }
    }

    /// Joins a whole state, or only the part of it that this replica lacks.
    fn receive(&mut self, sent: &(Causal<Old>, Causal<New>), is_whole: bool) -> Checked {
        let mut relayed = sent.0.clone();
        if !is_whole {
            relayed = relayed.delta_since(&self.new.replica.state().digest());
        }
        let joined = self.new.replica.state().clone().joined(&upgrade(&relayed)?);
        required(NEW_READS, self.new.join(None, &sent.1, None))?;
        if let Some(old) = &mut self.old {
            required(
                OLD_READS,
                old.join(None, &convert(OLD_READS, &relayed)?, None),
            )?;
        }
        check_equal(
            RELAY,
            &[],
            ("relayed", &joined),
            ("direct", self.new.replica.state()),
        )?;
        self.check()
    }

    fn check(&self) -> Checked {
        let Some(old) = &self.old else {
            return Ok(());
        };
        let upgraded = ("upgraded", &upgrade(old.replica.state())?);
        check_equal(RELAY, &[], upgraded, ("direct", self.new.replica.state()))
    }
}

/// Checks the deltas of random changes, and adds the changed paths to a violation.
fn probe<T: Generate + Stored>(check: fn(&Causal<T>) -> Checked) -> Checked {
    let mut document = device::<T>(0);
    for seed in 0..PROBES + WIDE_PROBES {
        if seed.is_multiple_of(50) || seed >= PROBES {
            document = device(0);
        }
        let choices = &mut match seed.to_be_bytes() {
            [what, which] if seed >= PROBES => Choices::of_change(what | WIDE, which),
            _ => Choices::new(seed.into()),
        };
        let delta = document.replica.change(|edit| T::generate(edit, choices));
        check(&delta).map_err(|mut violation| {
            let mut paths = Paths::default();
            delta.locate(delta.context(), &mut paths);
            let path = paths.into_vec().pop().unwrap_or_default();
            violation.states += &format!("\n  after an edit of \"{path}\"");
            if violation.law == OLD_READS && seed < PROBES {
                violation.states += "\n  a new field or variant needs `#[crdt(added)]`, and the old \
                                     version of a struct needs an `Unknown` field";
            }
            violation
        })?;
    }
    Ok(())
}

fn check_rewrite(original: &impl Crdt, converted: &impl Crdt, rewriter: Rewriter) -> Checked {
    let changed = find_changed_by_rewrite(original, converted, rewriter);
    changed.map_or(Ok(()), |(law, states)| Err(LawViolation::new(law, states)))
}

fn upgrade<New: Crdt + Shape + DeserializeOwned>(
    old: &Causal<impl Shape + Serialize>,
) -> Checked<Causal<New>> {
    let new = convert::<New>(NEW_READS, old)?;
    required(
        NEW_READS,
        find_unknown(new.store(), new.context()).map_or(Ok(()), Err),
    )?;
    Ok(new)
}

/// Encodes a state, and decodes it as another type.
fn convert<To: Crdt + Shape + DeserializeOwned>(
    law: &'static str,
    state: &(impl Shape + Serialize),
) -> Checked<Causal<To>> {
    if shape_of_val(state) != Causal::<To>::SHAPE {
        let reason = "the two types have different stored names or parameters; keep the name of \
                      a struct with `#[crdt(rename = \"Name\")]`";
        return required(law, Err(reason));
    }
    recode(law, state)
}

fn recode<To: DeserializeOwned>(law: &'static str, state: &impl Serialize) -> Checked<To> {
    let mut bytes = Vec::new();
    required(law, compact::encode(state, &mut Tables::new(0), &mut bytes))?;
    required(
        law,
        compact::decode_embedded(&bytes, 0, &mut Budget::unlimited()),
    )
}

const fn shape_of_val<T: Shape>(_: &T) -> u32 {
    T::SHAPE
}
