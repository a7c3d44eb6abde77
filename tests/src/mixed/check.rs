//! The rules that the replies of a round must follow.

use replica::Level;
use std::collections::BTreeSet;

use super::history::{Call, Pattern, Round};
use super::model::{Command, Kind, Reply, STRING_UNIT, Value};
use super::search::{Event, Expected, has_order};

/// A guarantee that the workload checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// Commands that overlap no other behave as on one server.
    OneServer,
    /// A key that no client writes has one type.
    OneType,
    /// A lock has one holder.
    OneHolder,
    /// A string that was written once is taken once.
    TakenOnce,
    /// Concurrent writes to a string take effect in one order, which explains the replies of the
    /// conditional ones. At `Linearizable`, the order explains the other replies too.
    OneOrder,
    /// Concurrent commands on a counter, set or hash leave what some interleaving of them leaves,
    /// except that a deadline change can survive a concurrent delete of a hash, and that a write
    /// of a field wins over a later increment that has not seen it.
    Merge,
    /// Concurrent writes of any types take effect in one order that explains their replies, unless
    /// one is a plain `SET` or has an unknown outcome.
    Linearizable,
}

/// Returns whether a round breaks [`Rule::Linearizable`].
pub(super) fn has_no_linearization(round: &Round) -> bool {
    let is_plain_set = |it: &Command| matches!(it, Command::Set(_) | Command::SetPx(..));
    let is_exempt =
        |call: &Call| call.is_unknown() || call.commands.first().is_some_and(is_plain_set);
    let event = |(at, call): (usize, &Call)| {
        let mut event = Event::of(call)?;
        event.ignore(|_| !call.is_write() && overlaps_write(round, at));
        Some(event)
    };
    let events: Vec<_> = round.calls.iter().enumerate().filter_map(event).collect();
    round.has_types && !round.calls.iter().any(is_exempt) && !has_order(&round.before, &events)
}

/// Returns the rule that a round breaks. The last call of the round is its inspection.
pub(super) fn broken_rule(round: &Round) -> Option<Rule> {
    if round.calls.last()?.response.is_ok() && round.after().is_none() {
        return Some(Rule::OneType);
    }
    let (rule, events) = match round.pattern {
        Pattern::Sequence => (
            Rule::OneServer,
            round.calls.iter().filter_map(Event::of).collect(),
        ),
        Pattern::Lock if has_two_holders(round) => return Some(Rule::OneHolder),
        _ if is_taken_twice(round) => return Some(Rule::TakenOnce),
        _ if round.has_only_strings() => (Rule::OneOrder, ordered_events(round)),
        _ => return (!merges(round)).then_some(Rule::Merge),
    };
    (!has_order(&round.before, &events)).then_some(rule)
}

/// Returns the events of concurrent calls on a string.
fn ordered_events(round: &Round) -> Vec<Event> {
    let event = |(at, call): (usize, &Call)| {
        let mut event = Event::of(call)?;
        if overlaps_write(round, at) && !call.has(Command::is_conditional) {
            event
                .ignore(|command| round.level != Level::Linearizable || command.changes_deadline());
        }
        Some(event)
    };
    round.calls.iter().enumerate().filter_map(event).collect()
}

/// Returns whether a call overlaps another that writes.
fn overlaps_write(round: &Round, at: usize) -> bool {
    let others = round.calls[..at].iter().chain(&round.calls[at + 1..]);
    let mut writes = others.filter(|other| other.is_write());
    writes.any(|other| other.overlaps(&round.calls[at]))
}

/// Returns whether the calls interleave. Of concurrent writes of several types, one type must stay.
fn merges(round: &Round) -> bool {
    let keeps = |winner| has_order(&round.before, &merged_events(round, |kind| kind != winner));
    let kinds = round.written_kinds();
    match kinds.len() {
        0 | 1 => has_order(&round.before, &merged_events(round, |_| false)),
        _ => kinds.into_iter().any(keeps),
    }
}

/// Returns an event for each command of concurrent calls, whose transactions are not isolated. Such
/// a command is optional if its call writes a type that `may_lose`.
fn merged_events(round: &Round, may_lose: impl Fn(Kind) -> bool) -> Vec<Event> {
    let mut events = Vec::new();
    for (at, call) in round.calls.iter().enumerate() {
        let Some(whole) = Event::of(call) else {
            continue;
        };
        if !overlaps_write(round, at) {
            events.push(whole);
            continue;
        }
        let steps = whole.steps.iter().filter_map(effect);
        events.extend(steps.enumerate().map(|(at, step)| Event {
            due_ms: whole.due_ms.max(postponed_ms(round, call, &step)),
            is_optional: whole.is_optional
                || call.has(|it| it.creates().is_some_and(&may_lose))
                || is_overwritten(round, call, step.0),
            steps: vec![step],
            follows: at > 0,
            ..whole
        }));
    }
    events
}

/// Returns whether `command` of `call` is an increment whose reply shows that it has missed
/// a concurrent write of its field, and that write has won.
fn is_overwritten(round: &Round, call: &Call, command: Command) -> bool {
    let Some((Command::HIncrBy(field, _), &Reply::Number(sum))) =
        call.replies().find(|(it, _)| *it == command)
    else {
        return false;
    };
    let Some(Value::Hash(after)) = round.after().map(|it| it.value) else {
        return false;
    };
    // Increments are small, so a sum still shows the value that it started from.
    let starts_from = |sum: i64, value: i64| sum / STRING_UNIT == value / STRING_UNIT;
    let has_won = |value| {
        after
            .get(&field)
            .is_some_and(|last| starts_from(*last, value))
    };
    let overwrites = |it| match it {
        Command::HSet(of, value) => of == field && has_won(value) && !starts_from(sum, value),
        _ => false,
    };
    let mut others = round.calls.iter().filter(|it| it.client != call.client);
    others.any(|other| other.overlaps(call) && other.has(overwrites))
}

/// Returns until when a step of `call` can be postponed, or 0. A delete removes only what it has
/// seen, so a concurrent deadline change also applies to the later writes that survive the delete.
fn postponed_ms(round: &Round, call: &Call, (command, _): &(Command, Expected)) -> u64 {
    let sets_deadline = |it: Command| {
        it.changes_deadline() || it == Command::Del || it.creates() == Some(Kind::String)
    };
    let supersedes = |other: &Call| other.span.0 > call.span.1 && other.has(sets_deadline);
    let has_changed = call.replies().any(|it| it == (*command, &Reply::Number(1)));
    let is_hash = round
        .after()
        .is_some_and(|it| it.kind() == Some(Kind::Hash));
    if !is_hash || !command.changes_deadline() || !has_changed || round.calls.iter().any(supersedes)
    {
        return 0;
    }
    let concurrent = round.calls.iter().filter(|other| other.overlaps(call));
    let deletes = concurrent.filter(|other| other.has(|it| it == Command::Del));
    let ends = deletes.filter_map(Event::of).map(|delete| delete.due_ms);
    ends.max().unwrap_or(0)
}

/// Returns the change that a command has made beside concurrent ones, according to its reply.
fn effect((command, expected): &(Command, Expected)) -> Option<(Command, Expected)> {
    let Expected::Exactly(reply) = expected else {
        return Some((*command, Expected::Anything));
    };
    // A counter is never locked, so a condition holds for the sum that its command has read.
    let command = match (*command, reply) {
        (_, Reply::WrongType)
        | (Command::SetNx(_) | Command::SetIfEq(..), Reply::Null)
        | (Command::DelIfEq(_), Reply::Number(0)) => return None,
        (Command::SetNx(value) | Command::SetIfEq(value, _), _) => Command::Set(value),
        (Command::DelIfEq(_), _) => Command::Del,
        (command, _) => command,
    };
    // A command that adds no data can find a key absent while its type changes.
    Some(match command.creates() {
        Some(_) => (command, Expected::Not(Reply::WrongType)),
        None => (command, Expected::Anything),
    })
}

/// Returns whether a client got the lock before another had begun to release it.
fn has_two_holders(round: &Round) -> bool {
    let acquisitions = round.calls.iter().enumerate();
    let acquisitions = acquisitions.filter(|(_, call)| call.response == Ok(vec![Reply::Ok]));
    let tenures = acquisitions.map(|(at, call)| {
        let release = round.calls[at + 1..]
            .iter()
            .find(|it| it.client == call.client);
        (
            call.span.1,
            release.map_or(u64::MAX, |release| release.span.0),
        )
    });
    let mut tenures: Vec<_> = tenures.collect();
    tenures.sort_unstable();
    tenures.windows(2).any(|pair| pair[1].0 < pair[0].1)
}

/// Returns whether two conditional writes have replaced or deleted the same string.
fn is_taken_twice(round: &Round) -> bool {
    let taken = round.calls.iter().flat_map(Call::replies);
    let taken = taken.filter_map(|step| match step {
        (Command::GetDel | Command::GetSet(_), &Reply::Number(value))
        | (Command::DelIfEq(value), Reply::Number(1))
        | (Command::SetIfEq(_, value), Reply::Ok) => Some(value),
        _ => None,
    });
    let mut seen = BTreeSet::new();
    taken
        .filter(|value| *value >= STRING_UNIT)
        .any(|value| !seen.insert(value))
}
