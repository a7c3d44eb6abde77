//! Checks that a multi-value store keeps each write until another write replaces it.
//!
//! The checker examines each key separately. It considers only [`Call::WriteSibling`],
//! [`Call::ReadSiblings`] and [`FinalState`]. A write replaces the values whose dots its client had
//! seen. A delete replaces those values too, but adds no new one. The checker verifies four
//! properties:
//!
//! - Every value that a read returns was written, under the dot that the read reports.
//! - An acknowledged write appears in every later read unless it was replaced. The replacement must
//!   be a value in the same read, an acknowledged write, or a delete that had already been invoked.
//! - A replaced value never reappears. No read returns a value that an earlier acknowledged write
//!   replaced, and no read returns a value together with its replacement.
//! - All nodes hold the same values at the end of the run.
//!
//! The history must contain only reads at a consistency level that observes every acknowledged
//! write. A write with an unknown outcome may be read at any time after its invocation, or never.
//! If the store did not report the dot of a write, the checker takes the dot from the first read
//! that returns the write's value.

#![doc(alias = "multi-value register")]

use bytes::Bytes;
use crdt::causal::{CausalContext, Dot};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{Call, FinalState, History, Operation, OperationId, Sibling, Violations, Witness};

/// An observation of all concurrent values of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observation {
    /// The values that a client's read returned.
    Read(Witness),
    /// The values that a node held after all operations had finished.
    Final(FinalState),
}

/// An anomaly that the sibling checker found in a history.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Violation {
    /// An acknowledged write is missing, and no recorded write or delete can have replaced it.
    #[doc(alias = "lost write")]
    Vanished {
        /// The write that was lost.
        write: Witness,
        /// The read or final state that lacks the write.
        missing_in: Observation,
    },
    /// A value was observed after a write or delete had replaced it.
    Replaced {
        /// The read or final state that contains the replaced value.
        shown_in: Observation,
        /// The value that should no longer be visible.
        sibling: Sibling,
        /// The write or delete that replaced the value.
        by: Witness,
    },
    /// An observed value matches no write that had been invoked, or appears under the wrong dot.
    NeverWritten {
        /// The read or final state that contains the value.
        shown_in: Observation,
        /// The value that matches no write.
        sibling: Sibling,
    },
    /// The same dot appears twice in one read or final state.
    Repeated {
        /// The read or final state that contains the duplicate.
        shown_in: Observation,
        /// The duplicated dot.
        dot: Dot,
    },
    /// Two different writes have the same dot.
    SameDot {
        /// One of the two writes.
        first: Witness,
        /// The other write with the same dot.
        second: Witness,
    },
    /// Two nodes hold different values for a key at the end of the run.
    Diverged {
        /// The final state of one node.
        first: FinalState,
        /// The final state of a node that disagrees with `first`.
        second: FinalState,
    },
}

/// Checks every multi-value key in `history` for acknowledged values that were lost, replaced
/// values that reappear, values that were never written, and nodes that end with different values.
///
/// # Errors
/// Returns every violation found.
pub fn check(history: &History) -> Result<(), Violations<Violation>> {
    let mut keys: BTreeMap<&Bytes, Key<'_>> = BTreeMap::new();
    for (id, operation) in history.operations() {
        let key = keys.entry(&operation.key).or_default();
        key.note(id, operation);
    }
    for state in history.finals() {
        let key = keys.entry(&state.key).or_default();
        key.finals.push(state);
        key.views.push(View {
            of: Of::Final(state),
            invoked: u64::MAX,
            completed: u64::MAX,
            siblings: &state.siblings,
        });
    }
    let found = keys.into_values().flat_map(Key::check);
    Violations::none_in(found.collect())
}

#[derive(Debug, Clone, Copy)]
struct Written<'a> {
    id: OperationId,
    operation: &'a Operation,
    value: Option<&'a Bytes>,
    seen: &'a CausalContext,
    /// As the store said, or as reads have shown.
    dot: Option<Dot>,
}

impl Written<'_> {
    fn is_acknowledged_before(&self, moment: u64) -> bool {
        self.operation.completed.is_some_and(|at| at < moment)
    }

    fn replaces(&self, dot: Dot) -> bool {
        self.seen.contains(dot) && self.dot != Some(dot)
    }

    fn witness(&self) -> Witness {
        Witness::new(self.id, self.operation)
    }
}

#[derive(Debug, Clone, Copy)]
enum Of<'a> {
    Read(OperationId, &'a Operation),
    Final(&'a FinalState),
}

/// All values of a key at some moment.
#[derive(Debug, Clone, Copy)]
struct View<'a> {
    of: Of<'a>,
    invoked: u64,
    completed: u64,
    siblings: &'a [Sibling],
}

impl View<'_> {
    fn shows(&self, dot: Option<Dot>) -> bool {
        self.siblings.iter().any(|sibling| Some(sibling.dot) == dot)
    }

    fn observation(&self) -> Observation {
        match self.of {
            Of::Read(id, operation) => Observation::Read(Witness::new(id, operation)),
            Of::Final(state) => Observation::Final(state.clone()),
        }
    }
}

#[derive(Debug, Default)]
struct Key<'a> {
    writes: Vec<Written<'a>>,
    views: Vec<View<'a>>,
    finals: Vec<&'a FinalState>,
    found: Vec<Violation>,
}

impl<'a> Key<'a> {
    fn note(&mut self, id: OperationId, operation: &'a Operation) {
        match (&operation.call, operation.completed) {
            (Call::WriteSibling { value, seen, dot }, _) => self.writes.push(Written {
                id,
                operation,
                value: value.as_ref(),
                seen,
                dot: *dot,
            }),
            (Call::ReadSiblings { siblings }, Some(completed)) => self.views.push(View {
                of: Of::Read(id, operation),
                invoked: operation.invoked,
                completed,
                siblings,
            }),
            _ => {}
        }
    }

    fn check(mut self) -> Vec<Violation> {
        self.check_dots();
        self.views.sort_by_key(|view| view.completed);
        let views = std::mem::take(&mut self.views);
        for view in &views {
            self.find_origins(view);
        }
        for view in &views {
            self.check_replaced(view);
            self.check_vanished(view);
        }
        self.check_converged();
        self.found
    }

    /// No two writes have one event.
    fn check_dots(&mut self) {
        let mut seen: BTreeMap<Dot, &Written<'_>> = BTreeMap::new();
        for write in &self.writes {
            if let Some(dot) = write.dot
                && let Some(first) = seen.insert(dot, write)
            {
                self.found.push(Violation::SameDot {
                    first: first.witness(),
                    second: write.witness(),
                });
            }
        }
    }

    /// Finds who wrote what is shown, and learns the events of writes that had none yet.
    fn find_origins(&mut self, view: &View<'_>) {
        let mut dots = BTreeSet::new();
        for sibling in view.siblings {
            if !dots.insert(sibling.dot) {
                self.found.push(Violation::Repeated {
                    shown_in: view.observation(),
                    dot: sibling.dot,
                });
            }
            let fits = |write: &Written<'_>| {
                write.value == Some(&sibling.value) && write.operation.invoked <= view.completed
            };
            if !self
                .writes
                .iter()
                .any(|write| write.dot == Some(sibling.dot))
                && let Some(write) = self
                    .writes
                    .iter_mut()
                    .find(|it| it.dot.is_none() && fits(it))
            {
                write.dot = Some(sibling.dot);
            }
            let own = self.writes.iter().find(|it| it.dot == Some(sibling.dot));
            if !own.is_some_and(fits) {
                self.found.push(Violation::NeverWritten {
                    shown_in: view.observation(),
                    sibling: sibling.clone(),
                });
            }
        }
    }

    fn check_replaced(&mut self, view: &View<'_>) {
        for sibling in view.siblings {
            let by = self.writes.iter().find(|write| {
                let has_happened =
                    write.is_acknowledged_before(view.invoked) || view.shows(write.dot);
                has_happened && write.replaces(sibling.dot)
            });
            self.found.extend(by.map(|by| Violation::Replaced {
                shown_in: view.observation(),
                sibling: sibling.clone(),
                by: by.witness(),
            }));
        }
    }

    fn check_vanished(&mut self, view: &View<'_>) {
        for (i, write) in self.writes.iter().enumerate() {
            let must_show = write.value.is_some() && write.is_acknowledged_before(view.invoked);
            if must_show
                && !view.shows(write.dot)
                && !self.is_replaced(i, view, &mut BTreeSet::new())
            {
                self.found.push(Violation::Vanished {
                    write: write.witness(),
                    missing_in: view.observation(),
                });
            }
        }
    }

    /// Whether something that may have happened by then has replaced the write, and is itself accounted for.
    fn is_replaced(&self, write: usize, view: &View<'_>, visited: &mut BTreeSet<usize>) -> bool {
        if !visited.insert(write) {
            return false;
        }
        let replaced = &self.writes[write];
        let may_replace = |by: &Written<'_>| match replaced.dot {
            Some(dot) => by.replaces(dot),
            None => self.may_have_seen(by, replaced),
        };
        self.writes.iter().enumerate().any(|(i, by)| {
            i != write
                && by.operation.invoked <= view.completed
                && may_replace(by)
                && (by.value.is_none()
                    || view.shows(by.dot)
                    // If that one is missing too, it is reported itself.
                    || by.is_acknowledged_before(view.invoked)
                    || self.is_replaced(i, view, visited))
        })
    }

    /// Whether a write may have replaced one whose event nobody ever showed: it came later, and had seen an event
    /// that is not known to be another's. Writes of one value cannot be told apart, so one stands for the other.
    fn may_have_seen(&self, by: &Written<'_>, replaced: &Written<'_>) -> bool {
        let completed = by.operation.completed;
        let follows = completed.is_none_or(|at| at >= replaced.operation.invoked);
        let others = self.writes.iter().filter(|w| w.value != replaced.value);
        let others: CausalContext = others.filter_map(|w| w.dot).collect();
        follows && (by.value == replaced.value || !by.seen.difference(&others).is_empty())
    }

    fn check_converged(&mut self) {
        let sorted = |state: &FinalState| state.siblings.iter().cloned().collect::<BTreeSet<_>>();
        let Some((first, others)) = self.finals.split_first() else {
            return;
        };
        for other in others {
            if sorted(other) != sorted(first) {
                self.found.push(Violation::Diverged {
                    first: (*first).clone(),
                    second: (*other).clone(),
                });
            }
        }
    }
}

impl fmt::Display for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read(witness) => witness.fmt(f),
            Self::Final(state) => state.fmt(f),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vanished { write, missing_in } => {
                write!(
                    f,
                    "an acknowledged write was lost: {write}; but {missing_in}"
                )
            }
            Self::Replaced {
                shown_in,
                sibling,
                by,
            } => write!(f, "{shown_in}: {sibling} was replaced when {by}"),
            Self::NeverWritten { shown_in, sibling } => {
                write!(f, "{shown_in}: no write matches {sibling}")
            }
            Self::Repeated { shown_in, dot } => write!(f, "{shown_in}: dot {dot} appears twice"),
            Self::SameDot { first, second } => {
                write!(f, "two writes have the same dot: {first}, and {second}")
            }
            Self::Diverged { first, second } => {
                write!(f, "replicas diverged: {first}, but {second}")
            }
        }
    }
}

#[cfg(test)]
mod tests;
