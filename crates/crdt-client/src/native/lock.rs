//! Keeps a second client out of a directory.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};

pub(super) struct Lock {
    file: File,
    /// The canonical path of the directory, if its file system has no locks.
    claim: Option<PathBuf>,
    released: Once,
}

impl Lock {
    /// Locks `file`, which is in `directory`.
    pub(super) fn acquire(file: File, directory: &Path) -> Result<Self, TryLockError> {
        Self::after(file.try_lock(), file, directory)
    }

    fn after(
        attempt: Result<(), TryLockError>,
        file: File,
        directory: &Path,
    ) -> Result<Self, TryLockError> {
        let claim = match attempt {
            Ok(()) => None,
            // Android has no such lock, but keeps other apps out of an app's directory.
            Err(TryLockError::Error(error)) if error.kind() == ErrorKind::Unsupported => {
                let path = directory.canonicalize().map_err(TryLockError::Error)?;
                if !claims().insert(path.clone()) {
                    return Err(TryLockError::WouldBlock);
                }
                Some(path)
            }
            Err(error) => return Err(error),
        };
        Ok(Self {
            file,
            claim,
            released: Once::new(),
        })
    }

    pub(super) fn release(&self) {
        self.released.call_once(|| match &self.claim {
            Some(path) => _ = claims().remove(path),
            // After a failure, closing the file unlocks it.
            None => _ = self.file.unlock(),
        });
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.release();
    }
}

/// Returns the directories that this process uses without a file lock.
fn claims() -> MutexGuard<'static, BTreeSet<PathBuf>> {
    static CLAIMS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    CLAIMS.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_client_of_a_process_is_refused_without_file_locks() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::create_dir(directory.path().join("inner")).unwrap();
        let acquire = |spelling| {
            let unsupported = Err(TryLockError::Error(ErrorKind::Unsupported.into()));
            Lock::after(
                unsupported,
                tempfile::tempfile().unwrap(),
                &directory.path().join(spelling),
            )
        };

        let first = acquire("").unwrap();
        assert!(matches!(acquire("inner/.."), Err(TryLockError::WouldBlock)));

        first.release();
        let second = acquire("").unwrap();
        drop(first);
        assert!(matches!(acquire(""), Err(TryLockError::WouldBlock)));
        drop(second);
        assert!(acquire("").is_ok());
    }
}
