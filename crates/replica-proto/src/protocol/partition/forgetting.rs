//! What a gossip node forgets: deleted keys, expired values, and old events of its log.
//!
//! A *sweep* removes a key with an event once its grace period has ended. The causal context keeps the
//! key's writes removed, however long another node is away. Sweeps are not urgent, so they travel only
//! by anti-entropy. `docs/internals/design/gossip.md` gives the reasons.
//!
//! The member with the lowest ID sweeps first, so a key costs one event. It judges deadlines by the
//! time that most clocks have reached, and follows its peers if most of them share a wrong clock. A
//! tombstone's grace period runs on the monotonic clock from its arrival, less the age of a hybrid
//! timestamp. Lamport tombstones therefore stay while no node runs for a whole grace period.

use bytes::Bytes;
use crdt::causal::CausalContext;
use crdt::clock::HybridClock;

use super::clock_skew;
use super::context::Context;
use crate::api::{ClockKind, Execution, Policy};

/// The number of keys that one call sweeps, so that requests do not wait for long.
const BATCH_KEYS: usize = 256;

/// The pause between batches while more keys are due.
const BATCH_PAUSE_MS: u64 = 20;

/// For how many sync intervals a node leaves due keys to each member that sweeps before it.
const TAKEOVER_INTERVALS: u64 = 20;

/// The sync intervals for which the peers must agree on a time. A node's first few links may all lead
/// to nodes with one wrong clock.
const AGREEMENT_INTERVALS: u64 = 10;

/// The sync intervals for which an event stays in the log, unless that exceeds `max_log_events`.
const LOGGED_INTERVALS: u64 = 60;

/// The log may have this many events, and twice as many as there are keys. A full state transfer then
/// costs no more than the trimmed events would.
const SPARE_EVENTS: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct Forgetting {
    /// When the next batch starts, if that is before the next sync interval.
    pub(super) due_ms: Option<u64>,
    /// The number of members that sweep before this node, if the driver knows all members.
    pub(super) rank: Option<u32>,
    first_tick_ms: Option<u64>,
    /// The wall-clock time up to which expired keys have been reported.
    reported_ms: u64,
    /// The agreed wall-clock time at which `Now::elapsed_ms` was zero, by the latest two comparisons.
    starts_ms: [Option<u64>; 2],
    next_comparison_ms: u64,
    /// The base context at an earlier time, and when its events may leave the log.
    older: CausalContext,
    next_trim_ms: u64,
}

impl Forgetting {
    /// Runs the work of one sync interval.
    pub(super) fn tick<P: Policy>(&mut self, cx: &mut Context<P>) {
        let now = cx.now;
        self.first_tick_ms.get_or_insert(now.elapsed_ms);
        cx.local
            .notify_expired(std::mem::replace(&mut self.reported_ms, now.unix_ms), now);
        let is_comparing = cx.reads_clocks() && now.elapsed_ms >= self.next_comparison_ms;
        if is_comparing {
            self.next_comparison_ms =
                now.elapsed_ms + AGREEMENT_INTERVALS * cx.config.sync_interval_ms;
            // The last node of a cluster keeps the time on which the others have agreed.
            if let Some(agreed_ms) = clock_skew::agreed_unix_ms(cx) {
                self.starts_ms = [
                    self.starts_ms[1],
                    Some(agreed_ms.saturating_sub(now.elapsed_ms)),
                ];
            }
        }
        self.trim_log(cx);
        self.sweep(cx, is_comparing);
    }

    /// Sweeps one batch of keys. `may_search` allows a pass over the expired keys of other nodes.
    pub(super) fn sweep<P: Policy>(&mut self, cx: &mut Context<P>, may_search: bool) {
        self.due_ms = None;
        let deadlines = cx.local.deadlines();
        let is_idle = deadlines.deleted(cx.now.elapsed_ms).next().is_none()
            && deadlines.expired(cx.now.unix_ms).next().is_none();
        // A node that is catching up may be about to receive the sweeps.
        if is_idle || (cx.fetcher.is_behind() && cx.peers().reachable().next().is_some()) {
            return;
        }
        let delay_ms = self.rank(cx) * TAKEOVER_INTERVALS * cx.config.sync_interval_ms;
        let until_ms = self.due_until_ms(cx, delay_ms, may_search);
        let keys = due_keys(cx, delay_ms, until_ms);
        let execution = Execution::new(cx.local.clock().last(), until_ms.map_or(0, |(ms, _)| ms));
        for key in &keys {
            remove(cx, key, &execution);
        }
        if keys.len() == BATCH_KEYS {
            self.due_ms = Some(cx.now.elapsed_ms + BATCH_PAUSE_MS);
        }
    }

    fn rank<P: Policy>(&self, cx: &Context<P>) -> u64 {
        let before = || {
            cx.peers()
                .reachable()
                .take_while(|it| *it < cx.config.node)
                .count() as u64
        };
        self.rank.map_or_else(before, u64::from)
    }

    /// Returns the latest deadline or hybrid timestamp that is due, and the writers whose expired
    /// entries this node may sweep up to that time.
    fn due_until_ms<P: Policy>(
        &self,
        cx: &Context<P>,
        delay_ms: u64,
        may_search: bool,
    ) -> Option<(u64, Writers)> {
        let grace_ms = cx.config.tombstone_grace_ms;
        let (unix_ms, writers) = match self.starts_ms {
            [Some(earlier), Some(later)] => (
                earlier.min(later).saturating_add(cx.now.elapsed_ms),
                Writers::All,
            ),
            _ if may_search && cx.now.elapsed_ms >= self.first_tick_ms? + grace_ms => {
                (cx.now.unix_ms, Writers::Own)
            }
            _ => return None,
        };
        let unix_ms = unix_ms.min(clock_skew::agreed_unix_ms(cx).unwrap_or(cx.now.unix_ms));
        Some((unix_ms.checked_sub(grace_ms + delay_ms)?, writers))
    }

    fn trim_log<P: Policy>(&mut self, cx: &mut Context<P>) {
        if cx.now.elapsed_ms < self.next_trim_ms {
            return;
        }
        self.next_trim_ms = cx.now.elapsed_ms + LOGGED_INTERVALS * cx.config.sync_interval_ms;
        let older = std::mem::replace(&mut self.older, cx.local.knowledge().base().clone());
        let replica = cx.local.replica();
        if replica.log().len() > 2 * replica.map().entry_count() + SPARE_EVENTS {
            cx.local.trim_log(&older);
        } else {
            cx.local.trim_histories(&older);
        }
    }
}

/// The writers whose expired entries a node sweeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Writers {
    All,
    /// No peer has confirmed the node's clock.
    Own,
}

/// Returns a batch of the deleted keys that are `delay_ms` overdue, and of the expired ones.
fn due_keys<P: Policy>(
    cx: &Context<P>,
    delay_ms: u64,
    until_ms: Option<(u64, Writers)>,
) -> Vec<Bytes> {
    let deadlines = cx.local.deadlines();
    let deleted = cx
        .now
        .elapsed_ms
        .checked_sub(delay_ms)
        .map(|ms| deadlines.deleted(ms));
    let expired = until_ms.map(|(ms, writers)| {
        let may_sweep = move |key: &&Bytes| writers == Writers::All || cx.is_sole_writer(key);
        deadlines.expired(ms).filter(may_sweep)
    });
    // A wrong clock must not shorten the grace period. And the key's next write must win at the nodes
    // that still hold this entry.
    let is_hybrid = matches!(cx.config.clock, ClockKind::Hybrid { .. });
    let is_old = |key: &&Bytes| {
        let written_ms = || HybridClock::unix_ms(cx.local.time_of(key));
        !is_hybrid || until_ms.is_some_and(|(ms, _)| written_ms() <= ms)
    };
    let due = deleted
        .into_iter()
        .flatten()
        .chain(expired.into_iter().flatten());
    due.filter(is_old).take(BATCH_KEYS).cloned().collect()
}

fn remove<P: Policy>(cx: &mut Context<P>, key: &Bytes, execution: &Execution) {
    let has_deadline = cx.local.cell(key).and_then(P::deadline).is_some();
    cx.counters.keys_expired += u64::from(has_deadline);
    if cx.local.replica().forgets() {
        cx.counters.tombstones_purged += u64::from(!has_deadline);
        cx.observe_clock(cx.local.time_of(key));
        return cx.local.forget(key);
    }
    cx.counters.remains_forgotten += u64::from(!has_deadline);
    let _panicked = cx.local.change(key, None, |edit| {
        if has_deadline {
            P::expire(edit, execution);
        }
        if P::has_remains(edit) {
            P::forget(edit);
        }
        true
    });
}
