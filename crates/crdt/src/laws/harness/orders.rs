//! Searches for an order of a history's operations that explains a replica's value.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::fmt::Debug;

use super::Harness;
use crate::laws::history::EventSet;
use crate::laws::tracker::id_of;
use crate::laws::{Event, History, LawViolation};

/// The most operations that one search applies to the model.
const BUDGET: usize = 2_000;

impl<T: Debug + PartialEq, Op: Debug> Harness<T, Op> {
    /// Adds a check for lost updates that needs only a sequential model, such as an integer for a
    /// counter. Some order of the operations that a replica has seen must lead the model to
    /// `value(state)`. In that order, each operation follows those that its author had seen.
    ///
    /// The model starts as the value of a new replica. The check suits counters, growing sets,
    /// sketches, and last-writer-wins types with one logical clock for all keys. Correct add-wins
    /// sets, multi-value registers, lists with indices and maps with a version for each key fail
    /// it, because no order gives their outcome of concurrent operations. They need a
    /// [`specification`](Self::specification).
    ///
    /// ```
    /// use crdt::laws::Harness;
    ///
    /// // This counter obeys the laws, but of two concurrent increments it keeps only one.
    /// let counter: Harness<u32, ()> = Harness::new(
    ///     |_replica| 0,
    ///     |count, other| *count = *other.max(count),
    ///     |count, _event| *count += 1,
    /// );
    /// assert!(counter.check().is_ok());
    /// assert!(counter.some_order(|count| *count, |model, _| *model += 1).check().is_err());
    /// ```
    ///
    /// A search gives up after 2,000 operations on the model, and that value passes. The
    /// [`summary`](Self::summary) counts such searches.
    #[doc(alias("linearization", "lost update"))]
    pub fn some_order<V: Clone + PartialEq + Debug + 'static>(
        mut self,
        value: impl Fn(&T) -> V + 'static,
        apply: impl Fn(&mut V, &Event<Op>) + 'static,
    ) -> Self {
        let start = value(&(self.new)(id_of(0_u8)));
        self.properties
            .push(Box::new(move |state, history, undecided| {
                if !history.is_transitive() {
                    return Ok(());
                }
                if !check_some_order(state, history, start.clone(), &apply, &value(state))? {
                    undecided();
                }
                Ok(())
            }));
        self
    }
}

/// Checks that some order of `history` leads a model from `start` to `value`, the value of `state`.
/// Returns `false` if the search gives up.
///
/// # Errors
/// If no order does.
#[cfg_attr(
    not(feature = "cluster"),
    expect(unreachable_pub, reason = "`laws::internal` exports it")
)]
pub fn check_some_order<V: Clone + PartialEq + Debug, Op: Debug>(
    state: &dyn Debug,
    history: &History<'_, Op>,
    start: V,
    apply: &dyn Fn(&mut V, &Event<Op>),
    value: &V,
) -> Result<bool, LawViolation> {
    match search(history, start, apply, value) {
        Outcome::Found => Ok(true),
        Outcome::Undecided => Ok(false),
        Outcome::Only(values) => Err(violation(state, history, value, &values)),
    }
}

enum Outcome<V> {
    Found,
    Undecided,
    /// No order leads to the value. All lead to one of these.
    Only(Vec<V>),
}

/// Searches depth first, and skips the orders that have the same operations and value as another.
fn search<V: Clone + PartialEq, Op>(
    history: &History<'_, Op>,
    start: V,
    apply: &dyn Fn(&mut V, &Event<Op>),
    wanted: &V,
) -> Outcome<V> {
    // Most types resolve conflicts by time and replica, so that order comes first.
    let mut events: Vec<&Event<Op>> = history.events().collect();
    events.sort_by_key(|event| (event.time, event.dot));
    let all: EventSet = events
        .iter()
        .map(|event| EventSet::of(event.index))
        .collect();

    let mut reached: BTreeMap<EventSet, Vec<V>> = BTreeMap::new();
    reached.insert(EventSet::default(), alloc::vec![start.clone()]);
    let mut path = alloc::vec![(EventSet::default(), start, events.iter())];
    let mut budget = 0..BUDGET;
    while let Some((done, model, untried)) = path.last_mut() {
        if *done == all && model == wanted {
            return Outcome::Found;
        }
        let is_ready =
            |event: &&&Event<Op>| !done.contains(event.index) && done.includes(event.seen);
        let Some(event) = untried.find(is_ready) else {
            path.pop();
            continue;
        };
        if budget.next().is_none() {
            return Outcome::Undecided;
        }

        let done = done.union(EventSet::of(event.index));
        let mut model = model.clone();
        apply(&mut model, event);
        let known = reached.entry(done).or_default();
        if !known.contains(&model) {
            known.push(model.clone());
            path.push((done, model, events.iter()));
        }
    }
    Outcome::Only(reached.remove(&all).unwrap_or_default())
}

fn violation(
    state: &dyn Debug,
    history: &History<'_, impl Debug>,
    value: &dyn Debug,
    possible: &dyn Debug,
) -> LawViolation {
    let events: Vec<_> = history
        .events()
        .map(|event| (event.dot, &event.op))
        .collect();
    LawViolation::new(
        "some order of the operations explains the value",
        format!(
            "  required: value(state) is one of the model's values\n  state = {state:?}\n  \
             history = {events:?}\n  value(state) = {value:?}\n  \
             the model's values, over all causal orders = {possible:?}"
        ),
    )
}
