//! Exponential backoff for requests whose replies may be large.

/// The most times that the timeout is doubled.
const MAX_DOUBLINGS: u32 = 4;

/// Tracks requests of one kind, and doubles the timeout after each one that gets no reply.
///
/// On a slow link a reply waits behind others, and duplicates of it would lengthen that wait.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Backoff {
    last_ms: Option<u64>,
    /// Number of consecutive requests without a reply.
    unanswered: u32,
}

impl Backoff {
    /// Returns whether a reply is probably in flight. `timeout_ms` applies to the first request.
    pub(super) fn is_pending(&self, now_ms: u64, timeout_ms: u64) -> bool {
        let doublings = self.unanswered.saturating_sub(1).min(MAX_DOUBLINGS);
        let timeout_ms = timeout_ms.saturating_mul(1 << doublings);
        self.last_ms
            .is_some_and(|at| now_ms < at.saturating_add(timeout_ms))
    }

    pub(super) const fn last_ms(&self) -> Option<u64> {
        self.last_ms
    }

    pub(super) const fn unanswered(&self) -> u32 {
        self.unanswered
    }

    pub(super) const fn note_request(&mut self, now_ms: u64) {
        self.last_ms = Some(now_ms);
        self.unanswered = self.unanswered.saturating_add(1);
    }

    pub(super) const fn note_reply(&mut self) {
        self.unanswered = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_doubles_after_each_request_without_a_reply() {
        let mut backoff = Backoff::default();
        assert!(!backoff.is_pending(0, 100), "nothing was requested");
        let mut now_ms = 0;
        for timeout_ms in [100, 200, 400, 800, 1_600, 1_600] {
            backoff.note_request(now_ms);
            assert!(backoff.is_pending(now_ms + timeout_ms - 1, 100));
            now_ms += timeout_ms;
            assert!(!backoff.is_pending(now_ms, 100), "{timeout_ms}");
        }
        backoff.note_reply();
        backoff.note_request(now_ms);
        assert!(!backoff.is_pending(now_ms + 100, 100));
    }
}
