//! The task that carries out the actions of the device, which makes all decisions.

use crdt::document::cluster::internal::{Action, Job, Outcome};
use futures_util::FutureExt as _;
use futures_util::future::Fuse;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time;

use super::directory::Directory;
use super::shared::Shared;
use super::socket::Nodes;
use super::{Error, Token, lock, storage};

/// The longest sleep. A node could ask for one that overflows the clock.
const MAX_SLEEP_MS: u64 = 3_600_000;

/// Ends all waits when it is dropped, also by a runtime that shuts down.
pub(super) struct Task {
    pub(super) shared: Arc<Shared>,
    pub(super) nodes: Nodes,
    pub(super) token: Token,
}

impl Task {
    /// Runs until the client has closed.
    pub(super) async fn run(mut self) {
        if AssertUnwindSafe(self.drive()).catch_unwind().await.is_err() {
            // The documents are still saved after a panic in the application's code.
            let shared = &self.shared;
            shared.closing.cancel();
            shared
                .input(|device| device.handle_failure("the client has panicked", shared.now_ms()));
            self.drive().await;
        }
    }

    async fn drive(&mut self) {
        let shared = &self.shared;
        let receive = |frame: &[u8]| shared.input(|it| it.handle_frame(frame, shared.now_ms()));
        let poll = || shared.device().poll(shared.now_ms());
        let mut socket = Fuse::terminated();
        let mut fetch = Fuse::terminated();
        let mut outgoing = mpsc::unbounded_channel().0;
        loop {
            let is_closing = shared.closing.is_cancelled();
            if is_closing {
                shared.device().close(shared.now_ms());
            }
            while let Some(action) = poll() {
                match action {
                    Action::Connect(index) => {
                        let (sender, frames) = mpsc::unbounded_channel();
                        outgoing = sender;
                        socket = self.nodes.run(index, frames, receive).boxed().fuse();
                    }
                    Action::Disconnect => {
                        socket = Fuse::terminated();
                        fetch = Fuse::terminated();
                    }
                    Action::FetchToken => fetch = self.token.fetch().fuse(),
                    Action::Send(frame) => {
                        let _socket_reports_its_end = outgoing.send(frame);
                    }
                    Action::Run(job) => start(Arc::clone(shared), job),
                }
            }
            let Some(deadline_ms) = publish(shared) else {
                return;
            };
            let sleep_ms = deadline_ms
                .saturating_sub(shared.now_ms())
                .min(MAX_SLEEP_MS);
            tokio::select! {
                reason = &mut socket => shared.device().handle_failure(reason, shared.now_ms()),
                fetched = &mut fetch => match fetched {
                    Ok(token) => shared.device().handle_token(&token),
                    Err(reason) => shared.device().handle_failure(reason, shared.now_ms()),
                },
                () = shared.has_input.notified() => {}
                () = shared.closing.cancelled(), if !is_closing => {}
                () = time::sleep(Duration::from_millis(sleep_ms)) => {}
            }
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.shared.closing.cancel();
        let _no_file_is_in_use = lock(&self.shared.disk);
        self.shared.directory.iter().for_each(Directory::unlock);
        self.shared.stopped.cancel();
    }
}

/// Wakes the waiters of the changed documents. Returns the next deadline, unless the device has
/// closed.
fn publish(shared: &Shared) -> Option<u64> {
    let mut device = shared.device();
    for name in device.take_changed() {
        if let Some(document) = device.get(&name) {
            document.slot.changes.send_replace(());
        }
    }
    (!device.is_closed()).then(|| device.deadline().unwrap_or(u64::MAX))
}

fn start(shared: Arc<Shared>, job: Job) {
    tokio::task::spawn_blocking(move || {
        let _disk = lock(&shared.disk);
        // Encoding runs the application's code.
        let outcome = catch_unwind(AssertUnwindSafe(|| storage::run(&shared, &job)));
        let outcome = outcome.unwrap_or_else(|_| {
            *lock(&shared.failure) = Some(Error::Closed);
            shared.closing.cancel();
            Err(Error::Closed)
        });
        let outcome = outcome.unwrap_or(Outcome::Failed);
        shared.input(|device| device.handle_outcome(outcome, shared.now_ms()));
    });
}
