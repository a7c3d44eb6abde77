//! Read-only access to a partition: local reads, status and diagnostics.

use bytes::Bytes;
use crdt::ReplicaId;
use crdt::causal::{CausalContext, Cell as _};
use crdt::store::{Cut, Interval, MapReplica, OwnerView};
use std::sync::Arc;

use super::coordinator::sessions;
use super::{Counters, Explanation, Partition, State, Status, clock_skew};
use crate::api::{Config, Floor, Level, Met, NodeId, Outcome, Policy, RequestError, RequestId};
use crate::protocol::Message;
use crate::protocol::node::Source;

impl Partition {
    /// Returns this node's value for `key` without contacting other replicas, like a read at level
    /// `One`.
    ///
    /// # Errors
    /// Fails if the node is recovering or rejoining, or if its storage has failed.
    pub fn read_local(&self, key: &[u8]) -> Result<Option<Bytes>, RequestError> {
        let cell = self.cell_local(key)?;
        Ok(cell.and_then(|cell| cell.value().cloned()))
    }
}

impl<P: Policy> Partition<P> {
    /// Returns the configuration that this partition was started with. A [layout
    /// change](crate::layout) updates the replication factor and the quorums in it.
    pub const fn config(&self) -> &Config {
        &self.cx.config
    }

    /// Returns the local CRDT replica: the key-value map, its causal context and its event log.
    pub const fn replica(&self) -> &MapReplica<Bytes, P::Cell> {
        self.cx.local.replica()
    }

    /// Returns the membership view, which records the known incarnations of each replica of this
    /// partition.
    #[doc(alias = "membership view")]
    pub fn view(&self) -> &OwnerView {
        self.cx.members.view()
    }

    /// Returns the state that a node leaves out of its messages to peers that have it too.
    pub(crate) const fn history(&self) -> Source<'_> {
        (self.cx.members.view(), self.replica().closed())
    }

    /// Returns the counters of protocol events, such as read repairs and retransmissions.
    pub const fn counters(&self) -> Counters {
        self.cx.counters
    }

    /// Returns the replica ID under which this node issues writes, or `None` if the node is
    /// recovering and has not chosen an ID yet.
    #[doc(alias = "replica ID")]
    pub fn incarnation(&self) -> Option<ReplicaId> {
        self.cx.local.incarnation()
    }

    /// Returns whether this partition is serving, recovering, rejoining or stopped by a storage
    /// failure.
    pub const fn state(&self) -> State {
        self.lifecycle.state()
    }

    /// Returns the dots that this node knows every replica to have received, for all keys.
    ///
    /// Any replica that serves requests, now or later, has these dots. A session can therefore
    /// [prune them from its token](crate::api::Token::prune).
    ///
    /// The result is updated once per sync interval, and excludes permanently lost writes. It is
    /// empty until every other replica has reported its causal context. It is always empty if the
    /// partition has only one replica, and in the gossip store, where the replica set is unknown.
    #[doc(alias = "causal stability")]
    pub const fn stable(&self) -> &Arc<CausalContext> {
        self.cx.members.stable()
    }

    /// Returns the nodes whose clocks are ahead by more than the drift bound (`drift_bound_ms` of
    /// [`ClockKind::Hybrid`](crate::api::ClockKind::Hybrid)), each with its lead in milliseconds.
    ///
    /// A peer is listed if its clock is that far ahead of this node's clock. This node is listed if
    /// its clock is that far ahead of a majority of the replicas. In that case this node rejects
    /// writes.
    #[doc(alias = "clock skew")]
    pub fn clocks_ahead(&self) -> Vec<(NodeId, u64)> {
        clock_skew::nodes_ahead(&self.cx)
    }

    /// Returns how far the clock of a gossip node is behind most of its peers' clocks, in milliseconds,
    /// if it rejects writes for that reason.
    pub fn clock_behind_ms(&self) -> Option<u64> {
        clock_skew::own_lag_ms(&self.cx)
    }

    /// Returns the number of deleted and expired keys that a gossip node still stores, and will remove
    /// after their grace period. Takes time linear in the number of expired keys.
    pub fn unswept_count(&self) -> usize {
        let cx = &self.cx;
        let expired = cx.is_gossip().then(|| self.expired_count(cx.now.unix_ms));
        cx.local.deadlines().deleted_count() + expired.unwrap_or(0)
    }

    /// Returns the number of stored keys whose deadline is at or before `unix_ms`. Takes time linear
    /// in that number.
    pub fn expired_count(&self, unix_ms: u64) -> usize {
        self.cx.local.deadlines().expired(unix_ms).count()
    }

    /// Serves a read at level `One` from local state, without modifying the partition.
    ///
    /// `floor` holds the session's causal dependencies. Returns `None` if this node has not
    /// received all of them, or if the key has a [deadline](Policy::deadline). In the first case
    /// the read needs other replicas, and in the second it needs the current time to check for
    /// expiry. After `None`, pass the read to [`handle_request`](Self::handle_request).
    ///
    /// # Errors
    /// Fails if the node is not serving requests, or if the session depends on writes that are
    /// permanently lost.
    pub fn read_one(
        &self,
        key: &Bytes,
        floor: &Floor,
    ) -> Result<Option<Outcome<P::Cell>>, RequestError> {
        let may_have_expired = P::EXPIRES && self.cell_local(key)?.and_then(P::deadline).is_some();
        let outcome = self.read_one_at(key, floor, 0)?;
        Ok(outcome.filter(|_| !may_have_expired))
    }

    /// Serves a read like [`read_one`](Self::read_one) at the wall-clock time `unix_ms`. Of the
    /// keys with a deadline, it returns `None` only for those that have expired by then, because the
    /// node must first compare its clock with those of its peers.
    ///
    /// # Errors
    /// The same as for `read_one`.
    pub fn read_one_at(
        &self,
        key: &Bytes,
        floor: &Floor,
        unix_ms: u64,
    ) -> Result<Option<Outcome<P::Cell>>, RequestError> {
        self.check_serving()?;
        sessions::check_nothing_lost(&self.cx, floor)?;
        let met = Met::asked(Level::One, floor);
        let is_satisfied = sessions::is_satisfied(&self.cx, key, floor)
            && (self.expiring_count() == 0 || !clock_skew::has_expired(&self.cx, key, unix_ms));
        Ok(is_satisfied.then(|| sessions::read_outcome(&self.cx, key, None, (1, met), unix_ms)))
    }

    /// Checks that a list of this node's keys that leaves out the expired ones is complete.
    ///
    /// # Errors
    /// Fails if the node is not serving requests, or if values have expired by a clock that is far
    /// ahead.
    #[doc(hidden)]
    pub fn check_listing(&self) -> Result<(), RequestError> {
        self.check_serving()?;
        let mut expired = self.cx.local.deadlines().expired(self.cx.now.unix_ms);
        expired
            .next()
            .map_or(Ok(()), |_| clock_skew::check_wall_clock(&self.cx))
    }

    /// Returns the number of keys that have a [deadline](Policy::deadline).
    pub fn expiring_count(&self) -> usize {
        self.cx.local.deadlines().expiring_count()
    }

    /// Returns the number of deleted keys whose [remains](Policy::has_remains) are still stored.
    pub fn remains_count(&self) -> usize {
        self.cx.local.deadlines().remains_count()
    }

    /// Returns this node's CRDT state for `key` without contacting other replicas, like a read at
    /// level `One`.
    ///
    /// # Errors
    /// Fails if the node is recovering or rejoining, or if its storage has failed.
    pub fn cell_local(&self, key: &[u8]) -> Result<Option<&P::Cell>, RequestError> {
        self.check_serving()?;
        Ok(self.replica().map().get(key))
    }

    /// Returns up to `limit` keys that have a value at this node, in ascending order, starting
    /// strictly after the key `after`.
    ///
    /// A result with fewer than `limit` keys is the last page. Like a read at level `One`, the scan
    /// does not contact other replicas.
    ///
    /// # Errors
    /// Fails if the node is recovering or rejoining, or if its storage has failed.
    pub fn scan_local(
        &self,
        after: Option<&Bytes>,
        limit: usize,
    ) -> Result<Vec<Bytes>, RequestError> {
        self.check_serving()?;
        let from = after.map_or(Cut::BelowAll, |key| Cut::After(key.clone()));
        let Some(rest) = Interval::new(from, Cut::AboveAll) else {
            return Ok(Vec::new());
        };
        let visible = self
            .replica()
            .map()
            .within(&rest)
            .filter(|(_, cell)| cell.is_visible());
        Ok(visible.map(|(key, _)| key.clone()).take(limit).collect())
    }

    /// Returns a snapshot of this partition's state, sizes and counters, for monitoring.
    pub fn status(&self) -> Status {
        let cx = &self.cx;
        let replica = self.replica();
        let lacks = |(node, base)| (node, replica.lacking(base).event_count());
        Status {
            node: cx.config.node,
            state: self.state(),
            incarnation: self.incarnation(),
            context: replica.knowledge().base().clone(),
            stable: CausalContext::clone(self.stable()),
            exceptions: replica.knowledge().exception_count(),
            entries: replica.map().entry_count(),
            tombstones: replica.tombstone_count(),
            log_events: replica.log().len(),
            lacks: cx
                .peers()
                .bases()
                .map(lacks)
                .chain(cx.peers().lags())
                .collect(),
            clock_offsets: clock_skew::offsets(cx),
            disagreeing: self.anti_entropy.audits.disagreeing(&cx.members),
            pending: self.coordinator.pending(),
            recovery: self.lifecycle.recovery().map(|r| r.progress(cx)),
            is_catching_up: self.is_catching_up(),
            counters: cx.counters,
        }
    }

    fn is_catching_up(&self) -> bool {
        match self.state() {
            State::Up => self.cx.fetcher.is_behind() && !self.cx.peers().ids().is_empty(),
            State::Recovering | State::Returning | State::Entering | State::Copying => true,
            State::StorageFailed | State::Leaving => false,
        }
    }

    /// Returns a diagnostic report on `key` at this node: the stored state, the causal context, and
    /// anything that blocks the purge of its tombstone.
    ///
    /// Takes time linear in the size of the key's causal context and in the number of incarnations.
    pub fn explain(&self, key: &Bytes) -> Explanation<P::Cell> {
        let cell = self.replica().map().get(key).cloned().unwrap_or_default();
        let known = self.replica().knowledge().of_key(key);
        let report = |time| self.gc.report(&self.cx, time, self.lifecycle.is_ready());
        let tombstone = cell.tombstone().map(report);
        Explanation {
            node: self.cx.config.node,
            state: self.state(),
            partition: self.cx.config.partition,
            is_visible: cell.is_visible(),
            live: crdt::causal::DotStore::dots(&cell).collect(),
            time: P::time_of(&cell),
            known: self.replica().events_of_key(key),
            beyond_base: known.beyond().cloned().unwrap_or_default(),
            tombstone,
            cell,
        }
    }

    /// Returns how far this node's timestamps are ahead of its physical clock, in milliseconds.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    pub fn lead_over_physical_ms(&self) -> u64 {
        let own = self.cx.local.clock().unix_ms(self.cx.now);
        own.unwrap_or_default().saturating_sub(self.cx.now.unix_ms)
    }

    /// Returns whether this node keeps a fence or the history of a large value.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    pub fn has_fences_or_histories(&self) -> bool {
        self.cx.fences.has_pending() || self.cx.local.has_histories()
    }

    /// Returns the pending request for which this node sends `message`, for request tracing.
    pub(crate) fn request_behind_question(&self, message: &Message<P::Cell>) -> Option<RequestId> {
        self.coordinator.request_behind_query(message)
    }

    /// Returns the pending request that a peer replies to with `message`, for request tracing.
    pub(crate) fn request_behind_answer(&self, message: &Message<P::Cell>) -> Option<RequestId> {
        self.coordinator.request_behind_reply(message)
    }

    pub(super) fn check_serving(&self) -> Result<(), RequestError> {
        self.lifecycle.check_serving(&self.cx)
    }
}
