//! Room that is put by for the time when others have filled the disk.
//!
//! A node that takes no writes still commits: what its reads bring, and what it promises to others. These commits must not
//! fail, or the node would serve nothing any more. So blocks of the disk are kept in a file beside the store. When a write finds
//! no room, as many are given up as it needs, and it takes them in the same moment: whoever goes on filling the disk finds none.

use fs4::FileExt as _;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::create::create_file;

/// The part of the bytes that have to be free which is put by: a large commit fits into it.
const PART: u64 = 4;

/// Bytes that are given up at least: a block of most file systems.
const BLOCK_BYTES: u64 = 4 << 10;

/// What is put by, shared by a store and its backend.
#[derive(Debug, Default)]
pub(super) struct Reserve {
    /// Where; `None` for a store that is no file.
    path: Option<PathBuf>,
    /// How much, as long as there is room.
    full_bytes: u64,
    held: Mutex<Held>,
}

/// What is left of it.
#[derive(Debug, Default)]
struct Held {
    file: Option<File>,
    bytes: u64,
}

impl Reserve {
    /// What earlier runs have left in the file at `path`. It is [filled](Self::fill) up to a part of `reserve_bytes`.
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

    /// Bytes that are put by.
    pub(super) fn bytes(&self) -> u64 {
        self.held().bytes
    }

    /// Puts by what is missing, if the file system can do that.
    pub(super) fn fill(&self) {
        let mut held = self.held();
        let Some(path) = self.path.as_ref().filter(|_| held.bytes < self.full_bytes) else {
            return;
        };
        if held.file.is_none() {
            held.file = create_file(path).ok();
        }
        let Held { file, bytes } = &mut *held;
        if let Some(file) = file {
            match file.allocate(self.full_bytes) {
                Ok(()) => *bytes = self.full_bytes,
                // A part may have been taken.
                Err(_) => drop(file.set_len(*bytes)),
            }
        }
    }

    /// Writes so many bytes; again and again, as long as there is no room and something to be given up for it.
    pub(super) fn make_room(
        &self,
        bytes: usize,
        write: impl Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        loop {
            match write() {
                Err(error) if is_full(&error) && self.give_up(bytes as u64) => {}
                written => return written,
            }
        }
    }

    fn give_up(&self, needed: u64) -> bool {
        let Held { file, bytes } = &mut *self.held();
        let left = bytes.saturating_sub(needed.max(1).next_multiple_of(BLOCK_BYTES));
        let is_less = left < *bytes && file.as_ref().is_some_and(|f| f.set_len(left).is_ok());
        if is_less {
            *bytes = left;
        }
        is_less
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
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
    fn a_write_that_finds_no_room_gets_what_was_put_by_until_that_is_used_up() {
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
                match tries.get() > times {
                    true => Ok(()),
                    false => Err(ErrorKind::StorageFull.into()),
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
        let broken = reserve.make_room(1, || Err(ErrorKind::Other.into()));
        assert!(broken.is_err());
        assert_eq!(length(), 9, "room is not what was missing");
    }
}
