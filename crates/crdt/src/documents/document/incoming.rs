//! The checks of a state or delta from elsewhere, which a handle and a node's cache share.

use super::DocumentError;
use crate::causal::search::joined_ranges;
use crate::causal::{Causal, Crdt, Dot, Knows as _};

pub(crate) fn valid<T: Crdt>(delta: Causal<T>) -> Result<Causal<T>, DocumentError> {
    delta.validate()?;
    Ok(delta)
}

/// Returns a dot with two values. A delta of new events needs no pass over `state`.
pub(crate) fn conflict<T: Crdt>(state: &Causal<T>, delta: &Causal<T>) -> Option<Dot> {
    let repeats = joined_ranges(delta.store())
        .iter()
        .any(|range| state.context().knows_any(*range));
    repeats.then(|| state.conflict(delta)).flatten()
}
