//! The hash of a record: fields that can be written and incremented.

use bytes::Bytes;
use crdt::{DotFun, DotMap, Edit};
use serde::{Deserialize, Serialize};

use super::RecordError;
use crate::model::policies::MEMBER_BYTES;

/// The fields of a hash, in ascending order.
pub(super) type Hash = DotMap<Bytes, Field>;

/// The concurrent entries of one field. A writer replaces its own entry, so it has at most one.
///
/// The entry with the greatest [`Base`] wins. The field's value is that base, plus the increments
/// of all entries with the same base.
pub(super) type Field = DotFun<Entry>;

/// One writer's contribution to a [`Field`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Entry {
    base: Base,
    /// The sum of the writer's increments since the base was written.
    added: i128,
}

/// A written value. A field that was created by an increment has `"0"` from the time zero.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct Base {
    unix_ms: u64,
    value: Bytes,
}

/// Returns the value of a field. A sum beyond 64 bits is clamped.
pub(super) fn value(field: &Field) -> Bytes {
    let base = base(field);
    let entries = field.values().filter(|entry| entry.base == base);
    let added = entries.fold(0, |sum: i128, entry| sum.saturating_add(entry.added));
    match (added != 0).then(|| integer(&base.value)).flatten() {
        Some(start) => {
            let sum = added.saturating_add(start.into());
            sum.clamp(i64::MIN.into(), i64::MAX.into())
                .to_string()
                .into()
        }
        None => base.value,
    }
}

/// Returns the value that the field `name` would have after adding `by`.
pub(super) fn sum(hash: &Hash, name: &Bytes, by: i64) -> Result<i64, RecordError> {
    let current = hash.get(name).map_or(Some(0), |it| integer(&value(it)));
    let sum = current.ok_or(RecordError::NotAnInteger)?.checked_add(by);
    sum.ok_or(RecordError::Overflow)
}

/// Writes a field, and returns whether the field is new.
pub(super) fn set(hash: &mut Edit<'_, Hash>, name: &Bytes, value: &Bytes, unix_ms: u64) -> bool {
    hash.update(name.clone(), |field| {
        let (is_new, value) = (field.is_empty(), value.clone());
        let base = Base { unix_ms, value };
        field.replace(Entry { base, added: 0 });
        is_new
    })
}

/// Adds to a field. The caller has checked the [`sum`].
pub(super) fn add(hash: &mut Edit<'_, Hash>, name: &Bytes, by: i64) {
    hash.update(name.clone(), |edit| {
        let (base, mut added) = (base(edit), i128::from(by));
        let (field, delta, events) = edit.parts();
        let writer = events.next_dot().replica;
        let mut others = Vec::new();
        for (dot, entry) in field.iter() {
            if dot.replica != writer {
                others.push((dot, entry.clone()));
                continue;
            }
            events.supersede(dot);
            if entry.base == base {
                added = added.saturating_add(entry.added);
            }
        }
        (*field, *delta) = (others.into_iter().collect(), Field::default());
        edit.add(Entry { base, added });
    });
}

/// Returns the approximate size of a hash in a message, in bytes.
pub(super) fn weight(hash: &Hash) -> usize {
    let of_entry = |entry: &Entry| entry.base.value.len() + 2 * MEMBER_BYTES;
    let of_field = |field: &Field| field.values().map(of_entry).sum::<usize>();
    hash.iter()
        .map(|(name, it)| name.len() + of_field(it))
        .sum()
}

fn base(field: &Field) -> Base {
    let winner = field.values().map(|entry| &entry.base).max();
    winner.cloned().unwrap_or(Base {
        unix_ms: 0,
        value: Bytes::from_static(b"0"),
    })
}

/// Parses an integer as Redis does: without a plus sign, leading zeros or spaces.
fn integer(text: &[u8]) -> Option<i64> {
    let number: i64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == text).then_some(number)
}
