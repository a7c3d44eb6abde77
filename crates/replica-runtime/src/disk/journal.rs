//! Reads the journal: a table of the commits that have not reached the tables of their partitions.
//!
//! Versions 0.1.0 to 0.1.5 wrote it while a store had no [log](super::log). Each row is one commit:
//! the number of its parts, and the parts. The contents of such a store are its tables with the
//! journal's rows applied in order. The start of a run applies and removes the journal.

use redb::{ReadTransaction, ReadableTable as _, TableDefinition, TableError};

use super::entry::{Entries, TableName};
use super::error::ReadError;

/// The name of the journal's table.
pub(super) const JOURNAL_TABLE: &str = "journal";

pub(super) const JOURNAL: Entries<'static> = TableDefinition::new(JOURNAL_TABLE);

/// Returns the [encoded changes](super::changes) in the journal.
pub(super) fn read(transaction: &ReadTransaction) -> Result<Vec<u8>, ReadError> {
    let mut changes = Vec::new();
    let journal = match transaction.open_table(JOURNAL) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(changes),
        journal => journal?,
    };
    for row in journal.iter()? {
        let (key, stored) = row?;
        let invalid = || ReadError::Damaged("a journal row is invalid".into());
        changes.extend_from_slice(changes_of(key.value(), stored.value()).ok_or_else(invalid)?);
    }
    Ok(changes)
}

/// Returns the encoded changes in a journal row, or `None` if the row is corrupt.
pub(super) fn changes_of<'r>(key: &[u8], stored: &'r [u8]) -> Option<&'r [u8]> {
    let bytes = TableName::of(JOURNAL_TABLE).open(key, stored)?;
    let (_parts, changes) = postcard::take_from_bytes::<usize>(bytes).ok()?;
    Some(changes)
}
