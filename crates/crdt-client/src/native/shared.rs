//! The state that a client's handles, its task and its storage jobs share.

use crdt::document::cluster::internal::{Device, Name};
use std::mem;
use std::sync::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::directory::Directory;
use super::slot::AnySlot;
use super::{Error, lock};

/// The order of the locks is `disk`, `device`, any document, `requests`.
pub(super) struct Shared {
    pub(super) directory: Option<Directory>,
    /// Held while files are in use.
    pub(super) disk: Mutex<()>,
    device: Mutex<Device<AnySlot>>,
    requests: Mutex<Vec<Request>>,
    pub(super) has_input: Notify,
    pub(super) closing: CancellationToken,
    /// Cancelled after the last save, once the directory is free.
    pub(super) stopped: CancellationToken,
    /// The reason why closing has lost something.
    pub(super) failure: Mutex<Option<Error>>,
    started: Instant,
}

/// An input for the device from code that may have a document locked.
pub(super) enum Request {
    Touch(Name),
    Release(Name),
    Reconnect,
}

impl Shared {
    pub(super) fn new(directory: Option<Directory>, random: u64) -> Self {
        Self {
            device: Mutex::new(Device::new(random, directory.is_some())),
            directory,
            disk: Mutex::default(),
            requests: Mutex::default(),
            has_input: Notify::new(),
            closing: CancellationToken::new(),
            stopped: CancellationToken::new(),
            failure: Mutex::default(),
            started: Instant::now(),
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    pub(super) fn request(&self, request: Request) {
        lock(&self.requests).push(request);
        self.has_input.notify_one();
    }

    /// Locks the device, which then has all earlier requests.
    pub(super) fn device(&self) -> MutexGuard<'_, Device<AnySlot>> {
        let mut device = lock(&self.device);
        let requests = mem::take(&mut *lock(&self.requests));
        for request in requests {
            match request {
                Request::Touch(name) => device.touch(name),
                Request::Release(name) => device.release(&name),
                Request::Reconnect => device.reconnect(),
            }
        }
        device
    }

    /// Changes the device, and wakes the client's task.
    pub(super) fn input<R>(&self, input: impl FnOnce(&mut Device<AnySlot>) -> R) -> R {
        let result = input(&mut self.device());
        self.has_input.notify_one();
        result
    }

    pub(super) fn check_running(&self) -> Result<(), Error> {
        if self.closing.is_cancelled() {
            return Err(Error::Closed);
        }
        Ok(())
    }
}
