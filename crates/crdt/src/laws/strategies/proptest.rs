//! Strategies for proptest.

use ::proptest::arbitrary::Arbitrary;
use ::proptest::collection::{SizeRange, vec};
use ::proptest::prelude::{BoxedStrategy, Strategy, any, prop_oneof};
use ::proptest::strategy::{NewTree, ValueTree};
use ::proptest::test_runner::TestRunner;
use alloc::vec::Vec;

use crate::causal::{CausalContext, Dot, ReplicaId, VersionVector};
use crate::clock::Timestamp;
use crate::laws::shrink::candidates;
use crate::laws::strategies::{COUNTERS, ENTRIES, REPLICAS, SCRIPT_REPLICAS, STEPS};
use crate::laws::{Script, Step};

impl Script {
    /// Returns a proptest strategy for scripts with three to five replicas and a number of steps in
    /// the range `steps`.
    ///
    /// ```
    /// use crdt::laws::Script;
    /// use proptest::strategy::{Strategy, ValueTree};
    /// use proptest::test_runner::TestRunner;
    ///
    /// let mut runner = TestRunner::deterministic();
    /// let script = Script::strategy(10..20).new_tree(&mut runner)?.current();
    /// assert!((10..20).contains(&script.steps.len()));
    /// # Ok::<(), proptest::test_runner::Reason>(())
    /// ```
    pub fn strategy(steps: impl Into<SizeRange>) -> BoxedStrategy<Self> {
        Scripts(steps.into()).boxed()
    }
}

/// Generates scripts whose number of steps is in a range.
#[derive(Debug)]
struct Scripts(SizeRange);

impl Strategy for Scripts {
    type Tree = ScriptTree;
    type Value = Script;

    fn new_tree(&self, runner: &mut TestRunner) -> NewTree<Self> {
        let parts = (SCRIPT_REPLICAS, vec(any::<Step>(), self.0.clone()));
        let (replicas, steps) = parts.new_tree(runner)?.current();
        Ok(ScriptTree {
            untried: alloc::vec![Script { replicas, steps }],
            min_steps: self.0.start(),
            is_minimal: false,
        })
    }
}

/// Shrinks a script until no candidate fails. proptest's own shrinking tries to remove each step
/// only once, although a later removal can make the step unnecessary.
struct ScriptTree {
    /// A stack with the last failing script at the bottom, and the current candidate on top.
    untried: Vec<Script>,
    min_steps: usize,
    /// Whether all candidates of the last failing script have passed.
    is_minimal: bool,
}

impl ValueTree for ScriptTree {
    type Value = Script;

    fn current(&self) -> Script {
        self.untried.last().cloned().unwrap_or_default()
    }

    fn simplify(&mut self) -> bool {
        if self.is_minimal {
            return false;
        }
        let failing = self.current();
        let least = self.min_steps.min(failing.resolved().steps.len());
        let allowed = candidates(&failing)
            .filter(|it| it.steps.len() >= least && SCRIPT_REPLICAS.contains(&it.replicas));
        // Candidates lack the skipped steps. A delivery before the first change is such a step.
        let padded = allowed.map(|it| {
            let skipped = (it.steps.len()..self.min_steps).map(|_| Step::deliver(0, 0));
            Script::new(it.replicas, skipped.chain(it.steps))
        });
        self.untried = padded.filter(|it| *it != failing).collect();
        self.untried.push(failing);
        self.untried.reverse();
        self.untried.len() > 1
    }

    fn complicate(&mut self) -> bool {
        if self.untried.len() == 1 {
            return false;
        }
        self.untried.pop();
        self.is_minimal = self.untried.len() == 1;
        true
    }
}

/// Implements `Arbitrary` for each type, with the given strategy.
macro_rules! strategies {
    ($($type:ty => $strategy:expr;)*) => {
        $(impl Arbitrary for $type {
            type Parameters = ();
            type Strategy = BoxedStrategy<Self>;

            fn arbitrary_with((): ()) -> Self::Strategy {
                $strategy.boxed()
            }
        })*
    };
}

strategies! {
    Script => Scripts((0..=STEPS).into());
    Step => {
        let replica = || 0..*SCRIPT_REPLICAS.end();
        prop_oneof![
            4 => (replica(), any::<u8>(), any::<u8>())
                .prop_map(|(at, what, which)| Self::change(at, what, which)),
            3 => (replica(), replica()).prop_map(|(from, to)| Self::join(from, to)),
            3 => (any::<u8>(), replica()).prop_map(|(delta, to)| Self::deliver(delta, to)),
        ]
    };
    ReplicaId => prop_oneof![9 => 1..=REPLICAS, 1 => any::<u64>()].prop_map(Self);
    Timestamp => prop_oneof![9 => 0..=COUNTERS, 1 => any::<u64>()].prop_map(Self);
    Dot => (any::<ReplicaId>(), 1..=COUNTERS).prop_map(|(id, counter)| Self::new(id, counter));
    VersionVector => vec((any::<ReplicaId>(), 1..=COUNTERS), 0..=ENTRIES).prop_map(Self::from_iter);
    CausalContext => vec(any::<Dot>(), 0..=ENTRIES).prop_map(Self::from_iter);
}
