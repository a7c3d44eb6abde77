//! Describes a failing script. Reports name a replica by its ID and a change by its dot.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::run::{Driver, Run, id_of};
use super::{LawViolation, Script, Step};

impl<D: Driver> Run<'_, D> {
    /// Adds the steps so far to `violation`, as text and as a script.
    pub(super) fn report(&self, mut violation: LawViolation) -> LawViolation {
        violation.states += match self.script.steps.len() {
            0 => "\nin new replicas",
            _ => "\nin this history:",
        };
        let mut changes = 0;
        for step in self.script.resolved().steps {
            violation.states += &format!("\n  {}", self.describe(step, changes));
            changes += usize::from(matches!(step, Step::Change { .. }));
        }
        if self.is_exchanging {
            violation.states += "\n  all replicas exchange their states";
        }
        violation.script = Some(self.script.clone());
        violation
    }

    /// Describes a step that follows the given number of changes.
    fn describe(&self, step: Step, changes: usize) -> String {
        let replica = |index: u8| format!("replica {}", id_of(index).0);
        let change = |index: usize| match self.events.get(index) {
            Some(event) => format!(
                "change {} at time {}: {:?}",
                event.dot, event.time.0, event.op
            ),
            None => "a change whose operation could not be generated".into(),
        };
        match step {
            Step::Change { at, .. } => {
                let result = self
                    .deltas
                    .get(changes)
                    .map(|it| format!(", and can send {it:?}"));
                let result = result.unwrap_or_default();
                format!("{} makes {}{result}", replica(at), change(changes))
            }
            Step::Deliver { delta, to } => {
                format!(
                    "{} joins the result of {}",
                    replica(to),
                    change(delta.into())
                )
            }
            Step::Join { from, to } if from != to => {
                format!("{} sends its state to {}", replica(from), replica(to))
            }
            Step::Join { to, .. } => {
                let action = match (self.driver.reopens(), self.driver.has_hostile_clocks()) {
                    (false, false) => "",
                    (false, true) => " and sets its clock back",
                    (true, false) => ", and is saved and reopened",
                    (true, true) => ", is saved and reopened, and sets its clock back",
                };
                format!("{} joins its own state{action}", replica(to))
            }
        }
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
    let (mut authors, mut steps) = (Vec::new(), String::new());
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
                let (author, so_far) = (authors[usize::from(delta)], &authors[..=delta.into()]);
                let counter = so_far.iter().filter(|&&at| at == author).count();
                let change = named(format!("change_{}_{counter}", id_of(author).0), delta);
                format!("deliver({change}, {})", named(replica(to), to))
            }
        };
        steps += &format!("      Step::{call},\n");
    }
    let (names, values): (Vec<_>, Vec<_>) = indices.into_iter().unzip();
    writeln!(f, "\nto replay it:")?;
    if !names.is_empty() {
        writeln!(f, "  let [{}] = {values:?};", names.join(", "))?;
    }
    let replicas = script.replica_count();
    writeln!(f, "  let script = Script::new({replicas}, [\n{steps}  ]);")
}
