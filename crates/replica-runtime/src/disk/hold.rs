//! Holds back redb's writes until a file has been checked.
//!
//! redb writes to a file as soon as it opens it, to mark it as open and to repair corruption. These
//! writes stay in memory until every page has been checked, so that a corrupt file remains
//! unmodified.

use redb::StorageBackend;
use std::fmt;
use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::system::lock;

/// The limit on buffered bytes. redb writes a page or two to an intact file. To a corrupt file it
/// writes its list of free pages, which is discarded anyway.
const MAX_HELD_BYTES: usize = 64 << 20;

/// One buffered operation on the backend.
#[derive(Debug)]
enum Step {
    Write(u64, Vec<u8>),
    Length(u64),
    Sync,
}

#[derive(Debug, Default)]
struct Steps {
    steps: Vec<Step>,
    bytes: usize,
}

/// The buffered operations, and whether buffering is on. A store and its backend share it.
pub(super) struct Hold {
    is_holding: AtomicBool,
    /// The original length of the backend.
    found: u64,
    steps: Mutex<Steps>,
}

impl Hold {
    /// Starts to buffer the operations on a backend whose length is `found`.
    pub(super) fn new(found: u64) -> Self {
        Self {
            is_holding: AtomicBool::new(true),
            found,
            steps: Mutex::default(),
        }
    }

    /// Returns whether operations on the backend must be buffered.
    pub(super) fn is_holding(&self) -> bool {
        self.is_holding.load(Ordering::Acquire)
    }

    /// Applies the buffered operations and stops buffering. After an error, buffering continues.
    pub(super) fn release(&self, medium: &dyn StorageBackend) -> io::Result<()> {
        let mut held = lock(&self.steps);
        for step in &held.steps {
            match step {
                Step::Write(offset, data) => medium.write(*offset, data)?,
                Step::Length(length) => medium.set_len(*length)?,
                Step::Sync => medium.sync_data()?,
            }
        }
        *held = Steps::default();
        self.is_holding.store(false, Ordering::Release);
        Ok(())
    }

    /// Returns the length that the backend has after the buffered operations.
    pub(super) fn length(&self) -> u64 {
        let held = lock(&self.steps);
        let resized = held.steps.iter().rev().find_map(|step| match step {
            Step::Length(length) => Some(*length),
            _ => None,
        });
        resized.unwrap_or(self.found)
    }

    pub(super) fn set_length(&self, length: u64) {
        lock(&self.steps).steps.push(Step::Length(length));
    }

    pub(super) fn sync(&self) {
        lock(&self.steps).steps.push(Step::Sync);
    }

    pub(super) fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut held = lock(&self.steps);
        if held.bytes + data.len() > MAX_HELD_BYTES {
            let why = "the storage engine wrote more data than expected while opening the file";
            return Err(io::Error::other(why));
        }
        held.bytes += data.len();
        held.steps.push(Step::Write(offset, data.to_vec()));
        Ok(())
    }

    /// Reads from the backend as if the buffered operations had been applied.
    pub(super) fn read(
        &self,
        medium: &dyn StorageBackend,
        offset: u64,
        out: &mut [u8],
    ) -> io::Result<()> {
        if offset + out.len() as u64 > self.length() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let there = within(offset, out.len(), 0, self.found);
        out[there.end..].fill(0);
        if !there.is_empty() {
            medium.read(offset, &mut out[there])?;
        }
        for step in &lock(&self.steps).steps {
            match step {
                Step::Write(start, data) => {
                    let range = within(offset, out.len(), *start, start + data.len() as u64);
                    if !range.is_empty() {
                        let from = (offset + range.start as u64 - start) as usize;
                        out[range.clone()].copy_from_slice(&data[from..from + range.len()]);
                    }
                }
                // Truncated bytes are gone, even if the backend grows again.
                Step::Length(length) => {
                    let range = within(offset, out.len(), *length, u64::MAX);
                    out[range].fill(0);
                }
                Step::Sync => {}
            }
        }
        Ok(())
    }
}

/// Intersects the `length` bytes at `offset` with `start..end`. The result is relative to `offset`.
fn within(offset: u64, length: usize, start: u64, end: u64) -> std::ops::Range<usize> {
    let place = |at: u64| at.saturating_sub(offset).min(length as u64) as usize;
    place(start)..place(end.max(start))
}

impl fmt::Debug for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hold")
            .field("is_holding", &self.is_holding)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::backends::InMemoryBackend;

    fn read(hold: &Hold, medium: &InMemoryBackend, offset: u64, length: usize) -> Vec<u8> {
        let mut out = vec![0xff; length];
        hold.read(medium, offset, &mut out).expect("it is there");
        out
    }

    #[test]
    fn buffered_writes_are_readable_and_reach_the_backend_on_release() {
        let medium = InMemoryBackend::new();
        medium.set_len(6).expect("resized");
        medium.write(0, b"abcdef").expect("written");
        let hold = Hold::new(6);
        hold.write(1, b"BC").expect("held");
        hold.set_length(4);
        hold.sync();
        hold.set_length(8);
        hold.write(6, b"gh").expect("held");
        assert_eq!(hold.length(), 8);
        let seen = *b"aBCd\0\0gh";
        for (start, end) in [(0, 8), (0, 2), (2, 3), (3, 7), (8, 8)] {
            let found = read(&hold, &medium, start as u64, end - start);
            assert_eq!(found, seen[start..end], "{start}..{end}");
        }
        assert!(hold.read(&medium, 7, &mut [0; 2]).is_err(), "beyond it");
        let mut before = [0; 6];
        medium.read(0, &mut before).expect("read");
        assert_eq!(&before, b"abcdef", "nothing has reached it");
        hold.release(&medium).expect("released");
        assert!(!hold.is_holding());
        let mut after = [0; 8];
        medium.read(0, &mut after).expect("read");
        assert_eq!(after, seen);
    }

    #[test]
    fn buffered_writes_are_bounded() {
        let hold = Hold::new(0);
        let half = vec![0; MAX_HELD_BYTES / 2];
        assert!(hold.write(0, &half).is_ok() && hold.write(0, &half).is_ok());
        assert!(hold.write(0, b"x").is_err());
    }
}
