//! The traits that [`Unknown`] needs as a field of a derived struct.

use crate::causal::{Edit, Unknown};
use crate::traits::{Choices, Generate};

impl Generate for Unknown {
    fn generate(_: &mut Edit<'_, Self>, _: &mut Choices) {}
}

/// Writes nothing, because the enclosing struct writes the unknown fields among its own.
#[cfg(feature = "serde")]
impl serde::Serialize for Unknown {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_unit()
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Unknown {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        <()>::deserialize(from).map(|()| Self::default())
    }
}

#[cfg(feature = "postcard")]
impl crate::codec::Shape for Unknown {
    const SHAPE: u32 = crate::codec::shape_of("unknown", &[]);
}

#[cfg(feature = "json")]
mod editing {
    use serde_json::Value;

    use crate::causal::{CausalContext, DotStore as _, Edit, Unknown, remove_observed};
    use crate::traits::undo::{Inverse, Undo, is_untouched, live, reissue, without_copies};
    use crate::traits::view::{View, ViewError};

    impl View for Unknown {
        fn to_json(&self) -> Result<Value, ViewError> {
            Ok(Value::Null)
        }

        fn write_json(_: &mut Edit<'_, Self>, _: &Value) -> Result<(), ViewError> {
            Err(ViewError::new(
                "a field of the type `Unknown` takes no data",
            ))
        }

        fn copy_contents(&self, _: &mut Edit<'_, Self>) -> Result<(), ViewError> {
            self.names().next().map_or(Ok(()), |name| {
                Err(ViewError::new("this version lacks the field; upgrade it").inside(name))
            })
        }
    }

    impl Undo for Unknown {
        fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
            if is_untouched([old, self], dots) {
                return Inverse::default();
            }
            let added = self.live_of(dots);
            let removed = old.unknown_to(&live(old).difference(dots));
            Inverse::new(move |edit: &mut Edit<'_, Self>| {
                remove_observed(edit, &without_copies(&live(&**edit), &added));
                // Another user's undo may have restored some events already.
                let missing = without_copies(&live(&removed), &live(&**edit));
                reissue(
                    edit,
                    removed.unknown_to(&live(&removed).difference(&missing)),
                );
            })
        }

        /// Replaces each changed field as a whole, which keeps the order of its writers.
        fn restore_into(&self, edit: &mut Edit<'_, Self>) {
            let equal = self.fields.iter().filter(|it| edit.fields.contains(it));
            let equal: CausalContext = equal.flat_map(|it| it.live.ranges()).collect();
            remove_observed(edit, &equal);
            reissue(edit, self.unknown_to(&equal));
        }
    }
}
