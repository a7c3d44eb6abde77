//! The mutators of a document. Each checks its arguments first, so that an error changes nothing.

use alloc::sync::Arc;
use core::ops::Range;
use serde_json::Value;

use super::assign::{Hints, Texts, assign, assign_text, check, discard, in_range, keep_present};
use super::node::{Head, NodeEdit, edit_array, edit_object, edit_text, register};
use super::pairing::is_another_record;
use super::pointer::{Hop, Route, check_index};
use super::{JsonError, OrJson, Pointer};
use crate::causal::{DotStore as _, Edit};
use crate::sequence::Text;

impl Edit<'_, OrJson> {
    /// Makes the value at `pointer` equal to `value`, and resolves a conflict at that place.
    ///
    /// Missing keys are created, with objects for missing parents. A pointer that ends in `/-`
    /// appends to an array. Only the parts that differ generate events, so you can read the
    /// document, modify the [`Value`] and write it back without overwriting concurrent changes to
    /// other parts. A [`Text`] that is set to a string remains a `Text`.
    ///
    /// **Arrays.** `set` matches the items of the new array with those of the old one. An object in
    /// an array is a *record*, and its *key* is its field `id` (or else `_id` or `uuid`). An old
    /// and a new item are the same if they have the same key and no other item has that key, or if
    /// their contents are equal. Such an item is updated and moved, and concurrent edits follow it.
    /// An old object, array or text without a match is removed, and a new one without a match is
    /// inserted, so that a concurrent edit never lands in a different record.
    ///
    /// - Two records never match if one of the fields `id`, `_id` and `uuid` is in both, with
    ///   different values.
    /// - An item without a key can match through the keyed records in its nested arrays, as a
    ///   board's column does through its cards. The old and the new item must share at least one
    ///   such record, and must be equal apart from those records. If their sets of records differ,
    ///   the match must also be unambiguous: every other item must differ from them in more than
    ///   its keyed records.
    /// - Any other changed record without a key is replaced. A concurrent edit of it remains as a
    ///   separate item with only that edit, and two concurrent replacements both remain. To merge
    ///   such edits instead, pass the record's key field to [`set_keyed`](Self::set_keyed), or pass
    ///   a `pointer` to the record itself.
    /// - If `pointer` names an array item, that item is updated in place. It is replaced instead if
    ///   it has a key and `value` is an object with a different key or none.
    /// - Items that occur several times are matched in order, and are never moved.
    /// - A number, boolean, plain string or `null` is overwritten by one that takes its place.
    /// - An inserted string, or a string field of an inserted item, is stored as a `Text` if the
    ///   items that this call removes from that array held `Text`s, and no plain strings, there.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer is malformed, leads through a value of another type or past the
    /// end of an array, or if the result would be deeper than [the limit](super::MAX_JSON_DEPTH).
    #[doc(alias("assign", "reconcile"))]
    pub fn set<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        value: &Value,
    ) -> Result<(), JsonError> {
        self.set_keyed(pointer, value, &["id", "_id", "uuid"])
    }

    /// Makes the value at `pointer` equal to `value` like `set`, but uses the fields `keys` to
    /// match the old and new objects in arrays.
    ///
    /// An object's key is the first field in `keys` that the object has and that is not `null`.
    /// This applies to arrays at any depth. If `keys` is empty, items match only if their contents
    /// are equal. `set` uses the keys `id`, `_id` and `uuid`, so pass an empty slice if such a
    /// field is only a row number and does not identify an item.
    ///
    /// ```
    /// # use crdt::{CausalReplica, OrJson, ObjectId, ReplicaId};
    /// # use serde_json::json;
    /// # let replica = |id| CausalReplica::<OrJson>::new(ObjectId(1), ReplicaId(id));
    /// # let mut a = replica(1);
    /// # let mut b = replica(2);
    /// b.join(&a.change(|doc| doc.set("", &json!([{"sku": "tea"}]))))?;
    /// let cart = json!([{"sku": "jam"}, {"sku": "tea", "count": 2}]);
    /// let _ = a.change(|doc| doc.set_keyed("", &cart, &["sku"]));
    /// a.join(&b.change(|doc| doc.set("/0/paid", &json!(true))))?;
    /// assert_eq!(a.get("/1"), Some(json!({"sku": "tea", "count": 2, "paid": true})));
    /// # Ok::<(), crdt::causal::IdentityReused>(())
    /// ```
    ///
    /// # Errors
    /// [`JsonError`] under the same conditions as `set`.
    pub fn set_keyed<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        value: &Value,
        keys: &[&str],
    ) -> Result<(), JsonError> {
        let Route { hops, node } = self.route(&pointer.into())?;
        self.check_value(value, hops.len())?;
        if let (Some(Hop::Index(_)), Some(item)) = (hops.last(), node)
            && is_another_record(item, value, keys)
        {
            let mut texts = Texts::default();
            texts.add(item);
            self.replace_at(&hops, value, Some(&texts));
        } else {
            let hints = Hints { keys, texts: None };
            self.at(&hops, &mut |node| assign(node, value, true, hints));
        }
        Ok(())
    }

    /// Removes the value at `pointer`, if any, and writes `value` there without comparing the two.
    ///
    /// Every array item in `value` is stored as a new item. If `pointer` names an array item, that
    /// item is new too. No concurrent edit reaches a new item. All strings are stored as plain
    /// strings, not as texts.
    ///
    /// Concurrent edits of the old value survive, as they do after `remove`. An edited array item
    /// remains as a separate item that holds only the edit. An edited object field that is not
    /// inside a replaced array item remains under its key in the new object.
    ///
    /// ```
    /// # use crdt::{CausalReplica, OrJson, ObjectId, ReplicaId};
    /// # use serde_json::json;
    /// # let replica = |id| CausalReplica::<OrJson>::new(ObjectId(1), ReplicaId(id));
    /// # let mut a = replica(1);
    /// # let mut b = replica(2);
    /// b.join(&a.change(|doc| doc.set("", &json!([{"name": "tea"}]))))?;
    /// let _ = a.change(|doc| doc.replace("/0", &json!({"name": "jam"})));
    /// a.join(&b.change(|doc| doc.set("/0/paid", &json!(true))))?;
    /// assert_eq!(a.to_value(), json!([{"name": "jam"}, {"paid": true}]));
    /// # Ok::<(), crdt::causal::IdentityReused>(())
    /// ```
    ///
    /// # Errors
    /// [`JsonError`] under the same conditions as `set`.
    pub fn replace<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        value: &Value,
    ) -> Result<(), JsonError> {
        let hops = self.route(&pointer.into())?.hops;
        self.check_value(value, hops.len())?;
        self.replace_at(&hops, value, None);
        Ok(())
    }

    /// Makes the value at `pointer` a [`Text`] with the contents `text`, so that concurrent edits
    /// of the string merge.
    ///
    /// Let one replica create the text. If two do so concurrently, it contains both strings.
    ///
    /// # Errors
    /// [`JsonError`] under the same conditions as `set`.
    pub fn set_text<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        text: &str,
    ) -> Result<(), JsonError> {
        let hops = self.route(&pointer.into())?.hops;
        self.at(&hops, &mut |node| assign_text(node, text, true));
        Ok(())
    }

    /// Removes the key or the item at `pointer`. Removing the root makes the document read as
    /// `null`.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer is malformed or names no value.
    pub fn remove<'a>(&mut self, pointer: impl Into<Pointer<'a>>) -> Result<(), JsonError> {
        let route = self.route(&pointer.into())?;
        route.node.ok_or_else(|| route.mismatch(&Head::Null))?;
        let mut hops = route.hops;
        let last = hops.pop();
        self.at(&hops, &mut |parent| match &last {
            Some(Hop::Key(key, _)) => {
                keep_present(parent);
                edit_object(parent, |object| object.remove(key));
            }
            Some(Hop::Index(index)) => {
                keep_present(parent);
                edit_array(parent, |array| in_range(array.remove(*index)));
            }
            _ => discard(parent, true),
        });
        Ok(())
    }

    /// Inserts `value` into the array at `pointer`, so that it has the index `index`.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer names no array, `index` is greater than the array's length, or
    /// the result would be deeper than [the limit](super::MAX_JSON_DEPTH).
    pub fn insert<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        index: usize,
        value: &Value,
    ) -> Result<(), JsonError> {
        self.insert_item(&pointer.into(), Some(index), value)
    }

    /// Appends `value` to the array at `pointer`.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer names no array, or the result would be deeper than
    /// [the limit](super::MAX_JSON_DEPTH).
    pub fn push<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        value: &Value,
    ) -> Result<(), JsonError> {
        self.insert_item(&pointer.into(), None, value)
    }

    /// Moves the item at index `from` of the array at `pointer`, so that it has the index `to`.
    /// Concurrent changes to the item follow it.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer names no array, or an index is not less than its length.
    pub fn move_item<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        from: usize,
        to: usize,
    ) -> Result<(), JsonError> {
        let route = self.route(&pointer.into())?;
        let len = route.container(&Head::Array)?.item_count();
        check_index(&route.hops, from.max(to) < len, from.max(to), len)?;
        let hops = route.hops;
        self.at(&hops, &mut |node| {
            edit_array(node, |array| in_range(array.move_item(from, to)));
        });
        Ok(())
    }

    /// Replaces the characters in `range` of the text at `pointer` with `inserted`. Positions count
    /// Unicode scalar values.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer names no text made by `set_text`, or the range is reversed or
    /// ends past the text.
    pub fn splice<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        range: Range<usize>,
        inserted: &str,
    ) -> Result<(), JsonError> {
        let route = self.route(&pointer.into())?;
        let len = route.container(&Head::Text)?.text().map_or(0, Text::len);
        let Range { start, end } = range;
        if end < start {
            return Err(JsonError::ReversedRange { start, end });
        }
        check_index(&route.hops, end <= len, end, len)?;
        let hops = route.hops;
        self.at(&hops, &mut |node| {
            keep_present(node);
            edit_text(node, |text| in_range(text.splice(start..end, inserted)));
        });
        Ok(())
    }

    fn insert_item(
        &mut self,
        pointer: &Pointer<'_>,
        index: Option<usize>,
        value: &Value,
    ) -> Result<(), JsonError> {
        let route = self.route(pointer)?;
        let len = route.container(&Head::Array)?.item_count();
        let index = index.unwrap_or(len);
        check_index(&route.hops, index <= len, index, len)?;
        let hops = route.hops;
        self.check_value(value, hops.len() + 1)?;
        self.at(&hops, &mut |node| {
            edit_array(node, |array| {
                in_range(array.insert(index, |item| assign(item, value, false, Hints::default())));
            });
        });
        Ok(())
    }

    fn max_depth(&self) -> usize {
        super::max_depth(self.is_in_document())
    }

    fn route(&self, pointer: &Pointer<'_>) -> Result<Route<'_>, JsonError> {
        pointer.route(&self.root, self.max_depth())
    }

    /// Checks that `value` can be stored `steps` steps from the root.
    fn check_value(&self, value: &Value, steps: usize) -> Result<(), JsonError> {
        let limit = self.max_depth();
        match limit.checked_sub(steps).map(|levels| check(value, levels)) {
            None | Some(Err(JsonError::TooDeep { .. })) => Err(JsonError::TooDeep { limit }),
            Some(result) => result,
        }
    }

    fn replace_at(&mut self, hops: &[Hop], value: &Value, texts: Option<&Texts>) {
        let mut write = |node: &mut NodeEdit<'_>| {
            discard(node, true);
            assign(node, value, true, Hints { keys: &[], texts });
        };
        let [parent @ .., Hop::Index(index)] = hops else {
            return self.at(hops, &mut write);
        };
        self.at(parent, &mut |node| {
            edit_array(node, |array| {
                in_range(array.remove(*index));
                in_range(array.insert(*index, write));
            });
        });
    }

    fn at(&mut self, hops: &[Hop], change: &mut dyn FnMut(&mut NodeEdit<'_>)) {
        descend(&mut self.project(|it| &mut it.root), hops, change);
    }
}

/// Applies `change` to the place that `hops` lead to, and creates the objects on the way.
fn descend(node: &mut NodeEdit<'_>, hops: &[Hop], change: &mut dyn FnMut(&mut NodeEdit<'_>)) {
    let Some((hop, rest)) = hops.split_first() else {
        return change(node);
    };
    let inner = |child: &mut NodeEdit<'_>| descend(child, rest, change);
    match hop {
        Hop::Key(key, at) => {
            if node.is_bottom() {
                register(node).set(Head::Object);
            }
            edit_object(node, |object| object.update_at(*at, Arc::clone(key), inner));
        }
        Hop::Index(index) => edit_array(node, |array| in_range(array.update(*index, inner))),
        Hop::Append => edit_array(node, |array| in_range(array.insert(array.len(), inner))),
    }
}
