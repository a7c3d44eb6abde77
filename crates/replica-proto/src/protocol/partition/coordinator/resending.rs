//! Writes without enough replies: sending them again, and failing them at their deadline.

use bytes::Bytes;
use crdt::causal::{CausalContext, Dot};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::sending::{send, whole_value};
use super::sloppy;
use super::state::{Attempt, CatchUp, PendingWrite, Writes};
use crate::api::{Level, NodeId, Policy, RequestError};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::local_state::Update;

impl<P: Policy> Writes<P> {
    /// Sends a replica that has refused the delta `dot` everything that it lacks of `key`.
    pub(crate) fn handle_delta_refused(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        (dot, key): (Dot, Bytes),
        known: Arc<CausalContext>,
    ) {
        let now_ms = cx.now.elapsed_ms;
        let place = (from, key.clone());
        let is_covered = |sent: &CatchUp| dot.counter <= sent.counter && now_ms < sent.until_ms;
        let is_known = cx
            .local
            .knowledge()
            .of_key(&key)
            .includes(&[dot].into_iter().collect());
        if !is_known || self.catch_ups.get(&place).is_some_and(is_covered) {
            return;
        }
        let mut pending = self
            .pending
            .newest_attempts(&key)
            .map(|attempt| attempt.dot);
        let dot = pending
            .find(|newest| newest.replica == dot.replica)
            .unwrap_or(dot);
        let (update, counter) = match cx.local.changes_since(&key, &known, false) {
            Some(delta) => (
                Update {
                    listing: Arc::new(delta),
                    requires: Some(known),
                },
                cx.local.replica().own_counter(),
            ),
            // Later deltas may overtake a whole value, so their refusals say nothing for a while.
            None => (whole_value(cx, &key, dot), u64::MAX),
        };
        let until_ms = now_ms.saturating_add(cx.config.resend_ms);
        self.catch_ups.insert(place, CatchUp { counter, until_ms });
        let operations = self.pending.operations_completed_by(dot);
        send(cx, from, dot, &update, operations);
    }

    /// Sends each writer's newest pending event of `key` to the replicas that have not replied.
    ///
    /// If a write waits to be repeated, all replicas are asked again. One that has acknowledged the
    /// event may have become a witness that no ballot can see it.
    pub(super) fn resend(&self, cx: &mut Context<P>, key: &Bytes) {
        let is_sloppy = self
            .pending
            .requests(key)
            .any(|it| it.met.level == Level::Sloppy);
        let mut to_all = BTreeSet::new();
        for attempt in self.pending.decisive_attempts(key) {
            if let Some(update) = original(attempt).filter(|_| !is_sloppy) {
                to_all.insert(attempt.dot);
                self.send_pending(cx, attempt.dot, &update);
            }
        }
        let newest = self.pending.newest_attempts(key);
        for attempt in newest.filter(|attempt| !to_all.contains(&attempt.dot)) {
            let dot = attempt.dot;
            let delta = original(attempt).or_else(|| cx.local.empty_delta(key));
            let update = delta.unwrap_or_else(|| whole_value(cx, key, dot));
            if is_sloppy {
                sloppy::resend_hints(cx, attempt, &update.listing, self.sent_ms(key));
            }
            let operations = self.pending.operations_completed_by(dot);
            for peer in cx.peers().all().filter(|n| !attempt.has_reply_from(*n)) {
                send(cx, peer, dot, &update, operations.clone());
            }
        }
    }

    pub(super) fn expire(&mut self, cx: &mut Context<P>) {
        let (expired, resend) = self.pending.run_timers(cx.now);
        for key in expired {
            self.fail_expired(cx, &key);
        }
        for key in resend {
            cx.retransmit(self.sent_ms(&key), |cx| self.resend(cx, &key));
        }
    }

    pub(super) fn fail_expired(&mut self, cx: &mut Context<P>, key: &Bytes) {
        let now = cx.now;
        for (request, answered) in self.pending.remove(key, |r| r.timer.has_expired(now)) {
            let error = RequestError::Deadline {
                answered,
                needed: request.needed,
                may_take_effect: true,
            };
            cx.reply(request.id, Err(error));
        }
    }

    pub(super) fn abort(
        &mut self,
        cx: &mut Context<P>,
        is_aborted: impl Fn(&PendingWrite<P::Write>) -> bool,
    ) {
        for key in self.pending.keys() {
            for (request, acknowledged) in self.pending.remove(&key, &is_aborted) {
                let error = RequestError::NoMajority {
                    acknowledged,
                    needed: request.needed,
                    may_take_effect: true,
                };
                cx.reply(request.id, Err(error));
            }
        }
    }

    /// Returns when the latest pending write of `key` was first sent.
    fn sent_ms(&self, key: &Bytes) -> u64 {
        let requests = self.pending.requests(key);
        requests
            .map(|request| request.timer.resending.sent_ms)
            .max()
            .unwrap_or(0)
    }
}

fn original<C>(attempt: &Attempt<C>) -> Option<Update<C>> {
    Some(Update {
        listing: attempt.original.clone()?,
        requires: None,
    })
}
