//! The state that commands run with: that of one connection, and that of the node's front end.

use bytes::Bytes;
use replica::Level;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::ask::{Asker, Guarantees};
use super::cursors::Cursors;
use super::is;
use super::order::{UnderWay, WriteGuard};
use super::transactions::Transaction;
use crate::backend::Backend;
use crate::backpressure::memory::MemoryLimit;
use crate::backpressure::rota::Rota;
use crate::backpressure::share::{Allowance, Bound, Share, Unread};
use crate::backpressure::throttle::Throttle;
use crate::model::password::{Password, Queue};
use crate::resp::reply::Protocol;
use crate::telemetry::metrics::RequestMetrics;

/// The state that the connections of one node share.
pub(crate) struct Shared {
    /// The node.
    pub(crate) backend: Arc<dyn Backend>,
    /// Connections open now.
    pub(crate) connections: AtomicUsize,
    /// The metrics of connections and commands.
    pub(crate) metrics: Arc<RequestMetrics>,
    /// The memory budget for large commands in flight.
    pub(crate) long: Bound,
    /// The memory budget for large commands that are partially received or queued.
    pub(crate) unfinished: Bound,
    /// Bytes of long answers that their clients have not read.
    pub(crate) unread: Unread,
    /// The fairness gate for reading large commands.
    pub(crate) rota: Rota,
    /// Slows down large commands and replies in favour of small ones.
    pub(crate) throttle: Throttle,
    next_client: AtomicU64,
    /// Reads that were answered without the node's inbox, as far as they were logged.
    pub(super) reads_here: AtomicU64,
    pub(super) cursors: Cursors,
    /// The password with which clients must authenticate.
    pub(super) password: Option<Password>,
    pub(super) memory: MemoryLimit,
}

impl Shared {
    /// The shared part of a front end without connections.
    pub(crate) fn new(backend: Arc<dyn Backend>, password: Option<Password>) -> Self {
        let limits = backend.limits();
        let metrics = backend.metrics();
        let memory_limit = i64::try_from(limits.max_memory_bytes).unwrap_or(i64::MAX);
        metrics.memory_limit.set(memory_limit);
        Self {
            memory: MemoryLimit::new(limits.max_memory_bytes),
            cursors: Cursors::new(limits.scan_cursors),
            metrics,
            long: Bound::new(limits.max_long_bytes),
            unfinished: Bound::new(limits.max_unfinished_bytes),
            unread: Unread::new(limits.max_unread_bytes),
            rota: Rota::default(),
            throttle: Throttle::new(limits.max_long_pause),
            backend,
            connections: AtomicUsize::new(0),
            next_client: AtomicU64::new(1),
            reads_here: AtomicU64::new(1),
            password,
        }
    }
}

/// One connection: what it has negotiated.
pub(crate) struct Session {
    pub(super) shared: Arc<Shared>,
    /// Number of the connection, unique at this node.
    pub(super) id: u64,
    /// The name that the client gave itself.
    pub(super) name: Bytes,
    /// The protocol version of the following replies.
    pub(crate) protocol: Protocol,
    /// Whether the client has yet to authenticate.
    pub(super) is_stranger: bool,
    /// The transaction that the client has started with MULTI and has not ended.
    pub(super) transaction: Option<Transaction>,
    /// Whether the latest SELECT failed. The client may believe that it uses another database.
    pub(super) has_failed_select: bool,
    /// Whether WATCH was refused. The client may believe that its next transaction is guarded.
    pub(super) has_failed_watch: bool,
    /// The queue for the password checks of the client's address.
    pub(super) auth_queue: Queue,
    /// The consistency level, unless a command names another.
    pub(super) level: Level,
    /// What the connection has seen, if it asked for session guarantees.
    pub(super) guarantees: Option<Guarantees>,
    /// Whether a command before the next one has not been answered by the node yet. A local read
    /// must not overtake that command.
    pub(crate) is_behind: bool,
    /// The memory permit that the next command holds until its requests complete.
    pub(crate) share: Share,
    /// The memory budget for read replies that wait to be sent.
    pub(crate) allowance: Allowance,
    /// Commands that must not be overtaken.
    pub(super) under_way: Arc<UnderWay>,
}

impl Session {
    /// Creates the state of a new connection.
    pub(crate) fn new(shared: Arc<Shared>, auth_queue: Queue) -> Self {
        let id = shared.next_client.fetch_add(1, Ordering::Relaxed);
        Self::with_id(shared, auth_queue, id)
    }

    fn with_id(shared: Arc<Shared>, auth_queue: Queue, id: u64) -> Self {
        Self {
            is_stranger: shared.password.is_some(),
            level: shared.backend.limits().default_level,
            shared,
            id,
            name: Bytes::new(),
            protocol: Protocol::default(),
            transaction: None,
            has_failed_select: false,
            has_failed_watch: false,
            auth_queue,
            guarantees: None,
            is_behind: false,
            share: Share::default(),
            allowance: Allowance::default(),
            under_way: Arc::default(),
        }
    }

    /// Resets the connection's settings and authentication. Commands in flight keep their order.
    pub(super) fn reset(&mut self) {
        let new = Self::with_id(Arc::clone(&self.shared), self.auth_queue.clone(), self.id);
        *self = Self {
            allowance: self.allowance.clone(),
            under_way: Arc::clone(&self.under_way),
            ..new
        };
    }

    /// Copies the state with which a write starts later. The connection may change meanwhile.
    pub(super) fn for_later_write(&self) -> Self {
        Self {
            level: self.level,
            guarantees: self.guarantees.clone(),
            share: self.share.clone(),
            allowance: self.allowance.clone(),
            ..Self::with_id(Arc::clone(&self.shared), self.auth_queue.clone(), self.id)
        }
    }

    /// Returns a guard that must live until the connection has sent its last reply.
    pub(crate) fn write_guard(&self) -> WriteGuard {
        self.under_way.guard()
    }

    /// Returns whether the client has yet to authenticate.
    pub(crate) fn is_stranger(&self) -> bool {
        self.is_stranger
    }

    /// Makes the transaction fail that a rejected command belongs to, or would have guarded.
    pub(super) fn note_rejected(&mut self, name: &[u8]) {
        match &mut self.transaction {
            Some(transaction) => transaction.abort(),
            None if is(name, "WATCH") => self.has_failed_watch = true,
            None if is(name, "UNWATCH") => self.has_failed_watch = false,
            None => {}
        }
    }

    pub(super) fn backend(&self) -> &dyn Backend {
        &*self.shared.backend
    }

    /// Returns the context with which the current command submits its requests.
    pub(super) fn asker(&self) -> Asker {
        Asker {
            shared: Arc::clone(&self.shared),
            level: self.level,
            guarantees: self.guarantees.clone(),
            share: self.share.weak(),
            has_read: false,
            coordinator: None,
            max_reply_bytes: self.backend().limits().max_reply_bytes,
            allowance: self.allowance.clone(),
        }
    }
}
