//! Large runs, the search of all small histories, the search for an order, and the summary.

use crdt::laws::{Action, Delivery, Event, Harness, Sample};
use crdt::{Lattice, LwwMap, MvRegister};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

#[derive(Debug, Clone, Sample)]
enum Op {
    Add(u16),
    Clear,
    Look,
}

/// An epoch, which a clear ends, and its elements.
type Set = (u32, BTreeSet<u16>);

/// A set whose merge takes no elements beyond `limit`.
fn set(limit: usize) -> Harness<Set, Op> {
    Harness::new(
        |_| Set::default(),
        move |set, other| {
            if other.0 > set.0 {
                set.clone_from(other);
            } else if other.0 == set.0 && set.1.len() < limit {
                set.1.extend(&other.1);
            }
        },
        |(epoch, elements), event| match event.op {
            Op::Add(element) => _ = elements.insert(element),
            Op::Clear => {
                *epoch += 1;
                elements.clear();
            }
            Op::Look => {}
        },
    )
}

/// Reads the regression test at the end of a large run's report.
fn actions_in(report: &str) -> Vec<Action<Op>> {
    let numbers = |text: &str| -> Vec<u16> {
        let digits = text.split(|letter: char| !letter.is_ascii_digit());
        digits.filter_map(|digits| digits.parse().ok()).collect()
    };
    let mut actions = Vec::new();
    for statement in report.split("  actions.").skip(1) {
        let (list, action) = statement.split_once("Action::").expect("an action");
        let replicas = numbers(action);
        let at = replicas[0] as u8;
        if action.starts_with("Join") {
            actions.push(Action::Join {
                from: at,
                to: replicas[1] as u8,
            });
        }
        for op in list
            .split("Op::")
            .skip(1)
            .filter(|op| !op.starts_with("Look"))
        {
            let op = numbers(op).pop().map_or(Op::Clear, Op::Add);
            actions.push(Action::Change { at, op });
        }
    }
    actions
}

#[test]
fn bug_above_a_hundred_elements_is_found_despite_clears_and_reported_briefly() {
    assert_eq!(set(100).large_runs(0).check(), Ok(()));
    let violation = set(100).check().expect_err("a large set stops merging");
    let report = violation.to_string();
    assert!(report.lines().count() < 60, "{report}");
    assert!(report.lines().all(|line| line.len() < 170), "{report}");
    assert!(
        report.contains("where the two sides first differ"),
        "{report}"
    );

    let actions = actions_in(&report);
    assert!((101..110).contains(&actions.len()), "{report}");
    assert!(set(100).replay(3, actions).is_err());
}

#[test]
fn script_of_a_large_failure_reproduces_it() {
    let violation = set(20).check().expect_err("a large set stops merging");
    let script = violation.script.clone().expect("a script");
    assert_eq!(set(20).check_script(&script), Err(violation));
}

#[test]
fn replay_takes_as_many_changes_as_the_longest_large_run() {
    let adds = |count| {
        (0..count).map(|element| Action::Change {
            at: 1,
            op: Op::Add(element),
        })
    };
    assert_eq!(set(512).replay(2, adds(512)), Ok(()));
    let violation = set(511)
        .replay(2, adds(512))
        .expect_err("the last add is lost");
    assert!(violation.law.contains("survives"), "{violation}");
    let violation = set(999).replay(2, adds(513)).expect_err("too many");
    assert!(violation.states.contains("at most 512"), "{violation}");
}

#[test]
fn summary_names_the_operations_that_change_nothing() {
    let summary = set(usize::MAX).summary().expect("a correct set");
    assert_eq!(summary.ineffective_operations, ["Look"]);
    assert!(
        summary.histories > 256 && summary.distinct_states > 1_000,
        "{summary}"
    );
    assert!(summary.concurrent_merges > 256, "{summary}");

    let idle = Harness::<u8, u8>::new(|_| 0, |_, _| (), |_, _| ()).large_runs(0);
    let summary = idle.summary().expect("no law is broken");
    assert_eq!((summary.histories, summary.distinct_states), (256, 1));
    assert!(summary.to_string().ends_with("never changed anything: _"));
}

#[test]
fn small_scope_reports_a_shortest_failure_and_none_below_its_bound() {
    let operations = [1, 2, 3].map(Op::Add);
    assert!(set(2).check_small_scope(&operations, 2, 2).is_ok());
    let violation = set(2).check_small_scope(&operations, 2, 4);
    let script = violation
        .expect_err("a third element is lost")
        .script
        .expect("a script");
    assert_eq!(script.steps.len(), 3);
    assert!(set(2).check_script_with(&script, &operations).is_err());
}

#[test]
fn small_scope_counts_each_history_once() {
    // The start, and a change by one of three replicas that has reached any of the two others.
    assert_eq!(set(9).check_small_scope(&[Op::Add(1)], 3, 1), Ok(1 + 3 * 4));
    for (operations, replicas, changes) in [(0, 2, 1), (1, 1, 1), (1, 6, 1), (1, 2, 0)] {
        let result = set(9).check_small_scope(&vec![Op::Clear; operations], replicas, changes);
        assert!(result.is_err_and(|violation| violation.law.starts_with("a small scope has")));
    }
}

#[test]
fn small_scope_duplicates_only_the_messages_that_may_be_duplicated() {
    let counter = |delivery| {
        Harness::<u8, ()>::with_messages(
            |_| 0,
            |count, _| *count += 1,
            |count, ()| *count += 1,
            delivery,
        )
    };
    assert!(
        counter(Delivery::Causal)
            .hostile_clocks()
            .check_small_scope(&[()], 2, 2)
            .is_ok()
    );
    assert!(
        counter(Delivery::Arbitrary)
            .check_small_scope(&[()], 2, 1)
            .is_err()
    );
}

#[test]
fn lost_increment_has_no_order() {
    let counter = Harness::<u32, ()>::new(
        |_| 0,
        |count, other| *count = *other.max(count),
        |count, _| *count += 1,
    );
    let result = counter
        .some_order(|count| *count, |model, _| *model += 1)
        .check();
    let report = result.expect_err("an increment is lost").to_string();
    assert!(report.contains("value(state) = 1\n"), "{report}");
    assert!(report.contains("all causal orders = [2]\n"), "{report}");
}

#[test]
fn last_writer_wins_map_has_an_order_unless_its_clocks_break_causality() {
    let map = || {
        let write = |map: &mut LwwMap<bool, u8>, event: &Event<(bool, u8)>| {
            map.insert(event.op.0, event.op.1, event.time())
        };
        Harness::with_deltas(|_| LwwMap::default(), LwwMap::join, write).some_order(
            |map| {
                map.iter()
                    .map(|(key, value)| (*key, *value))
                    .collect::<BTreeMap<_, _>>()
            },
            |model, event| _ = model.insert(event.op.0, event.op.1),
        )
    };
    let operations = [(false, 1), (false, 2), (true, 1)];
    map()
        .check_small_scope(&operations, 2, 2)
        .expect("the timestamps give the order");
    let violation = map()
        .hostile_clocks()
        .check()
        .expect_err("a later write loses");
    assert!(violation.law.starts_with("some order"), "{violation}");
}

#[test]
fn multi_value_register_has_no_order() {
    let write = |register: &mut MvRegister<u8>, event: &Event<u8>| {
        _ = register.write(event.replica(), event.op);
    };
    let harness = Harness::new(|_| MvRegister::default(), MvRegister::join, write).some_order(
        |register| register.values().copied().collect(),
        |model: &mut Vec<u8>, event| *model = vec![event.op],
    );
    assert!(
        harness
            .check()
            .is_err_and(|violation| violation.law.starts_with("some order"))
    );
}

#[test]
fn small_scope_makes_no_more_changes_than_its_bound() {
    let highest = Rc::new(Cell::new(0));
    let shared = Rc::clone(&highest);
    let apply =
        move |(): &mut (), event: &Event<()>| shared.set(event.dot.counter.max(shared.get()));
    let result = Harness::new(|_| (), |(), ()| (), apply).check_small_scope(&[()], 2, 2);
    assert!(result.is_ok() && highest.get() == 2, "{highest:?}");
}

#[test]
fn long_replay_checks_invariants_after_each_change() {
    let adds = (0..200).map(|element| Action::Change {
        at: 1,
        op: Op::Add(element),
    });
    let harness = set(999).invariant("never 50", |set| set.1.len() != 50);
    assert!(harness.replay(2, adds).is_err());
}

#[test]
fn increment_that_only_a_large_counter_loses_has_no_order() {
    // From 200 on, all replicas count under one ID.
    let total = |counts: &[u32; 6]| counts.iter().sum::<u32>();
    let counter = Harness::<[u32; 6], ()>::new(
        |_| [0; 6],
        |counts, other| *counts = std::array::from_fn(|id| counts[id].max(other[id])),
        move |counts, event| {
            let id = if total(counts) < 200 {
                event.replica().0
            } else {
                0
            };
            counts[id as usize] += 1;
        },
    );
    let result = counter.some_order(total, |model, _| *model += 1).check();
    assert!(result.is_err_and(|violation| violation.law.starts_with("some order")));
}

#[test]
fn top_hundred_that_skips_only_a_new_last_place_is_found() {
    let insert = |top: &mut BTreeSet<u16>, score| {
        top.insert(score);
        if top.len() > 100 {
            top.pop_first();
        }
    };
    let merge = move |top: &mut BTreeSet<u16>, other: &BTreeSet<u16>| {
        for score in other {
            if top.len() < 100 || Some(score) > top.iter().nth(1) {
                insert(top, *score);
            }
        }
    };
    let harness = Harness::new(
        |_| BTreeSet::new(),
        merge,
        move |top, event| insert(top, event.op),
    );
    assert!(harness.check().is_err());
}

#[test]
fn short_replay_checks_all_triples_as_the_small_scope_does() {
    let pairs = (0..13).flat_map(|low| (low + 2..13).map(move |high| (low, high)));
    for wrong in pairs {
        let merge = move |count: &mut u8, other: &u8| {
            if (*count, *other) != wrong {
                *count = *other.max(count);
            }
        };
        let harness = Harness::new(|_| 0, merge, |count, _| *count += 1);
        let result = harness.replay(1, [Action::Change { at: 1, op: () }; 12]);
        assert!(result.is_err(), "{wrong:?}");
    }
}
