//! The methods of a struct that derives `Crdt`. Each function implements the trait method of the
//! same name, and treats the struct like a tuple of dot stores, one for each field.

use core::fmt::{self, Debug};
use core::hash::Hasher;
use smallvec::SmallVec;

use super::{Field, Struct, StructVisitor};
use crate::causal::contents::wants_contents;
use crate::causal::dot_store::count_digest;
use crate::causal::search::live;
use crate::causal::{CausalContext, Crdt, Dot, DotRange, Knows, NewJoin, Paths, Search, Stable};
use crate::codec::InvalidBytes;
use crate::lattice::Lattice as _;

/// Creates the struct whose fields are all empty.
pub fn default<S: Struct>() -> S {
    struct Skip;

    impl<S> StructVisitor<S> for Skip {
        fn visit<F: Crdt>(&mut self, _: Field<S, F>) {}
    }

    S::fields(&mut Skip)()
}

/// Clones each field.
pub fn clone<S: Struct>(this: &S) -> S {
    fold!(StructVisitor, [this: &'a S], clone: S = default(),
        |field: Crdt| *field.of_mut(clone) = field.of(this).clone())
}

/// Returns `true` if all fields are equal.
pub fn eq<S: Struct>(this: &S, other: &S) -> bool {
    fold!(StructVisitor, [this: &'a S, other: &'a S], all: bool = true,
        |field: Crdt| *all = *all && field.of(this) == field.of(other))
}

/// Hashes each field.
pub fn hash<S: Struct, H: Hasher>(this: &S, state: &mut H) {
    fold!(StructVisitor<H: Hasher>, [this: &'a S], state: &'a mut H = state,
        |field: Crdt| field.of(this).hash(&mut **state));
}

/// Formats the struct as `#[derive(Debug)]` does.
pub fn fmt<S: Struct>(this: &S, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let hides_empty = wants_contents(f);
    let mut output = f.debug_struct(name);
    show_fields(this, hides_empty, &mut |variant, name, value| {
        output.field(if name.is_empty() { variant } else { name }, value);
    });
    output.finish()
}

/// Formats one variant of an enum as `#[derive(Debug)]` does.
pub fn fmt_variant<S: Struct>(this: &S, variant: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let mut tuple = None;
    show_fields(this, true, &mut |owner, name, value| {
        if owner == variant && name.is_empty() {
            tuple = Some(f.debug_tuple(variant).field(value).finish());
        }
    });
    tuple.unwrap_or_else(|| {
        let mut output = f.debug_struct(variant);
        show_fields(this, true, &mut |owner, name, value| {
            if owner == variant {
                output.field(name, value);
            }
        });
        output.finish()
    })
}

/// Takes the variant, the name and the value of a field.
type Show<'a> = &'a mut dyn FnMut(&str, &str, &dyn Debug);

/// Shows the fields in the order of their declaration. `hides_empty` leaves out an empty `Unknown`.
fn show_fields<S: Struct>(this: &S, hides_empty: bool, show: Show<'_>) {
    let count = fold!(StructVisitor, [], count: usize = 0, |_field: Crdt| *count += 1);
    for position in 0..count {
        fold!(StructVisitor, [this: &'a S, position: usize, hides_empty: bool],
            show: Show<'a> = show,
            |field: Crdt| {
                let value = field.of(this);
                let is_hidden = *hides_empty && value.__unknown().is_some() && value.is_bottom();
                if field.position == *position && !is_hidden {
                    show(field.variant, field.name, value);
                }
            }
        );
    }
}

/// Returns `true` if all fields are empty.
pub fn is_bottom<S: Struct>(this: &S) -> bool {
    fold!(StructVisitor, [this: &'a S], all: bool = true,
        |field: Crdt| *all = *all && field.of(this).is_bottom())
}

/// Returns the live events in the fields of one variant.
pub fn events_of<S: Struct>(this: &S, variant: &str) -> CausalContext {
    fold!(StructVisitor, [this: &'a S, variant: &'a str],
        events: CausalContext = CausalContext::default(),
        |field: Crdt| if field.variant == *variant {
            events.join(&field.of(this).dot_ranges().collect());
        }
    )
}

/// Iterates over the live dots.
pub fn dots<S: Struct>(this: &S) -> impl Iterator<Item = Dot> + use<S> {
    dot_ranges(this).flat_map(|run| (run.first..=run.last).map(move |n| Dot::new(run.replica, n)))
}

/// Iterates over the dot ranges of all fields.
///
/// The ranges are collected first, because a chain of the fields' iterators would have an infinite
/// type in a recursive struct.
pub fn dot_ranges<S: Struct>(this: &S) -> smallvec::IntoIter<[DotRange; 8]> {
    let ranges = fold!(StructVisitor, [this: &'a S],
        ranges: SmallVec<[DotRange; 8]> = SmallVec::new(),
        |field: Crdt| field.of(this).dot_ranges().for_each(|range| ranges.push(range)));
    ranges.into_iter()
}

/// Returns `true` if `dot` is live in any field.
pub fn is_live<S: Struct>(this: &S, dot: Dot) -> bool {
    fold!(StructVisitor, [this: &'a S, dot: Dot], any: bool = false,
        |field: Crdt| *any = *any || field.of(this).is_live(*dot))
}

/// Returns the dots in `events` that are live in any field.
pub fn live_of<S: Struct>(this: &S, events: &CausalContext) -> CausalContext {
    let mut search = Search::default();
    search_dots(this, Some(events), &mut search);
    events.intersection(&search.found.into_iter().collect())
}

/// Searches each field.
pub fn search_dots<S: Struct>(this: &S, among: Option<&CausalContext>, search: &mut Search) {
    fold!(StructVisitor, [this: &'a S, among: Option<&'a CausalContext>],
        search: &'a mut Search = search,
        |field: Crdt| field.of(this).search_dots(*among, search));
}

/// Joins the new events of each field.
pub fn join_new<S: Struct>(this: &mut S, other: &S, join: &NewJoin<'_>, removed: &mut Search) {
    fold!(StructVisitor, [this: &'a mut S, other: &'a S, join: &'a NewJoin<'a>],
        removed: &'a mut Search = removed,
        |field: Crdt| field.of_mut(this).join_new(field.of(other), join, removed));
}

/// Joins each field. Returns `true` if any field changed.
pub fn join<S: Struct, M: Knows, T: Knows>(this: &mut S, mine: &M, other: &S, theirs: &T) -> bool {
    fold!(StructVisitor<M: Knows, T: Knows>,
        [this: &'a mut S, mine: &'a M, other: &'a S, theirs: &'a T], changed: bool = false,
        |field: Crdt| {
            // The struct cannot forward the constant: in a recursive struct it would depend on
            // itself.
            const {
                assert!(
                    !F::FORGETS_LOSERS,
                    "a type that discards losing writes must not implement `Crdt`, because it \
                     cannot be removed from a container; use `Register`"
                );
            }
            *changed |= field.of_mut(this).join(*mine, field.of(other), *theirs);
        }
    )
}

/// Returns the struct with only the events that are not in `known`.
pub fn unknown_to<S: Struct, K: Knows>(this: &S, known: &K) -> S {
    fold!(StructVisitor<K: Knows>, [this: &'a S, known: &'a K], unknown: S = default(),
        |field: Crdt| *field.of_mut(unknown) = field.of(this).unknown_to(*known))
}

/// Reissues each field.
pub fn reissued<S: Struct>(this: &S, offset: u64) -> S {
    fold!(StructVisitor, [this: &'a S, offset: u64], reissued: S = default(),
        |field: Crdt| *field.of_mut(reissued) = field.of(this).reissued(*offset))
}

/// Returns the dots of the events in `other` that lose in any field.
pub fn losers_in<S: Struct>(this: &S, other: &S) -> CausalContext {
    fold!(StructVisitor, [this: &'a S, other: &'a S],
        losers: CausalContext = CausalContext::default(),
        |field: Crdt| losers.join(&field.of(this).losers_in(field.of(other))))
}

/// Returns a dot that has different payloads in one field, or that is live in different fields.
pub fn conflict<S: Struct>(this: &S, other: &S) -> Option<Dot> {
    let (inside, differing) = fold!(StructVisitor, [this: &'a S, other: &'a S],
        found: (Option<Dot>, usize) = (None, 0),
        |field: Crdt| if found.0.is_none() && field.of(this) != field.of(other) {
            *found = (field.of(this).conflict(field.of(other)), found.1 + 1);
        }
    );
    // A dot occurs once in each struct, so a dot in two places makes two fields differ.
    if inside.is_some() || differing < 2 {
        return inside;
    }

    // By ranges: a few bytes can name a run of very many events.
    let [lost, gained] = fold!(StructVisitor, [this: &'a S, other: &'a S],
        only: [CausalContext; 2] = Default::default(),
        |field: Crdt| {
            let mine = live(field.of(this));
            let theirs = live(field.of(other));
            only[0].join(&mine.difference(&theirs));
            only[1].join(&theirs.difference(&mine));
        }
    );
    lost.intersection(&gained).dots().next()
}

/// Purges each field, and returns the dots of the dropped events.
pub fn purge<S: Struct>(this: &mut S, stable: &Stable) -> CausalContext {
    fold!(StructVisitor, [this: &'a mut S, stable: &'a Stable],
        purged: CausalContext = CausalContext::default(),
        |field: Crdt| purged.join(&field.of_mut(this).purge(stable)))
}

/// Returns the number of tombstones in all fields.
pub fn mark_count<S: Struct>(this: &S) -> usize {
    fold!(StructVisitor, [this: &'a S], sum: usize = 0,
        |field: Crdt| *sum += field.of(this).mark_count())
}

/// Estimates the heap memory of all fields in bytes.
pub fn heap_bytes<S: Struct>(this: &S) -> usize {
    fold!(StructVisitor, [this: &'a S], sum: usize = 0,
        |field: Crdt| *sum += field.of(this).heap_bytes())
}

/// Returns the hash of the live dots, if at least one field maintains its own.
pub fn live_digest<S: Struct>(this: &S) -> Option<u128> {
    // Each field is asked once. Asking twice would take time exponential in the depth of nesting.
    let digests = fold!(StructVisitor, [this: &'a S], digests: Digests = Digests::default(),
        |field: Crdt| match field.of(this).live_digest() {
            Some(digest) => {
                digests.is_kept = true;
                digests.sum = digests.sum.wrapping_add(digest);
            }
            None if field.position < MASK_BITS => digests.uncounted |= 1 << field.position,
            None => digests.sum = digests.sum.wrapping_add(count_digest(field.of(this))),
        }
    );
    let uncounted = digests.uncounted;
    digests.is_kept.then(|| {
        fold!(StructVisitor, [this: &'a S, uncounted: u64], sum: u128 = digests.sum,
            |field: Crdt| if field.position < MASK_BITS && *uncounted >> field.position & 1 == 1 {
                *sum = sum.wrapping_add(count_digest(field.of(this)));
            }
        )
    })
}

const MASK_BITS: usize = u64::BITS as usize;

/// The hashes of a struct's fields.
#[derive(Default)]
struct Digests {
    sum: u128,
    /// Whether any field maintains its hash.
    is_kept: bool,
    /// A bit for the position of each field that is not in `sum`.
    uncounted: u64,
}

/// Returns `true` if any field is visible.
pub fn is_visible<S: Struct>(this: &S) -> bool {
    fold!(StructVisitor, [this: &'a S], any: bool = false,
        |field: Crdt| *any = *any || field.of(this).is_visible())
}

/// Returns the largest sibling count of the fields.
pub fn sibling_count<S: Struct>(this: &S) -> usize {
    fold!(StructVisitor, [this: &'a S], most: usize = 0,
        |field: Crdt| *most = field.of(this).sibling_count().max(*most))
}

/// Validates each field.
///
/// # Errors
/// The error of the first invalid field.
pub fn validate<S: Struct>(this: &S) -> Result<(), InvalidBytes> {
    fold!(StructVisitor, [this: &'a S], result: Result<(), InvalidBytes> = Ok(()),
        |field: Crdt| if result.is_ok() {
            *result = field.of(this).validate();
        }
    )
}

/// Records the paths of the values that have a live event in `dots`.
pub fn locate<S: Struct>(this: &S, dots: &CausalContext, paths: &mut Paths) {
    fold!(StructVisitor, [this: &'a S, dots: &'a CausalContext], paths: &'a mut Paths = paths,
        |field: Crdt| paths.enter_field(field.variant, |paths| {
            paths.enter_field(field.name, |paths| field.of(this).locate(dots, paths));
        })
    );
}
