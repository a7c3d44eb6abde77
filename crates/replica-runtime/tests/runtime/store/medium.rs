//! A medium that keeps only what was synced, and that can be full, refuse, and be altered.

use redb::StorageBackend;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How long a sync takes at most while syncs are held up.
const LONGEST_SYNC: Duration = Duration::from_secs(40);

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
}

impl State {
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

impl StorageBackend for Medium {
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
        if state.max_syncs == Some(state.syncs) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.sync();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let mut state = self.state.lock().expect("not poisoned");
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
