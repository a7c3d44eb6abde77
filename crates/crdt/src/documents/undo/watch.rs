//! Collects patches as a history's copy of the state advances, so that they need no third copy.

use alloc::vec::Vec;
use core::mem;

use crate::causal::CausalContext;
use crate::traits::Unit;
use crate::traits::view::{Patch, Patches, View, ViewError};

/// The most patches that wait for their reader.
const MAX_PATCHES: usize = 10_000;

type Diff<T> = fn(&T, &T, &CausalContext, &mut Patches) -> Result<(), ViewError>;

pub(crate) struct Watch<T> {
    diff: Diff<T>,
    /// The patches since the reader's last call. `None` if the next call sets the whole view.
    pending: Option<Patches>,
}

impl<T: View> Watch<T> {
    pub(super) fn new() -> Self {
        Self {
            diff: T::diff,
            pending: None,
        }
    }

    /// Returns the patches that lead to `state`.
    pub(super) fn take(&mut self, state: &T, unit: Unit) -> Result<Vec<Patch>, ViewError> {
        let patches = match self.pending.take().filter(|it| it.unit == unit) {
            Some(pending) => pending,
            None => {
                let mut whole = Patches::new(unit);
                whole.set(state)?;
                whole
            }
        };
        Ok(mem::take(&mut self.pending.insert(patches).found))
    }
}

impl<T> Watch<T> {
    /// Notes the change from `old` to `new`. Without `dots`, the two states are unrelated.
    pub(super) fn note(&mut self, old: &T, new: &T, dots: Option<&CausalContext>) {
        let Some((mut pending, dots)) = self.pending.take().zip(dots) else {
            return;
        };
        let is_noted = dots.is_empty() || (self.diff)(new, old, dots, &mut pending).is_ok();
        if is_noted && pending.found.len() <= MAX_PATCHES {
            self.pending = Some(pending);
        }
    }

    /// Returns whether the change from `old` to `new` may change the view.
    pub(super) fn is_visible(&self, old: &T, new: &T, dots: &CausalContext) -> bool {
        let mut patches = Patches::new(Unit::Char);
        patches.has_places = false;
        (self.diff)(new, old, dots, &mut patches).is_err() || !patches.found.is_empty()
    }
}
