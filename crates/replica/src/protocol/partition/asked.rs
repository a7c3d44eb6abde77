//! When to ask again for what takes long to send.

/// Most often that the patience is doubled.
const MAX_DOUBLINGS: u32 = 4;

/// Questions of one kind whose answers may be large. On a slow link an answer waits behind others, and copies of it would
/// only make that longer: so each question that brings none is given twice the time of the one before.
#[derive(Debug, Clone, Copy)]
pub(super) struct Asked {
    last_ms: Option<u64>,
    /// Questions in a row that have brought no answer yet.
    unanswered: u32,
}

impl Asked {
    /// Nothing was asked yet.
    pub(super) const fn new() -> Self {
        Self {
            last_ms: None,
            unanswered: 0,
        }
    }

    pub(super) const fn note_question(&mut self, now_ms: u64) {
        self.last_ms = Some(now_ms);
        self.unanswered = self.unanswered.saturating_add(1);
    }

    pub(super) const fn note_answer(&mut self) {
        self.unanswered = 0;
    }

    /// Whether an answer is probably on its way, if the first question is given `patience_ms`.
    pub(super) fn is_under_way(&self, now_ms: u64, patience_ms: u64) -> bool {
        let doublings = self.unanswered.saturating_sub(1).min(MAX_DOUBLINGS);
        let patience_ms = patience_ms.saturating_mul(1 << doublings);
        self.last_ms
            .is_some_and(|at| now_ms < at.saturating_add(patience_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_question_without_an_answer_is_given_twice_the_time() {
        let mut asked = Asked::new();
        assert!(!asked.is_under_way(0, 100), "nothing was asked");
        let mut now_ms = 0;
        for patience_ms in [100, 200, 400, 800, 1_600, 1_600] {
            asked.note_question(now_ms);
            assert!(asked.is_under_way(now_ms + patience_ms - 1, 100));
            now_ms += patience_ms;
            assert!(!asked.is_under_way(now_ms, 100), "{patience_ms}");
        }
        asked.note_answer();
        asked.note_question(now_ms);
        assert!(!asked.is_under_way(now_ms + 100, 100));
    }
}
