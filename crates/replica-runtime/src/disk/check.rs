//! Verifies a store against the bytes on its backend.
//!
//! redb serves reads from its cache, which hides a page that was corrupted while the node runs.
//! This module reads every page of a commit from the backend and verifies its checksum.

use redb::StorageBackend;
use std::io;
use std::sync::Arc;

use super::entry::TableName;
use super::error::ReadError;
use super::pages::{Found, Pages, Tree, table_of};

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
    pub(super) fn check(self) -> Result<(), ReadError> {
        let tables = Readable::of(&self.pages, self.root)?;
        if !tables.gaps.is_empty() || tables.entries.len() as u64 != self.root.entries {
            return Err(ReadError::Damaged(
                "a page of the table directory is invalid or unreadable".into(),
            ));
        }
        for (name, definition) in tables.entries {
            let name = TableName::of(String::from_utf8_lossy(&name));
            let damaged = || {
                let name = name.as_str();
                ReadError::Damaged(format!("a page of table {name} is invalid or unreadable"))
            };
            let tree = table_of(&definition).ok_or_else(damaged)?;
            match read_table(&self.pages, &name, tree, |_, _| Ok(())) {
                Ok(()) => {}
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
        let Self(after, until) = self;
        let name = name.as_str();
        after.as_deref().is_none_or(|after| after < name)
            && until.as_deref().is_none_or(|until| name <= until)
    }
}

/// The readable entries of a small tree, and the ranges of keys that are unreadable.
#[derive(Default)]
pub(super) struct Readable {
    pub(super) entries: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) gaps: Vec<Gap>,
}

impl Readable {
    pub(super) fn of(pages: &Pages, tree: Tree) -> io::Result<Self> {
        // A separator between two names may be invalid UTF-8. The gap is then widened.
        let text = |name: Option<&[u8]>| String::from_utf8(name?.to_vec()).ok();
        let mut readable = Self::default();
        pages.visit(tree, &mut |found| -> io::Result<()> {
            match found {
                Found::Entry(key, value) => readable.entries.push((key.to_vec(), value.to_vec())),
                Found::Gap(after, until) => readable.gaps.push(Gap(text(after), text(until))),
            }
            Ok(())
        })?;
        Ok(readable)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let (_, value) = self.entries.iter().find(|(found, _)| found == key)?;
        Some(value)
    }
}

/// Passes the key and the stored bytes of each entry to `take`. An empty table has no `tree`.
///
/// Fails with [`Stop::Damaged`] if a page, an entry's checksum or the number of entries is wrong.
pub(super) fn read_table(
    pages: &Pages,
    name: &TableName,
    tree: Option<Tree>,
    mut take: impl FnMut(&[u8], &[u8]) -> Result<(), Stop>,
) -> Result<(), Stop> {
    let Some(tree) = tree else {
        return Ok(());
    };
    let mut entries = 0;
    pages.visit(tree, &mut |found| match found {
        Found::Entry(key, stored) if name.open_piece(key, stored).is_some() => {
            entries += 1;
            take(key, stored)
        }
        _ => Err(Stop::Damaged),
    })?;
    (entries == tree.entries).then_some(()).ok_or(Stop::Damaged)
}
