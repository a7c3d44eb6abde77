//! Preallocated disk space for when other programs fill the disk.
//!
//! A node that rejects writes still commits the data that it learns from reads and the low
//! watermarks that it sends to peers. If these commits failed, the node would stop serving. A file
//! next to the store therefore reserves disk blocks. When a write finds the disk full, the reserve
//! releases as many blocks as the write needs. The write takes them immediately, so a program that
//! keeps filling the disk does not get them.

use fs4::FileExt as _;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Mutex;

use super::create::{create_file, directory};
use crate::system::lock;

/// The reserve is the required free space divided by this number. A large commit fits into it.
const PART: u64 = 4;

/// The minimum number of bytes to release: one block on most file systems.
const BLOCK_BYTES: u64 = 4 << 10;

/// Whether the disk has enough free space for writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Room {
    /// There is enough free space.
    Enough,
    /// The free space is below the required amount.
    Low {
        /// The free bytes on the file system, including the store's preallocated reserve.
        free: u64,
        /// The required number of free bytes.
        reserve: u64,
    },
}

/// The preallocated space. A store and its backend share it.
#[derive(Debug, Default)]
pub(super) struct Reserve {
    /// The reserve file, or `None` if the store is not a file.
    path: Option<PathBuf>,
    /// The size of the reserve when the disk has enough space.
    full_bytes: u64,
    held: Mutex<Held>,
}

/// The remaining part of the reserve.
#[derive(Debug, Default)]
struct Held {
    file: Option<File>,
    bytes: u64,
}

impl Reserve {
    /// Opens the reserve that earlier runs left at `path`. [`fill`](Self::fill) grows it to a
    /// fraction of `reserve_bytes`.
    pub(super) fn open(path: PathBuf, reserve_bytes: u64) -> Self {
        let file = File::options().write(true).open(&path).ok();
        let found = file.as_ref().and_then(|file| file.metadata().ok());
        let bytes = found.map_or(0, |found| found.len());
        Self {
            path: Some(path),
            full_bytes: reserve_bytes / PART,
            held: Mutex::new(Held { file, bytes }),
        }
    }

    /// Returns whether a full reserve holds `bytes`, and the disk is far from needing it.
    pub(super) fn covers(&self, bytes: u64) -> bool {
        let path = self.path.as_deref();
        let free = path.and_then(|it| fs4::available_space(directory(it)).ok());
        bytes <= self.full_bytes && free.is_some_and(|free| free / 2 >= self.full_bytes * PART)
    }

    /// Returns the number of preallocated bytes.
    pub(super) fn bytes(&self) -> u64 {
        lock(&self.held).bytes
    }

    /// Grows the reserve to its full size, if the file system can allocate the space.
    pub(super) fn fill(&self) {
        let mut held = lock(&self.held);
        let Some(path) = self.path.as_ref().filter(|_| held.bytes < self.full_bytes) else {
            return;
        };
        if held.file.is_none() {
            held.file = create_file(path).ok();
        }
        let Held { file, bytes } = &mut *held;
        if let Some(file) = file {
            if file.allocate(self.full_bytes).is_ok() {
                *bytes = self.full_bytes;
            } else {
                // The allocation may have partly succeeded.
                let _kept = file.set_len(*bytes);
            }
        }
    }

    /// Runs a write. While the disk is full and the reserve is not empty, releases space and
    /// retries.
    pub(super) fn make_room<E: Into<io::Error>>(
        &self,
        bytes: usize,
        write: impl Fn() -> Result<(), E>,
    ) -> io::Result<()> {
        loop {
            match write().map_err(E::into) {
                Err(error) if is_full(&error) && self.give_up(bytes as u64) => {}
                written => return written,
            }
        }
    }

    fn give_up(&self, needed: u64) -> bool {
        let Held { file, bytes } = &mut *lock(&self.held);
        let left = bytes.saturating_sub(needed.max(1).next_multiple_of(BLOCK_BYTES));
        let is_less = left < *bytes && file.as_ref().is_some_and(|f| f.set_len(left).is_ok());
        if is_less {
            *bytes = left;
        }
        is_less
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn write_to_a_full_disk_uses_the_reserve_until_it_is_empty() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("reserve");
        let length = || std::fs::metadata(&path).expect("it is there").len() / BLOCK_BYTES;
        let open = || Reserve::open(path.clone(), 9 * BLOCK_BYTES * PART);
        let reserve = open();
        assert_eq!(reserve.bytes(), 0);
        reserve.fill();
        assert_eq!((reserve.bytes(), length()), (9 * BLOCK_BYTES, 9));
        let tries = Cell::new(0);
        let fails = |times, bytes| {
            tries.set(0);
            reserve.make_room(bytes, || {
                tries.set(tries.get() + 1);
                if tries.get() > times {
                    io::Result::Ok(())
                } else {
                    Err(ErrorKind::StorageFull.into())
                }
            })
        };
        fails(0, 5_000).expect("there is room");
        assert_eq!(length(), 9);
        fails(3, 5_000).expect("there is room for it");
        assert_eq!((reserve.bytes(), length()), (3 * BLOCK_BYTES, 3));
        // The next run goes on with what is left.
        assert_eq!(open().bytes(), 3 * BLOCK_BYTES);
        fails(1, 0).expect("there is room for it");
        assert_eq!(length(), 2);
        assert!(fails(2, 1 << 20).is_err(), "there is not so much");
        assert_eq!((tries.get(), length()), (2, 0));
        reserve.fill();
        let broken = reserve.make_room(1, || Err(ErrorKind::Other));
        assert!(broken.is_err());
        assert_eq!(length(), 9, "room is not what was missing");
    }
}
