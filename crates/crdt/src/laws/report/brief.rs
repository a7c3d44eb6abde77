//! Keeps the report of a long history readable.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{REPLAY, Transcript};
use crate::laws::Action;

/// The most characters of a value that a report shows.
const MAX_CHARS: usize = 160;

/// The characters shown before and after the first difference of two values.
const CONTEXT_CHARS: usize = 30;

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

/// Cuts the long values of a violation, and shows where the two sides of its equation differ.
pub(super) fn abridge(states: &str) -> String {
    let lines: Vec<&str> = states.lines().collect();
    let mut brief: Vec<String> = lines.iter().map(|line| cut(line)).collect();
    if let [formula, .., left, right] = lines[..]
        && formula.contains(" == ")
        && left.len().max(right.len()) > MAX_CHARS
        && let Some(left) = left.split_once(" = ")
        && let Some(right) = right.split_once(" = ")
    {
        let pairs = left.1.chars().zip(right.1.chars());
        let common = pairs.take_while(|(left, right)| left == right).count();
        brief.push("where the two sides first differ:".into());
        for (label, value) in [left, right] {
            let rest = value.chars().skip(common.saturating_sub(CONTEXT_CHARS));
            let excerpt: String = rest.take(2 * CONTEXT_CHARS).collect();
            brief.push(format!("  ...{excerpt}... in {}", label.trim()));
        }
    }
    brief.join("\n")
}

fn cut(line: &str) -> String {
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line.into(),
    }
}
