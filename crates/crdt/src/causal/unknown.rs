//! The fields that a later version of a struct has added.
//!
//! **Invariant.** Each live dot of a field belongs to exactly one of its fragments, and each
//! fragment has a live dot. A fragment's bytes may also hold events that are no longer live.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};

use super::contents::debug_with_contents;
use super::search::has_any;
use super::{CausalContext, Cell, Crdt, Dot, DotRange, DotStore, Knows, Paths};
use crate::clock::Timestamp;
use crate::codec::InvalidBytes;
use crate::lattice::Lattice as _;

/// The first character of the stored name of an added field or variant. No other name contains it.
#[cfg(all(feature = "derive", feature = "serde"))]
pub(crate) const ADDED: char = ':';

/// Keeps the fields that later versions of a struct add with `#[crdt(added)]`.
///
/// Give each struct with `#[derive(Crdt)]` one field of this type, from its first release on. An
/// older app then receives, edits, saves and relays a document with newer fields, and loses none of
/// them. They are removed with their struct, and return with an undo. An enum needs no such field.
///
/// ```
/// use crdt::{TotalWinsCounter, Crdt, Doc, Text, Unknown};
///
/// #[derive(Crdt)]
/// #[crdt(rename = "Card")]
/// struct OldCard {
///     title: Text,
///     rest: Unknown,
/// }
///
/// #[derive(Crdt)]
/// struct Card {
///     title: Text,
///     #[crdt(added)]
///     votes: TotalWinsCounter,
///     rest: Unknown,
/// }
///
/// let mut new = Doc::<Card>::new()?;
/// new.change(|card| card.votes().add(3));
/// let mut old = Doc::<OldCard>::open(&new.save()?)?;
/// old.change(|card| card.title().push_str("Tea"));
/// assert!(old.rest.names().eq(["votes"]));
/// assert_eq!(Doc::<Card>::open(&old.save()?)?.votes.value(), 3);
/// # Ok::<(), crdt::document::DocumentError>(())
/// ```
///
/// The field is no part of the view, and adds no bytes while it is empty. `laws::check_upgrade`
/// tests two versions of a type.
///
/// **Cost.** An older app cannot merge the edits of an unknown field, so it keeps the bytes of each
/// until a sync server, or a file from a newer app, brings the whole field. Until then, deleted
/// content can stay in those bytes, and equal copies can be saved differently.
#[doc(alias("schema evolution", "forward compatibility", "added"))]
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Unknown {
    /// Sorted by key. No field is empty.
    pub(crate) fields: Vec<Field>,
}

debug_with_contents!(Unknown, fields, |this, f| {
    f.debug_list().entries(this.names()).finish()
});

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key {
    /// The stored name, with its leading colon.
    pub(crate) name: Arc<str>,
    pub(crate) shape: Option<u32>,
}

/// Two fields are equal if they have the same events, in whichever fragments.
#[derive(Clone, Eq)]
pub(crate) struct Field {
    pub(crate) key: Key,
    pub(crate) live: CausalContext,
    pub(crate) fragments: Vec<Fragment>,
}

/// Some events of an added field. The serialised form is frozen.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Fragment<Live = CausalContext, Bytes = Arc<[u8]>> {
    /// The offset by which the events were [reissued](DotStore::reissued), or 0.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub(crate) offset: u64,
    /// The dots of the live events, after that offset. A decoder drops the other events.
    pub(crate) live: Live,
    /// The dots of those other events, which may be live in a receiver.
    pub(crate) unlisted: CausalContext,
    /// A value of the field's type in the compact format, with tables of its own.
    pub(crate) bytes: Bytes,
}

impl Unknown {
    /// Iterates over the stored names of the unknown fields that have data, for example to ask the
    /// user to upgrade.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|field| &field.key.name[1..])
    }

    pub(crate) fn sort(&mut self) {
        self.fields.sort_by(|a, b| a.key.cmp(&b.key));
    }

    fn position(&self, key: &Key) -> Option<usize> {
        self.fields.binary_search_by(|it| it.key.cmp(key)).ok()
    }

    /// Returns those of `dots` that are not live in the field `key`.
    fn outside(&self, key: &Key, dots: CausalContext) -> CausalContext {
        match self.position(key) {
            Some(index) => dots.difference(&self.fields[index].live),
            None => dots,
        }
    }
}

impl Field {
    /// Returns the events `live`, which must be live in this field, unless there are none.
    fn only(&self, live: &CausalContext) -> Option<Self> {
        if live.is_empty() {
            return None;
        }
        let mut field = self.clone();
        field.remove(&self.live.difference(live));
        Some(field)
    }

    /// Adds new events. Their largest fragment replaces the fragments whose events it also holds.
    fn add(&mut self, mut new: Self) {
        let largest = new.fragments.iter_mut().max_by_key(|it| it.bytes.len());
        if let Some(largest) = largest.filter(|it| !it.unlisted.is_empty()) {
            let is_covered = |it: &Fragment| largest.unlisted.includes(&it.live);
            let covered = self.fragments.iter().filter(|it| is_covered(it));
            let covered: CausalContext = covered.flat_map(|it| it.live.ranges()).collect();
            self.fragments.retain(|it| !is_covered(it));
            largest.unlisted = largest.unlisted.difference(&covered);
            largest.live.join(&covered);
        }
        self.live.join(&new.live);
        self.fragments.extend(new.fragments);
    }

    fn remove(&mut self, dots: &CausalContext) {
        if dots.is_empty() {
            return;
        }
        self.live = self.live.difference(dots);
        for fragment in &mut self.fragments {
            if fragment.live.intersects(dots) {
                fragment.unlisted.join(&fragment.live.intersection(dots));
                fragment.live = fragment.live.difference(dots);
            }
        }
        self.fragments.retain(|it| !it.live.is_empty());
    }
}

impl CausalContext {
    /// Returns the dots that [`DotStore::reissued`] gives to these events.
    pub(crate) fn reissued(&self, offset: u64) -> Self {
        let ranges = self.ranges().map(|range| DotRange {
            replica: range.replica.reissued(offset),
            ..range
        });
        ranges.collect()
    }
}

impl DotStore for Unknown {
    fn is_bottom(&self) -> bool {
        self.fields.is_empty()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.fields.iter().flat_map(|field| field.live.dots())
    }

    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        self.fields.iter().flat_map(|field| field.live.ranges())
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.fields.iter().any(|field| field.live.contains(dot))
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        let mut live = CausalContext::default();
        for field in &self.fields {
            live.join(&events.intersection(&field.live));
        }
        live
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let mut is_changed = false;
        for field in &mut self.fields {
            let seen = field.live.difference(&theirs.unknown_of(&field.live));
            let obsolete = other.outside(&field.key, seen);
            is_changed |= !obsolete.is_empty();
            field.remove(&obsolete);
        }
        let mut added = Vec::new();
        for field in &other.fields {
            let Some(new) = field.only(&self.outside(&field.key, mine.unknown_of(&field.live)))
            else {
                continue;
            };
            is_changed = true;
            if let Some(index) = self.position(&new.key) {
                self.fields[index].add(new);
            } else {
                added.push(new);
            }
        }
        self.fields.retain(|field| !field.live.is_empty());
        self.fields.extend(added);
        self.sort();
        is_changed
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let unknown = |field: &Field| field.only(&known.unknown_of(&field.live));
        let fields = self.fields.iter().filter_map(unknown).collect();
        Self { fields }
    }

    fn reissued(&self, offset: u64) -> Self {
        let mut unknown = self.clone();
        for field in &mut unknown.fields {
            field.live = field.live.reissued(offset);
            for fragment in &mut field.fragments {
                fragment.live = fragment.live.reissued(offset);
                fragment.unlisted = fragment.unlisted.reissued(offset);
                fragment.offset = fragment.offset.wrapping_add(offset);
            }
        }
        unknown
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let theirs = other.dot_ranges().collect();
        let moved = |field: &Field| other.outside(&field.key, field.live.intersection(&theirs));
        self.fields.iter().find_map(|it| moved(it).dots().next())
    }

    fn heap_bytes(&self) -> usize {
        let fragments = self.fields.iter().flat_map(|field| &field.fragments);
        let bytes: usize = fragments.map(|it| size_of_val(it) + it.bytes.len()).sum();
        bytes + size_of_val(&*self.fields) + self.dot_ranges().count() * size_of::<DotRange>()
    }
}

impl Cell for Unknown {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        !self.is_bottom()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        Ok(())
    }
}

impl Crdt for Unknown {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        if let Some(super::inspect::Inspection::Unknown(select)) = paths.inspection {
            for field in self.fields.iter().filter(|it| it.live.intersects(dots)) {
                paths.record_unknown(&field.key.name, select(field, dots));
            }
        }
        if has_any(self, dots) {
            paths.record();
        }
    }

    fn __unknown(&self) -> Option<&Self> {
        Some(self)
    }

    fn __unknown_mut(&mut self) -> Option<&mut Self> {
        Some(self)
    }
}

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key && self.live == other.live
    }
}

impl Hash for Field {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.key, &self.live).hash(state);
    }
}

impl fmt::Debug for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.key.name, self.live)
    }
}
