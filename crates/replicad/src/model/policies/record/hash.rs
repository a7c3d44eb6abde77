//! The hash of a record: fields that can be written and incremented.
//!
//! A write wins over a concurrent increment, whereas the two add up in the library's `FieldMap`.

use bytes::Bytes;
use crdt::Edit;
use crdt::causal::{CausalContext, Dot, DotFun, DotStore as _};
use crdt::map::DotMap;
use serde::{Deserialize, Serialize};

use super::RecordError;
use crate::model::parse_integer;
use crate::model::policies::MEMBER_BYTES;

/// The fields of a hash, in ascending order.
pub(super) type Hash = DotMap<Bytes, Field>;

/// The concurrent entries of one field.
///
/// The greatest [`Base`] wins. The field's value is that base, plus the increments of all entries
/// with the same base.
///
/// A writer has up to three entries, in the order of their dots:
///
/// 1. Its *first* write or increment, which no later increment replaces.
/// 2. The *total* of its later increments.
/// 3. Its *latest* increment, on the base [`ZERO`]. If that base wins, the total leaves it out.
///
/// A total includes increments that a concurrent removal may have observed. Such a removal also
/// takes the first entry, or the entry with the total's base. The total then counts no longer, and
/// the latest increment remains. The entries of a field that no removal has touched add up to its
/// value without this rule.
pub(super) type Field = DotFun<Entry>;

/// One writer's contribution to a [`Field`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Entry {
    base: Base,
    /// The sum of some of the writer's increments.
    added: i128,
}

/// A written value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct Base {
    unix_ms: u64,
    value: Bytes,
}

/// The base of a field that was created by an increment.
const ZERO: Base = Base {
    unix_ms: 0,
    value: Bytes::from_static(b"0"),
};

/// The position of an entry among those of its writer. See [`Field`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    First,
    Total,
    Latest,
    /// A total whose first entry was removed. The latest increment is then the first entry.
    RemovedTotal,
}

/// Returns the value of a field. A sum beyond 64 bits is clamped.
pub(super) fn value(field: &Field) -> Bytes {
    let base = base(field);
    let added = added_to(&base, roles(field));
    match (added != 0).then(|| parse_integer(&base.value)).flatten() {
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
    let current = hash
        .get(name)
        .map_or(Some(0), |it| parse_integer(&value(it)));
    let sum = current.ok_or(RecordError::NotAnInteger)?.checked_add(by);
    sum.ok_or(RecordError::Overflow)
}

/// Writes a field, and returns whether the field is new.
pub(super) fn set(hash: &mut Edit<'_, Hash>, name: &Bytes, value: &Bytes, unix_ms: u64) -> bool {
    hash.update(name.clone(), |field| {
        let is_new = field.is_empty();
        let value = value.clone();
        let base = Base { unix_ms, value };
        field.replace(Entry { base, added: 0 });
        is_new
    })
}

/// Adds to a field. The caller has checked the [`sum`].
pub(super) fn add(hash: &mut Edit<'_, Hash>, name: &Bytes, by: i64) {
    hash.update(name.clone(), |edit| {
        let base = base(edit);
        let by = i128::from(by);
        let (field, delta, events) = edit.parts();
        let writer = events.next_dot().replica;
        let has_first = field.iter().any(|(dot, _)| dot.replica == writer);
        let replaced =
            || roles(field).filter(|(dot, _, role)| dot.replica == writer && *role != Role::First);
        let total = added_to(&base, replaced());
        let gone: CausalContext = replaced().map(|(dot, ..)| dot).collect();
        gone.dots().for_each(|dot| events.supersede(dot));
        *field = field.unknown_to(&gone);
        *delta = delta.unknown_to(&gone);
        let mut add = |base, added| {
            edit.add(Entry { base, added });
        };
        match (base == ZERO, has_first) {
            (true, false) => {}
            (true, true) => add(base, total),
            (false, true) => add(base, total.saturating_add(by)),
            (false, false) => {
                add(ZERO, 0);
                add(base, by);
            }
        }
        add(ZERO, by);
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
    let written = roles(field).filter(|(.., role)| *role == Role::First);
    let winner = written.map(|(_, entry, _)| &entry.base).max();
    winner.cloned().unwrap_or(ZERO)
}

/// Returns the sum of the increments among `entries` that apply to `base`.
fn added_to<'f>(base: &Base, entries: impl Iterator<Item = (Dot, &'f Entry, Role)>) -> i128 {
    let applied =
        entries.filter(|(_, entry, role)| entry.base == *base && *role != Role::RemovedTotal);
    applied.fold(0, |sum, (_, entry, _)| sum.saturating_add(entry.added))
}

fn roles(field: &Field) -> impl Iterator<Item = (Dot, &Entry, Role)> {
    field.iter().map(|(dot, entry)| {
        let of_writer = || field.dots().filter(|other| other.replica == dot.replica);
        let position = of_writer().take_while(|other| *other != dot).count();
        let role = match (position, of_writer().count()) {
            (1, 3) => Role::Total,
            (2, 3) => Role::Latest,
            (0, 2) => Role::RemovedTotal,
            _ => Role::First,
        };
        (dot, entry, role)
    })
}
