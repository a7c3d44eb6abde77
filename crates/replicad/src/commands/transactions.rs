//! MULTI, EXEC and DISCARD.
//!
//! EXEC runs the [plans](Plan) of the queued commands together, so the commands on one key become
//! one write. Different keys are written separately, under the locks of all of them.
//!
//! A command without a plan, such as FLUSHDB or R.LEVEL, is a barrier: it runs alone, between the
//! commands before it and those after it. No key may be used on both sides of a barrier.

use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

use super::errors::{self, mismatch};
use super::plan::{self, Budget, Plan};
use super::strings::all_stored;
use super::table::{Keys, Spec, TALK, command};
use super::{Session, Shared, Started, check_state, order, run, size_of_command};
use crate::backpressure::share::Share;
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "MULTI",
        1,
        TALK,
        Keys::NONE,
        "transactions",
        "Starts a transaction. Its commands are atomic for each key, but not across keys.",
        multi,
    ),
    command(
        "EXEC",
        1,
        TALK,
        Keys::NONE,
        "transactions",
        "Executes the queued commands of a transaction and returns their replies.",
        exec,
    ),
    command(
        "DISCARD",
        1,
        TALK,
        Keys::NONE,
        "transactions",
        "Ends a transaction without executing its commands.",
        |session, _| match session.transaction.take() {
            Some(_) => Reply::OK.into(),
            None => Reply::error("DISCARD without MULTI").into(),
        },
    ),
];

/// The commands that run at once inside a transaction.
const NOT_QUEUED: [&str; 4] = ["EXEC", "DISCARD", "RESET", "QUIT"];
/// The commands without a plan that neither use data nor affect the commands that do.
const INDEPENDENT: [&str; 5] = ["PING", "ECHO", "TIME", "CLIENT", "INFO"];
/// A transaction counts towards `limits.max_unfinished_bytes` in units of this size.
const SHARE_BYTES: usize = 64 * 1024;
/// The next command waits for a larger transaction. Queued commands no longer count towards the
/// connection's bytes in flight.
const OVERLAPPED_BYTES: usize = 4 * 1024;
/// The memory that EXEC needs for each key of a command. The limit on the number of commands covers
/// the first key. It counts only under a memory limit.
const KEY_BYTES: usize = 448;
/// A reply is copied several times on its way, so it may take only the memory limit divided by this.
const REPLY_MEMORY_PART: u64 = 4;
/// The reply that any memory limit allows. It holds the largest set or hash of the default limits.
const MIN_REPLY_BYTES: usize = 64 << 20;

/// The reason why the commands of a [`Transaction::Unguarded`] fail.
const UNGUARDED: &str = "WATCH is not supported, so the transaction that follows it is not \
    executed; use SET IFEQ or DELEX IFEQ, or send the transaction without WATCH";

/// The state of a connection after MULTI.
pub(super) enum Transaction {
    Open(Block),
    /// A command could not be queued, so EXEC will fail.
    Aborted,
    /// WATCH was refused. Clients send a whole transaction before they read a reply, so MULTI
    /// succeeds, and each command fails.
    Unguarded,
}

/// The queued commands of a transaction.
#[derive(Default)]
pub(super) struct Block {
    commands: VecDeque<(&'static Spec, Vec<Bytes>)>,
    bytes: usize,
    shares: Vec<Share>,
    /// For each key, the number of barriers before the commands that use it.
    keys: BTreeMap<Bytes, usize>,
    barriers: usize,
}

impl Transaction {
    /// Makes EXEC fail, because a command was rejected.
    pub(super) fn abort(&mut self) {
        if let Self::Open(_) = self {
            *self = Self::Aborted;
        }
    }
}

/// Queues a command if a transaction is open, and returns its reply. Returns `None` for a command
/// that runs now.
pub(super) fn queue(session: &mut Session, spec: &'static Spec, words: &[Bytes]) -> Option<Reply> {
    let transaction = session.transaction.as_mut()?;
    let queued = match &mut *transaction {
        _ if NOT_QUEUED.contains(&spec.name) => return None,
        Transaction::Unguarded => return Some(Reply::error(UNGUARDED)),
        _ if spec.name == "MULTI" => return Some(Reply::error("MULTI calls can not be nested")),
        Transaction::Aborted => Ok(()),
        Transaction::Open(block) => block.push(&session.shared, spec, words),
    };
    if queued.is_err() {
        transaction.abort();
    }
    Some(queued.err().unwrap_or(Reply::Simple("QUEUED")))
}

impl Block {
    fn push(&mut self, shared: &Shared, spec: &'static Spec, words: &[Bytes]) -> Result<(), Reply> {
        let words = all_stored(words);
        let keys = order::keys_of(spec, &words);
        let of_keys = match shared.backend.limits().max_memory_bytes {
            0 => 0,
            _ => keys.len().saturating_sub(1) * KEY_BYTES,
        };
        self.reserve(shared, size_of_command(&words) + of_keys)?;
        let is_barrier = is_barrier(spec);
        self.barriers += usize::from(is_barrier);
        for key in keys {
            if *self.keys.entry(key).or_insert(self.barriers) != self.barriers {
                return Err(Reply::error(
                    "the commands on this key cannot be atomic, because they include or surround \
                     a command that runs alone, such as DBSIZE, FLUSHDB or an R. command; move \
                     that command out of the transaction",
                ));
            }
        }
        self.barriers += usize::from(is_barrier);
        let uses_all_keys = spec.is_about_data() && spec.keys == Keys::NONE;
        if !shared.backend.limits().allow_multi_key_transactions
            && (self.keys.len() > 1 || uses_all_keys)
        {
            return Err(Reply::error(
                "a transaction may use only one key, because it is not atomic across keys and \
                 limits.allow_multi_key_transactions is false",
            ));
        }
        self.commands.push_back((spec, words));
        Ok(())
    }

    /// Accounts for the memory of one more command.
    fn reserve(&mut self, shared: &Shared, bytes: usize) -> Result<(), Reply> {
        let limits = shared.backend.limits();
        let held = self.bytes / SHARE_BYTES;
        self.bytes += bytes;
        if self.commands.len() >= limits.max_arguments || self.bytes > limits.max_frame_bytes {
            return Err(Reply::error(format!(
                "the transaction is over the limit of {} commands and {} bytes; split it",
                limits.max_arguments, limits.max_frame_bytes
            )));
        }
        let missing = (self.bytes / SHARE_BYTES - held) * SHARE_BYTES;
        if missing > 0 {
            let share = Share::try_take(missing, &shared.unfinished);
            self.shares
                .push(share.ok_or_else(|| errors::crowded(limits))?);
        }
        Ok(())
    }
}

fn is_barrier(spec: &Spec) -> bool {
    spec.plan.is_none() && !INDEPENDENT.contains(&spec.name)
}

fn multi(session: &mut Session, _: &[Bytes]) -> Started {
    let has_failed_watch = std::mem::take(&mut session.has_failed_watch);
    session.transaction = Some(if has_failed_watch {
        Transaction::Unguarded
    } else {
        Transaction::Open(Block::default())
    });
    Reply::OK.into()
}

fn exec(session: &mut Session, _: &[Bytes]) -> Started {
    let aborted = |reason: &str| Reply::Error(format!("EXECABORT {reason}")).into();
    match session.transaction.take() {
        None => Reply::error("EXEC without MULTI").into(),
        Some(Transaction::Unguarded) => aborted(UNGUARDED),
        Some(Transaction::Aborted) => aborted("Transaction discarded because of previous errors."),
        Some(Transaction::Open(block)) => {
            let is_large = block.bytes > OVERLAPPED_BYTES;
            let execution = Execution {
                block,
                replies: Vec::new(),
                budget: Budget::of(max_reply_bytes(&session.shared)),
            };
            let started = execution.resume(session);
            if is_large { started.awaited() } else { started }
        }
    }
}

/// Returns the most memory that the reply to EXEC may take.
fn max_reply_bytes(shared: &Shared) -> usize {
    let limit = shared.backend.limits().max_reply_bytes;
    match usize::try_from(shared.backend.limits().max_memory_bytes / REPLY_MEMORY_PART) {
        Ok(part @ 1..) => limit.min(part.max(MIN_REPLY_BYTES)),
        _ => limit,
    }
}

/// A transaction whose remaining commands are in `block`.
struct Execution {
    block: Block,
    replies: Vec<Reply>,
    budget: Budget,
}

impl Execution {
    /// Starts the next barrier, or the commands up to it.
    fn resume(mut self, session: &mut Session) -> Started {
        let commands = &mut self.block.commands;
        let barrier = commands.iter().position(|(spec, _)| is_barrier(spec));
        if barrier == Some(0)
            && let Some((spec, words)) = commands.pop_front()
        {
            let started = match check_state(session, spec) {
                Ok(()) => run(session, spec, &words),
                Err(error) => error.into(),
            };
            return started.then(Box::new(|session, reply| self.add(session, vec![reply])));
        }
        let part = commands.drain(..barrier.unwrap_or(commands.len()));
        let plans = part.map(|(spec, words)| plan_of(session, spec, &words[1..]));
        let plans = plans.map(|plan| plan.unwrap_or_else(Plan::known)).collect();
        if barrier.is_none() {
            return plan::start(session, plans, self.budget, move |replies| {
                let mut done = self;
                done.replies.extend(replies);
                Reply::Array(done.replies)
            });
        }
        let started = plan::start(session, plans, self.budget, Reply::Array);
        started.then(Box::new(|session, reply| match reply {
            Reply::Array(replies) => self.add(session, replies),
            other => other.into(),
        }))
    }

    /// Records replies, and continues with the next command.
    fn add(mut self, session: &mut Session, replies: Vec<Reply>) -> Started {
        let limit = self.budget.limit;
        for reply in replies {
            let fits = self.budget.spend(reply.bytes()) || reply.is_shorter_than(OVERLAPPED_BYTES);
            self.replies.push(if fits {
                reply
            } else {
                errors::although(errors::reply_too_large(limit), "the command ran")
            });
        }
        self.resume(session)
    }
}

fn plan_of(session: &mut Session, spec: &Spec, arguments: &[Bytes]) -> Result<Plan, Reply> {
    // A SELECT earlier in the transaction may have failed.
    if session.has_failed_select {
        check_state(session, spec)?;
    }
    if spec.plan.is_some() {
        return spec.parse(session, arguments);
    }
    match spec.start_plain(session, arguments) {
        Started::Ready(reply) => Ok(Plan::known(reply)),
        _ => Err(mismatch()),
    }
}
