//! Bugs in counters.

use std::collections::{BTreeMap, BTreeSet};

use crdt::causal::Dot;
use crdt::laws::{Event, Harness};
use crdt::{ReplicaId, Timestamp};

type Counts = BTreeMap<ReplicaId, u64>;

fn merge_counts(counts: &mut Counts, other: &Counts) {
    for (&replica, &theirs) in other {
        let ours = counts.entry(replica).or_default();
        *ours = theirs.max(*ours);
    }
}

/// A replica's count wraps around, so an older count wins the merge. The twin saturates.
///
/// Report: <https://github.com/jemc/pony-crdt/issues/4>
pub(super) fn count_wraps(is_faulty: bool) -> Harness<Counts, u64> {
    Harness::with_deltas(
        |_| Counts::new(),
        merge_counts,
        move |counts, event| {
            let count = counts.entry(event.replica()).or_default();
            *count = if is_faulty {
                count.wrapping_add(event.op)
            } else {
                count.saturating_add(event.op)
            };
            Counts::from([(event.replica(), *count)])
        },
    )
}

/// A log of increments with a running total.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Ledger<N> {
    increments: BTreeMap<Dot, N>,
    total: N,
}

impl Ledger<i64> {
    fn merge(&mut self, other: &Self) {
        for (&dot, &amount) in &other.increments {
            if self.increments.insert(dot, amount).is_none() {
                self.total += amount;
            }
        }
    }
}

impl Ledger<f64> {
    fn merge_increment(&mut self, dot: Dot, amount: f64) {
        if self.increments.insert(dot, amount).is_none() {
            self.total = self.increments.values().sum();
        }
    }
}

/// The merge takes an old increment for a new one, and adds it to the total again.
///
/// Report: <https://github.com/sourcenetwork/defradb/pull/5274>
pub(super) fn increment_counts_twice(is_faulty: bool) -> Harness<Ledger<i64>, i32> {
    Harness::new(
        |_| Ledger::default(),
        move |ledger: &mut Ledger<i64>, other| {
            if is_faulty {
                ledger.increments.extend(&other.increments);
                ledger.total += other.increments.values().sum::<i64>();
            } else {
                ledger.merge(other);
            }
        },
        |ledger, event| {
            ledger.increments.insert(event.dot, i64::from(event.op));
            ledger.total += i64::from(event.op);
        },
    )
}

type Increments = BTreeSet<(Timestamp, Option<ReplicaId>, i32)>;

fn merge_increments(increments: &mut Increments, other: &Increments) {
    increments.extend(other);
}

/// Concurrent increments by the same amount count once. The twin records their replicas.
///
/// Report: <https://github.com/sourcenetwork/defradb/issues/2179>
pub(super) fn equal_increments_collapse(is_faulty: bool) -> Harness<Increments, i32> {
    Harness::new(
        |_| Increments::new(),
        merge_increments,
        move |increments, event| {
            let replica = (!is_faulty).then_some(event.replica());
            increments.insert((event.time(), replica, event.op));
        },
    )
    .specification::<i64>(
        |increments| increments.iter().map(|&(.., by)| i64::from(by)).sum(),
        |history| history.events().map(|event| i64::from(event.op)).sum(),
    )
}

/// The merge adds floats in arrival order, so replicas round differently. The twin sorts by dot.
///
/// Report: <https://github.com/cockroachdb/cockroach/issues/5658>
pub(super) fn float_sum_depends_on_order(is_faulty: bool) -> Harness<Ledger<f64>, f64> {
    let add = move |ledger: &mut Ledger<f64>, dot, amount| {
        if !is_faulty {
            ledger.merge_increment(dot, amount);
        } else if ledger.increments.insert(dot, amount).is_none() {
            ledger.total += amount;
        }
    };
    Harness::new(
        |_| Ledger::default(),
        move |ledger, other| {
            for (&dot, &amount) in &other.increments {
                add(ledger, dot, amount);
            }
        },
        move |ledger, event: &Event<f64>| add(ledger, event.dot, event.op),
    )
    .specification(
        |ledger| ledger.increments.clone(),
        |history| history.events().map(|it| (it.dot, it.op)).collect(),
    )
}
