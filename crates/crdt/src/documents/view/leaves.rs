//! The views of the types that a patch assigns as a whole.

use alloc::collections::BTreeSet;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::causal::{CausalContext, Dot, DotFun, DotSet, DotStore as _, Edit, remove_observed};
use crate::clock::Timestamp;
use crate::counter::{ResettableCounter, TotalWinsCounter};
use crate::flag::{DisableWinsFlag, EnableWinsFlag};
use crate::register::{MvCell, Register, Siblings};
use crate::sequence::matching::{items, patched};
use crate::set::{AddWinsSet, RemoveWinsSet};
use crate::traits::view::{View, ViewError, each_item, from_json, or_default, to_json, write};

/// Implements `View` for groups of types. `copy` keeps each value's bytes. A register that
/// `competes` tells whether a template's write would show beside a user's.
macro_rules! leaves {
    ($($($name:ident $(<$V:ident: $Bound:ident>)?),+ {
        read: |$this:ident| $read:expr,
        write: |$edit:ident, $json:ident| $write:expr,
        change: |$old:pat_param, $new:ident| $change:expr,
        copy: $copy:expr,
        competes: $competes:expr,
    })*) => {
        $($(impl $(<$V: $Bound + Clone + Debug + Hash + Serialize + DeserializeOwned>)? View for $name $(<$V>)? {
            fn to_json(&self) -> Result<Value, ViewError> {
                let $this = self;
                $read
            }

            fn write_json($edit: &mut Edit<'_, Self>, $json: &Value) -> Result<(), ViewError> {
                $write;
                Ok(())
            }

            fn write_changes(
                $edit: &mut Edit<'_, Self>,
                $old: &Value,
                $new: &Value,
            ) -> Result<(), ViewError> {
                $change;
                Ok(())
            }

            fn copy_contents(&self, $edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
                let $this = self;
                $copy;
                Ok(())
            }

            fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
                let competes: Option<fn(&Self, &Self) -> bool> = $competes;
                let is_outranked = competes.is_some_and(|competes| {
                    let is_written = document.dots().any(|dot| !earlier.is_live(dot));
                    let is_cleared = document.is_bottom() && !earlier.is_bottom();
                    is_cleared || (is_written && competes(self, document))
                });
                self.dot_ranges().filter(|_| is_outranked).collect()
            }
        })+)*
    };
}

leaves! {
    Register<V: Ord> {
        read: |this| to_json(&this.get()),
        write: |edit, json| edit.set(from_json::<V>(json)?),
        change: |old, new| match from_json::<Option<V>>(&patched(&edit.to_json()?, old, new)?)? {
            Some(value) => edit.set(value),
            None => edit.clear(),
        },
        copy: if let Some(value) = this.get() { edit.set(value.clone()); },
        competes: Some(|template, document| rank(template) > rank(document)),
    }
    TotalWinsCounter, ResettableCounter {
        read: |this| Ok(count(this.value())),
        write: |edit, json| edit.add(from_json(json)?),
        change: |_, new| edit.add(increment(edit.value(), or_default(new)?)?),
        copy: Self::write_json(edit, &this.to_json()?)?,
        competes: None,
    }
    DotSet {
        read: |this| to_json(&!this.is_empty()),
        write: |edit, json| if from_json(json)? { edit.replace(); },
        change: |_, new| if or_default(new)? { edit.replace(); } else { edit.clear(); },
        copy: if !this.is_empty() { edit.replace(); },
        competes: None,
    }
    EnableWinsFlag, DisableWinsFlag {
        read: |this| to_json(&this.is_enabled()),
        write: |edit, json| if from_json(json)? { edit.enable(); },
        change: |_, new| if or_default(new)? { edit.enable(); } else { edit.disable(); },
        copy: if this.is_enabled() { edit.enable(); },
        competes: None,
    }
    AddWinsSet<V: Eq> {
        read: |this| sorted(this.iter()),
        write: |edit, json| each_element(json, |element| edit.add(element))?,
        change: |old, new| {
            let removed = removed::<V>(old, new, |element| edit.contains(element))?;
            removed.iter().for_each(|element| edit.remove(element));
            edit.extend(only_in(new, old)?);
        },
        copy: edit.extend(this.iter().cloned()),
        competes: None,
    }
    RemoveWinsSet<V: Ord> {
        read: |this| sorted(this.iter()),
        write: |edit, json| each_element(json, |element| edit.add(element))?,
        change: |old, new| {
            let removed = removed::<V>(old, new, |element| edit.contains(element))?;
            removed.into_iter().for_each(|element| edit.remove(element));
            edit.extend(only_in(new, old)?);
        },
        copy: edit.extend(this.iter().cloned()),
        competes: None,
    }
    DotFun<V: Ord> {
        read: |this| sorted(this.values()),
        write: |edit, json| each_element(json, |element| edit.add(element))?,
        change: |old, new| overwrite(edit, old, new)?,
        copy: this.values().for_each(|value| edit.add(value.clone())),
        competes: None,
    }
    MvCell<V: Ord> {
        read: |this| sorted(this.values()),
        write: |edit, json| at_most_one(from_json(json)?, |value| edit.set(value))?,
        change: |old, new| overwrite(edit, old, new)?,
        copy: at_most_one(this.values().cloned().collect(), |value| edit.set(value))?,
        competes: Some(|_, _| true),
    }
    Siblings<V: Ord> {
        read: |this| sorted(this.values()),
        write: |edit, json| at_most_one(from_json(json)?, |value| _ = edit.put(value, usize::MAX))?,
        change: |old, new| overwrite(edit, old, new)?,
        copy: at_most_one(this.values().cloned().collect(), |value| _ = edit.put(value, usize::MAX))?,
        competes: Some(|_, _| true),
    }
}

fn overwrite<T: View>(edit: &mut Edit<'_, T>, old: &Value, new: &Value) -> Result<(), ViewError> {
    let values = patched(&edit.to_json()?, old, new)?;
    remove_observed(edit, &CausalContext::default());
    write(edit, &values)
}

fn increment(from: i128, to: i128) -> Result<i64, ViewError> {
    let amount = to.saturating_sub(from).try_into();
    amount.map_err(|_| ViewError::new("the change of a counter must fit an `i64`"))
}

/// Returns the elements of `set` that `other` lacks.
fn only_in<V: DeserializeOwned>(set: &Value, other: &Value) -> Result<Vec<V>, ViewError> {
    let other = BTreeSet::from_iter(items(other)?.iter().map(Value::to_string));
    let elements = items(set)?
        .iter()
        .filter(|element| !other.contains(&element.to_string()));
    elements.map(from_json).collect()
}

fn removed<V: DeserializeOwned>(
    old: &Value,
    new: &Value,
    contains: impl Fn(&V) -> bool,
) -> Result<Vec<V>, ViewError> {
    let removed = only_in(old, new)?;
    if !removed.iter().all(contains) {
        return Err(ViewError::new(
            "the plain type must keep all fields of a set's elements",
        ));
    }
    Ok(removed)
}

fn rank<V>(register: &Register<V>) -> Option<(Timestamp, Dot)> {
    register
        .writes
        .iter()
        .map(|(dot, (time, _))| (*time, dot))
        .max()
}

/// Returns a count as an integer, or as a float beyond 64 bits. Concurrent increments can reach
/// such a count, which must not make the whole document unreadable.
fn count(value: i128) -> Value {
    serde_json::to_value(value).unwrap_or_else(|_| (value as f64).into())
}

/// Returns an array whose order does not depend on the order of the writes.
fn sorted<'a, V: Serialize + 'a>(values: impl Iterator<Item = &'a V>) -> Result<Value, ViewError> {
    let mut items = values.map(to_json).collect::<Result<Vec<_>, _>>()?;
    items.sort_by_cached_key(|item| (item.as_i64(), item.to_string()));
    Ok(items.into())
}

/// Adds the elements in a fixed order, so that a template gets the same dots from every hash set.
fn each_element<V: DeserializeOwned>(
    json: &Value,
    mut add: impl FnMut(V),
) -> Result<(), ViewError> {
    let mut elements = Vec::new();
    each_item(json, |item| {
        let element = from_json(item)?;
        elements.push((item.to_string(), element));
        Ok(())
    })?;
    elements.sort_by(|a, b| a.0.cmp(&b.0));
    for (_, element) in elements {
        add(element);
    }
    Ok(())
}

fn at_most_one<V>(values: Vec<V>, set: impl FnMut(V)) -> Result<(), ViewError> {
    if values.len() > 1 {
        return Err(ViewError::new(
            "expected at most one value, because one writer creates no conflict",
        ));
    }
    values.into_iter().for_each(set);
    Ok(())
}
