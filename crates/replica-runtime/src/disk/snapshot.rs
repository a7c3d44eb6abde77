//! Snapshots: point-in-time copies of a store, taken while the node serves requests.
//!
//! ```text
//! snapshot/
//!   snapshot.json   the manifest: format, cluster, node, terms, time, size and checksum
//!   store           a store that is marked as a copy
//! ```

use redb::Database;
use redb::backends::FileBackend;
use replica::storage::StorageError;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use twox_hash::XxHash3_128;

use super::create::{
    create_file, holds_only, private_directory, private_file, rename, sync_directory, with_suffix,
};
use super::engine::Engine;
use super::error::{AtPath as _, ReadError, StoreError, failure};
use super::long_values::TableWriter;
use super::options::StoreOwner;
use super::record::note_life;
use super::state::Life;
use super::tables::View;
use crate::cluster::StoreTerms;
use crate::system::unix_ms;

/// The version of the snapshot format. Other versions are rejected.
pub(super) const SNAPSHOT_FORMAT: u32 = 1;

/// The name of the manifest in a snapshot.
const MANIFEST: &str = "snapshot.json";

/// The name of the store in a snapshot.
pub(super) const STORE: &str = "store";

/// The maximum size of a manifest, in bytes.
const MAX_MANIFEST_BYTES: u64 = 1 << 16;

/// The cache size in bytes for building a copy.
const COPY_CACHE_BYTES: usize = 16 << 20;

/// The metadata of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotManifest {
    /// The version of the snapshot format.
    pub format: u32,
    /// The owner of the store from which the snapshot was taken.
    #[serde(flatten)]
    pub owner: StoreOwner,
    /// The cluster-wide settings under which the data was written. `None` if the snapshot does not
    /// record them, as in snapshots from early versions or from a cluster whose nodes all run in
    /// one process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terms: Option<StoreTerms>,
    /// When the snapshot was taken, in milliseconds since the Unix epoch.
    pub taken_unix_ms: u64,
    /// The number of entries in all tables.
    pub entries: u64,
    /// The size of the store file in bytes.
    pub bytes: u64,
    /// The 128-bit XXH3 hash of the store file, in hexadecimal.
    pub checksum: String,
}

/// The contents of the manifest file.
#[derive(Serialize, Deserialize)]
pub(super) struct ManifestFile {
    #[serde(flatten)]
    pub(super) manifest: SnapshotManifest,
    /// The value type of a [`Node`](crate::Node). The Redis server has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) value_type: Option<String>,
}

/// The location and metadata of a completed snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotReport {
    /// The snapshot's directory.
    pub path: PathBuf,
    /// The snapshot's metadata.
    #[serde(flatten)]
    pub manifest: SnapshotManifest,
}

/// Reads the manifest of a snapshot.
///
/// # Errors
/// Fails if the manifest is missing, cannot be read, or has an unsupported format.
pub fn read_snapshot_manifest(snapshot: &Path) -> Result<SnapshotManifest, StoreError> {
    Ok(read_manifest_file(snapshot)?.manifest)
}

pub(super) fn read_manifest_file(snapshot: &Path) -> Result<ManifestFile, StoreError> {
    let path = snapshot.join(MANIFEST);
    let file = File::open(&path).at(&path)?;
    let text = io::read_to_string(file.take(MAX_MANIFEST_BYTES)).at(&path)?;
    let damaged = |e: serde_json::Error| StoreError::damaged(&path, e);
    let value: serde_json::Value = serde_json::from_str(&text).map_err(damaged)?;
    // Check the version first, because a later format may have different fields.
    let format = value.get("format").and_then(serde_json::Value::as_u64);
    match format {
        Some(found) if found != u64::from(SNAPSHOT_FORMAT) => Err(StoreError::Format {
            found: u32::try_from(found).unwrap_or(u32::MAX),
            expected: SNAPSHOT_FORMAT,
            path,
        }),
        _ => serde_json::from_value(value).map_err(damaged),
    }
}

impl Engine {
    /// Copies the current contents of the store to a new directory. The directory gets its name,
    /// durably, once it is complete.
    pub(super) fn snapshot(
        &self,
        to: &Path,
        value_type: Option<String>,
    ) -> Result<SnapshotReport, StorageError> {
        let failed = |cause: &dyn std::fmt::Display| failure("snapshot", to, cause);
        if to.extension().is_some_and(|end| end == "partial") {
            return Err(failed(
                &"the suffix .partial is reserved for unfinished snapshots, which get deleted; \
                     choose another name",
            ));
        }
        if to.try_exists().map_err(|e| failed(&e))? {
            return Err(failed(&"the path already exists"));
        }
        let partial = with_suffix(to, "partial");
        remove_leftover(&partial).map_err(|e| failed(&e))?;
        let made = self
            .snapshot_into(&partial, value_type)
            .and_then(|manifest| {
                rename(&partial, to).map_err(|e| failed(&e))?;
                let path = to.to_owned();
                Ok(SnapshotReport { path, manifest })
            });
        if made.is_err() {
            // If the removal fails, the next snapshot with the same name removes the leftovers.
            let _left = remove_leftover(&partial);
        }
        made
    }

    fn snapshot_into(
        &self,
        directory: &Path,
        value_type: Option<String>,
    ) -> Result<SnapshotManifest, StorageError> {
        let failed = |cause: &dyn std::fmt::Display| failure("snapshot", directory, cause);
        private_directory()
            .create(directory)
            .map_err(|e| failed(&e))?;
        let store = directory.join(STORE);
        let operations = &*self.database.operations;
        let owner = self.options.owner;
        let entries = self.read(|from| copy(from, &store, owner, operations, |e| failed(&e)))?;
        let manifest = || -> io::Result<SnapshotManifest> {
            let (bytes, checksum) =
                copy_bytes(&mut File::open(&store)?, &mut CountingSink(operations))?;
            let manifest = SnapshotManifest {
                format: SNAPSHOT_FORMAT,
                owner: self.options.owner,
                terms: self.options.terms,
                taken_unix_ms: unix_ms(),
                entries,
                bytes,
                checksum,
            };
            let contents = ManifestFile {
                manifest,
                value_type,
            };
            let mut file = create_file(&directory.join(MANIFEST))?;
            serde_json::to_writer_pretty(&mut file, &contents)?;
            file.write_all(b"\n")?;
            file.sync_all()?;
            sync_directory(directory)?;
            Ok(contents.manifest)
        };
        manifest().map_err(|e| failed(&e))
    }
}

/// Checks and copies all entries to a new store that is marked as a copy. Returns their number.
///
/// Every error of the new store, such as a full disk, must go through `failed`. A bare `?` would
/// treat it as a read error, which can mark the source as corrupt.
fn copy(
    from: &View,
    to: &Path,
    owner: StoreOwner,
    operations: &AtomicU64,
    failed: impl Fn(redb::Error) -> StorageError,
) -> Result<u64, ReadError> {
    let target = |error| ReadError::Visitor(failed(error));
    let create = || -> Result<_, redb::Error> {
        let file = private_file().create_new(true).open(to)?;
        let database = Database::builder()
            .set_cache_size(COPY_CACHE_BYTES)
            .create_with_backend(FileBackend::new(file.try_clone()?))?;
        Ok((file, database))
    };
    let (file, database) = create().map_err(target)?;
    let transaction = database.begin_write().map_err(|e| target(e.into()))?;
    let mut entries = 0;
    let mut unsynced_bytes = 0;
    for name in from.tables()? {
        let mut table = TableWriter::open(&transaction, &name).map_err(target)?;
        from.scan(&name, &mut |key, value| {
            entries += 1;
            operations.fetch_add(1, Relaxed);
            // Sync in steps. A single sync of a large copy would take so long that a shutdown would
            // consider the disk hung.
            unsynced_bytes += key.len() + value.len();
            if unsynced_bytes >= COPY_CACHE_BYTES {
                unsynced_bytes = 0;
                file.sync_data().map_err(|e| failed(e.into()))?;
            }
            table.put(key, Some(value)).map_err(&failed)
        })?;
    }
    transaction.commit().map_err(|e| target(e.into()))?;
    note_life(&database, owner, Life::Snapshot).map_err(target)?;
    Ok(entries)
}

/// Discards bytes, and counts each write as an operation of the store.
struct CountingSink<'c>(&'c AtomicU64);

impl io::Write for CountingSink<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.fetch_add(1, Relaxed);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Copies all bytes, and returns their number and checksum.
pub(super) fn copy_bytes(
    from: &mut impl io::Read,
    to: &mut impl io::Write,
) -> io::Result<(u64, String)> {
    let mut hasher = XxHash3_128::new();
    let mut buffer = vec![0; 1 << 18];
    let mut bytes = 0;
    loop {
        let read = match from.read(&mut buffer) {
            Ok(0) => break,
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        hasher.write(&buffer[..read]);
        to.write_all(&buffer[..read])?;
        bytes += read as u64;
    }
    Ok((bytes, format!("{:032x}", hasher.finish_128())))
}

/// Removes only the files that an interrupted snapshot leaves, because clients choose the directory
/// name.
fn remove_leftover(directory: &Path) -> io::Result<()> {
    match holds_only(directory, &[STORE, MANIFEST]) {
        Ok(true) => fs::remove_dir_all(directory),
        Ok(false) => Err(io::Error::other(format!(
            "{} already exists and is not an unfinished snapshot; move it or choose another \
             snapshot name",
            directory.display()
        ))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
