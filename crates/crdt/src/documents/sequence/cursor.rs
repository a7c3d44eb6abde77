//! Positions that follow edits.

use crate::causal::Dot;
use crate::traits::{Choices, Sample};

/// The neighbouring character to which a [`Cursor`] is attached.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[non_exhaustive]
pub enum Bias {
    /// The preceding character, or the start of the text. Text inserted at the cursor appears
    /// after the cursor.
    Left,
    /// The following character, or the end of the text. Text inserted at the cursor appears before
    /// the cursor.
    Right,
}

/// A position in a [`Text`](super::Text) that stays next to the same character while the text
/// changes.
///
/// A cursor is valid on every replica of the text. If its character is deleted, the cursor stays
/// where the character was.
///
/// `Ord` lets a cursor be the value of a register, and is unrelated to the order in the text. To
/// compare positions, [resolve](super::Text::resolve) the cursors.
///
/// ```
/// use crdt::sequence::Bias;
/// use crdt::{CausalReplica, ObjectId, ReplicaId, Text};
///
/// let mut text = CausalReplica::<Text>::new(ObjectId(1), ReplicaId(1));
/// let _delta = text.change(|text| text.push_str("green tea"));
/// let cursor = text.cursor(6, Bias::Right)?;
/// let _delta = text.change(|text| text.splice(0..5, "hot"));
/// assert_eq!(text.resolve(cursor), Some(4));
/// # Ok::<(), crdt::sequence::PositionError>(())
/// ```
#[doc(alias("relative position", "sticky index"))]
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub struct Cursor {
    /// `None` at an end of the text.
    pub(super) character: Option<Dot>,
    pub(super) bias: Bias,
}

impl Sample for Cursor {
    fn sample(choices: &mut Choices) -> Self {
        let character = Sample::sample(choices);
        let bias = [Bias::Left, Bias::Right][choices.pick(2)];
        Self { character, bias }
    }
}
