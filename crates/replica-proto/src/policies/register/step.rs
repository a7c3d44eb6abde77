//! The steps of an operation on a register.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// One step of a [`RegisterWrite`](super::RegisterWrite).
///
/// Each step sees the effects of the previous ones. An expired key counts as absent. A step that
/// fails or does not apply changes nothing, and the following steps still run.
///
/// | Step | [`applied`](super::StepResult::applied) if | Other results |
/// |---|---|---|
/// | `Get` | the key exists | `value`, `deadline_ms`, `ttl_ms` |
/// | `Exists` | the key exists | `deadline_ms`, `ttl_ms` |
/// | `Put` | the condition holds | `value`, if `returns_old` |
/// | `Delete` | the key exists and the condition holds | `value`, if `returns_old` |
/// | `SetDeadline` | the key exists and the condition holds | |
/// | `Increment` | the sum was stored | `integer` or `error` |
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Step {
    /// Reads the value and its deadline.
    Get,
    /// Reads whether the key exists, and its deadline.
    #[doc(alias = "ttl")]
    Exists,
    /// Writes a value. A deadline that has passed deletes the key instead.
    Put {
        /// The new value.
        value: Bytes,
        /// The condition on the previous value.
        condition: Condition,
        /// The deadline of the new value.
        expiry: Expiry,
        /// Whether to return the previous value, even if the condition does not hold.
        returns_old: bool,
    },
    /// Deletes the key. With [`Condition::Always`], an absent key also gets a tombstone.
    Delete {
        /// The condition on the previous value.
        condition: Condition,
        /// Whether to return the previous value, even if the condition does not hold.
        returns_old: bool,
    },
    /// Changes the deadline of an existing value. A deadline that has passed removes the value.
    #[doc(alias = "expire", alias = "persist")]
    SetDeadline {
        /// The new deadline.
        expiry: Expiry,
        /// The condition on the previous deadline.
        condition: DeadlineCondition,
    },
    /// Adds to a value that is a decimal `i64`, and keeps the deadline.
    ///
    /// The value must be in canonical form: no plus sign, leading zeros or spaces.
    Increment {
        /// The amount to add, which may be negative.
        by: i64,
        /// Whether an absent key counts as 0. Otherwise the step does not apply to an absent key.
        creates: bool,
    },
}

/// A condition on the value of a key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Condition {
    /// Always holds.
    Always,
    /// The key has no value.
    #[doc(alias = "NX")]
    Absent,
    /// The key has a value.
    #[doc(alias = "XX")]
    Present,
    /// The key has this value.
    #[doc(alias = "IFEQ")]
    Equals(Bytes),
    /// The key has another value, or none.
    #[doc(alias = "IFNE")]
    NotEquals(Bytes),
}

/// The deadline that a step gives a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Expiry {
    /// No deadline.
    Never,
    /// The deadline of the previous value, if there is one.
    #[doc(alias = "KEEPTTL")]
    Keep,
    /// A time in milliseconds since the Unix epoch.
    At(u64),
    /// A number of milliseconds after the execution, by the coordinator's clock.
    After(u64),
}

/// A condition on the deadline of a value. A value without a deadline counts as having an
/// infinitely late one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum DeadlineCondition {
    /// Always holds.
    Always,
    /// The value has no deadline.
    #[doc(alias = "NX")]
    Absent,
    /// The value has a deadline.
    #[doc(alias = "XX")]
    Present,
    /// The new deadline is later than the current one. This implies `Present`.
    #[doc(alias = "GT")]
    Later,
    /// The new deadline is earlier than the current one.
    #[doc(alias = "LT")]
    Earlier,
    /// Both `Present` and `Earlier` hold.
    PresentAndEarlier,
}

impl Step {
    /// Creates a step that writes `value` unconditionally.
    pub fn put(value: impl Into<Bytes>, expiry: Expiry) -> Self {
        Self::put_if(Condition::Always, value, expiry)
    }

    /// Creates a step that writes `value` if `condition` holds.
    pub fn put_if(condition: Condition, value: impl Into<Bytes>, expiry: Expiry) -> Self {
        Self::Put {
            value: value.into(),
            condition,
            expiry,
            returns_old: false,
        }
    }

    /// Creates a step that deletes the key and reports whether it existed.
    pub const fn delete() -> Self {
        Self::delete_if(Condition::Always)
    }

    /// Creates a step that deletes the key if `condition` holds.
    pub const fn delete_if(condition: Condition) -> Self {
        Self::Delete {
            condition,
            returns_old: false,
        }
    }

    /// Creates a step that changes the deadline of an existing value.
    pub const fn expire(expiry: Expiry) -> Self {
        Self::SetDeadline {
            expiry,
            condition: DeadlineCondition::Always,
        }
    }

    /// Creates a step that removes the deadline. It applies only if the value has one.
    pub const fn persist() -> Self {
        Self::SetDeadline {
            expiry: Expiry::Never,
            condition: DeadlineCondition::Present,
        }
    }

    /// Creates a step that adds `by` to an integer. An absent key counts as 0.
    pub const fn increment(by: i64) -> Self {
        Self::Increment { by, creates: true }
    }

    /// Makes a put or delete return the previous value. Has no effect on other steps.
    #[must_use]
    pub const fn returning_old(mut self) -> Self {
        if let Self::Put { returns_old, .. } | Self::Delete { returns_old, .. } = &mut self {
            *returns_old = true;
        }
        self
    }

    /// Returns whether the step never changes the key.
    pub const fn is_read(&self) -> bool {
        matches!(self, Self::Get | Self::Exists)
    }

    /// Returns whether neither the result nor the following state depends on the previous state.
    pub(super) fn is_blind(&self) -> bool {
        matches!(
            self,
            Self::Put { condition: Condition::Always, expiry, returns_old: false, .. }
                if *expiry != Expiry::Keep
        )
    }

    pub(super) fn value_bytes(&self) -> usize {
        let (written, condition) = match self {
            Self::Put {
                value, condition, ..
            } => (value.len(), condition),
            Self::Delete { condition, .. } => (0, condition),
            _ => return 0,
        };
        match condition {
            Condition::Equals(value) | Condition::NotEquals(value) => written + value.len(),
            _ => written,
        }
    }

    /// Iterates over the values in the order of their encoding.
    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut Bytes> {
        let (written, condition) = match self {
            Self::Put {
                value, condition, ..
            } => (Some(value), Some(condition)),
            Self::Delete { condition, .. } => (None, Some(condition)),
            _ => (None, None),
        };
        written.into_iter().chain(match condition {
            Some(Condition::Equals(value) | Condition::NotEquals(value)) => Some(value),
            _ => None,
        })
    }
}

impl Condition {
    pub(super) fn holds(&self, value: Option<&Bytes>) -> bool {
        match self {
            Self::Always => true,
            Self::Absent => value.is_none(),
            Self::Present => value.is_some(),
            Self::Equals(expected) => value == Some(expected),
            Self::NotEquals(expected) => value != Some(expected),
        }
    }
}

impl Expiry {
    pub(super) const fn deadline_ms(self, current: Option<u64>, unix_ms: u64) -> Option<u64> {
        match self {
            Self::Never => None,
            Self::Keep => current,
            Self::At(deadline_ms) => Some(deadline_ms),
            Self::After(ttl_ms) => Some(unix_ms.saturating_add(ttl_ms)),
        }
    }
}

impl DeadlineCondition {
    pub(crate) fn holds(self, current: Option<u64>, new: Option<u64>) -> bool {
        let order = (new.is_none(), new).cmp(&(current.is_none(), current));
        match self {
            Self::Always => true,
            Self::Absent => current.is_none(),
            Self::Present => current.is_some(),
            Self::Later => order.is_gt(),
            Self::Earlier => order.is_lt(),
            Self::PresentAndEarlier => current.is_some() && order.is_lt(),
        }
    }
}
