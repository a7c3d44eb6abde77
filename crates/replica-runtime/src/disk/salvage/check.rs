//! Verifies a store against the bytes on its backend.
//!
//! redb serves reads from its cache, which hides a page that was corrupted while the node runs.
//! This module reads every page of a commit from the backend and verifies its checksum.

use redb::StorageBackend;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;

use super::pages::{Pages, Tree, Visit, table_of};
use super::{Stop, TableList};
use crate::disk::entry::TableName;
use crate::disk::tables::ReadError;

/// The newest commit on a backend. It can be checked while a read transaction keeps redb from
/// reusing its pages.
pub(in crate::disk) struct Commit {
    pages: Pages<Reader>,
    root: Tree,
}

impl Commit {
    /// Finds the newest commit. No commit may run concurrently.
    pub(in crate::disk) fn newest(medium: &Arc<dyn StorageBackend>) -> Result<Self, ReadError> {
        let medium = Arc::clone(medium);
        let found = Pages::open(Reader { medium, at: 0 })?;
        let (pages, root) = found
            .ok_or_else(|| ReadError::Damaged("the file header is invalid or unreadable".into()))?;
        Ok(Self { pages, root })
    }

    /// Reads and checks every page and entry of the commit.
    pub(in crate::disk) fn check(mut self) -> Result<(), ReadError> {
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

/// Adapts a backend to the interface of a file.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) medium: Arc<dyn StorageBackend>,
    pub(super) at: u64,
}

impl Read for Reader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let left = self.medium.len()?.saturating_sub(self.at);
        let length = usize::try_from(left).map_or(into.len(), |left| left.min(into.len()));
        self.medium.read(self.at, &mut into[..length])?;
        self.at += length as u64;
        Ok(length)
    }
}

impl Seek for Reader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let at = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::End(by) => self.medium.len()?.checked_add_signed(by),
            SeekFrom::Current(by) => self.at.checked_add_signed(by),
        };
        self.at = at.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}
