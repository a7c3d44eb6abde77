//! Salvages the intact partitions of a corrupt store.
//!
//! A partition is salvaged if each of its tables is exactly as the newest commit left it. Every
//! page must match the checksum in its parent (see `pages`), every entry must match its own
//! checksum, and the number of entries must be correct. Such a partition keeps its replica ID.
//! Nothing is salvaged from the other partitions, because a replica that lacks writes that it has
//! reported must not keep its incarnation.
//!
//! Nothing is salvaged if the state record or the journal is corrupt. Without the record, it is
//! unknown how the last run ended. The journal may hold later changes of any partition.
//!
//! A corrupt log yields the commits before the corruption, and the new store is marked as incomplete.
//!
//! If the layout is lost, the new store is marked as incomplete. A node with an intact
//! store would take a missing layout for layout 0, and serve with replicas that have left.

#[cfg(test)]
mod tests;

use redb::{Database, StorageBackend, WriteTransaction};
use replica::api::PartitionId;
use replica::storage::Table;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::changes::Changes;
use super::check::{Gap, Readable, Stop, read_table};
use super::database::guarded_open;
use super::entry::TableName;
use super::error::{AtPath as _, ReadError, StoreError};
use super::journal::{JOURNAL_TABLE, changes_of};
use super::log::Location;
use super::options::StoreOwner;
use super::pages::{Pages, Tree, table_of};
use super::record::{
    HAS_LAYOUT_KEY, LAYOUT, LOG_KEY, RECORD_TABLE, STATE_KEY, note_layout, put_state, read_life,
    read_log,
};
use super::space::Space;
use super::state::{Life, Standing};
use super::tables::put_rows;

/// The cache size in bytes for building the new store.
const CACHE_BYTES: usize = 16 << 20;

/// A partition of a keyspace.
pub(super) type Place = (Space, PartitionId);

/// A corrupt store whose state record is intact.
pub(super) struct Salvage<'p> {
    pages: Pages,
    path: &'p Path,
    owner: StoreOwner,
    pub(super) life: Life,
    pub(super) has_layout: bool,
    tables: BTreeMap<Place, Vec<(TableName, Option<Tree>)>>,
    /// The changes that have not reached the tables.
    later: Changes,
    gaps: Vec<Gap>,
}

impl<'p> Salvage<'p> {
    /// Inspects a corrupt store, and returns `None` if nothing can be salvaged. `path` is used in
    /// errors.
    ///
    /// # Errors
    /// Fails if the file cannot be read or has another owner.
    pub(super) fn of(
        medium: Arc<dyn StorageBackend>,
        log: &Location,
        path: &'p Path,
        owner: StoreOwner,
    ) -> Result<Option<Self>, StoreError> {
        let Some((pages, root)) = Pages::open(medium).at(path)? else {
            return Ok(None);
        };
        let Readable { entries, gaps } = Readable::of(&pages, root).at(path)?;
        if gaps.is_empty() && entries.len() as u64 != root.entries {
            return Ok(None);
        }
        let mut tables = BTreeMap::<_, Vec<_>>::new();
        let mut record = None;
        let mut journal = None;
        for (name, table) in entries {
            let name = TableName::of(String::from_utf8_lossy(&name));
            match (table_of(&table), name.place()) {
                (Some(tree), Some(place)) => tables.entry(place).or_default().push((name, tree)),
                (Some(tree), None) if name.as_str() == RECORD_TABLE => record = tree,
                (Some(tree), None) if name.as_str() == JOURNAL_TABLE => journal = tree,
                // The contents of an unknown table would be lost silently.
                _ => return Ok(None),
            }
        }
        let Some(record) = record else {
            return Ok(None);
        };
        let record = Readable::of(&pages, record).at(path)?;
        // A missing state fails its checksum test.
        let mut life = match read_life(path, record.get(STATE_KEY).unwrap_or_default(), owner) {
            Err(StoreError::Damaged { .. }) => return Ok(None),
            life => life?,
        };
        let journal_name = TableName::of(JOURNAL_TABLE);
        let log_state = record.get(LOG_KEY);
        let later = match log_state.map(|it| read_changes(log, it, &mut life)) {
            _ if !record.gaps.is_empty() => None,
            Some(Ok(changes)) => changes,
            Some(Err(ReadError::Damaged(_))) => None,
            Some(Err(error)) => return Err(StoreError::engine(path, error)),
            None if gaps.iter().any(|gap| gap.covers(&journal_name)) => None,
            None => read_journal(&pages, journal).at(path)?,
        };
        let Some(later) = later.and_then(Changes::new) else {
            return Ok(None);
        };
        for (place, _) in later.tables() {
            tables.entry((place.0, place.1)).or_default();
        }
        Ok(Some(Self {
            pages,
            path,
            owner,
            life,
            has_layout: record.get(HAS_LAYOUT_KEY).is_some() || tables.contains_key(&LAYOUT),
            tables,
            later,
            gaps,
        }))
    }

    /// Durably builds a store from the intact partitions, and returns them. They are copied
    /// exactly. `to` is used in errors.
    ///
    /// # Errors
    /// Fails if the corrupt store cannot be read or the new store cannot be written.
    pub(super) fn save(
        mut self,
        medium: impl StorageBackend,
        to: &Path,
    ) -> Result<BTreeSet<Place>, StoreError> {
        let written = |e: redb::Error| StoreError::engine(to, e);
        guarded_open(to, || {
            let database = Database::builder()
                .set_cache_size(CACHE_BYTES)
                .create_with_backend(medium)
                .at(to)?;
            let transaction = database.begin_write().map_err(|e| written(e.into()))?;
            let saved = self.save_all(&transaction).map_err(|stop| match stop {
                Stop::Source(error) => StoreError::io(self.path, error),
                Stop::Target(error) => written(error),
                Stop::Damaged => unreachable!("damage makes a partition lost, and nothing else"),
            })?;
            if saved.contains(&LAYOUT) {
                note_layout(&transaction).map_err(written)?;
            }
            let is_layout_lost = self.has_layout && !saved.contains(&LAYOUT);
            let life = match self.life.standing() {
                Standing::Intact if is_layout_lost => Life::RunningUnsynced,
                _ => self.life,
            };
            put_state(&transaction, self.owner, life, None).map_err(written)?;
            transaction.commit().map_err(|e| written(e.into()))?;
            Ok(saved)
        })
    }

    fn save_all(&mut self, to: &WriteTransaction) -> Result<BTreeSet<Place>, Stop> {
        let mut saved = BTreeSet::new();
        for (place, tables) in std::mem::take(&mut self.tables) {
            if self.may_have_more_tables(place) {
                continue;
            }
            let mut all = tables.iter();
            match all.try_for_each(|(name, tree)| self.save_table(name, *tree, to)) {
                Ok(()) => {
                    saved.insert(place);
                }
                Err(Stop::Damaged) => {
                    for (name, _) in &tables {
                        let removed = to.delete_table(name.definition());
                        removed.map_err(|e| Stop::Target(e.into()))?;
                    }
                }
                Err(stop) => return Err(stop),
            }
        }
        for (table, rows) in self.later.tables() {
            if saved.contains(&(table.0, table.1)) {
                put_rows(to, table, rows).map_err(Stop::Target)?;
            }
        }
        Ok(saved)
    }

    /// Returns whether a table of this partition may lie in a range of unreadable names.
    fn may_have_more_tables(&self, (space, partition): Place) -> bool {
        let names = Table::ALL.map(|table| TableName::new(space, partition, table));
        let mut names = names.into_iter().flat_map(|name| [name.of_rests(), name]);
        names.any(|name| self.gaps.iter().any(|gap| gap.covers(&name)))
    }

    fn save_table(
        &self,
        name: &TableName,
        tree: Option<Tree>,
        to: &WriteTransaction,
    ) -> Result<(), Stop> {
        let table = to.open_table(name.definition());
        let mut table = table.map_err(|e| Stop::Target(e.into()))?;
        read_table(&self.pages, name, tree, |key, stored| {
            let put = table.insert(key, stored).map(drop);
            put.map_err(|e| Stop::Target(e.into()))
        })
    }
}

/// Reads the usable changes in the log whose state is `stored`. Updates `life` if some may be lost.
fn read_changes(
    log: &Location,
    stored: &[u8],
    life: &mut Life,
) -> Result<Option<Vec<u8>>, ReadError> {
    let state = read_log(stored)?;
    match log.recover(state) {
        Err(ReadError::Damaged(_)) => {
            *life = Life::RunningUnsynced;
            log.salvage(state)
        }
        recovered => Ok(Some(recovered?.0)),
    }
}

/// Reads the changes in the journal, or returns `None` if the journal is corrupt.
fn read_journal(pages: &Pages, tree: Option<Tree>) -> io::Result<Option<Vec<u8>>> {
    let name = TableName::of(JOURNAL_TABLE);
    let mut changes = Vec::new();
    let read = read_table(pages, &name, tree, |key, stored| {
        changes.extend_from_slice(changes_of(key, stored).ok_or(Stop::Damaged)?);
        Ok(())
    });
    match read {
        Ok(()) => Ok(Some(changes)),
        Err(Stop::Source(error)) => Err(error),
        Err(_) => Ok(None),
    }
}
