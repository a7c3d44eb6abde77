//! Searches for an order of events in which one server gives the same replies.

use std::collections::BTreeSet;

use super::history::Call;
use super::model::{Command, Reply, Span, State};

/// Commands that take effect together.
#[derive(Debug, Clone)]
pub(super) struct Event {
    pub(super) steps: Vec<(Command, Expected)>,
    /// When the commands may have been executed.
    pub(super) span: Span,
    /// The event precedes those that start after this time.
    pub(super) due_ms: u64,
    /// Whether the event must follow the one before it in the list.
    pub(super) follows: bool,
    /// Whether the event may never have happened.
    pub(super) is_optional: bool,
}

/// What the model must reply to a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Expected {
    Exactly(Reply),
    Not(Reply),
    Anything,
}

impl Event {
    /// Returns the event of a call, with all its replies, unless the call had no effect.
    pub(super) fn of(call: &Call) -> Option<Self> {
        let (expected, end) = match &call.response {
            Ok(replies) => (
                replies.iter().cloned().map(Expected::Exactly).collect(),
                call.span.1,
            ),
            Err(failure) if failure.may_take_effect => {
                (vec![Expected::Anything; call.commands.len()], u64::MAX)
            }
            Err(_) => return None,
        };
        Some(Self {
            steps: call.commands.iter().copied().zip(expected).collect(),
            span: (call.span.0, end),
            due_ms: end,
            follows: false,
            is_optional: call.is_unknown(),
        })
    }

    /// Stops checking the replies to some commands.
    pub(super) fn ignore(&mut self, is_ignored: impl Fn(Command) -> bool) {
        let ignored = self.steps.iter_mut().filter(|step| is_ignored(step.0));
        ignored.for_each(|step| step.1 = Expected::Anything);
    }

    /// Returns the states in which the event can leave the key, if it happens by `latest_ms`.
    fn outcomes(&self, state: &State, latest_ms: u64) -> Vec<State> {
        let Some((_, last)) = state.deadline.filter(|at| at.0 <= latest_ms) else {
            return self
                .execute(&self.steps, state.clone())
                .into_iter()
                .collect();
        };
        // The deadline is like a concurrent delete. It can also pass after a command has found the
        // value, and an extension holds only if it is acknowledged in time.
        let keeps_value = |(command, expected): &&(Command, Expected)| {
            command.is_read()
                || command.changes_deadline()
                || *expected == Expected::Exactly(Reply::WrongType)
        };
        let may_live = self.span.0 < last;
        let early = self
            .steps
            .iter()
            .take_while(|it| may_live && keeps_value(it))
            .count();
        let expired = (0..=early).filter_map(|at| {
            self.execute(&self.steps[..at], state.clone())?;
            self.execute(&self.steps[at..], State::default())
        });
        let alive = may_live.then(|| self.execute(&self.steps, state.clone()));
        expired.chain(alive.flatten()).collect()
    }

    fn execute(&self, steps: &[(Command, Expected)], mut state: State) -> Option<State> {
        let agrees = steps.iter().all(|(command, expected)| {
            if let (Command::Deadline, Expected::Exactly(Reply::Number(at))) = (command, expected) {
                state.learn_deadline(*at);
            }
            let reply = state.execute(*command, self.span);
            match expected {
                Expected::Exactly(expected) => reply == *expected,
                Expected::Not(excluded) => reply != *excluded,
                Expected::Anything => true,
            }
        });
        agrees.then_some(state)
    }
}

/// Returns whether one server that starts in `before` can execute the events in some order.
pub(super) fn has_order(before: &State, events: &[Event]) -> bool {
    let mut open = vec![(vec![false; events.len()], before.clone())];
    let mut seen = BTreeSet::new();
    while let Some((done, state)) = open.pop() {
        let pending = || events.iter().enumerate().filter(|(at, _)| !done[*at]);
        let Some(first_end) = pending().map(|(_, event)| event.due_ms).min() else {
            return true;
        };
        for (at, event) in pending() {
            if event.span.0 > first_end || (event.follows && !done[at - 1]) {
                continue;
            }
            let skipped = event.is_optional.then(|| state.clone());
            for state in event.outcomes(&state, first_end).into_iter().chain(skipped) {
                let mut next = (done.clone(), state);
                next.0[at] = true;
                if seen.insert(next.clone()) {
                    open.push(next);
                }
            }
        }
    }
    false
}
