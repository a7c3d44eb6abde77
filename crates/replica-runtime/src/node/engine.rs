//! The state that all handles of a node share, and the execution of one protocol request.

use crdt::clock::{HybridClock, SharedHybridClock};
use replica::{Command, Config, Level, NodeId, Outcome, Policy, Request, RequestError};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{self, Instant};

use super::Error;
use super::collections::{Collections, find_other_type};
use super::identity::Mismatch;
use super::machine::Single;
use super::service::NodeService;
use super::stopper::Stopper;
use super::writers::Writers;
use crate::host::{Control, Host, Mailbox, NodeState, Stage, timed_out};
use crate::net::BoxFuture;
use crate::system::{Clock, milliseconds};

/// The first and the longest pause before a request that found too few nodes is tried again.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// How far a hybrid timestamp may be ahead of a node's clock, in milliseconds.
pub(super) const DRIFT_BOUND_MS: u64 = 60_000;

/// A running node, or one of its collections. Dropping the last of these stops the node.
pub(crate) struct Engine<P: Policy> {
    /// The builder's settings. Only the service knows the final partitions and quorums.
    pub(crate) config: Config,
    /// Generates timestamps for the application, in a store that takes them from its callers.
    pub(crate) clock: Arc<SharedHybridClock>,
    pub(crate) drops_unknown_fields: bool,
    pub(crate) runtime: Handle,
    pub(crate) writers: Arc<Writers>,
    pub(super) host: Arc<Host>,
    pub(super) service: Arc<NodeService<P>>,
    pub(super) collections: Arc<Collections>,
    pub(super) stopper: Arc<Stopper>,
    /// Locked while a snapshot is written. Two with one path would remove each other's files.
    pub(super) snapshots: Arc<tokio::sync::Mutex<()>>,
    /// Why the node could not start after it joined its cluster.
    pub(super) start_error: Arc<OnceLock<String>>,
}

impl<P: Policy> Engine<P> {
    /// Returns the engine of another collection of this node.
    pub(super) fn with_service<Q: Policy>(
        &self,
        service: Arc<NodeService<Q>>,
        config: Config,
        writers: Arc<Writers>,
    ) -> Engine<Q> {
        Engine {
            clock: Arc::clone(&self.clock),
            drops_unknown_fields: self.drops_unknown_fields,
            runtime: self.runtime.clone(),
            writers,
            host: Arc::clone(&self.host),
            collections: Arc::clone(&self.collections),
            stopper: Arc::clone(&self.stopper),
            snapshots: Arc::clone(&self.snapshots),
            start_error: Arc::clone(&self.start_error),
            service,
            config,
        }
    }

    /// Returns the node's wall-clock time.
    pub(crate) fn unix_ms(&self) -> u64 {
        self.service.clock.unix_ms()
    }

    /// Returns the handle of this collection's event loop, once that runs.
    pub(super) fn control(&self) -> Option<&Control> {
        self.service.mailbox().map(Mailbox::control)
    }

    pub(super) fn id(&self) -> NodeId {
        let new_id = self.service.notices.standing.borrow().new_id;
        new_id.unwrap_or(self.config.node)
    }

    /// Returns the wall clock's time, unless it or the hybrid clock is far ahead of most peers' clocks.
    pub(crate) fn checked_unix_ms(&self) -> Result<u64, Error> {
        let (now_ms, peers_ms) = self.service.notices.clocks.own_and_peers_ms();
        // The hybrid clock may have adopted a timestamp that was ahead by the bound.
        let hybrid_ms = HybridClock::unix_ms(self.clock.last()).saturating_sub(DRIFT_BOUND_MS);
        let ahead_ms = now_ms.max(hybrid_ms).saturating_sub(peers_ms);
        if ahead_ms > DRIFT_BOUND_MS {
            return Err(Error::ClockAhead { ahead_ms });
        }
        Ok(now_ms)
    }

    pub(crate) fn state(&self) -> NodeState {
        self.host.state()
    }

    /// Returns the mailbox, or the reason why the node takes no requests.
    pub(crate) fn mailbox(&self) -> Result<&Mailbox<Single<P>>, Error> {
        if let Some(cause) = self.start_error.get() {
            return Err(Error::Failed(cause.clone()));
        }
        match (self.host.state(), self.service.mailbox()) {
            _ if self.host.is_second_cluster.load(Relaxed) => Err(Error::SecondCluster),
            (NodeState::Stopped, _) => Err(Error::Stopped),
            (NodeState::Starting, _) | (_, None) => Err(self.why_not_joined()),
            (_, Some(mailbox)) if self.service.mismatches.is_empty() => Ok(mailbox),
            // A node that fits none of its peers would accept writes that never replicate.
            (_, Some(mailbox)) => {
                let peers = self.host.current_peers();
                let all: Option<Vec<_>> = peers.iter().map(|peer| self.mismatch(*peer)).collect();
                all.and_then(|mut all| all.pop()).map_or(Ok(mailbox), Err)
            }
        }
    }

    fn why_not_joined(&self) -> Error {
        let peers = self.host.current_peers();
        let peers = peers.iter().copied();
        let mismatch = peers.clone().find_map(|peer| self.mismatch(peer));
        mismatch.unwrap_or_else(|| {
            let unreachable = peers
                .filter(|peer| !self.host.is_reachable(*peer))
                .collect();
            Error::NoCluster { unreachable }
        })
    }

    fn mismatch(&self, peer: NodeId) -> Option<Error> {
        let cause = self.service.mismatches.get(peer)?;
        Some(Error::Mismatch { peer, cause })
    }

    /// Returns whether `peer` is reachable and fits this node. Only TCP disconnects a peer that does not.
    pub(super) fn replicates_with(&self, peer: NodeId) -> bool {
        self.host.is_reachable(peer) && self.service.mismatches.get(peer).is_none()
    }

    /// Returns whether a commit of any collection has failed.
    pub(super) fn has_failed(&self) -> bool {
        let controls = self.host.controls();
        controls.iter().any(|it| it.state() == NodeState::Failed)
    }

    pub(super) async fn ready(&self) -> Result<(), Error> {
        loop {
            let stall = self.control().and_then(Control::disk_stall);
            if self.has_failed() {
                return Err(Error::Failed("its storage has failed".into()));
            }
            match self.mailbox().map(|mailbox| mailbox.control().state()) {
                Ok(_) if stall.is_some() => {}
                Ok(NodeState::Up)
                    if self.config.gossip.is_some()
                        || self
                            .host
                            .reaches_quorum_of(&|peer| self.replicates_with(peer)) =>
                {
                    return Ok(());
                }
                Ok(NodeState::Recovering) => {
                    if let Some(error) = self.service.outdated.message_error(false) {
                        return Err(error);
                    }
                }
                Err(error) if !error.is_transient() => return Err(error),
                _ => {}
            }
            time::sleep(FIRST_PAUSE).await;
        }
    }

    pub(super) async fn synced(&self) -> Result<(), Error> {
        self.ready().await?;
        while self.config.gossip.is_some() {
            let standing = self.service.notices.standing.borrow().clone();
            if standing.has_synced && self.have_collections_synced()? {
                break;
            }
            if let Some((peer, cause)) = standing.mismatch {
                return Err(Error::Mismatch { peer, cause });
            }
            if let Some((seed, cause)) = standing.refusal {
                return Err(Error::SeedRefused { seed, cause });
            }
            if let Some((seed, cause)) = standing.obstacle {
                return Err(Error::NoLink { seed, cause });
            }
            time::sleep(FIRST_PAUSE).await;
            self.ready().await?;
        }
        Ok(())
    }

    /// Returns whether all collections have synced. Fails if the other members have one with another type.
    fn have_collections_synced(&self) -> Result<bool, Error> {
        let profiles = Arc::clone(&self.service.notices.profiles.borrow());
        let mut have_synced = true;
        for it in self.collections.all().iter() {
            have_synced &= it.has_synced.load(Relaxed);
            if let Some((peer, theirs)) =
                find_other_type(&profiles, self.id(), (&it.name, &it.value_type))
            {
                let cause = Mismatch::Collection {
                    name: it.name.clone(),
                    ours: it.value_type.clone(),
                    theirs: theirs.to_owned(),
                };
                return Err(Error::Mismatch { peer, cause });
            }
        }
        Ok(have_synced)
    }

    /// Waits until the disk stalls, and returns the error for that.
    pub(super) async fn stalled(&self) -> Error {
        loop {
            match self.control().and_then(Control::disk_stall) {
                Some(error) => return error.into(),
                None => time::sleep(LONGEST_PAUSE).await,
            }
        }
    }

    /// Waits until the node has joined its cluster, or until the deadline.
    pub(super) async fn joined(&self, deadline: Instant) -> Result<(), Error> {
        while self.service.mailbox().is_none() {
            match self.mailbox().map(drop) {
                Err(error) if !error.is_transient() || Instant::now() >= deadline => {
                    return Err(error);
                }
                _ => time::sleep(FIRST_PAUSE).await,
            }
        }
        Ok(())
    }

    /// Executes the first request of a call. See [`execute_at`](Self::execute_at).
    #[cfg(feature = "documents")]
    pub(crate) async fn execute(
        &self,
        request: &Request<P::Write>,
        deadline: Instant,
    ) -> Result<Outcome<P::Cell>, Error> {
        self.execute_at(Stage::First, request, deadline).await
    }

    /// Executes a request. While too few nodes are up, tries again until the deadline.
    ///
    /// Only an attempt that has certainly changed nothing is repeated, so no write executes twice.
    #[inline(never)] // See `compiling`.
    pub(crate) fn execute_at<'a>(
        &'a self,
        stage: Stage,
        request: &'a Request<P::Write>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Outcome<P::Cell>, Error>> {
        Box::pin(self.attempt_until(stage, request, deadline))
    }

    async fn attempt_until(
        &self,
        stage: Stage,
        request: &Request<P::Write>,
        deadline: Instant,
    ) -> Result<Outcome<P::Cell>, Error> {
        let mut pause = FIRST_PAUSE;
        let mut result = self.attempt(stage, request, deadline).await;
        while result
            .as_ref()
            .is_err_and(|error| error.is_transient() || self.may_wait_on(error, deadline))
        {
            time::sleep_until(deadline.min(Instant::now() + pause)).await;
            // An attempt without time would replace the cause with a mere timeout.
            if Instant::now() + FIRST_PAUSE >= deadline {
                break;
            }
            pause = LONGEST_PAUSE.min(2 * pause);
            result = match self.attempt(stage, request, deadline).await {
                // So would an attempt whose time ran out in the inbox.
                Err(Error::Request(RequestError::Deadline {
                    answered: 0,
                    may_take_effect: false,
                    ..
                })) if result.as_ref().is_err_and(Error::is_transient) => break,
                next => next,
            };
        }
        let command = &request.command;
        let error = result.as_ref().err();
        self.log_completion(command.key(), command.is_write(), request.level, error);
        result
    }

    pub(super) fn log_completion(
        &self,
        key: &[u8],
        is_write: bool,
        level: Level,
        error: Option<&Error>,
    ) {
        tracing::debug!(
            node = self.config.node.0,
            key = %key[..key.len().min(32)].escape_ascii(),
            is_write,
            consistency = ?level,
            error = error.map(tracing::field::display),
            "a request has completed"
        );
    }

    /// Returns whether a request has waited for room in vain, and its call has a whole request
    /// timeout left.
    fn may_wait_on(&self, error: &Error, deadline: Instant) -> bool {
        matches!(error, Error::Request(error) if *error == timed_out(false))
            && Instant::now() + Duration::from_millis(self.config.request_timeout_ms) < deadline
    }

    async fn attempt(
        &self,
        stage: Stage,
        request: &Request<P::Write>,
        deadline: Instant,
    ) -> Result<Outcome<P::Cell>, Error> {
        let mailbox = self.mailbox()?;
        if let Some(outcome) = read_locally(mailbox, request, &self.service.clock) {
            return Ok(outcome);
        }
        let bytes = request.command.key().len() + request.command.written().map_or(0, P::size);
        let (client, reply) = oneshot::channel();
        let timeout_ms = milliseconds(deadline.saturating_duration_since(Instant::now()));
        let timed = request.clone().within(timeout_ms);
        match mailbox.submit_at(stage, Some(deadline.into_std()), timed, client, bytes) {
            // The inbox closes when the node begins to stop.
            Err(RequestError::NodeFailed(_)) => return Err(Error::Stopped),
            submitted => submitted?,
        }
        match reply.await {
            Ok(Err(RequestError::NodeFailed(node))) if node == self.config.node => {
                Err(Error::Stopped)
            }
            Ok(result) => Ok(result?),
            Err(_) if request.command.is_write() => {
                Err(RequestError::NodeFailedUnderWrite(self.config.node).into())
            }
            Err(_) => Err(Error::Stopped),
        }
    }

    /// Returns whether this node is a replica of `key` in its latest layout.
    pub(crate) fn replicates(&self, key: &[u8]) -> bool {
        if self.config.gossip.is_some() {
            return true;
        }
        let placement = self.service.placement();
        let partition = placement.partition_of(key);
        let owners = match self.host.layout() {
            Some(layout) => layout.owners(partition),
            None => placement.owners(partition),
        };
        owners.contains(&self.config.node)
    }
}

/// Executes a read at level `One` without the inbox, if the durable local state satisfies it.
fn read_locally<P: Policy>(
    mailbox: &Mailbox<Single<P>>,
    request: &Request<P::Write>,
    clock: &Clock,
) -> Option<Outcome<P::Cell>> {
    let (Command::Get { key }, Level::One) = (&request.command, request.level) else {
        return None;
    };
    mailbox
        .read_durable()?
        .node
        .partition_for(key)?
        .read_one_at(key, &request.floor, clock.unix_ms())
        .ok()?
}
