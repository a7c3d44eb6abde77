//! Mistakes that would hide a bug or blame the wrong law.

use crdt::laws::{Event, Harness, Sample};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

type Numbers = BTreeSet<u8>;
type Shared = Rc<RefCell<Numbers>>;

fn insert(set: &mut Shared, event: &Event<u8>) {
    set.borrow_mut().insert(event.op);
}

fn overwrite(set: &mut Shared, other: &Shared) {
    let other = other.borrow().clone();
    *set.borrow_mut() = other;
}

/// This merge panics if both states share their data.
fn unite(set: &mut Shared, other: &Shared) {
    set.borrow_mut().extend(other.borrow().iter());
}

#[test]
fn clones_that_share_data_are_reported_with_advice() {
    for merge in [overwrite, unite] {
        let harness = Harness::new(|_| Shared::default(), merge, insert);
        let violation = harness.check().unwrap_err();
        assert_eq!(violation.law, "a clone is independent of its original");
        assert!(violation.states.contains("without_clone"), "{violation}");
    }
}

#[test]
fn shared_data_that_only_the_merge_or_one_operation_changes_is_reported() {
    let replace = |set: &mut Shared, event: &Event<u8>| {
        let mut copy = set.borrow().clone();
        copy.insert(event.op);
        *set = Rc::new(copy.into());
    };
    let by_merge = Harness::new(|_| Shared::default(), overwrite, replace);
    let by_operation = Harness::<Shared, u8>::new(
        |_| Shared::default(),
        |set, other| {
            let both = &*set.borrow() | &*other.borrow();
            *set = Rc::new(both.into());
        },
        move |set, event| {
            if event.op >= 100 {
                insert(set, event);
            } else {
                replace(set, event);
            }
        },
    );
    for harness in [by_merge, by_operation] {
        let violation = harness.check().unwrap_err();
        assert_eq!(violation.law, "a clone is independent of its original");
    }
}

#[test]
fn clones_that_share_only_data_outside_the_equality_pass() {
    let harness = Harness::<(Numbers, Shared), u8>::new(
        |_| Default::default(),
        |state, other| state.0.extend(&other.0),
        |state, event| {
            state.0.insert(event.op);
            insert(&mut state.1, event);
        },
    );
    harness.equality(|a, b| a.0 == b.0).check().unwrap();
}

#[test]
fn type_without_clone_is_tested_through_its_encoding() {
    #[derive(Debug, Default, PartialEq)]
    struct Handle(Shared);

    let harness = |merge: fn(&mut Shared, &Shared), kept: usize| {
        Harness::without_clone(
            |_| Handle::default(),
            move |a, b| merge(&mut a.0, &b.0),
            |handle, event| insert(&mut handle.0, event),
            move |handle| handle.0.borrow().iter().copied().take(kept).collect(),
            |bytes, _| Ok::<_, ()>(Handle(Rc::new(Numbers::from_iter(bytes.to_vec()).into()))),
        )
    };
    harness(unite, 256).check().unwrap();
    let violation = harness(overwrite, 256).check().unwrap_err();
    assert!(violation.law.contains("survives a join"), "{violation}");
    let violation = harness(unite, 1).check().unwrap_err();
    assert_eq!(violation.law, "a state survives a round trip");
}

#[test]
fn merge_that_returns_its_result_is_reported_as_such() {
    let insert = |set: &mut Numbers, event: &Event<u8>| _ = set.insert(event.op);
    let harness = Harness::new(|_| Numbers::new(), |a, b| &*a | b, insert);
    let violation = harness.check().unwrap_err();
    assert_eq!(violation.law, "a merge changes its first argument");
    assert!(violation.states.contains("*a = merge(a, b)"), "{violation}");
}

#[test]
fn merge_that_changes_the_other_state_is_reported_as_such() {
    let harness = Harness::<RefCell<Numbers>, u8>::new(
        |_| RefCell::default(),
        |a, b| a.get_mut().append(&mut b.borrow_mut()),
        |set, event| _ = set.get_mut().insert(event.op),
    );
    let violation = harness.check().unwrap_err();
    assert_eq!(violation.law, "a merge leaves the other state unchanged");
}

#[derive(Debug, Clone, Default, PartialEq)]
struct TwoPhase {
    added: BTreeSet<(crdt::causal::Dot, u8)>,
    removed: BTreeSet<(crdt::causal::Dot, u8)>,
}

#[derive(Debug, Sample)]
enum Op {
    Add(u8),
    Remove(u8),
    Compact,
}

/// Returns a harness that compares only what readers see.
fn by_reads(compacts: bool) -> Harness<TwoPhase, Op> {
    let merge = |set: &mut TwoPhase, other: &TwoPhase| {
        set.added.extend(&other.added);
        set.removed.extend(&other.removed);
    };
    let apply = move |set: &mut TwoPhase, event: &Event<Op>| match event.op {
        Op::Add(element) => _ = set.added.insert((event.dot, element)),
        Op::Remove(element) => (set.removed).extend(set.added.iter().filter(|it| it.1 == element)),
        Op::Compact if compacts => {
            set.added = &set.added - &set.removed;
            set.removed.clear();
        }
        Op::Compact => {}
    };
    Harness::new(|_| TwoPhase::default(), merge, apply)
        .equality(|a, b| &a.added - &a.removed == &b.added - &b.removed)
}

#[test]
fn equality_of_reads_does_not_hide_a_compaction_that_lets_an_element_return() {
    let violation = by_reads(true).check().unwrap_err();
    let law = "states that compare equal stay equal after further merges";
    assert_eq!(violation.law, law, "{violation}");
    assert!(violation.states.contains("Op::Compact"), "{violation}");
    by_reads(false).check().unwrap();
}

#[test]
fn clone_that_loses_data_is_reported_as_such() {
    #[derive(Debug, Default, PartialEq)]
    struct Shallow(Numbers);

    impl Clone for Shallow {
        fn clone(&self) -> Self {
            Self(self.0.iter().copied().take(1).collect())
        }
    }
    let harness = Harness::<Shallow, u8>::new(
        |_| Shallow::default(),
        |set, other| set.0.extend(&other.0),
        |set, event| _ = set.0.insert(event.op),
    );
    assert_eq!(
        harness.check().unwrap_err().law,
        "a clone equals its original"
    );
}
