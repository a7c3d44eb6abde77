//! Verifies a store against the bytes on its backend.
//!
//! redb serves reads from its cache, which hides a page that was corrupted while the node runs.
//! This module reads every page of a commit from the backend and verifies its checksum.

use redb::StorageBackend;
use std::io;
use std::sync::Arc;

use super::entry::TableName;
use super::error::ReadError;
use super::pages::{Pages, Tree, Visit, table_of};

/// The newest commit on a backend. It can be checked while a read transaction keeps redb from
/// reusing its pages.
pub(super) struct Commit {
    pages: Pages,
    root: Tree,
}

impl Commit {
    /// Finds the newest commit. No commit may run concurrently.
    pub(super) fn newest(medium: &Arc<dyn StorageBackend>) -> Result<Self, ReadError> {
        let (pages, root) = Pages::open(Arc::clone(medium))?
            .ok_or_else(|| ReadError::Damaged("the file header is invalid or unreadable".into()))?;
        Ok(Self { pages, root })
    }

    /// Reads and checks every page and entry of the commit.
    pub(super) fn check(mut self) -> Result<(), ReadError> {
        let mut tables = TableList::default();
        self.pages.visit(self.root, &mut tables)?;
        if !tables.gaps.is_empty() || tables.found.len() as u64 != self.root.entries {
            return Err(ReadError::Damaged(
                "a page of the table directory is invalid or unreadable".into(),
            ));
        }
        for (name, definition) in tables.found {
            let damaged = || {
                let name = name.as_str();
                ReadError::Damaged(format!("a page of table {name} is invalid or unreadable"))
            };
            let Some(tree) = table_of(&definition).ok_or_else(damaged)? else {
                continue;
            };
            let mut table = Entries {
                name: &name,
                count: 0,
            };
            match self.pages.visit(tree, &mut table) {
                Ok(()) if table.count == tree.entries => {}
                Err(Stop::Source(error)) => return Err(error.into()),
                _ => return Err(damaged()),
            }
        }
        Ok(())
    }
}

/// Why a visit ended.
pub(super) enum Stop {
    /// The data is corrupt.
    Damaged,
    /// Reading the corrupt store failed.
    Source(io::Error),
    /// Writing the new store failed.
    Target(redb::Error),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Source(error)
    }
}

/// A range of unreadable table names, which excludes the first bound and includes the second.
pub(super) struct Gap(Option<String>, Option<String>);

impl Gap {
    pub(super) fn covers(&self, name: &TableName) -> bool {
        let (Self(after, until), name) = (self, name.as_str());
        after.as_deref().is_none_or(|after| after < name)
            && until.as_deref().is_none_or(|until| name <= until)
    }
}

/// The names and definitions of the tables.
#[derive(Default)]
pub(super) struct TableList {
    pub(super) found: Vec<(TableName, Vec<u8>)>,
    pub(super) gaps: Vec<Gap>,
}

impl Visit for TableList {
    type Stop = io::Error;

    fn entry(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let name = String::from_utf8_lossy(key).into_owned();
        self.found.push((TableName::of(name), value.to_vec()));
        Ok(())
    }

    fn gap(&mut self, after: Option<&[u8]>, until: Option<&[u8]>) -> io::Result<()> {
        // A separator between two names may be invalid UTF-8. The gap is then widened.
        let text = |name: &[u8]| std::str::from_utf8(name).ok().map(str::to_owned);
        self.gaps
            .push(Gap(after.and_then(text), until.and_then(text)));
        Ok(())
    }
}

/// Checks the entries of a table.
struct Entries<'n> {
    name: &'n TableName,
    count: u64,
}

impl Visit for Entries<'_> {
    type Stop = Stop;

    fn entry(&mut self, key: &[u8], stored: &[u8]) -> Result<(), Stop> {
        self.count += 1;
        self.name
            .open_piece(key, stored)
            .map_or(Err(Stop::Damaged), |_| Ok(()))
    }

    fn gap(&mut self, _: Option<&[u8]>, _: Option<&[u8]>) -> Result<(), Stop> {
        Err(Stop::Damaged)
    }
}
