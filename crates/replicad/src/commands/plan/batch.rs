//! Starts the plans of a command or a transaction, with one run for each key.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::run::KeyRun;
use super::{Finish, Op, OpResult, Plan};
use crate::commands::ask::Ahead;
use crate::commands::errors::{although, reply_too_large};
use crate::commands::order::{self, Kind};
use crate::commands::{Session, Started};
use crate::resp::reply::Reply;

/// Plans whose operations are grouped by key.
struct Batch<F> {
    runs: Vec<KeyRun>,
    /// For each plan, the position in `runs` of each operation's key, and the plan's function.
    plans: Vec<(Vec<usize>, Finish)>,
    /// Turns the replies of the plans into the reply for the client.
    combine: F,
}

/// Starts `plans` once the connection's earlier commands on their keys allow it.
pub(in crate::commands) fn start(
    session: &mut Session,
    plans: Vec<Plan>,
    combine: impl FnOnce(Vec<Reply>) -> Reply + Send + 'static,
) -> Started {
    let (mut runs, mut positions) = (Vec::<KeyRun>::new(), BTreeMap::new());
    let mut group = |(key, op): (bytes::Bytes, Op)| {
        let position = *positions.entry(key).or_insert_with_key(|key| {
            runs.push(KeyRun::new(session.asker(), key.clone()));
            runs.len() - 1
        });
        runs[position].ops.push(op);
        position
    };
    let plans = plans.into_iter();
    let plans = plans.map(|plan| (plan.ops.into_iter().map(&mut group).collect(), plan.finish));
    let plans = plans.collect();
    Batch {
        runs,
        plans,
        combine,
    }
    .start(session)
}

impl<F: FnOnce(Vec<Reply>) -> Reply + Send + 'static> Batch<F> {
    fn start(self, session: &mut Session) -> Started {
        let path = match &self.runs[..] {
            [run] => Some(run.path()),
            _ => None,
        };
        let kind = path.map_or(Kind::EXCLUSIVE, |path| self.runs[0].kind(path));
        let keys: Vec<_> = self.runs.iter().map(|run| run.key().clone()).collect();
        if let Some(turn) = order::turn(session, kind, keys) {
            // The earlier commands may change what the key holds, so the path is chosen again.
            return Started::resumed(async {
                turn.await;
                |session: &mut Session| self.start(session)
            });
        }
        // The reply to a write cannot be dropped and requested again, so no budget bounds it.
        let is_unbounded = |run: &KeyRun| run.is_write() && run.ops.iter().any(Op::returns_values);
        let is_awaited =
            self.runs.len() > 1 || self.runs.iter().any(is_unbounded) || order::is_serial(session);
        let under_way = Arc::clone(&session.under_way);
        let runs = Ahead::new(self.runs.into_iter().map(move |run| {
            let path = path.unwrap_or_else(|| run.path());
            let entry = under_way.begin(run.kind(path), vec![run.key().clone()]);
            (run.is_write(), run.start(path, entry))
        }));
        let mut budget = Budget::of(session.backend().limits().max_reply_bytes);
        let (plans, combine) = (self.plans, self.combine);
        let reply = Started::waiting(async move {
            let mut results = Vec::new();
            for (is_write, run) in runs {
                let within = |result| budget.take(result, is_write);
                let of_key: Vec<_> = run.await.into_iter().map(within).collect();
                results.push(of_key.into_iter());
            }
            let mut replies = Vec::with_capacity(plans.len());
            for (keys, finish) in plans {
                let of_plan = keys.into_iter().filter_map(|key| results[key].next());
                replies.push(finish(of_plan.collect()).await);
                tokio::task::consume_budget().await;
            }
            combine(replies)
        });
        if is_awaited { reply.awaited() } else { reply }
    }
}

/// The bytes of values that one reply may still hold.
struct Budget {
    limit: usize,
    left: usize,
}

impl Budget {
    const fn of(limit: usize) -> Self {
        Self { limit, left: limit }
    }

    /// Replaces a result that does not fit with an error.
    fn take(&mut self, result: OpResult, is_write: bool) -> OpResult {
        let outcome = result?;
        if let Some(left) = self.left.checked_sub(outcome.bytes()) {
            self.left = left;
            return Ok(outcome);
        }
        let error = reply_too_large(self.limit);
        Err(match is_write {
            true => although(error, "the writes to the key were executed"),
            false => error,
        })
    }
}
