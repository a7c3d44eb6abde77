//! Every short history of a counter that is reset and forgotten, against a model that tracks each
//! increment.
//!
//! A history has no separate steps for messages. Each operation instead chooses the earlier
//! operations that it has seen, which covers every schedule with causal delivery.

use crdt::causal::{CausalContext, Clear as _, DotFun, DotStore as _, remove_observed};
use crdt::counter::Count;
use crdt::{Causal, CausalReplica, Edit, Lattice as _, ObjectId, ReplicaId};

type Counter = DotFun<Count>;
type Add = fn(&mut Edit<'_, Counter>, i64);

/// A set of operations that includes their causal past, with one bit for each position.
type View = usize;

const WRITERS: u64 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Add,
    Reset,
    Forget,
}

#[derive(Debug)]
struct Operation {
    writer: u64,
    kind: Kind,
    seen: View,
    /// The dots that the operation generated or removed.
    touched: CausalContext,
}

struct Search {
    depth: usize,
    add: Add,
    /// The number of initial operations that use `Count::add`. A forget has seen all of them.
    plain: usize,
    history: Vec<Operation>,
    /// The state for each view of the history.
    states: Vec<(View, Causal<Counter>)>,
    histories_with_forget: usize,
}

impl Search {
    /// Returns the number of complete histories with a forget, or the first wrong history.
    fn run(depth: usize, plain: usize, add: Add) -> Result<usize, String> {
        let mut search = Self {
            depth,
            add,
            plain,
            history: Vec::new(),
            states: vec![(0, Causal::default())],
            histories_with_forget: 0,
        };
        search.extend(0).map(|()| search.histories_with_forget)
    }

    fn those(&self, is_one: impl Fn(&Operation) -> bool) -> View {
        let chosen = self.history.iter().enumerate().filter(|(_, o)| is_one(o));
        chosen.fold(0, |view, (i, _)| view | 1 << i)
    }

    fn within(&self, view: View) -> impl Iterator<Item = &Operation> {
        let all = self.history.iter().enumerate();
        all.filter(move |(i, _)| view >> i & 1 == 1).map(|(_, o)| o)
    }

    /// The increment at position `i` adds `2^i`, so the sum names the increments that count.
    fn expected(&self, view: View) -> Option<i128> {
        let resets = self.within(view).filter(|o| o.kind == Kind::Reset);
        let cancelled = resets.fold(0, |all, reset| all | reset.seen);
        let counted = view & self.those(|o| o.kind == Kind::Add) & !cancelled;
        (counted != 0).then_some(counted as i128)
    }

    /// Tries every next operation. All replicas have seen the operations in `stable`.
    fn extend(&mut self, stable: View) -> Result<(), String> {
        let length = self.history.len();
        let has_forget = stable != 0;
        if length == self.depth {
            self.histories_with_forget += usize::from(has_forget);
            return Ok(());
        }
        // A history without a forget needs a reset and a forget to become interesting.
        let has_reset = self.history.iter().any(|o| o.kind == Kind::Reset);
        let kinds = match (self.depth - length, has_reset, has_forget) {
            (1, _, false) => &[Kind::Forget][..],
            (2, false, _) => &[Kind::Reset],
            _ => &[Kind::Add, Kind::Reset, Kind::Forget],
        };
        let writers = self.history.iter().map(|o| o.writer).max().unwrap_or(0);
        for writer in 1..=WRITERS.min(writers + 1) {
            let mut required = stable | self.those(|o| o.writer == writer);
            // Of two concurrent neighbours, the order with the lower writer first is enough.
            if length > self.plain && self.history[length - 1].writer > writer {
                required |= 1 << (length - 1);
            }
            for at in 0..self.states.len() {
                if self.states[at].0 & required == required {
                    for kind in kinds {
                        self.try_next(writer, *kind, at, stable)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the operations that must be stable for a forget, if its conditions can hold.
    fn stable_for_forget(&self, seen: View, state: &Causal<Counter>) -> Option<View> {
        let plain = (1 << self.plain) - 1;
        if state.store().is_bottom() || seen & plain != plain {
            return None;
        }
        let is_live = |o: &Operation| o.touched.dots().any(|dot| state.store().is_live(dot));
        let live = seen & self.those(is_live);
        let stable = self.within(live).fold(live, |all, o| all | o.seen);
        let mut others = self.within(!seen);
        others.all(|o| o.seen & stable == stable).then_some(stable)
    }

    fn try_next(&mut self, writer: u64, kind: Kind, at: usize, stable: View) -> Result<(), String> {
        let (seen, state) = &self.states[at];
        let seen = *seen;
        let position = self.history.len();
        let more_stable = match (kind, self.expected(seen)) {
            (Kind::Add, _) | (Kind::Reset, Some(_)) => Some(0),
            (Kind::Forget, None) => self.stable_for_forget(seen, state),
            _ => None,
        };
        let Some(more_stable) = more_stable else {
            return Ok(());
        };
        let replica = CausalReplica::resume(
            ObjectId(1),
            ReplicaId(writer),
            state.clone(),
            crdt::causal::Frontier::default(),
        );
        let mut replica = replica.expect("the counters are small");
        let delta = replica.change(|counter| match kind {
            Kind::Add if position < self.plain => Count::add(counter, 1 << position),
            Kind::Add => (self.add)(counter, 1 << position),
            Kind::Reset => assert!(Count::reset(counter)),
            Kind::Forget => remove_observed(counter, &CausalContext::default()),
        });
        assert!(kind != Kind::Forget || replica.is_bottom());
        self.history.push(Operation {
            writer,
            kind,
            seen,
            touched: delta.context().clone(),
        });
        let known = self.states.len();
        for at in 0..known {
            let (view, state) = &self.states[at];
            if view & seen == seen {
                let view = view | 1 << position;
                let by_delta = state.clone().joined(&delta);
                let by_state = state.clone().joined(replica.state());
                let total = Count::total(by_delta.store());
                if by_delta != by_state || total != self.expected(view) {
                    return Err(format!("{total:?} in {view:#b} of {:?}", self.history));
                }
                self.states.push((view, by_delta));
            }
        }
        self.extend(stable | more_stable)?;
        self.states.truncate(known);
        self.history.pop();
        Ok(())
    }
}

#[test]
fn no_history_of_six_operations_loses_or_repeats_an_increment() {
    let histories = Search::run(6, 0, Count::add_restarting).expect("a correct counter");
    assert!(histories > 1000, "{histories}");
}

#[test]
fn counter_written_with_plain_add_can_be_forgotten_once_all_writers_restart() {
    let histories = Search::run(6, 3, Count::add_restarting).expect("a correct counter");
    assert!(histories > 1000, "{histories}");
}

#[test]
#[ignore = "takes about 30 seconds without optimisation"]
fn no_history_of_seven_operations_loses_or_repeats_an_increment() {
    for plain in [0, 2, 4] {
        let histories = Search::run(7, plain, Count::add_restarting).expect("a correct counter");
        assert!(histories > 1000, "{histories}");
    }
}

#[test]
fn search_finds_that_plain_add_is_unsafe_with_forget() {
    assert!(Search::run(4, 0, Count::add).is_err());
}

#[test]
fn plain_and_restarting_adds_count_alike_in_any_mixture() {
    for choices in 0..64 {
        let [mut a, mut b] =
            [1, 2].map(|id| CausalReplica::<Counter>::new(ObjectId(1), ReplicaId(id)));
        for round in 0..3 {
            let add = |bit: i32| match choices >> (2 * round + bit) & 1 {
                0 => Count::add as Add,
                _ => Count::add_restarting,
            };
            b.join(&a.change(|n| add(0)(n, 10))).expect("distinct IDs");
            let reset = b.change(Count::reset);
            let more = a.change(|n| add(1)(n, 1));
            a.join(&reset).expect("distinct IDs");
            b.join(&more).expect("distinct IDs");
            assert_eq!((Count::total(&a), Count::total(&b)), (Some(1), Some(1)));
            a.join(&b.change(Count::reset)).expect("distinct IDs");
            assert!(!a.has_value());
        }
    }
}
