//! Making a store, and durable names.

use redb::{Database, backends::FileBackend};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::engine::guarded_open;
use super::record::note_life;
use super::state::Life;
use super::{StoreError, StoreOptions};

/// Makes an empty store at `path`. The name appears, durably, once the store is complete: what is found
/// under it was a store once.
pub(super) fn create(path: &Path, options: &StoreOptions) -> Result<(), StoreError> {
    let partial = with_suffix(path, "new");
    let io = |e| StoreError::io(&partial, e);
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(&partial)
        .map_err(io)?;
    let medium = FileBackend::new(file).map_err(|e| StoreError::opening(&partial, e))?;
    guarded_open(&partial, || {
        let made = Database::builder().create_with_backend(medium);
        let database = made.map_err(|e| StoreError::opening(&partial, e))?;
        note_life(&database, options.owner, Life::New).map_err(|e| StoreError::engine(&partial, e))
    })?;
    rename(&partial, path).map_err(|e| StoreError::io(path, e))
}

/// Makes a directory, with those that it is in, durably.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    fs::create_dir_all(path)?;
    missing
        .into_iter()
        .map(directory)
        .try_for_each(sync_directory)
}

/// Whether a directory has no other names than these.
pub(super) fn holds_only(path: &Path, names: &[&str]) -> io::Result<bool> {
    for entry in fs::read_dir(path)? {
        let found = entry?.file_name();
        if !names.iter().any(|name| found == *name) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Renames a file or directory, durably.
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_directory(directory(to))
}

/// Makes the names in a directory durable. Does nothing on platforms other than Unix, where
/// [`File::open`] cannot open a directory.
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(path)?.sync_all()?;
    }
    Ok(())
}

/// The directory that a file is in.
pub(super) fn directory(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

/// A name beside `path`.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    // Not of the path: that may end with a slash.
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".");
    name.push(suffix);
    path.with_file_name(name)
}
