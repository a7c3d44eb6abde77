//! Applying plans: a node proposes a plan until it learns which layout took that version.

use std::sync::Arc;

use super::{Content, LayoutAgent};
use crate::api::{NodeId, PartitionId, RequestId};
use crate::layout::{ApplyError, Layout, Plan};
use crate::protocol::Now;

/// The plans that this node is applying, and their results.
#[derive(Debug, Default)]
pub(super) struct Plans {
    open: Vec<OpenPlan>,
    results: Vec<(RequestId, Result<u32, ApplyError>)>,
}

#[derive(Debug)]
struct OpenPlan {
    id: RequestId,
    plan: Plan,
    deadline_ms: u64,
    resend_ms: u64,
    /// How often the plan was proposed. Each attempt goes to another replica of the layout key.
    attempts: usize,
}

impl Plans {
    pub(super) fn deadline(&self) -> Option<u64> {
        let due = self.open.iter().map(|p| p.deadline_ms.min(p.resend_ms));
        due.min()
    }
}

impl LayoutAgent {
    pub(crate) fn handle_plan(&mut self, id: RequestId, plan: Plan, now: Now) {
        self.plans.open.push(OpenPlan {
            id,
            plan,
            deadline_ms: now.elapsed_ms + self.config.request_timeout_ms,
            resend_ms: now.elapsed_ms,
            attempts: 0,
        });
        self.advance_plans(now);
        self.collect(now);
    }

    pub(crate) fn take_applied(&mut self) -> Vec<(RequestId, Result<u32, ApplyError>)> {
        std::mem::take(&mut self.plans.results)
    }

    /// Reports the plans that are decided, and proposes the others again if that is due.
    pub(super) fn advance_plans(&mut self, now: Now) {
        for mut open in std::mem::take(&mut self.plans.open) {
            match self.advance_plan(&mut open, now).transpose() {
                Some(result) => self.plans.results.push((open.id, result)),
                None => self.plans.open.push(open),
            }
        }
    }

    /// Returns the version of the plan once the nodes have agreed on it.
    fn advance_plan(&mut self, open: &mut OpenPlan, now: Now) -> Result<Option<u32>, ApplyError> {
        let layout = Arc::clone(&self.known.layout);
        let planned_from = open.plan.planned_from();
        let current = layout.version();
        let timeout_ms = self.config.request_timeout_ms;
        let next = open.plan.layout();
        let stale = ApplyError::Stale {
            planned_from,
            current,
        };
        if current > planned_from {
            let was_proposed = open.attempts > 0;
            if was_proposed && layout.plan_id() == next.plan_id() {
                return Ok(Some(next.version()));
            }
            if was_proposed && layout.plan_version() > next.version() {
                // A later plan hides which one took the version.
                return Err(ApplyError::OutcomeUnknown { timeout_ms });
            } else if open.plan.change().is_amendment() {
                open.plan = layout.plan(open.plan.change())?;
                open.resend_ms = now.elapsed_ms;
                open.attempts = 0;
            } else {
                return Err(stale);
            }
        }
        if now.elapsed_ms >= open.deadline_ms {
            return Err(match open.attempts {
                0 => stale,
                _ => ApplyError::OutcomeUnknown { timeout_ms },
            });
        }
        // A plan from a later layout waits, because this node may be about to learn that layout.
        let is_current = open.plan.planned_from() == current;
        if now.elapsed_ms >= open.resend_ms || (is_current && open.attempts == 0) {
            open.resend_ms = now.elapsed_ms + self.config.resend_ms;
            if is_current {
                self.send_plan(open, &layout, now)?;
            }
        }
        Ok(None)
    }

    fn send_plan(
        &mut self,
        open: &mut OpenPlan,
        layout: &Layout,
        now: Now,
    ) -> Result<(), ApplyError> {
        if open.attempts == 0 && layout.plan(open.plan.change())? != open.plan {
            return Err(ApplyError::Mismatch);
        }
        let mut replicas: Vec<NodeId> = layout.owners(PartitionId::LAYOUT);
        replicas.retain(|node| *node != self.config.node && !self.unreachable.contains(node));
        if self.store.is_serving() {
            self.propose(open.plan.layout(), now);
        } else if let Some(to) = replicas.get(open.attempts % replicas.len().max(1)) {
            self.send(*to, Content::Proposed(Arc::new(open.plan.layout().clone())));
        }
        open.attempts += 1;
        Ok(())
    }
}
