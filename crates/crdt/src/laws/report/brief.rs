//! Keeps the report of a long history readable.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::place::cut;
use super::{REPLAY, Transcript};
use crate::laws::Action;

/// The width at which a list of operations wraps.
const LINE_BYTES: usize = 90;

impl Transcript<'_> {
    /// Describes the history, with one line for each burst of changes.
    pub(super) fn describe_briefly(&self) -> String {
        let mut lines = String::new();
        for burst in self.bursts() {
            let line = match *burst {
                [Action::Change { at, op }, ..] => {
                    let count = burst.len();
                    let operations = self.operations.iter().skip(op).take(count);
                    let shown: Vec<&str> = operations.map(|op| op.shown.as_str()).collect();
                    let noun = if count == 1 { "change" } else { "changes" };
                    format!("replica {at} makes {count} {noun}: {}", shown.join(", "))
                }
                _ => self.describe(burst[0]),
            };
            lines += &format!("\n  {}", cut(&line));
        }
        lines
    }

    /// Returns a call of `Harness::replay`, with one statement for each burst of changes.
    pub(super) fn brief_regression_test(&self) -> Option<String> {
        let mut test = format!("{REPLAY}, import `crdt::laws::Action` and call:\n");
        test += "  let mut actions = Vec::new();\n";
        for burst in self.bursts() {
            let Action::Change { at, op } = burst[0] else {
                test += &format!("  actions.push(Action::{:?});\n", burst[0]);
                continue;
            };

            test += "  actions.extend([";
            let mut width = LINE_BYTES;
            for operation in self.operations.get(op..op + burst.len())? {
                let literal = operation.literal.as_ref()?;
                if width + literal.len() >= LINE_BYTES {
                    test += "\n     ";
                    width = 0;
                }
                test += &format!(" {literal},");
                width += literal.len() + 2;
            }
            test += &format!("\n  ].map(|op| Action::Change {{ at: {at}, op }}));\n");
        }
        let replicas = self.tracker.sites.len();
        Some(test + &format!("  harness().replay({replicas}, actions).unwrap();\n"))
    }

    /// Groups consecutive changes of one replica. Every other action is a group of its own.
    fn bursts(&self) -> impl Iterator<Item = &[Action<usize>]> {
        self.actions.chunk_by(|first, next| match (first, next) {
            (Action::Change { at, .. }, Action::Change { at: next, .. }) => at == next,
            _ => false,
        })
    }
}
