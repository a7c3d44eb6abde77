//! Envelopes of recursive types.

use crdt::causal::{Dot, DotSet, DotStore, Knows};
use crdt::encoding::{
    EnvelopeError, Enveloped, MAX_ENVELOPE_DEPTH, Shape, decode, encode, shape_of,
};
use crdt::lattice::Max;
use crdt::{Causal, OrMap};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;

const TOO_DEEP: EnvelopeError = EnvelopeError::TooDeep { limit: 128 };

thread_local! {
    /// The number of calls of [`Folder::dots`].
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

/// A store as a user writes it, with only the required methods.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Folder(OrMap<u8, Folder>, DotSet);

impl DotStore for Folder {
    fn is_bottom(&self) -> bool {
        self.0.is_bottom() && self.1.is_bottom()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        VISITS.set(VISITS.get() + 1);
        Box::new(self.0.dots().chain(self.1.dots())) as Box<dyn Iterator<Item = Dot>>
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        self.0.join(mine, &other.0, theirs) | self.1.join(mine, &other.1, theirs)
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        Self(self.0.unknown_to(known), self.1.unknown_to(known))
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.0.conflict(&other.0).or(self.1.conflict(&other.1))
    }
}

impl Shape for Folder {
    const SHAPE: u32 = shape_of("folder", &[]);
}

impl Enveloped for Folder {
    const KIND: u16 = 0x8000;
}

/// Returns an envelope of format version 2, which needs no checksum.
fn envelope<T: Enveloped>(payload: &[u8]) -> Vec<u8> {
    let kind = T::KIND.to_le_bytes();
    let shape = T::SHAPE.to_le_bytes();
    [b"CRDT\x02".as_slice(), &kind, &shape, payload].concat()
}

/// Decodes `levels` nested maps with one event in the innermost folder.
fn folders(levels: usize) -> Result<Causal<Folder>, EnvelopeError> {
    let open = [1, 7].repeat(levels - 1);
    let close = [0].repeat(levels - 1);
    let innermost = [0, 1, 1, 1];
    let context = [1, 1, 1, 0, 0];
    let payload = [open.as_slice(), &innermost, &close, &context].concat();
    decode(&envelope::<Causal<Folder>>(&payload), usize::MAX)
}

/// Tests run on threads with 2 MiB of stack.
#[test]
fn nested_maps_at_the_limit_round_trip() {
    let deepest = folders(MAX_ENVELOPE_DEPTH).expect("within the limit");
    let bytes = encode(&deepest).expect("within the limit");
    assert!(decode(&bytes, usize::MAX) == Ok(deepest));
}

#[test]
fn nested_maps_beyond_the_limit_are_refused_before_any_store_is_visited() {
    VISITS.set(0);
    for levels in [MAX_ENVELOPE_DEPTH + 1, 1_000, 3_000, 100_000] {
        assert_eq!(folders(levels).err(), Some(TOO_DEEP), "{levels}");
    }
    assert_eq!(VISITS.get(), 0);
}

/// A value that can recurse through each kind of container.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Tree {
    Leaf,
    Newtype(Box<Self>),
    Tuple(u8, Box<Self>),
    Struct { inner: Box<Self> },
    List(Vec<Self>),
    Value(BTreeMap<u8, Self>),
    Key(BTreeMap<Self, u8>),
    Optional(Link),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Link(Option<Box<Tree>>);

impl Shape for Tree {
    const SHAPE: u32 = shape_of("tree", &[]);
}

#[test]
fn encode_and_decode_agree_on_the_limit_for_every_container() {
    type Wrap = fn(Tree) -> Tree;
    let containers: [(usize, Wrap); 7] = [
        (1, |tree| Tree::Newtype(tree.into())),
        (1, |tree| Tree::Tuple(1, tree.into())),
        (1, |tree| Tree::Struct { inner: tree.into() }),
        (2, |tree| Tree::List(vec![tree])),
        (2, |tree| Tree::Value([(1, tree)].into())),
        (2, |tree| Tree::Key([(tree, 1)].into())),
        (2, |tree| Tree::Optional(Link(Some(tree.into())))),
    ];
    for (levels, wrap) in containers {
        // `Max` takes one level itself.
        let fitting = (MAX_ENVELOPE_DEPTH - 1) / levels;
        for (count, expected) in [(fitting, None), (fitting + 1, Some(TOO_DEEP))] {
            let value = Max::of((0..count).fold(Tree::Leaf, |tree, _| wrap(tree)));
            assert_eq!(encode(&value).err(), expected, "{:?}", wrap(Tree::Leaf));
            let payload = postcard::to_stdvec(&value).expect("postcard has no limit");
            let decoded = decode(&envelope::<Max<Tree>>(&payload), usize::MAX);
            assert_eq!(decoded, expected.map_or(Ok(value), Err));
        }
    }
}
