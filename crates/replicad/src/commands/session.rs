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
use crate::config::ClientOptions;
use crate::model::password::{Password, Queue};
use crate::resp::reply::Protocol;
use crate::telemetry::metrics::RequestMetrics;

/// What the connections of one node share.
pub(crate) struct Shared {
    /// The node.
    pub(crate) backend: Arc<dyn Backend>,
    /// Connections open now.
    pub(crate) connections: AtomicUsize,
    /// What is counted of them.
    pub(crate) metrics: Arc<RequestMetrics>,
    /// Bytes of long commands that may be in progress.
    pub(crate) long: Bound,
    /// Bytes of long commands that may have come and not started.
    pub(crate) unfinished: Bound,
    /// Bytes of long answers that their clients have not read.
    pub(crate) unread: Unread,
    /// Whose turn it is to read more of a long command.
    pub(crate) rota: Rota,
    /// Whose turn it is to start a long command, or to write a long reply.
    pub(crate) throttle: Throttle,
    next_client: AtomicU64,
    /// Reads that were answered without the node's inbox, as far as they were logged.
    pub(super) reads_here: AtomicU64,
    pub(super) cursors: Cursors,
    /// What clients have to name before anything else.
    pub(super) password: Option<Password>,
    pub(super) options: ClientOptions,
    pub(super) memory: MemoryLimit,
}

impl Shared {
    /// The shared part of a front end without connections.
    pub(crate) fn new(backend: Arc<dyn Backend>, password: Option<Password>) -> Self {
        let cursors = Cursors::new(backend.limits().scan_cursors);
        let metrics = backend.metrics();
        Self {
            long: Bound::new(backend.limits().max_long_bytes),
            unfinished: Bound::new(backend.limits().max_unfinished_bytes),
            unread: Unread::new(backend.limits().max_unread_bytes),
            rota: Rota::default(),
            throttle: Throttle::new(backend.limits().max_long_pause),
            backend,
            connections: AtomicUsize::new(0),
            metrics,
            next_client: AtomicU64::new(1),
            reads_here: AtomicU64::new(1),
            cursors,
            password,
            options: ClientOptions::default(),
            memory: MemoryLimit::new(0),
        }
    }

    /// Applies the options for the commands of clients.
    pub(crate) fn with_options(self, options: ClientOptions) -> Self {
        let limit = options.max_memory_bytes;
        let shown = i64::try_from(limit).unwrap_or(i64::MAX);
        self.metrics.memory_limit.set(shown);
        Self {
            options,
            memory: MemoryLimit::new(limit),
            ..self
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
    /// How replies are spelled from here on.
    pub(super) protocol: Protocol,
    /// Whether the password is still to be named.
    pub(super) is_stranger: bool,
    /// The transaction that the client has started with MULTI and has not ended.
    pub(super) transaction: Option<Transaction>,
    /// Whether the cluster was upgraded when the latest command started.
    pub(super) is_upgraded: bool,
    /// Whether the latest SELECT failed. The client may believe that it uses another database.
    pub(super) has_failed_select: bool,
    /// Whether WATCH was refused. The client may believe that its next transaction is guarded.
    pub(super) has_failed_watch: bool,
    /// Where clients of its address wait until their passwords are checked.
    pub(super) auth_queue: Queue,
    /// How many owners must agree, unless a command says otherwise.
    pub(super) level: Level,
    /// What the connection has seen, if it asked for session guarantees.
    pub(super) guarantees: Option<Guarantees>,
    /// Whether a command before the next one has not been answered by the node yet.
    pub(super) is_behind: bool,
    /// What is held for the next command until the node has answered what it asks.
    pub(super) share: Share,
    /// What the answers to its reads may take while they wait to be sent.
    allowance: Allowance,
    /// Commands that must not be overtaken.
    pub(super) under_way: Arc<UnderWay>,
}

impl Session {
    /// A new connection to the node. In `auth_queue` clients of its address wait until their passwords are checked.
    pub(crate) fn new(shared: Arc<Shared>, auth_queue: Queue) -> Self {
        let id = shared.next_client.fetch_add(1, Ordering::Relaxed);
        Self::with_id(shared, auth_queue, id)
    }

    fn with_id(shared: Arc<Shared>, auth_queue: Queue, id: u64) -> Self {
        let is_stranger = shared.password.is_some();
        let level = shared.options.default_level;
        Self {
            shared,
            id,
            name: Bytes::new(),
            protocol: Protocol::default(),
            is_stranger,
            transaction: None,
            is_upgraded: false,
            has_failed_select: false,
            has_failed_watch: false,
            auth_queue,
            level,
            guarantees: None,
            is_behind: false,
            share: Share::default(),
            allowance: Allowance::default(),
            under_way: Arc::default(),
        }
    }

    /// Forgets everything that was negotiated, the password too. What is under way is not overtaken for it.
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
            is_upgraded: self.is_upgraded,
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

    /// Whether the client has still to name the password.
    pub(crate) fn is_stranger(&self) -> bool {
        self.is_stranger
    }

    /// Says whether a command before the next one has not been answered by the node yet. The next one is not
    /// answered past it then.
    pub(crate) const fn set_behind(&mut self, is_behind: bool) {
        self.is_behind = is_behind;
    }

    /// Holds something for the next command until the node has answered what it asks.
    pub(crate) fn set_share(&mut self, share: Share) {
        self.share = share;
    }

    /// Bounds what the answers to its reads take while they wait to be sent.
    pub(crate) fn set_allowance(&mut self, allowance: Allowance) {
        self.allowance = allowance;
    }

    /// How the reply to the last command that was started is spelled.
    pub(crate) fn protocol(&self) -> Protocol {
        self.protocol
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

    pub(super) fn note_upgrade(&mut self) {
        self.is_upgraded = self.is_upgraded || self.backend().is_upgraded();
    }

    pub(super) fn backend(&self) -> &dyn Backend {
        &*self.shared.backend
    }

    /// What it takes to ask the node, now and later.
    pub(super) fn asker(&self) -> Asker {
        Asker {
            shared: Arc::clone(&self.shared),
            level: self.level,
            is_upgraded: self.is_upgraded,
            guarantees: self.guarantees.clone(),
            share: self.share.weak(),
            has_read: false,
            max_reply_bytes: self.backend().limits().max_reply_bytes,
            allowance: self.allowance.clone(),
        }
    }
}
