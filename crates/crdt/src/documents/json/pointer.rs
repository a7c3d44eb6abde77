//! Addresses of the values in a document.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use smallvec::SmallVec;

use super::node::{Head, Node};
use super::{JsonError, max_depth};
use crate::causal::path::{Path, escape};
use crate::causal::{Dot, Segment};
use crate::collections::sorted_map::Place;

/// The address of a value in a [`RecordJson`](super::RecordJson) or [`OrJson`](super::OrJson) document.
/// Methods convert it from one of these:
///
/// | Argument | Example | Notes |
/// |---|---|---|
/// | a JSON Pointer (RFC 6901) | `"/cards/0/title"` | `""` is the root; write `~1` for `/` and `~0` for `~` in a key; `-` is the end of an array |
/// | a slice of [`Step`]s | `&[Step::Key("cards"), Step::Index(0)]` | needs no escaping, and never treats a key such as `"0"` as an array index |
/// | a [`Path`], or a slice of its segments | a path that a join reported | still names the same array item after the item has moved |
#[derive(Debug, Clone)]
pub struct Pointer<'a>(Result<SmallVec<[Token<'a>; 4]>, JsonError>);

/// One typed step of a [`Pointer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Step<'a> {
    /// A key of an object.
    Key(&'a str),
    /// An index of an array.
    Index(usize),
    /// An item of an array, by the dot that created it, as in [`Segment::Item`].
    Item(Dot),
}

#[derive(Debug, Clone)]
pub(super) enum Token<'a> {
    /// A token of a JSON Pointer: a key in an object, and an index in an array.
    Untyped(Cow<'a, str>),
    Typed(Step<'a>),
}

/// A step that has been checked against a document.
pub(super) enum Hop<P = Result<Place, Place>> {
    /// A key, and the place where it is or belongs in its object.
    Key(Arc<str>, P),
    Index(usize),
    /// A new item at the end of an array.
    Append,
}

/// The way to a place, and the place unless a write has yet to create it.
pub(super) struct Route<'n> {
    pub(super) hops: SmallVec<[Hop; 4]>,
    pub(super) node: Option<&'n Node>,
}

impl<'a> Pointer<'a> {
    /// Returns the tokens, unless the pointer is malformed or has more than `limit` of them.
    pub(super) fn tokens(&self, limit: usize) -> Result<&[Token<'a>], JsonError> {
        let tokens = self.0.as_ref().map_err(Clone::clone)?;
        if tokens.len() > limit {
            return Err(JsonError::TooDeep { limit });
        }
        Ok(tokens)
    }

    /// Returns the existing place that this pointer names.
    pub(super) fn find<'n>(&self, root: &'n Node) -> Option<&'n Node> {
        self.route(root, max_depth(true)).ok()?.node
    }

    /// Follows the pointer from `root`. Missing keys are allowed, and missing items are not.
    pub(super) fn route<'n>(&self, root: &'n Node, limit: usize) -> Result<Route<'n>, JsonError> {
        let tokens = self.tokens(limit)?;
        let mut route = Route {
            hops: SmallVec::new(),
            node: Some(root),
        };
        for token in tokens {
            route.follow(token)?;
        }
        Ok(route)
    }
}

impl<'n> Route<'n> {
    /// Returns the place, which must exist and have the head `expected`.
    pub(super) fn container(&self, expected: &Head) -> Result<&'n Node, JsonError> {
        match self.node {
            Some(node) if node.head() == Some(expected) => Ok(node),
            _ => Err(self.mismatch(expected)),
        }
    }

    /// Returns the error for a place that does not hold a value with the head `expected`.
    pub(super) fn mismatch(&self, expected: &Head) -> JsonError {
        let found = self.node.map(|node| node.head().unwrap_or(&Head::Null));
        mismatch(&self.hops, expected, found)
    }

    fn follow(&mut self, token: &Token<'_>) -> Result<(), JsonError> {
        let is_array = self.node.and_then(Node::head) == Some(&Head::Array);
        let step = match token {
            Token::Typed(step) => *step,
            Token::Untyped(text) if is_array && text == "-" => {
                self.enter(Hop::Append, None);
                return Ok(());
            }
            Token::Untyped(text) => match is_array.then(|| parse_index(text)).flatten() {
                Some(index) => Step::Index(index),
                None => Step::Key(text),
            },
        };
        match step {
            Step::Key(key) => self.follow_key(key),
            Step::Index(index) => self.follow_index(index),
            Step::Item(dot) => {
                let array = self.container(&Head::Array)?.array();
                let index = array.and_then(|array| array.index_of(dot));
                self.follow_index(index.ok_or_else(|| JsonError::NotFound {
                    pointer: format!("{}/{dot}", pointer_of(&self.hops)),
                })?)
            }
        }
    }

    fn follow_key(&mut self, key: &str) -> Result<(), JsonError> {
        if !matches!(self.node.and_then(Node::head), None | Some(Head::Object)) {
            return Err(self.mismatch(&Head::Object));
        }
        let object = self.node.and_then(Node::object);
        match object.map_or(Err((0, 0)), |object| object.find(key)) {
            Ok((at, (held, child))) => self.enter(Hop::Key(Arc::clone(held), Ok(at)), Some(child)),
            Err(at) => self.enter(Hop::Key(key.into(), Err(at)), None),
        }
        Ok(())
    }

    fn follow_index(&mut self, index: usize) -> Result<(), JsonError> {
        let node = self.container(&Head::Array)?;
        let item = node.array().and_then(|array| array.get(index));
        check_index(&self.hops, item.is_some(), index, node.item_count())?;
        self.enter(Hop::Index(index), item);
        Ok(())
    }

    fn enter(&mut self, hop: Hop, node: Option<&'n Node>) {
        self.hops.push(hop);
        self.node = node;
    }
}

/// Returns the error for the place at `hops`, which has the head `found` or does not exist.
pub(super) fn mismatch<P>(hops: &[Hop<P>], expected: &Head, found: Option<&Head>) -> JsonError {
    let pointer = pointer_of(hops);
    let Some(found) = found else {
        return JsonError::NotFound { pointer };
    };
    JsonError::WrongType {
        pointer,
        expected: expected.type_name(),
        found: found.type_name(),
    }
}

/// Returns an out-of-range error with `index` and `len`, unless `is_valid`.
pub(super) fn check_index<P>(
    hops: &[Hop<P>],
    is_valid: bool,
    index: usize,
    len: usize,
) -> Result<(), JsonError> {
    if is_valid {
        return Ok(());
    }
    Err(out_of_range(hops, index, len))
}

pub(super) fn out_of_range<P>(hops: &[Hop<P>], index: usize, len: usize) -> JsonError {
    JsonError::OutOfRange {
        pointer: pointer_of(hops),
        index,
        len,
    }
}

pub(super) fn pointer_of<P>(hops: &[Hop<P>]) -> String {
    let tokens = hops.iter().map(|hop| match hop {
        Hop::Key(key, _) => format!("/{}", escape(key)),
        Hop::Index(index) => format!("/{index}"),
        Hop::Append => "/-".into(),
    });
    tokens.collect()
}

/// RFC 6901 allows no sign and no leading zero.
pub(super) fn parse_index(text: &str) -> Option<usize> {
    let is_plain = text == "0" || !text.starts_with(['0', '+']);
    text.parse().ok().filter(|_| is_plain)
}

fn parse(mut rest: &str) -> Option<SmallVec<[Token<'_>; 4]>> {
    let mut tokens = SmallVec::new();
    while !rest.is_empty() {
        rest = rest.strip_prefix('/')?;
        let end = rest
            .bytes()
            .position(|byte| byte == b'/')
            .unwrap_or(rest.len());
        tokens.push(Token::Untyped(unescape(&rest[..end])?));
        rest = &rest[end..];
    }
    Some(tokens)
}

fn unescape(token: &str) -> Option<Cow<'_, str>> {
    if !token.contains('~') {
        return Some(token.into());
    }
    let is_valid = (token.split('~').skip(1)).all(|rest| rest.starts_with(['0', '1']));
    is_valid.then(|| token.replace("~1", "/").replace("~0", "~").into())
}

impl<'a> From<&'a str> for Pointer<'a> {
    fn from(pointer: &'a str) -> Self {
        Self(parse(pointer).ok_or_else(|| JsonError::InvalidPointer {
            pointer: pointer.into(),
        }))
    }
}

impl<'a> From<&'a String> for Pointer<'a> {
    fn from(pointer: &'a String) -> Self {
        pointer.as_str().into()
    }
}

impl<'a> From<&[Step<'a>]> for Pointer<'a> {
    fn from(steps: &[Step<'a>]) -> Self {
        Self(Ok(steps.iter().copied().map(Token::Typed).collect()))
    }
}

impl<'a, const N: usize> From<&[Step<'a>; N]> for Pointer<'a> {
    fn from(steps: &[Step<'a>; N]) -> Self {
        steps.as_slice().into()
    }
}

impl<'a> From<&'a [Segment]> for Pointer<'a> {
    fn from(segments: &'a [Segment]) -> Self {
        let steps = segments.iter().map(|segment| match segment {
            Segment::Field(name) => Step::Key(name),
            Segment::Key(key) => Step::Key(key),
            Segment::Item(dot) => Step::Item(*dot),
        });
        Self(Ok(steps.map(Token::Typed).collect()))
    }
}

impl<'a> From<&'a Path> for Pointer<'a> {
    fn from(path: &'a Path) -> Self {
        path[..].into()
    }
}
