//! The faults that the workload is expected to find. Remove a fault here when it is fixed.

use replica::Level;

use super::check::{Rule, ordered_events};
use super::history::{Pattern, Round};
use super::model::{Command, Kind};
use super::script::SETTLE_MS;
use super::search::{Event, has_order};

/// A fault of the store that is not fixed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KnownFault {
    /// A plain write or delete takes effect again after a conditional write has seen it.
    WriteRepeats,
    /// A command takes the type of a key, or its counter or set, from a stale local copy.
    StaleCopy,
    /// `HINCRBY` restores the increments that a concurrent removal has observed.
    FieldReturns,
    /// At `Linearizable`, `DEL` counts the key in one step and deletes it in another.
    DeleteMiscounts,
    /// A write to a string deletes the counter, set or hash that concurrently replaces it.
    ReplacementLost,
    /// After concurrent writes, a key is two of a counter, a set and a hash at once.
    TwoTypes,
}

impl KnownFault {
    /// Returns the fault that explains why `round` breaks `rule`.
    pub(super) fn of(round: &Round, rule: Rule) -> Option<Self> {
        if rule == Rule::OneType && round.pattern == Pattern::Race {
            return (round.written_kinds().len() > 1).then_some(Self::TwoTypes);
        }
        if rule != Rule::OneServer && round.has_only_strings() {
            let (fault, events) = match round.level {
                Level::Linearizable => (Self::DeleteMiscounts, without_counts(round)),
                _ => (Self::WriteRepeats, with_repeats(round)),
            };
            return has_order(&round.before, &events).then_some(fault);
        }
        if !round.has_only_strings() && has_early_call(round) {
            return Some(Self::StaleCopy);
        }
        let increments = round.has(|it| matches!(it, Command::HIncrBy(..)));
        let removes = round.has(|it| matches!(it, Command::Del | Command::HDel(_)));
        match (rule, round.before.kind()) {
            (Rule::Merge, Some(Kind::Hash)) if increments && removes => Some(Self::FieldReturns),
            (Rule::Merge, Some(Kind::String)) if round.has(Command::deletes) => {
                Some(Self::ReplacementLost)
            }
            _ => None,
        }
    }
}

/// Returns the events of a round without the replies to `DEL`.
fn without_counts(round: &Round) -> Vec<Event> {
    let mut events = ordered_events(round);
    for event in &mut events {
        event.ignore(|command| command == Command::Del);
    }
    events
}

/// Returns the events of a round in which each plain write may take effect three times.
fn with_repeats(round: &Round) -> Vec<Event> {
    let mut events = Vec::new();
    for mut event in ordered_events(round) {
        events.push(event.clone());
        if event.steps[0].0.overwrites() {
            event.ignore(|_| true);
            (event.follows, event.is_optional) = (true, true);
            events.extend([event.clone(), event]);
        }
    }
    events
}

/// Returns whether a call began before an acknowledged write was sure to have reached all replicas.
fn has_early_call(round: &Round) -> bool {
    let mut writes = round.calls.iter().filter(|call| call.is_write());
    writes.any(|write| {
        let unsettled = write.span.1 + 1..write.span.1 + SETTLE_MS;
        round
            .calls
            .iter()
            .any(|call| unsettled.contains(&call.span.0))
    })
}
