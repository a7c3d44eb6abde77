//! The regression test at the end of a report, and the operations that it can spell out.

#![expect(
    clippy::disallowed_types,
    reason = "users put hash tables in operations"
)]

use crdt::laws::{Action, Choice, Choices, Harness, Sample};
use crdt::{ReplicaId, Timestamp};
use std::collections::HashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A register that keeps its own value when two writes have one timestamp.
fn register<Op: std::fmt::Debug + 'static>(text: fn(&Op) -> String) -> Harness<(u64, String), Op> {
    Harness::new(
        |_| (0, String::new()),
        |register, other| {
            if other.0 > register.0 {
                register.clone_from(other);
            }
        },
        move |register, event| *register = (event.time().0, text(&event.op)),
    )
}

/// Returns the text of a test, and defines the function `pasted` that runs it.
macro_rules! pasted {
    ($harness:ident $($test:tt)*) => {
        const TEST: &str = stringify!($harness $($test)*);

        fn pasted($harness: fn() -> Harness<(u64, String), later::Op>) {
            use later::Op;
            $harness $($test)*
        }
    };
}

mod later {
    #[derive(Debug, crdt::laws::Sample)]
    pub(super) enum Op {
        Unused,
        Write { text: String },
        Clear,
    }
}

#[test]
fn pasted_test_still_finds_the_bug_after_the_operations_gain_a_variant() {
    #[derive(Debug, Sample)]
    enum Op {
        Write { text: String },
        Clear,
    }
    pasted! {
        harness().replay(2, [
            Action::Change { at: 2, op: Op::Write { text: "a".into() } },
            Action::Change { at: 1, op: Op::Write { text: "b".into() } },
        ]).unwrap();
    }
    let text = |op: &Op| match op {
        Op::Write { text } => text.clone(),
        Op::Clear => String::new(),
    };
    let report = register(text).check().unwrap_err().to_string();
    let squeezed = |text: &str| text.replace(char::is_whitespace, "");
    assert!(squeezed(&report).ends_with(&squeezed(TEST)), "{report}");

    let changed = || {
        pasted(|| {
            register(|op| match op {
                later::Op::Write { text } => text.clone(),
                later::Op::Clear | later::Op::Unused => String::new(),
            })
        });
    };
    let panic = std::panic::catch_unwind(changed).unwrap_err();
    assert!(
        panic
            .downcast_ref::<String>()
            .unwrap()
            .contains("commutativity")
    );
}

#[test]
fn replay_refuses_replicas_and_changes_that_do_not_exist() {
    let harness = register(u8::to_string);
    let change = Action::Change { at: 1, op: 7 };
    let deliver = |change, to| Action::Deliver { change, to };
    harness.replay(2, [change, deliver((1, 1), 2)]).unwrap();
    for wrong in [
        Action::Change { at: 0, op: 7 },
        Action::Join { from: 1, to: 3 },
        Action::Take { at: 2 },
        deliver((1, 0), 2),
        deliver((1, 2), 2),
        deliver((1, 1), 3),
    ] {
        let violation = harness.replay(2, [change, wrong]).unwrap_err();
        assert!(violation.states.contains("action 2"), "{violation}");
    }
    assert!(harness.replay(0, []).is_err());
    assert!(harness.replay(2, [change; 513]).is_err());
}

#[derive(Debug, PartialEq, Sample)]
enum Wide {
    Vote(ReplicaId, Timestamp),
    Tags { of: [u8; 2], all: BTreeSet<char> },
    Names(HashMap<u8, String>, BTreeMap<bool, ()>),
    Cut(Range<usize>, Option<Vec<(i8, f32)>>),
    Both(Box<Wide>, Option<Box<Wide>>),
}

#[test]
#[expect(unused_qualifications, reason = "a literal needs no imports")]
fn literal_of_an_operation_is_the_code_that_constructs_it() {
    macro_rules! check {
        ($($op:expr;)*) => {$(
            let literal = Sample::literal(&$op).unwrap();
            assert_eq!(literal.replace(' ', ""), stringify!($op).replace([' ', '\n'], ""));
        )*};
    }
    check! {
        Wide::Vote(crdt::ReplicaId(1), crdt::Timestamp(2));
        Wide::Tags { of: [1, 2], all: ['\n', 'a'].into_iter().collect() };
        Wide::Names([(1, "\"".into())].into_iter().collect(), [].into_iter().collect());
        Wide::Cut(1..2, Some(vec![(-1, 0.5)]));
        Wide::Both(Box::new(Wide::Cut(0..0, None)), None);
    }
}

#[test]
fn operations_with_ids_collections_ranges_and_boxes_are_sampled() {
    let time = Timestamp(1);
    let choices = (0..2_000_u16).map(|n| (n * 31).to_be_bytes());
    let ops = choices.map(|[what, which]| Choice { what, which, time }.sample());
    let ops: Vec<Wide> = ops.collect();
    assert!(ops.contains(&Wide::Vote(ReplicaId(2), Timestamp(2))));
    assert!(
        ops.iter()
            .any(|op| matches!(op, Wide::Tags { all, .. } if all.len() == 2))
    );
    assert!(
        ops.iter()
            .any(|op| matches!(op, Wide::Names(names, _) if names.len() == 2))
    );
    assert!(
        ops.iter()
            .any(|op| matches!(op, Wide::Cut(range, _) if !range.is_empty()))
    );
    assert!(
        !ops.iter()
            .any(|op| matches!(op, Wide::Cut(range, _) if range.start > range.end))
    );
}

#[test]
fn sample_of_a_type_that_mostly_contains_itself_in_boxes_is_finite() {
    #[derive(Sample)]
    enum Tree {
        Fork(Box<Self>, Box<Self>, Option<Box<Self>>, Box<Self>),
        Leaf(std::rc::Rc<u8>),
    }
    fn depth(tree: &Tree) -> usize {
        match tree {
            Tree::Fork(a, b, c, d) => {
                let children = [a, b, d].into_iter().chain(c);
                1 + children.map(|it| depth(it)).max().unwrap()
            }
            Tree::Leaf(_) => 0,
        }
    }
    let trees = (0..20).map(|seed| Tree::sample(&mut Choices::new(seed)));
    assert_eq!(trees.map(|it| depth(&it)).max(), Some(6));
}

/// `Box` is a fundamental type, so this crate must not implement `Sample` for all boxes.
#[test]
fn derive_prefers_the_users_own_implementation_for_a_box() {
    #[derive(Debug, PartialEq, Sample)]
    struct Inner(u8);

    impl Sample for Box<Inner> {
        fn sample(_: &mut Choices) -> Self {
            Self::new(Inner(77))
        }
    }

    #[derive(Sample)]
    struct Outer(Box<Inner>);

    assert_eq!(*Outer::sample(&mut Choices::new(0)).0, Inner(77));
}
