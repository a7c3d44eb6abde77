//! Which subjects the kit accepts and rejects, and how it reports them.

use crdt::lattice::Max;
use crdt::laws::{
    Choice, History, Script, SmallScope, Step, Subject, check_and_shrink, check_script,
    check_small_scope,
};
use crdt::{AddWinsSet, Causal, CausalReplica, Lattice as _, ObjectId, ReplicaId};
use proptest::prelude::{Strategy as _, any};
use proptest::test_runner::{Config, RngSeed, TestError, TestRunner};
use quickcheck::{Arbitrary as _, Gen, QuickCheck};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Op {
    Add(u8),
    Remove(u8),
}

// The operations that undo an add in the specification of a `Set`.
const NOTHING: u8 = 0;
const REMOVES: u8 = 1;
const ADDS_AND_REMOVES: u8 = 2;

/// A correct set, which returns whole states if `WHOLE` is true.
struct Set<const WHOLE: bool, const UNDO: u8>(CausalReplica<AddWinsSet<u8>>);

type Misspecified = Set<false, NOTHING>;

impl<const WHOLE: bool, const UNDO: u8> Subject for Set<WHOLE, UNDO> {
    type State = Causal<AddWinsSet<u8>>;
    type Op = Op;
    type Value = BTreeSet<u8>;

    fn new(replica: ReplicaId) -> Self {
        Self(CausalReplica::new(ObjectId(1), replica))
    }

    fn state(&self) -> &Self::State {
        self.0.state()
    }

    fn join(&mut self, other: &Self::State) -> bool {
        self.0.join(other).expect("the IDs differ")
    }

    fn op(choice: Choice) -> Op {
        [Op::Add, Op::Remove][usize::from(choice.what % 2)](choice.which % 2)
    }

    fn apply(&mut self, op: &Op) -> Self::State {
        let delta = self.0.change(|set| match op {
            Op::Add(element) => set.add(*element),
            Op::Remove(element) => set.remove(element),
        });
        if WHOLE { self.state().clone() } else { delta }
    }

    fn value(state: &Self::State) -> BTreeSet<u8> {
        state.iter().copied().collect()
    }

    fn expected(history: &History<'_, Op>) -> BTreeSet<u8> {
        let is_present = |&element: &u8| {
            let undoing = &[Op::Remove(element), Op::Add(element)][..UNDO.into()];
            let mut adds = history.events().filter(|it| it.op == Op::Add(element));
            adds.any(|add| !history.is_undone(add, |later| undoing.contains(later)))
        };
        (0..2).filter(is_present).collect()
    }
}

// The operation of a `Number`, and its clocks.
const RISING: u8 = 0;
const STALLING: u8 = 1;
const STEPPING_BACK: u8 = 2;
const WRAPPING: u8 = 3;

/// A maximum whose operation overwrites it, in the belief that the new number is not smaller.
struct Number<const KIND: u8>(Max<u64>);

impl<const KIND: u8> Subject for Number<KIND> {
    type State = Max<u64>;
    type Op = u64;
    type Value = ();

    const HOSTILE_CLOCKS: bool = matches!(KIND, STALLING | STEPPING_BACK);

    fn new(_: ReplicaId) -> Self {
        Self(Max::default())
    }

    fn state(&self) -> &Max<u64> {
        &self.0
    }

    fn join(&mut self, other: &Max<u64>) -> bool {
        self.0.join(other)
    }

    fn op(choice: Choice) -> u64 {
        match KIND {
            WRAPPING => choice.sample(),
            STEPPING_BACK => choice.time.0,
            _ => choice.time.0 << 8 | u64::from(choice.which),
        }
    }

    fn apply(&mut self, number: &u64) -> Max<u64> {
        let base = self.0.get().filter(|_| KIND == WRAPPING).unwrap_or(&0);
        self.0 = Max::of(base.wrapping_add(*number));
        self.0.clone()
    }

    fn value(_: &Max<u64>) {}

    fn expected(_: &History<'_, u64>) {}
}

/// Returns the failing script, as proptest has shrunk it.
fn by_proptest<S: Subject>(seed: u64, cases: u32) -> Option<Script> {
    let mut runner = TestRunner::new(Config {
        rng_seed: RngSeed::Fixed(seed),
        failure_persistence: None,
        ..Config::with_cases(cases)
    });
    let result = runner.run(&any::<Script>(), |it| Ok(check_script::<S>(&it)?));
    match result.err()? {
        TestError::Fail(_, script) => Some(script),
        aborted => panic!("{aborted}"),
    }
}

/// Returns what quickcheck reports for the documented property.
fn by_quickcheck<S: Subject>() -> Option<String> {
    let property: fn(Script) -> _ = |script| check_script::<S>(&script);
    let mut quickcheck = QuickCheck::new().rng(Gen::from_size_and_seed(100, 0));
    Some(format!("{:?}", quickcheck.quicktest(property).err()?))
}

/// The first replica adds `elements`. The second receives only the last result, and removes 0.
fn remove_after_last_of(elements: &[u8]) -> Script {
    let adds = elements.iter().map(|&element| Step::change(0, 0, element));
    let last = elements.len() as u8 - 1;
    Script::new(
        2,
        adds.chain([Step::deliver(last, 1), Step::change(1, 1, 0)]),
    )
}

#[test]
fn whole_state_as_a_delta_carries_all_that_its_author_saw() {
    check_script::<Set<true, REMOVES>>(&remove_after_last_of(&[0, 1])).unwrap();
    assert_eq!(
        by_proptest::<Set<true, REMOVES>>(0, crate::cases(256)),
        None
    );
}

#[test]
fn delta_carries_only_the_earlier_deltas_that_it_includes() {
    for elements in [[0, 0], [0, 1]] {
        check_script::<Set<false, REMOVES>>(&remove_after_last_of(&elements)).unwrap();
    }
}

#[test]
fn documented_specification_accepts_a_set_with_reordered_deltas() {
    type Documented = Set<false, ADDS_AND_REMOVES>;
    check_script::<Documented>(&remove_after_last_of(&[0, 0, 0])).unwrap();
    assert_eq!(by_proptest::<Documented>(0, crate::cases(256)), None);
}

#[test]
fn register_that_needs_rising_times_fails_only_with_hostile_clocks() {
    let scope = SmallScope::of([(0, 0), (0, 1)]).with(2, 2);
    assert_eq!(by_proptest::<Number<RISING>>(0, 256), None);
    check_small_scope::<Number<RISING>>(&scope).unwrap();

    assert!(by_proptest::<Number<STALLING>>(0, 256).is_some());
    assert!(by_quickcheck::<Number<STALLING>>().is_some());
    let stalled = check_small_scope::<Number<STALLING>>(&scope).unwrap_err();
    let steps = [Step::change(0, 0, 1), Step::change(0, 0, 0)];
    assert_eq!(stalled.script, Some(Script::new(2, steps)));
    let back = check_small_scope::<Number<STEPPING_BACK>>(&scope).unwrap_err();
    assert!(back.states.contains("sets its clock back"), "{back}");
}

#[test]
fn counter_that_wraps_fails_with_sampled_amounts() {
    assert!(by_proptest::<Number<WRAPPING>>(0, 256).is_some());
    assert!(by_quickcheck::<Number<WRAPPING>>().is_some());
}

#[test]
fn shrunk_script_has_no_removable_step_by_any_route() {
    let fails = |script: &Script| check_script::<Misspecified>(script).is_err();
    for seed in 0..crate::cases(30).into() {
        let mut random = Gen::from_size_and_seed(40, seed);
        let mut scripts = (0..100).map(|_| Script::arbitrary(&mut random));
        let failing = scripts.find(fails).expect("a script fails");
        let by_kit = check_and_shrink::<Misspecified>(&failing)
            .unwrap_err()
            .script;
        let by_quickcheck = std::iter::successors(Some(failing), |it| it.shrink().find(fails));
        for script in [
            by_kit,
            by_quickcheck.last(),
            by_proptest::<Misspecified>(seed, 256),
        ] {
            let script = script.filter(fails).expect("the shrunk script fails");
            for index in 0..script.steps.len() {
                let mut shorter = script.clone();
                shorter.steps.remove(index);
                assert!(!fails(&shorter), "step {index} of {script}");
            }
        }
    }
}

#[test]
fn script_of_a_fixed_length_shrinks_its_choices_and_keeps_its_length() {
    let mut runner = TestRunner::deterministic();
    for _ in 0..8 {
        let mut tree = Script::strategy(20)
            .new_tree(&mut runner)
            .expect("a script");
        while tree.simplify() {}
        let steps = tree.current().steps;
        let is_large = |step: &Step| matches!(step, Step::Change { what: 1.., .. });
        assert!(
            steps.len() == 20 && !steps.iter().any(is_large),
            "{steps:?}"
        );
    }
}

#[test]
fn report_names_replicas_by_id_and_shows_each_operation() {
    let steps = [
        Step::change(3, 0, 1),
        Step::change(0, 0, 0),
        Step::deliver(15, 4),
        Step::change(1, 1, 0),
    ];
    let report = check_script::<Misspecified>(&Script::new(3, steps)).unwrap_err();
    let report = report.to_string();
    for line in [
        "replica 1 makes change 1.2 at time 2: Add(0), and can send ",
        "replica 2 joins the result of change 1.2 at time 2: Add(0)\n",
        "replica 2 makes change 2.1 at time 3: Remove(0), and can send ",
        "let [change_1_2, replica_1, replica_2] = [1, 0, 1];\n",
        "Step::deliver(change_1_2, replica_2),\n",
    ] {
        assert!(report.contains(line), "{line} is not in {report}");
    }
}

#[test]
fn documented_quickcheck_property_prints_the_full_report() {
    let report = by_quickcheck::<Misspecified>().expect("a failure");
    for part in [
        "does not hold",
        "value(state) = ",
        "Remove(",
        "to replay it",
    ] {
        assert!(report.contains(part), "{part} is not in {report}");
    }
}

#[test]
fn documented_dependency_lines_name_the_repository() {
    let guide = include_str!("../../../../../docs/library/laws.md");
    for text in [guide, include_str!("../../../src/laws.rs")] {
        let sources: Vec<_> = text.split("crdt = ").skip(1).map(|it| &it[..7]).collect();
        assert_eq!(BTreeSet::from_iter(sources), ["{ git ="].into());
    }
}
