//! Makes each command wait for the earlier commands on its keys.

use hashbrown::HashMap;
use smallvec::SmallVec;

use super::effect::Effect;

/// The position of a command in the load.
pub(super) type Number = u64;

/// A resource whose commands must stay in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Subject {
    /// A key, by its hash. A collision only makes a command wait.
    Key(u64),
    /// The whole store and the connection.
    Everything,
}

/// The commands that may be in flight together with a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Company {
    None,
    Alike(Effect),
    /// All commands that change only their own keys.
    Confined,
}

/// Consecutive commands on one subject that may be in flight together.
struct Turn {
    company: Company,
    unfinished: usize,
    /// The commands of a turn that has not begun.
    waiting: Vec<Number>,
}

/// The turns of each subject that has unfinished commands. Only the first turn has begun.
#[derive(Default)]
pub(super) struct Turns(HashMap<Subject, SmallVec<[Turn; 1]>>);

impl Turns {
    /// Adds a command behind all others, and returns whether the command must wait.
    pub(super) fn join(&mut self, subject: Subject, company: Company, number: Number) -> bool {
        let turns = self.0.entry(subject).or_default();
        if company == Company::None || turns.last().is_none_or(|last| last.company != company) {
            turns.push(Turn {
                company,
                unfinished: 0,
                waiting: Vec::new(),
            });
        }
        let last = turns.len() - 1;
        turns[last].unfinished += 1;
        if last > 0 {
            turns[last].waiting.push(number);
        }
        last > 0
    }

    /// Removes a command of the first turn, and returns the commands whose turn begins.
    pub(super) fn leave(&mut self, subject: Subject) -> Vec<Number> {
        let turns = self.0.get_mut(&subject).expect("the command has joined");
        turns[0].unfinished -= 1;
        if turns[0].unfinished > 0 {
            return Vec::new();
        }
        turns.remove(0);
        if let Some(next) = turns.first_mut() {
            return std::mem::take(&mut next.waiting);
        }
        self.0.remove(&subject);
        Vec::new()
    }
}
