//! I/O errors name the file that they concern.

use replica_runtime::disk::{Store, SyncPolicy, restore_snapshot};
use std::fmt::Display;
use std::fs;
use std::path::Path;

use super::{Contents, commit, medium::Media, options, started};

#[track_caller]
fn assert_names<T>(result: Result<T, impl Display>, path: &Path) {
    let error = result.err().expect("it fails").to_string();
    assert!(error.contains(&*path.to_string_lossy()), "{error}");
}

#[test]
fn failed_commit_names_the_store() {
    let media = Media::default();
    let mut store = started(media.clone(), SyncPolicy::Always);
    media.fail();
    let committed = commit(&mut store, 1, &mut Contents::new());
    assert_names(committed, Path::new("media"));
}

#[test]
fn failed_snapshot_restore_and_size_query_name_their_files() {
    let directory = tempfile::tempdir().expect("a directory");
    let [path, missing, snapshot, data] =
        ["store", "missing/copy", "snapshot", "data"].map(|name| directory.path().join(name));
    let store = Store::open(&path, options(SyncPolicy::Always)).expect("it opens");
    assert_names(store.snapshot(&missing), &missing);

    store.snapshot(&snapshot).expect("it is made");
    // On Unix, a directory can be opened but not read.
    let source = snapshot.join("store");
    fs::remove_file(&source).expect("removed");
    fs::create_dir(&source).expect("created");
    assert_names(restore_snapshot(&snapshot, &data, None), &source);

    fs::remove_file(&path).expect("removed");
    assert_names(store.reader().file_bytes(), &path);
}
