//! The views of the types that a patch assigns as a whole.

use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::causal::{CausalContext, Dot, DotFun, DotSet, DotStore as _, Edit};
use crate::clock::Timestamp;
use crate::counter::{Counter, ResettableCounter};
use crate::flag::{DisableWinsFlag, EnableWinsFlag};
use crate::register::{MvCell, Register, Siblings};
use crate::set::{AddWinsSet, RemoveWinsSet};
use crate::traits::view::{View, ViewError, each_item, from_json, to_json};

/// Takes the types, their view, the write of a view, and a copy that keeps each value's bytes.
/// A register also tells whether a template's write would show beside a user's.
macro_rules! leaves {
    ($(
        $($name:ident $(<$V:ident: $Bound:ident>)?),+:
        |$this:ident| $read:expr, |$edit:ident, $json:ident| $write:expr, $copy:expr, $competes:expr;
    )*) => {
        $($(impl $(<$V: $Bound + Clone + Debug + Hash + Serialize + DeserializeOwned>)? View for $name $(<$V>)? {
            fn to_json(&self) -> Result<Value, ViewError> {
                let $this = self;
                $read
            }

            fn write_json($edit: &mut Edit<'_, Self>, $json: &Value) -> Result<(), ViewError> {
                $write;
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
    Register<V: Ord>: |this| to_json(&this.get()),
        |edit, json| edit.set(from_json::<V>(json)?),
        if let Some(value) = this.get() { edit.set(value.clone()); },
        Some(|template, document| rank(template) > rank(document));
    Counter, ResettableCounter: |this| Ok(count(this.value())),
        |edit, json| edit.add(from_json(json)?),
        Self::write_json(edit, &this.to_json()?)?, None;
    DotSet: |this| to_json(&!this.is_empty()),
        |edit, json| if from_json(json)? { edit.replace(); },
        if !this.is_empty() { edit.replace(); }, None;
    EnableWinsFlag, DisableWinsFlag: |this| to_json(&this.is_enabled()),
        |edit, json| if from_json(json)? { edit.enable(); },
        if this.is_enabled() { edit.enable(); }, None;
    AddWinsSet<V: Eq>, RemoveWinsSet<V: Ord>: |this| sorted(this.iter()),
        |edit, json| each_element(json, |element| edit.add(element))?,
        this.iter().for_each(|element| edit.add(element.clone())), None;
    DotFun<V: Ord>: |this| sorted(this.values()),
        |edit, json| each_element(json, |element| edit.add(element))?,
        this.values().for_each(|value| edit.add(value.clone())), None;
    MvCell<V: Ord>: |this| sorted(this.values()),
        |edit, json| at_most_one(from_json(json)?, |value| edit.set(value))?,
        at_most_one(this.values().cloned().collect(), |value| edit.set(value))?,
        Some(|_, _| true);
    Siblings<V: Ord>: |this| sorted(this.values()),
        |edit, json| at_most_one(from_json(json)?, |value| _ = edit.put(value, usize::MAX))?,
        at_most_one(this.values().cloned().collect(), |value| _ = edit.put(value, usize::MAX))?,
        Some(|_, _| true);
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
