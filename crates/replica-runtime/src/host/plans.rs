//! The layout plans that an actor is applying.

use replica::api::RequestId;
use replica::layout::{ApplyError, Plan};
use replica::protocol::Now;
use std::collections::BTreeMap;

use super::control::LayoutReply;
use super::machine::{leader, leader_mut};
use super::{LayoutError, Machine};

/// The callers that wait for their plans, and the results that wait for a commit.
#[derive(Debug, Default)]
pub(super) struct Plans {
    next: u64,
    waiting: BTreeMap<RequestId, LayoutReply<u32>>,
    results: Vec<(RequestId, Result<u32, ApplyError>)>,
}

impl Plans {
    pub(super) fn start(
        &mut self,
        machine: &mut impl Machine,
        plan: Plan,
        reply: LayoutReply<u32>,
        now: Now,
    ) {
        if leader(machine).layout().is_none() {
            let _cancelled = reply.send(Err(ApplyError::Fixed.into()));
            return;
        }
        self.next += 1;
        self.waiting.insert(RequestId(self.next), reply);
        leader_mut(machine).handle_plan(RequestId(self.next), plan, now);
    }

    pub(super) fn take_results(&mut self, machine: &mut impl Machine) {
        if !self.waiting.is_empty() {
            self.results.extend(leader_mut(machine).take_applied());
        }
    }

    /// Sends the results. Call this once the batch is committed.
    pub(super) fn release(&mut self) {
        for (id, result) in self.results.drain(..) {
            if let Some(reply) = self.waiting.remove(&id) {
                let _cancelled = reply.send(result.map_err(LayoutError::from));
            }
        }
    }
}
