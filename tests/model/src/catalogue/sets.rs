//! Bugs in sets and flags.

use std::collections::{BTreeMap, BTreeSet};

use crdt::Timestamp;
use crdt::causal::Dot;
use crdt::laws::{Event, Harness, History, Sample};

/// An observed-remove set without tombstones. Its own methods are correct.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct OrSet<E> {
    pub(super) live: BTreeMap<Dot, E>,
    context: BTreeSet<Dot>,
}

impl<E: Copy + Ord> OrSet<E> {
    pub(super) fn elements(&self) -> BTreeSet<E> {
        self.live.values().copied().collect()
    }

    /// Adds `element`, and returns the delta.
    pub(super) fn add(&mut self, dot: Dot, element: E) -> Self {
        let mut delta = self.remove(|it| *it == element);
        for set in [self, &mut delta] {
            set.live.insert(dot, element);
            set.context.insert(dot);
        }
        delta
    }

    /// Removes the matching elements, and returns the delta.
    pub(super) fn remove(&mut self, matches: impl Fn(&E) -> bool) -> Self {
        let removed = self.live.iter().filter(|(_, element)| matches(element));
        let context = removed.map(|(dot, _)| *dot).collect();
        self.live.retain(|_, element| !matches(element));
        let live = BTreeMap::new();
        Self { live, context }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.merge_keeping(other, |_| false);
    }

    /// Merges `other`, but ignores all removes of the elements that `keeps` selects.
    pub(super) fn merge_keeping(&mut self, other: &Self, keeps: impl Fn(&E) -> bool) {
        self.live.retain(|dot, element| {
            other.live.contains_key(dot) || !other.context.contains(dot) || keeps(element)
        });
        for (dot, element) in &other.live {
            if !self.context.contains(dot) || keeps(element) {
                self.live.insert(*dot, *element);
            }
        }
        self.context.extend(&other.context);
    }
}

type Set = OrSet<u8>;

#[derive(Debug, PartialEq, Sample)]
pub(super) enum Op {
    Add(u8),
    Remove(u8),
}

fn apply(set: &mut Set, event: &Event<Op>) -> Set {
    match event.op {
        Op::Add(element) => set.add(event.dot, element),
        Op::Remove(element) => set.remove(|it| *it == element),
    }
}

/// Returns the elements that have an add that no remove has seen.
fn add_wins(history: &History<'_, Op>) -> BTreeSet<u8> {
    let elements = history.events().filter_map(|event| match event.op {
        Op::Add(it) if !history.is_undone(event, |later| *later == Op::Remove(it)) => Some(it),
        _ => None,
    });
    elements.collect()
}

fn state_based(merge: impl Fn(&mut Set, &Set) + 'static) -> Harness<Set, Op> {
    Harness::new(
        |_| Set::default(),
        merge,
        |set, event| _ = apply(set, event),
    )
    .specification(Set::elements, add_wins)
}

/// An element that is in both sets survives, even if each set has removed the other's add.
///
/// Report: <https://github.com/basho/riak_dt/pull/82>
pub(super) fn common_element_skips_dot_check(is_faulty: bool) -> Harness<Set, Op> {
    state_based(move |set, other| {
        let common = &set.elements() & &other.elements();
        let mut merged = set.clone();
        merged.merge(other);
        let removed = &common - &merged.elements();
        set.merge_keeping(other, |element| is_faulty && removed.contains(element));
    })
}

/// The merge skips a state whose context it covers. A remove generates no dot, so it is lost.
///
/// Report: <https://github.com/basho/riak_dt/pull/78>
pub(super) fn merge_skips_covered_context(is_faulty: bool) -> Harness<Set, Op> {
    state_based(move |set, other| {
        if !(is_faulty && set.context.is_superset(&other.context)) {
            set.merge(other);
        }
    })
}

/// The delta of a remove has its author's whole context, so it removes unrelated elements too.
///
/// Report: <https://github.com/akka/akka-core/pull/23597>
pub(super) fn remove_delta_has_whole_context(is_faulty: bool) -> Harness<Set, Op> {
    let apply = move |set: &mut Set, event: &Event<Op>| {
        let mut delta = apply(set, event);
        if is_faulty && matches!(event.op, Op::Remove(_)) {
            delta.context.clone_from(&set.context);
        }
        delta
    };
    Harness::with_deltas(|_| Set::default(), Set::merge, apply)
}

/// The context has no gaps, like a version vector, so an add that arrives late counts as removed.
///
/// Report, from before the release: <https://github.com/akka/akka-core/issues/22188>
pub(super) fn context_covers_missing_deltas(is_faulty: bool) -> Harness<Set, Op> {
    let merge = move |set: &mut Set, other: &Set| {
        set.merge(other);
        if is_faulty {
            let up_to = |dot: Dot| (1..=dot.counter).map(move |n| Dot::new(dot.replica, n));
            set.context = set.context.iter().copied().flat_map(up_to).collect();
        }
    };
    Harness::with_deltas(|_| Set::default(), merge, apply)
        .equality(|a, b| a.live == b.live)
        .specification(Set::elements, add_wins)
}

#[derive(Debug, Sample)]
pub(super) enum ObjectOp {
    Update(Op),
    Delete,
}

/// Deleting a whole set discards its context, so a merge restores the deleted elements.
///
/// Report: <https://github.com/basho/riak_kv/issues/1360>
pub(super) fn delete_discards_context(is_faulty: bool) -> Harness<Set, ObjectOp> {
    let apply = move |set: &mut Set, event: &Event<ObjectOp>| match event.op {
        ObjectOp::Update(Op::Add(element)) => _ = set.add(event.dot, element),
        ObjectOp::Update(Op::Remove(element)) => _ = set.remove(|it| *it == element),
        ObjectOp::Delete if is_faulty => *set = Set::default(),
        ObjectOp::Delete => set.live.clear(),
    };
    Harness::new(|_| Set::default(), Set::merge, apply)
}

type TimedSet = BTreeSet<(u8, Timestamp)>;

fn merge_latest(set: &mut TimedSet, other: &TimedSet) {
    let latest: BTreeMap<_, _> = set.union(other).copied().collect();
    *set = latest.into_iter().collect();
}

/// The merge keeps an element once per timestamp. The twin keeps only the latest timestamp.
///
/// Report: <https://github.com/anshulahuja98/python3-crdt/issues/6>
pub(super) fn merge_duplicates_element(is_faulty: bool) -> Harness<TimedSet, u8> {
    Harness::new(
        |_| TimedSet::new(),
        move |set, other| {
            if is_faulty {
                set.extend(other);
            } else {
                merge_latest(set, other);
            }
        },
        |set, event| {
            if set.iter().all(|&(element, _)| element != event.op) {
                set.insert((event.op, event.time()));
            }
        },
    )
    .invariant("each element occurs once", |set| {
        set.iter().is_sorted_by(|a, b| a.0 < b.0)
    })
}

/// An enable-wins flag has only a Boolean and a context, so it cannot tell which enables remain.
///
/// Report: <https://github.com/basho/riak_dt/pull/82>
pub(super) fn flag_has_no_dots(is_faulty: bool) -> Harness<OrSet<()>, bool> {
    let forget_dots = move |flag: &mut OrSet<()>| {
        if is_faulty && !flag.live.is_empty() {
            flag.live = flag.context.iter().map(|&dot| (dot, ())).collect();
        }
    };
    Harness::new(
        |_| OrSet::default(),
        move |flag, other| {
            flag.merge(other);
            forget_dots(flag);
        },
        move |flag, event| {
            if event.op {
                _ = flag.add(event.dot, ());
            } else {
                flag.live.clear();
            }
            forget_dots(flag);
        },
    )
    .specification(
        |flag| !flag.live.is_empty(),
        |history| history.survivors(|enables, _| !enables).any(|it| it.op),
    )
}
