//! The serialised form of a field with `#[crdt(added)]`: a list of [`Fragment`]s, which a program
//! without the field can keep.

use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::marker::PhantomData;
use serde::de::{DeserializeOwned, Error as _, MapAccess};
use serde::ser::{Error as _, SerializeMap};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::fragments::Fragments;
use crate::causal::unknown::Fragment;
use crate::causal::{CausalContext, Crdt};
use crate::codec::budget::Budget;
use crate::codec::compact::{self, Fault, Tables};
use crate::codec::wire::{History, charged};
use crate::codec::{InvalidBytes, Shape};

/// A decoded added field.
struct Added<F>(F);

/// The bytes of a fragment. As many of them count as history as in the field itself.
struct Encoded {
    bytes: Vec<u8>,
    history_bytes: usize,
}

/// A decoded field or the fault, with the memory that the decoder has yet to charge for it.
struct Decoded<F> {
    field: Result<F, Fault>,
    memory: usize,
}

/// Writes `field` as one fragment. It needs a shape, so that all versions give it the same key.
///
/// # Errors
/// The error of either format.
pub fn write_added<M: SerializeMap>(
    field: &(impl Crdt + Serialize + Shape),
    map: &mut M,
) -> Result<(), M::Error> {
    let mut bytes = Vec::new();
    let history_bytes = compact::encode_counting(field, &mut Tables::new(0), &mut bytes);
    let history_bytes = history_bytes.map_err(M::Error::custom)?;
    let fragment = Fragment {
        offset: 0,
        live: History::new(CausalContext::from_iter(field.dot_ranges())),
        unlisted: CausalContext::default(),
        bytes: Encoded {
            bytes,
            history_bytes,
        },
    };
    map.serialize_value(&(&[fragment][..], ()))
}

/// Reads the next value of `map` into `field`.
///
/// # Errors
/// If a fragment is invalid, or if `field` already has a value.
pub fn read_added<'de, A: MapAccess<'de>>(
    field: &mut (impl Crdt + DeserializeOwned),
    map: &mut A,
) -> Result<(), A::Error> {
    if !field.is_bottom() {
        return Err(A::Error::custom(InvalidBytes::Twice("a field of a struct")));
    }
    *field = map.next_value::<Added<_>>()?.0;
    Ok(())
}

impl Serialize for Encoded {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let bytes = self.bytes.iter().enumerate();
        to.collect_seq(bytes.map(|(at, byte)| History::when(at < self.history_bytes, byte)))
    }
}

impl<'de, F: Crdt + DeserializeOwned> Deserialize<'de> for Added<F> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let decoded = charged(from, PhantomData, |it: &Decoded<F>| it.memory)?;
        decoded.field.map(Self).map_err(D::Error::custom)
    }
}

impl<'de, F: Crdt + DeserializeOwned> Deserialize<'de> for Decoded<F> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Fragments {
            list, allowance, ..
        } = Fragments::deserialize(from)?;
        let mut budget = Budget::new(allowance.bytes);
        let field = join_fragments(&list, allowance.depth, &mut budget);
        let freed = list.iter().map(|it| size_of_val(it) + it.bytes.len()).sum();
        let memory = match field {
            // The outer decoder then reports its own limit.
            Err(Fault::OverBudget { size, .. }) => size,
            _ => budget.spent.saturating_sub(freed),
        };
        Ok(Self { field, memory })
    }
}

/// Joins parts of equally many fragments, because a join may take linear time.
fn join_fragments<F: Crdt + DeserializeOwned>(
    fragments: &[Fragment],
    depth: usize,
    budget: &mut Budget,
) -> Result<F, Fault> {
    let join = |later, earlier| joined(&later, earlier);
    let mut parts: Vec<F> = Vec::new();
    for (count, fragment) in (1_usize..).zip(fragments) {
        let events = compact::decode_embedded(&fragment.bytes, depth, budget)?;
        let part = live_part(events, fragment)?;
        let kept = parts.len() - count.trailing_zeros() as usize;
        let part = parts.drain(kept..).rfold(part, join);
        parts.push(part);
    }
    Ok(parts.into_iter().rev().reduce(join).unwrap_or_default())
}

fn joined<F: Crdt>(later: &F, mut earlier: F) -> F {
    let dots: CausalContext = later.dot_ranges().collect();
    earlier.join(&CausalContext::default(), later, &dots);
    earlier
}

/// Validates the decoded `events` of a fragment, and returns the live ones.
fn live_part<F: Crdt>(mut events: F, fragment: &Fragment) -> Result<F, Fault> {
    let invalid = |cause: InvalidBytes| Fault::Custom(cause.to_string());
    events.validate().map_err(invalid)?;
    let all = CausalContext::of_disjoint(events.dot_ranges());
    let mut all = all.ok_or_else(|| invalid(InvalidBytes::DotTwice))?;
    if fragment.offset != 0 {
        events = events.reissued(fragment.offset);
        all = events.dot_ranges().collect();
    }
    if !all.includes(&fragment.live) {
        let reason = "an added field lacks an event that it lists; if the field has a store of \
                      your own, implement `DotStore::reissued`";
        return Err(Fault::Custom(reason.into()));
    }
    if all != fragment.live {
        events = events.unknown_to(&all.difference(&fragment.live));
    }
    Ok(events)
}
