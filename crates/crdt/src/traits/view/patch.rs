//! Changes to a view.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use serde_json::{Map, Value};

use super::{View, ViewError};
use crate::causal::path::{Path, escape};
use crate::causal::{Dot, Segment};
use crate::traits::Unit;

/// One change to the view of a document. An [`Observer`](crate::view::Observer) produces patches.
///
/// Apply patches in order: the positions in each refer to the result of those before it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Patch {
    /// The path of the changed value. It identifies list items by their IDs.
    pub path: Path,
    /// The location of the changed value, as a JSON Pointer into the document's JSON view. It
    /// identifies list items by their indices.
    ///
    /// JSON Pointer escapes `~`, so a tree node's ID can be spelled differently here than in the
    /// view. Use `path` to get the ID of a node.
    pub pointer: String,
    /// The change.
    pub action: Action,
    pub(crate) unit: Unit,
}

/// The change that a [`Patch`] makes to its value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Replaces the value, or adds it to its map. The value can be a whole record or list.
    Set(Value),
    /// Removes the value from its map.
    Remove,
    /// Replaces a part of a text. In a rich text, the new characters have no formats until a
    /// [`Format`](Self::Format) follows.
    #[non_exhaustive]
    Splice {
        /// The removed characters, in the observer's [`Unit`].
        range: Range<usize>,
        /// The inserted text.
        text: String,
    },
    /// Changes the formats of a part of a [`RichText`](crate::RichText). A plain-text buffer can
    /// ignore this action.
    ///
    /// For a Quill editor, observe in [`Unit::Utf16`] and apply the patches of one call together:
    ///
    /// ```js
    /// function toDelta({ range: { start, end }, text, attributes, embed }) {
    ///   const delta = new Delta().retain(start), content = text ?? embed;
    ///   if (content == null) return delta.retain(end - start, attributes);
    ///   return delta.insert(content, attributes).delete(end - start);
    /// }
    /// quill.updateContents(actions.map(toDelta).reduce((a, b) => a.compose(b), new Delta()));
    /// ```
    #[non_exhaustive]
    Format {
        /// The range whose formats change, in the observer's [`Unit`].
        range: Range<usize>,
        /// The formats that change. The value `null` removes a format.
        attributes: Map<String, Value>,
        /// The embedded object, such as an image, that replaces the range. If this is `Some`, the
        /// range covers one unformatted placeholder character, U+FFFC.
        embed: Option<Value>,
    },
    /// Inserts an item into a list.
    #[non_exhaustive]
    InsertItem {
        /// The index of the new item.
        index: usize,
        /// The ID of the item.
        id: Dot,
        /// The view of the item.
        value: Value,
    },
    /// Removes an item from a list.
    #[non_exhaustive]
    RemoveItem {
        /// The index of the item.
        index: usize,
        /// The ID of the item.
        id: Dot,
    },
    /// Moves an item within a list.
    #[non_exhaustive]
    MoveItem {
        /// The index of the item before the move.
        from: usize,
        /// The index of the item after the move.
        to: usize,
        /// The ID of the item.
        id: Dot,
    },
    /// Inserts a node without children into a tree.
    #[non_exhaustive]
    InsertNode {
        /// The ID of the node.
        id: Dot,
        /// The parent of the node, and the node's index among its siblings.
        to: (Option<Dot>, usize),
        /// The view of the node's value.
        value: Value,
    },
    /// Removes a node from a tree. Earlier patches have removed or moved its children.
    #[non_exhaustive]
    RemoveNode {
        /// The ID of the node.
        id: Dot,
        /// The parent of the node, and the node's index among its siblings.
        from: (Option<Dot>, usize),
    },
    /// Moves a node of a tree, with its subtree.
    #[non_exhaustive]
    MoveNode {
        /// The ID of the node.
        id: Dot,
        /// The parent and the index of the node before the move.
        from: (Option<Dot>, usize),
        /// The parent and the index of the node after the move.
        to: (Option<Dot>, usize),
    },
}

/// Collects the patches of [`View::diff`].
#[derive(Debug)]
pub struct Patches {
    pub(crate) unit: Unit,
    /// Without places, the patches show only whether the view has changed.
    pub(crate) has_places: bool,
    path: Path,
    pointer: String,
    pub(crate) found: Vec<Patch>,
}

impl Patches {
    pub(crate) fn new(unit: Unit) -> Self {
        Self {
            unit,
            has_places: true,
            path: Path::default(),
            pointer: String::new(),
            found: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, action: Action) {
        self.found.push(Patch {
            path: self.path.clone(),
            pointer: self.pointer.clone(),
            action,
            unit: self.unit,
        });
    }

    /// Records a change without describing it, for a caller that wants no places.
    pub(crate) fn push_any(&mut self) {
        self.push(Action::Remove);
    }

    pub(crate) fn set(&mut self, new: &impl View) -> Result<(), ViewError> {
        self.push(Action::Set(new.to_json()?));
        Ok(())
    }

    pub(crate) fn set_if_changed<T: View>(&mut self, old: &T, new: &T) -> Result<(), ViewError> {
        let value = new.to_json()?;
        if old.to_json().as_ref() != Ok(&value) {
            self.push(Action::Set(value));
        }
        Ok(())
    }

    /// Calls `diff` with `segment` appended to the path, and `name` to the pointer.
    pub(crate) fn enter(
        &mut self,
        segment: Segment,
        name: &str,
        diff: impl FnOnce(&mut Self) -> Result<(), ViewError>,
    ) -> Result<(), ViewError> {
        self.enter_all(segment, &[name], diff)
    }

    /// Calls `diff` with `segment` appended to the path, and all of `names` to the pointer.
    pub(crate) fn enter_all(
        &mut self,
        segment: Segment,
        names: &[&str],
        diff: impl FnOnce(&mut Self) -> Result<(), ViewError>,
    ) -> Result<(), ViewError> {
        let len = self.pointer.len();
        self.descend(segment, names);
        let result = diff(self);
        self.ascend(len, names, result)
    }

    fn descend(&mut self, segment: Segment, names: &[&str]) {
        if !self.has_places {
            return;
        }
        self.path.0.push(segment);
        for name in names {
            self.pointer.push('/');
            if name.bytes().any(|byte| matches!(byte, b'~' | b'/')) {
                self.pointer.push_str(&escape(name));
            } else {
                self.pointer.push_str(name);
            }
        }
    }

    fn ascend(
        &mut self,
        pointer_len: usize,
        names: &[&str],
        result: Result<(), ViewError>,
    ) -> Result<(), ViewError> {
        self.path.0.pop();
        self.pointer.truncate(pointer_len);
        result.map_err(|error| names.iter().rfold(error, ViewError::inside))
    }

    /// Enters a field. The only field of a variant has the name `""`, and adds no segment.
    pub(crate) fn enter_field(
        &mut self,
        name: &'static str,
        diff: impl FnOnce(&mut Self) -> Result<(), ViewError>,
    ) -> Result<(), ViewError> {
        match name {
            "" => diff(self),
            _ => self.enter(Segment::Field(name), name, diff),
        }
    }
}
