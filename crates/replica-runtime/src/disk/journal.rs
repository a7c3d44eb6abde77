//! The journal: a table of the commits that have not reached the tables of their partitions.
//!
//! A store uses it while it has no [log](super::log), because version 0.1.0 can read it. The contents
//! of the store are its tables with the journal's rows applied in order.

use redb::ReadableTableMetadata as _;
use redb::{ReadTransaction, ReadableTable as _, TableDefinition, TableError, WriteTransaction};

use super::changes::Encoded;
use super::entry::{Entries, TableName};
use super::error::ReadError;

/// The name of the journal's table.
pub(super) const JOURNAL_TABLE: &str = "journal";

pub(super) const JOURNAL: Entries<'static> = TableDefinition::new(JOURNAL_TABLE);

/// The size from which a commit gains nothing from the journal.
pub(super) const MAX_ROW_BYTES: usize = 256 << 10;

/// The size at which the journal is applied. Commits wait meanwhile, so it is small.
pub(super) const MAX_BYTES: usize = 2 << 20;

/// Appends a commit as one row: the number of its parts, and the parts.
pub(super) fn append(transaction: &WriteTransaction, changes: &Encoded) -> Result<(), redb::Error> {
    let mut journal = transaction.open_table(JOURNAL)?;
    let key = journal.len()?.to_be_bytes();
    let mut row = postcard::to_stdvec(&changes.parts).expect("a number serialises");
    row.extend_from_slice(&changes.bytes);
    let sealed = TableName::of(JOURNAL_TABLE).seal(&key, &row);
    journal.insert(key.as_slice(), sealed.as_slice())?;
    Ok(())
}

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
