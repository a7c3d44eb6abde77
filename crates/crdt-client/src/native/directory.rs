//! The local copies of a device's documents. The names and the contents of the files are frozen.
//!
//! | File | Contents |
//! |---|---|
//! | `ID.crdt` | the chunks of the document whose name has this SHA-256 hash, in hexadecimal |
//! | `ID.unsent` | the name, while the chunks may have edits that the cluster has not confirmed |
//! | `ID.loading` | the name, while the chunks have never had the cluster's contents |
//! | `ID.new` | a file that is being replaced |
//! | `lock` | nothing; one client has it locked |

use crdt::document::Chunk;
use crdt::document::cluster::Status;
use sha2::{Digest as _, Sha256};
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};

use super::Error;

const CHUNKS: &str = "crdt";
const UNSENT: &str = "unsent";
const LOADING: &str = "loading";
const TEMPORARY: &str = "new";

/// All methods block.
pub(super) struct Directory {
    path: PathBuf,
    lock: File,
}

/// The files of one document.
#[derive(Clone)]
pub(super) struct Files {
    pub(super) chunks: PathBuf,
    name: String,
}

impl Directory {
    pub(super) fn open(path: PathBuf) -> Result<Self, Error> {
        let create = || {
            let absolute = std::path::absolute(&path)?;
            let new: Vec<_> = absolute.ancestors().take_while(|it| !it.exists()).collect();
            fs::create_dir_all(&path)?;
            new.into_iter().try_for_each(sync_parent)?;
            File::create(path.join("lock"))
        };
        let lock = create().map_err(at(&path))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path, lock }),
            Err(TryLockError::WouldBlock) => Err(Error::Locked(path)),
            Err(TryLockError::Error(error)) => Err(at(&path)(error)),
        }
    }

    pub(super) fn files(&self, name: &str) -> Files {
        // A chosen name must not collide with that of a private document.
        let hash = Sha256::digest(name);
        Files {
            chunks: self.path.join(format!("{hash:x}.{CHUNKS}")),
            name: name.into(),
        }
    }

    /// Returns the names of the documents that have unconfirmed edits.
    pub(super) fn unsent(&self) -> Result<Vec<String>, Error> {
        let markers = self.list(&[UNSENT])?.into_iter();
        // A damaged marker still counts when its document is opened.
        Ok(markers
            .filter_map(|path| fs::read_to_string(path).ok())
            .collect())
    }

    /// Removes the files of all documents, and no others. The directory must be unlocked.
    pub(super) fn erase(&self) -> Result<(), Error> {
        let locked = Self::open(self.path.clone())?;
        let all = locked.list(&[CHUNKS, UNSENT, LOADING, TEMPORARY])?;
        all.iter()
            .try_for_each(|path| fs::remove_file(path).map_err(at(path)))
    }

    pub(super) fn unlock(&self) {
        let _closing_unlocks_too = self.lock.unlock();
    }

    fn list(&self, extensions: &[&str]) -> Result<Vec<PathBuf>, Error> {
        let is_ours = |(id, extension): (&str, &str)| {
            let is_hash = id.len() == 64 && id.bytes().all(|it| it.is_ascii_hexdigit());
            is_hash && extensions.contains(&extension)
        };
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(at(&self.path))? {
            let name = entry.map_err(at(&self.path))?.file_name();
            if name.to_string_lossy().split_once('.').is_some_and(is_ours) {
                found.push(self.path.join(name));
            }
        }
        Ok(found)
    }
}

impl Files {
    /// Returns the chunks, which are empty if there is no file.
    pub(super) fn read(&self) -> Result<Vec<u8>, Error> {
        or_absent(fs::read(&self.chunks)).map_err(at(&self.chunks))
    }

    pub(super) fn len(&self) -> u64 {
        fs::metadata(&self.chunks).map_or(0, |file| file.len())
    }

    pub(super) fn is_unsent(&self) -> bool {
        self.chunks.with_extension(UNSENT).exists()
    }

    pub(super) fn is_loading(&self) -> bool {
        self.chunks.with_extension(LOADING).exists()
    }

    /// Stores a chunk durably. Each marker exists whenever the chunks on disk call for it.
    pub(super) fn write(&self, chunk: Option<&Chunk>, status: &Status) -> Result<(), Error> {
        self.set_unsent(!status.is_stored)?;
        if !status.is_loaded && chunk.is_some() {
            self.mark(LOADING, true)?;
        }
        let written = match chunk {
            Some(chunk) if chunk.is_whole => replace(&self.chunks, &chunk.bytes),
            Some(chunk) => append(&self.chunks, &chunk.bytes),
            None => Ok(()),
        };
        written.map_err(at(&self.chunks))?;
        if status.is_loaded {
            self.mark(LOADING, false)?;
        }
        Ok(())
    }

    pub(super) fn set_unsent(&self, is_unsent: bool) -> Result<(), Error> {
        self.mark(UNSENT, is_unsent)
    }

    pub(super) fn remove(&self) -> Result<(), Error> {
        for extension in [CHUNKS, TEMPORARY, UNSENT, LOADING] {
            let path = self.chunks.with_extension(extension);
            or_absent(fs::remove_file(&path)).map_err(at(&path))?;
        }
        sync_parent(&self.chunks).map_err(at(&self.chunks))
    }

    fn mark(&self, extension: &str, is_set: bool) -> Result<(), Error> {
        let marker = self.chunks.with_extension(extension);
        let result = match (marker.exists(), is_set) {
            (true, false) => fs::remove_file(&marker),
            (false, true) => replace(&marker, self.name.as_bytes()),
            _ => Ok(()),
        };
        result.map_err(at(&marker))
    }
}

/// Runs file operations outside the async threads.
pub(super) async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, Error> + Send + 'static,
) -> Result<R, Error> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| {
        error
            .try_into_panic()
            .map_or(Error::Closed, |it| resume_unwind(it))
    })?
}

fn append(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::options().append(true).open(path)?;
    file.write_all(bytes)?;
    file.sync_data()
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension(TEMPORARY);
    File::create(&temporary)?;
    append(&temporary, bytes)?;
    fs::rename(&temporary, path)?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    // Only Unix can open a directory.
    if cfg!(unix) {
        File::open(path.with_file_name("."))?.sync_all()?;
    }
    Ok(())
}

fn or_absent<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> Error {
    |error| Error::Storage {
        path: path.into(),
        cause: error.into(),
    }
}
