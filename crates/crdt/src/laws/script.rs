//! Test scripts: sequences of changes and message deliveries on a few replicas.

use alloc::vec::Vec;
use core::fmt;

use super::Choices;
use super::history::MAX_CHANGES;

/// The most replicas that a script can name.
pub(super) const MAX_REPLICAS: usize = 5;

/// One step of a [`Script`].
///
/// Replicas and deltas are indexed from 0, modulo the number that exist. The replica at index 0
/// has `ReplicaId(1)`. A check converts the `what` and `which` of a change into an operation. Any
/// numbers therefore form a valid step, and any subsequence of a script is a valid script. This
/// lets test frameworks shrink a failing script.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Step {
    /// A replica performs an operation.
    Change {
        /// The index of the replica that performs the operation.
        at: u8,
        /// Selects the kind of operation.
        what: u8,
        /// Selects the element, key or value.
        which: u8,
    },
    /// A replica joins the full state of another replica.
    ///
    /// A replica that joins its own state also restarts: its clock steps back if the test simulates
    /// faulty clocks, and a [`Harness`](super::Harness) with an encoding saves and reopens the
    /// replica.
    Join {
        /// The index of the sending replica.
        from: u8,
        /// The index of the receiving replica.
        to: u8,
    },
    /// A replica joins the delta of any earlier change. Deltas may arrive in any order and more
    /// than once.
    ///
    /// Under [`Harness::with_pending`](super::Harness::with_pending), the first such step for a
    /// change only makes its author take the pending delta.
    Deliver {
        /// The index of the change whose delta is delivered.
        delta: u8,
        /// The index of the receiving replica.
        to: u8,
    },
}

impl Step {
    /// Creates a step in which replica `at` performs an operation. `what` selects the kind of
    /// operation, and `which` selects its element, key or value.
    pub const fn change(at: u8, what: u8, which: u8) -> Self {
        Self::Change { at, what, which }
    }

    /// Creates a step in which replica `to` joins the full state of replica `from`.
    pub const fn join(from: u8, to: u8) -> Self {
        Self::Join { from, to }
    }

    /// Creates a step in which replica `to` joins the delta of change number `delta`.
    pub const fn deliver(delta: u8, to: u8) -> Self {
        Self::Deliver { delta, to }
    }

    /// Reduces the indices modulo the numbers of replicas and of earlier changes. Returns `None` if
    /// the step is skipped.
    pub(super) fn resolved(
        self,
        replicas: usize,
        changes: usize,
        max_changes: usize,
    ) -> Option<Self> {
        match self.map_replicas(|index| index % replicas as u8) {
            Self::Change { .. } if changes == max_changes => None,
            Self::Deliver { delta, to } => {
                let delta = usize::from(delta).checked_rem(changes)?;
                Some(Self::deliver(delta as u8, to))
            }
            step => Some(step),
        }
    }

    /// Returns the replica of a change.
    pub(super) const fn author(&self) -> Option<u8> {
        match self {
            Self::Change { at, .. } => Some(*at),
            _ => None,
        }
    }

    pub(super) fn map_replicas(self, map: impl Fn(u8) -> u8) -> Self {
        match self {
            Self::Change { at, what, which } => Self::change(map(at), what, which),
            Self::Join { from, to } => Self::join(map(from), map(to)),
            Self::Deliver { delta, to } => Self::deliver(delta, map(to)),
        }
    }
}

impl fmt::Display for Step {
    /// Formats the step as the Rust expression that constructs it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Change { at, what, which } => write!(f, "Step::change({at}, {what}, {which})"),
            Self::Join { from, to } => write!(f, "Step::join({from}, {to})"),
            Self::Deliver { delta, to } => write!(f, "Step::deliver({delta}, {to})"),
        }
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A test scenario: a sequence of changes and message deliveries on a few replicas.
///
/// There is no step for message loss; a delta that is never delivered is lost. Under a
/// [`Harness`](super::Harness), some scripts also seed a [large run](super::Harness::large_runs).
///
/// Both `Display` and `Debug` print the Rust expression that constructs the script. Its changes
/// hold seeds, which select other operations once you change the type of the operations. For a
/// regression test, use [`Harness::replay`](super::Harness::replay).
///
/// ```
/// use crdt::laws::{Script, Step};
///
/// let script = Script::new(3, [Step::change(0, 1, 2), Step::join(0, 1)]);
/// let printed = "Script::new(3, [\n    Step::change(0, 1, 2),\n    Step::join(0, 1),\n])";
/// assert_eq!(script.to_string(), printed);
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Script {
    /// The number of replicas, from 2 to 5. Other values wrap around into that range: 6 means 2,
    /// and 1 means 5.
    pub replicas: u8,
    /// The steps, in execution order. Changes after the 128th are skipped.
    pub steps: Vec<Step>,
}

impl Script {
    /// Creates a script that runs `steps` on the given number of replicas.
    pub fn new(replicas: u8, steps: impl IntoIterator<Item = Step>) -> Self {
        Self {
            replicas,
            steps: steps.into_iter().collect(),
        }
    }

    /// Returns the effective number of replicas, from 2 to 5.
    pub const fn replica_count(&self) -> usize {
        2 + (self.replicas as usize + 2) % 4
    }

    /// Generates a script of 24 steps on three replicas.
    pub(super) fn from_seed(seed: u64) -> Self {
        let mut choices = Choices::new(seed);
        let steps = (0..24).map(|_| {
            let [a, b, c] = [(); 3].map(|()| choices.pick(256) as u8);
            match choices.pick(4) {
                0 => Step::join(a, b),
                1 => Step::deliver(a, b),
                _ => Step::change(a, b, c),
            }
        });
        Self::new(3, steps)
    }

    /// Returns the equivalent script in which all numbers are in range and no step is skipped.
    pub(super) fn resolved(&self) -> Self {
        let replicas = self.replica_count();
        let mut changes = 0;
        let steps = self.steps.iter().filter_map(|step| {
            let step = step.resolved(replicas, changes, MAX_CHANGES)?;
            changes += usize::from(matches!(step, Step::Change { .. }));
            Some(step)
        });
        Self::new(replicas as u8, steps)
    }
}

impl fmt::Display for Script {
    /// Formats the script as the Rust expression that constructs it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Script::new({}, [", self.replica_count())?;
        for step in &self.steps {
            writeln!(f, "    {step},")?;
        }
        f.write_str("])")
    }
}

impl fmt::Debug for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A script that failed once can be kept as a file.
    #[cfg(feature = "serde")]
    #[test]
    fn scripts_are_kept_as_text_and_as_bytes() {
        let steps = [Step::change(0, 1, 2), Step::join(0, 1), Step::deliver(0, 2)];
        let script = Script::new(3, steps);
        let text = serde_json::to_string(&script).expect("scripts encode");
        let first = r#"{"replicas":3,"steps":[{"Change":{"at":0,"what":1,"which":2}},"#;
        assert!(text.starts_with(first), "{text}");
        assert_eq!(
            serde_json::from_str::<Script>(&text).ok(),
            Some(script.clone())
        );
        let bytes = postcard::to_stdvec(&script).expect("scripts encode");
        assert_eq!(postcard::from_bytes::<Script>(&bytes), Ok(script));
    }

    #[test]
    fn any_number_of_replicas_is_two_to_five() {
        let counts: Vec<usize> = (0..=6)
            .map(|n| Script::new(n, []).replica_count())
            .collect();
        assert_eq!(counts, [4, 5, 2, 3, 4, 5, 2]);
        assert_eq!(Script::new(u8::MAX, []).replica_count(), 3);
    }
}
