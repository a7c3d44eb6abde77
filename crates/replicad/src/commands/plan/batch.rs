//! Starts the plans of a command or a transaction, with one run for each key.

use replica::Level;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::key_lock::KeyLock;
use super::run::{KeyRun, Path};
use super::{Finish, Op, OpResult, Outcome, Plan};
use crate::backend::BoxFuture;
use crate::commands::ask::{Ahead, KEYS_AT_A_TIME};
use crate::commands::errors::{although, reply_too_large, request_error};
use crate::commands::order::{self, Kind, UnderWay};
use crate::commands::{Session, Started, locking};
use crate::locks::Locks;
use crate::model::policies::{REPLY_ITEM_BYTES, RecordError, RecordStep};
use crate::resp::reply::Reply;

/// The number of keys in flight for which a read of one value counts. With the default limits, the
/// results in flight then total about `limits.max_reply_bytes` at most.
const VALUE_WEIGHT: usize = 4;
/// The number of keys in flight for which a read of a whole set or hash counts.
const COLLECTION_WEIGHT: usize = 64;

/// Plans whose operations are grouped by key.
struct Batch<F> {
    runs: Vec<KeyRun>,
    /// For each plan, the position in `runs` of each operation's key, and the plan's function.
    plans: Vec<(Vec<usize>, Finish)>,
    /// Turns the replies of the plans into the reply for the client.
    combine: F,
    budget: Budget,
}

/// Starts `plans` once the connection's earlier commands on their keys allow it.
pub(in crate::commands) fn start(
    session: &mut Session,
    plans: Vec<Plan>,
    budget: Budget,
    combine: impl FnOnce(Vec<Reply>) -> Reply + Send + 'static,
) -> Started {
    let mut runs = Vec::<KeyRun>::new();
    let mut positions = BTreeMap::new();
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
    let mut batch = Batch {
        runs,
        plans,
        combine,
        budget,
    };
    let mut writes = batch.runs.iter().filter(|run| run.is_write());
    if session.level == Level::One || writes.nth(1).is_none() {
        return batch.start(session);
    }
    let under_way = Arc::clone(&session.under_way);
    let locks = session.backend().locks().clone();
    Started::resumed(async move {
        // An earlier command may wait for a lock, so hold no lock while waiting for that command.
        under_way.idle().await;
        |_: &mut Session| {
            Started::held(async {
                lock_all(&mut batch.runs, locks).await;
                batch.run(None, under_way).awaited()
            })
        }
    })
}

/// Gives each run that writes the lock of its key, or else makes all runs fail.
async fn lock_all(runs: &mut [KeyRun], locks: Locks) {
    let priority = locks.next_priority();
    let writes = runs.iter().filter(|run| run.is_write());
    let wishes = writes.map(|run| {
        let sharing = KeyLock::sharing_in_transaction(&run.ops, run.asker.level);
        (run.key.clone(), sharing)
    });
    let claims = wishes
        .collect::<Vec<_>>()
        .into_iter()
        .map(move |(key, sharing)| {
            let claim = locks.claim(&key, priority, sharing);
            claim.map_err(|error| request_error(&error))
        });
    match locking::hold_all(Ahead::new(Box::new(claims))).await {
        Ok(held) => {
            for (run, claim) in runs.iter_mut().filter(|run| run.is_write()).zip(held) {
                run.lock = Some(KeyLock::begun(&run.asker, &run.key, priority, claim));
            }
        }
        Err(error) => (runs.iter_mut()).for_each(|run| run.failure = Some(error.clone())),
    }
}

impl<F: FnOnce(Vec<Reply>) -> Reply + Send + 'static> Batch<F> {
    fn start(self, session: &mut Session) -> Started {
        let path = match &self.runs[..] {
            [run] => Some(run.path()),
            _ => None,
        };
        let kind = path.map_or(Kind::EXCLUSIVE, |path| self.runs[0].kind(path));
        let keys = self.runs.iter().map(|run| run.key.clone()).collect();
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
        let reply = self.run(path, Arc::clone(&session.under_way));
        if is_awaited { reply.awaited() } else { reply }
    }

    /// Starts the runs. `path` is set if the batch has exactly one run.
    fn run(self, path: Option<Path>, under_way: Arc<UnderWay>) -> Started {
        let mut window = Window {
            waiting: self.runs.into_iter(),
            started: VecDeque::new(),
            weight: 0,
            path,
            budget: self.budget,
            under_way,
        };
        window.fill();
        let plans = self.plans;
        let combine = self.combine;
        Started::waiting(async move {
            let mut results = Vec::new();
            while let Some(of_key) = window.next().await {
                results.push(of_key.into_iter());
            }
            let mut replies = Vec::with_capacity(plans.len());
            for (keys, finish) in plans {
                let of_plan = keys.into_iter().filter_map(|key| results[key].next());
                replies.push(finish(of_plan.collect()).await);
                tokio::task::consume_budget().await;
            }
            combine(replies)
        })
    }
}

/// The runs of a batch. Each starts with the budget that the completed runs have left, and few
/// runs with large results are in flight together.
struct Window {
    waiting: std::vec::IntoIter<KeyRun>,
    started: VecDeque<StartedRun>,
    /// The total [`weight`] of the started runs.
    weight: usize,
    /// The path of the only run, if there is only one.
    path: Option<Path>,
    budget: Budget,
    under_way: Arc<UnderWay>,
}

struct StartedRun {
    results: BoxFuture<Vec<OpResult>>,
    weight: usize,
    is_write: bool,
    max_reply_bytes: usize,
}

impl Window {
    fn fill(&mut self) {
        while self.weight < KEYS_AT_A_TIME
            && let Some(mut run) = self.waiting.next()
        {
            let path = self.path.unwrap_or_else(|| run.path());
            let kind = run.kind(path);
            let key = run.key.clone();
            let share = run.asker.share.upgrade();
            let weight = run.ops.iter().map(weight).sum::<usize>().max(1);
            self.weight += weight;
            run.asker.max_reply_bytes = self.budget.left;
            self.started.push_back(StartedRun {
                weight,
                is_write: run.is_write(),
                max_reply_bytes: self.budget.left,
                results: self.under_way.start_steps(kind, key, move |entry| {
                    let _held = share;
                    run.start(path, entry)
                }),
            });
        }
    }

    /// Awaits the results of the next run.
    async fn next(&mut self) -> Option<Vec<OpResult>> {
        let run = self.started.pop_front()?;
        let too_large = |limit| Reply::error(RecordError::ReplyTooLarge { limit });
        let results = run.results.await.into_iter().map(|result| match result {
            Ok(outcome) => self.budget.take(outcome, run.is_write),
            // The coordinator knows only the part of the limit that was left.
            Err(error) if error == too_large(run.max_reply_bytes) => {
                Err(too_large(self.budget.limit))
            }
            Err(error) => Err(error),
        });
        let results = results.collect();
        self.weight -= run.weight;
        self.fill();
        Some(results)
    }
}

/// Returns the number of keys in flight for which the result of an operation counts.
fn weight(op: &Op) -> usize {
    use RecordStep::{HashExists, HashGet, HashLen, SetContains, SetLen};
    match op {
        _ if !op.returns_values() => 0,
        Op::Collection(SetLen | SetContains(_) | HashLen | HashExists(_)) => 0,
        Op::Collection(HashGet(fields)) => VALUE_WEIGHT * fields.len(),
        Op::Collection(_) => COLLECTION_WEIGHT,
        Op::Key(_) | Op::String(_) => VALUE_WEIGHT,
    }
}

/// The memory that the values of one reply may still take.
#[derive(Clone, Copy)]
pub(in crate::commands) struct Budget {
    pub(in crate::commands) limit: usize,
    left: usize,
}

impl Budget {
    pub(in crate::commands) const fn of(limit: usize) -> Self {
        Self { limit, left: limit }
    }

    /// Charges `bytes`, and returns whether they fit.
    pub(in crate::commands) const fn spend(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.left;
        self.left = self.left.saturating_sub(bytes);
        fits
    }

    /// Replaces an outcome that does not fit with an error. As at the coordinator, the overhead of
    /// its items counts from the next outcome on.
    fn take(&mut self, outcome: Outcome, is_write: bool) -> OpResult {
        let bytes = outcome.bytes();
        if bytes <= self.left {
            self.spend(bytes + outcome.item_count() * REPLY_ITEM_BYTES);
            return Ok(outcome);
        }
        let error = reply_too_large(self.limit);
        Err(if is_write {
            although(error, "the writes to the key were executed")
        } else {
            error
        })
    }
}
