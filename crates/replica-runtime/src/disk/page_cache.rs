//! Makes a check of a store read the disk instead of the operating system's page cache.
//!
//! The cache hides pages that have decayed on the disk. After a failed fsync it also holds pages
//! that never reached the disk, and that Linux will not try to write again.

use std::fs::File;
use std::io;
use std::path::Path;

/// The cached pages of a store file. The default has no file and does nothing.
#[derive(Debug, Default)]
pub(super) struct PageCache(Option<File>);

impl PageCache {
    /// Opens the file a second time, on Linux only.
    ///
    /// Linux reports a failed write once per opened file. An fsync through a duplicate of the
    /// writer's descriptor could therefore take an error that the writer must see.
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        let file = cfg!(target_os = "linux").then(|| File::open(path));
        file.transpose().map(Self)
    }

    /// Replaces the cached pages with the contents of the disk.
    pub(super) fn reload(&self) -> io::Result<()> {
        let Some(file) = &self.0 else {
            return Ok(());
        };
        // The kernel drops only clean pages.
        file.sync_data()?;
        #[cfg(target_os = "linux")]
        {
            rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?;
            prefetch(file);
        }
        Ok(())
    }
}

/// Reads the file in order, which is much faster than a check's reads in tree order.
///
/// Stops at an error. The check meets the same error if the page is in use.
#[cfg(target_os = "linux")]
fn prefetch(file: &File) {
    use std::os::unix::fs::FileExt as _;
    let mut buffer = vec![0; 1 << 20];
    let mut offset = 0;
    while let Ok(bytes @ 1..) = file.read_at(&mut buffer, offset) {
        offset += bytes as u64;
    }
}
