//! The local copies of a device's documents. The names and the contents of the files are frozen.
//!
//! | File | Contents |
//! |---|---|
//! | `ID.crdt` | the chunks of the document whose name has this SHA-256 hash, in hexadecimal |
//! | `ID.name` | the name; version 0.1.2 did not write it |
//! | `ID.unsent` | the name, while the chunks may have edits that the cluster has not confirmed |
//! | `ID.loading` | the name, while the chunks have never had the cluster's contents |
//! | `ID.reader` | the name, while the device can only read the document |
//! | `ID.withheld` | the name, while the unconfirmed edits must not be uploaded |
//! | `replicas` | the incarnations of the cluster's replicas, which reveal a restore |
//! | `ID.new`, `replicas.new` | a file that is being replaced |
//! | `lock` | nothing; one client has it locked |

use crdt::document::Chunk;
use crdt::document::cluster::internal::Marks;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};

use super::Error;
use super::lock::Lock;

const CHUNKS: &str = "crdt";
const NAME: &str = "name";
const UNSENT: &str = "unsent";
const LOADING: &str = "loading";
const READER: &str = "reader";
const WITHHELD: &str = "withheld";
const TEMPORARY: &str = "new";

/// The extensions of a document's files. The chunks come first, so that they never lack a marker.
const EXTENSIONS: [&str; 7] = [CHUNKS, TEMPORARY, UNSENT, LOADING, READER, WITHHELD, NAME];

const LOCK: &str = "lock";
const REPLICAS: &str = "replicas";

/// All methods block.
pub(super) struct Directory {
    path: PathBuf,
    lock: Lock,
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
            let mut builder = DirBuilder::new();
            #[cfg(unix)]
            std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
            builder.recursive(true).create(&path)?;
            new.into_iter().try_for_each(sync_parent)?;
            private().open(path.join(LOCK))
        };
        let lock = match Lock::acquire(create().map_err(at(&path))?, &path) {
            Ok(lock) => lock,
            Err(TryLockError::WouldBlock) => return Err(Error::Locked(path)),
            Err(TryLockError::Error(error)) => return Err(at(&path)(error)),
        };
        let directory = Self { path, lock };
        #[cfg(unix)]
        directory.restrict()?;
        Ok(directory)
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
    pub(super) fn unsent(&self) -> Result<BTreeSet<String>, Error> {
        self.read_names(&[UNSENT])
    }

    pub(super) fn names(&self) -> Result<BTreeSet<String>, Error> {
        self.read_names(&[NAME, UNSENT, LOADING])
    }

    pub(super) fn replicas(&self) -> Result<Vec<u8>, Error> {
        let path = self.path.join(REPLICAS);
        or_absent(fs::read(&path)).map_err(at(&path))
    }

    pub(super) fn set_replicas(&self, bytes: &[u8]) -> Result<(), Error> {
        let path = self.path.join(REPLICAS);
        replace(&path, bytes).map_err(at(&path))
    }

    /// Removes the files of all documents, and no others. The directory must be unlocked.
    pub(super) fn erase(&self) -> Result<(), Error> {
        let locked = Self::open(self.path.clone())?;
        let mut all = locked.list(&[CHUNKS])?;
        all.extend(locked.list(&EXTENSIONS)?);
        all.push(self.path.join(REPLICAS));
        all.iter().try_for_each(|path| remove(path))
    }

    pub(super) fn unlock(&self) {
        self.lock.release();
    }

    /// Hides the files that version 0.1.2 left readable for other users. The lock's mode shows
    /// whether that is done.
    #[cfg(unix)]
    fn restrict(&self) -> Result<(), Error> {
        use std::os::unix::fs::PermissionsExt as _;

        let metadata = fs::metadata(self.path.join(LOCK)).map_err(at(&self.path))?;
        if metadata.permissions().mode() & 0o077 == 0 {
            return Ok(());
        }
        let mut all = self.list(&EXTENSIONS)?;
        all.push(self.path.join(LOCK));
        for path in all {
            // Some file systems have no modes.
            let _best_effort = fs::set_permissions(path, fs::Permissions::from_mode(0o600));
        }
        Ok(())
    }

    fn read_names(&self, extensions: &[&str]) -> Result<BTreeSet<String>, Error> {
        let markers = self.list(extensions)?.into_iter();
        // A damaged marker still counts when its document is opened.
        let names = markers.filter_map(|path| fs::read_to_string(path).ok());
        Ok(names.collect())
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

    pub(super) fn marks(&self) -> Marks {
        let has = |extension| self.chunks.with_extension(extension).exists();
        Marks {
            is_unconfirmed: has(UNSENT),
            is_loading: has(LOADING),
            is_read_only: has(READER),
            is_withheld: has(WITHHELD),
        }
    }

    /// Stores a chunk durably. Each marker exists whenever the chunks on disk call for it.
    pub(super) fn write(&self, chunk: Option<&Chunk>, marks: Marks) -> Result<(), Error> {
        self.mark(WITHHELD, marks.is_withheld)?;
        self.mark(READER, marks.is_read_only)?;
        self.mark(UNSENT, marks.is_unconfirmed)?;
        if let Some(chunk) = chunk {
            self.record_name()?;
            if marks.is_loading {
                self.mark(LOADING, true)?;
            }
            let write = if chunk.is_whole { replace } else { append };
            write(&self.chunks, &chunk.bytes).map_err(at(&self.chunks))?;
        }
        if !marks.is_loading {
            self.mark(LOADING, false)?;
        }
        Ok(())
    }

    pub(super) fn record_name(&self) -> Result<(), Error> {
        self.mark(NAME, true)
    }

    /// Marks the copy as unconfirmed, unless the device cannot upload it.
    pub(super) fn doubt(&self) -> Result<(), Error> {
        if self.marks().is_read_only || !self.chunks.exists() {
            return Ok(());
        }
        self.mark(UNSENT, true)
    }

    pub(super) fn remove(&self) -> Result<(), Error> {
        for extension in EXTENSIONS {
            remove(&self.chunks.with_extension(extension))?;
        }
        sync_parent(&self.chunks).map_err(at(&self.chunks))
    }

    fn mark(&self, extension: &str, is_set: bool) -> Result<(), Error> {
        let marker = self.chunks.with_extension(extension);
        if marker.exists() == is_set {
            return Ok(());
        }
        let result = if is_set {
            replace(&marker, self.name.as_bytes())
        } else {
            fs::remove_file(&marker)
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
    private().open(&temporary)?;
    append(&temporary, bytes)?;
    fs::rename(&temporary, path)?;
    sync_parent(path)
}

fn remove(path: &Path) -> Result<(), Error> {
    or_absent(fs::remove_file(path)).map_err(at(path))
}

/// Returns the options for an empty file that only its owner can read.
fn private() -> OpenOptions {
    let mut options = File::options();
    options.write(true).create(true).truncate(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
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
