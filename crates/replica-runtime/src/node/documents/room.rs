//! A *room* is one open document: its [`State`], and the task that drives it.
//!
//! Members give their input under the room's lock, outside the node's actor, and wake the task.
//! Waiting for that lock blocks no thread, and its holder leaves the worker for costly work.

use bytes::Bytes;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{Announcement, Entry, Member};
use crdt::{Causal, Edit};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Notify, OwnedMutexGuard, mpsc};

use super::cost::Cost;
use super::resources::{Budget, Resources};
use super::state::{Movement, State};
use crate::node::Error;
use crate::system::random;

/// The ticks for which a room outlasts a call of server code.
const LINGER_TICKS: u8 = 2;

/// Keeps a document open for one member.
pub(crate) struct Membership {
    pub(super) room: Arc<Room>,
    pub(super) member: Member,
}

pub(super) struct Room {
    pub(super) state: Arc<Mutex<State>>,
    pub(super) resources: Arc<Resources>,
    pub(super) runtime: Handle,
    /// Held by the one change that may take a decoder, and then wait for `state`.
    pub(super) turn: Mutex<()>,
    pub(super) has_input: Notify,
    pub(super) movements: mpsc::UnboundedSender<(Member, Movement)>,
    pub(super) announcements: mpsc::Sender<Announcement>,
}

impl Room {
    pub(super) async fn lock(&self) -> OwnedMutexGuard<State> {
        let mut state = Arc::clone(&self.state).lock_owned().await;
        state.apply_movements();
        state
    }
}

impl Membership {
    /// Returns the reason why the member was closed.
    pub(crate) async fn error(&self) -> Error {
        self.room.lock().await.error.clone()
    }

    /// Returns whether the cluster holds the document.
    pub(crate) async fn exists(&self) -> bool {
        self.room.lock().await.exists
    }

    pub(crate) async fn read<T: DocumentType + Send, R>(
        &self,
        read: impl FnOnce(&Causal<T>) -> R,
    ) -> Result<R, Error> {
        let state = &mut *self.room.lock().await;
        state.linger_ticks = LINGER_TICKS;
        let contents = state.cache.read(self.member);
        contents.map(read).ok_or_else(|| state.error.clone())
    }

    /// Runs `work` on a copy of the state, off the workers and without the lock.
    pub(crate) async fn on_copy<T: DocumentType + Send, R: Send + 'static>(
        &self,
        work: impl FnOnce(Causal<T>) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let copy = self.read(Causal::clone).await?;
        Ok(Cost::Medium
            .run(&self.room.runtime, move || work(copy))
            .await)
    }

    pub(crate) async fn edit<T: DocumentType + Send, R, E>(
        &self,
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Result<Result<R, E>, Error> {
        let member = self.member;
        let mut state = self.room.lock().await;
        if state.pass_cost() > Cost::Small {
            // `change` cannot move to another thread, but the copying of the document for it can.
            let copy =
                move || edit::<T, _, Infallible>(&mut state, member, |_| Ok(())).map(|_| state);
            state = Cost::Medium.run(&self.room.runtime, copy).await?;
        }
        self.room.has_input.notify_one();
        edit(&mut state, member, change)
    }

    /// Handles an encoded change. The reply goes to the member's recipient.
    pub(crate) async fn change(&self, budget: Budget, number: u64, bytes: Bytes) {
        let member = self.member;
        let room = Arc::clone(&self.room);
        let mut cost = Cost::of_input(bytes.len());
        let (_turn, decoder, mut state) = loop {
            // The decoder comes first, so that keystrokes in this document do not wait for one.
            let turn = match cost {
                Cost::Small => None,
                _ => Some(self.room.turn.lock().await),
            };
            let decoder = room.resources.decoder(cost).await;
            let mut state = room.lock().await;
            let may_copy = state.prepare_change(member, budget, bytes.len());
            if !may_copy || cost == Cost::Large {
                break (turn, decoder, state);
            }
            cost = Cost::Large;
        };
        // A small change can cost a whole pass.
        let cost = cost.max(state.pass_cost().min(Cost::Medium));
        let change = move || {
            state.change(member, number, &bytes);
            drop(state);
            drop(decoder);
            room.has_input.notify_one();
        };
        cost.run(&self.room.runtime, change).await;
    }

    /// Sets the member's presence, whose size the caller has checked.
    pub(crate) async fn set_presence(&self, entry: Entry) {
        let mut state = self.room.lock().await;
        let _checked = state.cache.set_presence(self.member, entry);
        self.room.has_input.notify_one();
    }

    /// Ends the member's access, but keeps its presence until the membership is dropped.
    pub(crate) fn suspend(&self) {
        self.queue(Movement::Suspend);
    }

    pub(super) fn queue(&self, movement: Movement) {
        let _freed = self.room.movements.send((self.member, movement));
        self.room.has_input.notify_one();
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.queue(Movement::Leave);
    }
}

fn edit<T: DocumentType + Send, R, E>(
    state: &mut State,
    member: Member,
    change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
) -> Result<Result<R, E>, Error> {
    state.linger_ticks = LINGER_TICKS;
    let writer = (&mut state.writer, random());
    let edited = state.cache.edit(member, writer, change);
    state.measure();
    Ok(edited.ok_or_else(|| state.error.clone())??)
}
