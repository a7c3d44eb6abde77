//! The law that edits which cancel out leave little behind.

use alloc::format;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::document::required;
use super::{LawViolation, check_equal};
use crate::causal::{Edit, ObjectId};
use crate::codec::Shape;
use crate::document::Document;
use crate::view::View;

const RETURNS: &str = "the edits return to the same view";
const GROWTH: &str = "edits that cancel out leave a bounded number of bytes";

/// The rounds before the first measurement, and between the two measurements.
const ROUNDS: usize = 64;

/// Checks that a round of `edits`, which ends with the same view each time, makes the saved
/// document grow by at most `max_bytes_per_edit` on average.
///
/// The function runs the round 128 times on one document, and compares the sizes in the compact
/// format after 64 and after 128 rounds. It finds data that a type keeps although no reader sees
/// it. Maps, sets, registers and counters keep almost nothing. Texts, lists and trees keep up to 10
/// bytes for each position that an edit has used.
///
/// ```
/// use crdt::laws::check_growth;
/// use crdt::{AddWinsSet, Text};
///
/// check_growth::<AddWinsSet<u8>>(1, &[|set| set.add(7), |set| set.remove(&7)])?;
/// check_growth::<Text>(10, &[|text| text.push_str("tea"), |text| text.set("")])?;
/// # Ok::<(), crdt::laws::LawViolation>(())
/// ```
///
/// # Errors
/// If the document grows by more, or if a round ends with another view than the first round.
pub fn check_growth<T>(
    max_bytes_per_edit: usize,
    edits: &[fn(&mut Edit<'_, T>)],
) -> Result<(), LawViolation>
where
    T: View + Shape + Serialize + DeserializeOwned,
{
    // Random replica IDs are this large, and the format writes them differently from small ones.
    let mut document = Document::<T>::new_with_random(ObjectId(1), u64::MAX);
    let mut first_view = None;
    let mut sizes = [0; 2];
    for size in &mut sizes {
        for _ in 0..ROUNDS {
            for edit in edits {
                document.change(edit);
            }
            let view = required(RETURNS, document.to_json())?;
            let first = first_view.get_or_insert_with(|| view.clone());
            check_equal(RETURNS, &[], ("view", &view), ("first view", first))?;
        }
        *size = required(GROWTH, document.save())?.len();
    }
    let count = ROUNDS * edits.len();
    let growth = sizes[1].saturating_sub(sizes[0]);
    if growth <= max_bytes_per_edit.saturating_mul(count) {
        return Ok(());
    }
    Err(LawViolation::new(
        GROWTH,
        format!(
            "  {count} edits added {growth} bytes, but the limit is {max_bytes_per_edit} for each"
        ),
    ))
}
