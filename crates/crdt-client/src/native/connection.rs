//! The task that carries out the actions of the [`Device`].

use crdt::document::cluster::internal::{Action, Device};
use futures_util::FutureExt as _;
use futures_util::future::Fuse;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{self, Instant};
use tokio_tungstenite::tungstenite::http::Uri;

use super::slot::AnySlot;
use super::{Token, lock, socket};

/// The longest sleep. A node could ask for one that overflows the clock.
const MAX_SLEEP_MS: u64 = 3_600_000;

/// Lock the device before any document.
pub(super) struct Connection {
    device: Mutex<Device<AnySlot>>,
    pub(super) has_input: Notify,
}

impl Connection {
    pub(super) fn new(random: u64) -> Self {
        Self {
            device: Mutex::new(Device::new(random)),
            has_input: Notify::new(),
        }
    }

    pub(super) fn input<R>(&self, input: impl FnOnce(&mut Device<AnySlot>) -> R) -> R {
        let result = input(&mut lock(&self.device));
        self.has_input.notify_one();
        result
    }

    /// Runs until it is dropped.
    pub(super) async fn run(&self, urls: Vec<Uri>, mut token: Token) {
        let started = Instant::now();
        let now_ms = || started.elapsed().as_millis() as u64;
        let receive = |frame: &[u8]| self.input(|device| device.handle_frame(frame, now_ms()));
        let poll = || lock(&self.device).poll(now_ms());
        let (mut socket, mut fetch) = (Fuse::terminated(), Fuse::terminated());
        let mut outgoing = mpsc::unbounded_channel().0;
        loop {
            while let Some(action) = poll() {
                match action {
                    Action::Connect(index) => {
                        let frames;
                        (outgoing, frames) = mpsc::unbounded_channel();
                        let url = urls[index as usize % urls.len()].clone();
                        socket = socket::run(url, frames, receive).boxed().fuse();
                    }
                    Action::Disconnect => {
                        (socket, fetch) = (Fuse::terminated(), Fuse::terminated());
                    }
                    Action::FetchToken => fetch = token.fetch().fuse(),
                    Action::Send(frame) => drop(outgoing.send(frame)),
                }
            }
            let sleep_ms = self.publish().saturating_sub(now_ms()).min(MAX_SLEEP_MS);
            tokio::select! {
                reason = &mut socket => lock(&self.device).handle_failure(reason, now_ms()),
                fetched = &mut fetch => match fetched {
                    Ok(token) => lock(&self.device).handle_token(&token),
                    Err(reason) => lock(&self.device).handle_failure(reason, now_ms()),
                },
                () = self.has_input.notified() => {}
                () = time::sleep(Duration::from_millis(sleep_ms)) => {}
            }
        }
    }

    /// Wakes the waiters of the changed documents, and returns the device's deadline.
    fn publish(&self) -> u64 {
        let device = lock(&self.device);
        device.documents().values().for_each(|it| it.0.publish());
        device.deadline().unwrap_or(u64::MAX)
    }
}
