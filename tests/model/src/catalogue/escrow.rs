//! Planted bugs in an escrow counter, whose replicas spend only the rights that they hold.

use std::collections::BTreeMap;

use crdt::ReplicaId;
use crdt::laws::{Event, Harness, Sample};

#[derive(Debug, Sample)]
pub(super) enum Op {
    Add(u8),
    Spend(u8),
    Give(ReplicaId, u8),
}

/// The total that has moved from one holder to another. `None` is the world outside.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Escrow(BTreeMap<(Option<ReplicaId>, Option<ReplicaId>), i64>);

impl Escrow {
    fn total(&self, counts: impl Fn(Option<ReplicaId>, Option<ReplicaId>) -> bool) -> i64 {
        let moves = self.0.iter().filter(|((from, to), _)| counts(*from, *to));
        moves.map(|(_, amount)| amount).sum()
    }

    fn added(&self) -> i64 {
        self.total(|from, _| from.is_none())
    }

    fn value(&self) -> i64 {
        self.added() - self.total(|_, to| to.is_none())
    }

    fn rights(&self, holder: ReplicaId) -> i64 {
        self.total(|_, to| to == Some(holder)) - self.total(|from, _| from == Some(holder))
    }

    fn merge(&mut self, other: &Self) {
        for (pair, theirs) in &other.0 {
            let ours = self.0.entry(*pair).or_default();
            *ours = (*ours).max(*theirs);
        }
    }

    /// Performs `op` as `holder`, unless it needs more than `rights`.
    fn apply(&mut self, op: &Op, holder: ReplicaId, rights: i64) {
        let (from, to, amount) = match *op {
            Op::Add(amount) => (None, Some(holder), amount),
            Op::Spend(amount) => (Some(holder), None, amount),
            Op::Give(to, amount) => (Some(holder), Some(to), amount),
        };
        if from.is_none() || i64::from(amount) <= rights {
            *self.0.entry((from, to)).or_default() += i64::from(amount);
        }
    }

    fn harness(apply: impl Fn(&mut Self, &Event<Op>) + 'static) -> Harness<Self, Op> {
        Harness::new(|_| Self::default(), Self::merge, apply)
            .invariant("the value is never negative", |escrow| escrow.value() >= 0)
            .some_order(Self::added, |added, event| {
                if let Op::Add(amount) = event.op {
                    *added += i64::from(amount);
                }
            })
    }
}

/// A replica spends up to the whole value, and so does another.
pub(super) fn escrow_spends_rights_of_others(is_faulty: bool) -> Harness<Escrow, Op> {
    Escrow::harness(move |escrow, event| {
        let holder = event.replica();
        let rights = if is_faulty {
            escrow.value()
        } else {
            escrow.rights(holder)
        };
        escrow.apply(&event.op, holder, rights);
    })
}

/// All replicas count under one ID, so the merge keeps only one of their concurrent additions.
pub(super) fn escrow_shares_one_id(is_faulty: bool) -> Harness<Escrow, Op> {
    Escrow::harness(move |escrow, event| {
        let holder = if is_faulty {
            ReplicaId(1)
        } else {
            event.replica()
        };
        escrow.apply(&event.op, holder, escrow.rights(holder));
    })
}
