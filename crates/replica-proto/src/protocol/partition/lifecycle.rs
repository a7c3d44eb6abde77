//! The lifecycle of a replica: whether it serves, and under which replica ID.

mod copied_id;
mod copying;
mod entering;
mod identity;
pub(super) mod old_disks;
mod recovery;
mod returning;
mod seats;
mod sources;

use crdt::ReplicaId;

use super::State;
use super::context::Context;
use super::membership::Role;
use crate::api::{ClockKind, Config, NodeId, Policy, RequestError};
use crate::protocol::message::Message;
use crate::storage::StorageError;
use copied_id::CopiedId;
use copying::Copying;
use recovery::Recovery;
pub(super) use seats::{Tenure, Transition};

/// For how long an accepted loss also covers a rollback that peers reveal afterwards.
const ACCEPTANCE_MS: u64 = 600_000;

/// Number of sync intervals for which a node keeps a replica ID that it took because of a peer's
/// claim. Otherwise false claims could use up its IDs, and add one to the view with each message.
const MIN_ID_INTERVALS: u64 = 10;

/// Decides when the node may serve, and when it needs a new replica ID.
#[derive(Debug)]
pub(super) struct Lifecycle {
    phase: Phase,
    tenure: Tenure,
    pub(super) copied_id: CopiedId,
    /// Whether the node certainly has everything that it acknowledged under its replica ID. That is
    /// so if this process chose the ID, or if peers have confirmed the data since the restart.
    is_confirmed: bool,
    /// When an operator accepted loss, if the node has not caught up since. Its peers may
    /// reveal a rollback only later.
    loss_accepted_ms: Option<u64>,
    /// When the node last took a replica ID because of a peer's claim.
    renamed_ms: Option<u64>,
    /// Whether the phase changed since the last batch.
    is_unsaved: bool,
}

#[derive(Debug)]
enum Phase {
    /// The node serves requests and counts in quorums.
    Ready,
    /// The node merges what peers send, but serves nothing and counts in no quorum.
    Recovering(Recovery),
    /// The node is a learner.
    Copying(Copying),
    /// The node is a leaver that has all that it acknowledged.
    Leaving,
    /// The node does nothing until it is restarted.
    StorageFailed(StorageError),
}

/// The node has taken a new replica ID after a loss of data.
#[derive(Debug)]
pub(super) struct RestartedAfterLoss;

impl Lifecycle {
    /// Creates the lifecycle of a node that has no data and no replica ID.
    pub(super) fn new() -> Self {
        Self {
            phase: Phase::Recovering(Recovery::after_loss()),
            tenure: Tenure::default(),
            copied_id: CopiedId::default(),
            is_confirmed: false,
            loss_accepted_ms: None,
            renamed_ms: None,
            is_unsaved: false,
        }
    }

    /// Creates the lifecycle of a node whose state was read from storage.
    pub(super) fn restored<P: Policy>(cx: &Context<P>, was_whole: bool, tenure: Tenure) -> Self {
        let phase = if cx.members.has_role(Role::Learner) {
            Phase::Copying(Copying::new(cx))
        } else if was_whole {
            Phase::Recovering(Recovery::after_restart())
        } else {
            Phase::Recovering(Recovery::after_loss().with_old_data(cx.local.knowledge()))
        };
        Self {
            phase,
            tenure,
            ..Self::new()
        }
    }

    pub(super) const fn state(&self) -> State {
        match &self.phase {
            Phase::Ready => State::Up,
            Phase::Recovering(recovery) if recovery.is_returning() => State::Returning,
            Phase::Recovering(recovery) if recovery.is_entering() => State::Entering,
            Phase::Recovering(_) => State::Recovering,
            Phase::Copying(_) => State::Copying,
            Phase::Leaving => State::Leaving,
            Phase::StorageFailed(_) => State::StorageFailed,
        }
    }

    pub(super) const fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Ready)
    }

    /// Returns whether the node is rejoining with its data, and waits for peers to confirm the
    /// data.
    pub(super) const fn is_returning(&self) -> bool {
        matches!(self.state(), State::Returning)
    }

    pub(super) const fn has_failed(&self) -> bool {
        matches!(self.phase, Phase::StorageFailed(_))
    }

    pub(super) const fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Returns whether the node must send no entries, because its data may be from an
    /// [old disk](old_disks) or is a learner's copy.
    pub(super) fn is_quarantined<P: Policy>(&self, cx: &Context<P>) -> bool {
        self.has_copy() || self.may_have_old_disk(cx)
    }

    /// Returns whether the node has data of a previous incarnation that no source has checked.
    pub(super) fn may_have_old_disk<P: Policy>(&self, cx: &Context<P>) -> bool {
        self.recovery().is_some_and(|r| r.is_quarantined(cx))
    }

    /// Returns whether the node may give up its replica ID without a full recovery.
    ///
    /// A node that certainly has all that it acknowledged rejoins as it does after a restart, and
    /// needs no operator. That requires a configuration in which a restarted node waits for peers.
    pub(super) const fn may_rejoin(&self, config: &Config) -> bool {
        self.is_confirmed && self.is_whole() && waits_after_restart(config)
    }

    pub(super) const fn recovery(&self) -> Option<&Recovery> {
        match &self.phase {
            Phase::Recovering(recovery) => Some(recovery),
            _ => None,
        }
    }

    pub(super) const fn recovery_mut(&mut self) -> Option<&mut Recovery> {
        match &mut self.phase {
            Phase::Recovering(recovery) => Some(recovery),
            _ => None,
        }
    }

    /// Returns the error for clients if the node does not serve.
    pub(super) fn check_serving<P: Policy>(&self, cx: &Context<P>) -> Result<(), RequestError> {
        let node = cx.config.node;
        match &self.phase {
            Phase::Ready => Ok(()),
            Phase::Recovering(recovery) if !recovery.is_entering() => {
                let (reconciled, needed) = recovery.progress(cx);
                Err(RequestError::Recovering {
                    node,
                    reconciled,
                    needed,
                })
            }
            Phase::StorageFailed(error) => Err(RequestError::StorageFailed {
                node,
                cause: error.to_string(),
            }),
            Phase::Recovering(_) | Phase::Copying(_) | Phase::Leaving => {
                Err(RequestError::Moving {
                    partition: cx.config.partition,
                })
            }
        }
    }

    /// Replies to a hello with this node's state.
    ///
    /// A hello from a node without data may be old. A rejoining node needs fewer confirmations if
    /// the sender still has no data, so it asks in turn.
    pub(super) fn answer_hello<P: Policy>(
        &self,
        cx: &mut Context<P>,
        from: NodeId,
        boot_id: u64,
        is_sender_returning: bool,
    ) {
        let answer = Message::HelloAnswer {
            life: boot_id,
            reconciled: self.is_ready(),
            returning: self.has_data_without_serving(),
        };
        cx.send(from, answer);
        if let Some(recovery) = self.recovery()
            && recovery.is_returning()
            && !is_sender_returning
        {
            recovery.send_hello(cx, from);
        }
    }

    /// Starts serving as a replica of a new cluster.
    pub(super) fn bootstrap<P: Policy>(&mut self, cx: &mut Context<P>) {
        let id = identity::first(cx);
        self.adopt(cx, id);
        self.enter(Phase::Ready, cx);
    }

    /// Starts serving as a new writer of a gossip store.
    ///
    /// The node asks no peer first, because the gossip store has no guarantee that counts replicas.
    pub(super) fn join_gossip<P: Policy>(&mut self, cx: &mut Context<P>) {
        if cx.config.clock == ClockKind::Lamport {
            cx.local.resume_clock(cx.now.gossip_time());
        }
        let id = identity::random(cx);
        self.adopt(cx, id);
        self.enter(Phase::Ready, cx);
        cx.fetcher.note_joined(&cx.config, cx.now.elapsed_ms);
    }

    /// Starts a recovery as a new incarnation. The remaining local data shortens the recovery.
    pub(super) fn start_over<P: Policy>(&mut self, cx: &mut Context<P>) {
        self.is_confirmed = false;
        if cx.is_gossip() {
            return self.join_gossip(cx);
        }
        if cx.members.has_role(Role::Learner) {
            return self.start_copying(cx);
        }
        self.tenure.copy = None;
        let mut recovery = Recovery::after_loss().with_old_data(cx.local.knowledge());
        recovery.is_blank = self.recovery_mut().is_some_and(|it| it.is_blank);
        if cx.local.replica().map().entry_count() > 0 {
            recovery.sources.starts_with_transfer = false;
        }
        let is_recent = |ms: u64| cx.now.elapsed_ms.saturating_sub(ms) < ACCEPTANCE_MS;
        if self.loss_accepted_ms.is_some_and(is_recent) {
            recovery.accept_loss(cx);
        } else {
            recovery.broadcast_hello(cx);
        }
        self.enter(Phase::Recovering(recovery), cx);
    }

    /// Lets a running recovery finish with the sources that remain. Returns whether one is running.
    pub(super) fn accept_loss<P: Policy>(&mut self, cx: &mut Context<P>) -> bool {
        let Some(recovery) = self.recovery_mut() else {
            return false;
        };
        recovery.accept_loss(cx);
        self.loss_accepted_ms = Some(cx.now.elapsed_ms);
        true
    }

    pub(super) const fn forget_accepted_loss(&mut self) {
        self.loss_accepted_ms = None;
    }

    /// Starts to rejoin with the local data, under a replica ID that is still to be chosen.
    pub(super) fn rejoin<P: Policy>(&mut self, cx: &mut Context<P>) {
        let recovery = Recovery::after_restart().with_old_data(cx.local.knowledge());
        self.enter(Phase::Recovering(recovery), cx);
    }

    /// Starts the timeout of a rejoining node, or serves at once if the node waits for no peers.
    /// A known copy has no timeout, because it may well lack writes that it has acknowledged.
    pub(super) fn start_waiting<P: Policy>(&mut self, cx: &mut Context<P>) {
        let timeout_ms = if self.copied_id.is_known_copy() {
            u64::MAX
        } else {
            cx.config.restart_patience_ms
        };
        let Some(recovery) = self.recovery_mut().filter(|r| r.is_returning()) else {
            return;
        };
        if waits_after_restart(&cx.config) {
            recovery.wait_until(cx.now.elapsed_ms.saturating_add(timeout_ms));
        } else {
            // Storage holds the same state for a rejoining node and a serving one.
            self.phase = self.phase_of_whole(cx);
        }
        self.replace_copied_id(cx);
    }

    /// Takes the next step of a recovery: chooses a replica ID if possible, then requests data.
    #[must_use]
    pub(super) fn advance<P: Policy>(&mut self, cx: &mut Context<P>) -> Option<RestartedAfterLoss> {
        let recovery = self.recovery()?;
        let mut event = None;
        if cx.local.incarnation().is_none() {
            if recovery.is_returning() {
                let now_ms = cx.now.elapsed_ms;
                let kept_ms = MIN_ID_INTERVALS * cx.config.sync_interval_ms;
                if self.renamed_ms.is_some_and(|at| now_ms < at + kept_ms) {
                    return None;
                }
                self.renamed_ms = Some(now_ms);
            } else if cx.members.has_role(Role::Leaver) {
                return None;
            } else if recovery.has_enough_hellos(cx) {
                event = Some(RestartedAfterLoss);
            } else {
                recovery.broadcast_hello(cx);
                return None;
            }
            let id = identity::next(cx);
            self.adopt(cx, id);
        }
        self.recovery_mut()?.request_missing(cx);
        event
    }

    /// Ends the recovery if the node has caught up with enough sources.
    ///
    /// A rejoining node also goes on once its timeout has passed.
    #[must_use]
    pub(super) fn check_reconciled<P: Policy>(
        &mut self,
        cx: &mut Context<P>,
    ) -> Option<Transition> {
        let Phase::Recovering(recovery) = &self.phase else {
            return None;
        };
        cx.local.incarnation()?;
        let was_entering = recovery.is_entering();
        let has_caught_up = recovery.has_caught_up(cx);
        match (recovery.is_returning(), has_caught_up) {
            // The node has recovered from a loss of data, or has entered an epoch.
            (false, true) if recovery.has_stale_copy(cx) => return Some(Transition::StaleCopy),
            (false, true) => {
                recovery.inherit_retired(cx);
                self.tenure = Tenure::default();
            }
            // The node has restarted with its data, and its peers have confirmed that.
            (true, true) => {
                self.is_confirmed = true;
                self.copied_id.forget_replaced();
                cx.counters.returns_confirmed += 1;
            }
            // The peers have not confirmed the data, and the restart timeout has expired.
            (true, false) if recovery.has_timed_out(cx.now) => {
                cx.counters.returns_unconfirmed += 1;
            }
            (_, false) => return None,
        }
        if self.is_confirmed {
            self.loss_accepted_ms = None;
        }
        // A node whose timeout has passed goes on with its requests, instead of repeating them.
        let unfinished = (!has_caught_up).then(|| std::mem::take(&mut cx.fetcher));
        self.enter(self.phase_of_whole(cx), cx);
        if let Some(fetcher) = unfinished {
            cx.fetcher = fetcher;
        }
        self.replace_copied_id(cx);
        if !self.is_ready() {
            return Some(Transition::Sealed);
        }
        for peer in cx.peers().all().chain(cx.members.leavers()) {
            cx.request_entries(peer);
        }
        was_entering.then_some(Transition::Entered)
    }

    /// Stops the node until it is restarted. This phase is never saved.
    pub(super) fn fail(&mut self, error: StorageError) {
        self.phase = Phase::StorageFailed(error);
    }

    pub(super) const fn is_unsaved(&self) -> bool {
        self.is_unsaved
    }

    /// Makes the next batch save the phase and the seat.
    pub(super) const fn note_unsaved(&mut self) {
        self.is_unsaved = true;
    }

    /// Returns whether the phase changed since the previous call.
    pub(super) fn take_unsaved(&mut self) -> bool {
        std::mem::take(&mut self.is_unsaved)
    }

    fn enter<P: Policy>(&mut self, phase: Phase, cx: &mut Context<P>) {
        cx.fetcher.reset();
        self.phase = phase;
        self.is_unsaved = true;
    }

    fn adopt<P: Policy>(&mut self, cx: &mut Context<P>, id: ReplicaId) {
        self.is_confirmed = true;
        cx.local.set_id(Some(id));
        cx.members.record_own(id);
        cx.counters.incarnations += 1;
    }
}

/// Returns whether a restarted node waits for peers to confirm its data. A gossip node does not
/// know which peers it would have to ask.
const fn waits_after_restart(config: &Config) -> bool {
    config.restart_patience_ms > 0 && config.gossip.is_none()
}
