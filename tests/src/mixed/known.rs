//! The faults that the workload is expected to find. Remove a fault here when it is fixed.

use replica::Level;

use super::check::{Rule, merged_events, ordered_events};
use super::history::{Call, Pattern, Round};
use super::model::{Command, Kind, Reply, STRING_UNIT, State, Value};
use super::search::{Event, Expected, has_order};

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
        if round.has_only_strings() {
            let (fault, events) = match (rule, round.level) {
                (Rule::OneServer | Rule::OneType, _) => return None,
                (_, Level::Linearizable) => (Self::DeleteMiscounts, with_split_deletes(round)),
                _ => (Self::WriteRepeats, with_repeats(round)),
            };
            return has_order(&round.before, &events).then_some(fault);
        }
        match rule {
            Rule::OneType if has_two_records(round) => Some(Self::TwoTypes),
            Rule::Merge if restores_field(round) => Some(Self::FieldReturns),
            Rule::Merge if loses_replacement(round) => Some(Self::ReplacementLost),
            Rule::Merge | Rule::OneServer | Rule::OneType if follows_closely(round) => {
                Some(Self::StaleCopy)
            }
            _ => None,
        }
    }
}

/// Returns the events of a round in which `DEL` counts the key first and deletes it later.
fn with_split_deletes(round: &Round) -> Vec<Event> {
    let mut events = Vec::new();
    for mut event in ordered_events(round) {
        if let [(Command::Del, Expected::Exactly(count))] = &event.steps[..] {
            let found = match count {
                Reply::Number(0) => Expected::Exactly(Reply::Null),
                _ => Expected::Not(Reply::Null),
            };
            let steps = vec![(Command::Get, found)];
            events.push(Event { steps, ..event });
            event.ignore(|_| true);
            event.follows = true;
        }
        events.push(event);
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

/// Returns whether a race of several types has left two of a counter, a set and a hash.
fn has_two_records(round: &Round) -> bool {
    let inspection = round.calls.last().into_iter().flat_map(Call::replies);
    let records = inspection.filter(|step| match step {
        (Command::Get, Reply::Number(sum)) => *sum < STRING_UNIT,
        (_, Reply::List(items)) => !items.is_empty(),
        _ => false,
    });
    round.pattern == Pattern::Race && round.written_kinds().len() > 1 && records.count() > 1
}

/// Returns whether a field holds more than an increment that raced with its removal.
fn restores_field(round: &Round) -> bool {
    let Some(State {
        value: Value::Hash(fields),
        ..
    }) = round.after()
    else {
        return false;
    };
    let calls = || round.calls.iter();
    calls().any(|call| {
        call.has(|command| {
            let Command::HIncrBy(field, by) = command else {
                return false;
            };
            let removes = |it| it == Command::Del || it == Command::HDel(field);
            let mut rivals = calls().filter(|it| it.client != call.client && it.overlaps(call));
            fields.get(&field) > Some(&by) && rivals.any(|it| it.has(removes))
        })
    })
}

/// Returns whether a string was deleted, and only writes to its replacement are missing.
fn loses_replacement(round: &Round) -> bool {
    let had_string =
        round.before.kind() == Some(Kind::String) || round.written_kinds().contains(&Kind::String);
    let mut events = merged_events(round, |kind| kind != Kind::String);
    for event in events.iter_mut().filter(|event| event.span.1 < u64::MAX) {
        event.is_optional &= !event.steps[0].0.deletes();
    }
    had_string && round.has(Command::deletes) && has_order(&round.before, &events)
}

/// Returns whether a call began while an acknowledged write may not have reached all replicas. In a
/// sequence, the replies before that call must be right.
fn follows_closely(round: &Round) -> bool {
    let is_early = |call: &Call| {
        let mut writes = round.calls.iter().filter(|it| it.is_write());
        writes.any(|it| (it.span.1 + 1..=it.span.1 + round.lag_ms).contains(&call.span.0))
    };
    round.calls.iter().position(is_early).is_some_and(|at| {
        let earlier: Vec<_> = round.calls[..at].iter().filter_map(Event::of).collect();
        round.pattern != Pattern::Sequence || has_order(&round.before, &earlier)
    })
}
