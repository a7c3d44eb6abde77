//! The traits that [`Unknown`] needs as a field of a derived struct.

use crate::causal::{Edit, Unknown};
use crate::traits::{Choices, Generate};

impl Generate for Unknown {
    fn generate(_: &mut Edit<'_, Self>, _: &mut Choices) {}
}

/// Writes nothing, because the enclosing struct writes the unknown fields among its own.
impl serde::Serialize for Unknown {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_unit()
    }
}

impl<'de> serde::Deserialize<'de> for Unknown {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        <()>::deserialize(from).map(|()| Self::default())
    }
}

impl crate::codec::Shape for Unknown {
    const SHAPE: u32 = crate::codec::shape_of("unknown", &[]);
    // A decoder does not look into the fragments.
    const ALWAYS_DECODES: bool = true;
    const IS_PLAIN_DATA: bool = false;
}

#[cfg(feature = "json")]
mod editing {
    use alloc::collections::BTreeSet;
    use serde_json::Value;

    use crate::causal::unknown::Key;
    use crate::causal::{CausalContext, DotStore as _, Edit, Unknown, remove_observed};
    use crate::collections::sort::collect_tree;
    use crate::lattice::Lattice as _;
    use crate::traits::undo::{
        Inverse, Undo, is_untouched, live, missing_from, reissue, without_copies,
    };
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
        /// Reverts only the fields that still have all events that the undo step left in them. If a
        /// later edit has replaced such an event, that edit may be an overwrite, and restoring the
        /// old events would conflict with it.
        fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
            let touched = old
                .fields
                .iter()
                .chain(&self.fields)
                .filter(|field| field.live.intersects(dots));
            let keys: BTreeSet<&Key> = collect_tree(touched.map(|field| &field.key));
            let inverse_of_field = |key: &Key| {
                let left = self.events_in(key);
                let dots = old.events_in(key).joined(&left).intersection(dots);
                let key = key.clone();
                self.reversal(old, &dots)
                    .nested(move |reversal, edit: &mut Edit<'_, Self>| {
                        let now = edit.events_in(&key);
                        if without_copies(&left, &now).is_empty()
                            && left.is_empty() == now.is_empty()
                        {
                            reversal.apply(edit);
                        }
                    })
            };
            keys.into_iter().map(inverse_of_field).collect()
        }

        fn inverse_of_creation(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
            self.reversal(old, dots)
        }

        fn inverse_of_removal(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
            self.reversal(old, dots)
        }

        /// Replaces each changed field as a whole, which keeps the order of its writers.
        fn restore_into(&self, edit: &mut Edit<'_, Self>) {
            let equal = self.fields.iter().filter(|it| edit.fields.contains(it));
            let equal: CausalContext = equal.flat_map(|it| it.live.ranges()).collect();
            remove_observed(edit, &equal);
            reissue(edit, self.unknown_to(&equal));
        }
    }

    impl Unknown {
        fn events_in(&self, key: &Key) -> CausalContext {
            let field = self.fields.iter().find(|field| field.key == *key);
            field.map(|field| field.live.clone()).unwrap_or_default()
        }

        fn reversal(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
            if is_untouched([old, self], dots) {
                return Inverse::default();
            }
            let added = self.live_of(dots);
            let removed = old.unknown_to(&live(old).difference(dots));
            Inverse::new(move |edit: &mut Edit<'_, Self>| {
                remove_observed(edit, &without_copies(&live(&**edit), &added));
                // Another user's undo may have restored some events already.
                reissue(edit, missing_from(&**edit, &removed));
            })
        }
    }
}
