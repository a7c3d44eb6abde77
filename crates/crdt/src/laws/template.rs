//! The law of a template in two versions of a type.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::LawViolation;
use super::document::{Stored, required};
use super::run::Checked;
use super::versions::device;
use crate::causal::ReplicaId;
use crate::codec::Shape;
use crate::view::View;

const FITS: &str = "a template fits its type";
const REPEATS: &str = "a template has the same ID on every device";
const STAYS: &str = "a template keeps its ID in the new version";

/// How often each template is built. A hash set of two elements keeps its order in all of these
/// runs with a probability of 2^-31.
const RUNS: usize = 32;

/// Checks that a plain template appears once in a document that programs with the types `Old` and
/// `New` both fill. Run it beside [`check_upgrade`](super::check_upgrade), for each template that
/// is not [frozen](crate::Doc::freeze_template).
///
/// `old` and `new` build the argument that each program passes to `fill_template`. They are called
/// several times, which reveals the changing order of a hash set.
///
/// ```
/// use crdt::laws::check_template_upgrade;
/// use crdt::{Crdt, Text};
/// use serde_json::json;
///
/// #[derive(Crdt)]
/// #[crdt(rename = "Note")]
/// struct Released { notes: Text, title: Text }
///
/// #[derive(Crdt)]
/// struct Note { #[crdt(rename = "notes")] words: Text, title: Text }
///
/// let kept = || json!({"notes": "Hello", "title": "T"});
/// let changed = || json!({"words": "Hello", "title": "T"});
/// assert!(check_template_upgrade::<Released, Note, _, _>(kept, kept).is_ok());
/// assert!(check_template_upgrade::<Released, Note, _, _>(kept, changed).is_err());
/// ```
///
/// # Errors
/// A violated law, if a template does not fit its type or would be added twice.
pub fn check_template_upgrade<Old, New, P, Q>(
    old: impl Fn() -> P,
    new: impl Fn() -> Q,
) -> Result<(), LawViolation>
where
    Old: View + Shape + Serialize + DeserializeOwned,
    New: View + Shape + Serialize + DeserializeOwned,
    P: Serialize,
    Q: Serialize,
{
    if repeatable_id::<Old, P>(old)? == repeatable_id::<New, Q>(new)? {
        return Ok(());
    }
    let advice = "the new version would add the template again; keep the stored names in it, or \
                  call `freeze_template` with the old type";
    required(STAYS, Err(advice))
}

fn repeatable_id<T: Stored, P: Serialize>(plain: impl Fn() -> P) -> Checked<Option<ReplicaId>> {
    let id = || -> Checked<_> {
        let mut document = device::<T>(0);
        required(FITS, document.fill_template(&plain()))?;
        Ok(document.replica.state().context().replicas().next())
    };
    let first = id()?;
    for _ in 1..RUNS {
        if id()? != first {
            let advice = "each device would add the template again; replace its hash sets and \
                          random values, or call `freeze_template`";
            return required(REPEATS, Err(advice));
        }
    }
    Ok(first)
}
