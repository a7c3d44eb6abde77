//! Checks the laws for a composed type, with operations that its parts generate.

use alloc::format;
use alloc::string::String;
use core::fmt::{Debug, Display};
use core::hash::Hash;

use super::shrink::shrinking;
use super::{Choice, Choices, Generate, History};
use super::{LawViolation, Sample, Script, Subject, check_script};
use crate::causal::{Causal, CausalReplica, DotFun, DotSet, Edit, ObjectId, ReplicaId};
use crate::clock::Timestamp;
use crate::counter::{ResettableCounter, TotalWinsCounter};
use crate::flag::{DisableWinsFlag, EnableWinsFlag};
use crate::float::Float;
use crate::map::{DotMap, Optional, RecordMap};
use crate::register::{MvCell, Register, Siblings};
use crate::set::{AddWinsSet, RemoveWinsSet};

/// Checks the lattice, delta and convergence laws for `T` on 64 fixed [`Script`]s (sequences of
/// changes and message deliveries) of 24 steps each.
///
/// ```
/// use crdt::{AddWinsSet, OrMap};
///
/// crdt::laws::check::<OrMap<String, AddWinsSet<u8>>>()?;
/// # Ok::<(), crdt::laws::LawViolation>(())
/// ```
///
/// # Errors
/// A violated law, with a script from which no single step can be removed.
pub fn check<T: Generate>() -> Result<(), LawViolation> {
    (0..64).try_for_each(|seed| shrinking(&Script::from_seed(seed), &check_script::<Generated<T>>))
}

/// A ready-made test adapter ([`Subject`]) for any type that implements [`Generate`].
///
/// The adapter has no reference model of the values that readers should see, so it checks only the
/// lattice, delta and convergence laws.
#[derive(Debug)]
pub struct Generated<T>(CausalReplica<T>);

impl<T: Generate> Subject for Generated<T> {
    type State = Causal<T>;
    type Op = Choice;
    type Value = ();

    fn new(replica: ReplicaId) -> Self {
        Self(CausalReplica::new(ObjectId(1), replica))
    }

    fn state(&self) -> &Causal<T> {
        self.0.state()
    }

    fn join(&mut self, other: &Causal<T>) -> bool {
        // A rejected join changes nothing, which the harness reports as a violated law.
        self.0.join(other).unwrap_or(false)
    }

    fn op(choice: Choice) -> Choice {
        choice
    }

    fn apply(&mut self, choice: &Choice) -> Causal<T> {
        self.0.change(|edit| change(edit, *choice))
    }

    fn value(_: &Causal<T>) {}

    fn expected(_: &History<'_, Choice>) {}

    #[cfg(feature = "documents")]
    fn check_state(state: &Causal<T>) -> Result<(), LawViolation> {
        match crate::causal::inspect::find_violation(state.store()) {
            None => Ok(()),
            Some((law, states)) => Err(LawViolation::new(law, states)),
        }
    }
}

/// Makes the change that `choice` selects.
pub(super) fn change<T: Generate>(edit: &mut Edit<'_, T>, choice: Choice) {
    let mut choices = Choices::new(choice.number().into());
    // Some changes have several operations, because later ones must also update the delta.
    let operations = [1, 1, 2, 3][choices.pick(4)];
    (0..operations).for_each(|_| T::generate(edit, &mut choices));
}

impl Sample for Float {
    fn sample(choices: &mut Choices) -> Self {
        Self([-0.0, 0.0, 1.5, f64::NAN][choices.pick(4)])
    }

    fn literal(value: &Self) -> Option<String> {
        if value.0.is_nan() {
            return Some("crdt::Float(f64::NAN)".into());
        }
        Some(format!("crdt::Float({:?})", value.0))
    }
}

impl Generate for DotSet {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(3) {
            0 => edit.clear(),
            _ => edit.replace(),
        }
    }
}

impl Generate for EnableWinsFlag {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(2) {
            0 => edit.disable(),
            _ => edit.enable(),
        }
    }
}

impl Generate for DisableWinsFlag {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(2) {
            0 => edit.disable(),
            _ => edit.enable(),
        }
    }
}

impl Generate for ResettableCounter {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(4) {
            0 => edit.reset(),
            _ => edit.add(i64::sample(choices)),
        }
    }
}

impl<V: Sample + Clone + Ord + Debug + Hash> Generate for DotFun<V> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(4) {
            0 => edit.clear(),
            1 => edit.add(V::sample(choices)),
            _ => edit.replace(V::sample(choices)),
        }
    }
}

impl<V: Sample + Clone + Ord + Debug + Hash> Generate for MvCell<V> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(4) {
            0 => edit.unset(),
            _ => edit.set(V::sample(choices)),
        }
    }
}

impl<V: Sample + Clone + Ord + Debug + Hash> Generate for Siblings<V> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(4) {
            0 => edit.remove(),
            _ => {
                let _ = edit.put(V::sample(choices), usize::MAX);
            }
        }
    }
}

impl<E: Sample + Clone + Eq + Debug + Hash> Generate for AddWinsSet<E> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(8) {
            0 => edit.clear(),
            1..=3 => edit.remove(&E::sample(choices)),
            _ => edit.add(E::sample(choices)),
        }
    }
}

impl<E: Sample + Clone + Ord + Debug + Hash> Generate for RemoveWinsSet<E> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(8) {
            0 => edit.clear(),
            1..=3 => edit.remove(E::sample(choices)),
            _ => edit.add(E::sample(choices)),
        }
    }
}

impl<K, S> Generate for DotMap<K, S>
where
    K: Sample + Clone + Ord + Debug + Display + Hash,
    S: Generate,
{
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let key = K::sample(choices);
        match choices.pick(5) {
            0 => edit.remove(&key),
            _ => edit.update(key, |value| S::generate(value, choices)),
        }
    }
}

impl<A: Generate, B: Generate> Generate for (A, B) {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(2) {
            0 => A::generate(&mut edit.first(), choices),
            _ => B::generate(&mut edit.second(), choices),
        }
    }
}

impl<T: Sample + Clone + Ord + Debug + Hash> Generate for Register<T> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(5) {
            0 => edit.clear(),
            1 => edit.set_at(Timestamp(u64::sample(choices)), T::sample(choices)),
            _ => edit.set(T::sample(choices)),
        }
    }
}

impl Generate for TotalWinsCounter {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(4) {
            0 => edit.reset(),
            _ => edit.add(i64::sample(choices)),
        }
    }
}

impl<T: Generate> Generate for Optional<T> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        match choices.pick(6) {
            0 => edit.remove(),
            1 => edit.update(|_| ()),
            _ => edit.update(|value| T::generate(value, choices)),
        }
    }
}

impl<K: Sample + Ord + Clone + Debug + Display + Hash, T: Generate> Generate for RecordMap<K, T> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let key = K::sample(choices);
        (edit.entries()).update(key, |entry| Optional::generate(entry, choices));
    }
}
