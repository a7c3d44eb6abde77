//! Creates files and directories: durably, and accessible only to their owner.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

/// Returns options that open a file for reading and writing, and give a new file mode 0600.
pub(super) fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.read(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Returns a builder that gives new directories mode 0700.
pub(super) fn private_directory() -> DirBuilder {
    #[cfg_attr(not(unix), expect(unused_mut, reason = "only Unix has modes"))]
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
}

/// Creates a file, or empties an existing file. On Unix, only the owner can access a new file (mode
/// 0600).
///
/// # Errors
/// Returns the operating system's error if the file cannot be opened.
pub fn create_file(path: &Path) -> io::Result<File> {
    private_file().create(true).truncate(true).open(path)
}

/// Creates a directory and its missing parents, and syncs their entries to disk. On Unix, only the
/// owner can access the new directories (mode 0700).
///
/// # Errors
/// Returns the operating system's error if a directory cannot be created or synced.
pub fn create_directory(path: &Path) -> io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    private_directory().recursive(true).create(path)?;
    missing
        .into_iter()
        .map(directory)
        .try_for_each(sync_directory)
}

/// Returns whether a directory has no entries other than `names`.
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

/// Makes the entries of a directory durable.
///
/// Does nothing on platforms other than Unix, where [`File::open`] cannot open a directory.
///
/// # Errors
/// Returns the operating system's error if the directory cannot be opened or synced.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(path)?.sync_all()?;
    }
    Ok(())
}

/// Returns the directory that contains a file.
pub(super) fn directory(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

/// Returns `path` with `suffix` appended to its file name.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    // Append to the file name, because the path may end with a slash.
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".");
    name.push(suffix);
    path.with_file_name(name)
}
