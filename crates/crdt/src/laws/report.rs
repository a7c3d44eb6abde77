//! Describes a failing script. Reports name a replica by its ID and a change by its dot.

mod brief;
pub(super) mod place;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::run::Traits;
use super::tracker::{Tracker, id_of};
use super::{Action, LawViolation, Script, Step};
use crate::causal::Dot;

/// Starts the last part of a report.
pub(super) const REPLAY: &str = "\nto replay it";

/// The operation of a change, and its result, as text.
pub(super) struct Operation {
    pub(super) shown: String,
    pub(super) literal: Option<String>,
    pub(super) delta: Option<String>,
}

/// A run up to its failure.
pub(super) struct Transcript<'a> {
    pub(super) tracker: &'a Tracker,
    pub(super) traits: Traits,
    pub(super) actions: &'a [Action<usize>],
    pub(super) operations: Vec<Operation>,
    pub(super) is_brief: bool,
    /// The deliveries of the final exchange, as `(change, replica)`, if it has started.
    pub(super) exchange: Option<&'a [(usize, usize)]>,
}

impl Transcript<'_> {
    pub(super) fn add_to(&self, mut violation: LawViolation, script: &Script) -> LawViolation {
        violation.states += match script.steps.len() {
            0 => "\nin new replicas",
            _ if self.traits.is_large => {
                "\nin this history of a large run (see `Harness::large_runs`):"
            }
            _ if self.traits.has_realistic_times => "\nin this history, with times of 60 bits:",
            _ => "\nin this history:",
        };
        if self.is_brief {
            violation.states += &self.describe_briefly();
        } else {
            for action in self.actions {
                violation.states += &format!("\n  {}", place::cut(&self.describe(*action)));
            }
        }
        if let Some(deliveries) = self.exchange {
            violation.states += &self.describe_exchange(deliveries);
        }
        violation.states.extend(self.regression_test());
        violation.script = Some(script.clone());
        violation
    }

    fn describe_exchange(&self, deliveries: &[(usize, usize)]) -> String {
        if !self.traits.has_messages {
            return "\n  all replicas exchange their states".into();
        }
        let mut lines = String::from("\n  all replicas send their changes");
        for group in deliveries.chunk_by(|a, b| a.1 == b.1) {
            let dots = group
                .iter()
                .map(|it| format!("{}", self.tracker.changes[it.0].dot));
            let dots = dots.collect::<Vec<_>>().join(", ");
            lines += &format!(
                "\n  replica {} receives the messages of {dots}",
                group[0].1 + 1
            );
        }
        lines
    }

    fn describe(&self, action: Action<usize>) -> String {
        let traits = self.traits;
        match action {
            Action::Change { at, op } => {
                let delta = self.operations.get(op).and_then(|it| it.delta.as_ref());
                let delta = delta.filter(|_| !traits.has_pending);
                let result = delta.map(|it| format!(", and can send {it}"));
                let result = result.unwrap_or_default();
                format!("replica {at} makes {}{result}", self.change(op))
            }
            Action::Take { at } => format!("replica {at} takes its pending delta"),
            Action::Deliver { change, to } => {
                let dot = Dot::new(id_of(change.0 - 1), change.1.into());
                let index = self.tracker.changes.iter().position(|it| it.dot == dot);
                let index = index.expect("only earlier changes are delivered");
                let change = self.change(index);
                if !traits.has_messages {
                    return format!("replica {to} joins the result of {change}");
                }
                let message = self.operations[index].delta.as_deref().unwrap_or_default();
                let order = if traits.is_causal {
                    ", after the messages that it depends on"
                } else {
                    ""
                };
                format!("replica {to} receives {message} of {change}{order}")
            }
            Action::Join { from, to } if from != to && traits.has_only_messages => {
                format!("replica {from} passes on its messages to replica {to}")
            }
            Action::Join { from, to } if from != to && traits.has_pending && traits.is_causal => {
                format!(
                    "replica {from} takes any pending delta, and sends its state to replica {to}"
                )
            }
            Action::Join { from, to } if from != to => {
                format!("replica {from} sends its state to replica {to}")
            }
            Action::Join { to, .. } => {
                let action = match (traits.reopens, traits.has_hostile_clocks) {
                    (false, false) => "",
                    (false, true) => " and sets its clock back",
                    (true, false) => ", and is saved and reopened",
                    (true, true) => ", is saved and reopened, and sets its clock back",
                };
                format!("replica {to} joins its own state{action}")
            }
        }
    }

    fn change(&self, index: usize) -> String {
        let Some(operation) = self.operations.get(index) else {
            return "a change whose operation could not be generated".into();
        };
        let change = &self.tracker.changes[index];
        let time = self.traits.time_of(change.choice).0;
        format!("change {} at time {time}: {}", change.dot, operation.shown)
    }

    /// Returns a call of `Harness::replay`, if the run has operations and all have literals.
    fn regression_test(&self) -> Option<String> {
        self.operations.first()?;
        if self.is_brief {
            return self.brief_regression_test();
        }
        let replicas = self.tracker.sites.len();
        let mut test = format!("{REPLAY}, import `crdt::laws::Action` and call:\n");
        test += &format!("  harness().replay({replicas}, [\n");
        for action in self.actions {
            let action = match action {
                Action::Change { at, op } => {
                    let op = self.operations.get(*op)?.literal.as_ref()?;
                    format!("Change {{ at: {at}, op: {op} }}")
                }
                other => format!("{other:?}"),
            };
            test += &format!("      Action::{action},\n");
        }
        Some(test + "  ]).unwrap();\n")
    }
}

/// Writes Rust statements that construct `script`, with a name for each index.
pub(super) fn write_replay(script: &Script, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let mut indices = BTreeMap::new();
    let mut named = |name: String, index: u8| {
        indices.insert(name.clone(), index);
        name
    };
    let replica = |index: u8| format!("replica_{}", id_of(index).0);
    let mut authors = Vec::new();
    let mut steps = String::new();
    for step in script.resolved().steps {
        let call = match step {
            Step::Change { at, what, which } => {
                authors.push(at);
                format!("change({}, {what}, {which})", named(replica(at), at))
            }
            Step::Join { from, to } => {
                let from = named(replica(from), from);
                format!("join({from}, {})", named(replica(to), to))
            }
            Step::Deliver { delta, to } => {
                let author = authors[usize::from(delta)];
                let so_far = &authors[..=delta.into()];
                let counter = so_far.iter().filter(|&&at| at == author).count();
                let change = named(format!("change_{}_{counter}", id_of(author).0), delta);
                format!("deliver({change}, {})", named(replica(to), to))
            }
        };
        steps += &format!("      Step::{call},\n");
    }
    let (names, values): (Vec<_>, Vec<_>) = indices.into_iter().unzip();
    writeln!(
        f,
        "{REPLAY}, while the type and its generator stay the same:"
    )?;
    if !names.is_empty() {
        writeln!(f, "  let [{}] = {values:?};", names.join(", "))?;
    }
    let replicas = script.replica_count();
    writeln!(f, "  let script = Script::new({replicas}, [\n{steps}  ]);")
}
