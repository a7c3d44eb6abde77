//! Consecutive pipelined writes to one key, as one plan.
//!
//! `EXPIRE` must know what the `HSET` before it has made of the key. If it waited for that reply,
//! so would every command behind it.

use bytes::Bytes;
use replica::policies::register::{Condition, Step};
use tokio::sync::oneshot;

use super::plan::{self, Budget, Op, Plan, may_have_passed};
use super::table::{self, Spec};
use super::{Session, Started, check, errors, size_of_command};
use crate::model::store::has_string_steps;
use crate::resp::reply::Reply;

/// Starts as many of `commands` as can run as one plan, and returns the state of each. Returns
/// nothing if the first command runs alone. All commands must have the same first argument.
pub(crate) fn start_together(session: &mut Session, commands: &[Vec<Bytes>]) -> Vec<Started> {
    let plans = plans(session, commands);
    if plans.is_empty() {
        return Vec::new();
    }
    let (senders, later): (Vec<_>, Vec<_>) = plans[1..].iter().map(|_| oneshot::channel()).unzip();
    let budget = Budget::of(session.backend().limits().max_reply_bytes);
    let first = plan::start(session, plans, budget, |replies: Vec<Reply>| {
        let mut replies = replies.into_iter();
        let first = replies.next().unwrap_or_else(errors::mismatch);
        for (sender, reply) in senders.into_iter().zip(replies) {
            let _connection_ended = sender.send(reply);
        }
        first
    });
    let later = later.into_iter().map(|reply| {
        Started::waiting(async { reply.await.unwrap_or_else(|_| errors::mismatch()) })
    });
    std::iter::once(first).chain(later).collect()
}

/// Returns the plans of the leading commands that gain from running together: none, or several.
fn plans(session: &Session, commands: &[Vec<Bytes>]) -> Vec<Plan> {
    let mut plans = Vec::new();
    let is_write = |words: &&Vec<Bytes>| table::find(&words[0]).is_some_and(Spec::is_write);
    let writes = &commands[..commands.iter().take_while(is_write).count()];
    if session.transaction.is_some() || writes.len() < 2 {
        return plans;
    }
    // The commands fail together, so they stay apart if a refusal can be foreseen.
    if !session.backend().impairments().is_empty() {
        return plans;
    }
    let limit = session.backend().limits().max_value_bytes;
    let mut bytes = 0;
    for words in writes {
        bytes += size_of_command(words);
        if bytes > limit {
            break;
        }
        match check(session, words).and_then(|spec| spec.parse(session, &words[1..])) {
            Ok(plan) if plan.only_op().is_some_and(|op| may_follow(&plans, op)) => {
                plans.push(plan);
            }
            _ => break,
        }
    }
    let mut ops = plans.iter().filter_map(Plan::only_op);
    let has_steps = has_string_steps(session.backend().conflict())
        || ops.clone().take(1).all(Op::is_for_record);
    // Writes to a counter, set or hash overlap anyway.
    if plans.len() < 2 || !has_steps || ops.all(Op::is_for_record) {
        plans.clear();
    }
    plans
}

/// Returns whether `op` does the same in one plan with `earlier` as it does alone.
///
/// In other combinations, an increment would create a string instead of a counter, or `DEL` would
/// leave no tombstone for a string. A removal would fail with an addition to a full set. A plain
/// `SET` would wait for the rounds of other clients, and later writes could overtake it.
fn may_follow(earlier: &[Plan], op: &Op) -> bool {
    match (earlier.first().and_then(Plan::only_op), op) {
        (
            None,
            Op::String(Step::Put {
                returns_old,
                condition,
                ..
            }),
        ) => !returns_old && *condition != Condition::Always,
        (None, _) => op.is_for_record(),
        (Some(Op::Collection(first)), Op::Collection(step)) => {
            first.adds_data() == step.adds_data()
        }
        (Some(Op::String(Step::Increment { .. })), Op::String(Step::Increment { .. })) => true,
        (_, Op::Key(Step::SetDeadline { expiry, .. })) => !may_have_passed(*expiry),
        _ => false,
    }
}
