//! The views of maps, optional values and pairs.

use alloc::string::{String, ToString as _};
use core::fmt::{Debug, Display};
use core::hash::Hash;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::causal::{CausalContext, Crdt, DotStore as _, Edit, Segment};
use crate::codec::cbor::json::key_name;
use crate::lattice::Lattice as _;
use crate::map::{DotMap, Optional, RecordMap};
use crate::sequence::matching::is_replaced;
use crate::traits::view::{Action, Patches, View, ViewError};
use crate::traits::view::{changed_entries, or_default, write_changes};
use crate::traits::view::{each_entry, from_json, outranked, to_json, write};

impl<K, T: View> View for DotMap<K, T>
where
    K: Clone + Ord + Debug + Display + Hash + Serialize + DeserializeOwned,
{
    fn to_json(&self) -> Result<Value, ViewError> {
        object(self.iter())
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        each_entry(json, |name, json| {
            edit.update(key(name)?, |it| write(it, json))
        })
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        self.iter()
            .try_for_each(|(key, value)| edit.update(key.clone(), |it| value.copy_contents(it)))
    }

    fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
        let mut events = CausalContext::default();
        for (key, value) in self {
            events.join(&outranked(
                Some(value),
                [document, earlier].map(|map| map.get(key)),
            ));
        }
        events
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        self.diff_present(old, |_| true, dots, patches)
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        changed_entries(old, new, |name, old, new| {
            let key: K = key(name)?;
            if is_removed(edit.get(&key), old, new)? {
                edit.remove(&key);
            }
            match new {
                None => {}
                Some(new) if edit.contains_key(&key) => {
                    edit.update(key, |value| write_changes(value, old, new))?;
                }
                Some(new) => {
                    edit.update(key.clone(), |value| write(value, new))?;
                    if !edit.contains_key(&key) {
                        return Err(ViewError::new(
                            "an `OrMap` cannot add an empty value; use a `RecordMap`",
                        ));
                    }
                }
            }
            Ok(())
        })
    }
}

impl<K, T: View> View for RecordMap<K, T>
where
    K: Clone + Ord + Debug + Display + Hash + Serialize + DeserializeOwned,
{
    fn to_json(&self) -> Result<Value, ViewError> {
        object(self.iter())
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        each_entry(json, |name, json| {
            edit.update(key(name)?, |it| write(it, json))
        })
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        self.iter()
            .try_for_each(|(key, value)| edit.update(key.clone(), |it| value.copy_contents(it)))
    }

    fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
        self.entries
            .outranked_by(&document.entries, &earlier.entries)
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        let entries = &self.entries;
        entries.diff_present(&old.entries, |it| it.get().is_some(), dots, patches)
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        changed_entries(old, new, |name, old, new| {
            let key: K = key(name)?;
            if is_removed(edit.get(&key), old, new)? {
                edit.remove(&key);
            }
            match new {
                None => {}
                Some(new) if edit.contains_key(&key) => {
                    edit.update(key, |value| write_changes(value, old, new))?;
                }
                Some(new) => edit.update(key, |value| write(value, new))?,
            }
            Ok(())
        })
    }
}

impl<T: View> View for Optional<T> {
    fn to_json(&self) -> Result<Value, ViewError> {
        self.get().map_or(Ok(Value::Null), T::to_json)
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        edit.update(|value| write(value, json))
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        self.get()
            .map_or(Ok(()), |value| edit.update(|it| value.copy_contents(it)))
    }

    fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
        self.outranked_creation(document)
            .unwrap_or_else(|| outranked(self.get(), [document.get(), earlier.get()]))
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        match (old.current(), self.current()) {
            (None, None) => Ok(()),
            (Some((before, old)), Some((now, new))) if before == now => {
                new.diff(old, dots, patches)
            }
            _ => patches.set(self),
        }
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        if new.is_null() || is_replaced(&edit.to_json()?, old, new)? {
            edit.remove();
        }
        match edit.get() {
            Some(_) => edit.update(|value| T::write_changes(value, old, new)),
            None => write(edit, new),
        }
    }
}

impl<A: View, B: View> View for (A, B) {
    fn to_json(&self) -> Result<Value, ViewError> {
        let first = self.0.to_json().map_err(|error| error.inside(0))?;
        let second = self.1.to_json().map_err(|error| error.inside(1))?;
        Ok(Value::from_iter([first, second]))
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        let [first, second]: [Value; 2] = from_json(json)?;
        write(&mut edit.first(), &first).map_err(|it| it.inside(0))?;
        write(&mut edit.second(), &second).map_err(|it| it.inside(1))
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        self.0.copy_contents(&mut edit.first())?;
        self.1.copy_contents(&mut edit.second())
    }

    fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
        let first = self.0.outranked_by(&document.0, &earlier.0);
        first.joined(&self.1.outranked_by(&document.1, &earlier.1))
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        patches.enter_field("0", |patches| self.0.diff(&old.0, dots, patches))?;
        patches.enter_field("1", |patches| self.1.diff(&old.1, dots, patches))
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        let [first, second]: [Value; 2] = or_default(new)?;
        write_changes(&mut edit.first(), &old[0], &first).map_err(|error| error.inside(0))?;
        write_changes(&mut edit.second(), &old[1], &second).map_err(|error| error.inside(1))
    }
}

impl<T: Crdt> Optional<T> {
    /// Returns the creation of this template's value, if a user has removed or replaced the value
    /// in `document`. The template's content stays hidden there, and appears after an undo.
    pub(crate) fn outranked_creation(&self, document: &Self) -> Option<CausalContext> {
        let (generation, _) = self.current()?;
        let (markers, _) = self.store.get(&generation)?;
        let is_current = document
            .current()
            .is_some_and(|(current, _)| current == generation);
        (!is_current && !document.is_bottom()).then(|| markers.dot_ranges().collect())
    }
}

impl<K: Clone + Ord + Debug + Display + Hash + Serialize, T: View> DotMap<K, T> {
    /// Records the patches of a map whose view has only the values that `is_present` accepts.
    pub(crate) fn diff_present(
        &self,
        old: &Self,
        is_present: fn(&T) -> bool,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        for (key, values) in self.changed_since(old, dots) {
            let values = values.map(|value| value.filter(|value| is_present(value)));
            patches.enter(Segment::Key(key.to_string()), &name(key)?, |patches| {
                match values {
                    [Some(old), Some(new)] => new.diff(old, dots, patches)?,
                    [None, Some(new)] => patches.set(new)?,
                    [Some(_), None] => patches.push(Action::Remove),
                    [None, None] => {}
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}

fn object<'a, K: Serialize + 'a, T: View + 'a>(
    entries: impl Iterator<Item = (&'a K, &'a T)>,
) -> Result<Value, ViewError> {
    let entry = |(key, value): (&K, &T)| {
        let name = name(key)?;
        let value = value.to_json().map_err(|error| error.inside(&name))?;
        Ok((name, value))
    };
    entries.map(entry).collect()
}

fn name(key: &impl Serialize) -> Result<String, ViewError> {
    to_json(key).map(key_name)
}

fn key<K: DeserializeOwned>(name: &str) -> Result<K, ViewError> {
    let parsed = || {
        let plain = serde_json::from_str(name).ok();
        plain.or_else(|| from_json(&name.parse().ok()?).ok())
    };
    from_json(&name.into()).or_else(|error| parsed().ok_or(error))
}

/// Returns whether a plain change removes the entry `held`, or puts another record in its place.
fn is_removed(
    held: Option<&impl View>,
    old: &Value,
    new: Option<&Value>,
) -> Result<bool, ViewError> {
    match (held, new) {
        (Some(held), Some(new)) => is_replaced(&held.to_json()?, old, new),
        _ => Ok(new.is_none()),
    }
}
