//! Follows a pointer through a [`RecordJson`](super::RecordJson).

use alloc::format;
use alloc::string::ToString as _;
use alloc::vec::Vec;

use super::node::{Array, Held, Object};
use crate::causal::path::escape;
use crate::json::node::Head;
use crate::json::pointer::{Token, mismatch, out_of_range, parse_index, pointer_of};
use crate::json::{JsonError, Pointer, Step};

/// The most steps from the root to a value. The state then fits into an envelope of each format,
/// with room for enclosing types.
pub(super) const MAX_DEPTH: usize = 32;

/// A step whose key needs no place in its object.
pub(super) type Hop = crate::json::pointer::Hop<()>;

/// The way to a place, and its value unless a write has yet to create it.
pub(super) struct Route<'a> {
    pub(super) hops: Vec<Hop>,
    pub(super) held: Option<Held<'a>>,
    parent: Option<Held<'a>>,
}

impl<'a> Route<'a> {
    /// Follows `pointer`. Only its last step may be missing, and only if that is a key or `-`.
    pub(super) fn new(root: &'a Object, pointer: &Pointer<'_>) -> Result<Self, JsonError> {
        let mut route = Self {
            hops: Vec::new(),
            held: Some(Held::Object(root)),
            parent: None,
        };
        for token in pointer.tokens(MAX_DEPTH)? {
            route.parent = route.held;
            match (token, route.held) {
                (Token::Untyped(name), Some(Held::Array(array))) => route.select(array, name)?,
                (Token::Untyped(key), _) => route.follow_key(key)?,
                (Token::Typed(Step::Key(key)), _) => route.follow_key(key)?,
                (Token::Typed(Step::Index(index)), _) => route.follow_index(*index)?,
                (Token::Typed(Step::Item(id)), _) => {
                    let index = route.array()?.and_then(|array| array.index_of(*id));
                    route.follow_found(index, &id.to_string())?;
                }
            }
        }
        Ok(route)
    }

    /// Returns the route to the array of this item, and the item's index.
    pub(super) fn into_item(mut self) -> Result<(Self, usize), JsonError> {
        if self.held.is_none() || self.hops.is_empty() {
            return Err(self.mismatch(&Head::Array));
        }
        self.held = self.parent.take();
        match self.hops.pop() {
            Some(Hop::Index(index)) => Ok((self, index)),
            _ => Err(self.mismatch(&Head::Array)),
        }
    }

    /// Returns the length of the array at this place.
    pub(super) fn array_len(&self) -> Result<usize, JsonError> {
        Ok(self.array()?.map_or(0, |array| array.len()))
    }

    /// Returns the error for a place that does not hold a value with the head `expected`.
    pub(super) fn mismatch(&self, expected: &Head) -> JsonError {
        mismatch(&self.hops, expected, self.held.map(Held::head))
    }

    fn array(&self) -> Result<Option<&'a Array>, JsonError> {
        match self.held {
            Some(Held::Array(array)) => Ok(array),
            _ => Err(self.mismatch(&Head::Array)),
        }
    }

    /// Follows a token of a JSON Pointer into an array.
    fn select(&mut self, array: Option<&'a Array>, token: &str) -> Result<(), JsonError> {
        if token == "-" {
            self.hops.push(Hop::Append);
            self.held = None;
            return Ok(());
        }
        if let Some(index) = parse_index(token) {
            return self.follow_index(index);
        }
        let Some((field, wanted)) = token.split_once('=') else {
            return Err(self.mismatch(&Head::Object));
        };
        let mut items = array.into_iter().flat_map(|it| it.iter());
        let index = items.position(|item| has_field(item.as_item(), field, wanted));
        self.follow_found(index, &escape(token))
    }

    fn follow_found(&mut self, index: Option<usize>, token: &str) -> Result<(), JsonError> {
        let Some(index) = index else {
            let pointer = format!("{}/{token}", pointer_of(&self.hops));
            return Err(JsonError::NotFound { pointer });
        };
        self.follow_index(index)
    }

    fn follow_index(&mut self, index: usize) -> Result<(), JsonError> {
        let Some(item) = self.array()?.and_then(|array| array.get(index)) else {
            return Err(out_of_range(&self.hops, index, self.array_len()?));
        };
        self.hops.push(Hop::Index(index));
        self.held = Some(item.as_item());
        Ok(())
    }

    fn follow_key(&mut self, key: &str) -> Result<(), JsonError> {
        let Some(Held::Object(object)) = self.held else {
            return Err(self.mismatch(&Head::Object));
        };
        self.held = object.get(key);
        self.hops.push(Hop::Key(key.into(), ()));
        Ok(())
    }
}

fn has_field(item: Held<'_>, field: &str, wanted: &str) -> bool {
    let Held::Object(object) = item else {
        return false;
    };
    match object.get(field) {
        Some(Held::Scalar(Head::String(found))) => **found == *wanted,
        Some(Held::Scalar(Head::Unsigned(found))) => wanted.parse() == Ok(*found),
        Some(Held::Scalar(Head::Negative(found))) => wanted.parse() == Ok(*found),
        _ => false,
    }
}
