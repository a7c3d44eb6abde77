//! Stores large values in two pieces.
//!
//! redb gives a large entry a page of its own, whose size is a power of two, and always fills,
//! writes and reads the whole page. A 1 MiB value plus its key would take 2 MiB. A value that
//! exceeds such a size by less than half is therefore split. Its *head* fills the smaller page, and
//! the head's checksum marks it as incomplete. The *rest* is stored under the same key in a
//! companion table.

use redb::{ReadTransaction, TableError, WriteTransaction};

use super::changes::Change;
use super::dense;
use super::entry::{OpenTable, TableName};
use super::error::ReadError;
use super::record::{LAYOUT, note_layout};

/// The smallest page that a head fills. Below this size, a second entry costs more than it saves.
const LEAST_PAGE_BYTES: usize = 16 << 10;

/// The maximum overhead of a page beyond key and value: redb's header and lengths, and the
/// checksum.
const FRAME_BYTES: usize = 32;

/// Returns the length of a value's head, if splitting the value saves space.
fn head_bytes(key: usize, value: usize) -> Option<usize> {
    let around = key + FRAME_BYTES;
    let page = (around + value).next_power_of_two() / 2;
    let head = page.checked_sub(around)?;
    (page >= LEAST_PAGE_BYTES && around + (value - head) <= page / 2).then_some(head)
}

/// Writes the entries of a table of a partition.
pub(super) struct TableWriter<'t> {
    transaction: &'t WriteTransaction,
    name: &'t TableName,
    table: OpenTable<'t>,
    buffer: Vec<u8>,
}

impl<'t> TableWriter<'t> {
    pub(super) fn open(
        transaction: &'t WriteTransaction,
        name: &'t TableName,
    ) -> Result<Self, redb::Error> {
        if name.place() == Some(LAYOUT) {
            note_layout(transaction)?;
        }
        let table = transaction.open_table(name.definition())?;
        Ok(Self {
            transaction,
            name,
            table,
            buffer: Vec::new(),
        })
    }

    /// Applies changes that are in key order.
    pub(super) fn put_sorted(&mut self, changes: &[Change<'_>]) -> Result<(), redb::Error> {
        let done = dense::rewrite(&mut self.table, self.name, changes)?;
        let mut rest = changes[done..].iter();
        rest.try_for_each(|&(key, value)| self.put(key, value))
    }

    /// Sets the value of a key, or removes the key if `value` is `None`.
    pub(super) fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), redb::Error> {
        let cut = value.and_then(|value| Some(value.split_at(head_bytes(key.len(), value.len())?)));
        let replaced = match (cut, value) {
            (Some((head, _)), _) => self.table.insert(key, &*self.name.seal_head(key, head))?,
            (None, Some(value)) => {
                self.name.seal_into(key, value, &mut self.buffer);
                self.table.insert(key, &*self.buffer)?
            }
            (None, None) => self.table.remove(key)?,
        };
        let may_have_rest =
            replaced.is_some_and(|stored| stored.value().len() >= LEAST_PAGE_BYTES / 2);
        if cut.is_none() && !may_have_rest {
            return Ok(());
        }
        let name = self.name.of_rests();
        let mut rests = self.transaction.open_table(name.definition())?;
        match cut {
            Some((_, rest)) => rests.insert(key, &*name.seal(key, rest))?,
            None => rests.remove(key)?,
        };
        Ok(())
    }
}

/// Reads the rest of a split value and returns the whole value.
pub(super) fn with_rest(
    transaction: &ReadTransaction,
    name: &TableName,
    key: &[u8],
    head: &[u8],
) -> Result<Vec<u8>, ReadError> {
    let name = name.of_rests();
    let damaged = || {
        ReadError::Damaged(format!(
            "an entry is missing or altered in table {}",
            name.as_str()
        ))
    };
    let stored = match transaction.open_table(name.definition()) {
        Err(TableError::TableDoesNotExist(_)) => None,
        rests => rests?.get_owned(key)?,
    };
    let stored = stored.ok_or_else(damaged)?;
    let rest = name.open(key, stored.value()).ok_or_else(damaged)?;
    Ok([head, rest].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_split_only_if_that_saves_a_quarter_of_its_space() {
        let room = |key: usize, value: usize| (key + value + FRAME_BYTES).next_power_of_two();
        for key in [0, 16, 9_000, 64 << 10] {
            for value in (0..300_000).step_by(7) {
                let Some(head) = head_bytes(key, value) else {
                    continue;
                };
                assert!(
                    (LEAST_PAGE_BYTES / 2..value).contains(&head),
                    "{key} {value}"
                );
                let both = room(key, head) + room(key, value - head);
                assert!(4 * both <= 3 * room(key, value), "{key} {value}");
            }
        }
        assert_eq!(head_bytes(16, 1 << 20), Some((1 << 20) - 48));
    }
}
