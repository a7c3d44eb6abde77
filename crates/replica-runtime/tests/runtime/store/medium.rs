//! A medium that keeps only what was synced, and that can be full, refuse, and be altered.

use redb::{Database, Error, WriteTransaction};
use replica_runtime::disk::{Backend, Store, StoreError, StoreOptions};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How long a sync takes at most while syncs are held up.
const LONGEST_SYNC: Duration = Duration::from_secs(40);

/// The two backends of a store.
#[derive(Debug, Clone, Default)]
pub(crate) struct Media {
    pub(crate) tables: Medium,
    pub(crate) log: Medium,
}

impl Media {
    pub(crate) fn holding(tables: &[u8], log: &[u8]) -> Self {
        let tables = Medium::holding(tables);
        let log = Medium::holding(log);
        Self { tables, log }
    }

    pub(crate) fn open_with(self, options: StoreOptions) -> Result<Store, StoreError> {
        Store::open_media(Path::new("media"), self.tables, self.log, options)
    }

    /// Returns what survives a power loss, possibly during a checkpoint. No commit may run, so the log
    /// can only gain a sync after the tables were copied.
    pub(crate) fn after_power_loss(&self) -> Self {
        let tables = self.tables.after_power_loss();
        let log = self.log.after_power_loss();
        Self { tables, log }
    }

    /// Returns what survives the end of the process: everything that was written.
    pub(crate) fn after_kill(&self) -> Self {
        Self::holding(&self.tables.bytes(), &self.log.bytes())
    }

    /// Allows this many more writes, resizes and syncs of both backends, and makes all later ones fail.
    pub(crate) fn stop_after(&self, operations: i64) {
        let left = Arc::new(AtomicI64::new(operations));
        for medium in self.both() {
            medium.state.lock().expect("not poisoned").operations_left = Some(Arc::clone(&left));
        }
    }

    /// Applies [`Medium::limit`] to both backends.
    pub(crate) fn limit(&self, more: Option<usize>) {
        self.both().for_each(|medium| medium.limit(more));
    }

    /// Returns the syncs of both backends so far.
    pub(crate) fn syncs(&self) -> u64 {
        self.both().map(Medium::syncs).sum()
    }

    /// Makes every sync of both backends fail from now on.
    pub(crate) fn fail(&self) {
        self.both().for_each(Medium::fail);
    }

    /// Sets whether the syncs of both backends wait.
    pub(crate) fn hold_up(&self, is_held_up: bool) {
        self.both().for_each(|medium| medium.hold_up(is_held_up));
    }

    fn both(&self) -> impl Iterator<Item = &Medium> {
        [&self.tables, &self.log].into_iter()
    }
}

/// A medium with a volatile cache: writes reach what survives only when they are synced.
#[derive(Debug, Clone, Default)]
pub(crate) struct Medium {
    state: Arc<Mutex<State>>,
    is_held_up: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
struct State {
    /// What a reader sees.
    volatile: Vec<u8>,
    /// What is left after the power was cut.
    synced: Vec<u8>,
    /// Where the two may differ.
    changed: Vec<Range<usize>>,
    /// The number of syncs after which the medium refuses to sync.
    max_syncs: Option<u64>,
    /// Bytes beyond which the medium refuses to grow.
    capacity: Option<usize>,
    /// Syncs so far.
    syncs: u64,
    /// How many more operations may change this medium, or another that shares the counter.
    operations_left: Option<Arc<AtomicI64>>,
}

impl State {
    fn count_operation(&self) -> io::Result<()> {
        match &self.operations_left {
            Some(left) if left.fetch_sub(1, Ordering::Relaxed) <= 0 => {
                Err(io::Error::other("the process has ended"))
            }
            _ => Ok(()),
        }
    }

    fn sync(&mut self) {
        self.syncs += 1;
        let length = self.volatile.len();
        set_length(&mut self.synced, length);
        for range in self.changed.drain(..) {
            let range = range.start.min(length)..range.end.min(length);
            self.synced[range.clone()].copy_from_slice(&self.volatile[range]);
        }
    }
}

/// As `resize` with zeros, which unoptimised goes byte by byte.
fn set_length(bytes: &mut Vec<u8>, length: usize) {
    bytes.truncate(length);
    bytes.append(&mut vec![0; length - bytes.len()]);
}

impl Medium {
    /// A medium that holds these bytes.
    pub(crate) fn holding(bytes: &[u8]) -> Self {
        let medium = Self::default();
        let mut state = medium.state.lock().expect("not poisoned");
        state.volatile = bytes.to_vec();
        state.synced = bytes.to_vec();
        drop(state);
        medium
    }

    /// What a reader sees.
    pub(crate) fn bytes(&self) -> Vec<u8> {
        self.state.lock().expect("not poisoned").volatile.clone()
    }

    /// Runs `edit` on the redb database that this medium holds, and commits its changes.
    pub(crate) fn edit<T>(&self, edit: impl FnOnce(&WriteTransaction) -> Result<T, Error>) -> T {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, self.bytes()).expect("written");
        let database = Database::create(&file).expect("a database");
        let transaction = database.begin_write().expect("a transaction");
        let result = edit(&transaction).expect("edited");
        transaction.commit().expect("committed");
        drop(database);
        let bytes = std::fs::read(&file).expect("read");
        self.set_len(bytes.len() as u64).expect("resized");
        self.write(0, &bytes).expect("written");
        self.sync_data().expect("synced");
        result
    }

    /// Lets the medium grow by so many bytes and no more; `None` lifts the limit.
    pub(crate) fn limit(&self, more: Option<usize>) {
        let mut state = self.state.lock().expect("not poisoned");
        state.capacity = more.map(|more| state.volatile.len() + more);
    }

    /// Syncs so far.
    pub(crate) fn syncs(&self) -> u64 {
        self.state.lock().expect("not poisoned").syncs
    }

    /// Makes every sync fail from now on.
    pub(crate) fn fail(&self) {
        self.fail_after(0);
    }

    /// Allows `syncs` more syncs, and makes all later ones fail.
    pub(crate) fn fail_after(&self, syncs: u64) {
        let mut state = self.state.lock().expect("not poisoned");
        state.max_syncs = Some(state.syncs + syncs);
    }

    /// Whether syncs wait.
    pub(crate) fn hold_up(&self, is_held_up: bool) {
        self.is_held_up.store(is_held_up, Ordering::Relaxed);
    }

    /// The medium as it is after the power was cut now.
    pub(crate) fn after_power_loss(&self) -> Self {
        let synced = self.state.lock().expect("not poisoned").synced.clone();
        let state = State {
            volatile: synced.clone(),
            synced,
            ..State::default()
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            ..Self::default()
        }
    }
}

impl Backend for Medium {
    fn len(&self) -> io::Result<u64> {
        Ok(self.state.lock().expect("not poisoned").volatile.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let state = self.state.lock().expect("not poisoned");
        let end = start + out.len();
        let source = state
            .volatile
            .get(start..end)
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(source);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let len = usize::try_from(len).map_err(io::Error::other)?;
        let mut state = self.state.lock().expect("not poisoned");
        state.count_operation()?;
        if state.capacity.is_some_and(|capacity| len > capacity) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let before = state.volatile.len();
        state.changed.push(before.min(len)..len);
        set_length(&mut state.volatile, len);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let begun = Instant::now();
        while self.is_held_up.load(Ordering::Relaxed) && begun.elapsed() < LONGEST_SYNC {
            std::thread::sleep(Duration::from_millis(1));
        }
        let mut state = self.state.lock().expect("not poisoned");
        state.count_operation()?;
        if state.max_syncs == Some(state.syncs) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.sync();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let mut state = self.state.lock().expect("not poisoned");
        state.count_operation()?;
        let target = state.volatile.get_mut(start..start + data.len());
        target
            .ok_or(io::ErrorKind::UnexpectedEof)?
            .copy_from_slice(data);
        state.changed.push(start..start + data.len());
        Ok(())
    }
}

#[test]
fn the_test_medium_does_lose_what_is_not_synced() {
    let medium = Medium::default();
    medium.set_len(4).expect("resized");
    medium.write(0, b"lost").expect("written");
    assert_eq!(medium.after_power_loss().len().expect("a length"), 0);
    medium.sync_data().expect("synced");
    assert_eq!(medium.after_power_loss().bytes(), b"lost");
}
