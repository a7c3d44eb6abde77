//! The steps that concern a whole key: its deadline and its existence.

use crdt::Edit;
use crdt::causal::Clear;
use serde::{Deserialize, Serialize};

use super::Expiring;
use crate::policies::register::DeadlineCondition;

/// A step that changes a key as a whole, whatever the type of its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KeyStep {
    /// Sets the deadline if the key has a value and the condition holds. A deadline that has passed
    /// deletes the value.
    Expire(Expiry, Condition),
    /// Removes the deadline.
    Persist,
    /// Deletes the value and its deadline.
    Delete,
}

/// When a value expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Expiry {
    /// At this time, in milliseconds since the Unix epoch.
    AtUnixMs(u64),
    /// This many milliseconds after the coordinator executes the step.
    AfterMs(u64),
}

/// What must be true of the current deadline for a new one to replace it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Condition {
    /// The new deadline always applies.
    #[default]
    Always,
    /// The value has no deadline.
    #[doc(alias = "NX")]
    IfUnset,
    /// The value has a deadline.
    #[doc(alias = "XX")]
    IfSet,
    /// The value has a deadline, and the new one is later.
    #[doc(alias = "GT")]
    IfLater,
    /// The value has no deadline, or the new one is earlier.
    #[doc(alias = "LT")]
    IfEarlier,
}

/// How long the value of a key lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Ttl {
    /// The key has no value.
    Missing,
    /// The value has no deadline.
    Persistent,
    /// The value has a deadline that has not passed.
    Expires {
        /// The deadline in milliseconds since the Unix epoch.
        at_unix_ms: u64,
        /// The time until the deadline by the coordinator's clock, in milliseconds.
        remaining_ms: u64,
    },
}

impl KeyStep {
    /// Applies the step at the time `unix_ms`. Returns `false` if it changed nothing.
    pub fn apply<S: Clear>(self, edit: &mut Edit<'_, Expiring<S>>, unix_ms: u64) -> bool {
        match self {
            Self::Expire(expiry, condition) => {
                let deadline = match expiry {
                    Expiry::AtUnixMs(deadline) => deadline,
                    Expiry::AfterMs(delay) => unix_ms.saturating_add(delay),
                };
                Expiring::set_deadline(edit, unix_ms, deadline, condition)
            }
            Self::Persist => Expiring::persist(edit, unix_ms),
            Self::Delete => Expiring::delete(edit, unix_ms),
        }
    }
}

impl Condition {
    /// Returns whether the deadline `new` may replace `current`.
    pub fn holds(self, current: Option<u64>, new: u64) -> bool {
        DeadlineCondition::from(self).holds(current, Some(new))
    }
}

impl From<Condition> for DeadlineCondition {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::Always => Self::Always,
            Condition::IfUnset => Self::Absent,
            Condition::IfSet => Self::Present,
            Condition::IfLater => Self::Later,
            Condition::IfEarlier => Self::Earlier,
        }
    }
}

impl<S: Clear> Expiring<S> {
    /// Returns how long the value lives from the time `unix_ms` on.
    pub fn ttl(&self, unix_ms: u64) -> Ttl {
        let cell = self.as_of(unix_ms);
        match cell.deadline() {
            Some(at_unix_ms) => Ttl::Expires {
                at_unix_ms,
                remaining_ms: at_unix_ms - unix_ms,
            },
            None if cell.store.has_value() => Ttl::Persistent,
            None => Ttl::Missing,
        }
    }
}
