//! Consecutive pipelined writes to one key, as one plan.
//!
//! `EXPIRE` must know what the `HSET` before it has made of the key. If it waited for that reply,
//! so would every command behind it.

use bytes::Bytes;
use replica::policies::register::Step;
use tokio::sync::oneshot;

use super::plan::{self, Op, Plan, may_have_passed};
use super::table::{self, Spec};
use super::{Session, Started, check, errors};
use crate::model::store::ConflictPolicy;
use crate::resp::reply::Reply;

/// Starts as many of `commands` as can run as one plan, and returns the state of each. Returns
/// nothing if the first command runs alone. All commands must have the same first argument.
pub(crate) fn start_together(session: &mut Session, commands: &[Vec<Bytes>]) -> Vec<Started> {
    let plans = plans(session, commands);
    if plans.is_empty() {
        return Vec::new();
    }
    let (senders, later): (Vec<_>, Vec<_>) = plans[1..].iter().map(|_| oneshot::channel()).unzip();
    let first = plan::start_pipelined(session, plans, |replies: Vec<Reply>| {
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
fn plans(session: &mut Session, commands: &[Vec<Bytes>]) -> Vec<Plan> {
    session.note_upgrade();
    let mut plans = Vec::new();
    let is_write = |words: &&Vec<Bytes>| table::find(&words[0]).is_some_and(Spec::is_write);
    let writes = &commands[..commands.iter().take_while(is_write).count()];
    if !session.is_upgraded || session.transaction.is_some() || writes.len() < 2 {
        return plans;
    }
    for words in writes {
        let parse = check(session, words).ok().and_then(|spec| spec.plan);
        match parse.map(|parse| parse(&session.shared, &words[1..])) {
            Some(Ok(plan)) if plan.only_op().is_some_and(|op| may_follow(&plans, op)) => {
                plans.push(plan);
            }
            _ => break,
        }
    }
    let mut ops = plans.iter().filter_map(Plan::only_op);
    let has_steps = matches!(
        session.backend().conflict(),
        ConflictPolicy::Hybrid | ConflictPolicy::Lamport
    ) || ops.clone().take(1).all(Op::is_for_record);
    // Writes to a counter, set or hash overlap anyway.
    if plans.len() < 2 || !has_steps || ops.all(Op::is_for_record) {
        plans.clear();
    }
    plans
}

/// Returns whether `op` does the same in one plan with `earlier` as it does alone.
///
/// In other combinations an increment would create a string instead of a counter, or a plain write
/// would become a compare-and-set.
fn may_follow(earlier: &[Plan], op: &Op) -> bool {
    let is_put = |op: &Op| matches!(op, Op::String(Step::Put { returns_old, .. }) if !returns_old);
    let is_delete = |op: &Op| matches!(op, Op::Key(Step::Delete { .. }));
    let Some(first) = earlier.first().and_then(Plan::only_op) else {
        return op.is_for_record() || is_put(op) || is_delete(op);
    };
    match op {
        Op::Collection(_) => matches!(first, Op::Collection(_)) || is_delete(first),
        Op::String(Step::Increment { .. }) => matches!(first, Op::String(Step::Increment { .. })),
        Op::Key(Step::SetDeadline { expiry, .. }) => {
            !may_have_passed(*expiry) && (earlier.len() > 1 || !is_delete(first))
        }
        _ => false,
    }
}
