//! Custom backends of a store, such as the tests' simulated disk.

use redb::{BackendError, StorageBackend};
use std::fmt::Debug;
use std::io;

/// The bytes of one file of a store. Each method fails like the corresponding operation on a file.
#[expect(
    clippy::len_without_is_empty,
    reason = "it is the length of a file, which redb asks for"
)]
pub trait Backend: Debug + Send + Sync + 'static {
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Fills `out` with the bytes at `offset`.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Truncates the bytes, or extends them with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes all earlier changes durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Overwrites the bytes at `offset`.
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;
}

/// Gives a [`Backend`] the interface of redb, whose types are private to this crate.
#[derive(Debug)]
pub(super) struct Custom<B>(pub(super) B);

impl<B: Backend> StorageBackend for Custom<B> {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write(offset, data)?)
    }
}
