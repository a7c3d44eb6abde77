//! The options of a `Harness`. The catalogue tests which bugs it finds.

use crdt::laws::{Choice, Choices, Harness, Sample, Script, Step};
use crdt::{AddWinsSet, Causal, CausalReplica, Lattice, ObjectId, ReplicaId, Timestamp};
use quickcheck::{Gen, QuickCheck};
use std::collections::BTreeSet;

/// A maximum whose operation replaces it with `next(state, op)`.
fn maximum(next: fn(u64, u64) -> u64) -> Harness<u64, u64> {
    Harness::new(
        |_| 0,
        |state, other| *state = *other.max(state),
        move |state, event| *state = next(*state, event.op),
    )
}

#[test]
fn report_shows_the_shrunk_history_with_the_users_own_operations() {
    let steps = [
        Step::change(4, 0, 7),
        Step::join(0, 2),
        Step::deliver(15, 3),
        Step::change(3, 0, 2),
    ];
    let harness = maximum(u64::wrapping_add);
    let result = harness.check_script_with(&Script::new(5, steps), &[1, u64::MAX]);
    let report = r#"the law "an operation survives a join with the previous state" does not hold
  required: join(before, after) == after
  before = 18446744073709551615
  join(before, after) = 18446744073709551615
  after = 0
in this history:
  replica 1 makes change 1.1 at time 1: 18446744073709551615, and can send 18446744073709551615
  replica 1 makes change 1.2 at time 2: 1
to replay it, import `crdt::laws::Action` and call:
  harness().replay(2, [
      Action::Change { at: 1, op: 18446744073709551615 },
      Action::Change { at: 1, op: 1 },
  ]).unwrap();
"#;
    assert_eq!(format!("{:?}", result.unwrap_err()), report);
    harness
        .check_script_with(&Script::new(5, steps), &[])
        .unwrap();
}

#[test]
fn panic_is_reported_with_its_operations() {
    let harness = maximum(|state, op| state.checked_add(op).expect("too large"));
    let violation = harness.check().unwrap_err();
    assert!(violation.states.contains("too large"), "{violation}");
    assert_eq!(violation.states.matches(" makes change ").count(), 2);
}

#[test]
fn quickcheck_runs_a_harness_and_reports_the_violated_invariant() {
    let mut quickcheck = QuickCheck::new().rng(Gen::from_size_and_seed(100, 0));
    assert!(quickcheck.quicktest(maximum(u64::max)).is_ok());
    let bounded = maximum(u64::max).invariant("below the limit", |it| *it < u64::MAX);
    let report = format!("{:?}", quickcheck.quicktest(bounded).unwrap_err());
    assert!(report.contains("below the limit"), "{report}");
}

#[test]
fn textbook_specification_accepts_a_set_with_deltas() {
    let harness = Harness::<Causal<AddWinsSet<()>>, bool>::with_deltas(
        |_| Causal::default(),
        Lattice::join,
        |state, event| {
            let unique = ReplicaId(event.replica().0 << 8 | event.dot.counter);
            let mut replica = CausalReplica::<AddWinsSet<()>>::new(ObjectId(1), unique);
            replica.join(state).expect("the ID is new");
            let delta = replica.change(|set| {
                if event.op {
                    set.add(());
                } else {
                    set.remove(&());
                }
            });
            *state = replica.state().clone();
            delta
        },
    )
    .specification(
        |set| set.contains(&()),
        |history| history.survivors(|is_add, _| !is_add).any(|it| it.op),
    );
    let [add, remove] = [0, 1].map(|at| Step::change(at, 0, at));
    let script = Script::new(2, [add, add, add, Step::deliver(2, 1), remove]);
    harness.check_script_with(&script, &[true, false]).unwrap();
    proptest::proptest!(crate::config(), |(script: Script)| harness.check_script(&script)?);
}

#[test]
fn derived_samples_collide_and_include_edge_values() {
    #[derive(Debug, PartialEq, Sample)]
    enum Op<T> {
        Put { key: String, value: T },
        Add(Amount),
        Clear,
    }
    #[derive(Debug, PartialEq, Sample)]
    struct Amount(i64);

    let time = Timestamp(1);
    let choices = (0..=u16::MAX).step_by(13).map(u16::to_be_bytes);
    let ops = choices.map(|[what, which]| Choice { what, which, time }.sample());
    let ops: Vec<Op<u64>> = ops.collect();
    let count = |op: Op<u64>| ops.iter().filter(|it| **it == op).count();
    assert!(count(Op::Clear) > ops.len() / 4 && count(Op::Add(Amount(1))) > ops.len() / 15);
    for edge in [i64::MIN, 0, i64::MAX] {
        assert!(count(Op::Add(Amount(edge))) > 0, "{edge}");
    }
    let puts = ops.iter().filter_map(|op| match op {
        Op::Put { key, value } => Some((key.as_str(), *value)),
        _ => None,
    });
    let (keys, values): (BTreeSet<_>, BTreeSet<_>) = puts.unzip();
    assert!(keys.contains("") && values.contains(&u64::MAX) && values.len() > 100);
}

#[test]
fn sample_of_a_recursive_type_has_a_bounded_depth() {
    #[derive(Sample)]
    struct Tree(Vec<Tree>, Vec<Tree>);

    fn depth(tree: &Tree) -> usize {
        let children = tree.0.iter().chain(&tree.1);
        children.map(|it| depth(it) + 1).max().unwrap_or(0)
    }
    let trees = (0..20).map(|seed| Tree::sample(&mut Choices::new(seed)));
    assert_eq!(trees.map(|it| depth(&it)).max(), Some(6));
}

#[test]
fn invariant_is_checked_after_an_operation_on_a_replica_that_missed_a_delta() {
    // An operation sets the bit above the highest. On a state with a gap, it sets the sign.
    let apply = |bits: &mut i8, _: &_| {
        let next = *bits + 1;
        let delta = if next & *bits == 0 { next } else { i8::MIN };
        *bits |= delta;
        delta
    };
    let harness = Harness::<i8, ()>::with_deltas(|_| 0, |bits, other| *bits |= other, apply);
    let [first, second] = [0, 1].map(|at| Step::change(at, 0, 0));
    let script = Script::new(2, [first, first, Step::deliver(1, 1), second]);
    let result = harness
        .invariant("no sign", |bits| *bits >= 0)
        .check_script(&script);
    let report = result.unwrap_err().states;
    assert!(
        report.contains("all replicas exchange their states"),
        "{report}"
    );
}

#[test]
fn report_on_a_state_with_its_own_id_advises_an_equality() {
    let harness = Harness::<_, ()>::new(|id| id, |_, _| (), |_, _| ());
    assert!(
        harness
            .check()
            .unwrap_err()
            .states
            .contains("Harness::equality")
    );
    harness.equality(|_, _| true).check().unwrap();
}
