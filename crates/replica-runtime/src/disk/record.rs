//! The store's state record, which has a table of its own.

use redb::{
    Database, ReadTransaction, ReadableDatabase as _, ReadableTable as _, TableDefinition,
    TableError, WriteTransaction,
};
use replica::api::PartitionId;
use serde::Serialize;
use std::path::Path;

use super::entry::{Entries, TableName};
use super::error::{ReadError, StoreError};
use super::options::StoreOwner;
use super::space::Space;
use super::state::{FORMAT, FORMAT_WITH_LOG, Life, LogState, StoreState};

/// The table of the record.
pub(super) const RECORD_TABLE: &str = "store";

/// The key of the record.
pub(super) const STATE_KEY: &[u8] = b"state";

/// The key of an entry beside the record, which exists once any table has held the layout. A salvage
/// needs it if the names of the tables are unreadable.
pub(super) const HAS_LAYOUT_KEY: &[u8] = b"has layout";

/// The key of the [`LogState`], which exists while the store has a log.
pub(super) const LOG_KEY: &[u8] = b"log";

/// The partition that stores the layout.
pub(super) const LAYOUT: (Space, PartitionId) = (Space::Strings, PartitionId::LAYOUT);

const RECORD: Entries<'static> = TableDefinition::new(RECORD_TABLE);

/// Writes the state record in a separate transaction.
pub(super) fn note_life(
    database: &Database,
    owner: StoreOwner,
    life: Life,
) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    put_state(&transaction, owner, life, None)?;
    transaction.commit()?;
    Ok(())
}

/// Writes the state record, and the state of the log if the store has one.
pub(super) fn put_state(
    transaction: &WriteTransaction,
    owner: StoreOwner,
    life: Life,
    log: Option<LogState>,
) -> Result<(), redb::Error> {
    let state = StoreState {
        format: log.map_or(FORMAT, |_| FORMAT_WITH_LOG),
        owner,
        life,
    };
    put(transaction, STATE_KEY, &state)?;
    if let Some(log) = log {
        return put_log(transaction, log);
    }
    transaction.open_table(RECORD)?.remove(LOG_KEY)?;
    Ok(())
}

/// Updates the state of the store's log.
pub(super) fn put_log(transaction: &WriteTransaction, log: LogState) -> Result<(), redb::Error> {
    put(transaction, LOG_KEY, &log)
}

/// Records that the store has a layout.
pub(super) fn note_layout(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    put(transaction, HAS_LAYOUT_KEY, &())
}

fn put(
    transaction: &WriteTransaction,
    key: &[u8],
    value: &impl Serialize,
) -> Result<(), redb::Error> {
    let bytes = postcard::to_stdvec(value).expect("it serialises into memory without fail");
    let sealed = TableName::of(RECORD_TABLE).seal(key, &bytes);
    transaction
        .open_table(RECORD)?
        .insert(key, sealed.as_slice())?;
    Ok(())
}

/// Reads the state of the log, if the store has one.
pub(super) fn find_log(transaction: &ReadTransaction) -> Result<Option<LogState>, ReadError> {
    let record = transaction.open_table(RECORD)?;
    let stored = record.get(LOG_KEY)?;
    stored.map(|stored| read_log(stored.value())).transpose()
}

/// Decodes and checks the state of a log.
pub(super) fn read_log(stored: &[u8]) -> Result<LogState, ReadError> {
    let bytes = TableName::of(RECORD_TABLE).open(LOG_KEY, stored);
    let invalid = || ReadError::Damaged("the store's record of its log is invalid".into());
    bytes.and_then(LogState::decode).ok_or_else(invalid)
}

/// Reads the state record, or creates one if the database is empty.
pub(super) fn find_life(
    database: &Database,
    path: &Path,
    owner: StoreOwner,
) -> Result<Life, StoreError> {
    let foreign = || StoreError::Foreign { path: path.into() };
    let unread = |error: redb::Error| StoreError::engine(path, error);
    let transaction = database.begin_read().map_err(|e| unread(e.into()))?;
    let table = match transaction.open_table(RECORD) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => {
            let mut tables = transaction.list_tables().map_err(|e| unread(e.into()))?;
            if tables.next().is_some() {
                return Err(foreign());
            }
            note_life(database, owner, Life::New).map_err(unread)?;
            return Ok(Life::New);
        }
        Err(error) => return Err(unread(error.into())),
    };
    let stored = table.get(STATE_KEY).map_err(|e| unread(e.into()))?;
    let stored = stored.ok_or_else(foreign)?;
    read_life(path, stored.value(), owner)
}

/// Decodes and checks a state record.
pub(super) fn read_life(path: &Path, stored: &[u8], owner: StoreOwner) -> Result<Life, StoreError> {
    let bytes = TableName::of(RECORD_TABLE)
        .open(STATE_KEY, stored)
        .ok_or_else(|| {
            StoreError::damaged(path, "the store's metadata record has a wrong checksum")
        })?;
    let undecodable = |error: postcard::Error| {
        let cause = format!("cannot decode the store's metadata record: {error}");
        StoreError::damaged(path, cause)
    };
    // The format comes first in every version.
    let (format, _) = postcard::take_from_bytes::<u32>(bytes).map_err(undecodable)?;
    if !(1..=FORMAT_WITH_LOG).contains(&format) {
        return Err(StoreError::Format {
            path: path.to_owned(),
            found: format,
            expected: FORMAT_WITH_LOG,
        });
    }
    let state: StoreState = postcard::from_bytes(bytes).map_err(undecodable)?;
    if state.owner == owner {
        Ok(state.life)
    } else {
        Err(StoreError::Owner {
            path: path.to_owned(),
            found: state.owner,
            expected: owner,
        })
    }
}
