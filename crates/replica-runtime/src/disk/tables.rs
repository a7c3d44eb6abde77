//! Reads and writes the tables of partitions in a redb transaction.

use redb::{ReadTransaction, ReadableTable as _, ReadableTableMetadata as _, TableError};
use redb::{TableHandle as _, WriteTransaction};
use replica::storage::Visitor;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::changes::{Change, Changes, Place};
use super::entry::{Piece, TableName};
use super::error::ReadError;
use super::journal::JOURNAL_TABLE;
use super::long_values::{TableWriter, with_rest};
use super::record::RECORD_TABLE;

/// The most rows in a range that is [rewritten](super::dense) at once.
const BATCH_ROWS: usize = 1 << 10;

/// A point-in-time view of a store.
pub(super) struct View {
    pub(super) transaction: ReadTransaction,
    /// Changes that have not reached the tables.
    pub(super) later: Arc<Changes>,
}

impl View {
    /// Returns the tables that hold entries of partitions, sorted by name.
    pub(super) fn tables(&self) -> Result<Vec<TableName>, ReadError> {
        let tables = self.transaction.list_tables()?;
        let names = tables.map(|table| table.name().to_owned());
        let names = names.filter(|name| name != RECORD_TABLE && name != JOURNAL_TABLE);
        let later = self
            .later
            .tables()
            .map(|(place, _)| name_of(place).as_str().to_owned());
        let names: BTreeSet<String> = names.chain(later).collect();
        let names = names.into_iter().map(TableName::of);
        Ok(names.filter(|name| !name.is_of_rests()).collect())
    }

    /// Visits the entries of a table, and checks their checksums, order and number.
    pub(super) fn scan(&self, name: &TableName, visit: &mut Visitor<'_>) -> Result<(), ReadError> {
        let mut tables = self.later.tables();
        let later = tables.find(|(place, _)| name_of(*place) == *name);
        let mut later = later.into_iter().flat_map(|(_, rows)| rows).peekable();
        let mut visit_earlier = |key: Option<&[u8]>, visit: &mut Visitor<'_>| {
            let is_before = |(row, _): &Change<'_>| key.is_none_or(|key| *row < key);
            while let Some((row, value)) = later.next_if(is_before) {
                value.iter().try_for_each(|value| visit(row, value))?;
            }
            Ok(later.next_if(|(row, _)| Some(*row) == key))
        };
        scan(
            &self.transaction,
            name,
            &mut |key, value| match visit_earlier(Some(key), visit)? {
                None => visit(key, value),
                Some((_, replaced)) => replaced.iter().try_for_each(|value| visit(key, value)),
            },
        )?;
        visit_earlier(None, visit).map_err(ReadError::Visitor)?;
        Ok(())
    }
}

fn name_of((space, partition, table): Place) -> TableName {
    TableName::new(space, partition, table)
}

fn scan(
    transaction: &ReadTransaction,
    name: &TableName,
    visit: &mut Visitor<'_>,
) -> Result<(), ReadError> {
    let table = match transaction.open_table(name.definition()) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(()),
        table => table?,
    };
    let damaged = |what: &str| ReadError::Damaged(format!("{what} in table {}", name.as_str()));
    let mut last: Option<Vec<u8>> = None;
    let mut visited = 0;
    for entry in table.iter()? {
        let (key, stored) = entry?;
        let key = key.value();
        if last.as_deref().is_some_and(|last| last >= key) {
            return Err(damaged("an entry is out of order"));
        }
        let taken = match name.open_piece(key, stored.value()) {
            Some(Piece::Last(value)) => visit(key, value),
            Some(Piece::Head(head)) => visit(key, &with_rest(transaction, name, key, head)?),
            None => return Err(damaged("the checksum of an entry does not match")),
        };
        taken.map_err(ReadError::Visitor)?;
        key.clone_into(last.get_or_insert_default());
        visited += 1;
    }
    if table.len()? == visited {
        Ok(())
    } else {
        Err(damaged("entries are missing"))
    }
}

pub(super) fn put_changes(
    transaction: &WriteTransaction,
    changes: &Changes,
) -> Result<(), redb::Error> {
    let mut tables = changes.tables();
    tables.try_for_each(|(place, rows)| put_rows(transaction, place, rows))
}

pub(super) fn put_rows<'c>(
    transaction: &WriteTransaction,
    place: Place,
    mut rows: impl Iterator<Item = Change<'c>>,
) -> Result<(), redb::Error> {
    let name = name_of(place);
    let mut table = TableWriter::open(transaction, &name)?;
    loop {
        let batch: Vec<_> = rows.by_ref().take(BATCH_ROWS).collect();
        table.put_sorted(&batch)?;
        if batch.len() < BATCH_ROWS {
            return Ok(());
        }
    }
}

/// Removes all entries of all partitions.
pub(super) fn clear(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    let tables: Vec<_> = transaction.list_tables()?.collect();
    for table in tables {
        if table.name() != RECORD_TABLE {
            transaction.delete_table(table)?;
        }
    }
    Ok(())
}
