//! The replica of the layout key, and the compare-and-set that changes the key.

use bytes::Bytes;

use super::encode;
use crate::api::{Command, Config, Level, Mode, NodeId, Outcome, Request, RequestId};
use crate::layout::Layout;
use crate::policies::register::{Condition, Expiry, Register, RegisterCell, RegisterWrite, Step};
use crate::protocol::partition::Placing;
use crate::protocol::{Envelope, Header, Now, Output, Partition, State};
use crate::storage::{StorageError, WriteBatch};

/// The only key of the partition.
const KEY: Bytes = Bytes::from_static(b"layout");

/// The partition that holds the layout key, if this node has a seat in it.
#[derive(Debug)]
pub(super) struct Store {
    pub(super) config: Config,
    random: u64,
    pub(super) partition: Option<Partition<Register>>,
    /// The changes that remove the rows of a seat that the node has given up.
    removal: Option<WriteBatch>,
    /// The request in flight, and the value that it writes if its condition holds.
    request: Option<Option<Bytes>>,
    /// A value that a quorum has confirmed.
    confirmed: Option<Bytes>,
    /// Whether the key was ahead of the node's layout at the previous tick.
    was_ahead: bool,
    has_failed: bool,
}

impl Store {
    pub(super) fn new(config: &Config, random: u64) -> Self {
        Self {
            config: Config {
                durable: config.durable,
                max_value_bytes: usize::MAX,
                request_timeout_ms: config.request_timeout_ms,
                resend_ms: config.resend_ms,
                sync_interval_ms: config.sync_interval_ms,
                restart_patience_ms: config.restart_patience_ms,
                operation_memory: 0,
                ..Config::new(config.node, config.nodes)
            },
            random,
            partition: None,
            removal: None,
            request: None,
            confirmed: None,
            was_ahead: false,
            has_failed: false,
        }
    }

    /// Returns whether this node can change the key.
    pub(super) fn is_serving(&self) -> bool {
        self.partition
            .as_ref()
            .is_some_and(|p| p.state() == State::Up)
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        self.partition.as_ref()?.deadline()
    }

    /// Starts, changes or drops the replica. The caller must have taken its messages.
    pub(super) fn follow(&mut self, placing: Placing<'_>, is_new: bool, now: Now) {
        if let Some(partition) = &mut self.partition
            && !partition.follow(placing, now)
            && let Some(partition) = self.partition.take()
        {
            let removal = partition.give_up_seat().persist;
            self.removal = WriteBatch::chain(self.removal.take(), removal);
            self.request = None;
        }
        if self.partition.is_none() && !self.has_failed {
            let random = self.random ^ u64::from(placing.version).rotate_left(32);
            self.partition =
                Partition::take_seat(self.config.clone(), placing, is_new, random, now);
        }
    }

    /// Returns `false` if the message shows that this node and `from` have different layouts.
    pub(super) fn handle_message(
        &mut self,
        from: NodeId,
        header: Header,
        envelope: Envelope<RegisterCell>,
        now: Now,
    ) -> bool {
        let Some(partition) = &mut self.partition else {
            return false;
        };
        let agrees = partition.agrees_with(from, header.epoch);
        partition.handle_message_in(header.epoch, from, envelope, now);
        agrees
    }

    pub(super) fn handle_timeout(&mut self, now: Now) {
        let is_due = now.has_reached(self.deadline());
        if let Some(partition) = &mut self.partition {
            // The key is small, so no rate limit applies to its copy.
            partition.request_chunk(now);
            if is_due {
                partition.handle_timeout(now);
            }
        }
    }

    pub(super) fn handle_storage_failure(&mut self, error: &StorageError) {
        self.has_failed = true;
        self.confirmed = None;
        if let Some(partition) = &mut self.partition {
            partition.handle_storage_failure(error, &[]);
        }
    }

    /// Replaces the predecessor of `next` with `next`, unless a request is in flight.
    ///
    /// The key can be behind the predecessor if its replicas have accepted a loss of data.
    pub(super) fn propose(&mut self, next: &Layout, now: Now) {
        let condition = match self.local_value() {
            Some(value) if version_of(&value) >= next.version() => return self.read(now),
            Some(value) => Condition::Equals(value),
            None => Condition::Absent,
        };
        let value = Bytes::from(encode(next));
        let step = Step::put_if(condition, value.clone(), Expiry::Never).returning_old();
        self.execute(step, Some(value), now);
    }

    /// Reads the key if it has been ahead of `known` for a whole tick. The proposer may have failed
    /// before it could announce the result.
    pub(super) fn read_if_ahead(&mut self, known: &Layout, now: Now) {
        let value = self.local_value();
        let is_ahead = value.is_some_and(|value| version_of(&value) > known.version());
        if std::mem::replace(&mut self.was_ahead, is_ahead) && is_ahead {
            self.read(now);
        }
    }

    pub(super) fn take_batch(&mut self) -> Option<WriteBatch> {
        let changes = self.partition.as_mut().and_then(Partition::take_batch);
        WriteBatch::chain(self.removal.take(), changes)
    }

    /// Takes the messages of the replica, and notes the result of its request.
    pub(super) fn take_messages(&mut self) -> Vec<(NodeId, Header, Envelope<RegisterCell>)> {
        let mut outputs = Vec::new();
        let mut messages = Vec::new();
        let Some(partition) = &mut self.partition else {
            return messages;
        };
        partition.take_outputs(&mut outputs);
        let header = Header::of(partition);
        for output in outputs {
            match output {
                Output::Send { to, envelope } => messages.push((to, header, envelope)),
                Output::Reply { result, .. } => self.note_result(result.ok()),
            }
        }
        messages
    }

    /// Takes the layout that the latest request has confirmed.
    pub(super) fn take_confirmed(&mut self) -> Option<Layout> {
        postcard::from_bytes(&self.confirmed.take()?).ok()
    }

    fn note_result(&mut self, outcome: Option<Outcome<RegisterCell>>) {
        let proposed = self.request.take().flatten();
        let results = outcome.and_then(|outcome| outcome.results().ok());
        if let Some(result) = results.and_then(|mut results| results.pop()) {
            // A condition that fails also stores the value that it found on a quorum.
            self.confirmed = proposed.filter(|_| result.applied).or(result.value);
        }
    }

    fn local_value(&self) -> Option<Bytes> {
        let cell = self.partition.as_ref()?.cell_local(&KEY).ok()??;
        cell.value().cloned()
    }

    fn read(&mut self, now: Now) {
        self.execute(Step::Get, None, now);
    }

    fn execute(&mut self, step: Step, value: Option<Bytes>, now: Now) {
        if self.is_serving()
            && self.request.is_none()
            && let Some(partition) = &mut self.partition
        {
            let command = Command::execute(KEY, RegisterWrite::Steps(vec![step]), Mode::Atomic);
            self.request = Some(value);
            partition.handle_request(RequestId(0), Request::new(command, Level::Quorum), now);
        }
    }
}

/// Returns the version of an encoded layout, which is its first field.
fn version_of(value: &[u8]) -> u32 {
    postcard::take_from_bytes(value).map_or(0, |(version, _)| version)
}
