//! The storage backend under redb, which can hold back writes.

use redb::{BackendError, StorageBackend};
use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::error::is_unreadable;
use super::hold::Hold;
use super::reserve::Reserve;

/// A backend that buffers writes while they are held back, and uses the preallocated reserve when
/// the disk is full.
#[derive(Debug)]
pub(super) struct SwitchedBackend {
    pub(super) medium: Arc<dyn StorageBackend>,
    pub(super) hold: Arc<Hold>,
    pub(super) reserve: Arc<Reserve>,
    pub(super) operations: Arc<AtomicU64>,
}

impl SwitchedBackend {
    fn count_operation(&self) {
        self.operations.fetch_add(1, Ordering::Relaxed);
    }
}

impl StorageBackend for SwitchedBackend {
    fn len(&self) -> Result<u64, BackendError> {
        if self.hold.is_holding() {
            Ok(self.hold.length())
        } else {
            self.medium.len()
        }
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.count_operation();
        let read = if self.hold.is_holding() {
            self.hold.read(&*self.medium, offset, out)
        } else {
            self.medium.read(offset, out).map_err(io::Error::from)
        };
        // redb reports failed reads and failed writes alike, so the error's kind must differ.
        match read {
            Err(error) if is_unreadable(&error) => {
                let cause = format!("cannot read the page at byte {offset}: {error}");
                Err(io::Error::new(io::ErrorKind::InvalidData, cause).into())
            }
            read => Ok(read?),
        }
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        if self.hold.is_holding() {
            self.hold.set_length(len);
        } else {
            self.reserve.make_room(0, || self.medium.set_len(len))?;
        }
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.count_operation();
        if self.hold.is_holding() {
            self.hold.sync();
        } else {
            self.medium.sync_data()?;
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.count_operation();
        if self.hold.is_holding() {
            self.hold.write(offset, data)?;
        } else {
            let write = || self.medium.write(offset, data);
            self.reserve.make_room(data.len(), write)?;
        }
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.medium.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.medium.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.medium.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.medium.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.medium.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.medium.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.medium.query_lock_range(start, end)
    }
}
