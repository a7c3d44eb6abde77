//! The journal: commits that have not reached the tables of their partitions yet.
//!
//! The rows that a commit changes are scattered across the file, and redb would copy a page for
//! nearly each of them. A commit is therefore written as one row of a separate table, the
//! *journal*, and its changes are also kept in memory. Later commits flush the changes to their
//! tables in long runs, in key order. Many changes then share a page, and a row that changed
//! several times is written once. A journal row is deleted when all of its changes are flushed.
//!
//! The contents of the store are its tables with the journal rows applied in order. This also holds
//! during a flush: a replayed change writes either the value that is already there or a value that
//! a later journal row replaces.
//!
//! A value of a page or more gains nothing from the journal, and goes directly to its table. The
//! journal records this, because it may still hold an earlier value of the same row.

use redb::{ReadTransaction, ReadableTable as _, TableDefinition, TableError, WriteTransaction};
use replica::{PartitionId, Table};
use serde::{Deserialize, Serialize, Serializer};

use std::sync::Arc;

use super::Space;
use super::changes::{Changes, Place};
use super::entry::TableName;
use super::tables::{ReadError, put_changes};

/// The table of the journal.
pub(super) const JOURNAL_TABLE: &str = "journal";

const JOURNAL: TableDefinition<'static, &'static [u8], &'static [u8]> =
    TableDefinition::new(JOURNAL_TABLE);

/// The size from which a value bypasses the journal.
const LARGE_BYTES: usize = 4 << 10;

/// The size at which a journal row ends. At worst, redb gives a row a page of twice its size.
const ROW_BYTES: usize = 256 << 10;

/// The minimum size of a flush. Opening and closing a table costs as much as writing many rows.
const RUN_BYTES: usize = 512 << 10;

/// The maximum number of journal rows removed at once. It exceeds the number that can be added
/// between two removals.
const ROWS: u64 = 4 << 10;

/// The changes that are in the journal but not yet in the tables.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The generation of changes that is being flushed.
    older: Changes,
    /// The changes that arrived after `older` was closed.
    younger: Arc<Changes>,
    /// The first row of the journal, if there is any.
    first: u64,
    /// The first row that may have an unflushed change.
    needed: u64,
    /// The first row whose changes are in `younger`.
    younger_from: u64,
    /// The number of the next row.
    next: u64,
    /// The bytes that must be flushed to make up for the changes received.
    owed: usize,
    /// The reused buffer for encoding a row. Growing a new buffer costs more than encoding the row.
    written: Vec<u8>,
    /// Whether part of the backlog is left over from an unclean shutdown.
    is_left_over: bool,
}

impl Backlog {
    /// Writes changes to the journal and flushes some earlier ones. Returns the number of changed
    /// rows.
    ///
    /// A generation is closed after `limit` bytes. Two bytes are flushed for each byte received, so
    /// `older` is empty before `younger` reaches the limit. Memory and the journal therefore hold
    /// at most two generations.
    pub(super) fn write(
        &mut self,
        transaction: &WriteTransaction,
        mut changes: Changes,
        limit: usize,
    ) -> Result<usize, redb::Error> {
        let count = changes.len();
        let large = changes.take_large(LARGE_BYTES);
        let mut row = Row::default();
        for (place, rows) in changes.tables() {
            for (key, value) in rows {
                row.push(place, key, value.as_deref().into());
                if row.bytes >= ROW_BYTES {
                    self.put_row(transaction, &std::mem::take(&mut row))?;
                }
            }
        }
        for (place, rows) in large.tables() {
            for key in rows.keys() {
                row.push(place, key, Fate::InTable);
            }
        }
        self.put_row(transaction, &row)?;
        drop(row);
        put_changes(transaction, &large)?;
        let younger = Arc::make_mut(&mut self.younger);
        let before = younger.came();
        for (place, rows) in large.tables() {
            for key in rows.keys() {
                self.older.forget(place, key);
                younger.forget(place, key);
            }
        }
        younger.append(changes);
        self.owed += 2 * (younger.came() - before);
        // This run may crash too, and the next would inherit the unflushed backlog. Each commit
        // therefore flushes part of it, however small the commit is.
        if self.is_left_over && (!self.older.is_empty() || younger.came() >= limit) {
            self.owed = self.owed.max(RUN_BYTES);
        }
        if self.owed >= RUN_BYTES {
            let owed = std::mem::take(&mut self.owed);
            self.carry(transaction, owed, limit)?;
        }
        Ok(count)
    }

    fn put_row(
        &mut self,
        transaction: &WriteTransaction,
        row: &Row<'_>,
    ) -> Result<(), redb::Error> {
        if row.parts.is_empty() {
            return Ok(());
        }
        let mut bytes = std::mem::take(&mut self.written);
        bytes.clear();
        let bytes =
            postcard::to_extend(&row.parts, bytes).expect("it serialises into memory without fail");
        let (name, key) = (
            TableName::of(JOURNAL_TABLE.to_owned()),
            self.next.to_be_bytes(),
        );
        let mut journal = transaction.open_table(JOURNAL)?;
        journal.insert(key.as_slice(), name.seal(&key, &bytes).as_slice())?;
        self.written = bytes;
        self.next += 1;
        Ok(())
    }

    /// Flushes the given number of bytes of earlier changes once enough have accumulated, and
    /// removes the journal rows that are no longer needed.
    fn carry(
        &mut self,
        transaction: &WriteTransaction,
        bytes: usize,
        limit: usize,
    ) -> Result<(), redb::Error> {
        if self.older.is_empty() && self.younger.came() >= limit {
            self.older = Arc::unwrap_or_clone(std::mem::take(&mut self.younger));
            self.younger_from = self.next;
        }
        if !self.older.is_empty() {
            put_changes(transaction, &self.older.take_first(bytes))?;
            if self.older.is_empty() {
                self.needed = self.younger_from;
                self.is_left_over = false;
            }
        }
        let end = self.needed.min(self.first + ROWS);
        if self.first < end {
            let (first, last) = (self.first.to_be_bytes(), end.to_be_bytes());
            let mut journal = transaction.open_table(JOURNAL)?;
            journal.retain_in(first.as_slice()..last.as_slice(), |_, _| false)?;
            self.first = end;
        }
        Ok(())
    }

    /// Flushes all changes and empties the journal.
    pub(super) fn carry_all(
        &mut self,
        transaction: &WriteTransaction,
    ) -> Result<usize, redb::Error> {
        let count = self.older.len() + self.younger.len();
        put_changes(transaction, &std::mem::take(&mut self.older))?;
        put_changes(transaction, &self.younger)?;
        self.younger = Arc::default();
        transaction.delete_table(JOURNAL)?;
        Ok(count)
    }

    /// Returns all changes in the journal. Valid only if nothing was written since it was
    /// [read](Self::read).
    pub(super) fn as_read(&self) -> Arc<Changes> {
        Arc::clone(&self.younger)
    }

    /// Reads the journal, or reports that it is corrupt.
    pub(super) fn read(transaction: &ReadTransaction) -> Result<Self, ReadError> {
        let (mut backlog, mut changes) = (Self::default(), Changes::default());
        let journal = match transaction.open_table(JOURNAL) {
            Ok(journal) => journal,
            Err(TableError::TableDoesNotExist(_)) => return Ok(backlog),
            Err(error) => return Err(error.into()),
        };
        for row in journal.iter()? {
            let (key, stored) = row?;
            let number = replay(key.value(), stored.value(), &mut changes);
            let number =
                number.ok_or_else(|| ReadError::Damaged("a journal row is invalid".into()))?;
            if backlog.next == 0 {
                backlog.first = number;
            }
            backlog.next = number + 1;
        }
        backlog.needed = backlog.first;
        backlog.younger_from = backlog.first;
        backlog.is_left_over = !changes.is_empty();
        backlog.younger = Arc::new(changes);
        Ok(backlog)
    }
}

/// Applies a journal row and returns its number, or `None` if the row is corrupt.
pub(super) fn replay(key: &[u8], stored: &[u8], into: &mut Changes) -> Option<u64> {
    let bytes = TableName::of(JOURNAL_TABLE.to_owned()).open(key, stored)?;
    let parts: Vec<Part<'_>> = postcard::from_bytes(bytes).ok()?;
    for part in parts {
        let place = (
            part.space,
            part.partition,
            *Table::ALL.get(usize::from(part.table))?,
        );
        for (key, fate) in part.rows {
            match fate {
                Fate::Removed => into.put(place, key.0.into(), None),
                Fate::Put(value) => into.put(place, key.0.into(), Some(value.0.to_vec())),
                Fate::InTable => into.forget(place, key.0),
            }
        }
    }
    Some(u64::from_be_bytes(key.try_into().ok()?))
}

/// A journal row under construction.
#[derive(Default)]
struct Row<'c> {
    parts: Vec<Part<'c>>,
    bytes: usize,
}

impl<'c> Row<'c> {
    fn push(&mut self, (space, partition, table): Place, key: &'c [u8], fate: Fate<'c>) {
        self.bytes += key.len() + fate.bytes();
        let table = Table::ALL.iter().position(|t| *t == table);
        let table = table
            .and_then(|index| u8::try_from(index).ok())
            .expect("one of all tables");
        let of = (space, partition, table);
        if self
            .parts
            .last()
            .is_none_or(|part| (part.space, part.partition, part.table) != of)
        {
            let rows = Vec::new();
            self.parts.push(Part {
                space,
                partition,
                table,
                rows,
            });
        }
        let part = self.parts.last_mut().expect("there is one");
        part.rows.push((Raw(key), fate));
    }
}

/// Changes of one table.
#[derive(Serialize, Deserialize)]
struct Part<'c> {
    space: Space,
    partition: PartitionId,
    /// The table's index in [`Table::ALL`].
    table: u8,
    #[serde(borrow)]
    rows: Vec<(Raw<'c>, Fate<'c>)>,
}

/// The change to one row.
#[derive(Serialize, Deserialize)]
enum Fate<'c> {
    Removed,
    #[serde(borrow)]
    Put(Raw<'c>),
    /// The new value was written directly to its table.
    InTable,
}

impl Fate<'_> {
    const fn bytes(&self) -> usize {
        match self {
            Self::Put(value) => value.0.len(),
            Self::Removed | Self::InTable => 0,
        }
    }
}

impl<'c> From<Option<&'c [u8]>> for Fate<'c> {
    fn from(value: Option<&'c [u8]>) -> Self {
        value.map_or(Self::Removed, |value| Self::Put(Raw(value)))
    }
}

/// Bytes that serialise as a whole, and not one by one.
#[derive(Deserialize)]
struct Raw<'c>(&'c [u8]);

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}
