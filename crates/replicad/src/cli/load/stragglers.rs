//! Finds the rows that an earlier write with an unknown outcome may still override.
//!
//! A node orders the writes that it coordinates, whatever their replies. A forwarded write is
//! ordered only when its replica executes it. After `UNCERTAIN`, that can be later than the next
//! write of the key, which may go to another replica. No client can prevent this.

use hashbrown::{HashMap, HashSet};

use super::command::Command;
use super::effect::Effect;
use super::turns::Number;

/// A forwarded write that may still take effect.
struct Straggler {
    number: Number,
    line: u64,
    effect: Effect,
    fields: HashSet<u64>,
}

impl Straggler {
    fn may_override(&self, later: &Command) -> bool {
        match (self.effect, later.effect) {
            (Effect::SetString(Some(own)), Effect::SetString(Some(other))) => own == other,
            (Effect::SetFields, Effect::SetFields) => {
                later.fields().any(|field| self.fields.contains(&field))
            }
            (own, Effect::SetDeadline) => !own.keeps_deadline(),
            (own, other) => own != other || !own.commutes(),
        }
    }
}

/// The stragglers by the hashes of their keys.
#[derive(Default)]
pub(super) struct Stragglers(HashMap<u64, Vec<Straggler>>);

impl Stragglers {
    pub(super) fn add(&mut self, number: Number, line: u64, command: &Command) {
        for key in command.keys() {
            let of_key = self.0.entry(key).or_default();
            if of_key.iter().all(|known| known.number != number) {
                of_key.push(Straggler {
                    number,
                    line,
                    effect: command.effect,
                    fields: command.fields().collect(),
                });
            }
        }
    }

    /// Returns the line of an earlier write that may still override a command.
    pub(super) fn threat_to(&self, number: Number, command: &Command) -> Option<u64> {
        let mut stragglers = command.keys().filter_map(|key| self.0.get(&key)).flatten();
        let found = stragglers.find(|it| it.number < number && it.may_override(command));
        found.map(|straggler| straggler.line)
    }
}
