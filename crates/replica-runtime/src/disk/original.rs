//! Detects whether a store is the original or a copy.
//!
//! Each start creates the file `store.original`, which holds its own inode number and creation
//! time. A copy of that file has another inode, so its contents no longer match. On a file system
//! that reports no such metadata, every store may be a copy.

use replica::protocol::Start;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use super::create::{create_file, directory, sync_directory, with_suffix};

const SUFFIX: &str = "original";

/// Returns whether `store` is the original, is a copy, or may be either.
pub(super) fn start(store: &Path) -> Start {
    match describe(store) {
        Ok(_) if is_marked(store) => Start::Restore,
        Ok(_) => Start::KnownCopy,
        Err(_) => Start::Copied,
    }
}

/// Returns whether a node has last started from the files at `store`, and not from other ones.
fn is_marked(store: &Path) -> bool {
    let path = with_suffix(store, SUFFIX);
    matches!((fs::read_to_string(&path), describe(&path)), (Ok(kept), Ok(found)) if kept == found)
}

/// Marks `store` as the original. The marker is a new file, so an older marker that is later copied
/// over it does not match. It replaces the old marker atomically, because a crash must not make the
/// store look like a copy.
pub(super) fn mark(store: &Path) -> io::Result<()> {
    let path = with_suffix(store, SUFFIX);
    let new = with_suffix(&path, "new");
    if new.try_exists()? {
        fs::remove_file(&new)?;
    }
    let mut file = create_file(&new)?;
    file.write_all(describe(&new)?.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, &path)?;
    sync_directory(directory(&path))
}

#[cfg(unix)]
fn describe(path: &Path) -> io::Result<String> {
    let file = fs::metadata(path)?;
    let inode = std::os::unix::fs::MetadataExt::ino(&file);
    let created = file.created()?.duration_since(std::time::UNIX_EPOCH);
    Ok(format!(
        "{inode} {}\n",
        created.map_err(io::Error::other)?.as_nanos()
    ))
}

#[cfg(not(unix))]
fn describe(_: &Path) -> io::Result<String> {
    Err(io::ErrorKind::Unsupported.into())
}
