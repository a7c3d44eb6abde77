//! The checks of a state or delta from elsewhere, which a handle and a node's cache share.

use super::DocumentError;
use crate::causal::{Causal, Crdt, Dot, Knows as _};

pub(crate) fn valid<T: Crdt>(delta: Causal<T>) -> Result<Causal<T>, DocumentError> {
    delta.validate()?;
    Ok(delta)
}

/// Returns a dot with two values. A delta of new events needs no pass over `state`.
pub(crate) fn conflict<T: Crdt>(state: &Causal<T>, delta: &Causal<T>) -> Option<Dot> {
    let repeats = delta.dot_ranges().any(|it| state.context().knows_any(it));
    repeats.then(|| state.conflict(delta)).flatten()
}
