//! Commits on their way to the tables of their partitions.
//!
//! The rows that a commit changes lie all over the file, and the engine copies a page for nearly each of them. So a
//! commit is written as one row of a table of its own, the *journal*, and its changes are kept in memory as well. Later
//! commits take them along to their tables in long runs, in the order of keys: many share a page then, and a row that was
//! changed again meanwhile is written once. When all changes of a row of the journal have arrived, it goes.
//!
//! The store is what its tables hold with the journal's rows applied to them in order. That stays so while changes are
//! carried over: a row that is applied again puts what is there already, or what a later one replaces. A value of
//! a page or more gains nothing by waiting. It goes to its table at once, and the journal says so, since an earlier
//! value of that row may still be in it.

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

/// Bytes from which on a value goes to its table at once.
const LARGE_BYTES: usize = 4 << 10;

/// Bytes after which a row of the journal ends. The engine gives a row a page of twice its size at worst.
const ROW_BYTES: usize = 256 << 10;

/// Bytes of changes that are carried over together at least: opening a table and closing it again costs as much as many
/// rows.
const RUN_BYTES: usize = 512 << 10;

/// Rows that are removed from the journal together at most: more than can come between two times.
const ROWS: u64 = 4 << 10;

/// What is in the journal and not yet in the tables.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Changes that are being carried over.
    older: Changes,
    /// Changes that came since `older` was closed.
    younger: Arc<Changes>,
    /// The first row of the journal, if there is any.
    first: u64,
    /// The first row of which a change may not be in its table yet.
    needed: u64,
    /// The first row whose changes are in `younger`.
    younger_from: u64,
    /// The row that comes next.
    next: u64,
    /// Bytes of changes to be carried over for those that came.
    owed: usize,
    /// A row as it is written, used again for the next: memory that grows anew for each row costs more than the row.
    written: Vec<u8>,
    /// Whether some of it is from a run that did not end as it should.
    is_left_over: bool,
}

impl Backlog {
    /// Writes changes, and takes some of the earlier ones along. `limit` is how many bytes come before those that came are
    /// carried over. For each byte two are carried over, so `older` is empty before `younger` has come to the limit:
    /// neither memory nor the journal holds more than two generations. Tells how many rows were changed.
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
        // The next run may end in the same way, and would begin with all that is not through by then: each commit takes
        // a part along, whatever it brings itself.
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

    /// Carries over so many bytes of the earlier changes, once there are enough of them, and removes rows of the journal that
    /// are needed no more.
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

    /// Carries everything over, and leaves no journal.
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

    /// All changes in the journal, if none was written since it was [read](Self::read).
    pub(super) fn as_read(&self) -> Arc<Changes> {
        Arc::clone(&self.younger)
    }

    /// Reads the journal, or says that it is damaged.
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

/// Applies a row of the journal, and tells its number; `None` if it is not what was written.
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

/// A row of the journal that is being made.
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
    /// Its place in [`Table::ALL`].
    table: u8,
    #[serde(borrow)]
    rows: Vec<(Raw<'c>, Fate<'c>)>,
}

/// What became of a row.
#[derive(Serialize, Deserialize)]
enum Fate<'c> {
    Removed,
    #[serde(borrow)]
    Put(Raw<'c>),
    /// It was replaced in its table at once.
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
