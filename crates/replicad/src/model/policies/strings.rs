//! Strings: the last writer wins, or all concurrent ones are kept.

use bytes::Bytes;
use crdt::MvCell;
use crdt::causal::{CausalContext, Cell as _};
use crdt::store::LwwCell;
use replica::api::{Floor, LwwWrite, SiblingWrite};
use replica::policies::register::{Register, RegisterCell, RegisterWrite, Step};
use replica::{Command, Lww, MultiValue};
use std::sync::Arc;

use super::{StorePolicy, StringPolicy, string_kinds};
use crate::backpressure::share::Share;
use crate::model::store::{ConflictPolicy, Kinds, Operation, Space, StoreAnswer};

impl StorePolicy for Register {
    const SPACE: Space = Space::Strings;

    fn write(operation: Operation) -> Option<RegisterWrite> {
        Lww::write(operation).map(RegisterWrite::from)
    }

    fn read_answer(cell: RegisterCell, seen: Floor, stable: Arc<CausalContext>) -> StoreAnswer {
        StoreAnswer::Values {
            values: cell.value().cloned().into_iter().collect(),
            timestamp: cell.timestamp(),
            seen,
            stable,
            share: Share::default(),
        }
    }

    fn kinds(cell: &RegisterCell) -> Kinds {
        string_kinds(cell.is_visible())
    }
}

impl StringPolicy for Register {
    fn serves(conflict: ConflictPolicy) -> bool {
        Lww::serves(conflict)
    }

    fn execute_steps(key: Bytes, steps: Vec<Step>) -> Option<Command<RegisterWrite>> {
        Some(RegisterWrite::Steps(steps).into_command(key))
    }
}

impl StorePolicy for Lww {
    const SPACE: Space = Space::Strings;

    fn write(operation: Operation) -> Option<LwwWrite> {
        let (value, timestamp) = match operation {
            Operation::Put { value, timestamp } => (Some(value), timestamp),
            Operation::Delete { timestamp } => (None, timestamp),
            _ => return None,
        };
        Some(LwwWrite { value, timestamp })
    }

    fn read_answer(cell: LwwCell<Bytes>, seen: Floor, stable: Arc<CausalContext>) -> StoreAnswer {
        StoreAnswer::Values {
            values: cell.value().cloned().into_iter().collect(),
            timestamp: cell.timestamp(),
            seen,
            stable,
            share: Share::default(),
        }
    }

    fn kinds(cell: &LwwCell<Bytes>) -> Kinds {
        string_kinds(cell.is_visible())
    }
}

impl StringPolicy for Lww {
    fn serves(conflict: ConflictPolicy) -> bool {
        conflict != ConflictPolicy::Siblings
    }
}

impl StorePolicy for MultiValue {
    const SPACE: Space = Space::Strings;

    /// A timestamp has no meaning here and is left out; the front end refuses one.
    fn write(operation: Operation) -> Option<SiblingWrite> {
        match operation {
            Operation::Put { value, .. } => Some(SiblingWrite::Put(value)),
            Operation::Delete { .. } => Some(SiblingWrite::Delete),
            _ => None,
        }
    }

    fn read_answer(cell: MvCell<Bytes>, seen: Floor, stable: Arc<CausalContext>) -> StoreAnswer {
        StoreAnswer::Values {
            values: cell.values().cloned().collect(),
            timestamp: None,
            seen,
            stable,
            share: Share::default(),
        }
    }

    fn kinds(cell: &MvCell<Bytes>) -> Kinds {
        string_kinds(cell.is_visible())
    }
}

impl StringPolicy for MultiValue {
    fn serves(conflict: ConflictPolicy) -> bool {
        conflict == ConflictPolicy::Siblings
    }
}
