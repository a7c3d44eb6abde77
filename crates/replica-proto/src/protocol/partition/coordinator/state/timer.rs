//! The deadline of a request, and when its messages are retransmitted.

use crate::api::Policy;
use crate::protocol::Now;
use crate::protocol::partition::context::Context;
use crate::protocol::resending::Resending;

/// The deadline and the retransmission timer of one request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timer {
    pub(crate) deadline_ms: u64,
    pub(crate) resending: Resending,
}

impl Timer {
    pub(crate) fn new<P: Policy>(cx: &Context<P>, timeout_ms: Option<u64>) -> Self {
        let now_ms = cx.now.elapsed_ms;
        let limit_ms = cx.config.request_timeout_ms;
        let timeout_ms = timeout_ms.map_or(limit_ms, |ms| ms.min(limit_ms));
        let resend_after_ms = cx.response_time.resend_after_ms(&cx.config);
        Self {
            deadline_ms: now_ms.saturating_add(timeout_ms),
            resending: Resending::new(now_ms, timeout_ms, resend_after_ms),
        }
    }

    pub(crate) const fn elapsed_ms(&self, now: Now) -> u64 {
        now.elapsed_ms.saturating_sub(self.resending.started_ms)
    }

    pub(crate) const fn has_expired(&self, now: Now) -> bool {
        now.elapsed_ms >= self.deadline_ms
    }

    /// Returns the time of the next retransmission or of the deadline, whichever is first.
    pub(crate) fn next_ms(&self) -> u64 {
        self.deadline_ms.min(self.resending.due_ms)
    }

    /// Lowers `due_ms` to the next time at which this timer fires.
    pub(crate) fn schedule(&self, due_ms: &mut Option<u64>) {
        let next_ms = self.next_ms();
        *due_ms = Some(due_ms.map_or(next_ms, |due_ms| due_ms.min(next_ms)));
    }

    /// Records that the request has had the replies that it needs.
    pub(crate) fn record_completion<P: Policy>(&self, cx: &mut Context<P>) {
        cx.response_time.record(self.elapsed_ms(cx.now));
    }
}
